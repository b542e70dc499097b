package route

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/duck"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/physical"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file builds the tree that both formats of EXPLAIN print: one step for each operator, with its estimate, its executor and, under
// ANALYZE, its counts. A fallback is the plan that the row executor has run for a part that the analytical engine declined.

// explainedRun is one query of an explained statement, compiled with counters.
type explainedRun struct {
	route    *Route
	choice   choice
	estimate func(plan.Node) float64
	// plans[0] is the row executor's plan, whose leaves may stand for sub-plans that DuckDB or the shards run. If DuckDB has declined a
	// sub-plan, the plan that the row executor ran in its place follows.
	plans   []*physical.Plan
	profile *exec.Profile
}

// prepareProfiled compiles a query with the counters of EXPLAIN ANALYZE, and registers it in e.runs. part is the data-modifying WITH
// statement that the query belongs to, or nil. If a statement restarts after a conflict, its last attempt replaces the earlier ones.
func (e *Explanation) prepareProfiled(ctx context.Context, part plan.Statement, r *Route, c choice, args []row.Value, rows *Rows) (program *exec.Prepared, err error) {
	env := &plannerEnvironment{frame: e.frame, ctx: ctx, route: r, args: args}
	run := &explainedRun{route: r, choice: c, estimate: physical.Estimator(env), plans: []*physical.Plan{r.program.Plan()}}
	if c.delegation != nil {
		run.plans[0] = physical.Choose(c.delegation.plan, env)
	}
	program, run.profile, err = exec.PrepareProfiled(run.plans[0], env)
	e.runs[part], rows.profile = run, run.profile
	return program, err
}

// plannedStep returns the physical planner's data for the operator n. The planner has none for an operator that DuckDB or a shard runs, so
// the result then has only an estimated row count.
func (run *explainedRun) plannedStep(n plan.Node) physical.Step {
	for _, p := range run.plans {
		if s := p.Step(n); s.Rows > 0 {
			return s
		}
	}
	return physical.Step{Rows: run.estimate(n)}
}

// profiledSource wraps the row executor's source, and counts the rows that are read from it for EXPLAIN ANALYZE.
type profiledSource struct {
	*source
	profile *exec.Profile
}

func (s profiledSource) Get(ctx context.Context, rel *catalog.Relation, key []row.Value, want []int, lock plan.LockStrength) (row.Row, bool, error) {
	return s.profile.Get(rel, func() (row.Row, bool, error) { return s.source.Get(ctx, rel, key, want, lock) })
}

func (s profiledSource) Scan(ctx context.Context, q *exec.ScanRequest) (exec.Iterator, error) {
	return s.profile.Scan(q, func() (exec.Iterator, error) { return s.source.Scan(ctx, q) })
}

// step is one operator in the output of EXPLAIN, with its estimate and actual counts. The text and JSON formats both print a tree of steps.
type step struct {
	*plan.Step
	inputs   []*step
	executor string
	// switchesExecutor says that the executor differs from the parent's.
	switchesExecutor bool
	fallback         string
	index            string
	estimate         int64
	// hasCounts says that the step's actual row counts and times are shown. They are not shown without ANALYZE, inside a sub-plan that
	// DuckDB or a shard has run, or where they would reveal rows that row security hides.
	hasCounts bool
	// seesHiddenRows says that the step runs before the row security policies filter its rows, so it also processes rows that the role may
	// not see.
	seesHiddenRows bool
	// The field own has the counts of the step's operator. The field out has the counts after the step's filter, if any, has been applied.
	out, own exec.Counts
}

// steps returns the tree of steps for one query. In place of a delegated leaf, it shows the leaf's sub-plan, or the plan that the row
// executor ran because DuckDB declined.
func (e *Explanation) steps(run *explainedRun) *step {
	d := plan.Display{Indexes: run.plans[0].IndexNames(), Split: run.profile.Split}
	d.Replace = func(n plan.Node) plan.Node {
		leaf, ok := n.(*exec.Delegated)
		if !ok {
			return nil
		}
		fallback := run.profile.Actual(leaf).Fallback
		if fallback == nil {
			return leaf.Node
		}
		run.plans = append(run.plans, fallback)
		maps.Copy(d.Indexes, fallback.IndexNames())
		return fallback.Root
	}
	return e.annotate(run, plan.Describe(run.plans[0].Root, d), d, rowExecutor)
}

// otherMethod is for an adaptive join, which may switch at run time from index lookups to a hash table. The plan shows only one of the two
// methods. If the other method has run too, otherMethod returns the join's right input under that method. Otherwise it returns nil.
func otherMethod(run *explainedRun, n plan.Node, d plan.Display) *plan.Step {
	a := run.plannedStep(n).Adaptive
	if a == nil {
		return nil
	}
	other, name := a.Hash, "Hash table for the later rows"
	if n == plan.Node(a.Hash) {
		other, name = a.Lookups, "Lookups for the first rows"
	}
	if run.profile.Actual(other.Right).Loops == 0 {
		return nil
	}
	s := plan.Describe(other.Right, d)
	s.Subplan = name
	return s
}

// annotate adds estimates, actual counts and executors to the step s and its inputs. The argument executor is that of the parent step. If s
// is shown in place of delegated leaves (s.Replaces), their executor and counts apply to it.
func (e *Explanation) annotate(run *explainedRun, s *plan.Step, d plan.Display, executor string) *step {
	out := &step{Step: s, executor: executor, hasCounts: e.options.Analyze && executor == rowExecutor}
	// The step is a data-modifying WITH statement. Its query was profiled separately, and becomes its only input.
	if s.Modify != nil {
		out.hasCounts = false
		if e.runs[s.Modify] != nil {
			out.inputs = []*step{e.steps(e.runs[s.Modify])}
		}
		return out
	}
	// A step may combine an operator with the filter above it. The rows that leave the step are then those of the filter.
	top := s.Node
	if s.Filter != nil {
		top = s.Filter
	}
	out.out, out.own = run.profile.Actual(top), run.profile.Actual(s.Node)
	out.estimate = int64(math.Round(min(max(1, run.plannedStep(top).Rows), 1e18)))
	if scan, ok := s.Node.(*plan.Scan); ok {
		out.index = d.Indexes[scan]
	}
	for _, n := range s.Replaces {
		// A leaf names no executor if it only supplies the transaction's own rows. The step then keeps the executor of its parent.
		switch c, other := run.profile.Actual(n), n.(*exec.Delegated).Executor; {
		case c.Declined != nil:
			out.fallback = reasonOf(c.Declined)
		case other != "":
			out.executor, out.switchesExecutor = other, true
			out.out.Rows, out.out.Loops, out.out.Startup, out.out.Total = c.Rows, c.Loops, c.Startup, c.Total
		}
	}
	if _, joins := s.Node.(*plan.Join); joins && out.hasCounts {
		if other := otherMethod(run, s.Node, d); other != nil {
			s.Children = append(s.Children, other)
		}
	}
	for _, child := range s.Children {
		out.inputs = append(out.inputs, e.annotate(run, child, d, out.executor))
	}
	if _, isSecured := s.Node.(*plan.Secured); isSecured {
		out.hideCountsOfInputs()
	}
	return out
}

// hideCountsOfInputs hides the actual counts of all steps below s, which applies row security policies. Those counts would reveal whether a
// hidden row has some value.
func (s *step) hideCountsOfInputs() {
	for _, in := range s.inputs {
		in.hasCounts, in.seesHiddenRows = false, true
		in.hideCountsOfInputs()
	}
}

// reasonOf returns why the analytical engine has declined a part.
func reasonOf(declined error) string {
	if e, ok := errors.AsType[*errs.Error](declined); ok {
		return strings.TrimPrefix(e.Message, (&duck.Unsupported{}).Error())
	}
	return declined.Error()
}

// perLoop returns n divided by the number of times that the step has run, rounded, which is how PostgreSQL reports row counts.
func (s *step) perLoop(n int64) int64 { return (n + s.out.Loops/2) / max(1, s.out.Loops) }

func (s *step) timePerLoop(d time.Duration) float64 {
	return milliseconds(d / time.Duration(max(1, s.out.Loops)))
}

// counters returns the EXPLAIN ANALYZE counts that only some kinds of steps have, such as "Rows Read" and "Rows Removed by Filter".
func (s *step) counters() (list jsonObject) {
	_, scans := s.Node.(*plan.Scan)
	if scans && s.executor == analyticalEngine && s.own.Offered > 0 {
		list.add("Rows Read", s.own.Offered)
	}
	if !s.hasCounts || s.switchesExecutor || s.seesHiddenRows {
		return list
	}
	for _, d := range s.Details {
		switch d.Name {
		case "Filter":
			list.add("Rows Removed by Filter", s.perLoop(s.out.Removed))
		case "Join Filter":
			list.add("Rows Removed by Join Filter", s.perLoop(s.own.Removed))
		}
	}
	if scans {
		list.add("Rows Read", s.own.Read)
	}
	if s.index != "" {
		list.add("Index Searches", s.own.Requests)
	}
	return list
}

// text writes the numbers of the steps into their titles and details.
func (e *Explanation) text(s *step) *plan.Step {
	out := *s.Step
	if e.options.Costs && s.Node != nil {
		out.Title += fmt.Sprintf("  (rows=%d)", s.estimate)
	}
	switch {
	case !s.hasCounts:
	case s.out.Loops == 0:
		out.Title += " (never executed)"
	case e.options.Timing:
		out.Title += fmt.Sprintf(" (actual time=%.3f..%.3f rows=%d loops=%d)", s.timePerLoop(s.out.Startup), s.timePerLoop(s.out.Total), s.perLoop(s.out.Rows), s.out.Loops)
	default:
		out.Title += fmt.Sprintf(" (actual rows=%d loops=%d)", s.perLoop(s.out.Rows), s.out.Loops)
	}
	out.Details, out.Children = slices.Clone(s.Details), nil
	if s.switchesExecutor {
		out.Add("Executor", s.executor)
	}
	if s.fallback != "" {
		out.Add("Fallback", s.fallback)
	}
	for _, c := range s.counters() {
		showsZero := c.name == "Rows Read" && s.out.Loops > 0
		if n := c.value.(int64); n > 0 || showsZero {
			out.Add(c.name, strconv.FormatInt(n, 10))
		}
	}
	for _, in := range s.inputs {
		out.Children = append(out.Children, e.text(in))
	}
	return &out
}
