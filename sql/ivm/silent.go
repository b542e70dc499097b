package ivm

import (
	"slices"

	"github.com/miracledb/miracledb/processors/op"
)

// A stream with an idle_timeout that has never had a record has no event time from which its watermark could advance. It infers one from the
// other streams that the same view reads, directly or through other views. All those streams are the view's sources.
//
// The views in between have already processed the whole tick. So that the inferred time depends only on the log, and not on where ticks end,
// each stream keeps a list, recent, of its progress before the last step and after each append of that step. In each element, newest is the
// stream's greatest event time, and activeAt is the log's time at which the stream was last active.
//
// inferredTimeAt checks whether an input may infer a time, and calls inferEventTime, which takes the greatest result of extrapolate among the
// sources. applyInferredTimes stores the result in eventStream.reached, the event time from which the input's watermark is computed.

// inferenceSources has what an eventStream needs to infer its event time from other streams, and to let others infer theirs.
type inferenceSources struct {
	// sources are the streams from which this input's watermark is computed, directly or through views. The list is empty unless the view
	// follows several relations.
	sources []*eventStream
	// recent has the stream's overall progress before the last step, and after each append of that step. An input that has never
	// had a record infers its event time from these values.
	recent []timeProgress
}

// findSources finds, for each input of the view, the streams from which its watermark is computed, directly or through other views. It is called
// before each step. running finds the Programs of those views, and is nil while this view is backfilled in the background.
func (c *watermarkTracker) findSources(running Running) {
	c.running, c.sources = running, c.sources[:0]
	for _, s := range c.streams {
		s.sources = s.sources[:0]
		if c.hasSeveralRelations {
			s.sources = s.appendSources(s.sources, running)
			c.sources = append(c.sources, s.sources...)
		}
	}
}

// appendSources appends the streams from which the watermark of an input is computed.
func (s *eventStream) appendSources(list []*eventStream, running Running) []*eventStream {
	if !s.isView {
		if slices.Contains(list, s) {
			return list
		}
		return append(list, s)
	}
	if view := s.findView(running); view != nil {
		for _, in := range view.streams {
			list = in.appendSources(list, running)
		}
	}
	return list
}

// hadNoRecords reports whether a stream has an idle_timeout, and had no record before its last step.
func (s *eventStream) hadNoRecords() bool {
	return s.rules.streamTimeout > 0 && len(s.recent) > 0 && s.recent[0].newest == op.Before && s.recent[0].activeAt != op.Before
}

// inferredTimeAt returns the event time that an input without any record takes from the view's other streams at the log's time now, or
// op.Before if it takes none. That applies only until one of the input's own streams gets a record, so now is capped at their first append.
func (s *eventStream) inferredTimeAt(now int64) int64 {
	isNotSilent := func(source *eventStream) bool { return !source.hadNoRecords() }
	if len(s.sources) == 0 || s.owner.isSharded || slices.ContainsFunc(s.sources, isNotSilent) {
		return op.Before
	}
	for _, source := range s.sources {
		// recent[0] is the progress before the last step, so recent[1] is the stream's first append.
		if len(source.recent) > 1 {
			now = min(now, source.recent[1].activeAt)
		}
	}
	return s.owner.inferEventTime(s, now)
}

// inferEventTime returns the event time that an input s without any record may assume at the log's time now. If s is a stream whose idle_timeout
// has run out, that is the latest event time among the view's streams. If s is a view, it is the watermark that this view would have if its
// own streams did the same.
func (c *watermarkTracker) inferEventTime(s *eventStream, now int64) int64 {
	if s.isView {
		return s.inputViewWatermark(c.running, func(view *watermarkTracker) []int64 {
			return view.computeFrontiers(func(in *eventStream) int64 { return in.watermarkFor(c.inferEventTime(in, now)) })
		})
	}
	reached := op.Before
	for _, other := range c.sources {
		if s.hadNoRecords() {
			reached = max(reached, other.extrapolate(s.recent[0].activeAt+s.rules.streamTimeout, now))
		}
	}
	return reached
}

// extrapolate returns the latest event time that the stream reaches between the log's times from and until. It assumes that after each append the
// event time advances as fast as the log's time. Appends exactly at until are ignored, because their order relative to the appends of other
// streams is unknown.
func (s *eventStream) extrapolate(from, until int64) int64 {
	reached := op.Before
	for i, p := range s.recent {
		end := until
		if i+1 < len(s.recent) {
			end = min(end, s.recent[i+1].activeAt)
		}
		if p.newest != op.Before && p.activeAt < end && from <= end {
			reached = max(reached, p.newest+end-p.activeAt)
		}
	}
	return reached
}

// applyInferredTimes advances each input that has never had a record to the event time that it infers from the view's other streams. It must run
// in every step, because the inference uses eventStream.recent, which the next step overwrites.
func (c *watermarkTracker) applyInferredTimes() {
	last := op.Before
	for _, source := range c.sources {
		last = max(last, source.overall.activeAt)
	}
	for _, s := range c.streams {
		s.reached = max(s.reached, s.inferredTimeAt(last))
	}
}
