package columnwriter

import (
	"context"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/server/runner/changes"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
)

// Readers are the views that read tables and streams.
type Readers interface {
	// IsRead reports whether a view needs the changes that a relation has in the tick in progress.
	IsRead(delta.RelationID) bool
	// PassOn hands some of a relation's changes to the views, and takes ownership of the deltas. The parameter appends is the number of
	// appends that brought those changes.
	PassOn(id delta.RelationID, deltas changes.Deltas, appends int) error
}

// Writer applies ticks to the column store, in their order, and passes their changes on to the views. For each tick the caller first calls
// Divide, which takes out the slow changes, then Apply for the rest, and Start to apply the slow changes in the background. A Writer is not
// safe for concurrent use.
type Writer struct {
	o        *tick.Options
	replay   tick.Replay
	readers  Readers
	tracker  func() *ivm.StreamTracker
	decoders map[delta.RelationID]*tableDecoder
	// behind are the relations whose changes are applied by the background jobs in queue. catalog is the catalog of the last tick.
	// background is set only in the Writers that run the queue's jobs.
	behind     map[delta.RelationID]*catalog.Relation
	catalog    *catalog.Snapshot
	queue      *workers.Queue[delta.RelationID]
	background *columnar.Background
	// unstarted are the DeferredChanges that Divide has returned and Start has not queued yet.
	unstarted []*DeferredChanges
	// lastSmallJob has, for each stream with background jobs, its latest job that has no large change. Such a job takes about as long as an
	// ordinary tick, so catchUp may wait for it.
	lastSmallJob map[delta.RelationID]*workers.Job
}

// New returns a Writer for the column store o.Columnar. The function tracker returns the tracker of the streams' watermarks. The Writer gives
// that tracker the rows of streams that it reads in parts or applies in the background.
func New(o *tick.Options, replay tick.Replay, readers Readers, tracker func() *ivm.StreamTracker) *Writer {
	return &Writer{o: o, replay: replay, readers: readers, decoders: map[delta.RelationID]*tableDecoder{}, tracker: tracker,
		lastSmallJob: map[delta.RelationID]*workers.Job{}, behind: map[delta.RelationID]*catalog.Relation{}, queue: workers.NewQueue[delta.RelationID](o.QueueBytes())}
}

// Apply applies the changes of a tick's tables and streams to the column store, and passes them on to the views. It removes the expired rows
// after it has added the tick's rows. Other members of a cluster may have added the same rows in an earlier tick, and all members must expire
// the same rows.
func (c *Writer) Apply(ctx context.Context, t *tick.Tick, expirations []columnar.RelationChange) error {
	for _, d := range t.Changed {
		if d.Before != nil {
			delete(c.decoders, d.Before.ID)
		}
	}
	if err := t.JoinStreams(); err != nil {
		return err
	}
	if err := c.restateStreams(ctx, t); err != nil {
		return err
	}
	if err := c.applyParts(ctx, t); err != nil {
		return err
	}
	if err := c.eraseEvents(ctx, t); err != nil {
		return err
	}
	if err := c.rebuildColumns(ctx, t); err != nil {
		return err
	}
	columns := append(c.collectColumnChanges(t), c.deferExpirations(expirations)...)
	if err := c.o.RetryColumnWrite(ctx, func() error { return c.o.Columnar.Apply(t.To, columns...) }); err != nil {
		return err
	}
	return c.passOn(t)
}

// collectColumnChanges returns what the tick changes in the column store: rows and definitions of tables and streams.
func (c *Writer) collectColumnChanges(t *tick.Tick) (cs []columnar.RelationChange) {
	for _, d := range t.Changed {
		if d.After == nil && d.Before.IsTableOrStream() {
			cs = append(cs, columnar.RelationChange{Relation: d.Before.ID, Drop: true})
		}
		addsColumns := d.Before != nil && d.After.IsTableOrStream() && len(d.After.Columns) > len(d.Before.Columns)
		if !addsColumns || t.Deltas[d.After.ID].Rows != nil {
			continue
		}
		if last, exists := t.Catalog.ByID(d.After.ID); exists {
			// Add the new columns with an empty change, because a statement may read them before any row has them.
			empty := columnar.RelationChange{Relation: last.ID, Rows: tick.NewChanges(last).Rows.NewRecord()}
			if last.Keyed() {
				// Keys that are not nil tell the store that the relation has a key.
				empty.Keys = [][]byte{}
			}
			cs = append(cs, empty)
		}
	}
	for id := range t.Deltas {
		if rel, ok := t.Catalog.ByID(id); ok && rel.Kind == catalog.Stream {
			cs = append(cs, streamChange(t, id))
		}
	}
	for id, edits := range t.Edits {
		// rebuildColumns has already copied a rebuilt table with the tick's changes. In a replay the store may have some of the changes, so
		// it must search for each key.
		if rel, ok := t.Catalog.ByID(id); ok && rel.Kind == catalog.Table && !rebuildsColumns(t, rel) {
			cs = append(cs, c.columnEdits(rel, edits, !c.mayHaveParts(t)))
		}
	}
	return cs
}

// passOn hands the changes of a tick, or of a part of a tick, to the views. It skips the relations that no view reads.
func (c *Writer) passOn(t *tick.Tick) error {
	if err := c.decodeEdits(t); err != nil {
		return err
	}
	for id, d := range t.Deltas {
		if d.Len() == 0 || !c.readers.IsRead(id) {
			continue
		}
		d.Rows.Retain()
		if err := c.readers.PassOn(id, changes.Deltas{id: d}, len(t.Appends[id])); err != nil {
			return err
		}
	}
	return nil
}
