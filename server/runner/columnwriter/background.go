package columnwriter

import (
	"context"
	"maps"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// A table that the applier writes in the background (see apply/background.go) falls behind in the column store too. A second Writer applies
// its changes in the background until it has caught up, which happens after the heap has caught up.

// Rest is the part of a tick that is applied in the background.
type Rest struct {
	tables  []delta.RelationID
	tick    tick.Tick
	bytes   int64
	columns *columnar.Background
}

// Background returns the last background job. Once it has ended, the column store has all ticks so far.
func (c *Writer) Background() *workers.Job { return c.queue.Last() }

// Divide removes from a tick the changes of the tables that are written in the background, and returns them, or nil if the tick has none.
// It is called before Apply. The caller must pass a result that is not nil to Start.
func (c *Writer) Divide(ctx context.Context, t *tick.Tick) (*Rest, error) {
	isBehind := func(rel *catalog.Relation) bool { return rel != nil && c.behind[rel.ID] }
	if slices.ContainsFunc(t.Large, isBehind) || slices.ContainsFunc(t.Changed, func(d tick.Definition) bool { return isBehind(d.Before) }) {
		if err := c.Background().Wait(ctx); err != nil {
			return nil, err
		}
	}
	if c.Background().HasSucceeded() {
		clear(c.behind)
	}
	if t.Rest == nil && len(c.behind) == 0 {
		return nil, nil
	}
	r := &Rest{bytes: tick.Overhead}
	r.tick = tick.Tick{From: t.From, To: t.To, Catalog: t.Catalog, Rest: t.Rest, Edits: map[delta.RelationID][]heap.Edit{}, Deltas: map[delta.RelationID]delta.Delta{}}
	for id, edits := range t.Edits {
		if c.behind[id] {
			r.tick.Edits[id] = edits
			r.tables = append(r.tables, id)
			r.bytes += tick.EditBytes(edits...)
			delete(t.Edits, id)
		}
	}
	if t.Rest != nil {
		r.tables = slices.Concat(r.tables, t.Rest.Tables)
		r.bytes += t.Rest.Bytes
	}
	if len(r.tables) == 0 {
		return nil, nil
	}
	schemas := map[delta.RelationID]*arrow.Schema{}
	for _, id := range r.tables {
		c.behind[id] = true
		if rel, _ := t.Catalog.ByID(id); rel.Kind == catalog.Table {
			schemas[id] = c.decoderOf(rel).empty.Schema()
		}
	}
	r.columns = c.o.Columnar.Leave(t.To, schemas)
	return r, nil
}

// Tables returns the relations that the Rest may change.
func (r *Rest) Tables() []delta.RelationID {
	if r == nil {
		return nil
	}
	return r.tables
}

// IsLarge reports whether the changes are read from the heap.
func (r *Rest) IsLarge() bool { return r.tick.Rest != nil && r.tick.Rest.IsLarge }

// Abandon is called instead of Start after a failure.
func (r *Rest) Abandon(failure error) {
	if r != nil {
		r.columns.End(failure)
	}
}

// Start applies a Rest in the background, and then calls end. tables is the heap at the end of its tick, which only a large tick needs.
func (c *Writer) Start(ctx context.Context, r *Rest, tables *heap.Snapshot, readers Readers, end func(error)) {
	second := &Writer{o: c.o, replay: c.replay, readers: readers, decoders: map[delta.RelationID]*tableDecoder{}, background: r.columns}
	c.queue.Add(r.bytes, func() error { return second.applyRest(ctx, &r.tick, tables) }, func(err error) {
		r.columns.End(err)
		end(err)
	})
}

func (c *Writer) applyRest(ctx context.Context, t *tick.Tick, tables *heap.Snapshot) error {
	if t.Rest != nil {
		if err := t.Rest.Job.Wait(ctx); err != nil {
			return err
		}
		maps.Copy(t.Edits, t.Rest.Edits)
		t.Large = t.Rest.Large
	}
	if err := c.applyTableParts(ctx, t, tables); err != nil {
		return err
	}
	return c.applyPartOf(ctx, t, t)
}

// editsPerTurn is the number of edits that a background job applies at once. They hold up the other ticks for a few milliseconds.
const editsPerTurn = 2048

// applyBehind is applyPartOf in the background.
func (c *Writer) applyBehind(ctx context.Context, part *tick.Tick) error {
	for id, edits := range part.Edits {
		rel, _ := part.Catalog.ByID(id)
		if rel.Kind != catalog.Table {
			continue
		}
		for some := range slices.Chunk(edits, editsPerTurn) {
			if err := c.o.RetryColumnWrite(ctx, func() error { return c.background.Apply(c.columnEdits(rel, some, true)) }); err != nil {
				return err
			}
		}
	}
	return c.passOn(part)
}
