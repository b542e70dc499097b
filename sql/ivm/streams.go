package ivm

import (
	"cmp"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// Stored events do not tell when they were written, or which transactions are open, and a watermark depends on both. So a StreamTracker
// follows the progress of each stream with a watermark, whether or not a view reads it, and an empty circuit begins with a copy of that
// progress.

// StreamProgress has the event times that the partitions of a stream have reached, and the stream's open Kafka transactions. They are encoded in
// State, as docs/internals/format/circuit.md describes.
type StreamProgress struct {
	Stream delta.RelationID `json:"stream"`
	// Incomplete says that the stream may have events which State does not reflect, such as those from before it had a watermark.
	Incomplete bool   `json:"incomplete,omitempty"`
	State      []byte `json:"state"`
	// Floor is the watermark that the stream had when its watermark delay was last raised, or nil. A watermark never falls, so in the views that
	// existed then it stays at Floor until the stream's event time minus the new delay passes it.
	Floor *int64 `json:"floor,omitempty"`

	// ready, unless it is nil, is closed once the fields after Stream are set: see deferredticks.go.
	ready chan struct{}
}

// await blocks until a background tracker, if there is one, has filled in p, and returns p.
func (p *StreamProgress) await() *StreamProgress {
	if p.ready != nil {
		<-p.ready
	}
	return p
}

// Streams has the progress of all streams with a watermark, in the order of their ids. It is immutable.
type Streams []*StreamProgress

func (list Streams) find(id delta.RelationID) (int, bool) {
	return slices.BinarySearchFunc(list, id, func(p *StreamProgress, id delta.RelationID) int { return cmp.Compare(p.Stream, id) })
}

// decode returns the progress of a stream. For a stream that the list lacks, the progress is empty and incomplete.
func (list Streams) decode(id delta.RelationID) (known streamState, incomplete bool) {
	i, found := list.find(id)
	if !found || decodeWords(list[i].await().State, known.fields) != nil {
		return noState, true
	}
	return known, list[i].Incomplete
}

// floorOf returns the StreamProgress.Floor of a stream, or op.Before.
func (list Streams) floorOf(id delta.RelationID) int64 {
	if i, found := list.find(id); found && list[i].await().Floor != nil {
		return *list[i].Floor
	}
	return op.Before
}

// StreamTracker follows the event times of all streams that have a watermark, tick by tick, and returns them as Streams. The result does not depend
// on how the log is divided into ticks.
type StreamTracker struct {
	catalog *catalog.Snapshot
	now     int64
	streams map[delta.RelationID]*trackedStream
	// changed has the streams that have changed since the field last was computed, which caches the result of the method Streams.
	changed []*trackedStream
	last    Streams
	// deferred has the streams that Defer has handed to background trackers.
	deferred map[delta.RelationID]deferredStream
	// onlyStream is the one stream that a background tracker follows. It is 0 in the main tracker.
	onlyStream delta.RelationID
}

type trackedStream struct {
	*eventStream
	incomplete, isChanged bool
}

// NewStreamTracker returns a tracker that continues after a tick with the catalog snap and the time now. saved is the result of Streams for
// that tick, or nil.
func NewStreamTracker(snap *catalog.Snapshot, now time.Time, saved Streams) *StreamTracker {
	t := &StreamTracker{now: now.UnixMicro(), deferred: map[delta.RelationID]deferredStream{}}
	t.applyCatalog(snap, t.now)
	for id, s := range t.streams {
		s.streamState, s.incomplete = saved.decode(id)
		s.floor = saved.floorOf(id)
	}
	return t
}

// applyCatalog updates the tracked streams and their options from a catalog.
func (t *StreamTracker) applyCatalog(snap *catalog.Snapshot, now int64) {
	if snap == t.catalog {
		return
	}
	before := t.streams
	t.streams, t.changed, t.last = map[delta.RelationID]*trackedStream{}, nil, nil
	for _, rel := range snap.Timed() {
		if rel.Kind != catalog.Stream || t.onlyStream != 0 && rel.ID != t.onlyStream {
			continue
		}
		if l, isDeferred := t.deferred[rel.ID]; isDeferred {
			t.last = append(t.last, l.progress)
			continue
		}
		if _, ok := plan.Watermark(rel); !ok || rulesOf(rel).isLegacy() {
			continue
		}
		s := before[rel.ID]
		if s == nil || s.column != rel.EventTime() {
			mayHaveEvents := t.catalog == nil || t.catalog.Version(rel.ID) != 0 // The stream may have existed before this catalog.
			s = &trackedStream{eventStream: newEventStream(rel, rel.EventTime()), incomplete: mayHaveEvents}
		}
		// The events that have set the times may be gone, so a view that begins now takes its times from the stored events.
		if s.relation != nil && s.relation.RestatedAt != rel.RestatedAt {
			s.forgetAfter(op.Before)
		}
		// A watermark never falls, so when the delay is raised, the watermark under the old delay becomes the stream's floor.
		if delay, _ := plan.Watermark(rel); delay.Microseconds() > s.delay {
			// s.reached, the event time to which the stream has advanced, is reset first. A checkpoint does not store it, so a floor that depended
			// on it would differ after a restart.
			s.reached = op.Before
			s.floor = max(s.floor, s.watermarkFor(s.reachedAt(now)))
		}
		maxFuture := s.rules.maxFuture
		s.updateRules(snap, now, false)
		if s.rules.maxFuture != maxFuture {
			s.forgetAfter(s.maxPlausibleTime(now))
		}
		t.streams[rel.ID] = s
		t.changed = append(t.changed, s)
		s.isChanged = true
		// This entry is a placeholder, which the method Streams fills in because the stream is marked as changed.
		t.last = append(t.last, &StreamProgress{Stream: rel.ID})
	}
	slices.SortFunc(t.last, func(a, b *StreamProgress) int { return cmp.Compare(a.Stream, b.Stream) })
	t.catalog = snap
}

// forgetAfter discards the stream's recorded event times that are later than plausible, the bound that a changed max_future sets.
func (s *trackedStream) forgetAfter(plausible int64) {
	forget := func(time *int64) {
		if *time > plausible {
			*time = op.Before
		}
	}
	forget(&s.floor)
	forget(&s.silentTime)
	forget(&s.overall.newest)
	for i := range s.partitions {
		forget(&s.partitions[i].newest)
	}
	for i := range s.samples {
		forget(&s.samples[i].newest)
	}
	for i := range s.openTxns {
		forget(&s.openTxns[i].newest)
	}
	s.incomplete = true
}

// markChanged records that a stream is about to change, and returns the stream. It returns nil if the tracker does not follow it.
func (t *StreamTracker) markChanged(id delta.RelationID) *trackedStream {
	s := t.streams[id]
	if s != nil && !s.isChanged {
		t.changed, s.isChanged = append(t.changed, s), true
	}
	return s
}

// TakePart reads the event times in one part of an append that is too large for memory. deltas is a result of PartDeltas. The caller calls Take
// after the last part.
func (t *StreamTracker) TakePart(snap *catalog.Snapshot, now time.Time, stream delta.RelationID, deltas map[delta.RelationID]delta.Delta) {
	t.applyCatalog(snap, now.UnixMicro())
	s, rows := t.markChanged(stream), deltas[stream]
	if s == nil {
		return
	}
	for _, a := range partAppends(stream, now, deltas) {
		s.read(a, rows)
	}
	// The rows that no Append describes count for all partitions. The next part is a new delta, so the row index starts again.
	s.read(Append{Partition: AllPartitions, End: rows.Len(), Time: now}, rows)
	s.rowsObserved = 0
}

// Take applies a tick.
func (t *StreamTracker) Take(snap *catalog.Snapshot, m *Moment, deltas map[delta.RelationID]delta.Delta) {
	now := m.Now.UnixMicro()
	t.applyCatalog(snap, now)
	if m.EndsOutage {
		previous := max(t.now, m.Previous.UnixMicro())
		for id, s := range t.streams {
			t.markChanged(id).advance(previous)
			s.discountOutage(previous, now)
		}
	}
	t.now = now
	var uncommitted []*trackedStream
	for _, a := range m.Appends {
		if s := t.markChanged(a.Relation); s != nil {
			s.read(a, deltas[s.id])
			uncommitted = append(uncommitted, s)
		}
		// The appends of one atomic write take effect together, after the last of them.
		if a.More {
			continue
		}
		for _, s := range slices.Compact(uncommitted) {
			s.commit(a.Time.UnixMicro())
		}
		uncommitted = uncommitted[:0]
	}
	for id := range deltas { // This reads the rows that m.Appends does not describe.
		t.TakePart(snap, m.Now, id, deltas)
	}
	for _, s := range t.changed {
		s.commit(now)
		s.recent = s.recent[:0]
	}
}

// read applies the transaction event in a, if it has one, and reads the event times of the rows up to a.End that have not been read yet.
func (s *trackedStream) read(a Append, rows delta.Delta) {
	if a.Txn != 0 {
		s.noteTxn(a)
	}
	if end := min(a.End, rows.Len()); end > s.rowsObserved {
		s.advance(a.Time.UnixMicro())
		s.rows = rows
		// The tracker counts no late rows, so it passes op.Before, which precedes all times, as the watermark.
		s.observeAppend(a, op.Before)
		s.rows, s.rowsObserved = delta.Delta{}, end
	}
}

// KeepTxns forgets the open Kafka transactions of each partition for which keep returns false. It is for partitions that this shard does not
// hold, because the tracker will never see their transactions end.
func (t *StreamTracker) KeepTxns(keep func(stream *catalog.Relation, partition int32) bool) {
	for id, s := range t.streams {
		t.markChanged(id).openTxns = slices.DeleteFunc(s.openTxns, func(txn openTxn) bool { return !keep(s.relation, int32(txn.partition)) })
	}
}

// Streams returns the progress after the last tick.
func (t *StreamTracker) Streams() Streams {
	if len(t.changed) > 0 {
		t.last = slices.Clone(t.last)
	}
	for _, s := range t.changed {
		i, _ := t.last.find(s.id)
		t.last[i] = &StreamProgress{Stream: s.id, Incomplete: s.incomplete, State: encodeWords(s.streamState.fields)}
		s.isChanged = false
		if floor := s.floor; floor != op.Before {
			t.last[i].Floor = &floor
		}
	}
	t.changed = t.changed[:0]
	return t.last
}
