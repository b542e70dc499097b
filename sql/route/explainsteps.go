package route

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/duck"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// explainedRun is one query of an explained statement, compiled with counters.
type explainedRun struct {
	route   *Route
	choice  choice
	plan    plan.Node // with the leaves of other executors
	program *exec.Prepared
	profile *exec.Profile
}

// observe compiles a query with counters. A statement that starts again after a conflict is shown with its last attempt.
func (e *Explanation) observe(part plan.Statement, r *Route, c choice, rows *Rows) (_ *exec.Prepared, err error) {
	run := &explainedRun{route: r, choice: c, plan: r.optimized}
	if c.delegation != nil {
		run.plan = c.delegation.plan
	}
	run.program, run.profile, err = exec.PrepareProfiled(run.plan)
	e.runs[part], rows.profile = run, run.profile
	return run.program, err
}

// profiledSource counts what is read through it.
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

// step is an operator with its numbers, for both formats.
type step struct {
	*plan.Step
	inputs   []*step
	executor string
	// handover says that the executor differs from the parent's.
	handover bool
	fallback string
	index    string
	estimate int64
	// counted is false without ANALYZE, and inside a part that another executor has run.
	counted bool
	// out are the counts after the step's filter, own those of its Node.
	out, own exec.Counts
}

// steps describes a run.
func (e *Explanation) steps(run *explainedRun) *step {
	d := plan.Display{Indexes: indexes(run.program), Split: run.profile.Split}
	d.Replace = func(n plan.Node) plan.Node {
		if leaf, ok := n.(*exec.Delegated); ok {
			return cmp.Or(run.profile.Actual(leaf).Fallback, leaf.Node)
		}
		return nil
	}
	var used func(*plan.Step)
	used = func(s *plan.Step) {
		if scan, ok := s.Node.(*plan.Scan); ok {
			d.Indexes[scan] = cmp.Or(run.profile.Actual(scan).Index, d.Indexes[scan])
		}
		for _, child := range s.Children {
			used(child)
		}
	}
	used(plan.Describe(run.plan, d))
	return e.annotate(run, plan.Describe(run.plan, d), d.Indexes, rowExecutor)
}

func (e *Explanation) annotate(run *explainedRun, s *plan.Step, by map[*plan.Scan]string, executor string) *step {
	out := &step{Step: s, executor: executor, counted: e.options.Analyze && executor == rowExecutor}
	if s.Modify != nil {
		if out.counted = false; e.runs[s.Modify] != nil {
			out.inputs = []*step{e.steps(e.runs[s.Modify])}
		}
		return out
	}
	top := s.Node
	if s.Filter != nil {
		top = s.Filter
	}
	out.out, out.own = run.profile.Actual(top), run.profile.Actual(s.Node)
	out.estimate = int64(math.Round(min(max(1, e.frame.planRows(run, top)), 1e18)))
	if scan, ok := s.Node.(*plan.Scan); ok {
		out.index = by[scan]
	}
	for _, n := range s.Replaces {
		switch c, other := run.profile.Actual(n), n.(*exec.Delegated).Executor; {
		case c.Declined != nil:
			out.fallback = reasonOf(c.Declined)
		case other != "" && (c.Loops > 0 || out.own.Requests == 0): // a join may read the leaf's table by key instead
			out.executor, out.handover = other, true
			out.out.Rows, out.out.Loops, out.out.Startup, out.out.Total = c.Rows, c.Loops, c.Startup, c.Total
		}
	}
	for _, child := range s.Children {
		out.inputs = append(out.inputs, e.annotate(run, child, by, out.executor))
	}
	return out
}

// reasonOf returns why the analytical engine has declined a part.
func reasonOf(declined error) string {
	if e, ok := errors.AsType[*errs.Error](declined); ok {
		return strings.TrimPrefix(e.Message, (&duck.Unsupported{}).Error())
	}
	return declined.Error()
}

// perLoop is an average over the loops, as PostgreSQL reports rows.
func (s *step) perLoop(n int64) int64 { return (n + s.out.Loops/2) / max(1, s.out.Loops) }

func (s *step) timePerLoop(d time.Duration) float64 {
	return milliseconds(d / time.Duration(max(1, s.out.Loops)))
}

// counters are the numbers that only some steps have.
func (s *step) counters() (list object) {
	_, scans := s.Node.(*plan.Scan)
	if scans && s.executor == analyticalEngine && s.own.Offered > 0 {
		list.add("Rows Read", s.own.Offered)
	}
	if !s.counted || s.handover {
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
	if s.own.Lookups {
		out.Title = "Nested Loop" + strings.TrimPrefix(out.Title, "Hash")
		out.Title = strings.Replace(out.Title, "Loop Join", "Loop", 1)
	}
	if e.options.Costs && s.Node != nil {
		out.Title += fmt.Sprintf("  (rows=%d)", s.estimate)
	}
	switch {
	case !s.counted:
	case s.out.Loops == 0:
		out.Title += " (never executed)"
	case e.options.Timing:
		out.Title += fmt.Sprintf(" (actual time=%.3f..%.3f rows=%d loops=%d)", s.timePerLoop(s.out.Startup), s.timePerLoop(s.out.Total), s.perLoop(s.out.Rows), s.out.Loops)
	default:
		out.Title += fmt.Sprintf(" (actual rows=%d loops=%d)", s.perLoop(s.out.Rows), s.out.Loops)
	}
	out.Details, out.Children = s.details(), nil
	if s.own.Presorted {
		out.Add("Sort Method", "index order")
	}
	if s.handover {
		out.Add("Executor", s.executor)
	}
	if s.fallback != "" {
		out.Add("Fallback", s.fallback)
	}
	for _, c := range s.counters() {
		if n := c.value.(int64); n > 0 || c.name == "Rows Read" && s.out.Loops > 0 {
			out.Add(c.name, strconv.FormatInt(n, 10))
		}
	}
	for _, in := range s.inputs {
		out.Children = append(out.Children, e.text(in))
	}
	return &out
}

// details are those of the plan, but a join that has read by key has built no hash table.
func (s *step) details() (list []plan.Detail) {
	for _, d := range s.Details {
		if d.Name == "Hash Cond" && s.own.Lookups {
			d.Name = "Join Cond"
		}
		list = append(list, d)
	}
	return list
}
