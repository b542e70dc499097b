package maintain

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file applies backpressure in two stages, so that a burst of appends stays in the log instead of filling memory:
//
//   - The applier, which turns appends into ticks, puts them into a short queue (Send), and waits while that queue is full.
//   - The source, the goroutine that takes ticks from the queue, puts their changes into the changes.Buffer for the views. It waits while
//     the Buffer is over its memory budget (awaitsRoom).
//
// The source waits only briefly, and not at all once a client is waiting for it. The Buffer then spills to disk. A slow view holds up the
// other views for longer only if the Buffer is full, which backlog.go prevents wherever writers can be made to wait.
const (
	// queuedTicks is the usual limit on the queue's length. maxTicks is the limit while no tick is taken from the queue and a client is
	// waiting.
	queuedTicks = 64
	maxTicks    = 1 << 16
	// The changes.Buffer is full when its files take fullFactor times Options.MaxBacklog, or its memory fullFactor times the largest budget.
	fullFactor = 4
	// maxWriterWait is how long a full queue that makes no progress keeps a statement waiting, before the queue grows. maxRoomWait is how
	// long the next tick waits for the views to free buffered changes, before it goes ahead and the changes spill to disk.
	maxWriterWait = 250 * time.Millisecond
	maxRoomWait   = time.Second
	// stopTimeout is how long a full queue, and views that are behind, may each delay a shutdown.
	stopTimeout = time.Second
	// queuePoll is how often a goroutine that is held up by backpressure checks whether a client is waiting for it.
	queuePoll = 2 * time.Millisecond
)

// These estimate the memory of an append to a stream, and of an Arrow array apart from its buffers.
const (
	appendBytes    = 96
	columnOverhead = 512
)

// queue carries ticks from the applier, which reads the log, to the source, the goroutine that passes them on to the views.
type queue struct {
	ticks chan *tick.Tick
	bytes atomic.Int64
	// taken is signaled when a tick is removed from the queue. lastProgress is when that last happened, or when a tick last entered the empty
	// queue.
	taken        chan struct{}
	lastProgress atomic.Pointer[time.Time]
	// awaited reports whether a client is waiting for the log to be applied. It is the function that was last passed to Send.
	awaited atomic.Pointer[func() bool]
	// stopping is the time of BeginStop, or nil. isDiscarding is set once Send has discarded a tick.
	stopping     atomic.Pointer[time.Time]
	isDiscarding bool
}

func newQueue() queue {
	return queue{ticks: make(chan *tick.Tick, maxTicks), taken: make(chan struct{}, 1)}
}

// Send queues a tick for the views, and waits while the queue is full. The applier, which reads the log, calls it. The function awaited
// reports whether a client is waiting for the applier.
func (r *Views) Send(ctx context.Context, t *tick.Tick, awaited func() bool) error {
	q, size := &r.queue, tickBytes(t)
	q.awaited.Store(&awaited)
	if len(q.ticks) == 0 {
		q.lastProgress.Store(new(time.Now()))
	}
	for ctx.Err() == nil && !q.isDiscarding && !r.hasRoom(t, size) {
		since := q.stopping.Load()
		// During a shutdown, a client that has waited behind the full queue for too long makes Send discard this tick and all later ones.
		q.isDiscarding = since != nil && time.Since(*since) > stopTimeout && awaited()
		select {
		case <-q.taken:
		case <-time.After(queuePoll):
		case <-ctx.Done():
		}
	}
	if ctx.Err() != nil || q.isDiscarding {
		t.Release()
		return context.Cause(ctx)
	}
	q.bytes.Add(size)
	q.ticks <- t
	return nil
}

// hasRoom reports whether the queue accepts the tick t, whose changes take size bytes. If no tick has been taken from the queue for a
// while and a statement is waiting, the queue grows beyond its usual length. Statements can thus still free a full disk or drop a slow
// view.
func (r *Views) hasRoom(t *tick.Tick, size int64) bool {
	q := &r.queue
	length, bytes := len(q.ticks), q.bytes.Load()+size
	// In a replay, a tick that merges several appends normally waits for an empty queue, because the size of the next such tick depends on
	// the memory that the latest steps used.
	isMergedReplay := !r.o.ReplayEnd.Less(t.To) && t.Merged
	fitsUsualLimits := length < queuedTicks && bytes <= r.o.QueueBytes()
	if length == 0 || fitsUsualLimits && !isMergedReplay {
		return true
	}
	// Beyond its usual length, the queue may hold up to twice its usual size in bytes.
	mayGrow := length < maxTicks && (length < queuedTicks || bytes <= 2*r.o.QueueBytes())
	if !mayGrow {
		return false
	}
	isSourceBlocked := time.Since(*q.lastProgress.Load()) > maxWriterWait
	return isSourceBlocked && r.isAwaited()
}

// isAwaited reports whether a client is waiting for the log to be applied. During the replay at startup, it reports instead whether the
// server has waited for the views for longer than Options.RecoveryPatience.
func (r *Views) isAwaited() bool {
	awaited := r.queue.awaited.Load()
	if r.source.isReplaying.Load() {
		return r.o.RecoveryPatience > 0 && time.Since(r.opened) > r.o.RecoveryPatience
	}
	return awaited != nil && (*awaited)()
}

// noteTaken records that the tick t has been removed from the queue, and wakes Send if that is waiting for room.
func (q *queue) noteTaken(t *tick.Tick) {
	q.bytes.Add(-tickBytes(t))
	q.lastProgress.Store(new(time.Now()))
	select {
	case q.taken <- struct{}{}:
	default:
	}
}

// awaitsRoom returns nil if the source, the goroutine that passes ticks on to the views, may take the next tick. Otherwise the source
// should wait for the views, and the returned channel is closed when they have freed some buffered changes.
func (r *Views) awaitsRoom() <-chan struct{} {
	c := r.source
	memory, _, freed := r.o.Changes.Usage()
	// A Buffer that is merely over its budget delays the source only briefly. A full Buffer delays it until the views have freed some changes.
	if c.isBufferFull() {
		return freed
	}
	if memory <= r.o.QueueBytes() {
		c.bufferFullSince = time.Time{}
		return nil
	}
	if c.bufferFullSince.IsZero() {
		c.bufferFullSince = time.Now()
	}
	// expected is set if a query is waiting for the next snapshot to be published.
	expected := r.o.Versions.IsExpected() && !c.isReplaying.Load()
	if time.Since(c.bufferFullSince) > maxRoomWait || expected || r.isAwaited() {
		return nil
	}
	return freed
}

func (c *source) isBufferFull() bool {
	memory, disk, _ := c.o.Changes.Usage()
	return disk > fullFactor*int64(c.o.MaxBacklog) || memory > fullFactor*int64(tick.MaxQueued)
}

// NeedsBackpressure reports whether the producers of a table or stream must wait, because storing its changes or one of its views has
// fallen behind. Making only those producers wait keeps the relation from holding up the others.
func (r *Views) NeedsBackpressure(id delta.RelationID) bool {
	return r.source.columns.NeedsBackpressure(id) || r.HasSlowView(id)
}

// FindAwaited returns the column store's background jobs that a commit must wait for: the jobs of the relations in written, and of the
// relations that the given catalog records concern.
func (r *Views) FindAwaited(records []*catalog.Record, written []delta.RelationID) []*workers.Job {
	return r.source.columns.FindAwaited(records, written)
}

// BeginStop says that the server is stopping. If a commit then waits behind a full queue, Send discards all further ticks, and the next
// start replays them.
func (r *Views) BeginStop() { r.queue.stopping.Store(new(time.Now())) }

// EndOfTicks says that Send will not be called again.
func (r *Views) EndOfTicks() { close(r.queue.ticks) }

// tickBytes estimates the memory of the tick's changes.
func tickBytes(t *tick.Tick) (n int64) {
	for _, edits := range t.Edits {
		n += tick.EditBytes(edits...)
	}
	for _, appends := range t.Appends {
		n += appendBytes * int64(len(appends))
	}
	for _, rec := range t.EachRecord {
		n += int64(processors.Batch{Rows: rec}.Bytes()) + rec.NumCols()*columnOverhead
	}
	return n + t.PartsBytes + tick.Overhead
}
