package route

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file implements EXPLAIN. Besides the plan, it shows which executor runs the query and why, which state the query reads, and the
// circuits (dataflows of operators) that maintain its materialized views.

// The names of the executors.
const (
	rowExecutor      = "row executor"
	analyticalEngine = "analytical engine"
)

// Explanation describes how a statement would run, or with ANALYZE how it has run.
type Explanation struct {
	frame   *Frame
	options ExplainOptions
	st      plan.Statement
	// runs has the queries of the explained statement. The key nil has the main query, and each data-modifying WITH statement is the key of
	// its own query.
	runs map[plan.Statement]*explainedRun
	// These fields are sections of the output. The field reads says which snapshot the query reads, parts shows the sub-plans that run in
	// DuckDB or on the shards, and views shows the circuits of the materialized views.
	reads     string
	parts     []string
	views     []viewCircuit
	shardWork []shardWork
	// Outcome is set by the caller after the statement has run.
	Outcome Outcome
}

// ExplainOptions are the options of EXPLAIN. Without Analyze and Costs, the text shows the plan and no numbers.
type ExplainOptions struct{ Analyze, Costs, Timing, Summary bool }

// Outcome is the result of a statement that EXPLAIN ANALYZE has run.
type Outcome struct {
	Tag string
	// Rows is the number of rows that the statement returned.
	Rows                int64
	Planning, Execution time.Duration
}

type viewCircuit struct {
	name  string
	lines []string
}

// Explain plans a statement and returns its Explanation. With the option Analyze, the caller then runs the statement in the same frame, and
// the Explanation collects the row counts and times of its queries.
func (s *Frame) Explain(st plan.Statement, args []row.Value, o ExplainOptions) (*Explanation, error) {
	e := &Explanation{frame: s, options: o, st: st, runs: map[plan.Statement]*explainedRun{}}
	if o.Analyze {
		s.analysis = e
	}
	query := queryOf(st)
	if query == nil {
		return e, nil
	}
	r, err := Prepare(s.session.Context(), query)
	if err == nil {
		r, err = s.Plan(s.session.Context(), r, args)
	}
	if err != nil {
		return nil, err
	}
	c, err := s.choose(r, args)
	if err != nil {
		return nil, err
	}
	e.reads, e.views = s.describeReads(r, c), s.describeCircuits(r)
	if c.distributed {
		// The plan is split only to show its parts. It does not run, so an empty source is enough.
		g := s.split(r, args, &source{frame: s})
		c.delegation = g.delegation
		for i, part := range g.shardParts {
			e.parts = append(append(e.parts, fmt.Sprintf("Part %d, in %s:", i+1, shardsOf(part))), indent(lines(plan.Format(part.Shown(), nil)))...)
		}
	}
	if !c.analytic && c.delegation != nil {
		for _, part := range c.delegation.parts {
			e.parts = append(append(e.parts, "In the analytical engine:"), indent(lines(plan.Format(part, nil)))...)
		}
	}
	// This call registers the plan as e.runs[nil], from which the output is built. The compiled program is not needed.
	_, err = e.prepareProfiled(s.session.Context(), nil, r, c, args, &Rows{})
	return e, err
}

// AddView adds the description of a materialized view's circuit.
func (e *Explanation) AddView(name, circuit string) {
	e.views = append(e.views, viewCircuit{name, lines(circuit)})
}

// queryOf returns the query that finds the rows of a statement, or nil.
func queryOf(st plan.Statement) plan.Node {
	var with []*plan.Binding
	switch st := st.(type) {
	case *plan.Select:
		return st.Query
	case *plan.Insert:
		with = st.With
	case *plan.Update:
		with = st.With
	case *plan.Delete:
		with = st.With
	case *plan.Merge:
		with = st.With
	default:
		return nil
	}
	if len(with) > 0 {
		return &plan.With{Bindings: with, Body: st.(plan.Modification).Input()}
	}
	return st.(plan.Modification).Input()
}

// Text returns the lines of EXPLAIN's default format.
func (e *Explanation) Text() (out []string) {
	run := e.runs[nil]
	m, modifies := e.st.(plan.Modification)
	switch {
	case run == nil:
		out = []string{"Utility: " + e.st.Tag()}
	// This is a utility statement that has run a query, such as CREATE TABLE AS.
	case queryOf(e.st) == nil:
		out = append([]string{"Utility: " + e.st.Tag()}, indent(e.planLines(run))...)
	case modifies:
		out = append([]string{"Route: " + routeName(run.choice) + ", then one append to the log", modifyTitle(m)}, indent(e.planLines(run))...)
	default:
		out = append([]string{"Route: " + routeName(run.choice) + " (" + run.choice.reason + ")", "Reads: " + e.reads}, e.planLines(run)...)
	}
	out = append(out, e.parts...)
	for _, v := range e.views {
		out = append(append(out, "Materialized view "+v.name+":"), indent(v.lines)...)
	}
	if !e.options.Analyze {
		return out
	}
	for _, w := range e.sortedShardWork() {
		line := fmt.Sprintf("Execution of part %d in shard %v by %s (%s)", w.part, w.Shard, cmp.Or(w.Address, "this node"), w.Executor)
		if !w.hidden {
			line += fmt.Sprintf(": %d rows read, %d rows sent", w.Read, w.Sent)
		}
		out = append(out, line)
	}
	if e.options.Summary {
		out = append(out, fmt.Sprintf("Planning Time: %.3f ms", milliseconds(e.Outcome.Planning)),
			fmt.Sprintf("Execution Time: %.3f ms", milliseconds(e.Outcome.Execution)),
			fmt.Sprintf("Execution: %s, %.3f ms", e.Outcome.Tag, milliseconds(e.Outcome.Execution)))
	}
	return out
}

func (e *Explanation) planLines(run *explainedRun) []string {
	if e.options.Analyze || e.options.Costs {
		return lines(e.text(e.steps(run)).String())
	}
	if run.choice.analytic {
		return lines(plan.Format(run.route.optimized, nil))
	}
	chosen := run.route.program.Plan()
	return lines(plan.Format(chosen.Root, chosen.IndexNames()))
}

func operation(st plan.Statement) string { return st.Tag()[:1] + strings.ToLower(st.Tag()[1:]) }

func modifyTitle(m plan.Modification) string { return operation(m) + " on " + m.Target().Name }

func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

func shardsOf(part *dist.Part) string {
	switch {
	case part.Partitions == nil:
		return "every shard"
	case len(part.Partitions) == 1:
		return fmt.Sprintf("the shard of partition %d", part.Partitions[0])
	}
	return fmt.Sprintf("the shards of partitions %v", part.Partitions)
}

// shardWork is what one shard has done for a sub-plan of a distributed query. part is that sub-plan's number in the output.
type shardWork struct {
	part int
	dist.Share
	// hidden is set under row security: the counts include rows that the role may not see, so they are removed.
	hidden bool
}

func (s *Frame) noteShardWork(part int, done dist.Share, secured bool) {
	if secured {
		done.Read, done.Sent = 0, 0
	}
	for _, warning := range done.Warnings {
		s.session.Warn(codes.Warning, "%s (shard %v)", warning, done.Shard)
	}
	if s.analysis != nil {
		s.analysis.shardWork = append(s.analysis.shardWork, shardWork{part, done, secured})
	}
}

func (e *Explanation) sortedShardWork() []shardWork {
	slices.SortStableFunc(e.shardWork, func(a, b shardWork) int { return cmp.Compare(a.part, b.part) })
	return e.shardWork
}

func routeName(c choice) string {
	if c.distributed {
		return "shards and row executor"
	}
	if c.analytic {
		return analyticalEngine
	}
	if c.delegation != nil {
		return "analytical engine and row executor"
	}
	return rowExecutor
}

// describeReads says which state the query would read.
func (s *Frame) describeReads(r *Route, c choice) string {
	switch {
	case c.distributed && s.txVersion == nil:
		return fmt.Sprintf("one shared cut at or after %v, in every shard", s.minReadPosition(r.readsViews))
	case s.txVersion != nil:
		return fmt.Sprintf("the transaction's version at %v", s.txVersion.Value.At)
	case r.readsViews:
		return fmt.Sprintf("one version at or after %v, this session's position", s.seen)
	case r.readsColumnStore || c.delegation != nil:
		return fmt.Sprintf("one version at or after %v, the durable end", s.o.Log.End())
	}
	return "the newest applied rows"
}

// describeCircuits describes how the views that a query reads are maintained.
func (s *Frame) describeCircuits(r *Route) (list []viewCircuit) {
	for _, rel := range r.relations {
		if rel.Kind != catalog.MaterializedView {
			continue
		}
		for i, part := range s.o.Catalog.Current().PartsOf(rel) {
			if text, ok := s.o.Circuits.Explain(part.ID); ok {
				list = append(list, viewCircuit{fmt.Sprintf("%s, part %d in this shard", rel.Name, i+1), lines(text)})
			}
		}
		if text, ok := s.o.Circuits.Explain(rel.ID); ok {
			list = append(list, viewCircuit{rel.Name, lines(text)})
		}
	}
	return list
}

func lines(text string) []string { return strings.Split(strings.TrimRight(text, "\n"), "\n") }

func indent(lines []string) []string {
	out := make([]string, len(lines))
	for i, l := range lines {
		out[i] = "  " + l
	}
	return out
}
