package raft

// RetireJournal has all journal files so far removed, for an erasure: see journal.Journal.Retire. A member that still needs their entries
// must copy another member's data instead.
func (n *Node) RetireJournal() (gone func() (bool, error)) { return n.log.Retire() }
