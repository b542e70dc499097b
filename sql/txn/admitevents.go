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
	"github.com/miracledb/miracledb/views/rows"
)

// This file admits produced records of keyed streams. A keyed stream numbers the events of each key with consecutive revisions, and does
// not store an event a second time if its key already has one with the same id. (If the content differs, the event becomes a rejected
// record or fails the append. An id of another key is a conflict.) The hook locks the keys, assigns the revisions as SQL does (events.go),
// and writes them into the records before it submits the append.

// admitEvents admits an append with events of keyed streams. Unlike the records of tables, events wait for locks, in a transaction of their
// own, because an open SQL transaction has already told its client the revisions that it has taken. In a deadlock the append starts over,
// since its client has not been told anything yet.
func (in *admission) admitEvents(ctx context.Context) (*log.Ticket, error) {
	tx := in.seq.Begin(ReadCommitted)
	defer tx.Rollback()
	tx.yieldsOnDeadlock = true
	t, err := in.appendEvents(ctx, tx)
	if err == errYield {
		return nil, errAdmitAgain
	}
	if err == errAdmitAgain { // The next attempt must find any new definition in the catalog.
		return nil, cmp.Or(in.seq.AwaitRelation(ctx, wholeCatalog), err)
	}
	e, ok := errors.AsType[*errs.Error](err)
	if !ok {
		return t, err
	}
	switch e.State {
	case codes.LockNotAvailable, codes.DeadlockDetected, codes.SerializationFailure:
		return nil, errs.New(errs.Unavailable, "an open transaction is in the way of the events: %v", err)
	case codes.UniqueViolation:
		if t, err := in.answerProducerRetry(); t != nil || err != nil {
			return t, err
		}
	}
	return nil, err
}

// appendEvents locks the keys of the events in tx, writes their revisions into the batches, and submits the append. A caller that has attached
// ingest.Receipts to the append has sent its events as one command, and gets the outcome of each event in that map.
func (in *admission) appendEvents(ctx context.Context, tx *Tx) (*log.Ticket, error) {
	if err := in.lockKeys(ctx, tx); err != nil {
		return nil, err
	}
	s, a := in.seq, in.request
	a.Batches = slices.Clone(a.Batches)
	var added ingest.Decoded
	tx.producedEvents = map[Resource]row.Row{}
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
		a.Sparse = a.Sparse || slices.ContainsFunc(receipts, func(r ingest.Receipt) bool { return r.Duplicate })
	}
	if wanted, ok := a.Attachment.(ingest.Receipts); ok {
		maps.Copy(wanted, stored)
	}
	others := len(in.batches) < len(a.Batches) || slices.ContainsFunc(in.batches, func(p relationBatch) bool { return p.rel.Events == nil })
	if len(added.Changes) == 0 && others { // a retry would repeat the records that have no id
		e := errs.New(errs.Exists, "the events are stored already, so the other records were not appended again")
		e.State = codes.UniqueViolation
		return nil, cmp.Or(tx.AwaitSeen(ctx), error(e))
	}
	a.After = slices.Concat(a.After, tx.dependencies)
	s.mu.Lock()
	defer s.mu.Unlock()
	// The events are decoded again after a new definition, because the applier must accept every event that has a revision.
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
	s.mu.lastEarlyAck = t.Position // readers of the heap wait for acknowledged events
	s.heapIsBehind.Store(true)
	return t, nil
}

// lockKeys locks the streams and the keys of all events in one order, so that producers do not deadlock with each other.
func (in *admission) lockKeys(ctx context.Context, tx *Tx) error {
	s := in.seq
	_, isOneCommand := in.request.Attachment.(ingest.Receipts)
	partitionOf := map[Resource]log.Partition{}
	for _, p := range in.batches {
		if p.rel.Events == nil {
			continue
		}
		if err := tx.LockTable(ctx, p.rel.ID, RowExclusive, s.o.ProducerTimeout); err != nil {
			return err
		}
		for _, e := range p.events {
			key := Resource{p.rel.Events.Heads, string(rows.HeadEntry(p.rel, e.Row))}
			partition := in.request.Batches[p.index].Partition
			if other, seen := partitionOf[key]; seen && other != partition && isOneCommand { // Kafka consumers would get them in any order
				return errs.New(errs.Invalid, "the append puts the events of one key of %q into several partitions", p.rel.Name).
					WithHint("Give the events of a key the same partition, or none.")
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
	if end := s.o.Log.End(); end.Sequence > in.applied.Sequence+maxEarlyAckLag { // bounds the entries that wait in memory for the applier
		return s.o.WaitApplied(ctx, end)
	}
	return nil
}

// assignRevisions gives the events of a batch their revisions, and adds those that are not duplicates to added. isOneCommand says that the
// client has sent the events as one command, which fails if it states a condition and is only partly a duplicate. Otherwise they come from
// a Kafka producer, whose batch may hold independent commands and does not show where one ends. A condition (no newer event with some tags)
// then also counts the earlier events of the batch. Such a batch counts as partly a duplicate only if a new event without a condition may
// rely on the condition of a duplicate.
func (tx *Tx) assignRevisions(ctx context.Context, p relationBatch, isOneCommand bool, added *ingest.Decoded) (receipts []ingest.Receipt, err error) {
	table, earlier := p.rel.AsTable(), map[string][][]byte{}
	for i := range p.events {
		e := &p.events[i]
		conditional := !e.Row[table.Events.Revision].IsNull() || len(e.Boundaries) > 0
		e.Receipt, err = tx.assignRevision(ctx, table, e.Row, tx.seq.o.ProducerTimeout)
		// In a Kafka batch only a conditional duplicate counts, and a new event without a condition, which may rely on it.
		countsForCommand := isOneCommand || conditional == e.Duplicate
		if err == nil && countsForCommand {
			err = tx.noteEvent(ctx, table, e.Row, e.Receipt, conditional)
		}
		if err != nil {
			return nil, asRecordError(i, err)
		}
		receipts = append(receipts, e.Receipt)
		if e.Duplicate {
			continue // its conditions held the first time
		}
		for _, b := range e.Boundaries {
			err := tx.addBoundary(ctx, p.rel, b)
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
	record := &log.RecordError{Index: index, Message: fmt.Sprintf("%v (SQLSTATE %s)", e, e.State)} // Kafka's protocol has no field for the code
	refused := errs.New(e.Kind, "%w", errors.Join(record, e.Err))
	refused.Message, refused.State, refused.Hint = e.Error(), e.State, e.Hint
	return refused
}

// answerProducerRetry handles a batch that has failed with a conflict. A retry of an idempotent producer conflicts with its own first copy, and must get
// the log's answer instead. It returns that answer if the batch is a duplicate or out of order, and otherwise nil. It submits the batch
// with an expectation that never holds: the log checks producer sequences first, and writes nothing.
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
