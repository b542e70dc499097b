// Package raftmember is the mode of a member of a Raft cluster (--cluster). The log is in the data directory, as for a single node, and
// log/raft replicates it. Each member computes its own stores.
//
//	member.go        joins or founds the cluster, reports the member's state, and hands the lead over
//	clones.go        copies a snapshot to a member that is new or far behind
//	replace.go       finds damaged files, and replaces the member's data by a clone
//	viewrepair.go    repairs a view that has stopped or differs on one member
//	operator.go      the commands and metrics of `miracledb cluster`
//	formerleader.go  holds watermarks back while a former leader hangs
//
// A clone can replace only a closed directory, so the mode ends its node with mode.ErrReopen.
//
// The package deliberately knows no listener and no session, and implements no consensus.
package raftmember
