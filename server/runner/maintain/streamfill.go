package maintain

import (
	"bytes"
	"context"
	"encoding/binary"

	"github.com/RoaringBitmap/roaring/v2/roaring64"
	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/views/heap"
)

// sequence is the result of an append-only view that is computed within a tick, in its order. It spills to disk when it is large.
type sequence struct {
	v *view
	// chunks has the rows, each chunk after the number of the row that follows it.
	chunks *spill.Tally
	open   []byte
	rows   uint64
	// hashes is nil unless the result is compared with stored rows. It has the hash of each computed row followed by the row's number,
	// and the bare hash of each stored row, which sorts before them.
	hashes *spill.Tally
	// stored has the numbers of the rows that the view has already.
	stored roaring64.Bitmap
}

func (v *view) newSequence() *sequence {
	return &sequence{v: v, chunks: v.o.Tally(), open: make([]byte, 8)}
}

// close frees the sequence. Any files that it fails to remove are removed at the next start.
func (s *sequence) close() {
	s.chunks.Close()
	if s.hashes != nil {
		s.hashes.Close()
	}
}

func hashRow(encoded []byte) []byte {
	hash := xxh3.Hash128(encoded).Bytes()
	return hash[:]
}

// add takes rows that the view's circuit has computed.
func (s *sequence) add(d delta.Delta) error {
	d, err := withoutWeights(d)
	if err != nil {
		return err
	}
	defer d.Release()
	r := make(row.Row, len(s.v.schema.Columns))
	for i := 0; i < d.Len() && err == nil; i++ {
		start := len(s.open)
		if s.open = appendRow(s.open, peek(d.Rows, i, s.v.schema, r)); s.hashes != nil {
			err = s.hashes.Add(binary.BigEndian.AppendUint64(hashRow(s.open[start+4:]), s.rows), 1)
		}
		if s.rows++; err == nil && len(s.open) >= chunkBytes {
			err = s.endChunk()
		}
	}
	return err
}

func (s *sequence) endChunk() error {
	if len(s.open) == 8 {
		return nil
	}
	binary.BigEndian.PutUint64(s.open, s.rows)
	err := s.chunks.Add(s.open, 1)
	s.open = s.open[:8]
	return err
}

// match finds the computed rows that the view has stored, and reports whether it has stored others too.
func (s *sequence) match(ctx context.Context, from *reading) (others bool, err error) {
	var encoded, current []byte
	err = from.eachStored(ctx, s.v.rel, func(r row.Row, weight int64) error {
		encoded = row.EncodeRow(encoded[:0], r)
		return s.hashes.Add(hashRow(encoded), weight)
	})
	if err != nil {
		return false, err
	}
	unmatched := int64(0)
	err = s.hashes.Each(func(entry []byte, weight int64) error {
		if !bytes.Equal(entry[:16], current) {
			others, unmatched, current = others || unmatched > 0, 0, append(current[:0], entry[:16]...)
		}
		if len(entry) == 16 {
			unmatched = weight
		} else if unmatched > 0 {
			unmatched--
			s.stored.Add(binary.BigEndian.Uint64(entry[16:]))
		}
		return nil
	})
	return others || unmatched > 0, err
}

// emitPieces passes the rows that are not stored to fn, as a series of deltas that fn must release.
func (s *sequence) emitPieces(fn func(piece delta.Delta, last bool) error) error {
	if err := s.endChunk(); err != nil {
		return err
	}
	b := row.NewBuilder(nil, s.v.schema)
	defer b.Release()
	number, size := uint64(0), 0
	err := s.chunks.Each(func(entry []byte, _ int64) error {
		if b.Len() >= s.v.o.pieceRows() || b.Len() > 0 && size >= s.v.o.pieceBytes() {
			if err := fn(delta.Delta{Rows: b.NewRecord()}, false); err != nil {
				return err
			}
			size = 0
		}
		size += len(entry)
		return eachInChunk(s.v.rel, entry[8:], func(r row.Row) error {
			if number++; !s.stored.Contains(number - 1) {
				b.AppendRow(r)
			}
			return nil
		})
	})
	if err != nil {
		return err
	}
	return fn(delta.Delta{Rows: b.NewRecord()}, true)
}

// errRowsLost stops a view whose stored rows are gone and cannot be computed again.
var errRowsLost = errs.New(errs.Unavailable, "the column store has lost some of its rows, which cannot be computed again: restore a backup, or create the view again")

// fillStream fills the circuit of an append-only view that has no state, and appends the computed rows that the view lacks. If the view
// has rows that its query no longer gives, all its rows are replaced.
func (k *task) fillStream(ctx context.Context, t *step, b *heap.Batch) error {
	v := k.v
	result := v.newSequence()
	defer result.close()
	var replace bool
	err := k.read(t, b, func(from *reading) {
		v.failed = errs.Guard(func() (err error) {
			replace, err = k.computeStream(ctx, t, from, result)
			return err
		})
	})
	if err != nil {
		return err
	}
	k.noteComputed(t)
	if v.failed != nil {
		return k.failFill(ctx, v.failed)
	}
	if !replace {
		return result.emitPieces(func(piece delta.Delta, last bool) error { return k.emitPiece(ctx, piece, last, t, b) })
	}
	if err := k.restartStream(ctx, t, b); err != nil {
		return err
	}
	result.stored.Clear()
	return result.emitPieces(func(piece delta.Delta, _ bool) error {
		defer piece.Release()
		if piece.Len() == 0 {
			return nil
		}
		return k.appendRows(ctx, t, piece, b)
	})
}

// computeStream computes an append-only view into result, and reports whether the result must replace the stored rows.
func (k *task) computeStream(ctx context.Context, t *step, from *reading, result *sequence) (replace bool, err error) {
	v := k.v
	h, err := from.headOf(v.rel.ID)
	if err != nil {
		return false, err
	}
	incomplete := k.streams.isIncomplete(v.rel.ID)
	lacks := v.program.Lacks(from.expiry)
	hasFixedRows := h.Next > 0 && (v.rel.KeepsRows || v.rel.Final || h.First > 0 && v.rel.Expires())
	keeps := v.origin != created && (hasFixedRows || lacks && k.preservesHistory(v))
	switch {
	case k.mayDiverge(t, from):
		return false, errDiverges
	case keeps && incomplete:
		return false, errRowsLost
	case keeps, v.rel.KeepsRows && v.rel.Spread != nil: // the rows may be in other shards
		return false, k.continueStream(ctx, t, from, result)
	case h.First >= h.Next || incomplete:
		return incomplete, v.compute(ctx, from, result.add)
	}
	result.hashes = v.o.Tally()
	if err := v.compute(ctx, from, result.add); err != nil {
		return false, err
	}
	others, err := result.match(ctx, from)
	if v.origin == stateLost {
		return others && !lacks, err // the rows of expired input stay
	}
	known := result.stored.GetCardinality()
	return others || 0 < known && known < result.rows && result.stored.Maximum() >= known, err // new rows among the stored rows must keep their place
}

// continueStream computes the state of an append-only view that keeps its stored rows. Only windows that have closed since are new.
func (k *task) continueStream(ctx context.Context, t *step, from *reading, result *sequence) error {
	v := k.v
	if err := v.beginContinuing(t, from); err != nil {
		return err
	}
	if v.rel.Final {
		if err := from.eachStored(ctx, v.rel, func(r row.Row, weight int64) error { v.program.Keep(r, weight); return nil }); err != nil {
			return err
		}
		if of, ok := from.columnsOf(v.rel.ID); ok {
			newest := make(row.Row, len(v.rel.Columns)) // stands for the rows that have expired
			for column, instant := range of.History.Newest {
				newest[column] = row.NewTimestamp(instant)
			}
			v.program.Keep(newest, 1)
		}
	}
	return v.computeRest(ctx, from, result.add)
}

// restartStream removes all rows of an append-only view. Its readers are computed again when they reach the step's end.
func (k *task) restartStream(ctx context.Context, t *step, b *heap.Batch) error {
	v := k.v
	st := k.streams.change(b, v.rel.ID)
	if st.incomplete && v.rel.InHeap() { // the copy alone knows which rows it has
		if err := k.clearCopy(ctx, b); err != nil {
			return err
		}
		st.First = st.Next
	}
	st.Restarted, st.incomplete = t.To, false
	if v.defined != t.To || t.hasRows(v) {
		st.Lost = t.To // a publication could not tell the new events from those that it has sent
	}
	t.noteFilled(v, true)
	if err := k.removeBefore(ctx, v.rel, st.Next, b); err != nil {
		return err
	}
	return st.write(b, v.rel.ID)
}
