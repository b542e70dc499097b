package ivm

import (
	"time"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/processors/op"
)

// This file finds the event time from which an input of a new view starts, at the end of the view's backfill. The stored rows give only the
// newest event time, because they do not show when each partition was last active. The StreamTracker (streams.go) records that for every
// stream with a watermark. Its record is incomplete if the stream had events before the tracker began to follow it, and the stored rows
// then make up for that.

// backfillTimes has the event times that an eventStream keeps only during a backfill.
type backfillTimes struct {
	// futureTimes are event times that were too far in the future during a backfill, but may be plausible when the view's definition commits.
	futureTimes []int64
	// earliest is used during a backfill in time order (timedfill.go), which divides the stored rows into blocks. earliest[i] is the least
	// event time in block i and all later blocks.
	earliest []int64
}

// maxFutureTimes bounds the length of backfillTimes.futureTimes.
const maxFutureTimes = 1 << 16

// observeStored reads the event times of rows that a backfill supplies. None of those rows counts as late. It keeps the newest time that
// max_future allows in s.silentTime, where initProgress finds it.
func (s *eventStream) observeStored(times arrow.Array, now int64) {
	if s.isView {
		return
	}
	plausible := now + s.rules.maxFuture
	for i := range times.Len() {
		t := op.TimeAt(times, i)
		if t <= plausible {
			s.silentTime = max(s.silentTime, t)
			// A time that is at most an hour too far ahead is kept, because it may be plausible by the time that the backfill ends.
		} else if t <= plausible+time.Hour.Microseconds() && len(s.futureTimes) < maxFutureTimes {
			s.futureTimes = append(s.futureTimes, t)
		}
	}
}

// reachedAfterBackfill predicts the event time that the stream will have reached when its backfill ends with initProgress. It works on a
// copy, and does not change s.
func (s *eventStream) reachedAfterBackfill(streams Streams, now int64) int64 {
	begun := *s
	begun.isSharded, begun.recent = false, nil
	begun.initProgress(streams, now)
	return begun.minPartitionTime(now)
}

// initProgress ends a backfill, after observeStored has read all rows. It copies the progress of the stream's partitions from streams, the
// StreamTracker's record. The event time that older views have reached is not copied, so a new view waits for a partition whose rows are
// already late in those views.
func (s *eventStream) initProgress(streams Streams, now int64) {
	stored := s.silentTime
	for _, t := range s.futureTimes {
		if t <= now+s.rules.maxFuture {
			stored = max(stored, t)
		}
	}
	known, incomplete := streams.decode(s.id)
	// The record lacks the newest stored event. Silent partitions count as having reached that event's time.
	if incomplete && stored > known.overall.newest {
		known.overall.newest = stored
		// If the tracker has a record of several partitions, each gets one partition timeout in which to send older events.
		if _, isTracked := streams.find(s.id); isTracked && s.rules.partitions > 1 {
			known.samples = append(known.samples, timeProgress{stored, now})
		} else {
			known.silentTime = stored
		}
	}
	if s.readsLate && !s.isSharded && s.pinned == nil {
		s.floor = streams.floorOf(s.id)
	}
	known.overall.activeAt = now
	s.streamState = known
	s.futureTimes = nil
	s.reached = max(s.reached, s.announced)
	s.recent = append(s.recent[:0], s.overall)
}
