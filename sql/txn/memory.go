package txn

import (
	"cmp"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/sql/txn/buffer"
)

// This file bounds the memory of a transaction. When its row locks become many, they move from the lock table, which all transactions
// share, into its own write buffer. When the write buffer grows too large, it spills to disk.

// A transaction below 1/minSpillDivisor of Options.Spill stays in memory even when the pool is short, because on disk it would need about as much
// memory for buffers.
const minSpillDivisor = 8

// A commit of more than SlowRows rows or SlowBytes takes tens of milliseconds to apply, so it is applied in the background.
const (
	SlowRows  = 8192
	SlowBytes = 4 << 20
)

// limitLocks moves the row locks from the lock table to the write buffer, once they are many.
func (tx *Tx) limitLocks() error {
	if tx.newLocks < tx.seq.o.SlowRows {
		return nil
	}
	return tx.bufferLocks()
}

// limitMemory moves the changes to disk when their memory reaches maxBytes, or when the pool that transactions share with queries is short. A
// transaction that cannot spill fails with 53200 when the pool is short.
func (tx *Tx) limitMemory(maxBytes limit.Bytes) error {
	size := tx.changes.Memory()
	short := tx.memory.SetWork(size) && size >= tx.seq.o.Spill/minSpillDivisor
	switch {
	case size < maxBytes && !short:
	case tx.maySpill():
		defer tx.memory.Close()
		return tx.spill()
	case short:
		return tx.memory.Pool.Exhausted("the transaction", size)
	}
	return nil
}

// maySpill reports whether the transaction's changes may go to disk.
func (tx *Tx) maySpill() bool { return tx.seq.o.Space != nil && !tx.writesTemporary }

// spill moves the write buffer and the row locks to disk. A full disk loses nothing, so a rollback to a savepoint may follow.
func (tx *Tx) spill() error {
	workers.NoteLong()
	if err := tx.bufferLocks(); err != nil {
		return err
	}
	if err := tx.changes.Spill(); err != nil || tx.buffered == nil {
		return err
	}
	return tx.buffered.taken.Spill()
}

// noSpace serves the buffers of a Sequencer without a Space, which never spill.
var noSpace = spill.Refusing(func() error { return errs.New(errs.Internal, "a transaction has no space for temporary files") })

func (s *Sequencer) space() *spill.Space { return cmp.Or(s.o.Space, noSpace) }

func (s *Sequencer) newBuffer() *buffer.Buffer { return buffer.New(s.space(), s.o.Spill/2) }
