package node

import (
	"context"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/session"
	"github.com/miracledb/miracledb/views/catalog"
)

// Watermarks are derived from the log alone, so the log must distinguish a producer that is kept waiting from one that is idle. An event
// with catalog.WaitKey marks such a wait. The event of a start marks the end of a shutdown or a failover. This file marks the other waits:
// the rest of the start, a pause of the process, the time for which a former leader hangs, and the time for which a lock or --max-view-lag
// holds a produced batch back.

// waitMarkEvery is the time between two events with catalog.WaitKey during a wait. It is well below any useful idle_timeout.
const waitMarkEvery = 250 * time.Millisecond

// beginWait appends a mark every waitMarkEvery, until the caller calls end because the producers no longer wait.
func (n *Node) beginWait(ctx context.Context) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	timer := time.AfterFunc(waitMarkEvery, func() {
		defer close(done)
		for waits := true; waits; waits = clock.Sleep(ctx, waitMarkEvery) {
			n.markWait(ctx)
		}
	})
	return func() {
		cancel()
		if !timer.Stop() {
			<-done
		}
	}
}

// markWait appends one mark for all producers that wait, if any stream has a watermark.
func (n *Node) markWait(ctx context.Context) {
	last, now := n.waitMarked.Load(), time.Now()
	if last != nil && now.Sub(*last) < waitMarkEvery/2 || !n.waitMarked.CompareAndSwap(last, &now) {
		return
	}
	if n.hasWatermarks() {
		_, _ = n.term().Database.MarkTime(ctx, catalog.WaitKey) // a log that refuses appends has already reported why
	}
}

// markingWaits returns the first hook of every produced append. throttle follows it, and may be nil.
func (n *Node) markingWaits(throttle log.AdmissionHook) log.AdmissionHook {
	return func(ctx context.Context, a log.Append, submit func(log.Append) (*log.Ticket, error)) (*log.Ticket, error) {
		defer n.beginWait(ctx)()
		if throttle == nil {
			return submit(a)
		}
		return throttle(ctx, a, submit)
	}
}

func (n *Node) hasWatermarks() bool {
	return slices.ContainsFunc(n.Catalog.Current().Relations(), func(r *catalog.Relation) bool { return r.Options["watermark"] != "" })
}

// markPause is broker.Options.AfterPause.
func (n *Node) markPause(now time.Time) (topic string, batch []byte) {
	if n.hasWatermarks() {
		batch, _ = session.TimeEvent(catalog.WaitKey, now) // One small record cannot fail.
	}
	return catalog.TimeTopic, batch
}

// takeFormerLeader is raftmember.Options.TakeFormerLeader.
func (n *Node) takeFormerLeader() *log.Member {
	former := n.formerLeader.Swap(nil)
	if former == nil || !n.hasWatermarks() {
		return nil
	}
	return former
}
