package columnwriter

import (
	"context"
	"sync"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/server/runner/changes"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// A tick, the changes of a range of appends, may be too large for memory. The applier then leaves the changes out of the tick, and this file
// reads them back a part at a time. It reads the changes of a table from the heap's undo records, and the rows of a stream from the log. Each
// part goes to the column store, and is passed on to the views that read the relation.

// applyParts applies a tick that is too large for memory to the column store, and passes its changes on to the views, one part at a time. It
// leaves the last part of each table in t.Edits, which the caller applies like the changes of any other tick.
func (c *Writer) applyParts(ctx context.Context, t *tick.Tick) error {
	if err := c.applyTableParts(ctx, t, t.Tables); err != nil {
		return err
	}
	if err := c.dropDeclared(ctx, t); err != nil {
		return err
	}
	apply := func(part ...columnar.RelationChange) error { return c.o.Columnar.ApplyPart(t.To, part...) }
	return c.applyStreamParts(ctx, t, apply, func(stream delta.RelationID, deltas changes.Deltas) {
		c.tracker().TakePart(t.Catalog, t.Moment.Now, stream, deltas)
	})
}

// applyTableParts applies the changes of the tables in t.Large, which it reads from the heap's undo records a part at a time. The parameter
// tables is the heap snapshot to read from. If it is nil, applyTableParts takes a snapshot of its own.
func (c *Writer) applyTableParts(ctx context.Context, t *tick.Tick, tables *heap.Snapshot) error {
	if len(t.Large) == 0 {
		return nil
	}
	// The undo records are read only once, so the heap's block cache must not grow until this function returns.
	defer c.o.Tables.FreezeCacheSize()()
	if tables == nil {
		var err error
		if tables, err = c.o.Tables.Snapshot(); err != nil {
			return err
		}
		defer func() { _ = tables.Close() }()
	}
	for _, rel := range t.Large {
		if now, ok := t.Catalog.ByID(rel.ID); !ok || now != rel && now.Version != rel.Version {
			continue // The same append has dropped the table, or replaced this version of its definition.
		}
		apply := func(edits []heap.Edit, last bool) error {
			if last {
				t.Edits[rel.ID] = edits
				return nil
			}
			return c.applyPartOf(ctx, t, &tick.Tick{Edits: map[delta.RelationID][]heap.Edit{rel.ID: edits}, Deltas: map[delta.RelationID]delta.Delta{}})
		}
		if err := c.eachPart(tables, rel, t, apply); err != nil {
			return err
		}
	}
	return nil
}

// eachPart calls fn with the changes that a tick has made to a table, in parts that are never empty. Another goroutine
// reads the next part meanwhile. fn may keep only the last part.
func (c *Writer) eachPart(tables *heap.Snapshot, rel *catalog.Relation, t *tick.Tick, fn func(edits []heap.Edit, last bool) error) error {
	var edits, spare []heap.Edit // The reading goroutine fills edits while fn processes spare.
	parts, stop := make(chan []heap.Edit), make(chan struct{})
	rows, size := 0, 0
	padding := tick.PaddingBytes(rel)
	add := func(ch heap.Difference) error {
		if rows >= tick.PartRows || size > c.o.PieceBytes()/2 { // Two parts are in memory at once.
			select {
			case parts <- edits: // Once this send succeeds, fn has finished with spare, which can then be reused.
			case <-stop:
				return context.Canceled
			}
			clear(spare)
			edits, spare = spare[:0], edits
			rows, size = 0, 0
		}
		edits = append(edits, heap.Edit{Key: ch.Key, Row: ch.New, Old: ch.Old})
		rows++
		if len(ch.New) > 0 && len(ch.Old) > 0 { // An update becomes two rows of a delta.
			rows++
		}
		size += len(ch.New) + len(ch.Old) + padding
		return nil
	}
	var reading sync.WaitGroup
	var readErr error
	defer reading.Wait()
	defer close(stop)
	reading.Go(func() {
		defer close(parts)
		readErr = errs.Guard(func() error { return c.readChanges(tables, rel.ID, t, add) })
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

// readChanges calls fn with the net change of each row that a tick has changed in a table. In a replay it also includes the keys whose changes
// cancel out, because a crash may have left an intermediate version of such a row in the column store.
func (c *Writer) readChanges(tables *heap.Snapshot, id delta.RelationID, t *tick.Tick, fn func(heap.Difference) error) error {
	if !c.mayHaveParts(t) {
		fn = heap.OnlyChanged(fn)
	}
	// For a tick of one append, WritesAt avoids sorting the changes.
	if t.To.Sequence == t.From.Sequence+1 {
		return tables.WritesAt(id, t.To, fn)
	}
	return tables.Writes(id, t.From, t.To, fn)
}

// mayHaveParts reports whether a tick is replayed, so that the column store may have some of its table changes from before a crash. The store
// may then have any version of each row that the tick's appends wrote, because the original ticks may have ended at other Positions.
func (c *Writer) mayHaveParts(t *tick.Tick) bool { return t.From.Less(c.replay.ReplayEnd) }

// dropDeclared handles a replayed tick that creates streams over existing topics. It removes the rows that a crash has left of those streams
// in the column store. The store would otherwise resume by skipping as many rows as it has, which skips the wrong rows if a topic has lost its
// first records since.
func (c *Writer) dropDeclared(ctx context.Context, t *tick.Tick) error {
	if !t.Declared || c.replay.ReplayEnd.Less(t.To) {
		return nil
	}
	var drops []columnar.RelationChange
	for _, d := range t.Changed {
		if d.Before == nil && d.After.Kind == catalog.Stream {
			drops = append(drops, columnar.RelationChange{Relation: d.After.ID, Drop: true})
		}
	}
	return c.o.RetryColumnWrite(ctx, func() error { return c.o.Columnar.ApplyPart(t.To, drops...) })
}

// applyPartOf applies part, which holds some of the changes of the tick t, to the column store. It then passes those changes on to the views,
// and releases part.
func (c *Writer) applyPartOf(ctx context.Context, t, part *tick.Tick) error {
	defer part.Release()
	part.From, part.To, part.Catalog = t.From, t.To, t.Catalog
	part.Moment.Now = t.Moment.Now
	if err := context.Cause(ctx); err != nil {
		return err
	}
	if c.background != nil {
		return c.applyEditsInBackground(ctx, part)
	}
	columns := c.collectColumnChanges(part)
	if err := c.o.RetryColumnWrite(ctx, func() error { return c.o.Columnar.ApplyPart(t.To, columns...) }); err != nil {
		return err
	}
	return c.passOn(part)
}
