package ivm

import (
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/views/catalog"
)

// A stream falls behind while a large append is applied to it in the background. The StreamTracker then lends that stream to a tracker of
// its own, which takes the stream's ticks in the background too. Meanwhile Streams has a promise for the stream's entry, whose readers wait.

// loan is a stream that a StreamTracker has lent. progress is the entry of the last deferred tick.
type loan struct {
	tracker  *StreamTracker
	progress *StreamProgress
}

// DeferredTick is one tick of one stream, which another goroutine may take. The ticks of a stream must be taken in order. The methods of a
// nil DeferredTick do nothing.
type DeferredTick struct {
	loan
	// previous is the time of the tick before.
	previous int64
}

// Defer leaves a stream out of the next tick, and of all later ones until Reclaim. It must be called for each of them that has an Append or
// rows of the stream, that has Moment.Waited, or that changes the catalog. It returns nil for a stream without a watermark.
func (t *StreamTracker) Defer(snap *catalog.Snapshot, now time.Time, stream delta.RelationID) *DeferredTick {
	t.follow(snap, now.UnixMicro()) // The tick may create the stream.
	i, isTracked := t.Streams().find(stream)
	if !isTracked {
		return nil
	}
	l, isLent := t.lent[stream]
	if !isLent {
		own := map[delta.RelationID]*trackedStream{stream: t.streams[stream]}
		l.tracker = &StreamTracker{catalog: t.catalog, only: stream, streams: own, last: Streams{t.last[i]}}
		delete(t.streams, stream)
	}
	l.progress = &StreamProgress{Stream: stream, known: make(chan struct{})}
	t.lent[stream] = l
	t.last = slices.Clone(t.last)
	t.last[i] = l.progress
	return &DeferredTick{l, t.now}
}

// Reclaim takes the lent streams back. All deferred ticks must have ended.
func (t *StreamTracker) Reclaim() {
	for id, l := range t.lent {
		t.streams[id] = l.tracker.streams[id]
	}
	clear(t.lent)
}

// TakePart is StreamTracker.TakePart.
func (d *DeferredTick) TakePart(snap *catalog.Snapshot, m *Moment, deltas map[delta.RelationID]delta.Delta) {
	if d != nil {
		d.tracker.TakePart(snap, m.Now, d.progress.Stream, deltas)
	}
}

// Take is StreamTracker.Take.
func (d *DeferredTick) Take(snap *catalog.Snapshot, m *Moment, deltas map[delta.RelationID]delta.Delta) {
	if d == nil {
		return
	}
	d.tracker.now = d.previous
	d.tracker.Take(snap, m, deltas)
	result := d.tracker.Streams()[0]
	d.progress.Incomplete, d.progress.State, d.progress.Floor = result.Incomplete, result.State, result.Floor
}

// End wakes the readers of the tick's progress. It must be called once, also after a failure. They then find nothing known of the stream.
func (d *DeferredTick) End() {
	if d != nil {
		close(d.progress.known)
	}
}
