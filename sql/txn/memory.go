package txn

import "github.com/miracledb/miracledb/internal/limit"

// leastSpill of Options.Spill stays in memory even when the pool is short: a transaction on disk takes about as much in buffers.
const leastSpill = 8

// bound brings the changes to disk when they are too many, for the transaction or for the pool that it shares. A transaction that
// cannot spill fails with 53200 when the pool is short.
func (tx *Tx) bound() error {
	size, most := limit.Bytes(tx.size+tx.recent.orderBytes()), tx.seq.o.Spill
	short := tx.memory.SetWork(size) && size >= most/leastSpill
	switch {
	case size < most && !short:
	case tx.spills():
		defer tx.memory.Close()
		return tx.spill()
	case short:
		return tx.memory.Pool.Exhausted("the transaction", size)
	}
	return nil
}
