package viewstore

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// indexedRows stores the rows of a view, with their index entries, in the heap of views, which is a key-value store. Both implementations
// of Rows embed it: heapRows for its only copy of the rows, and appendedRows for the second copy that it keeps while the view has
// indexes.
type indexedRows struct {
	o      *tick.Options
	rel    *catalog.Relation
	schema *row.Schema
}

// write applies the change d to the rows and their indexes, in batches of bounded size. After each batch it calls the function written,
// unless that is nil, with the batch and the encoder that holds its edits.
func (r *indexedRows) write(ctx context.Context, b *Batch, d delta.Delta, written func(delta.Delta, *encoder)) error {
	w := indexWriter{b: b, rel: r.rel, indexes: slices.Collect(r.rel.IndexesWithEntries())}
	return r.encode(ctx, d, func(piece delta.Delta, e *encoder) error {
		err := b.Rewrite(r.rel.ID, e.edits)
		for i := 0; i < len(e.edits) && len(w.indexes) > 0 && err == nil; i++ {
			err = w.edit(&e.edits[i])
		}
		if err == nil && written != nil {
			written(piece, e)
		}
		return err
	})
}

// encode divides the change d into batches of bounded size, and calls yield with each batch and the encoder that holds its edits. A panic
// of the encoder is returned as an error.
func (r *indexedRows) encode(ctx context.Context, d delta.Delta, yield func(delta.Delta, *encoder) error) error {
	e := encoders.Get().(*encoder)
	defer encoders.Put(e)
	e.rel, e.schema = r.rel, r.schema
	return SplitIntoPieces(ctx, r.o, d, func(piece delta.Delta) error {
		if err := errs.Guard(func() error { return e.encode(piece) }); err != nil {
			return err
		}
		return yield(piece, e)
	})
}

// retract passes to yield a retraction for each committed row for which the function keep returns false. If keep is nil, it retracts all
// rows.
func (r *indexedRows) retract(ctx context.Context, keep func(arrow.Record, int) bool, yield func(delta.Delta) error) error {
	committed := &Reading{RowsOf: func(delta.RelationID) heap.Reader { return r.o.Views }}
	return committed.scanRows(ctx, r.rel, nil, r.o.PieceRows(), r.o.PieceBytes(), func(piece processors.Batch) error {
		removed := op.Where(piece, func(i int) bool { return keep == nil || !keep(piece.Rows, i) })
		defer removed.Release()
		if removed.Len() == 0 {
			return nil
		}
		d := delta.Delta{Relation: r.rel.ID, Rows: removed.Rows}
		for i := range removed.Len() {
			d.Weights = append(d.Weights, -removed.Weight(i))
		}
		return yield(d)
	})
}

// buildIndexes builds, from all committed rows, each index that the view has and its previous definition lacks. before is that
// definition, or nil.
func (r *indexedRows) buildIndexes(ctx context.Context, b *Batch, before *catalog.Relation) error {
	w := &indexWriter{b: b, rel: r.rel, indexes: subtractIndexes(r.rel, before)}
	if len(w.indexes) == 0 {
		return nil
	}
	return ScanStored(ctx, r.rel, r.o.Views, func(key, encoded []byte, weight int64) error {
		if !r.rel.Keyed() {
			key = encoded
		}
		return w.change(key, encoded, weight, true)
	})
}

// dropIndexes removes each index that the view's previous definition (before) has and its current definition lacks. It also removes the
// stored errors that those indexes caused, such as duplicates in a unique index.
func (r *indexedRows) dropIndexes(b *Batch, before *catalog.Relation) error {
	for _, x := range subtractIndexes(before, r.rel) {
		if err := dropEntries(b, x); err != nil {
			return err
		}
		const classAndSourceBytes = 1 + 4
		prefix := version.FaultKey(version.IndexFault, uint32(x.ID), [16]byte{})[:classAndSourceBytes]
		if err := RemoveFaults(b, r.rel.ID, func(key []byte) bool { return bytes.HasPrefix(key, prefix) }); err != nil {
			return err
		}
	}
	return nil
}

func dropEntries(b *Batch, x *catalog.Index) error {
	return errors.Join(b.DropIndex(x.ID), b.DropIndex(countsOf(x.ID)))
}

// Drop implements Rows.
func (r *indexedRows) Drop(b *Batch) error {
	id := r.rel.ID
	for x := range r.rel.IndexesWithEntries() {
		if err := dropEntries(b, x); err != nil {
			return err
		}
	}
	if _, _, err := b.Delete(version.Failures, version.FailingKey(id)); err != nil {
		return err
	}
	return b.Retire(id)
}
