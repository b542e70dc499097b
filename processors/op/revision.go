package op

import (
	"bytes"
	"context"
	"slices"

	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// revision is the part of a step that emits stored rows again, because one change has altered the results of a whole range of them. A new
// rate does that to the trades of an AsOf, and an earlier first row to the rows of a session. The range may be larger than memory, so the
// output is passed on in pieces, and the pages that were read for a piece go back to disk.
type revision struct {
	rows     *state.Ordered
	overflow processors.Overflow
	// takeOutput removes the operator's output so far.
	takeOutput func() (processors.Batch, error)
	// least is the size up to which a piece grows even if the step wants smaller ones.
	least int
	// These describe the current piece: the roots of the multisets that it has visited, the size of its rows, and that of the pages that it
	// has read.
	visited     []*uint32
	bytes, read int
}

func newRevision(ctx context.Context, rows *state.Ordered, takeOutput func() (processors.Batch, error)) *revision {
	return &revision{rows: rows, overflow: processors.OverflowOf(ctx), takeOutput: takeOutput}
}

// countUnchanged returns how many of the count copies of an entry were stored before some sorted changes too.
func countUnchanged(entry []byte, count int64, changes []change) int64 {
	if at, ok := slices.BinarySearchFunc(changes, entry, func(c change, entry []byte) int { return bytes.Compare(c.entry, entry) }); ok {
		return count - max(changes[at].weight, 0)
	}
	return count
}

// ascend calls emit with the entries of a multiset from a key on, until it returns 0. Otherwise emit returns the bytes that it has added to the
// operator's output. The entries stay valid.
func (r *revision) ascend(root *uint32, from []byte, emit func(entry []byte, count int64) int) error {
	for isDivided := false; ; isDivided = true {
		if n := len(r.visited); n == 0 || r.visited[n-1] != root {
			r.visited = append(r.visited, root)
		}
		var last []byte
		before := r.rows.PagesRead()
		r.rows.AscendFrom(*root, from, func(n uint32, count int64) bool {
			entry := r.rows.AppendKey(nil, n)
			added := emit(entry, count)
			r.bytes += added
			if added > 0 && r.overflow.Take != nil && r.bytes >= max(r.overflow.Bytes, r.least) {
				last = entry
			}
			return added > 0 && last == nil
		})
		r.read += r.rows.PagesRead() - before
		// The last piece of a long range is ended too. Its pages would otherwise count as the cost of the step's input rows, and the circuit
		// would divide its input further, although each part may revise the same range.
		if last == nil && !isDivided {
			return nil
		}
		if err := r.endPiece(); err != nil || last == nil {
			return err
		}
		from = append(last, 0)
	}
}

func (r *revision) endPiece() error {
	r.rows.PageOut(r.read, r.visited...)
	r.visited, r.bytes, r.read = r.visited[:0], 0, 0
	out, err := r.takeOutput()
	if err != nil {
		return err
	}
	return lend(out, r.overflow.Take)
}
