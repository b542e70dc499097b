// Package replace holds small modules that go.mod puts in the place of dependencies of Pebble, Arrow and iceberg-go, and tests them through those libraries.
package replace
