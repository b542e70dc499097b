package maintain

import (
	"cmp"
	"context"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/server/runner/tick"
)

const (
	// queuedTicks is how many ticks the applier may be ahead of the view maintainer. When the queue has to grow, the limit is maxTicks.
	queuedTicks = 64
	maxTicks    = 1 << 16
	// The queued ticks may take 1/queuedShare of the views' memory, up to mostQueued bytes. Half of that may be merged into one tick.
	queuedShare = 16
	mostQueued  = 64 * limit.MiB
	// behindBytes is the size of the queued ticks from which they are merged. Below it, subscribers of views see each tick.
	behindBytes = 256 << 10
	// shedBytes is the size from which a tick that runs ahead sheds its rows, and tickOverhead what a tick takes without rows.
	shedBytes    = 16 << 10
	tickOverhead = 1 << 10
	// appendBytes is what a tick keeps of an append to a stream.
	appendBytes = 96
	// queuePoll is how often a waiting applier checks for a slow step.
	queuePoll = 2 * time.Millisecond
	// writerPatience is how long the bytes of the queue may keep a statement waiting, and stopPatience how long the queue may delay a stop.
	writerPatience = 250 * time.Millisecond
	stopPatience   = time.Second
	// shedPatience is how long a step runs before produced records pass it although nobody waits for them. They are then decoded twice.
	shedPatience = 3 * time.Second
	// blockedPatience is how long the applier waits on a full queue before it stops a view whose step has run for
	// taskPatience.
	blockedPatience = 10 * time.Second
)

var errBlocking = errs.SQL(codes.ConfigurationLimitExceeded, "one change took more than %v to compute, and writes were waiting for it", taskPatience)

// Send queues a tick for the view maintainer. Writes and DDL wait for the applier, which calls Send, so the views must not block it for
// long. The queue grows beyond its normal length behind a slow step, and where mayRunAhead allows it. When that is not enough, a slow view
// is stopped. awaited reports whether somebody waits for the applier.
func (r *Views) Send(ctx context.Context, t *tick.Tick, awaited func() bool) error {
	if r.hasRoom(t) {
		r.overdrawn = 0
	}
	for began, length := time.Now(), len(r.ticks); ctx.Err() == nil && !r.leftBehind && !r.hasRoom(t); {
		// A queue that has grown shrinks by taking one tick for every two that leave it.
		overdue := len(r.ticks) < queuedTicks && time.Since(began) > writerPatience || length > queuedTicks && len(r.ticks) <= length-2
		if r.growFor(t, overdue, awaited) {
			break
		}
		since := r.stopping.Load()
		r.leftBehind = since != nil && time.Since(*since) > stopPatience && awaited()
		if time.Since(began) > blockedPatience && r.end.Less(t.To) && !r.Recovering() { // a replay stops no view
			r.o.watch.interrupt(taskPatience, errBlocking)
		}
		select {
		case <-r.taken:
		case <-time.After(queuePoll):
		case <-ctx.Done():
		}
	}
	if ctx.Err() != nil || r.leftBehind {
		t.Release()
		return context.Cause(ctx)
	}
	if len(t.Unread) > 0 {
		r.shed.Add(1)
	}
	r.queued.Add(tickBytes(t))
	r.o.gate.noteQueued(t)
	r.ticks <- t
	return nil
}

// BeginStop says that the server is stopping. If a commit then waits behind a full queue, Send discards all further ticks, and the next
// start replays them.
func (r *Views) BeginStop() { r.stopping.Store(new(time.Now())) }

// growFor reports whether the queue grows beyond its normal length for a tick, which then sheds what can be read again. overdue says that
// the tick has waited as long as a statement should. When ticks that cannot shed have used up the bytes, the queue still takes queuedTicks
// more for statements, so that the slow view can be dropped.
func (r *Views) growFor(t *tick.Tick, overdue bool, awaited func() bool) bool {
	wanted := r.mayRunAhead(t, awaited) || overdue && r.end.Less(t.To) && awaited()
	if len(r.ticks) == cap(r.ticks) || !wanted && r.o.watch.findStalled(slowStep, everyView) == nil {
		return false
	}
	full := r.queued.Load()+tickBytes(t) > r.o.queueBytes()
	sheds := r.o.LocalLog && r.o.Rebuild == tick.FromLog
	if full && !wanted && t.Produced && !awaited() && (!sheds || r.o.watch.findStalled(shedPatience, everyView) == nil) {
		return false
	}
	if 2*r.queued.Load() >= r.o.backlogBytes() {
		if r.overdrawn == queuedTicks || !awaited() {
			return false
		}
		r.overdrawn++
	}
	if full {
		t.ShedEdits()
	}
	if sheds && (full || wanted && tickBytes(t) >= shedBytes) {
		t.Shed()
	}
	return true
}

// hasRoom reports whether a tick fits into the queue of normal length.
func (r *Views) hasRoom(t *tick.Tick) bool {
	// A replay does not run ahead, because the size of its next tick depends on the memory that the latest steps used.
	replayed := t.Merged && !r.end.Less(t.To)
	return len(r.ticks) == 0 || !replayed && len(r.ticks) < queuedTicks && r.queued.Load()+tickBytes(t) <= r.o.queueBytes()
}

// mayRunAhead reports whether the applier should leave the views behind, at the price of decoding the rows of streams twice. It should in
// a long recovery, and when somebody waits for the tables behind a backlog of events. Writers of tables alone are held to the views' pace.
func (r *Views) mayRunAhead(t *tick.Tick, awaited func() bool) bool {
	if r.Recovering() {
		return time.Since(r.opened) > r.o.RecoveryPatience
	}
	return r.o.RecoveryPatience > 0 && awaited() && (r.shed.Load() > 0 || len(t.Streams) > 0 && t.Produced && tickBytes(t) >= shedBytes)
}

// Recovering reports whether the server may serve tables although there is no version yet: see tick.Options.RecoveryPatience.
func (r *Views) Recovering() bool {
	return r.o.RecoveryPatience > 0 && log.Recovering(r.recovered) != nil
}

// restore decodes the rows that a queued tick has shed.
func (r *Views) restore(ctx context.Context, t *tick.Tick) error {
	if len(t.Unread)+len(t.UnreadEdits) == 0 {
		return nil
	}
	if len(t.Unread) > 0 {
		defer r.shed.Add(-1)
	}
	before := tickBytes(t)
	err := cmp.Or(r.rereader.Restore(ctx, t), t.RestoreEdits())
	r.queued.Add(tickBytes(t) - before)
	return err
}

func (o *options) queueBytes() int64 { return int64(min(o.Memory.Limit()/queuedShare, mostQueued)) }

// nextTicks returns the channel that has the next tick.
func (r *Views) nextTicks() <-chan *tick.Tick {
	if len(r.unmerged) > 0 {
		return r.unmerged
	}
	return r.ticks
}

// absorbQueued follows the receipt of a tick. When the view maintainer is behind, it merges the waiting ticks into t, so that a group which
// several of them change is computed and written once.
func (r *Views) absorbQueued(ctx context.Context, t *tick.Tick) error {
	err := r.restore(ctx, t)
	size := tickBytes(t)
	behind := r.queued.Load() >= behindBytes
	for err == nil && behind && t.Span.Open && len(r.ticks) > 0 {
		next := <-r.ticks
		err = r.restore(ctx, next)
		more := tickBytes(next)
		if err != nil || !t.CanAbsorb(next) || size+more > r.o.queueBytes()/2 || t.Records+next.Records > r.maintainer.merging.findMergeLimit() {
			r.unmerged <- next
			break
		}
		t.Absorb(next)
		size += more
	}
	r.queued.Add(-size)
	r.o.gate.forgetThrough(t.To)
	r.noteTaken()
	return err
}

// noteTaken wakes an applier that waits in Send.
func (r *Views) noteTaken() {
	select {
	case r.taken <- struct{}{}:
	default:
	}
}

// EndOfTicks says that Send will not be called again.
func (r *Views) EndOfTicks() { close(r.ticks) }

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
	return n + tickOverhead
}
