package txn

import "github.com/miracledb/miracledb/sql/plan"

// Mode is how a resource is locked: a row by the strengths of plan.LockStrength, a whole relation or an advisory key by the modes below.
type Mode uint8

// These are the lock modes of whole relations, weakest first, as in section 13.3.1 of PostgreSQL's manual. Statements take the first three
// implicitly, and those never conflict with each other. Their numbers follow those of the row lock strengths, so that one bit set (the type
// modes) can hold both kinds.
const (
	AccessShare Mode = iota + Mode(plan.ForUpdate) + 1
	RowShare
	RowExclusive
	ShareUpdateExclusive
	Share
	ShareRowExclusive
	Exclusive
	AccessExclusive
)

// These modes do not exist in PostgreSQL. Their numbers follow those of PostgreSQL's modes, so that one bit set holds all.
const (
	// writeIntent is added to a row lock whose holder changes the row. It conflicts only with awaitWriters, which Tx.Peek requests in order to
	// wait for writers but not for locking reads.
	writeIntent  = AccessExclusive + 1
	awaitWriters = Mode(0)
	// blockProducers is the lock on a relation that holds its Kafka producers back (producers.go). It conflicts only with awaitProduce, which a
	// produced batch requests in order to wait for the holder.
	blockProducers = AccessExclusive + 2
	awaitProduce   = AccessExclusive + 3
)

// modes is a set of Modes, with one bit for each.
type modes uint16

func (m Mode) set() modes { return 1 << m }

// conflicts has, for each mode, the modes that conflict with it.
var conflicts = func() (out [awaitProduce + 1]modes) {
	// The four strengths of row locks are numbered so that two conflict when their sum exceeds FOR UPDATE (PostgreSQL 13.3.2).
	for a := Mode(plan.ForKeyShare); a <= Mode(plan.ForUpdate); a++ {
		for b := Mode(plan.ForKeyShare); b <= Mode(plan.ForUpdate); b++ {
			if a+b > Mode(plan.ForUpdate) {
				out[a] |= b.set()
			}
		}
	}
	for mode, with := range map[Mode][]Mode{
		writeIntent:          {awaitWriters},
		awaitWriters:         {writeIntent},
		blockProducers:       {awaitProduce},
		awaitProduce:         {blockProducers},
		AccessShare:          {AccessExclusive},
		RowShare:             {Exclusive, AccessExclusive},
		RowExclusive:         {Share, ShareRowExclusive, Exclusive, AccessExclusive},
		ShareUpdateExclusive: {ShareUpdateExclusive, Share, ShareRowExclusive, Exclusive, AccessExclusive},
		Share:                {RowExclusive, ShareUpdateExclusive, ShareRowExclusive, Exclusive, AccessExclusive},
		ShareRowExclusive:    {RowExclusive, ShareUpdateExclusive, Share, ShareRowExclusive, Exclusive, AccessExclusive},
		Exclusive:            {RowShare, RowExclusive, ShareUpdateExclusive, Share, ShareRowExclusive, Exclusive, AccessExclusive},
		AccessExclusive:      {AccessShare, RowShare, RowExclusive, ShareUpdateExclusive, Share, ShareRowExclusive, Exclusive, AccessExclusive},
	} {
		for _, other := range with {
			out[mode] |= other.set()
		}
	}
	return out
}()
