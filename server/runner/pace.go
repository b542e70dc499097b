package runner

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/apply"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file makes the applier pause briefly after small writes, so that it applies several of them in one tick. A reader ends the pause.

// defaultPace is how long the applier lets small writes accumulate while no reader waits for them. Each tick has a fixed cost of about one
// small transaction, so fewer ticks save work.
const defaultPace = 20 * time.Millisecond

// gatheredEvents is how many produced events are worth a tick of their own. The applier does not pause after it has read so many.
const gatheredEvents = 2048

// behindEntries is the most appends that one read of the log's files returns. After a read of so many the applier counts as behind, and
// does not pause for a follower's appends or for produced events.
const behindEntries = 1024

// Hurry ends the applier's current pause, or else its next one.
func (r *Runner) Hurry() {
	select {
	case r.hurry <- struct{}{}:
	default:
	}
}

// pause waits for Options.Pace, so that the next appends accumulate and form one tick. applied are the appends that were just applied. A
// follower pauses after appends of any kind, and any other node only if mayGather holds for all of them. There is no pause after a large read,
// because the log may have more appends ready. A reader that waits for the applier ends the pause with Hurry.
func (r *Runner) pause(ctx context.Context, applied []log.Entry) {
	size, events, follows := 0, int64(0), r.Follows()
	for i := range applied {
		if !follows {
			n, ok := r.mayGather(&applied[i])
			if !ok {
				return
			}
			events += n
		}
		for _, b := range applied[i].Batches {
			size += len(b.Batch)
		}
	}
	if size > apply.ReadBytes/4 || (follows || events > 0) && len(applied) >= behindEntries {
		return // The log may have more appends ready.
	}
	// A subscriber that is busy with the last events will soon wait for the next, which should be applied by then.
	if isFollowed := time.Since(r.lastHurried) < defaultPace; events >= gatheredEvents || events > 0 && isFollowed {
		return
	}
	select {
	case <-r.hurry:
		r.lastHurried = time.Now()
	case <-time.After(r.o.Pace):
	case <-ctx.Done():
	}
}

// mayGather reports whether the applier may pause after an append. It may after a SQL commit. It also may after an append that writes only to
// streams without a key, and to user topics without a table or stream. events counts the records that a producer has written to such streams.
func (r *Runner) mayGather(e *log.Entry) (events int64, ok bool) {
	if isSQLCommit := e.Txn != 0 && e.Attachment != nil; isSQLCommit {
		return 0, true
	}
	for _, b := range e.Batches {
		topic, _ := r.o.Log.TopicByID(b.Partition.Topic)
		switch rel, known := r.o.Catalog.Current().ByTopic(b.Partition.Topic); {
		case topic.Internal || !known:
			return 0, false
		case rel.Kind == catalog.Stream && rel.Events == nil:
			events += int64(b.Records)
		case rel.Kind != catalog.Raw:
			return 0, false
		}
	}
	return events, len(e.Batches) > 0
}
