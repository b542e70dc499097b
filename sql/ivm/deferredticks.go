package ivm

import (
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/views/catalog"
)

// A StreamTracker (streams.go) follows the event time of each stream that has a watermark, and publishes it after each tick in a list, Streams.
// A stream falls behind the others while a large append is applied to it in the background. The StreamTracker then hands that stream to a
// separate tracker, which processes the stream's ticks in the background too. Meanwhile the stream's entry in Streams is a placeholder, and
// reading it blocks until the background tracker has filled it in.

// deferredStream is a stream that a separate StreamTracker follows in the background. progress is the stream's placeholder in Streams, which
// the stream's latest DeferredTick fills in.
type deferredStream struct {
	tracker  *StreamTracker
	progress *StreamProgress
}

// DeferredTick is a StreamTracker's work for one stream in one tick, which may run on another goroutine. The DeferredTicks of a stream must
// be processed in order. The methods of a nil DeferredTick do nothing.
type DeferredTick struct {
	deferredStream
	// previous is the log's time at the preceding tick, in Unix microseconds.
	previous int64
}

// Defer excludes a stream from this tracker's ticks until Reclaim, and returns the stream's part of the next tick for processing in the
// background. Until Reclaim, it must be called for every tick that has an Append or rows of the stream, has Moment.EndsOutage, or changes the
// catalog. It returns nil for a stream without a watermark.
func (t *StreamTracker) Defer(snap *catalog.Snapshot, now time.Time, stream delta.RelationID) *DeferredTick {
	t.applyCatalog(snap, now.UnixMicro()) // The tick may create the stream.
	i, isTracked := t.Streams().find(stream)
	if !isTracked {
		return nil
	}
	l, isDeferred := t.deferred[stream]
	if !isDeferred { // The stream's state moves to a tracker of its own.
		own := map[delta.RelationID]*trackedStream{stream: t.streams[stream]}
		l.tracker = &StreamTracker{catalog: t.catalog, onlyStream: stream, streams: own, last: Streams{t.last[i]}}
		delete(t.streams, stream)
	}
	l.progress = &StreamProgress{Stream: stream, ready: make(chan struct{})}
	t.deferred[stream] = l
	// t.last is the Streams that callers may still hold, so it is copied before the placeholder is entered.
	t.last = slices.Clone(t.last)
	t.last[i] = l.progress
	return &DeferredTick{l, t.now}
}

// Reclaim undoes Defer, so that this tracker follows the stream itself again. End must have been called on all the stream's DeferredTicks.
// Reclaim does nothing for a stream that is not deferred.
func (t *StreamTracker) Reclaim(stream delta.RelationID) {
	if l, isDeferred := t.deferred[stream]; isDeferred {
		t.streams[stream] = l.tracker.streams[stream]
		delete(t.deferred, stream)
	}
}

// TakePart reads the event times in one part of a large append: see StreamTracker.TakePart.
func (d *DeferredTick) TakePart(snap *catalog.Snapshot, m *Moment, deltas map[delta.RelationID]delta.Delta) {
	if d != nil {
		d.tracker.TakePart(snap, m.Now, d.progress.Stream, deltas)
	}
}

// Take applies the tick to the stream, and stores the resulting progress, which readers see after End.
func (d *DeferredTick) Take(snap *catalog.Snapshot, m *Moment, deltas map[delta.RelationID]delta.Delta) {
	if d == nil {
		return
	}
	d.tracker.now = d.previous
	d.tracker.Take(snap, m, deltas)
	result := d.tracker.Streams()[0]
	d.progress.Incomplete, d.progress.State, d.progress.Floor = result.Incomplete, result.State, result.Floor
}

// End unblocks the goroutines that wait for the stream's progress at this tick. It must be called exactly once, even after a failure. If
// Take has not run, they treat the stream's progress as unknown.
func (d *DeferredTick) End() {
	if d != nil {
		close(d.progress.ready)
	}
}
