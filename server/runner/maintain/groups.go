package maintain

import (
	"maps"
	"slices"
	"time"

	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/server/runner/tick"
)

// A view that is behind catches up faster if it takes several ticks (batches of appends) in one step, but the step must fit into memory.
// addToGroup therefore collects consecutive ticks into groups with a bounded number of records and bytes. The end of a group is a boundary,
// at which a step must end. There are three exceptions:
//
//   - A boundary inside a group keeps the order of two ticks, such as an event and a later change of the table that it looks up. Only the
//     views whose rows depend on that order end a step there. findOrderFree finds the others.
//   - A slow view with little input of its own may pass the boundary. findUnconcernedTasks finds the tasks of such views.
//   - The limit on records (Options.Merging) changes over time. A boundary that exists only because of a limit is provisional, and widenGroup
//     removes it if the two groups fit into one step later.

// passedShare limits how much input a slow view may accumulate when it is exempt from ending a step with the other views. The limit is
// 1/passedShare of the records that one step may merge, so that the view's step does not become much larger than usual.
const passedShare = 4

// MergeLimit returns the number of records up to which appends may be merged into one tick. A single append is never
// split.
func (r *Views) MergeLimit() int64 { return r.o.Merging.Limit() }

// group describes consecutive ticks that a view may take in one step. Its size is bounded so that the step fits into memory.
type group struct {
	// span describes the ticks since the last boundary.
	span           tick.Span
	records, bytes int64
}

// hasRoom reports whether the ticks of next can be added to g within the limits on records and bytes.
func (g *group) hasRoom(o *options, next group) bool {
	return g.records+next.records <= o.Merging.Limit() && g.bytes+next.bytes <= o.QueueBytes()/2
}

// extend adds the ticks of next to g, and reports whether it has done so. It refuses if the combined group would exceed the limits on
// records and bytes, or if the appends of the two groups must not be merged into one step.
func (g *group) extend(o *options, next group) bool {
	if !g.hasRoom(o, next) || !g.span.Extend(next.span) {
		return false
	}
	g.records, g.bytes = g.records+next.records, g.bytes+next.bytes
	return true
}

// addToGroup adds the tick t, whose changes take size bytes, to the current group of ticks that one step may merge. If t cannot join that
// group, it starts a new group, and the tick before t becomes a boundary at which steps must end. The caller holds the mutex.
func (c *source) addToGroup(t *tick.Tick, size int64) {
	s, next := c.o.scheduler, group{t.Span, t.Records, size}
	// Retention divides time into intervals (cells), and rows expire alike in a replay only if no step spans two of them: see Tick.CellStart.
	entersCell := t.CellStart != c.time.cellStart
	c.time.cellStart = t.CellStart
	isReplayed := !c.o.ReplayEnd.Less(t.To)
	switch {
	// A tick of the replay at startup, like a tick that is not mergeable, never joins the group before it.
	case isReplayed || !t.Span.IsMergeable:
		s.endGroup()
	case !entersCell && c.group.extend(c.o, next):
		return
	// The tick fits into the group, but some view must not take it in one step with the tick before it.
	case !entersCell && c.group.hasRoom(c.o, next) && !s.endsGroup():
		s.endGroup()
		s.mu.newest.orderFree = s.findOrderFree()
		next.records += c.group.records
		next.bytes += c.group.bytes
	// The tick does not fit into the group. Unless it enters a new cell, widenGroup may remove this boundary again when the limits have grown.
	case !s.endsGroup():
		s.endGroup()
		s.mu.newest.isProvisional = !entersCell
		s.mu.newest.exemptTasks = s.findUnconcernedTasks(s.isSlowNow)
	}
	c.group = next
}

// isSlowNow reports whether the task is a backfill, or its last or running step has been slow.
func (s *scheduler) isSlowNow(k *task) bool {
	return k.isBackfill() || k.wasSlow || slices.Contains(s.mu.running, &k.step) && time.Since(k.step.began) > 2*quickTimeSlice
}

// findUnconcernedTasks returns the tasks that need not end a step at the newest tick, although other tasks must. They are among the tasks
// for which isCandidate returns true, and the tasks that read those. Their rows must not depend on where their steps end, and they must
// have had little input since the last tick at which they had to end a step. The caller holds the mutex.
func (s *scheduler) findUnconcernedTasks(isCandidate func(*task) bool) []*task {
	// previous is the end of the previous group.
	var previous frame
	for _, f := range slices.Backward(s.mu.boundaries) {
		if f != s.mu.newest && f.orderFree == nil {
			previous = *f
			break
		}
	}
	// counted is the cache of countInput. passing has the tasks that may skip the boundary, with the input rows that each has accumulated.
	counted, passing := map[*task]int64{}, map[*task]int64{}
	for k := range s.eachAwake {
		isCurrent := s.mu.byID[k.id] == k || slices.Contains(s.mu.backfills, k)
		if _, passes := passing[k]; passes || !isCandidate(k) || !isCurrent {
			continue
		}
		withReaders := taskSet{}
		if !s.addWithReaders(withReaders, k) {
			continue
		}
		// A slow view and the views that read it skip the boundary together, and only if none of them has accumulated too much input.
		rows, most := map[*task]int64{}, int64(0)
		for member := range withReaders {
			rows[member] = s.countInput(member, previous.number, counted)
			if slices.Contains(previous.exemptTasks, member) {
				rows[member] += member.passedRows
			}
			most = max(most, rows[member])
		}
		if most <= s.o.Merging.SafeLimit()/passedShare {
			maps.Copy(passing, rows)
		}
	}
	for k, rows := range passing {
		k.passedRows = rows
	}
	return slices.Collect(maps.Keys(passing))
}

// countInput estimates how many input rows the task k has in the ticks after the given one. An input view that is behind has yet to emit
// its rows, so that view's own input counts as an estimate of them. counted caches the results by task.
func (s *scheduler) countInput(k *task, after schedule.Tick, counted map[*task]int64) int64 {
	if rows, ok := counted[k]; ok {
		return rows
	}
	ticks := schedule.Step[*task]{Task: k.scheduled, From: after, To: s.mu.plan.Newest()}
	var direct, indirect int64
	for in := range s.mu.plan.InputsOf(ticks) {
		direct += int64(s.o.Changes.CountRows(in.Relation, ticks.From, ticks.To))
		if in.Producer != nil && in.Producer.Awake() {
			indirect = max(indirect, s.countInput(in.Producer.Value, after, counted))
		}
	}
	counted[k] = max(direct, indirect)
	return counted[k]
}

// widenGroup lets the step that begins after the given tick cover more ticks. It removes those forced step ends (boundaries) that exist
// only because a group of ticks had reached its size limit. That is possible if the limit has grown while the ticks waited. The caller
// holds the mutex.
func (s *scheduler) widenGroup(after schedule.Tick) {
	i, _ := findFrame(s.mu.boundaries, after+1)
	for i+1 < len(s.mu.boundaries) && s.mu.boundaries[i].isProvisional {
		end, next := s.mu.boundaries[i], s.mu.boundaries[i+1]
		both := end.group
		isTarget := func(t *step) bool { return t.end == end }
		// If next.orderFree is set, its group goes on after it, and the size of that group is not known here.
		if next.orderFree != nil || !both.extend(s.o, next.group) {
			return
		}
		if slices.ContainsFunc(s.mu.running, isTarget) || !s.mu.plan.DropBoundary(end.number) {
			return
		}
		next.group = both
		s.mu.boundaries = slices.Delete(s.mu.boundaries, i, i+1)
	}
}
