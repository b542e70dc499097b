package ivm

import (
	"context"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file compiles MATCH_RECOGNIZE in a final view (emit = 'on_window_close'). Rows are held until the watermark has passed them, and the
// matcher then continues its search over them in time order (sequence.go). A match is therefore emitted once, and never retracted.

// finalMatch compiles a MATCH_RECOGNIZE that searches rows only after the watermark has passed them, so that it never retracts a match. The
// operator keeps only the rows that the search still needs. read has the input columns that the pattern uses, and need has the output
// columns that the parent node uses.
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
	numbered, settings := n.Uses(n.NumberColumn()), c.timed.settings
	// A partition keeps three values between calls (its carry): Start, Covered and Matches of the search's exec.MatchProgress. They stay NULL
	// while all are zero, so that a partition without rows takes no memory.
	return c.sequence(machineSpec{
		label:         "match_recognize; " + describeNode(alone),
		waitsFor:      "a match within " + n.Within.String(),
		neighbours:    func() string { return describeMatches(n) },
		input:         n.Input,
		partitionBy:   n.PartitionBy,
		time:          n.OrderBy[0].Expr,
		order:         n.OrderBy[1:],
		read:          read,
		output:        n.Cols,
		need:          need,
		carryWidth:    3,
		early:         checkOfMatch(n), // This reports a failing row when it arrives, and not only after the watermark.
		eventLifetime: op.Never,
		run: func(ctx context.Context, p *partition) (err error) {
			progress := exec.MatchProgress{Start: int(p.carry[0].Int()), Covered: int(p.carry[1].Int()), Matches: p.carry[2].Int()}
			env := settings.Ctx()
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
