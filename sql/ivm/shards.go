package ivm

import (
	"slices"
	"time"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// A view over a sharded stream runs in every shard, but a shard sees only its own partitions, and the watermark depends on all of them. So
// each shard reports its event times (SeenTimes). The writer, which is the node that writes the log, merges the reports as if one node had
// all partitions (Announce), and announces the result at a shared cut: a Position at which all nodes end a tick. Every shard applies the
// announcement there (applyAnnouncements), so all close the same windows. The rest of this file is for splitting a shard into several.

// Announcement tells every shard which event time a sharded stream has reached in all shards together. It applies to one view.
type Announcement struct {
	View    delta.RelationID `json:"view"`
	Stream  delta.RelationID `json:"stream"`
	Reached int64            `json:"reached"`
}

// SeenTimes returns this shard's report for Announce: the newest event time of each partition of the view's streams, and when it was seen,
// as of the log's time now. It also has the count of late rows, and the watermarks that the view passes on.
func (p *Program) SeenTimes(now time.Time) (seen version.Closing) {
	if p.timed.watermarks == nil {
		return seen
	}
	c := p.timed.watermarks
	seen.Late, seen.Watermarks = c.lateRows, map[int]int64{}
	values := c.computeFrontiers(func(in *eventStream) int64 { return in.watermark.New })
	for _, e := range c.exported {
		seen.Watermarks[e.column] = values[e.frontier.index]
	}
	for _, s := range c.streams {
		// An input that is a view has no partitions to report.
		if s.isView {
			continue
		}
		// Whole and each element of Partitions are pairs of the newest event time and the log's time of the last activity.
		t := version.EventTime{Stream: s.id, Reached: s.reached, Whole: [2]int64{s.overall.newest, s.overall.activeAt}}
		// Settled is the event time that silent partitions count as having reached.
		t.Settled, _ = s.silentTimeAt(now.UnixMicro())
		for _, partition := range s.partitions {
			t.Partitions = append(t.Partitions, [2]int64{partition.newest, partition.activeAt})
		}
		for _, txn := range s.openTxns { // An open transaction keeps its partition and the stream from counting as silent.
			if !s.countsForAllPartitions(int32(txn.partition)) && now.UnixMicro() < txn.activeAt+maxTxnHold {
				t.Whole[1] = max(t.Whole[1], txn.activeAt+maxTxnHold)
				t.Partitions[txn.partition] = [2]int64{min(t.Partitions[txn.partition][0], txn.newest), txn.activeAt + maxTxnHold}
			}
		}
		seen.Times = append(seen.Times, t)
	}
	return seen
}

// clockStep limits the announcements for an idle stream, whose event time advances continuously with the clock. An advance is announced only
// once it is at least this long.
const clockStep = int64(time.Second / time.Microsecond)

// Announce merges the reports of all shards for a view (SeenTimes), and computes the event time that each stream has reached at the log's time
// given by at. It returns an Announcement for each stream whose time is ahead of what some shard has applied. An idle stream must be ahead by
// at least clockStep. A partition for which isAwaited is true does not count as silent. The result waits is true if the passing of time alone
// may bring more announcements.
func Announce(view delta.RelationID, seen []version.EventTime, snap *catalog.Snapshot, at time.Time,
	isAwaited func(stream *catalog.Relation, partition int32) bool) (list []Announcement, waits bool) {
	c, lowest := mergeReports(seen, snap)
	now := at.UnixMicro()
	for _, s := range c.streams {
		for index := range int32(s.relation.Partitions) {
			if isAwaited(s.relation, index) {
				s.markActive(index, now)
			}
		}
	}
	// inferEventTime reads c.sources, and the field recent of each source, which has only the merged progress here.
	c.sources = c.streams
	for _, s := range c.streams {
		// A stream that has never had a record infers its event time from the view's other streams (silent.go).
		reached := max(s.reachedAt(now), c.inferEventTime(s, now))
		// A time beyond the newest event comes from the idle timeout, and is announced only in steps of at least clockStep.
		if reached > lowest[s] && (reached <= s.overall.newest || reached-clockStep >= lowest[s]) {
			list = append(list, Announcement{view, s.id, reached})
		}
		waits = waits || reached < s.overall.newest || s.rules.streamTimeout > 0
	}
	return list, waits
}

// mergeReports returns a tracker with one eventStream for each stream in the reports of all shards. lowest has the least event time that any
// shard has applied for each.
func mergeReports(seen []version.EventTime, snap *catalog.Snapshot) (c *watermarkTracker, lowest map[*eventStream]int64) {
	c, lowest = newWatermarkTracker(expr.Settings{}), map[*eventStream]int64{}
	for _, t := range seen {
		rel, ok := snap.ByID(t.Stream)
		if !ok {
			continue
		}
		s := c.addStream(rel, rel.EventTime())
		if reached, known := lowest[s]; !known || t.Reached < reached {
			lowest[s] = t.Reached
		}
		s.silentTime, s.overall = max(s.silentTime, t.Settled), s.overall.merge(t.Whole)
		for i, partition := range t.Partitions {
			if i == len(s.partitions) {
				s.partitions = append(s.partitions, noProgress)
			}
			s.partitions[i] = s.partitions[i].merge(partition)
		}
		s.recent = []timeProgress{s.overall}
	}
	return c, lowest
}

// Hold says that the watermark of a stream stands at an event time, although the stream has newer events.
type Hold struct {
	Stream  delta.RelationID
	Reached int64
	version.Warning
}

// FindHolds returns what keeps the watermarks of a sharded view back at the log's time now, by the reports of all shards. earlier is the
// previous result for the view. A hold that has lasted since then keeps its alarm.
func FindHolds(seen []version.EventTime, snap *catalog.Snapshot, at time.Time, earlier []Hold) (holds []Hold) {
	c, lowest := mergeReports(seen, snap)
	now := at.UnixMicro()
	for _, s := range c.streams {
		s.reached, s.lateness.since = max(lowest[s], s.reachedAt(now)), now
		for _, w := range s.warnOfHold(now) {
			if i := slices.IndexFunc(earlier, func(h Hold) bool { return h.Stream == s.id && h.Reached == s.reached }); i >= 0 {
				w.Alarm = earlier[i].Alarm
			}
			holds = append(holds, Hold{s.id, s.reached, w})
		}
	}
	return holds
}

// markActive marks a partition, and so the stream, as active at the log's time now, which restarts their idle timeouts.
func (s *eventStream) markActive(partition int32, now int64) {
	s.overall.activeAt = now
	s.recent = []timeProgress{s.overall}
	if !s.countsForAllPartitions(partition) {
		s.partition(partition).activeAt = now
	}
}

func (p timeProgress) merge(other [2]int64) timeProgress {
	return timeProgress{max(p.newest, other[0]), max(p.activeAt, other[1])}
}

// hasAnnouncement reports whether a tick has an announcement for the view.
func (c *watermarkTracker) hasAnnouncement(m *Moment) bool {
	return slices.ContainsFunc(m.Announcements, func(a Announcement) bool { return a.View == c.view })
}

// applyAnnouncements applies the announcements of a tick, after its rows.
func (c *watermarkTracker) applyAnnouncements(m *Moment) {
	for _, a := range m.Announcements {
		for _, s := range c.streams {
			if a.View == c.view && a.Stream == s.id {
				s.reached = max(s.reached, a.Reached)
			}
		}
	}
}

// TakeWatermarks gives a view, before its Fill, the watermarks of another Program of the same definition.
func (p *Program) TakeWatermarks(from *Program) {
	for i := 0; p.timed.watermarks != nil && from.timed.watermarks != nil && i < len(p.timed.watermarks.streams); i++ {
		s := p.timed.watermarks.streams[i]
		for _, old := range from.timed.watermarks.streams {
			if old.id == s.id && old.column == s.column {
				s.reached = old.reached
			}
		}
	}
}

// ForgetLate resets the count of late rows. When a shard is divided, all new shards inherit its count, and only one of them must keep it.
func (p *Program) ForgetLate() {
	if c := p.timed.watermarks; c != nil {
		c.lateRows = 0
	}
}

// Restrict makes the view emit only the rows for which the function own returns true. After a shard is split, each new shard inherits the state
// of the whole old shard, and uses Restrict to leave out the keys that belong to the other new shards.
func (p *Program) Restrict(own func(rows arrow.Record, i int) bool) { p.timed.ownsRow = own }

// filterOwned takes ownership of a batch of the view's rows, and returns the rows that Restrict accepts.
func (t *timedCircuit) filterOwned(b processors.Batch) processors.Batch {
	if t.ownsRow == nil {
		return b
	}
	defer b.Release()
	return op.Where(b, func(i int) bool { return t.ownsRow(b.Rows, i) })
}

// HoldsHidden reports whether the view's state may still have time buckets that its retention has removed from the result. Their rows may
// yet be retracted.
func (p *Program) HoldsHidden() bool {
	return p.timed.tier != nil && p.timed.tier.forgottenBefore < p.timed.tier.horizon
}
