// Package replace holds two small modules that go.mod puts in the place of dependencies of Pebble and Arrow, and tests them through those libraries.
package replace
