package op

import (
	"bytes"
	"context"
	"slices"

	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// rangeEmitter emits a range of stored rows again when one change alters the results of all of them. For example, a new exchange rate changes
// the later trades in an AsOf, and an earlier first event changes the start of a whole session. The range may be larger than memory, so the
// output is passed on in pieces. An entry is a stored row with its sort key.
type rangeEmitter struct {
	rows     *state.Ordered
	overflow processors.Overflow
	// takeOutput returns the operator's output so far, and clears it.
	takeOutput func() (processors.Batch, error)
	// minPieceBytes is the size up to which a piece grows even if the step wants smaller ones.
	minPieceBytes int
	// bytes is the size of the current piece, and entries has the copies of its entries.
	bytes   int
	entries scratch
}

func newRangeEmitter(ctx context.Context, rows *state.Ordered, takeOutput func() (processors.Batch, error)) *rangeEmitter {
	return &rangeEmitter{rows: rows, overflow: processors.OverflowOf(ctx), takeOutput: takeOutput}
}

// countUnchanged returns how many copies of an entry exist both before and after the sorted changes. count is the number afterwards.
func countUnchanged(entry []byte, count int64, changes []change) int64 {
	if at, ok := slices.BinarySearchFunc(changes, entry, func(c change, entry []byte) int { return bytes.Compare(c.entry, entry) }); ok {
		return count - max(changes[at].weight, 0)
	}
	return count
}

// ascend calls emit with the entries of a multiset from a key on, until it returns 0. Otherwise emit returns the bytes that it has added to the
// operator's output. An entry is valid until takeOutput returns.
func (r *rangeEmitter) ascend(root uint32, from []byte, emit func(entry []byte, count int64) int) error {
	for entry, count := range r.rows.Scan(root, from) {
		added := emit(append(r.entries.take(len(entry)), entry...), count)
		if added == 0 {
			break
		}
		r.bytes += added
		if r.overflow.Take != nil && r.bytes >= max(r.overflow.Bytes, r.minPieceBytes) {
			if err := r.endPiece(); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *rangeEmitter) endPiece() error {
	out, err := r.takeOutput()
	if err != nil {
		return err
	}
	r.bytes = 0
	r.entries.reset()
	return yieldAndRelease(out, r.overflow.Take)
}
