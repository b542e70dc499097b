package maintain

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"
	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/server/runner/tick"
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
func (mt *maintainer) fillStream(ctx context.Context, v *view, t *tick.Tick, b *heap.Batch) error {
	result := v.newSequence()
	defer result.close()
	var replace bool
	err := mt.read(t, b, func(from *reading) {
		v.failed = errs.Guard(func() (err error) {
			replace, err = mt.computeStream(ctx, v, t, from, result)
			return err
		})
	})
	if err != nil {
		return err
	}
	if mt.noteComputed(v, t); v.failed != nil {
		return mt.fail(ctx, v, v.failed)
	}
	if !replace {
		return result.emitPieces(func(piece delta.Delta, last bool) error { return mt.emitPiece(ctx, v, piece, last, t, b) })
	}
	if err := mt.restartStream(ctx, v, t, b); err != nil {
		return err
	}
	result.stored.Clear()
	return result.emitPieces(func(piece delta.Delta, _ bool) error {
		defer piece.Release()
		if piece.Len() == 0 {
			return nil
		}
		return mt.appendRows(ctx, v, piece, b)
	})
}

// computeStream computes an append-only view into result, and reports whether the result must replace the stored rows.
func (mt *maintainer) computeStream(ctx context.Context, v *view, t *tick.Tick, from *reading, result *sequence) (replace bool, err error) {
	h, incomplete := mt.streams.headOf(v.rel.ID), mt.streams.isIncomplete(v.rel.ID)
	lacks := v.program.Lacks(from.expiry)
	hasFixedRows := h.Next > 0 && (v.rel.KeepsRows || v.rel.Final || h.First > 0 && v.rel.Expires())
	keeps := v.origin != created && (hasFixedRows || lacks && mt.preservesHistory(v))
	switch {
	case mt.mayDiverge(v, t, from):
		return false, errDiverges
	case keeps && incomplete:
		return false, errRowsLost
	case keeps, v.rel.KeepsRows && v.rel.Spread != nil: // the rows may be in other shards
		return false, mt.continueStream(ctx, v, t, from, result)
	case h.First == h.Next || incomplete:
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
func (mt *maintainer) continueStream(ctx context.Context, v *view, t *tick.Tick, from *reading, result *sequence) error {
	if err := v.beginContinuing(t, from); err != nil {
		return err
	}
	if v.rel.Final {
		if err := from.eachStored(ctx, v.rel, func(r row.Row, weight int64) error { v.program.Keep(r, weight); return nil }); err != nil {
			return err
		}
		if of, ok := from.columnar.Relation(v.rel.ID); ok {
			newest := make(row.Row, len(v.rel.Columns)) // stands for the rows that have expired
			for column, instant := range of.History.Newest {
				newest[column] = row.NewTimestamp(instant)
			}
			v.program.Keep(newest, 1)
		}
	}
	return v.computeRest(ctx, from, result.add)
}

// restartStream removes all rows of an append-only view. The circuits that read the view cannot take retractions, so they are emptied, and
// computed again later in the same tick.
func (mt *maintainer) restartStream(ctx context.Context, v *view, t *tick.Tick, b *heap.Batch) error {
	st := mt.streams.change(b, v.rel.ID)
	if st.incomplete && v.rel.InHeap() { // the copy alone knows which rows it has
		if err := mt.clearCopy(ctx, v, b); err != nil {
			return err
		}
		st.First = st.Next
	}
	if st.Restarted = t.To; v.defined != t.To || v.hasNewRows(t.Deltas) {
		st.Lost = t.To // a publication could not tell the new events from those that it has sent
	}
	st.incomplete = false
	for _, reader := range mt.views {
		if reader.synced && reader.broken == nil && slices.Contains(reader.inputs, v.rel.ID) {
			mt.stopped = append(mt.stopped, reader.rel.ID)
			mt.open(reader, reader.rel)
			reader.origin, reader.agreed, reader.defined, reader.keepsClosed = replaced, v.agreed, v.defined, true
		}
	}
	mt.arrangeTiers()
	for _, fill := range mt.backfills {
		fill.outdated = fill.outdated || slices.Contains(fill.view.inputs, v.rel.ID)
	}
	if err := mt.removeBefore(ctx, v.rel, st.Next, b); err != nil {
		return err
	}
	return st.write(b, v.rel.ID)
}
