package apply

import (
	"context"
	"iter"
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// An append that takes long to apply (large.go) must not hold up the appends after it. Neither must a definition that reads existing data,
// such as a new index (derived.go). So the affected tables "fall behind": a second Applier writes them in a background job, while the main
// Applier continues with all other relations. The later changes of such a table become jobs too, until the table has caught up. A job waits
// only for the earlier jobs of its own tables, and a catalog change waits only for the jobs of the tables that it concerns. The heap (the row
// store) makes the readers of those tables wait, and records which writes a crash would lose: see heap.Omission.
//
// The heap stores a keyed stream as a table, which falls behind like any other table. For a stream without a key the heap stores only the
// rejected records, so only those records fall behind here. The second Applier decodes the large append to find them. The main Applier decodes
// the later appends as usual, and queues a job only for a tick that has a rejected record, or a new copy of a record that was rejected.

// relationSet is a set of tables, streams and tables of rejected records, by their ids.
type relationSet map[delta.RelationID]*catalog.Relation

// background tracks the writes of tables that the main Applier has handed to background jobs.
type background struct {
	queue *workers.Queue[delta.RelationID]
	// omitted are the writes that a crash interrupted, and that the replay must repeat.
	omitted []heap.Omission
}

// owns reports whether this Applier writes a relation in the current tick. The main Applier writes all relations except those that are left to
// background jobs (a.behind). The Applier of a background job writes only the relations of that job.
func (a *Applier) owns(id delta.RelationID) bool {
	isBehind := a.behind[id] != nil
	runsInBackground := a.background == nil
	return isBehind == runsInBackground
}

// Wait waits until all background writes of tables have ended. It must be called after the last call of Apply.
func (a *Applier) Wait() error {
	return workers.WaitAll(context.Background(), a.background.queue.All())
}

// FindAwaited returns the background jobs that must end before the given catalog records can be applied, because the records may affect the
// tables that those jobs write. Any goroutine may call it.
func (a *Applier) FindAwaited(records []*catalog.Record) []*workers.Job {
	return a.background.queue.Find(func(id delta.RelationID) bool {
		return slices.ContainsFunc(records, func(r *catalog.Record) bool { return a.mayConcern(r, id) })
	})
}

// catchUpFor waits for the background writes of the tables that the catalog records in the append e may affect.
func (a *Applier) catchUpFor(e *log.Entry) error {
	if len(a.behind) == 0 {
		return nil
	}
	records, err := decodeDefinitions(e)
	if err != nil {
		return err
	}
	return a.catchUp(a.FindAwaited(records))
}

// catchUp waits for the given background jobs. It then removes each table without a remaining job from a.behind, so that this Applier writes
// the table itself again.
func (a *Applier) catchUp(jobs []*workers.Job) error {
	err := workers.WaitAll(context.Background(), jobs)
	maps.DeleteFunc(a.behind, func(id delta.RelationID, _ *catalog.Relation) bool { return a.background.queue.Last(id) == nil })
	return err
}

// findJob returns the last background job of a relation that the append e writes, or nil if there is none. If e writes several relations with
// jobs, it considers only the first.
func (a *Applier) findJob(e *log.Entry) *workers.Job {
	if len(a.behind) == 0 {
		return nil
	}
	for topic := range topicsOf(e) {
		if rel, ok := a.o.Catalog.Current().ByTopic(topic); ok && a.behind[rel.ID] != nil {
			return a.background.queue.Last(rel.ID)
		}
	}
	return nil
}

// chooseBehind chooses the tables whose changes in this tick a background job will write, and stores them in a.deferred and a.behind. The
// tick's definitions have been applied already, so a table that the tick creates or rewrites can be chosen too.
func (a *Applier) chooseBehind(t *tick.Tick, entries []log.Entry) error {
	// The set left collects every relation that goes to the background. It begins with the relations that are created over existing topics.
	// The set indexed has the tables that get a new index.
	left, indexed := a.findSlow(a.derived)
	hasSlowWork := a.size.isSlow || len(left)+len(indexed) > 0
	usesBackground := len(a.behind) > 0 || hasSlowWork && a.mayFallBehind(entries[0].Position)
	if !usesBackground {
		return nil
	}
	// The relations that one table's changes use go to the background together. They go there if the append is slow, or if one of them is
	// behind already or has a slow definition.
	declared := maps.Clone(left)
	for _, used := range a.findUsedRelations(entries) {
		if a.size.isSlow || used.overlaps(a.behind) || used.overlaps(declared) || used.overlaps(indexed) {
			maps.Copy(left, used)
		}
	}
	// indexed keeps only the tables whose rows the tick does not change, so that the job only builds their index.
	maps.DeleteFunc(indexed, func(id delta.RelationID, _ *catalog.Relation) bool { return left[id] != nil })
	maps.Copy(left, indexed)
	for id := range left {
		// The column store restates a stream by itself, and needs nothing from the heap's copy.
		if t.NeedsAtOnce(id) && !t.Restates(id) { // This Applier then writes the whole tick, after the earlier jobs of these relations.
			return a.catchUp(a.background.queue.Find(func(id delta.RelationID) bool { return left[id] != nil }))
		}
	}
	maps.Copy(a.behind, left)
	a.deferred, a.derived.unchanged = left, indexed
	return nil
}

// deferRejected makes the tick's background job write the rejected records of a stream, because this Applier does not write them at present.
func (a *Applier) deferRejected(stream *catalog.Relation) {
	a.deferred.add(a.o.Catalog.Current(), stream, false)
}

// mayFallBehind reports whether the append at a Position may start background writes of tables. It returns false in two cases:
//
//   - The append is replayed. Nothing would be gained, because no client waits for a single append.
//   - A shard is being split, during which splitHeap may write any table.
func (a *Applier) mayFallBehind(at log.Position) bool {
	return a.replayEnd.Less(at) && !a.isSplitting(at)
}

// findUsedRelations returns one set for each table that the given appends write. The set has the relations that applying those changes may
// read or write. A stream without a key also gets a set if the appends remove some of its rejected records, or if producers write to it in a
// tick that is too large for memory.
func (a *Applier) findUsedRelations(entries []log.Entry) (list []relationSet) {
	snap := a.o.Catalog.Current()
	use := func(rel *catalog.Relation, connected bool) {
		used := relationSet{}
		used.add(snap, rel, connected)
		list = append(list, used)
	}
	for id := range a.ordersOf(&entries[0]).Rejected { // An append that expires rejected records is alone in its tick.
		if rel, ok := snap.ByID(id); ok {
			use(rel, false)
		}
	}
	// The tick's catalog records may remove rejected records too.
	for _, r := range a.derived.removals {
		use(r.rejected, false)
	}
	// isProduced says, for each written topic, whether a producer writes to it, as opposed to SQL (e.Txn is not 0).
	isProduced := map[log.TopicID]bool{}
	for i := range entries {
		e := &entries[i]
		for topic := range topicsOf(e) {
			isProduced[topic] = isProduced[topic] || e.Txn == 0
		}
	}
	for topic, produced := range isProduced {
		rel, ok := snap.ByTopic(topic)
		if !ok {
			continue
		}
		isLargeProducedStream := a.size.isLarge && produced && rel.Kind == catalog.Stream
		// AsTable makes a keyed stream count as a table. Only a producer's changes are checked against foreign keys and may cascade, so only
		// they use the connected tables.
		if rel.AsTable().Kind == catalog.Table || isLargeProducedStream {
			use(rel, produced && rel.Kind == catalog.Table)
		}
	}
	return list
}

// topicsOf yields the topics whose records take effect with an append, some of them several times.
func topicsOf(e *log.Entry) iter.Seq[log.TopicID] {
	return func(yield func(log.TopicID) bool) {
		for _, b := range e.Effective() {
			if !yield(b.Partition.Topic) {
				return
			}
		}
		for _, r := range e.Commits {
			if !yield(r.Partition.Topic) {
				return
			}
		}
	}
}

// add adds the table rel, and the relation that stores its rejected records. If connected is set, it does the same for all tables that are
// connected to rel by foreign keys.
func (s relationSet) add(snap *catalog.Snapshot, rel *catalog.Relation, connected bool) {
	tables := []*catalog.Relation{rel}
	if connected {
		tables = rows.Connected(snap, rel)
	}
	for _, table := range tables {
		s[table.ID] = table
		if rejected, ok := snap.RejectedOf(table.ID); ok {
			s[rejected.ID] = rejected
		}
	}
}

// mayConcern reports whether a catalog record may change how a table is written, or may make another table read it through a foreign key.
func (a *Applier) mayConcern(r *catalog.Record, table delta.RelationID) bool {
	refersToTable := func(fk catalog.ForeignKey) bool { return fk.Table == table }
	if r.Relation != nil && slices.ContainsFunc(r.Relation.ForeignKeys, refersToTable) {
		return true
	}
	snap := a.o.Catalog.Current()
	isUsableByTables := r.Type != nil || r.Routine != nil || r.Namespace != nil
	// Any table may use an existing type, function or schema. A new one has no version yet, and no table uses it.
	if isUsableByTables && snap.Version(r.ID) > 0 {
		return true
	}
	return snap.Changes(r, table)
}

func (s relationSet) overlaps(other relationSet) bool {
	for id := range s {
		if other[id] != nil {
			return true
		}
	}
	return false
}

// listWithIndexes returns the ids of the relations in s and of their indexes.
func (s relationSet) listWithIndexes() (ids []delta.RelationID) {
	for _, rel := range s {
		ids = append(ids, rel.ID)
		for x := range rel.IndexesWithEntries() {
			ids = append(ids, x.ID)
		}
		if rel.Events != nil {
			ids = append(ids, rel.Events.IndexIDs()...)
		}
	}
	return ids
}

// commitAndDefer commits the tick's write batch, which lacks the changes of the tables in a.deferred. It then queues a background job in which
// a second Applier writes those changes, and describes the job in t.Deferred.
func (a *Applier) commitAndDefer(ctx context.Context, t *tick.Tick, entries []log.Entry) error {
	// ids lists what the job writes. A table that only gets a new index (a.derived.unchanged) is left out, so that its rows stay readable,
	// and only that index is listed.
	changed := maps.Clone(a.deferred)
	maps.DeleteFunc(changed, func(id delta.RelationID, _ *catalog.Relation) bool { return a.derived.unchanged[id] != nil })
	ids := changed.listWithIndexes()
	for _, x := range a.derived.indexes {
		if a.derived.unchanged[x.rel.ID] != nil {
			ids = append(ids, x.index.ID)
		}
	}
	omitted := a.batch.DeferToBackground(ids)
	if err := a.commit(); err != nil {
		omitted.End(err)
		return err
	}
	// The job outlives the tick, so it gets its own copy of the entries. Their estimated size counts against the memory of the job queue.
	entries = slices.Clone(entries)
	write := &tick.DeferredWrite{Relations: slices.Collect(maps.Keys(changed)), Bytes: tick.Overhead, Written: omitted, Release: omitted.Hold()}
	write.Declared = len(a.derived.declared) > 0
	for i := range entries {
		entries[i].Attachment = a.keepAttachment(entries[i].Attachment)
		hasRowsOnDisk := (a.size.isSlow || a.size.isLargeAppend()) && len(entries[i].Commits) > 0
		if !hasRowsOnDisk {
			write.Bytes += sumRecords(&entries[i], a.widths.of)
		}
	}
	second := a.newBackgroundApplier()
	write.Keys = slices.Collect(maps.Keys(a.deferred))
	write.Job = a.background.queue.Add(write.Keys, write.Bytes, t.IsLong, func() error {
		if a.o.BeforeStep != nil {
			a.o.BeforeStep(ctx, slices.Min(omitted.IDs))
		}
		err := second.writeOmitted(ctx, omitted.Omission, entries)
		// The rows that come from a topic's earlier records are flushed, because retention may remove those records before a replay needs them.
		if err == nil && write.Declared {
			err = a.o.IgnoreShortage(a.o.Tables.Flush())
		}
		a.widths.learnEdits(a.o.Catalog.Current(), second.edits)
		write.Edits, write.Large = second.edits, slices.Collect(maps.Values(second.touched))
		// The heap's snapshot must stay open only if the changes of some table have to be read from its undo records.
		if len(write.Large) == 0 {
			write.Release()
		}
		return err
	}, omitted.End)
	t.Deferred = write
	return nil
}

// newBackgroundApplier returns the Applier that writes the current tick in the background.
func (a *Applier) newBackgroundApplier() *Applier {
	second := newApplier(a.o, a.replayEnd)
	second.derived, second.indexInProgress = a.derived, a.indexInProgress
	return second
}

// keepAttachment returns an append's attachment (its already decoded rows) in a form that a background job may use after the tick has ended.
// It returns nil if there is no such form, and the job then decodes the records.
func (a *Applier) keepAttachment(attachment any) any {
	switch attached := attachment.(type) {
	case *ingest.Decoded:
		return new(*attached) // This is a copy, because txn.Sequencer clears the original.
	// A transaction keeps its write buffer open only while a background job writes one of the transaction's relations.
	case *txn.Committed:
		if slices.ContainsFunc(attached.Relations(), func(id delta.RelationID) bool { return a.deferred[id] != nil }) {
			return attached
		}
	}
	return nil
}

// writeOmitted is the work of a background job. It applies entries to the tables and indexes listed in o, which the main Applier has left out
// of its own write batch.
func (a *Applier) writeOmitted(ctx context.Context, o heap.Omission, entries []log.Entry) (err error) {
	// In this Applier, a.behind lists the relations that it writes (see owns). It keeps no rows of streams, because the main Applier or the
	// tick's readers decode those.
	a.edits, a.behind = map[delta.RelationID][]heap.Edit{}, relationSet{}
	a.beginMeasuring(entries)
	a.streams.areDropped = true
	for _, id := range o.IDs {
		a.behind[id], _ = a.o.Catalog.Current().ByID(id)
	}
	// If the job builds a table's new index, this Applier must own the table, even though o.IDs may list only the index.
	for _, x := range a.derived.indexes {
		if slices.Contains(o.IDs, x.index.ID) {
			a.behind[x.rel.ID] = x.rel
		}
	}
	if a.size.isLarge {
		// A large tick reads much of the heap only once, so the heap's block cache must not grow until this function returns.
		defer a.o.Tables.FreezeCacheSize()()
	}
	if a.batch, err = a.o.Tables.BeginOmitted(o, entries[0].Position, entries[len(entries)-1].Position); err != nil {
		return err
	}
	defer a.discard()
	err = a.writeEach(entries, func(e *log.Entry) error {
		// An append whose definitions require work on existing data is alone in its tick, so that work is done only once.
		_, err := a.derive(ctx, a.derived, e.Position)
		if err == nil {
			err = a.applyRecords(ctx, e)
		}
		return a.endFills(err)
	})
	if err != nil {
		return err
	}
	return a.commit()
}

// replayOmitted repeats the background writes of a replayed tick that a crash has interrupted. The heap records each range of such writes as a
// heap.Omission. A replay ends a tick at both ends of each range, so a tick is either wholly inside the range or outside it.
func (a *Applier) replayOmitted(ctx context.Context, entries []log.Entry) error {
	g := a.background
	if len(g.omitted) == 0 || a.pos.Less(g.omitted[0].From) {
		return nil
	}
	err := a.newBackgroundApplier().writeOmitted(ctx, g.omitted[0], entries)
	if g.omitted[0].To == entries[len(entries)-1].Position {
		g.omitted = g.omitted[1:]
	}
	return err
}
