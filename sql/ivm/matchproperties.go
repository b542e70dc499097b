package ivm

import (
	"cmp"
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file derives the properties of a MATCH_RECOGNIZE: whether it may retract a match, its unique keys, and the output columns that have a
// watermark. Two layouts of columns are involved, and both begin with the input's columns:
//
//   - In the node's output, the measures follow.
//   - A measure is an expression over a working row. There, CLASSIFIER() and MATCH_NUMBER() follow, and then the value of each row reference
//     such as LAST(a.price), which are listed in n.Reads.

// whyMatchRetracts returns the reason why a MATCH_RECOGNIZE may have to retract a match even after the watermark has passed it. It returns ""
// if there is no such reason.
func (d *deriver) whyMatchRetracts(n *plan.Match) string {
	switch in, time := d.propertiesOf(n.Input), n.OrderBy[0]; {
	case !in.appendOnly():
		return in.retractReason
	// The pattern must be ordered by a time that only late events can fall behind (hasStrictFrontier).
	case time.Desc || !in.hasStrictFrontier(n.Input, time.Expr):
		return "a MATCH_RECOGNIZE that is not ordered by event time"
	case n.HasStep(plan.StepEnd):
		return "a row pattern with $"
	}
	return ""
}

func (d *deriver) closesMatches(n *plan.Match) bool {
	return d.mayAwaitWatermark() && d.whyMatchRetracts(n) == ""
}

// match derives the properties of a MATCH_RECOGNIZE, and warns if its state can grow without bound. in.growsWith is the stream with which the
// input keeps growing, or nil.
func (d *deriver) match(n *plan.Match) properties {
	in := d.propertiesOf(n.Input)
	p := properties{awaitedWatermark: in.awaitedWatermark, growsWith: in.growsWith, uniqueness: uniquenessOfMatches(n, in)}
	if !d.closesMatches(n) {
		p.retractReason = cmp.Or(d.whyMatchRetracts(n), "MATCH_RECOGNIZE")
		if in.growsWith != nil && !d.final && d.whyMatchRetracts(n) == "" {
			d.warn("MATCH_RECOGNIZE keeps rows of stream %q for ever: the watermark frees them in a view WITH (emit = 'on_window_close')", in.growsWith.Name)
		} else {
			d.warnOfRows("MATCH_RECOGNIZE", in.growsWith)
		}
		return p
	}
	p.awaitedWatermark, p.delaysAllEvents, p.eventTimes = true, true, eventTimesOfMatches(n, in)
	if in.growsWith != nil && n.Within == 0 && repeatsWithoutBound(n) {
		d.warn("an undecided match may keep any number of rows of stream %q: add WITHIN to its pattern", in.growsWith.Name)
	}
	return p
}

// repeatsWithoutBound reports whether the compiled pattern has a backward jump, which is a loop such as that of A+ or A*.
func repeatsWithoutBound(n *plan.Match) bool {
	for i, step := range n.Steps {
		if step.Kind == plan.StepJump && step.To < i {
			return true
		}
	}
	return false
}

// measureColumn returns the output column of the i-th measure.
func measureColumn(n *plan.Match, i int) int { return len(n.Input.Columns()) + i }

// plainRead returns the row reference, such as LAST(a.price), that a measure consists of, or nil if the measure computes more than that.
func plainRead(n *plan.Match, measure expr.Expr) *plan.PatternRead {
	if column := columnOf(measure); column >= n.ReadColumn(0) {
		return &n.Reads[column-n.ReadColumn(0)]
	}
	return nil
}

// uniquenessOfMatches returns the unique keys of a MATCH_RECOGNIZE. With ALL ROWS PER MATCH and no overlapping matches, the input's keys
// stay unique. With ONE ROW PER MATCH, the key is the PARTITION BY columns plus MATCH_NUMBER(), if that is a measure.
func uniquenessOfMatches(n *plan.Match, in *properties) uniqueness {
	if n.AllRows && n.Skip == plan.SkipPastLastRow {
		return in.uniqueness
	}
	var key []int
	for _, e := range n.PartitionBy {
		key = append(key, columnOf(e))
	}
	for i, measure := range n.Measures {
		if read := plainRead(n, measure); read != nil && columnOf(read.Value) == n.NumberColumn() && !n.AllRows && !slices.Contains(key, -1) {
			return uniqueBy(append(key, measureColumn(n, i)))
		}
	}
	return uniqueness{}
}

// eventTimesOfMatches returns the output columns of a MATCH_RECOGNIZE that have a watermark. With WITHIN, a match is decided before the
// watermark is that interval past any of its rows. Without WITHIN, or if the pattern reads rows after a match's end, the delay has no bound
// and no column has a watermark.
func eventTimesOfMatches(n *plan.Match, in *properties) eventTimes {
	if n.Within == 0 || slices.ContainsFunc(n.Reads, func(r plan.PatternRead) bool { return r.Shift > 0 }) {
		return eventTimes{}
	}
	times := in.releasedAt(n.Input, n.OrderBy[0].Expr, n.Within.Microseconds())
	for i, measure := range n.Measures {
		if read := plainRead(n, measure); read != nil && read.Shift == 0 && read.Aggregate == nil {
			column := columnOf(read.Value)
			// A measure that returns an event-time column of the input inherits that column's watermark. Each measure may come from another row,
			// so each gets a timeBase of its own.
			if time, ok := times.columns[column]; ok && column < len(n.Input.Columns()) {
				base := timeBase{frontier: times.frontierAt(time), loose: times.bases[time.base].loose}
				times.add(measureColumn(n, i), measure.Type(), base, time.isUnbucketed)
			}
		}
	}
	return times
}
