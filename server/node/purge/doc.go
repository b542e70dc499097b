// Package purge removes the bytes of erased keys from a node's files: its checkpoints, its stores, and the journal and segments of its log.
//
// An erasure is an append, which hides the key at once. Each node then purges its own files in the background, and reports how far it has come.
//
// The package deliberately does not decide what is erased, which the catalog says, and does not reach into backups.
package purge
