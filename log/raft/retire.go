package raft

// RetireJournal is journal.Journal.Retire. A member that still needs the retired entries gets a clone instead.
func (n *Node) RetireJournal() (gone func() (bool, error)) { return n.log.Retire() }
