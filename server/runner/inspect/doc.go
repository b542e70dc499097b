// Package inspect reads whole relations from a snapshot in order to check them. Digests computes checksums by which cluster members and
// backups are compared, and the function Relation finds damage within one node.
//
// The package deliberately repairs nothing.
package inspect
