package viewstore

import (
	"context"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

// heapRows implements Rows for a view whose rows can change. The rows are in the heap of views, a key-value store, and are readable as
// soon as a batch commits, so Publish has nothing to do. The view may also have a mirror, which is a columnar copy for DuckDB, the
// analytical engine. Each write is applied to the mirror too.
type heapRows struct {
	indexedRows
	mirrors *mirrors
	// isResumed is set once Resume has brought any saved mirror up to date with the stored rows.
	isResumed bool
}

func (h *heapRows) Define(ctx context.Context, b *Batch, before, after *catalog.Relation) error {
	h.rel, h.schema = after, after.RowSchema()
	if b == nil {
		return nil
	}
	if before != nil && len(before.Columns) != len(after.Columns) {
		h.mirrors.drop(after.ID)
	}
	if err := h.dropIndexes(b, before); err != nil {
		return err
	}
	return h.buildIndexes(ctx, b, before)
}

func (h *heapRows) Write(ctx context.Context, b *Batch, d delta.Delta) error {
	return h.write(ctx, b, d, func(piece delta.Delta, e *encoder) { h.mirrors.apply(e, piece, b) })
}

// Expire removes nothing, because the circuit of a tier (a downsampling view) retracts its expired buckets itself.
func (h *heapRows) Expire(context.Context, *Batch, columnar.RelationChange) (bool, error) {
	return false, nil
}

func (h *heapRows) Filter(ctx context.Context, b *Batch, keep func(arrow.Record, int) bool, removed func(delta.Delta) error) error {
	return h.retract(ctx, keep, func(d delta.Delta) error {
		if err := removed(d); err != nil {
			return err
		}
		return h.Write(ctx, b, d)
	})
}

func (h *heapRows) Restart(ctx context.Context, b *Batch, _ bool) error {
	return h.retract(ctx, nil, func(d delta.Delta) error { return h.Write(ctx, b, d) })
}

func (h *heapRows) Drop(b *Batch) error {
	h.mirrors.drop(h.rel.ID)
	return h.indexedRows.Drop(b)
}

func (h *heapRows) Stage(ctx context.Context, since log.Position, d delta.Delta) error {
	return h.encode(ctx, d, func(_ delta.Delta, e *encoder) error { return h.o.Views.Stage(h.rel.ID, since, e.edits) })
}

func (h *heapRows) Adopt(_ context.Context, b *Batch) error { return b.Adopt(h.rel.ID) }

func (h *heapRows) Unstage() error { return h.o.Views.Unstage(h.rel.ID) }

func (h *heapRows) Resume() {
	if !h.isResumed && !h.o.WithoutViews {
		h.isResumed = true
		h.mirrors.resume(h.rel)
	}
}

func (h *heapRows) Publish(context.Context) (bool, error) { return false, nil }

// Snapshot implements Rows. In a replay the stored rows may be ahead of the requested Position, and are then read through their undo
// records.
func (h *heapRows) Snapshot(at log.Position, to *version.Version) (*heap.Snapshot, *columnar.Snapshot, error) {
	if !at.Less(h.o.Views.PositionOf(h.rel.ID)) {
		now, err := h.o.Views.SnapshotAt(at)
		return now, nil, err
	}
	ahead, err := h.o.Views.Snapshot()
	if err != nil {
		return nil, nil, err
	}
	to.Own(ahead)
	then, err := ahead.AsOf(at)
	return then, nil, err
}

func (h *heapRows) Changes(from, to log.Position, yield func(delta.Delta) error) error {
	c := tick.NewChanges(h.rel)
	err := h.o.Views.Changes(h.rel.ID, from, to, func(d heap.Difference) error {
		if err := flushPiece(h.o, c, yield); err != nil {
			return err
		}
		if h.rel.Keyed() {
			return c.AddEdit(&heap.Edit{Row: d.New, Old: d.Old})
		}
		return addWeightedChange(c, d)
	})
	if err != nil {
		return err
	}
	return flushChanges(c, yield)
}

func (h *heapRows) Checkpoint(at log.Position) func() error {
	h.mirrors.mark(h.rel.ID, at)
	return func() error { return nil }
}

func (h *heapRows) Restarted() log.Position { return log.Position{} }

func (h *heapRows) IsIncomplete() bool { return false }

// addWeightedChange adds the change d of one stored row to c, for a view without a key. Such a view stores each distinct row once, with a
// weight that counts its duplicates, so the change is the new weight minus the old weight.
func addWeightedChange(c *tick.Changes, d heap.Difference) error {
	var weights [2]int64
	var encoded []byte
	for i, stored := range [][]byte{d.Old, d.New} {
		if stored == nil {
			continue
		}
		var err error
		if weights[i], encoded, err = heap.SplitWeight(stored); err != nil {
			return err
		}
	}
	r, err := rows.Decode(c.Rel, encoded)
	if err == nil {
		c.Add(r, weights[1]-weights[0])
	}
	return err
}
