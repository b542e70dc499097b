package maintain

import (
	"slices"

	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/server/runner/tick"
)

// A view that is behind catches up faster if it takes several ticks (batches of appends) in one step, but the step must fit into memory.
// Consecutive ticks are therefore collected into groups with a bounded number of records and bytes. The end of a group is a boundary, at
// which a step must end. Views whose rows depend on where their steps end need more boundaries, within a group: see endOrderedSteps.

// MergeLimit returns the number of records up to which appends may be merged into one tick. A single append is never
// split.
func (r *Views) MergeLimit() int64 { return r.o.Merging.Limit() }

// group describes consecutive ticks that a view may take in one step. Its size is bounded so that the step fits into memory.
type group struct {
	span           tick.Span
	records, bytes int64
}

func (g *group) hasRoomFor(o *options, next group) bool {
	return g.records+next.records <= o.Merging.Limit() && g.bytes+next.bytes <= o.QueueBytes()/2
}

// extend adds the ticks of next, if the applier could have merged their appends with those of g. It reports
// whether it has added them.
func (g *group) extend(o *options, next group) bool {
	if !g.hasRoomFor(o, next) || !g.span.Extend(next.span) {
		return false
	}
	g.records, g.bytes = g.records+next.records, g.bytes+next.bytes
	return true
}

// addToGroup adds a tick with size bytes to the current group, and makes the frame before it a boundary if steps must end there. The caller
// holds the mutex.
func (c *source) addToGroup(t *tick.Tick, size int64) {
	s, next := c.o.scheduler, group{t.Span, t.Records, size}
	entersCell := !t.CellEnd.Equal(c.time.cellEnd)
	c.time.cellEnd = t.CellEnd
	isReplayed := !c.o.ReplayEnd.Less(t.To)
	if isReplayed || !t.Span.IsMergeable || !c.group.hasRoomFor(c.o, next) {
		s.mu.newest.isProvisional = !s.endsGroup() && !entersCell
		s.endGroup()
		c.group = next
	} else if entersCell || !c.group.extend(c.o, next) {
		s.endOrderedSteps()
		c.group = group{next.span, c.group.records + next.records, c.group.bytes + next.bytes}
	}
}

// widenGroup lets the step that begins after a tick cover more ticks. It removes the forced ends of steps (boundaries) that exist only
// because a group of ticks was full. That is possible when the limit on merged records has grown while the ticks waited. The caller holds
// the mutex.
func (s *scheduler) widenGroup(after schedule.Tick) {
	i, _ := findFrame(s.mu.boundaries, after+1)
	for i+1 < len(s.mu.boundaries) && s.mu.boundaries[i].isProvisional {
		end, next := s.mu.boundaries[i], s.mu.boundaries[i+1]
		both := end.group
		isTarget := func(t *step) bool { return t.end == end }
		if !both.extend(s.o, next.group) {
			return
		}
		if slices.ContainsFunc(s.mu.running, isTarget) || !s.mu.plan.DropBoundary(end.number) {
			return
		}
		next.group = both
		s.mu.boundaries = slices.Delete(s.mu.boundaries, i, i+1)
	}
}
