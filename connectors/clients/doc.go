// Package clients holds the client libraries, each a package of its own language, and the tests that build, install and use them.
//
//	typescript  queries, appends and live results, a React hook, and an example page; the studio uses it too
//	python      queries, appends and live results
//	watermill   a Watermill Publisher and Subscriber, in a Go module without cgo
package clients
