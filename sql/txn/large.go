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
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/txn/buffer"
	"github.com/miracledb/miracledb/views/catalog"
)

// Committed is the attachment of a large transaction's append: its rows as its buffer has them, so that the applier need not decode the
// log. It can be read until the append is applied.
type Committed = buffer.Sorted

// Large reports whether there are changes on disk: to commit them takes longer than a moment.
func (tx *Tx) Large() bool { return tx.changes.Large() }

// commitLarge appends changes that are on disk: piece by piece, as one log.Bulk that takes effect with its end. The locks stay until the
// heap has all rows, so that nobody needs to know them as pending.
func (tx *Tx) commitLarge(ctx context.Context, now time.Time) (log.Position, error) {
	defer tx.Rollback() // lets go of everything
	if err := tx.awaitEarlier(ctx); err != nil {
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
		_ = tx.seq.dropTopics(context.WithoutCancel(ctx), made) // else the next start does
		return log.Position{}, err
	}
	return tx.settled(ctx, t)
}

func (tx *Tx) appendLarge(ctx context.Context, rows *Committed, now time.Time) (*log.Ticket, error) {
	l, _ := tx.seq.large()
	k, err := l.BeginBulk(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = k.Abort(context.WithoutCancel(ctx)) }()
	var sorting sync.WaitGroup
	var sortErr error
	sorting.Go(func() { sortErr = errs.Guard(func() error { return rows.Sort(ctx) }) })
	err = tx.writeBulk(ctx, k, now)
	sorting.Wait()
	if err := cmp.Or(err, sortErr); err != nil {
		return nil, err
	}
	return tx.end(ctx, k, rows, now)
}

// end orders the transaction's end.
func (tx *Tx) end(ctx context.Context, k log.Bulk, rows *Committed, now time.Time) (*log.Ticket, error) {
	batches, err := encodeDefinitions(tx.records, now)
	if err != nil {
		return nil, err
	}
	return tx.order(ctx, log.Append{Txn: tx.ID, Batches: batches, Attachment: rows}, k.Commit, func(t *log.Ticket) {
		for r := range tx.Relations() {
			tx.seq.wroteUntracked(r.ID, t.Position)
			if r.Events != nil {
				tx.seq.mu.written[r.Events.Arrivals] = t.Position
			}
		}
		for _, id := range tx.moved {
			tx.seq.mu.departures.unlisted[id] = t.Position
		}
	})
}

// loadingPrefix begins the name of a topic whose table is not committed yet. The table's id follows.
const loadingPrefix = "__loading-"

// makeTopics makes the topics of new tables before their commit, which gives them their names: until then they have records of the
// transaction alone. Version 0 of an object is a topic without a definition.
func (tx *Tx) makeTopics(ctx context.Context) (made []*catalog.Record, err error) {
	for _, r := range tx.records {
		if r.Topic == nil || r.Topic.Dropped || slices.ContainsFunc(made, func(m *catalog.Record) bool { return m.Topic.ID == r.Topic.ID }) {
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
	return made, tx.seq.appendCatalog(ctx, made)
}

// dropTopics removes topics of tables that did not come to be.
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

// Recover removes the topics of tables whose large transactions the last run of the program did not finish. It comes before the first
// transaction.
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
