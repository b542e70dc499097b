package columnwriter

import (
	"context"
	"maps"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// The column store takes one tick (the changes of a range of appends) at a time, so one slow change would hold up all relations. Divide
// therefore moves slow changes out of their tick, and Start queues them as jobs, each of which runs a second Writer. A relation with such a
// job is "behind": its readers wait, and its later changes become jobs too, until it has caught up. A job waits only for the earlier jobs
// of its own relations. A table falls behind when the applier writes it to the heap in the background (apply/background.go), and catches up
// here after the heap has. A stream falls behind with a large append or an erasure (streams.go).

// DeferredChanges is a part of a tick that one job applies in the background: the tables or the streams of a slow append, or one relation that is behind.
type DeferredChanges struct {
	relations []delta.RelationID
	// streams has an entry for each stream among relations.
	streams map[delta.RelationID]*ivm.DeferredTick
	// hasSlowStreams says that the job also does the tick's slow work on streams: it reads tick.Parts, and erases keys.
	hasSlowStreams bool
	// expirations remove the expired rows of the streams, after the tick's rows have been added.
	expirations []columnar.RelationChange
	tick        tick.Tick
	bytes       int64
	columns     *columnar.Background
}

// Background returns the jobs after which the column store has all ticks so far.
func (c *Writer) Background() []*workers.Job { return c.queue.All() }

// FindAwaited returns the jobs of the written relations, and of the relations that the catalog records redefine or erase keys from. Divide
// may have to wait for these jobs in the tick of such a commit. Any goroutine may call it.
func (c *Writer) FindAwaited(records []*catalog.Record, written []delta.RelationID) []*workers.Job {
	return c.queue.Find(func(id delta.RelationID) bool {
		return slices.Contains(written, id) || slices.ContainsFunc(records, func(r *catalog.Record) bool { return c.o.Catalog.Current().Changes(r, id) })
	})
}

// Divide removes from a tick the changes of the relations that are written in the background, and returns them. It is called before Apply.
// The caller must pass each result to Start or End.
func (c *Writer) Divide(ctx context.Context, t *tick.Tick) ([]*DeferredChanges, error) {
	defer func() { c.catalog = t.Catalog }()
	if err := c.catchUp(ctx, t); err != nil {
		return nil, err
	}
	if t.Deferred == nil && len(c.behind) == 0 && !c.mayDeferStreams(t) {
		return nil, nil
	}
	slow := c.divideSlow(t)
	for id, rel := range c.behind {
		if r := slow[id]; r != nil {
			c.move(t, rel, r)
		} else if c.isAffected(t, rel) {
			c.move(t, rel, c.addDeferred(t))
		}
	}
	for _, r := range c.unstarted {
		c.blockColumnReaders(r)
	}
	return c.unstarted, nil
}

// addDeferred begins the empty DeferredChanges of a tick.
func (c *Writer) addDeferred(t *tick.Tick) *DeferredChanges {
	r := &DeferredChanges{bytes: tick.Overhead, streams: map[delta.RelationID]*ivm.DeferredTick{}}
	r.tick = tick.Tick{From: t.From, To: t.To, IsLong: t.IsLong, Catalog: t.Catalog, Moment: t.Moment, Edits: map[delta.RelationID][]heap.Edit{},
		Deltas: map[delta.RelationID]delta.Delta{}, Streams: map[delta.RelationID][]arrow.Record{}, Appends: map[delta.RelationID][]columnar.Append{}}
	c.unstarted = append(c.unstarted, r)
	return r
}

// catchUp waits for the relations that a tick cannot leave to the background, and then ends the state "behind" of each relation that has no
// job left. It also waits for a stream whose last job is a small one (Writer.lastSmallJob) and has begun, because under a steady load that stream
// would otherwise never catch up.
func (c *Writer) catchUp(ctx context.Context, t *tick.Tick) error {
	for id := range c.behind {
		job := c.queue.Last(id)
		endsSoon := job != nil && c.lastSmallJob[id] == job && job.HasBegun()
		if endsSoon || job != nil && c.needsAtOnce(t, id) {
			if err := job.Wait(ctx); err != nil {
				return err
			}
		}
		if c.queue.Last(id) == nil {
			delete(c.behind, id)
			delete(c.lastSmallJob, id)
			c.tracker().Reclaim(id)
		}
	}
	return nil
}

// needsAtOnce reports whether a tick changes a relation in a way that cannot be left to a job.
func (c *Writer) needsAtOnce(t *tick.Tick, id delta.RelationID) bool {
	isThisRelation := func(rel *catalog.Relation) bool { return rel != nil && rel.ID == id }
	if slices.ContainsFunc(t.Large, isThisRelation) {
		return true
	}
	if slices.ContainsFunc(listSlowStreams(t), isThisRelation) && !c.mayDeferStreams(t) {
		return true
	}
	return slices.ContainsFunc(t.Changed, func(d tick.Definition) bool { return isThisRelation(d.Before) })
}

// divideSlow moves the slow changes of streams and the applier's background job from a tick to new DeferredChanges, whose relations fall
// behind. It returns the DeferredChanges of each of those relations.
func (c *Writer) divideSlow(t *tick.Tick) map[delta.RelationID]*DeferredChanges {
	byRelation := map[delta.RelationID]*DeferredChanges{}
	var r *DeferredChanges
	if c.mayDeferStreams(t) {
		r = c.addDeferred(t)
		r.tick.Parts, t.Parts = t.Parts, nil
		r.bytes += t.PartsBytes
		r.hasSlowStreams = true
		r.tick.Erasures = t.Erasures
		for _, rel := range listSlowStreams(t) {
			c.behind[rel.ID], byRelation[rel.ID] = rel, r
		}
	}
	if t.Deferred == nil {
		return byRelation
	}
	if r == nil || !t.Deferred.Declared { // A declared stream becomes visible only when both stores have saved it.
		r = c.addDeferred(t)
	}
	r.tick.Deferred, t.Deferred = t.Deferred, nil
	r.bytes += r.tick.Deferred.Bytes
	for _, id := range r.tick.Deferred.Relations {
		if rel, _ := t.Catalog.ByID(id); rel.Kind != catalog.Stream { // Of a stream, the applier has put off only what the heap stores.
			c.behind[id], byRelation[id] = rel, r
		}
	}
	return byRelation
}

// isAffected reports whether a tick changes the rows of a relation, or may change a stream's watermark.
func (c *Writer) isAffected(t *tick.Tick, rel *catalog.Relation) bool {
	if rel.Kind != catalog.Stream {
		return t.Edits[rel.ID] != nil
	}
	_, expires := t.Orders.Expire[rel.ID]
	if changesRows := t.Streams[rel.ID] != nil || expires; changesRows {
		return true
	}
	mayMoveAllWatermarks := t.Moment.EndsOutage || t.Catalog != c.catalog
	return mayMoveAllWatermarks || slices.ContainsFunc(t.Moment.Appends, func(a ivm.Append) bool { return a.Relation == rel.ID })
}

// move moves the changes of a relation from a tick to r.
func (c *Writer) move(t *tick.Tick, rel *catalog.Relation, r *DeferredChanges) {
	id := rel.ID
	r.relations = append(r.relations, id)
	if edits := t.Edits[id]; edits != nil {
		r.tick.Edits[id] = edits
		r.bytes += tick.EditBytes(edits...)
		delete(t.Edits, id)
	}
	if rel.Kind != catalog.Stream {
		return
	}
	r.streams[id] = c.tracker().Defer(t.Catalog, t.Moment.Now, id)
	if pieces := t.Streams[id]; pieces != nil {
		r.tick.Streams[id], r.tick.Appends[id] = pieces, t.Appends[id]
		delete(t.Streams, id)
		for _, piece := range pieces {
			r.bytes += int64(processors.Batch{Rows: piece}.Bytes())
		}
	}
}

// blockColumnReaders makes the column store's readers of the relations in r wait for it.
func (c *Writer) blockColumnReaders(r *DeferredChanges) {
	tables, streams := map[delta.RelationID]*arrow.Schema{}, map[delta.RelationID]*arrow.Schema{}
	for _, id := range r.relations {
		if rel, _ := r.tick.Catalog.ByID(id); rel.Kind == catalog.Table {
			tables[id] = c.decoderOf(rel).empty.Schema()
		} else if rel.Kind == catalog.Stream {
			streams[id] = row.ArrowSchema(rel.RowSchema())
		}
	}
	r.columns = c.o.Columnar.BeginBackground(r.tick.To, tables, streams)
}

// Relations returns the tables and streams that the DeferredChanges may change.
func (r *DeferredChanges) Relations() []delta.RelationID { return r.relations }

// End releases the DeferredChanges, and wakes the readers that wait for its relations. After a failure it is called instead of Start.
func (r *DeferredChanges) End(failure error) {
	if r.tick.Deferred != nil {
		r.tick.Deferred.Release()
	}
	r.columns.End(failure)
	for _, progress := range r.streams {
		progress.End()
	}
}

// Start applies DeferredChanges in the background, and then calls end.
func (c *Writer) Start(ctx context.Context, r *DeferredChanges, readers Readers, end func(error)) {
	jobWriter := &Writer{o: c.o, replay: c.replay, readers: readers, decoders: map[delta.RelationID]*tableDecoder{}, background: r.columns}
	c.unstarted = nil
	isSmall := r.tick.Deferred == nil && !r.hasSlowStreams && len(r.streams) > 0
	keys := r.relations
	if r.tick.Deferred != nil { // A checkpoint waits only for this queue, so this job stands in for the applier's job.
		keys = slices.Concat(keys, r.tick.Deferred.Keys)
	}
	isLong := r.tick.IsLong && !isSmall || len(r.tick.Erasures) > 0
	job := c.queue.Add(keys, r.bytes, isLong, func() error { return jobWriter.applyDeferred(ctx, r) }, func(err error) {
		r.End(err)
		end(err)
	})
	if isSmall {
		c.lastSmallJob[keys[0]] = job
	}
}

// Producers wait once 1/backpressureShare of the queue is full. The remainder is for the appends that have been admitted already, and for SQL.
const backpressureShare = 4

// NeedsBackpressure reports whether a relation is behind, and so many changes wait in the background that more would soon hold up all relations. A
// job of the applier's background is part of a job here, so this covers both queues. Any goroutine may call it.
func (c *Writer) NeedsBackpressure(id delta.RelationID) bool {
	return c.queue.Waiting() > c.o.QueueBytes()/backpressureShare && c.queue.Last(id) != nil
}

// applyDeferred is the work of a job: it applies the streams, waits until the applier's job has written the heap, and applies the tables.
func (c *Writer) applyDeferred(ctx context.Context, r *DeferredChanges) error {
	if err := c.applyStreamsInBackground(ctx, r); err != nil {
		return err
	}
	t := &r.tick
	if t.Deferred != nil {
		if err := t.Deferred.Job.Wait(ctx); err != nil {
			return err
		}
		maps.Copy(t.Edits, t.Deferred.Edits)
		t.Large = t.Deferred.Large
		if err := c.applyTableParts(ctx, t, t.Deferred.Written.Result()); err != nil {
			return err
		}
	}
	if err := c.applyPartOf(ctx, t, t); err != nil || !r.isDeclared() {
		return err
	}
	return c.o.IgnoreShortage(r.columns.Save())
}

// isDeclared reports whether the DeferredChanges has the first rows of a relation over an existing topic. A replay may not find the records of those
// rows, so the rows must be saved before anybody reads them.
func (r *DeferredChanges) isDeclared() bool {
	return r.tick.Deferred != nil && r.tick.Deferred.Declared
}

// A background job applies at most editsPerTurn edits at once, of about bytesPerTurn. They hold up the other ticks for a few milliseconds.
const (
	editsPerTurn = 2048
	bytesPerTurn = 2 << 20
)

// applyEditsInBackground does the work of applyPartOf in a background job: it applies the edits of tables a few at a time, and passes them to the
// views.
func (c *Writer) applyEditsInBackground(ctx context.Context, part *tick.Tick) error {
	for id, edits := range part.Edits {
		rel, _ := part.Catalog.ByID(id)
		if rel.Kind != catalog.Table {
			continue
		}
		turns := int(tick.EditBytes(edits...)/bytesPerTurn) + 1
		for chunk := range slices.Chunk(edits, min(editsPerTurn, len(edits)/turns+1)) {
			if err := c.o.RetryColumnWrite(ctx, func() error { return c.background.Apply(c.columnEdits(rel, chunk, true)) }); err != nil {
				return err
			}
		}
	}
	return c.passOn(part)
}
