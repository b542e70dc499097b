package postgres

import (
	"context"
	"errors"
	"log/slog"
	"slices"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// Every write of a table is in its topic, where the subscription's batches have a mark. Any other batch is a local write, which raises the
// table's alarm. The searched offsets are stored with that alarm, so no crash loses a write, and a repair covers those before it.

// writtenHere is the alarm of a local write.
const writtenHere = "it was written here"

// maxUnstored is how many searched records make the worker store a table's offsets. A restart searches the unstored ones again.
const maxUnstored = 16 * chunkRows

// searchLocalWrites searches the new records of a table's topic, and reports whether it has set the table's alarm.
func (p *progress) searchLocalWrites(ctx context.Context, t *table) (isAlarmed bool, err error) {
	topic, exists := p.log.TopicByID(t.topic)
	if !exists || log.LevelOf(p.log) < log.LevelExact { // A leader of the previous release marks no batch.
		return false, nil
	}
	isFirst, found := t.Searched == nil, false
	searched := append(slices.Clone(t.Searched), make([]int64, max(int(topic.Partitions)-len(t.Searched), 0))...)
	var it record.Iterator
	for i, from := range searched {
		partition := log.Partition{Topic: t.topic, Index: int32(i)}
		bounds, err := p.log.Bounds(partition)
		if err != nil {
			return false, err
		}
		searched[i] = bounds.Stable
		if isFirst || from >= bounds.Stable {
			continue
		}
		t.unstored += bounds.Stable - from
		reader, err := record.ReadCommittedFrom(p.log, partition, from)
		if err != nil {
			return false, err
		}
		reader.Until(bounds.Stable)
		for !found && err == nil && reader.Next(ctx) {
			found, err = ingest.HasLocalWrite(&it, reader.Batch())
		}
		if err := errors.Join(err, reader.Err()); err != nil {
			return false, err
		}
	}
	t.Searched = searched
	if isFirst || found { // A write must not be found again after its alarm has ended.
		t.unstored = maxUnstored
	}
	return found && t.setAlarm(false, writtenHere), nil
}

// watchLocalWrites is searchLocalWrites for the worker's next commit.
func (w *worker) watchLocalWrites(ctx context.Context, t *table) error {
	isAlarmed, err := w.searchLocalWrites(ctx, t)
	if isAlarmed {
		w.storeAlarm(t)
	} else if t.unstored >= maxUnstored {
		w.touch(t)
	}
	return err
}

// storeLocalWrites searches all tables while no worker runs, and writes their states to the open transaction if they need that.
func (p *progress) storeLocalWrites(ctx context.Context) (isWritten bool, err error) {
	for _, t := range p.tables {
		if _, err := p.searchLocalWrites(ctx, t); err != nil {
			return false, err
		}
		if t.unstored >= maxUnstored {
			if err := p.storeTable(ctx, t); err != nil {
				return false, err
			}
			isWritten = true
		}
	}
	return isWritten, nil
}

// commitLocalWrites is storeLocalWrites as a transaction of its own.
func (p *progress) commitLocalWrites(ctx context.Context) (isWritten bool, err error) {
	if isWritten, err = p.storeLocalWrites(ctx); !isWritten {
		return false, err
	}
	return true, p.replica.Commit(ctx)
}

// watchDisabled raises the alarms for the local writes of a disabled subscription, until ctx ends.
func (s *Subscriber) watchDisabled(ctx context.Context, sub *catalog.Subscription, st *status, logger *slog.Logger) {
	backoff := clock.Backoff{First: idleEvery, Longest: monitorTimeout}
	for ctx.Err() == nil {
		r := s.replica(sub)
		p, err := loadProgress(ctx, s.o.Log, r, sub)
		r.Close()
		for err == nil && clock.Sleep(ctx, idleEvery) {
			var isWritten bool
			if isWritten, err = p.commitLocalWrites(ctx); isWritten && err == nil {
				st.load(p)
			}
			r.Close()
		}
		if ctx.Err() == nil {
			logger.Warn("the tables cannot be searched for local writes", "error", err)
		}
		backoff.Sleep(ctx)
	}
}

// beginSearch leaves out the records that a table has when it joins. The topic of a table that the open transaction creates does not exist yet.
func (p *progress) beginSearch(ctx context.Context, t *table) error {
	if _, exists := p.log.TopicByID(t.topic); !exists && log.LevelOf(p.log) >= log.LevelExact {
		t.Searched = []int64{0}
	}
	_, err := p.searchLocalWrites(ctx, t)
	return err
}
