// Package single is the mode of a node that is alone, with its log in its data directory. A Raft member and a restored shard have such a log too,
// and open it through this mode.
//
// The package deliberately does not know what the log must keep for tables, backups or proofs: the node passes those hooks.
package single
