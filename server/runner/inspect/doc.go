// Package inspect reads whole relations of a version in order to check them. A Digest lets members and backups be compared, and Relation
// finds damage within one node.
//
// The package deliberately repairs nothing.
package inspect
