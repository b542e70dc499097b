package ivm

import (
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/ivm/vector"
	"github.com/miracledb/miracledb/sql/plan"
)

// A final view (emit = 'on_window_close') computes a session or a pattern match only after the watermark has passed its events, and never
// changes an emitted row. If an expression failed on an event only then, the row would lack that event for ever, even after the query is
// corrected. So this file also computes such expressions when the event arrives, and makes it fail there. In a view that awaits
// corrections, the event then holds the watermark back until the query is corrected (failedevents.go).

// earlyCheck has the expressions that are evaluated when a row arrives at an operator that waits for the watermark, so that an error shows
// at once. A row fails if an expression in the field computed fails on it, unless a condition in the field exemptions is true for it.
type earlyCheck struct{ computed, exemptions []expr.Expr }

// noteSessionChecks finds the expressions that an aggregate or window function computes for each event of the session windows below it. It
// records them, so that they are also computed when the event arrives, before its session closes.
func (c *compiler) noteSessionChecks(n plan.Node) {
	computed := argumentsOf(n)
	// The loop descends to the node that forms the sessions, and rewrites the expressions in terms of each node's input.
	for c.derived.watermarkSemantics && len(computed) > 0 && !plan.HasSubquery(n) {
		n = n.Inputs()[0]
		switch n := n.(type) {
		case *plan.Sort:
		case *plan.Filter:
			for i, e := range computed {
				computed[i] = nullUnless(n.Cond, e)
			}
		case *plan.Project:
			for i, e := range computed {
				computed[i] = plan.Substitute(e, func(c *expr.Column) expr.Expr { return n.Exprs[c.Index] })
			}
			computed = slices.DeleteFunc(computed, func(e expr.Expr) bool { return subtractSize(maxCheckSize, e) < 0 })
		case *plan.Window:
			// An expression that reads a result of this node cannot be computed when the event arrives.
			computed = slices.DeleteFunc(computed, func(e expr.Expr) bool { return plan.ReadsFrom(len(n.Input.Columns()), []expr.Expr{e}) })
			if c.derived.closesSessions(n) {
				c.sessionChecks[n.Input] = append(c.sessionChecks[n.Input], slices.DeleteFunc(computed, isLeaf)...)
			}
			// The descent continues only through window functions whose partitions each lie within one session.
			if !c.derived.propertiesOf(n).bySession {
				return
			}
		default:
			return
		}
	}
}

// maxCheckSize bounds the number of nodes in an expression that is evaluated early only to detect errors. Substituting a projection into
// the expression may double that number, so nested projections could make it grow exponentially.
const maxCheckSize = 2000

// subtractSize returns budget minus the number of nodes in e. It stops counting once the result is negative.
func subtractSize(budget int, e expr.Expr) int {
	budget--
	for _, child := range expr.Children(e) {
		if budget >= 0 {
			budget = subtractSize(budget, child)
		}
	}
	return budget
}

func isLeaf(e expr.Expr) bool { return len(expr.Children(e)) == 0 }

// argumentsOf returns the expressions that an Aggregate or Window node evaluates for each input row: its keys and its functions' arguments.
func argumentsOf(n plan.Node) (list []expr.Expr) {
	switch n := n.(type) {
	case *plan.Aggregate:
		list = slices.Clone(n.Groups)
		for _, call := range n.Calls {
			// The constant is a dummy argument, so that the FILTER condition is evaluated even for a call such as count(*).
			for _, e := range append([]expr.Expr{expr.Bigint(0)}, call.Args...) {
				list = append(list, nullUnless(call.Filter, e))
			}
		}
	case *plan.Window:
		list = slices.Concat(n.Calls[0].PartitionBy, orderExprs(n.Calls[0].OrderBy), windowArguments(n.Calls))
	}
	return list
}

// checkOfMatch returns the check that a MATCH_RECOGNIZE can make when a row arrives. The check is empty unless every DEFINE condition reads
// only the current row. It evaluates the condition of the pattern's first variable, because the search is certain to evaluate that condition
// for each row that satisfies no other variable's condition.
func checkOfMatch(n *plan.Match) (check earlyCheck) {
	first := slices.IndexFunc(n.Steps, func(s plan.PatternStep) bool { return s.Kind != plan.StepEnter })
	// There is no check unless the pattern must begin with one variable. A variable without a DEFINE condition accepts every row.
	if first < 0 || n.Steps[first].Kind != plan.StepRow || slices.Contains(n.Define, nil) {
		return check
	}
	for variable, cond := range n.Define {
		isLocal := true
		// Each column of the condition is a row reference, such as a.price, which is replaced by its expression over the input row.
		// isLocal stays true if all references read the row that is being tested.
		cond = plan.Substitute(cond, func(c *expr.Column) expr.Expr {
			r := n.Reads[c.Index-n.ReadColumn(0)]
			readsOtherRow := r.Aggregate != nil || r.First || r.Offset != 0 || r.Shift != 0
			if readsOtherRow || !slices.Contains(n.Sets[r.Set], variable) {
				isLocal = false
				return c
			}
			return r.Value
		})
		switch {
		// The columns from ClassifierColumn on, such as CLASSIFIER() and MATCH_NUMBER(), are known only during the search.
		case !isLocal || plan.ReadsFrom(n.ClassifierColumn(), []expr.Expr{cond}):
			return earlyCheck{}
		case variable == n.Steps[first].Variable:
			check.computed = append(check.computed, cond)
		default:
			check.exemptions = append(check.exemptions, cond)
		}
	}
	return check
}

// checkEarly adds an operator over s that evaluates the expressions of check as each row arrives, and passes on the rows that do not fail.
// time is the index of the event-time column in s, and watermark is the watermark for which the rows will then wait.
func (c *compiler) checkEarly(s *nodeOutput, check earlyCheck, time int, watermark *op.Watermark) (_ *nodeOutput, err error) {
	if len(check.computed) == 0 || !s.appendOnly || !c.derived.watermarkSemantics {
		return s, nil
	}
	checker := &earlyChecker{time: time, watermark: watermark}
	var computed []expr.Expr
	for _, e := range check.computed {
		computed = append(computed, &expr.IsNull{Arg: s.remap(e)}) // Only an error matters, so the value is reduced to a Boolean.
	}
	if checker.computed, err = c.compileExprs(computed, make([]string, len(computed)), s); err != nil {
		return nil, err
	}
	for _, e := range check.exemptions {
		excuse, err := c.compileExprs([]expr.Expr{s.remap(e)}, []string{"cond"}, s)
		if err != nil {
			return nil, err
		}
		checker.exemptions = append(checker.exemptions, excuse)
	}
	out := *s
	out.wire = c.addFallible(&op.Filter{Keep: checker.keep}, "check "+describeAll(slices.Concat(computed, check.exemptions)), s.naming, s.wire)
	return &out, nil
}

// earlyChecker is a compiled earlyCheck.
type earlyChecker struct {
	computed   *vector.Program
	exemptions []*vector.Program
	time       int
	watermark  *op.Watermark
}

// keep is an op.Predicate that accepts every row. Its only purpose is to return the error of a row on which the checked expressions fail.
func (e *earlyChecker) keep(rec arrow.Record) (*array.Boolean, error) {
	if err := e.check(rec, 0, rec.NumRows()); err != nil {
		return nil, err
	}
	all := slices.Repeat([]byte{0xff}, int(rec.NumRows()+7)/8) // Arrow has one bit for each row.
	return array.NewBoolean(int(rec.NumRows()), memory.NewBufferBytes(all), nil, 0), nil
}

// check returns the error of the first row in [from, to) that fails and is not exempt. It finds that row by bisection.
func (e *earlyChecker) check(rec arrow.Record, from, to int64) error {
	part := rec.NewSlice(from, to)
	defer part.Release()
	result, err := e.computed.Eval(part)
	switch {
	case err == nil:
		result.Release()
		return nil
	// An error that no row's data has caused, such as a lack of memory, is returned at once.
	case processors.DataError(err) == nil:
		return err
	case to-from > 1:
		if err := e.check(rec, from, (from+to)/2); err != nil {
			return err
		}
		return e.check(rec, (from+to)/2, to)
	case to == from || e.isExempt(part):
		return nil
	}
	return err
}

// isExempt takes a record with a single row. It reports whether an error on that row must be ignored, because the query might never evaluate the
// failing expression. That is so if the row is late, has no event time, or satisfies a condition in e.exemptions.
func (e *earlyChecker) isExempt(one arrow.Record) bool {
	time := op.TimeAt(one.Column(e.time), 0)
	if isLate := time < e.watermark.Old; isLate || time == op.Never {
		return true
	}
	return slices.ContainsFunc(e.exemptions, func(exemption *vector.Program) bool {
		holds, err := exemption.Where(one)
		if err != nil {
			return false
		}
		defer holds.Release()
		return holds.IsValid(0) && holds.Value(0)
	})
}
