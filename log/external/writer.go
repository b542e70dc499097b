package external

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// stopGrace is how long a stop waits for the cluster to take what was submitted.
const stopGrace = 5 * time.Second

// writer assigns Positions and writes __commits, one Kafka transaction in each round. It belongs to one goroutine. To "order" records is
// to give them the next Position, which becomes durable when the round commits. Records of other producers are "foreign".
type writer struct {
	log       *Log
	producer  *producer
	id        uint64    // random and odd; its first record in __commits (its claim) has it
	offset    int64     // the next one of __commits
	committed time.Time // when the last Kafka transaction ended
	delays    delays

	// What the round has ordered, and the state after it.
	ordered    []*ordered
	bytes      int64 // of the foreign records among them
	sequence   uint64
	time       int64
	properties *log.Properties
	run        foreignRun
	notedAt    time.Time
	picks      uint64   // counts the foreign batches taken, so that partitions with equal timestamps take turns
	kept       int64    // bytes of open foreign transactions in memory
	recent     int64    // bytes of the batches that all cursors keep in their field recent
	backlog    []uint64 // sequences of the unread appends that had only a part of the new ranges
	unsaved    int      // records of __commits since the index was saved
}

// ordered is a record of __commits that is not durable yet.
type ordered struct {
	commit commit
	entry  *log.Entry // nil: a note
	ticket *log.Ticket
	topics []log.TopicRecord
	// own is set if the open Kafka transaction has its records, and absent if entry lacks them.
	own, absent bool
}

func newWriter(l *Log) *writer {
	return &writer{log: l, producer: &producer{cluster: l.cluster, id: l.opts.transactionalID(), who: log.NoProducer}}
}

// work writes until ctx ends, and then what was submitted before.
func (w *writer) work(ctx context.Context) error {
	working, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	defer stop(nil)
	defer context.AfterFunc(ctx, func() {
		time.AfterFunc(stopGrace, func() { stop(errs.New(errs.Unavailable, "the log is stopping")) })
	})()
	again := time.NewTicker(scanWait) // holds and faults end by time
	defer again.Stop()
	for {
		busy, err := w.round(working, ctx.Err() == nil)
		if err != nil {
			w.discard(errs.New(errs.Unknown, "the outcome of the append is not known: %w", err))
			if working.Err() != nil {
				return nil
			}
			return err
		}
		if busy {
			continue
		}
		if ctx.Err() != nil {
			return nil
		}
		select {
		case <-w.log.queue.wake:
		case <-again.C:
		case <-ctx.Done():
		}
	}
}

// round orders what others have produced, then one group of our appends, and commits both. scanning is false during a stop, which only
// finishes what was submitted. An error ends the log.
func (w *writer) round(ctx context.Context, scanning bool) (busy bool, err error) {
	w.awaitMarkers()
	if w.log.scanner.watched() > w.offset {
		if err := w.lookForRival(ctx); err != nil {
			return false, err
		}
	}
	if scanning {
		if err := w.markDelay(ctx); err != nil {
			return false, err
		}
		busy = w.merge(ctx)
		busy = w.orderRanges() || busy
	}
	if group := w.pick(ctx); len(group) > 0 {
		busy = true
		if err := w.write(ctx, group); err != nil {
			if err := w.abort(ctx, err); err != nil {
				return false, err
			}
		}
	}
	if w.log.scanner.lostCommits.Load() {
		w.noteLoss(log.CatalogTopicID, "the cluster has lost acknowledged records of "+w.log.commits.topic.Name)
	}
	w.noteProgress(!scanning)
	busy = busy || len(w.ordered) > 0
	return busy, w.commit(ctx)
}

// order assigns an entry the next Position.
func (w *writer) order(e *log.Entry, refs []ref, offsets []int64) *ordered {
	w.sequence++
	w.time = max(min(w.log.opts.Clock.Now().UnixNano(), cmp.Or(w.delays.latestTime, math.MaxInt64)), w.time)
	e.Position, e.Term, e.Index, e.Time = w.log.position(w.sequence), 1, w.sequence, unixNano(w.time)
	o := &ordered{commit: commit{position: e.Position, time: w.time, txn: e.Txn, refs: refs}, entry: e,
		ticket: log.NewTicket(log.Appended{Position: e.Position, Time: e.Time, Offsets: offsets})}
	w.ordered = append(w.ordered, o)
	return o
}

// note adds a record that is not an append.
func (w *writer) note(c commit) *log.Ticket {
	c.time = w.log.opts.Clock.Now().UnixNano()
	if c.properties != nil {
		w.properties = w.properties.With(c.properties)
	}
	o := &ordered{commit: c, ticket: log.NewTicket(log.Appended{})}
	w.ordered = append(w.ordered, o)
	return o.ticket
}

// errAborted is the outcome of appends whose Kafka transaction was aborted after they were ordered.
func errAborted(cause error) error {
	return errs.New(errs.Conflict, "could not commit: the Kafka transaction was aborted: %v", cause).WithHint("Nothing was written. Retry the transaction.")
}

// abort ends the Kafka transaction without effect. Foreign records keep their Positions, unless one of ours was ordered among them.
func (w *writer) abort(ctx context.Context, cause error) error {
	if w.hasOwn() {
		w.discard(errAborted(cause))
	}
	if errors.Is(cause, errWithdrawn) && w.producer.end(ctx, false) == nil {
		w.noteProducer()
		return nil
	}
	w.log.status.fail(cause)
	_, err := w.resume(ctx, nil)
	return err
}

func (w *writer) hasOwn() bool {
	return slices.ContainsFunc(w.ordered, func(o *ordered) bool { return o.own })
}

// discard fails all that is ordered and not durable. Later appends get those Positions, and foreign records are scanned again.
func (w *writer) discard(cause error) {
	for _, o := range w.ordered {
		o.ticket.Complete(cause)
	}
	w.rewind()
}

// rewind puts the writer at the durable end.
func (w *writer) rewind() {
	l := w.log
	l.mu.RLock()
	w.sequence, w.time, w.properties = l.mu.Sequence, max(w.time, l.mu.Time), l.mu.properties
	l.mu.RUnlock()
	w.ordered, w.bytes, w.run, w.kept, w.recent = nil, 0, foreignRun{}, 0, 0
	w.backlog = nil
	l.scanner.reset()
}

func (w *writer) noteProducer() { w.log.noteProducer(w.producer.who.ID) }
