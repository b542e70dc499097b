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

// A stream whose producers send nothing for its idle_timeout counts as idle, and its watermark then moves on. That must not happen while
// the server keeps the producers waiting, or their rows would be late. Watermarks are derived from the log alone, so each wait is recorded
// there, as events with catalog.WaitKey in the time topic.
//
// When a node begins to lead, it first appends a start event, which covers the downtime or the failover before it. This file records the
// other waits: the time from that event until the node serves clients, a pause of the process, the time for which a former leader hangs,
// and the time for which a lock, a relation that is behind or --max-view-lag holds a produced batch back.

// waitMarkEvery is the time between two events with catalog.WaitKey during a wait. It is well below any useful idle_timeout.
const waitMarkEvery = 250 * time.Millisecond

// beginWait records in the log, every waitMarkEvery, that producers are being kept waiting, until the caller calls end because the
// producers no longer wait.
func (n *Node) beginWait(ctx context.Context) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	timer := time.AfterFunc(waitMarkEvery, func() {
		defer close(done)
		n.markWait(ctx)
		for clock.Sleep(ctx, waitMarkEvery) {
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

// markWait appends one event that records the wait of all producers, if any stream has a watermark.
func (n *Node) markWait(ctx context.Context) {
	last, now := n.waitMarked.Load(), time.Now()
	isRecent := last != nil && now.Sub(*last) < waitMarkEvery/2
	if isRecent || !n.waitMarked.CompareAndSwap(last, &now) {
		return
	}
	if n.hasWatermarks() {
		_, _ = n.term().Database.MarkTime(ctx, catalog.WaitKey) // a log that refuses appends has already reported why
	}
}

// withWaitMarks wraps throttle, the first hook of every produced append, so that a wait is recorded in the log for as long as the append is
// held back.
func (n *Node) withWaitMarks(throttle log.AdmissionHook) log.AdmissionHook {
	return func(ctx context.Context, a log.Append, submit func(log.Append) (*log.Ticket, error)) (*log.Ticket, error) {
		defer n.beginWait(ctx)()
		return throttle(ctx, a, submit)
	}
}

func (n *Node) hasWatermarks() bool {
	return slices.ContainsFunc(n.Catalog.Current().Relations(), func(r *catalog.Relation) bool { return r.Options["watermark"] != "" })
}

// markPause returns the event that the log appends first after the process was paused, so that the pause counts as a wait. batch is nil if
// no stream has a watermark.
func (n *Node) markPause(now time.Time) (topic string, batch []byte) {
	if n.hasWatermarks() {
		batch, _ = session.TimeEvent(catalog.WaitKey, now) // One small record cannot fail.
	}
	return catalog.TimeTopic, batch
}

// takeFormerLeader returns and forgets the member that this node has last followed, whose producers may still be waiting for it. It returns
// nil if no stream has a watermark.
func (n *Node) takeFormerLeader() *log.Member {
	former := n.formerLeader.Swap(nil)
	if former == nil || !n.hasWatermarks() {
		return nil
	}
	return former
}

// markTime appends an event with the current time to the time topic. Until the node serves clients in its current role, the event also says
// that producers are being kept waiting, so that their streams do not count as idle. With freesSpace the event may use the reserve of a
// full disk.
func (n *Node) markTime(ctx context.Context, freesSpace bool) error {
	t, key := n.term(), "tick"
	if log.Recovering(t.Ready) != nil {
		key = catalog.WaitKey
	}
	mark := t.Database.MarkTime
	if freesSpace {
		mark = t.Database.MarkTimeInReserve
	}
	_, err := mark(ctx, key)
	return err
}
