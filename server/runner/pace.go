package runner

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/apply"
	"github.com/miracledb/miracledb/views/catalog"
)

// defaultPace is how long the applier lets small commits accumulate while no reader waits for them. Each tick has a fixed cost of about one
// small transaction, so fewer ticks save work.
const defaultPace = 20 * time.Millisecond

// maxCaughtUpEntries is the number of appends in one read of the log above which a follower counts as behind.
const maxCaughtUpEntries = 1024

// Hurry ends the applier's current pause, or else its next one.
func (r *Runner) Hurry() {
	select {
	case r.hurry <- struct{}{}:
	default:
	}
}

// pause waits for Options.Pace, so that the next appends form one tick. It does so if mayGather holds for all entries just applied, and on
// a follower after entries of any kind. It does not wait if the entries were so many that more may be waiting. Readers of the heap and of
// versions end the pause with Hurry.
func (r *Runner) pause(ctx context.Context, applied []log.Entry) {
	size, follows := 0, r.Follows()
	for i := range applied {
		if !follows && !r.mayGather(&applied[i]) {
			return
		}
		for _, b := range applied[i].Batches {
			size += len(b.Batch)
		}
	}
	if size > apply.ReadBytes/4 || follows && len(applied) > maxCaughtUpEntries {
		return // more may be waiting
	}
	select {
	case <-r.hurry:
	case <-time.After(r.o.Pace):
	case <-ctx.Done():
	}
}

// mayGather reports whether an append is a SQL commit, or has only records of user topics without a schema, which enter no store.
func (r *Runner) mayGather(e *log.Entry) bool {
	if isSQLCommit := e.Txn != 0 && e.Attachment != nil; isSQLCommit {
		return true
	}
	for _, b := range e.Batches {
		topic, _ := r.o.Log.TopicByID(b.Partition.Topic)
		rel, known := r.o.Catalog.Current().ByTopic(b.Partition.Topic)
		if topic.Internal || !known || rel.Kind != catalog.Raw {
			return false
		}
	}
	return len(e.Batches) > 0
}
