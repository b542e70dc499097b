package columnwriter

import (
	"context"
	"maps"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// A table that the applier writes in the background (see apply/background.go) falls behind in the column store too. A second Writer applies
// its changes in the background until it has caught up, which happens after the heap has caught up. Streams use the same
// queue (streams.go).

// Rest is the part of a tick that is applied in the background.
type Rest struct {
	relations []delta.RelationID
	// streams has an entry for each stream among relations.
	streams map[delta.RelationID]*ivm.DeferredTick
	// expirations are those of the streams.
	expirations []columnar.RelationChange
	tick        tick.Tick
	bytes       int64
	columns     *columnar.Background
}

// Background returns the last background job. Once it has ended, the column store has all ticks so far.
func (c *Writer) Background() *workers.Job { return c.queue.Last() }

// Divide removes from a tick the changes of the relations that are written in the background, and returns them, or nil if the tick has
// none. It is called before Apply. The caller must pass a result that is not nil to Start.
func (c *Writer) Divide(ctx context.Context, t *tick.Tick) (*Rest, error) {
	defer func() { c.catalog = t.Catalog }()
	if c.needsBackground(t) {
		if err := c.Background().Wait(ctx); err != nil {
			return nil, err
		}
	}
	if len(c.behind) > 0 && c.Background().HasSucceeded() {
		clear(c.behind)
		c.tracker().Reclaim()
	}
	if t.Rest == nil && len(c.behind) == 0 && !c.mayDeferParts(t) {
		return nil, nil
	}
	r := &Rest{bytes: tick.Overhead}
	r.tick = tick.Tick{From: t.From, To: t.To, Catalog: t.Catalog, Moment: t.Moment, Rest: t.Rest, Edits: map[delta.RelationID][]heap.Edit{},
		Deltas: map[delta.RelationID]delta.Delta{}}
	c.divideTables(t, r)
	c.divideStreams(t, r)
	if len(r.relations) == 0 && t.Rest == nil { // A checkpoint waits for the applier's job only through this Rest.
		return nil, nil
	}
	tables, streams := map[delta.RelationID]*arrow.Schema{}, map[delta.RelationID]*arrow.Schema{}
	for _, id := range r.relations {
		if rel, _ := t.Catalog.ByID(id); rel.Kind == catalog.Table {
			tables[id] = c.decoderOf(rel).empty.Schema()
		} else if rel.Kind == catalog.Stream {
			streams[id] = row.ArrowSchema(rel.RowSchema())
		}
	}
	r.columns = c.o.Columnar.Leave(t.To, tables, streams)
	c.unstarted, t.Rest = r, nil
	return r, nil
}

// needsBackground reports whether a tick waits for the background. It must if it changes a relation that is behind in a way that cannot be
// left to a job. It also waits if only one quick job is left, because under a steady load a stream would otherwise never catch up.
func (c *Writer) needsBackground(t *tick.Tick) bool {
	if len(c.behind) == 0 {
		return false
	}
	isBehind := func(rel *catalog.Relation) bool { return rel != nil && c.behind[rel.ID] != nil }
	if c.isLastQuick && c.allButLast.HasSucceeded() {
		return true
	}
	for rel := range catalog.KeysByRelation(t.Erasures) {
		if rel.Events != nil && isBehind(rel) {
			return true
		}
	}
	return slices.ContainsFunc(t.Large, isBehind) || slices.ContainsFunc(t.InParts, isBehind) && !c.mayDeferParts(t) ||
		slices.ContainsFunc(t.Changed, func(d tick.Definition) bool { return isBehind(d.Before) })
}

// divideTables moves from a tick to its Rest the changes of the tables that are behind.
func (c *Writer) divideTables(t *tick.Tick, r *Rest) {
	for id, edits := range t.Edits {
		if c.behind[id] != nil {
			r.tick.Edits[id] = edits
			r.relations = append(r.relations, id)
			r.bytes += tick.EditBytes(edits...)
			delete(t.Edits, id)
		}
	}
	if t.Rest == nil {
		return
	}
	r.bytes += t.Rest.Bytes
	for _, id := range t.Rest.Relations {
		if rel, _ := t.Catalog.ByID(id); rel.Kind != catalog.Stream { // Of a stream, the applier has put off only the rejected records.
			c.behind[id] = rel
			r.relations = append(r.relations, id)
		}
	}
}

// Relations returns the tables and streams that the Rest may change.
func (r *Rest) Relations() []delta.RelationID {
	if r == nil {
		return nil
	}
	return r.relations
}

// Abandon is called instead of Start after a failure.
func (r *Rest) Abandon(failure error) {
	if r != nil {
		r.end(failure)
	}
}

func (r *Rest) end(failure error) {
	if r.tick.Rest != nil {
		r.tick.Rest.Release()
	}
	r.columns.End(failure)
	for _, progress := range r.streams {
		progress.End()
	}
}

// Start applies a Rest in the background, and then calls end.
func (c *Writer) Start(ctx context.Context, r *Rest, readers Readers, end func(error)) {
	second := &Writer{o: c.o, replay: c.replay, readers: readers, decoders: map[delta.RelationID]*tableDecoder{}, background: r.columns}
	c.unstarted, c.allButLast = nil, c.queue.Last()
	c.isLastQuick = r.tick.Rest == nil && r.tick.Parts == nil && len(r.tick.Edits) == 0
	c.queued.Add(r.bytes)
	run := func() error {
		c.queued.Add(-r.bytes)
		return second.applyRest(ctx, r)
	}
	c.queue.Add(r.bytes, run, func(err error) {
		r.end(err)
		end(err)
	})
}

// Producers wait once 1/crowdedShare of the queue is full. The remainder is for the appends that have been admitted already, and for SQL.
const crowdedShare = 4

// IsCrowded reports whether a relation is behind, and so many changes wait in the background that more would soon hold up all relations. A
// job of the applier's background is part of a job here, so this covers both queues. Any goroutine may call it.
func (c *Writer) IsCrowded(id delta.RelationID) bool {
	if c.queued.Load() <= c.o.QueueBytes()/crowdedShare {
		return false
	}
	snap, err := c.o.Columnar.DerivedSnapshot()
	if err != nil { // The server is stopping.
		return false
	}
	defer func() { _ = snap.Close() }()
	return snap.IsBehind(id)
}

func (c *Writer) applyRest(ctx context.Context, r *Rest) error {
	if err := c.applyStreamsBehind(ctx, r); err != nil {
		return err
	}
	t := &r.tick
	if t.Rest != nil {
		if err := t.Rest.Job.Wait(ctx); err != nil {
			return err
		}
		maps.Copy(t.Edits, t.Rest.Edits)
		t.Large = t.Rest.Large
		if err := c.applyTableParts(ctx, t, t.Rest.Written.Result()); err != nil {
			return err
		}
	}
	if err := c.applyPartOf(ctx, t, t); err != nil || !r.isDeclared() {
		return err
	}
	return c.o.UnlessScarce(r.columns.Save())
}

// isDeclared reports whether the Rest has the first rows of a relation over an existing topic: see tick.Tick.Declared.
func (r *Rest) isDeclared() bool { return r.tick.Rest != nil && r.tick.Rest.Declared }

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
