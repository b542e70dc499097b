package apply

import (
	"context"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file applies one append: first its catalog records, and then the records of its tables and streams. Records that SQL wrote are applied
// unchecked. Records of Kafka producers and the like, called produced records, are checked first. A record that fails is a fault, and is
// stored in the relation's table of rejected records. When a.batch is nil, the tick is a replay of appends that the heap already has, so the
// changed tables are only listed in a.touched.

// beginTick applies the catalog records of a tick's first append. They come first, because they may create the relations that the append's
// other batches write. It then decides which relations a background job will write, and does the work on existing data that the new
// definitions require. An append that has catalog records is alone in its tick.
func (a *Applier) beginTick(ctx context.Context, t *tick.Tick, entries []log.Entry) error {
	e := &entries[0]
	if err := a.splitHeap(e.Position); err != nil {
		return err
	}
	if err := a.applyDefinitions(t, e); err != nil {
		return err
	}
	derived, err := a.findDerivations(t, e)
	if err != nil {
		return err
	}
	a.derived = derived
	isSlowTransaction := a.size.isSlow && len(e.Commits) > 0
	readsEarlierData := len(derived.indexes)+len(derived.declared)+len(derived.restated) > 0
	t.IsLong = a.size.isLarge || isSlowTransaction || readsEarlierData
	// A replay repeats the background writes that a crash has interrupted. Any other tick may start new background writes.
	if a.batch == nil {
		err = a.replayOmitted(ctx, entries)
	} else {
		err = a.chooseBehind(t, entries)
	}
	if err != nil {
		return err
	}
	t.Declared, err = a.derive(ctx, derived, e.Position)
	return err
}

// applyAppend applies e, one of the appends of a tick.
func (a *Applier) applyAppend(ctx context.Context, t *tick.Tick, entries []log.Entry, e *log.Entry) (err error) {
	for _, b := range e.Batches {
		t.Records += int64(b.Records)
	}
	if e == &entries[0] {
		err = a.beginTick(ctx, t, entries)
	} else {
		err = a.splitHeap(e.Position)
	}
	if err != nil {
		return err
	}
	// The applier expires rejected records itself. The orders to expire the errors of views and the rows of streams go to the tick's readers.
	if orders := a.ordersOf(e); orders.ExpiresFailures() || len(orders.Expire) > 0 {
		t.Orders.Faults, t.Orders.Expire = orders.Faults, orders.Expire
	}
	if err := a.applyRecords(ctx, e); err != nil {
		return err
	}
	return a.deferStreams(t, e)
}

// applyRecords applies the records of an append to their tables and streams. It does not write the relations that are left to another Applier
// (see owns).
func (a *Applier) applyRecords(ctx context.Context, e *log.Entry) error {
	a.at, a.fromSQL = e.Position, e.Txn != 0
	// An append with orders has no records of tables or streams.
	if orders := a.ordersOf(e); orders.ExpiresFailures() {
		return a.expireRejected(orders.Rejected)
	}
	// The writer may have attached the decoded rows to the append. If they lack some of its records (Incomplete), all records are decoded.
	attached, _ := e.Attachment.(*ingest.Decoded)
	if attached != nil && attached.Incomplete {
		attached = nil
	}
	if done, err := a.applyAttachedColumns(e, attached); done || err != nil {
		return err
	}
	tablesDone, err := a.applyAttachedTables(e, attached)
	if err != nil {
		return err
	}
	// The records that the attachment has not covered are decoded from the log.
	snap := a.o.Catalog.Current()
	mustDecode := func(topic log.TopicID) bool {
		rel, ok := snap.ByTopic(topic)
		if ok && rel.Kind == catalog.Stream {
			return a.beginStream(rel, e)
		}
		isOwnTable := ok && topic != log.CatalogTopicID && a.owns(rel.ID) && rel.Kind == catalog.Table
		isSkippedInReplay := a.skipsTables() && a.batch == nil
		return isOwnTable && !tablesDone && !isSkippedInReplay
	}
	if a.skipReplayedTransaction(snap, e) {
		return nil
	}
	var committed map[log.Partition]int64
	if len(e.Commits) > 0 && !a.fromSQL && a.batch != nil {
		committed = map[log.Partition]int64{}
	}
	err = a.readEffects(ctx, e, mustDecode, func(b log.PartitionBatch) error {
		rel, _ := snap.ByTopic(b.Partition.Topic)
		switch rel.Kind {
		case catalog.Table:
			if committed != nil {
				committed[b.Partition] += int64(b.Records)
			}
			return a.applyTableBatch(rel, b, attached)
		case catalog.Stream:
			return a.applyStreamBatch(snap, rel, b)
		}
		return nil
	})
	// If the tables' changes have come from SQL's attachment, no constraint has blocked any of them.
	if err != nil || tablesDone {
		return err
	}
	if err := a.resolveBlocked(); err != nil {
		return err
	}
	return a.addOvertaken(ctx, e, committed)
}

// readEffects calls visit with each record batch that takes effect with the append e, if wanted returns true for its topic. That includes the
// earlier batches of the transactions that e commits.
func (a *Applier) readEffects(ctx context.Context, e *log.Entry, wanted func(log.TopicID) bool, visit func(log.PartitionBatch) error) error {
	return record.EffectsNotingGaps(ctx, a.o.Log, e, wanted, visit, func(topic log.TopicID) {
		// Missing records are not reported during a replay, because the stores may have their rows already.
		if a.replayEnd.Less(e.Position) {
			a.o.Log.ReportSkipped(e, topic)
		}
	})
}

// beginStream reports whether this Applier must decode the records that the append e adds to a stream.
//
// The rows of a slow SQL commit or of a large transaction are not kept in the tick: the tick's readers decode them from the log (reread.go).
// Those records then need decoding only for what the heap stores, which is the rejected records and the events of a keyed stream. The Applier
// that writes the stream's heap rows does that, usually in a background job.
func (a *Applier) beginStream(rel *catalog.Relation, e *log.Entry) (decodes bool) {
	mayReject := !a.fromSQL || definesRelations(e) && a.isPublishedTo(rel)
	if runsInBackground := a.background == nil; runsInBackground {
		return (mayReject || rel.Events != nil) && a.owns(rel.ID)
	}
	isSlowSQL := a.fromSQL && a.size.isSlow
	isLargeTransaction := a.size.isLargeAppend() && len(e.Commits) > 0
	inParts := isSlowSQL || isLargeTransaction
	if !inParts || mayReject && a.owns(rel.ID) {
		return true
	}
	a.streams.areDropped = true
	// chooseBehind may not have left the rejected records to the background, because the tick can turn out to be large after that call.
	if mayReject {
		a.deferRejected(rel)
	}
	return rel.Events != nil && a.owns(rel.ID)
}

// isPublishedTo reports whether a publication may write to a stream's topic. The rewrite of its table then adds records to SQL's commit,
// which the stream may reject.
func (a *Applier) isPublishedTo(stream *catalog.Relation) bool {
	writesTo := func(m *catalog.Member) bool { return m.Topic == stream.TopicName || m.Routes() }
	return len(a.o.Catalog.Current().Members(writesTo)) > 0
}

// skipReplayedTransaction handles the commit of a large SQL transaction in a replay, when the heap has its rows already. It only lists the
// changed tables in a.touched, which saves reading the many records. It returns true if the transaction has changed nothing but tables, so
// that the caller can skip the append.
func (a *Applier) skipReplayedTransaction(snap *catalog.Snapshot, e *log.Entry) bool {
	if a.batch != nil || !a.fromSQL || len(e.Commits) == 0 {
		return false
	}
	all := true
	for _, r := range e.Commits {
		if rel, ok := snap.ByTopic(r.Partition.Topic); ok && rel.Kind == catalog.Table {
			a.touch(rel)
		} else if ok {
			all = false
		}
	}
	return all
}

// applyStreamBatch applies a batch of a stream's topic.
func (a *Applier) applyStreamBatch(snap *catalog.Snapshot, rel *catalog.Relation, b log.PartitionBatch) error {
	if err := a.limitStreams(); err != nil {
		return err
	}
	if a.fromSQL && a.countsForItsPartition(rel, b) {
		a.noteArrival(rel.ID, ivm.AllPartitions) // the rows of the commit's earlier batches
	}
	if rel.Events != nil {
		return a.applyKeyedStreamBatch(rel, b)
	}
	faults, retried, err := a.decodeStream(rel, b)
	if a.countsForItsPartition(rel, b) {
		a.noteArrival(rel.ID, b.Partition.Index)
	}
	if err != nil {
		return err
	}
	if !a.owns(rel.ID) {
		if len(faults)+len(retried) > 0 {
			a.deferRejected(rel)
		}
		return nil
	}
	if err := a.removeRetried(rel, retried); err != nil {
		return err
	}
	return a.reject(snap, rel, b.Partition.Index, faults)
}

func (a *Applier) placeOfBatch(b log.PartitionBatch) ingest.Place {
	return ingest.Place{Topic: b.Partition.Topic, Partition: b.Partition.Index, Position: a.at}
}

// touch lists a table and its rejected records in a.touched during a replay, so that their changes in this tick are read from the heap's undo
// records.
func (a *Applier) touch(rel *catalog.Relation) {
	a.touched[rel.ID] = rel
	if rejected, ok := a.o.Catalog.Current().RejectedOf(rel.ID); ok {
		a.touched[rejected.ID] = rejected
	}
}

// applyTableBatch applies a record batch of a table's topic. d is the batch's decoded form, or nil if it has not been decoded yet.
func (a *Applier) applyTableBatch(rel *catalog.Relation, b log.PartitionBatch, d *ingest.Decoded) (err error) {
	if a.batch == nil {
		a.touch(rel)
		return nil
	}
	if d == nil {
		if d, err = a.readerOf(rel).Decode(b.Readable(), a.placeOfBatch(b)); err != nil {
			return err
		}
	} else {
		for i := range d.Faults { // The batch was decoded before the log assigned its offsets.
			d.Faults[i].Offset = b.BaseOffset + int64(d.Faults[i].Index)
		}
	}
	snap := a.o.Catalog.Current()
	if err := a.removeRetried(rel, d.Retried); err != nil {
		return err
	}
	if err := a.storeLacking(snap, rel, b.Partition.Index, d.Runs); err != nil {
		return err
	}
	if d.Truncates(snap, rel) {
		return a.applyWithTruncates(snap, rel, b, d)
	}
	if err := a.reject(snap, rel, b.Partition.Index, d.Faults); err != nil {
		return err
	}
	if err := a.applyRowChanges(d.Changes, b); err != nil {
		return err
	}
	return a.removeReported(rel, d.Reports)
}

// applyRowChanges applies row changes to a table, and checks those of producers against the constraints. b is the record batch that they come
// from, which is needed to store a rejected record. b is empty for the rows that SQL has attached to its append, because SQL has validated
// them.
func (a *Applier) applyRowChanges(cs []ingest.RecordChange, b log.PartitionBatch) (err error) {
	produced := b.Batch != nil && !a.fromSQL
	var passes []bool
	if produced {
		if passes, err = a.screen(cs); err != nil {
			return err
		}
	}
	var blocked []blockedChange
	for i := range cs {
		c := &cs[i]
		if a.batch == nil {
			a.touch(c.Relation)
			continue
		}
		// passes[i] says that screen has found cs[i] to satisfy the constraints. passes is nil if the batch was not screened.
		isUnchecked := produced && (passes == nil || !passes[i])
		o, err := a.applyChange(c, isUnchecked)
		if err != nil {
			return err
		}
		if o != nil {
			blocked = append(blocked, blockedChange{c, b.Partition.Index, ingest.Fault{Reason: o.reason}})
		}
	}
	if len(blocked) > 0 {
		return a.storeBlocked(blocked, b)
	}
	return nil
}

// applyChange applies the change of a row. isUnchecked says that the change has yet to be checked against the constraints. If it violates one,
// applyChange adds it to a.waiting for another try at the end of the append, and returns the violation.
func (a *Applier) applyChange(c *ingest.RecordChange, isUnchecked bool) (*violation, error) {
	if a.waiting != nil {
		if err := a.waiting.supersede(c); err != nil {
			return nil, err
		}
	}
	if !isUnchecked || !a.mayReject(c) {
		return nil, a.gather(c)
	}
	o, err := a.tryProduced(c)
	if err != nil || o == nil {
		return nil, err
	}
	if a.waiting == nil {
		a.waiting = newWaitList(a.o)
	}
	a.waiting.add(c)
	return o, nil
}

// updateIndex updates the entries of the index x for the change c, whose old row is before. It writes each new entry with the function set.
func (a *Applier) updateIndex(x *catalog.Index, c *ingest.RecordChange, before row.Row, set func(index delta.RelationID, entry, key []byte) error) error {
	removed, added := rows.ChangedEntries(c.Relation, x, before, c.Row, c.Key)
	for _, entry := range removed {
		if err := a.removeIndexEntry(x, entry, c.Key); err != nil {
			return err
		}
		if err := a.countReference(x, entry, c.Key, -1); err != nil {
			return err
		}
	}
	for _, entry := range added {
		if x.Unique {
			a.unblock(x.ID, entry) // A change that a foreign key has blocked may reference this value.
		}
		if err := a.countReference(x, entry, c.Key, 1); err != nil {
			return err
		}
		if err := set(x.ID, entry, c.Key); err != nil {
			return err
		}
	}
	return nil
}

// removeIndexEntry removes a row's index entry. In a unique index the entry may already belong to another row, whose change came earlier in the same
// transaction. The entry then stays.
func (a *Applier) removeIndexEntry(x *catalog.Index, entry, key []byte) error {
	if x.Unique {
		if err := a.noteVacated(x.ID, key); err != nil {
			return err
		}
		has, found, err := a.batch.GetIndex(x.ID, entry)
		if err != nil || !found || string(has) != string(key) {
			return err
		}
		a.unblock(x.ID, entry)
	}
	return a.batch.DeleteIndex(x.ID, entry)
}

// reject stores the records that rel has rejected, each with its reason, in rel's table of rejected records.
func (a *Applier) reject(snap *catalog.Snapshot, rel *catalog.Relation, partition int32, faults []ingest.Fault) error {
	if len(faults) == 0 {
		return nil
	}
	rejected, ok := snap.RejectedOf(rel.ID)
	if !ok {
		return nil
	}
	if a.batch == nil {
		a.touched[rejected.ID] = rejected
		return nil
	}
	for _, f := range faults {
		at := ingest.RecordTime(f.Timestamp)
		// The release that defined this relation let the timestamp overflow, and a replay must store the same row.
		if rel.Mapping < catalog.WatermarkSemantics {
			at = row.NewTimestamp(f.Timestamp * 1000)
		}
		r := row.Row{row.NewText(f.Reason), ingest.Readable(f.Key), ingest.Readable(f.Value), row.NewInt(int64(partition)), row.NewInt(f.Offset), at}
		c := ingest.RecordChange{Relation: rejected, Key: rows.Key(nil, rejected, r), Row: r, Encoded: row.EncodeRow(nil, r)}
		if err := a.writeRow(&c); err != nil {
			return err
		}
	}
	if a.o.Rejected != nil {
		a.o.Rejected(rel, len(faults))
	}
	return nil
}
