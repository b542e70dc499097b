package broker

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/segment"
)

// An erasure removes all data of one key, and must remove its bytes from the disk without waiting for retention. This file has the log's part of
// that. PurgeRecords rewrites segments without the erased records, PurgeJournal removes the journal files that have them, and Sweep waits until the
// old files are deleted.

// purgePause is the pause before each checkpoint of PurgeJournal.
const purgePause = 500 * time.Millisecond

// PurgeJournal removes the journal files that contain anything written before the call. The journal begins a new file only at its next
// write, so the call blocks until another append arrives.
func (b *Broker) PurgeJournal(ctx context.Context) error {
	retire := b.journal.Retire
	if b.member != nil {
		retire = b.member.node.RetireJournal
	}
	// retire makes the next write begin a new journal file. gone reports whether all earlier files are deleted, which takes a checkpoint.
	gone := retire()
	for {
		clock.Sleep(ctx, purgePause)
		if done, err := gone(); done || err != nil {
			return err
		}
		if err := b.Checkpoint(ctx); err != nil {
			return err
		}
	}
}

// PurgeRecords removes erased records from the segments of p whose base offset is less than the parameter below. It replaces each data batch with
// the result of the function remove, which drops records with record.Filter. A batch that becomes empty is kept, because it carries the state of
// its producer and transaction. The records of open transactions are kept too.
//
// Errors: Conflict while the holder of a pin, such as a backup, has yet to read one of those segments.
func (b *Broker) PurgeRecords(ctx context.Context, p log.Partition, below int64, remove func(record.Batch, log.Effect) ([]byte, error)) error {
	b.rewriting.Lock()
	defer b.rewriting.Unlock()
	store := b.durable.store(p)
	if store == nil {
		return nil
	}
	var infos []segment.Info
	err := b.flusher.do(ctx, func() error {
		all, _ := store.Segments()
		infos = slices.DeleteFunc(all, func(s segment.Info) bool { return s.Base >= below })
		// Only closed segments can be rewritten, so the active segment is closed if it is among the chosen ones.
		if len(infos) > 0 && !infos[len(infos)-1].Closed {
			if err := store.Flush(); err != nil {
				return err
			}
			store.Seal()
		}
		return nil
	})
	if err != nil || len(infos) == 0 {
		return err
	}
	last := infos[len(infos)-1]
	// Unlike compaction, a purge need not wait for the transactions that were open at the lowest pin, because they lose no record.
	if pin := b.pins.of(p.Topic); last.Last > pin.sequence() {
		return errs.New(errs.Conflict, "%s has yet to read the records", pin.describe())
	}
	if err := b.beforeRemoval(ctx, p, last.Next); err != nil {
		return err
	}
	// The cached appends are evicted, because readers would otherwise still get the erased records from memory.
	b.durable.evictBelow(p, last.Next)
	pace := compaction{lastSleep: time.Now()} // This value serves only for its method throttle, which limits the CPU use.
	found := effectFinder{broker: b, partition: p, store: store, segments: infos}
	edit := func(batch record.Batch) ([]byte, error) {
		if err := pace.throttle(ctx); err != nil || batch.Control() || batch.Count == 0 {
			return batch.Bytes, err
		}
		effect, ended, err := found.effectOf(batch)
		if err != nil || !ended {
			return batch.Bytes, err
		}
		return remove(batch, effect)
	}
	for _, s := range infos {
		if err := b.purgeSegment(ctx, store, s.Base, edit); err != nil {
			return err
		}
	}
	return nil
}

// errErased stops the scan of a segment at the first batch that must be rewritten.
var errErased = errors.New("the segment has an erased record")

// purgeSegment rewrites one segment with edit. It scans the segment first, so that one without erased records is not rewritten.
func (b *Broker) purgeSegment(ctx context.Context, store *segment.Store, base int64, edit func(record.Batch) ([]byte, error)) error {
	err := store.Scan(base, func(batch record.Batch) error {
		left, err := edit(batch)
		if err == nil && !bytes.Equal(left, batch.Bytes) {
			return errErased
		}
		return err
	})
	if err != errErased {
		return err
	}
	rewritten, err := store.Rewrite([]int64{base}, edit)
	if err != nil {
		return err
	}
	const cleaned = 0 // A purge does not advance the offset up to which the partition is compacted.
	ok, err := b.flusher.replace(ctx, store, rewritten, cleaned, func() bool { return true })
	if err == nil && !ok {
		return errs.New(errs.Conflict, "a segment was replaced meanwhile")
	}
	return err
}

// Sweep waits until every durable append is in the segments, and all obsolete files are deleted. Errors: Conflict if one of the given topics was
// dropped but a pin still keeps its files; the error of any deletion that has failed.
func (b *Broker) Sweep(ctx context.Context, topics ...log.TopicID) error {
	if err := b.Checkpoint(ctx); err != nil {
		return err
	}
	if err := b.flusher.awaitRemovals(ctx); err != nil {
		return err
	}
	b.durable.mu.RLock()
	defer b.durable.mu.RUnlock()
	for _, d := range b.durable.mu.state.dropped {
		if slices.Contains(topics, d.topic.ID) {
			return errs.New(errs.Conflict, "%s keeps the dropped topic", b.pins.of(d.topic.ID).describe())
		}
	}
	return nil
}

// describe names the holder for an error message.
func (p pin) describe() string {
	if name, isBackup := strings.CutPrefix(p.holder, log.HoldPrefix); isBackup {
		return "the next backup to " + name
	}
	return "a checkpoint or a publication"
}
