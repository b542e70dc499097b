package txn

import (
	"cmp"
	"context"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/sql/txn/buffer"
)

// This file bounds the memory of a transaction. When its row locks become many, they move from the lock table, which all transactions
// share, into its own write buffer. When the write buffer grows too large, it spills to disk.

// A transaction that is smaller than Options.Spill / minSpillDivisor does not spill even when the server is short of memory, because its
// file buffers would need about as much memory.
const minSpillDivisor = 8

// A commit of more than SlowRows rows or SlowBytes takes tens of milliseconds to apply, so it is applied in the background.
const (
	SlowRows  = 8192
	SlowBytes = 4 << 20
)

// A commit takes about commitFactor times the size of its changes, for their records, decoded rows and journal entry. One that has spilled
// works on about spilledAtOnce of them at a time. One that takes less than smallCommit never waits for memory.
const commitFactor, spilledAtOnce, smallCommit = 6, 3 * limit.MiB, limit.MiB

// reserveCommit waits until the memory for the commit is free, in the order of arrival. No commit reserves more than half of Options.Memory,
// so none stops all others. A commit that frees space does not wait, because the others may be waiting for that space.
func (tx *Tx) reserveCommit(ctx context.Context) (release func(), _ error) {
	s, size := tx.seq, limit.Bytes(tx.changes.TotalSize())
	if tx.Large() {
		size = min(size, spilledAtOnce)
	}
	need := min(commitFactor*size, s.o.Memory.Limit()/2)
	if need < smallCommit || tx.freesSpace {
		return func() {}, nil
	}
	if s.commitMemory.Acquire(ctx, int64(need)) != nil {
		return nil, context.Cause(ctx)
	}
	return func() { s.commitMemory.Release(int64(need)) }, nil
}

// limitLocks moves the row locks from the lock table to the write buffer, once they are many.
func (tx *Tx) limitLocks() error {
	if tx.newLocks < tx.seq.o.SlowRows {
		return nil
	}
	workers.NoteLong()
	return tx.bufferLocks()
}

// limitMemory spills the transaction's changes to disk when they take maxBytes, or earlier if the memory pool that transactions share with
// queries is running out. In the latter case, a transaction that cannot spill fails with 53200.
func (tx *Tx) limitMemory(maxBytes limit.Bytes) error {
	size := tx.changes.Memory()
	// SetWork charges the size to the pool, and reports whether the pool is so full that this transaction should give up memory.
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
func (tx *Tx) maySpill() bool {
	return tx.seq.o.Space != nil && !tx.writesTemporary && tx.request == nil
}

// spill moves the write buffer and the row locks to disk. If it fails because the disk is full, no change is lost, so the transaction can
// still roll back to a savepoint.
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

// noSpace stands in for Options.Space when that is nil. Transactions then never spill to disk, so an attempt to write a file is an internal
// error.
var noSpace = spill.Refusing(func() error { return errs.New(errs.Internal, "a transaction has no space for temporary files") })

func (s *Sequencer) space() *spill.Space { return cmp.Or(s.o.Space, noSpace) }

func (s *Sequencer) newBuffer() *buffer.Buffer { return buffer.New(s.space(), s.o.Spill/2) }
