package broker

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/commits"
)

// The commit index (log/commits) has a slot for every append, and would grow without bound. Pruning rewrites its files without the appends
// whose records are all gone. One round over the whole index takes many passes of the cleaner.

// pruneFilesPerPass bounds the files of the commit index that one pass of the cleaner reads, at 12 MiB each.
const pruneFilesPerPass = 4

// pruneProgress is the progress of one round: one traversal of the commit index that removes the appends without records.
type pruneProgress struct {
	next uint64 // the sequence at which the round continues, or 0 between rounds
	seen uint64 // flusher.removals when the round began
	// keptForHistory is the time of the newest append that the round has kept only because of Options.HistoryStart, or zero.
	keptForHistory time.Time
}

// pruneCommitIndex removes from the commit index the appends that have no record left in any segment, after retention, DeleteRecords, compaction or a
// dropped topic. Readers get those appends without batches, and with log.Entry.Thinned set. A new traversal of the index begins if segments
// have lost records since the last one, or if Options.HistoryStart has passed the appends that were kept only for their times.
func (c *cleaner) pruneCommitIndex(ctx context.Context) error {
	b, t := c.broker, &c.pruning
	isRecent := func(time.Time) bool { return false }
	if b.opts.HistoryStart != nil {
		start := b.opts.HistoryStart()
		isRecent = func(at time.Time) bool { return !at.Before(start) }
	}
	if t.next == 0 {
		removals := b.flusher.removals.Load()
		if removals == t.seen && (t.keptForHistory.IsZero() || isRecent(t.keptForHistory)) {
			return nil
		}
		*t = pruneProgress{next: 1, seen: removals}
	}
	left := liveAppendChecker{durable: b.durable, limit: min(b.removableThrough(), b.durable.flushedTo()), known: map[log.Partition]gap{}}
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
			t.next = 0 // readers report the damage, and the next traversal will find it again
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
		if g := r.known[ref.Partition]; g.from <= ref.Base && next <= g.to {
			continue
		}
		store := r.durable.store(ref.Partition)
		if store == nil {
			continue // of a topic that is gone
		}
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
