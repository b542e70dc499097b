// Package events tests keyed streams and erasure on whole nodes and clusters. It has only tests.
package events
