package runner

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/apply"
	"github.com/miracledb/miracledb/views/catalog"
)

// defaultPace is how long small commits gather while nobody waits for them. A tick costs about as much as a small transaction, whatever
// it holds.
const defaultPace = 20 * time.Millisecond

// gatheredEntries is the number of appends in one reading from which a follower counts as behind.
const gatheredEntries = 1024

// Hurry ends the applier's current pause, or else its next one.
func (r *Runner) Hurry() {
	select {
	case r.hurry <- struct{}{}:
	default:
	}
}

// pause lets the next appends gather after entries for which mayGather holds, and on a follower after any. Readers
// of the heap and of versions end it with Hurry.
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
	if size > apply.ReadBytes/4 || follows && len(applied) > gatheredEntries {
		return // more may be waiting
	}
	select {
	case <-r.hurry:
	case <-time.After(r.o.Pace):
	case <-ctx.Done():
	}
}

// mayGather reports whether an append is a commit of SQL, or has only records of users' topics without a schema, which no store takes.
func (r *Runner) mayGather(e *log.Entry) bool {
	if e.Txn != 0 && e.Attachment != nil {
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
