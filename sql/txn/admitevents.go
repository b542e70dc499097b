package txn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file handles records that clients produce into keyed streams. A keyed stream numbers the events of each key consecutively, and that
// number is the event's revision. Before the append is submitted, its keys are locked, and the revisions are assigned as for SQL (events.go)
// and written into the records.
//
// An event may have an id, which makes retries safe. An event whose key already has an event with the same id is a duplicate, and is not
// stored again. If its content differs from the stored event's, or the id is stored under another key, the append fails with a
// conflict. An event may also state conditions: the revision that it must get, or that no event with certain tags has
// arrived after a position (boundaries.go).

// admitEvents assigns revisions (sequence numbers within a key) to the produced events of keyed streams, and submits their append. Produced
// rows of tables abort the holders of conflicting locks, but events wait for those locks, in a transaction of their own. The reason is that
// an open SQL transaction has already told its client which revisions it has taken. In a deadlock the append starts over, since its client
// has not been told anything yet.
func (in *admission) admitEvents(ctx context.Context) (*log.Ticket, error) {
	tx := in.seq.Begin(ReadCommitted)
	defer tx.Rollback()
	tx.yieldsOnDeadlock = true
	t, err := in.appendEvents(ctx, tx)
	if err == errYield {
		return nil, errAdmitAgain
	}
	// The catalog may have changed. The next attempt must decode by the new definitions, so wait until they are applied.
	if err == errAdmitAgain {
		return nil, cmp.Or(in.seq.AwaitRelation(ctx, wholeCatalog), err)
	}
	e, ok := errors.AsType[*errs.Error](err)
	if !ok {
		return t, err
	}
	switch e.State {
	case codes.LockNotAvailable, codes.DeadlockDetected, codes.SerializationFailure:
		return nil, errs.New(errs.Unavailable, "an open transaction is in the way of the events: %v", err)
	// The events may conflict with their own first copy, if an idempotent producer has sent the batch again.
	case codes.UniqueViolation:
		if t, err := in.answerProducerRetry(); t != nil || err != nil {
			return t, err
		}
	}
	return nil, err
}

// appendEvents locks the keys of the events in tx, writes the events' revisions into the batches, and submits the append. A client may
// attach an ingest.Receipts map to the append. Its events then count as one atomic request (a command), and the map receives the outcome of
// each event.
func (in *admission) appendEvents(ctx context.Context, tx *Tx) (*log.Ticket, error) {
	if err := in.lockKeys(ctx, tx); err != nil {
		return nil, err
	}
	s, a := in.seq, in.request
	a.Batches = slices.Clone(a.Batches)
	var added ingest.Decoded
	tx.producedEvents = map[Resource]row.Row{}
	// An expected offset (a.Expect) is a condition of the whole request, like an expected revision.
	tx.command.conditional = len(a.Expect) > 0
	stored := ingest.Receipts{}
	for _, p := range in.batches {
		if p.rel.Events == nil {
			continue
		}
		b := &a.Batches[p.index]
		_, isOneCommand := a.Attachment.(ingest.Receipts)
		receipts, err := tx.assignRevisions(ctx, p, isOneCommand, &added)
		if err == nil {
			b.Batch, err = ingest.Stamp(b.Batch, p.events)
		}
		if err != nil {
			return nil, err
		}
		stored[b.Partition] = append(stored[b.Partition], receipts...)
		// Stamp removes the records of duplicates, and Sparse lets the log leave their offsets unused.
		a.Sparse = a.Sparse || slices.ContainsFunc(receipts, func(r ingest.Receipt) bool { return r.Duplicate })
	}
	if wanted, ok := a.Attachment.(ingest.Receipts); ok {
		maps.Copy(wanted, stored)
	}
	// The append may also have records for topics that are not keyed streams. If all its events are duplicates, the append is a retry. The
	// other records have no ids by which to deduplicate them, so the append is refused rather than storing them twice.
	others := len(in.batches) < len(a.Batches)-a.Own || slices.ContainsFunc(in.batches, func(p relationBatch) bool { return p.rel.Events == nil })
	if len(added.Changes) == 0 && others {
		return nil, tx.RefuseRepeated(ctx)
	}
	// The revisions may continue those of appends that are not durable yet. This append must fail if one of those does.
	a.After = slices.Concat(a.After, tx.dependencies)
	s.mu.Lock()
	defer s.mu.Unlock()
	// If the catalog has changed since the events were decoded, they are decoded again. The applier must not reject an event that already
	// has its revision.
	if defining := s.mu.lastDefinition; defining != nil && in.applied.Less(defining.Position) && log.Failed(defining) == nil {
		return nil, errAdmitAgain
	}
	if err := tx.validate(); err != nil {
		return nil, asRecordError(0, err)
	}
	t, err := in.order(a)
	if err != nil || t.Duplicate {
		return t, err
	}
	for _, c := range added.Changes {
		s.mu.history.add(Resource{c.Relation.ID, string(c.Key)}, c.Encoded, t.Position)
	}
	tx.setEntriesPending(&added, t)
	// The events are acknowledged before they are applied, so queries must first wait for the applier.
	s.mu.lastEarlyAck = t.Position
	s.heapIsBehind.Store(true)
	return t, nil
}

// RefuseRepeated returns the error of a request whose events are all stored already, and which has other records too.
func (tx *Tx) RefuseRepeated(ctx context.Context) error {
	e := errs.New(errs.Exists, "the events are stored already, so the other records were not appended again")
	e.State = codes.UniqueViolation
	return cmp.Or(tx.AwaitSeen(ctx), error(e))
}

// SeveralPartitions returns the error of a request that states several partitions for the events of one key. Kafka orders records only within
// a partition, so consumers could get them out of order.
func SeveralPartitions(stream *catalog.Relation) error {
	return errs.New(errs.Invalid, "the append puts the events of one key of %q into several partitions", stream.Name).
		WithHint("Give the events of a key the same partition, or none.")
}

// lockKeys locks the streams that the append writes, and then the keys of all its events. It locks the keys in sorted order, so that
// producers do not deadlock with each other.
func (in *admission) lockKeys(ctx context.Context, tx *Tx) error {
	s := in.seq
	_, isOneCommand := in.request.Attachment.(ingest.Receipts)
	partitionOf := map[Resource]log.Partition{}
	for _, p := range in.batches {
		if p.rel.Events == nil {
			continue
		}
		// The sender of a command holds this lock. A second request for it would queue behind DDL that waits for the first.
		if !isOneCommand {
			if err := tx.LockTable(ctx, p.rel.ID, RowExclusive, s.o.ProducerTimeout); err != nil {
				return err
			}
		}
		for _, e := range p.events {
			key := Resource{p.rel.Events.Heads, string(rows.HeadEntry(p.rel, e.Row))}
			partition := in.request.Batches[p.index].Partition
			if other, seen := partitionOf[key]; seen && other != partition && isOneCommand {
				return SeveralPartitions(p.rel)
			}
			partitionOf[key] = partition
		}
	}
	keys := slices.SortedFunc(maps.Keys(partitionOf), func(a, b Resource) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Key, b.Key)) })
	for _, key := range keys {
		if _, err := tx.lock(ctx, key, newEntryLock, s.o.ProducerTimeout); err != nil {
			return err
		}
	}
	// Wait if the applier is far behind. That bounds the index entries of unapplied events, which are kept in memory.
	if end := s.o.Log.End(); end.Sequence > in.applied.Sequence+maxEarlyAckLag {
		return s.o.WaitApplied(ctx, end)
	}
	return nil
}

// assignRevisions gives each event of a batch its revision, and checks the event's conditions. It appends the new events to added, and skips
// the duplicates, whose ids are already stored.
//
// The conditions of a duplicate are not checked again, so they cannot protect a new event of the same client request. A request that states
// a condition therefore fails if it has both duplicates and new events (command.go). isOneCommand says that the whole append is one request.
//
// Otherwise the batch comes from a Kafka producer, and may hold several independent requests with no mark between them. A condition on tags
// is then also checked against the earlier events of the batch, which may belong to other requests.
func (tx *Tx) assignRevisions(ctx context.Context, p relationBatch, isOneCommand bool, added *ingest.Decoded) (receipts []ingest.Receipt, err error) {
	// earlier maps each tag to the encoded new events of this batch that have it.
	table, earlier := p.rel.AsTable(), map[string][][]byte{}
	for i := range p.events {
		e := &p.events[i]
		conditional := !e.Row[table.Events.Revision].IsNull() || len(e.Boundaries) > 0
		e.Receipt, err = tx.assignRevision(ctx, table, e.Row, e.Defaulted, tx.seq.o.ProducerTimeout)
		// In a Kafka batch, only two kinds of events can make up an unsafe request: a duplicate that has a condition, and a new event that
		// has none and so may rely on the duplicate's. These are the cases in which conditional equals e.Duplicate. A new event with its own
		// condition is checked by itself, and nothing relies on a duplicate without a condition.
		countsForCommand := isOneCommand || conditional == e.Duplicate
		if err == nil && countsForCommand {
			err = tx.noteEvent(ctx, table, e.Row, e.Receipt, conditional)
		}
		if err != nil {
			return nil, asRecordError(i, err)
		}
		receipts = append(receipts, e.Receipt)
		if e.Duplicate {
			continue // The conditions of a duplicate were checked when the event was first stored.
		}
		for _, b := range e.Boundaries {
			err := tx.addBoundary(ctx, p.rel, b)
			// A matching event must have the first tag of the condition, so only the events with that tag are checked.
			for n := 0; err == nil && !isOneCommand && n < len(earlier[b.Tags[0]]); n++ {
				err = (&boundary{stream: p.rel, Boundary: b}).check(earlier[b.Tags[0]][n])
			}
			if err != nil {
				return nil, asRecordError(i, err)
			}
		}
		encoded := rows.Encode(e.Row)
		for _, tag := range rows.Tags(table, e.Row) {
			earlier[tag] = append(earlier[tag], encoded)
		}
		key := rows.Key(nil, table, e.Row)
		tx.producedEvents[Resource{table.ID, string(key)}] = e.Row
		added.Changes = append(added.Changes, ingest.RecordChange{Relation: table, Key: key, Row: e.Row, Encoded: encoded})
	}
	return receipts, nil
}

// asRecordError wraps an SQL error in a log.RecordError for the record at index, so that a Kafka producer does not retry it.
func asRecordError(index int, err error) error {
	e, ok := errors.AsType[*errs.Error](err)
	if !ok || e.State == "" {
		return err
	}
	// Kafka's protocol has no field for an SQLSTATE, so it goes into the message.
	record := &log.RecordError{Index: index, Message: fmt.Sprintf("%v (SQLSTATE %s)", e, e.State)}
	refused := errs.New(e.Kind, "%w", errors.Join(record, e.Err))
	refused.Message, refused.State, refused.Hint = e.Error(), e.State, e.Hint
	return refused
}

// answerProducerRetry handles a batch whose events have failed with a conflict. When an idempotent Kafka producer resends a batch, the
// events conflict with their own first copy, but the producer must get the usual answer to a duplicate sequence number. So the batch is
// submitted with an expected offset that never matches: the log checks the producer's sequence number first, and writes nothing. The result
// is the log's answer for a duplicate or out-of-order batch, and nil for any other batch.
func (in *admission) answerProducerRetry() (*log.Ticket, error) {
	a := in.request
	if b, err := record.ParseHeader(a.Batches[0].Batch); err != nil || b.ProducerID < 0 {
		return nil, err
	}
	a.Attachment = admittedMarker{}
	a.Expect = []log.Expect{{Partition: a.Batches[0].Partition, NextOffset: math.MaxInt64}}
	t, err := in.submit(a)
	if errors.Is(err, log.ErrExpectation) {
		return nil, nil
	}
	return t, err
}
