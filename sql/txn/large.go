package txn

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/txn/buffer"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file commits large transactions, whose write buffer has spilled to disk. Such a transaction does not fit into one append, so it
// commits as a log.Bulk. Its records are written in several parts, and take effect together with a final append, which also has its catalog
// records. If the transaction creates a table, the table's topic must exist before those parts are written, so it is created early under a
// temporary name.

// Committed gives the applier the rows in a large transaction's write buffer, so that it need not decode them from the log. It is attached
// to the transaction's final append, and can be read until that append is applied.
type Committed = buffer.Sorted

// Large reports whether the transaction has changes on disk, in which case its commit may take long.
func (tx *Tx) Large() bool { return tx.changes.Large() }

// commitLarge commits a transaction that has spilled to disk. It keeps the locks until all rows are applied, so the sequencer need not keep
// the rows in memory for the next writer.
func (tx *Tx) commitLarge(ctx context.Context, now time.Time) (log.Position, error) {
	defer tx.Rollback() // releases the locks and the files
	if err := tx.awaitDependencies(ctx); err != nil {
		return log.Position{}, err
	}
	rows := tx.changes.NewSorted()
	defer tx.AfterOutcome(rows.Close)
	made, err := tx.makeTopics(ctx)
	if err != nil {
		return log.Position{}, err
	}
	t, err := tx.appendLarge(ctx, rows, now)
	if err != nil {
		_ = tx.seq.dropTopics(context.WithoutCancel(ctx), made) // if this fails, Recover drops them at the next start
		return log.Position{}, err
	}
	return tx.awaitCommit(ctx, t)
}

// appendLarge writes the records of a transaction that has spilled to disk, and submits its commit. Meanwhile another goroutine sorts the
// rows by key for the applier.
func (tx *Tx) appendLarge(ctx context.Context, rows *Committed, now time.Time) (*log.Ticket, error) {
	k, err := tx.seq.o.Log.BeginBulk(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = k.Abort(context.WithoutCancel(ctx)) }()
	// Until this function returns, it counts as long CPU-bound work, during which other requests may get spare threads.
	defer workers.BeginLong()()
	var sorting sync.WaitGroup
	var sortErr error
	sorting.Go(func() { sortErr = errs.Guard(func() error { return rows.Sort(ctx) }) })
	err = tx.writeBulk(ctx, k, now)
	sorting.Wait()
	if err := cmp.Or(err, sortErr); err != nil {
		return nil, err
	}
	return tx.commitBulk(ctx, k, rows, now)
}

// commitBulk validates the transaction, and submits the last append, with which the records written to k take effect.
func (tx *Tx) commitBulk(ctx context.Context, k log.Bulk, rows *Committed, now time.Time) (*log.Ticket, error) {
	batches, err := encodeDefinitions(tx.catalogRecords, now)
	if err != nil {
		return nil, err
	}
	// The rows are not kept in memory, so only the relations are marked as changed. The marks serve the conflict checks of snapshots, the
	// conditions on the tags of events (lacksEvents), and the statements that follow a changed key (departures.go).
	return tx.order(ctx, log.Append{Txn: tx.ID, Batches: batches, Attachment: rows}, k.Commit, func(t *log.Ticket) {
		for r := range tx.Relations() {
			tx.seq.noteUntrackedWrite(r.ID, t.Position)
			if r.Events != nil {
				tx.seq.mu.lastWrite[r.Events.Arrivals] = t.Position
			}
		}
		for _, id := range tx.tablesWithDepartures {
			tx.seq.mu.departures.untracked[id] = t.Position
		}
	})
}

// loadingPrefix begins the name of a topic whose table is not committed yet. The table's id follows.
const loadingPrefix = "__loading-"

// makeTopics creates the topics of the transaction's new tables under temporary names, so that their records can be written before the
// commit. The commit gives them their real names. The catalog records that create these topics have version 0, which stands for a topic
// whose table is not defined yet.
func (tx *Tx) makeTopics(ctx context.Context) (made []*catalog.Record, err error) {
	for _, r := range tx.catalogRecords {
		if r.Topic == nil || r.Topic.Dropped {
			continue
		}
		if slices.ContainsFunc(made, func(m *catalog.Record) bool { return m.Topic.ID == r.Topic.ID }) {
			continue
		}
		id, err := catalog.ParseTopicID(r.Topic.ID)
		if err != nil {
			return nil, err
		}
		if _, ok := tx.seq.o.Log.TopicByID(id); ok {
			continue
		}
		topic := *r.Topic
		topic.Name, topic.Becomes = loadingPrefix+strconv.FormatUint(uint64(r.ID), 10), topic.Name
		made = append(made, &catalog.Record{ID: r.ID, Topic: &topic})
	}
	if len(made) == 0 {
		return nil, nil
	}
	if err := tx.names.acquire(ctx); err != nil {
		return nil, err
	}
	// On the local log, the real names stay free until the commit, so topic creation need not be blocked meanwhile. An external Kafka
	// cluster cannot rename a topic, so there the real names are in use from here on and the block stays.
	if tx.seq.o.Log.Shared() == nil {
		defer tx.names.release()
	}
	return made, tx.seq.appendCatalog(ctx, made)
}

// dropTopics removes the topics of tables whose creation did not commit.
func (s *Sequencer) dropTopics(ctx context.Context, made []*catalog.Record) error {
	dropped := make([]*catalog.Record, len(made))
	for i, r := range made {
		topic := *r.Topic
		topic.Dropped = true
		dropped[i] = &catalog.Record{ID: r.ID, Version: 1, Topic: &topic}
	}
	return s.appendCatalog(ctx, dropped)
}

func (s *Sequencer) appendCatalog(ctx context.Context, records []*catalog.Record) error {
	if len(records) == 0 {
		return nil
	}
	batches, err := encodeDefinitions(records, time.Now())
	if err == nil {
		_, err = log.Commit(ctx, s.o.Log, log.Append{Batches: batches})
	}
	return err
}

// Recover drops the temporary topics that large transactions had created for their new tables and left behind when the server stopped. It
// must be called before the first transaction.
func (s *Sequencer) Recover(ctx context.Context) error {
	var left []*catalog.Record
	for _, t := range s.o.Log.Topics() {
		if text, ok := strings.CutPrefix(t.Name, loadingPrefix); ok {
			if id, err := strconv.ParseUint(text, 10, 32); err == nil {
				left = append(left, &catalog.Record{ID: delta.RelationID(id), Topic: &log.TopicRecord{ID: t.ID.String(), Name: t.Name, Partitions: t.Partitions}})
			}
		}
	}
	return s.dropTopics(ctx, left)
}
