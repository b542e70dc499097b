package maintain

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// partRows is the number of changes of a large tick that are applied at once.
const partRows = 32 << 10

// partBytes ends a part of a table with wide rows earlier.
const partBytes = 8 << 20

// applyParts applies the changes of a tick that is too large for memory to the column store and the circuits, one part
// at a time. The last part of each relation is left in t, and the caller applies it like any other tick. Only
// then do the stores and circuits reach the tick's end.
func (mt *maintainer) applyParts(ctx context.Context, t *tick.Tick, b *heap.Batch) error {
	if err := mt.applyTableParts(ctx, t, b); err != nil {
		return err
	}
	return mt.applyStreamParts(ctx, t, b)
}

// applyTableParts does the work of applyParts for tables. If a temporal join may receive stream rows in parts, it also
// applies the last part of each table, so that the join sees the whole table first.
func (mt *maintainer) applyTableParts(ctx context.Context, t *tick.Tick, b *heap.Batch) error {
	if len(t.Large) == 0 {
		return nil
	}
	whole := len(t.Bulk.Commits) > 0 && slices.ContainsFunc(mt.views, func(v *view) bool { return v.rel.Temporal })
	defer mt.o.Tables.Frugal()()
	tables := t.Tables
	if tables == nil {
		var err error
		if tables, err = mt.o.Tables.Snapshot(); err != nil {
			return err
		}
		defer func() { _ = tables.Close() }()
	}
	for _, rel := range t.Large {
		if now, ok := t.Catalog.ByID(rel.ID); !ok || now != rel && now.Version != rel.Version {
			continue // dropped by the same append
		}
		apply := func(edits []heap.Edit, last bool) error {
			if last && !whole {
				t.Edits[rel.ID] = edits
				return nil
			}
			return mt.applyPartOf(ctx, t, &tick.Tick{Edits: map[delta.RelationID][]heap.Edit{rel.ID: edits}, Deltas: map[delta.RelationID]delta.Delta{}}, b)
		}
		applied, complete, err := mt.applyLoaded(ctx, t, rel, b)
		if complete {
			err = apply([]heap.Edit{t.Loaded.Last}, true)
		} else if err == nil {
			err = eachPart(tables, rel.ID, t.To, applied, apply)
		}
		if err != nil {
			return err
		}
	}
	return mt.decodeEdits(t)
}

// eachPart calls fn with the changes that one append has made to a table, in parts that are never empty. Another goroutine
// reads the next part meanwhile. fn may keep only the last part. The first skip changes are left out.
func eachPart(tables *heap.Snapshot, id delta.RelationID, at delta.Position, skip int, fn func(edits []heap.Edit, last bool) error) error {
	var edits, spare []heap.Edit
	parts, stop, rows, size := make(chan []heap.Edit), make(chan struct{}), 0, 0
	add := func(ch heap.Difference) error {
		if skip--; skip >= 0 {
			return nil
		}
		if rows >= partRows || size > partBytes {
			select {
			case parts <- edits: // fn has then finished with spare
			case <-stop:
				return context.Canceled
			}
			clear(spare)
			edits, spare, rows, size = spare[:0], edits, 0, 0
		}
		edits = append(edits, heap.Edit{Key: ch.Key, Row: ch.New, Old: ch.Old})
		rows, size = rows+min(len(ch.New), 1)+min(len(ch.Old), 1), size+len(ch.New)+len(ch.Old)
		return nil
	}
	var reading sync.WaitGroup
	var readErr error
	defer reading.Wait()
	defer close(stop)
	reading.Go(func() {
		defer close(parts)
		readErr = errs.Guard(func() error { return tables.ChangesAt(id, at, add) })
	})
	for part := range parts {
		if err := fn(part, false); err != nil {
			return err
		}
	}
	if readErr != nil || len(edits) == 0 {
		return readErr
	}
	return fn(edits, true)
}

// applyPart applies the rows of a stream that are collected in c, and empties c.
func (mt *maintainer) applyPart(ctx context.Context, t *tick.Tick, c *tick.Changes, b *heap.Batch) error {
	return mt.applyPartOf(ctx, t, &tick.Tick{Deltas: map[delta.RelationID]delta.Delta{c.Rel.ID: c.Delta(t.From, t.To)}}, b)
}

// applyPartOf applies some changes of the tick t to the column store and the circuits, and releases them. loaded are for the column store alone.
func (mt *maintainer) applyPartOf(ctx context.Context, t, part *tick.Tick, b *heap.Batch, loaded ...columnar.RelationChange) error {
	defer part.Release()
	part.From, part.To, part.Catalog = t.From, t.To, t.Catalog
	if err := cmp.Or(context.Cause(ctx), mt.decodeEdits(part)); err != nil {
		return err
	}
	columns := append(mt.collectColumnChanges(part), loaded...)
	if err := mt.o.retryColumnWrite(ctx, func() error { return mt.o.Columnar.ApplyPart(t.To, columns...) }); err != nil {
		return err
	}
	return mt.stepCircuits(ctx, part, t.From, b)
}
