// Package clone copies a snapshot of one member's data directory to another, as a stream of pieces with checksums.
//
// The receiver stages the files in datadir.CloneFolder, and keeps nothing after an error.
//
// The package deliberately does not decide who needs a clone or who gives one, and does not install it: see datadir.Dir.CompleteClone.
package clone
