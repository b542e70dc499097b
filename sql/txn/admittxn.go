package txn

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// The records of a Kafka transaction are ordered among the SQL commits all at once, when that transaction commits. Its changes of tables
// then stay in memory until they are applied, like those of any produced batch (admit.go). If they do not fit in memory, the Kafka
// transaction counts as a change of every row of its tables. The open SQL transactions that write those tables then fail with 40001, and the
// tables stay locked in EXCLUSIVE mode until the Kafka transaction is applied.

// AdmitTxn returns the hook that the log calls before a Kafka transaction with records of tables commits. The hook orders that commit among
// the SQL commits. The function table returns the relation of a topic, or nil.
func (s *Sequencer) AdmitTxn(table func(log.TopicID) *catalog.Relation) log.TxnHook {
	return func(ctx context.Context, batches []log.PartitionBatch, submit func() (*log.Ticket, error)) (*log.Ticket, error) {
		var relations []*catalog.Relation
		current := func() []*catalog.Relation {
			relations = relations[:0]
			for _, b := range batches {
				if r := table(b.Partition.Topic); r != nil && !slices.Contains(relations, r) {
					relations = append(relations, r)
				}
			}
			return relations
		}
		return s.admitInTurn(ctx, current, func() (*log.Ticket, error) { return s.admitTxn(ctx, relations, batches, submit) })
	}
}

// admitTxn decodes the batches that a Kafka transaction has written to the tables among relations, and then submits the transaction's
// commit.
func (s *Sequencer) admitTxn(ctx context.Context, relations []*catalog.Relation, batches []log.PartitionBatch, submit func() (*log.Ticket, error)) (*log.Ticket, error) {
	s.awaitBacklog(ctx, relations)
	for _, r := range relations {
		if err := s.checkTxnTriggers(ctx, r, batches); err != nil {
			return nil, err
		}
	}
	changes, fits, err := s.decodeTxn(relations, batches)
	if err != nil {
		return nil, err
	}
	for table, d := range changes {
		if err := s.settleKeys(ctx, table, d); err != nil {
			return nil, err
		}
	}
	if !fits {
		return s.admitUnknownKeys(relations, submit)
	}
	return s.orderTxn(relations, submit, func(r *catalog.Relation, t *log.Ticket) { s.noteProducedRows(r, changes[r], t) })
}

// decodeTxn decodes the batches of a Kafka transaction into the row changes of each table among relations. fits is false if the changes are
// too large to keep in memory, which Options.Spill limits, or include a truncate event. They are then incomplete.
func (s *Sequencer) decodeTxn(relations []*catalog.Relation, batches []log.PartitionBatch) (changes map[*catalog.Relation]*ingest.Decoded, fits bool, _ error) {
	changes = map[*catalog.Relation]*ingest.Decoded{}
	room := s.o.Spill
	for _, r := range relations {
		if r.Kind != catalog.Table {
			continue
		}
		all := &ingest.Decoded{}
		changes[r] = all
		codec, err := s.o.Codec(r)
		if err != nil {
			return nil, false, err
		}
		for _, b := range batches {
			if b.Partition.Topic != r.Topic {
				continue
			}
			// The log leaves out the bytes of a transaction that does not fit in memory.
			if b.Batch == nil {
				return changes, false, nil
			}
			d, err := codec.DecodeWithin(b.Batch, ingest.Place{Topic: r.Topic, Partition: b.Partition.Index}, room)
			if errs.Is(err, errs.Limit) || err == nil && d.Truncates(s.o.Catalog.Current(), r) {
				all.Keys.Add(d.Keys)
				return changes, false, nil
			}
			if err != nil {
				return nil, false, err
			}
			room -= d.Bytes
			all.Changes = append(all.Changes, d.Changes...)
			all.Bytes += d.Bytes
			all.Keys.Add(d.Keys)
		}
	}
	return changes, room >= 0, nil
}

// orderTxn submits the commit of a Kafka transaction to the log. While it still holds mu, it calls the function wrote for each table among
// relations, so that the caller can record the table's changes.
func (s *Sequencer) orderTxn(relations []*catalog.Relation, submit func() (*log.Ticket, error), wrote func(*catalog.Relation, *log.Ticket)) (*log.Ticket, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.mayAdmit(relations...) {
		return nil, errAdmitAgain
	}
	t, err := submit()
	if err != nil || t.Position.IsZero() || t.Duplicate { // a retry: the transaction had already ended, or the log has the batch
		return t, err
	}
	s.mu.lastAppend = t
	for _, r := range relations {
		if r.Kind == catalog.Table {
			wrote(r, t)
		} else {
			s.noteProducedAppend(r, t)
		}
	}
	return t, nil
}

// admitUnknownKeys submits a truncate event, or the commit of a Kafka transaction that is too large to decode in memory. Like any produced
// record, it aborts the holders of conflicting locks instead of waiting for them.
func (s *Sequencer) admitUnknownKeys(relations []*catalog.Relation, submit func() (*log.Ticket, error)) (*log.Ticket, error) {
	// owner is a placeholder transaction that holds the table locks.
	owner := s.Begin(ReadCommitted)
	t, err := s.orderTxn(relations, submit, func(r *catalog.Relation, t *log.Ticket) {
		// The unknown records may break a foreign key that a writer of another table has already checked, so all tables that foreign keys
		// connect to r are locked.
		for _, table := range rows.Connected(s.o.Catalog.Current(), r) {
			owner.forceExclusiveLock(table.ID, r)
		}
		// The rows are unknown, so the list is empty. The call still records the append, and makes later commits wait until it is applied.
		s.noteProducedRows(r, &ingest.Decoded{}, t)
		s.noteUntrackedWrite(r.ID, t.Position)
		s.mu.departures.untracked[r.ID] = t.Position
		s.notePossibleCascade(r, t.Position)
	})
	if err != nil {
		owner.Rollback()
		return nil, err
	}
	// The tables stay locked until the commit is applied. This goroutine always ends, because the log completes every ticket and WaitApplied
	// returns when the applier stops.
	go func() {
		defer owner.Rollback()
		if ctx := context.Background(); t.Wait(ctx) == nil {
			_ = s.o.WaitApplied(ctx, t.Position)
		}
	}()
	return t, nil
}

// forceExclusiveLock gives tx an EXCLUSIVE lock on a table without waiting. The transactions that write the table or lock its rows fail with
// 40001. Their error message names the relation in the argument produced, whose new records are the cause. The caller holds the sequencer's
// mutex.
func (tx *Tx) forceExclusiveLock(table delta.RelationID, produced *catalog.Relation) {
	s, res := tx.seq, Resource{ID: table}
	tx.disableFastPathLocked(table)
	for _, h := range s.mu.locks.holders(res) {
		if h.modes&(RowShare.set()|RowExclusive.set()) != 0 {
			h.tx.abortForProduced(produced)
		}
	}
	s.mu.locks.lockOf(res).grant(holder{tx, Exclusive.set()}, res)
}
