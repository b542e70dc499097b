package node

import (
	"context"
	"net/http"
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
// rest. A producer waits from the first byte of its request until the answer and the end of its throttling, whatever the cause. It also
// waits while it cannot send a request: until the node serves clients, while the process is paused or its disk is full, and while a former
// leader hangs. Over a Kafka cluster, the log reports for how long records have waited there (external.Options.WhileBehind).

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

// markWait appends one event that records the wait of all producers, if that concerns any stream.
func (n *Node) markWait(ctx context.Context) {
	last, now := n.waitMarked.Load(), time.Now()
	isRecent := last != nil && now.Sub(*last) < waitMarkEvery/2
	if isRecent || !n.waitMarked.CompareAndSwap(last, &now) {
		return
	}
	if n.hasTimeouts() {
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

// recordAppendWaits wraps the HTTP routes, so that a client waits for as long as its append runs.
func (n *Node) recordAppendWaits(routes http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/append" {
			defer n.beginWait(r.Context())()
		}
		routes.ServeHTTP(w, r)
	})
}

// hasTimeouts reports whether silence can move the watermark of any stream.
func (n *Node) hasTimeouts() bool {
	return slices.ContainsFunc(n.Catalog.Current().Timed(), func(r *catalog.Relation) bool {
		return r.Options["idle_timeout"] != "" || r.Options["watermark"] != "" && r.Mapping < catalog.ExactSemantics
	})
}

// markPause returns the event that the log appends first after it could take no records, so that this time counts as a wait. batch is nil
// if that concerns no stream.
func (n *Node) markPause(now time.Time) (topic string, batch []byte) {
	if n.hasTimeouts() {
		batch, _ = session.TimeEvent(catalog.WaitKey, now) // One small record cannot fail.
	}
	return catalog.TimeTopic, batch
}

// takeFormerLeader returns and forgets the member that this node has last followed, whose producers may still be waiting for it. It returns
// nil if that concerns no stream.
func (n *Node) takeFormerLeader() *log.Member {
	former := n.formerLeader.Swap(nil)
	if former == nil || !n.hasTimeouts() {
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
