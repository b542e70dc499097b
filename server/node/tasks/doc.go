// Package tasks runs the long-lived goroutines of a node in groups, which it stops one after another.
//
// The package deliberately does not know what a failure means: the group's owner decides whether the node or only a term ends.
package tasks
