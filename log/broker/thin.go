package broker

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/commits"
)

// The commit index (log/commits) has an entry for every append, with its time and the places of its batches, and would grow without bound. This
// file prunes it, by rewriting its files without the appends whose records are all gone. The cleaner prunes only a few files in each of its
// periodic passes, so one round over the whole index takes many passes.

// pruneFilesPerPass bounds the files of the commit index that one pass of the cleaner reads, at 12 MiB each.
const pruneFilesPerPass = 4

// pruneProgress is the progress of one round: one traversal of the commit index that removes the appends without records.
type pruneProgress struct {
	next uint64 // the sequence at which the round continues, or 0 between rounds
	seen uint64 // the value of the counter flusher.removals when the round began
	// keptForHistory is the commit time of the newest append that has no records left, but was kept because it is not older than
	// Options.HistoryStart. It is zero if the round has kept no such append.
	keptForHistory time.Time
}

// pruneCommitIndex removes from the commit index the appends that have no record left in any segment, after retention, DeleteRecords, compaction or
// the drop of a topic. Readers get such appends without batches, and with log.Entry.Thinned set. An append that is not older than
// Options.HistoryStart stays, so that its commit time remains known.
//
// Each call continues a traversal of the index. A new traversal begins if segments have lost records since the last one began, or if the appends
// that stayed only for their commit times have become older than Options.HistoryStart.
func (c *cleaner) pruneCommitIndex(ctx context.Context) error {
	b, t := c.broker, &c.pruning
	isRecent := func(time.Time) bool { return false }
	if b.opts.HistoryStart != nil {
		start := b.opts.HistoryStart()
		isRecent = func(at time.Time) bool { return !at.Before(start) }
	}
	if t.next == 0 {
		removals := b.flusher.removals.Load()
		// No traversal is due if no segment has lost records, and the newest append that stayed only for its commit time must still stay.
		if removals == t.seen && (t.keptForHistory.IsZero() || isRecent(t.keptForHistory)) {
			return nil
		}
		*t = pruneProgress{next: 1, seen: removals}
	}
	// The pin of a single topic keeps its segments, and so their appends.
	left := liveAppendChecker{durable: b.durable, limit: min(b.removableThrough(log.TopicID{}), b.durable.flushedTo()), known: map[log.Partition]gap{}}
	for range pruneFilesPerPass {
		thinned, next, err := b.commits.Thin(t.next, func(c commits.Commit) (bool, error) {
			if err := ctx.Err(); err != nil {
				return false, err
			}
			stays, err := left.hasRecords(&c)
			if !stays && isRecent(c.Time) {
				stays, t.keptForHistory = true, c.Time
			}
			return stays, err
		})
		t.next = next
		if err != nil {
			t.next = 0 // The traversal is abandoned. Readers report the damage, and the next traversal finds it again.
			return err
		}
		if thinned != nil {
			if err := b.flusher.replaceCommitFiles(ctx, thinned); err != nil {
				return err
			}
			b.requestCheckpoint() // the checkpoint removes the old files
		}
		if next == 0 {
			break
		}
	}
	return nil
}

// liveAppendChecker reports whether an append still has records in segments. The appends must be passed to it in order.
type liveAppendChecker struct {
	durable *durable
	// limit is the sequence from which every append is kept, because a pin needs it or it may not be in segments yet.
	limit uint64
	known map[log.Partition]gap
}

// gap is a range of offsets in which a partition has no records.
type gap struct{ from, to int64 }

func (r *liveAppendChecker) hasRecords(c *commits.Commit) (bool, error) {
	if c.Position.Sequence >= r.limit {
		return true, nil
	}
	for _, ref := range c.Refs {
		next := ref.Base + int64(ref.Records)
		// The batch lies within the partition's last known gap, so the segments need not be read.
		if g := r.known[ref.Partition]; g.from <= ref.Base && next <= g.to {
			continue
		}
		store := r.durable.store(ref.Partition)
		if store == nil {
			continue // The topic was dropped, and its files are gone.
		}
		// left is the first offset of the batch that holds ref.Base, or else of the next remaining batch. If it is below next, the append still has a
		// batch.
		left, ok, err := store.Left(ref.Base)
		if err != nil || ok && left < next {
			return true, err
		}
		if ok {
			r.known[ref.Partition] = gap{ref.Base, left}
		}
	}
	return false, nil
}
