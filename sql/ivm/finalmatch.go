package ivm

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file compiles MATCH_RECOGNIZE in a final view (emit = 'on_window_close'). Rows are held until the watermark has passed them, and the
// matcher then continues its search over them in time order (sequence.go). A match is therefore emitted once, and never retracted.

// whyMatchRetracts returns the reason why a MATCH_RECOGNIZE may have to retract a match even after the watermark has passed it. It returns ""
// if there is no such reason.
func (d *deriver) whyMatchRetracts(n *plan.Match) string {
	switch in, time := d.propertiesOf(n.Input), n.OrderBy[0]; {
	case !in.appendOnly():
		return in.retractReason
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
			return uniqueBy(append(key, n.ClassifierColumn()+i))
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
			// Each measure may come from another row, so it is a separate event time.
			if time, ok := times.columns[columnOf(read.Value)]; ok && columnOf(read.Value) < n.ClassifierColumn() {
				base := timeBase{frontier: times.frontierAt(time), loose: times.bases[time.base].loose}
				times.add(n.ClassifierColumn()+i, measure.Type(), base, time.isUnbucketed)
			}
		}
	}
	return times
}

// finalMatch compiles a MATCH_RECOGNIZE that searches rows only after the watermark has passed them, so that it never retracts a match. The
// operator keeps only the rows that the search still needs.
func (c *compiler) finalMatch(n *plan.Match, read, need map[int]bool) (*nodeOutput, error) {
	matcher, err := exec.NewMatcher(n)
	if err != nil {
		return nil, err
	}
	suspects, err := newMatchFaultFinder(n)
	if err != nil {
		return nil, err
	}
	// The operator's description must cover only the pattern, so a placeholder replaces the plan below it.
	alone := n.WithInputs([]plan.Node{&plan.Values{Output: plan.Output{Cols: n.Input.Columns()}}})
	numbered, zone := n.Uses(n.NumberColumn()), cmp.Or(c.timed.zone, time.UTC)
	// A partition keeps three values between calls (its carry): Start, Covered and Matches of the search's exec.MatchProgress. They stay NULL
	// while all are zero, so that a partition without rows takes no memory.
	return c.sequence(machineSpec{
		label:         "match_recognize; " + describeNode(alone),
		waitsFor:      "a match within " + n.Within.String(),
		input:         n.Input,
		partitionBy:   n.PartitionBy,
		time:          n.OrderBy[0].Expr,
		order:         n.OrderBy[1:],
		read:          read,
		output:        n.Cols,
		need:          need,
		carryWidth:    3,
		early:         checkOfMatch(n),
		eventLifetime: op.Never,
		run: func(ctx context.Context, p *partition) (err error) {
			progress := exec.MatchProgress{Start: int(p.carry[0].Int()), Covered: int(p.carry[1].Int()), Matches: p.carry[2].Int()}
			env := expr.InZone(zone)
			// p.Drop is the number of leading rows that the search has finished, and p.Wake is the watermark after which it must be called again.
			p.Drop, p.Wake, err = matcher.Continue(ctx, env, p.rows, &progress, p.watermark, p.emit)
			// After a data error, the rows that the search has finished are dropped, one row is reported as a fault, and the search goes on.
			for p.canSkipRow(err) {
				p.dropFirst(p.Drop)
				suspects.skipFailure(env, p, &progress, err)
				p.Drop, p.Wake, err = matcher.Continue(ctx, env, p.rows, &progress, p.watermark, p.emit)
			}
			if err != nil {
				return stopOnRunaway(err)
			}
			// The count of matches is kept only if the query reads MATCH_NUMBER().
			if !numbered {
				progress.Matches = 0
			}
			clear(p.carry)
			if progress != (exec.MatchProgress{}) {
				copy(p.carry, row.Row{row.NewInt(int64(progress.Start)), row.NewInt(int64(progress.Covered)), row.NewInt(progress.Matches)})
			}
			return nil
		},
	})
}
