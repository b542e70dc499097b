// Package raft replicates the journal among the members of a cluster, with go.etcd.io/raft/v3 as the consensus algorithm.
//
// The core is a state machine around Raft's RawNode without goroutines, clock or writes: ticks, messages and finished writes go in, and
// messages and writes come out. It adds what Raft leaves open: membership, read requests, leadership transfer, and the refusal of directories
// that have lost entries. A Node drives one core with a journal, connections and a Machine, and the simulation in the tests drives several.
//
// An entry reaches the Machine when it is committed and synced locally. A commit costs each member one sync, and the leader sends while it
// syncs. A member that lacks entries which the leader has released is notified, and its caller installs a clone: a copy of another member's
// data at a checkpoint, which replaces Raft's snapshots.
//
// DESIGN.md has the files and the reasons. The package deliberately knows nothing of what an entry or a clone holds.
package raft
