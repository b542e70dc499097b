package ivm

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// A row pattern (MATCH_RECOGNIZE) computes a condition only for the rows that its search reaches, so few rows can be checked in advance.
// But the search makes the same attempts to match, with the same errors, however the rows are divided into steps. So the failing row is
// identified after an error, among the rows that the failed attempt has read.

// matchFaultFinder finds the input row that has caused an error while MATCH_RECOGNIZE tried to match its pattern.
type matchFaultFinder struct {
	// checks are the parts of the conditions and measures that read a single row, as functions of that row.
	checks []expr.Evaluator
	// ahead is how many rows beyond a match the pattern may read with NEXT().
	ahead int
}

func newMatchFaultFinder(n *plan.Match) (*matchFaultFinder, error) {
	s := &matchFaultFinder{}
	var parts []expr.Expr
	for _, read := range n.Reads {
		s.ahead = max(s.ahead, read.Shift)
		if read.Aggregate == nil {
			parts = append(parts, read.Value)
			continue
		}
		for _, e := range read.Exprs() {
			parts = append(parts, nullUnless(read.Aggregate.Filter, e))
		}
	}
	for _, e := range slices.Concat(n.Define, n.Measures) {
		if e != nil {
			parts = appendRowParts(parts, n, e)
		}
	}
	for _, e := range parts {
		// CLASSIFIER() and MATCH_NUMBER() follow the input's columns, and cannot be computed from an input row.
		if plan.ReadsFrom(n.ClassifierColumn(), []expr.Expr{e}) {
			continue
		}
		check, err := expr.Compile(e)
		if err != nil {
			return nil, err
		}
		s.checks = append(s.checks, check)
	}
	return s, nil
}

// appendRowParts appends the largest subexpressions of e that read only one row, rewritten to refer to the columns of the pattern's input.
func appendRowParts(parts []expr.Expr, n *plan.Match, e expr.Expr) []expr.Expr {
	readOf := func(c *expr.Column) *plan.PatternRead { return &n.Reads[c.Index-n.ReadColumn(0)] }
	var first *plan.PatternRead
	several := false
	plan.EachColumn(e, func(c *expr.Column) {
		r := readOf(c)
		if first == nil {
			first = r
		}
		several = several || r.Aggregate != nil || !readsSameRow(r, first)
	})
	if first != nil && !several {
		return append(parts, plan.Substitute(e, func(c *expr.Column) expr.Expr { return readOf(c).Value }))
	}
	for _, child := range expr.Children(e) {
		if child != nil {
			parts = appendRowParts(parts, n, child)
		}
	}
	return parts
}

func readsSameRow(a, b *plan.PatternRead) bool {
	return a.Set == b.Set && a.Final == b.Final && a.First == b.First && a.Offset == b.Offset && a.Shift == b.Shift
}

// skipFailure lets the search continue after an attempt to match, which starts at row progress.Start, has failed with the error cause. If a
// single row reproduces that error, the row is removed and recorded as a fault. Otherwise the error depends on several rows, as in
// 1 / (b.x - a.x). The attempt then counts as no match, and the fault is recorded for its first row.
func (s *matchFaultFinder) skipFailure(env *expr.Ctx, p *partition, progress *exec.MatchProgress, cause error) {
	// The attempt has mapped the rows before end to pattern variables, and may have read s.ahead more rows with NEXT().
	end := progress.Start + progress.Mapped
	progress.Mapped = 0
	order := indexes(min(end+s.ahead, len(p.rows)))
	slices.Reverse(order[:end]) // The search goes backwards, because the last row that the attempt has read is the likeliest cause.
	found := slices.IndexFunc(order, func(i int) bool { return s.fails(env, p.rows[i], cause) })
	if found < 0 {
		p.reportFault(progress.Start, cause)
		progress.Start++
		return
	}
	i := order[found]
	p.reject(i, cause)
	// Start and Covered are indexes into p.rows, which have shifted by the removal.
	if i < progress.Start {
		progress.Start--
	}
	if i < progress.Covered {
		progress.Covered--
	}
}

func (s *matchFaultFinder) fails(env *expr.Ctx, r row.Row, cause error) bool {
	return slices.ContainsFunc(s.checks, func(check expr.Evaluator) bool {
		_, err := check(env, r)
		return err != nil && err.Error() == cause.Error()
	})
}
