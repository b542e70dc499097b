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

// The column store applies one tick (the changes of a range of appends) at a time, so one slow change would hold up all relations. Divide
// therefore moves slow changes out of their tick, and Start queues them as background jobs, each of which runs a second Writer. A relation
// with such a job is "behind": its readers wait, and its later changes become jobs too, until it has caught up. A job waits only for the
// earlier jobs of its own relations.
//
// A table falls behind when the applier writes it to the heap in the background (apply/background.go), and its job here waits for that write.
// A stream falls behind when it gets a large append, or when one of its keys is erased (streams.go).

// DeferredChanges are the changes of a tick that one background job applies to the column store. They are the changes of the tables or streams
// of a slow append, or the changes of one relation that still has earlier jobs.
type DeferredChanges struct {
	relations []delta.RelationID
	// streams has an entry for each stream in the list relations. The entry advances the stream's watermark, and is nil if the stream has
	// none.
	streams map[delta.RelationID]*ivm.DeferredTick
	// hasSlowStreams says that this job does the tick's slow work on streams: it reads the rows that did not fit in memory (Tick.Parts), and
	// removes the events of erased keys.
	hasSlowStreams bool
	// expirations remove the expired rows of the streams, after the tick's rows have been added.
	expirations []columnar.RelationChange
	tick        tick.Tick
	bytes       int64
	columns     *columnar.Background
}

// Background returns the unfinished background jobs. Once they have ended, the column store has all changes of the ticks so far.
func (c *Writer) Background() []*workers.Job { return c.queue.All() }

// FindAwaited returns the background jobs that a commit should wait for, because Divide might otherwise stall on them in the commit's tick.
// These are the jobs of the relations in written, and of the relations that the commit's catalog records redefine or erase keys from. Any
// goroutine may call it.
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
	// Usually nothing goes to the background: the applier has deferred no write, no relation is behind, and no stream has slow changes.
	if t.Deferred == nil && len(c.behind) == 0 && !c.mayDeferStreams(t) {
		return nil, nil
	}
	slow := c.divideSlow(t)
	// A relation with slow work in this tick shares the job for that work. Any other relation that is behind gets a job of its own.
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

// addDeferred creates an empty DeferredChanges for the tick t, and adds it to c.unstarted.
func (c *Writer) addDeferred(t *tick.Tick) *DeferredChanges {
	r := &DeferredChanges{bytes: tick.Overhead, streams: map[delta.RelationID]*ivm.DeferredTick{}}
	r.tick = tick.Tick{From: t.From, To: t.To, IsLong: t.IsLong, Catalog: t.Catalog, Moment: t.Moment, Edits: map[delta.RelationID][]heap.Edit{},
		Deltas: map[delta.RelationID]delta.Delta{}, Streams: map[delta.RelationID][]arrow.Record{}, Appends: map[delta.RelationID][]columnar.Append{}}
	c.unstarted = append(c.unstarted, r)
	return r
}

// catchUp removes from c.behind each relation whose background jobs have all ended, so that its changes are applied directly again. It first
// waits for the jobs of a relation whose change in t cannot be applied in the background. It also waits for a stream whose last job is small
// and already running, because under a steady load that stream would otherwise always have a job.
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
			// The main tracker follows the stream's watermark again, which the background jobs have done meanwhile.
			c.tracker().Reclaim(id)
		}
	}
	return nil
}

// needsAtOnce reports whether a tick changes a relation in a way that no background job can apply. The relation's earlier jobs must then end
// before the tick is applied.
func (c *Writer) needsAtOnce(t *tick.Tick, id delta.RelationID) bool {
	isThisRelation := func(rel *catalog.Relation) bool { return rel != nil && rel.ID == id }
	// The changes of a table in t.Large are read from the heap's undo records by Apply itself.
	if slices.ContainsFunc(t.Large, isThisRelation) {
		return true
	}
	if slices.ContainsFunc(listSlowStreams(t), isThisRelation) && !c.mayDeferStreams(t) {
		return true
	}
	// A change of the relation's definition must follow its earlier rows.
	return slices.ContainsFunc(t.Changed, func(d tick.Definition) bool { return isThisRelation(d.Before) })
}

// divideSlow moves the slow work of a tick into new DeferredChanges: the large changes and erasures of streams, and the tables that the
// applier writes in the background. It adds the affected relations to c.behind, and returns the DeferredChanges for each of them.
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
	// Streams and tables normally get separate jobs. A stream that is created over an existing topic shares the tables' job, because it may
	// become visible only when both the heap and the column store have saved it.
	if r == nil || !t.Deferred.Declared {
		r = c.addDeferred(t)
	}
	r.tick.Deferred, t.Deferred = t.Deferred, nil
	r.bytes += r.tick.Deferred.Bytes
	for _, id := range r.tick.Deferred.Relations {
		// A stream is skipped, because the applier's job writes only what the heap stores for it, which the column store does not need.
		if rel, _ := t.Catalog.ByID(id); rel.Kind != catalog.Stream {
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

// blockColumnReaders makes queries that read the relations of r from the column store wait until r has been applied.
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

// End releases r, and wakes the queries that wait for its relations. Start calls it when the job ends. If the caller fails before Start, it
// must call End itself.
func (r *DeferredChanges) End(failure error) {
	if r.tick.Deferred != nil {
		r.tick.Deferred.Release()
	}
	r.columns.End(failure)
	for _, progress := range r.streams {
		progress.End()
	}
}

// Start queues a background job that applies r to the column store, and passes the changes to readers. It calls end with the job's result.
func (c *Writer) Start(ctx context.Context, r *DeferredChanges, readers Readers, end func(error)) {
	jobWriter := &Writer{o: c.o, replay: c.replay, readers: readers, decoders: map[delta.RelationID]*tableDecoder{}, background: r.columns}
	c.unstarted = nil
	// A small job has only the ordinary changes of one stream that is behind, so that stream is its only key.
	isSmall := r.tick.Deferred == nil && !r.hasSlowStreams && len(r.streams) > 0
	keys := r.relations
	// A checkpoint waits only for the jobs in this queue. This job therefore also takes the keys of the applier's job, which it waits for.
	if r.tick.Deferred != nil {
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

// The producers of a relation with background jobs are slowed down once 1/backpressureShare of the job queue's memory is used. The remainder
// is for the appends that have been admitted already, and for SQL.
const backpressureShare = 4

// NeedsBackpressure reports whether the producers of a relation should wait. They should if the relation has background jobs, and the job
// queue is so full that more changes would soon hold up all relations. This covers the applier's queue too, because each of the applier's jobs
// has a matching job here. Any goroutine may call it.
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
	// The changes that remain in t are applied as its last part. The rows of a relation over an existing topic are then saved.
	if err := c.applyPartOf(ctx, t, t); err != nil || !r.isDeclared() {
		return err
	}
	return c.o.IgnoreShortage(r.columns.Save())
}

// isDeclared reports whether r has the first rows of a relation that is created over an existing topic. Retention may remove the records of
// those rows before a replay needs them, so the rows must be saved before anybody reads them.
func (r *DeferredChanges) isDeclared() bool {
	return r.tick.Deferred != nil && r.tick.Deferred.Declared
}

// A background job applies at most editsPerTurn row changes, of about bytesPerTurn in total, in one write to the column store. Each write
// holds up the other ticks for a few milliseconds.
const (
	editsPerTurn = 2048
	bytesPerTurn = 2 << 20
)

// applyEditsInBackground applies the row changes of tables to the column store from a background job, and then passes them on to the views. It
// writes a few at a time, so that other ticks can use the store in between.
func (c *Writer) applyEditsInBackground(ctx context.Context, part *tick.Tick) error {
	for id, edits := range part.Edits {
		rel, _ := part.Catalog.ByID(id)
		if rel.Kind != catalog.Table {
			continue
		}
		// The edits are divided evenly, so that a write has about bytesPerTurn at most.
		turns := int(tick.EditBytes(edits...)/bytesPerTurn) + 1
		for chunk := range slices.Chunk(edits, min(editsPerTurn, len(edits)/turns+1)) {
			if err := c.o.RetryColumnWrite(ctx, func() error { return c.background.Apply(c.columnEdits(rel, chunk, true)) }); err != nil {
				return err
			}
		}
	}
	return c.passOn(part)
}
