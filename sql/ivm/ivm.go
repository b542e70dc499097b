package ivm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file has the package's entry point, Compile, with its Options and its result, the Program. Compile first tries to build a circuit of
// incremental operators (compileIncremental). If the plan has no such form, it builds a circuit that runs the whole query again after each
// change (compileRecompute).

// Class says how a view is kept up to date when its inputs change.
type Class uint8

// These are the classes of views.
const (
	Incremental Class = iota // Changes pass through incremental operators.
	Recompute                // The whole query runs again, and is compared with its last result.
	ByGroup                  // Like Incremental, but some operator recomputes each group that a tick changes.
)

func (c Class) String() string {
	return [...]string{"incremental", "recompute", "recompute by group"}[c]
}

// Query runs a plan over the state of its relations at exactly a Position, and calls yield with each row. yield does not keep the row. The
// caller of Compile implements Query with an executor.
type Query func(ctx context.Context, node plan.Node, at delta.Position, yield func(row.Row) error) error

// Options configure Compile.
type Options struct {
	// View is the id of the view: the Relation of the deltas that come out.
	View delta.RelationID
	// Recompute runs the whole query of a plan that has no incremental form. If it is nil, such a plan fails with errs.Unsupported.
	Recompute Query
	// ForceRecompute uses Recompute for every query, so that its results can be compared with the incremental ones.
	ForceRecompute bool
	// Final says that the view has emit = 'on_window_close': it shows each row once, when the watermark has closed the row's window.
	Final bool
	// Settings are those by which the view's expressions are computed.
	Settings expr.Settings
	// Generation is catalog.Relation.Generation. It is part of the plan's hash, so a checkpoint that the view has written under another
	// Generation does not load.
	Generation uint64
	// Semantics is the version of the rules under which the view was defined (catalog.Relation.Semantics).
	Semantics catalog.Semantics
	// SharedTime says that the view reads sharded streams (catalog.Relation.SharedTime). Their watermarks then move only by an Announcement,
	// which combines the event times of all shards.
	SharedTime bool
	// Arrivals is set if the view is Final and merges the partial results that shards compute (catalog.Stage.Streams). It says where those
	// results arrive: see arrivals.go.
	Arrivals *Arrivals

	// legacy compiles the plan as earlier releases did, without later corrections that change its hash: see Program.CompileLegacy.
	legacy bool
}

// corrections returns the version of the SQL semantics that the circuit must use, which decides which fixes of wrong results apply. A stored
// view keeps the version under which it was defined, because it must retract exactly the rows that it has stored. A circuit without a view,
// such as a live query's, uses the current version.
func (o Options) corrections() catalog.Semantics {
	if o.View == 0 {
		return catalog.CurrentMapping
	}
	return o.Semantics
}

// variant returns the circuit.Graph.Variant of a view: the options that belong in the plan's hash although no operator's description shows
// them.
func (o Options) variant() string {
	variant := ""
	if o.Settings.Zone != nil || o.Generation != 0 {
		variant = fmt.Sprintf("zone %v generation %d", o.Settings.Zone, o.Generation)
	}
	if o.Settings.Dates != row.MonthDayYear {
		variant += " dates " + catalog.DateOrders[o.Settings.Dates]
	}
	return variant
}

// settings returns the Settings under the version of the rules that the circuit must use.
func (o Options) settings() expr.Settings { return o.Settings.ForView(o.corrections()) }

// Input is a relation that a Program reads.
type Input struct {
	Relation delta.RelationID
	Name     string
	// Columns are the indexes of the columns that the view reads. It is nil with class Recompute, where a change of any column counts.
	Columns []int
}

// Program is a compiled view.
type Program struct {
	Circuit processors.Circuit
	Inputs  []Input
	// Selections tell which input rows the view is certain to ignore. There is at most one entry for each input.
	Selections []Selection
	// Output has the view's columns, and Schema describes the same columns in Arrow (see row.ArrowField).
	Output []plan.Column
	Schema *arrow.Schema
	Class  Class
	// Reason names the part of the query that has no incremental form. It is empty if Class is Incremental.
	Reason string
	// ReadsAll names a part of the query that may read all rows for one change, whatever the Class. It is empty if there is none.
	ReadsAll string
	// Key lists output columns that are a unique key of the view, with NULLs counting as equal. It is nil if no key is known, and the view may
	// then have duplicate rows.
	Key []int
	// AppendOnly says that the view never retracts a row.
	AppendOnly bool
	// EventTimes are the columns whose watermarks the view passes on to its readers.
	EventTimes []int
	// Interleaved says that the order of the view's rows may depend on how the log is divided into ticks.
	Interleaved bool
	// Stateless says that each row of the view comes from one row of a stream alone.
	Stateless bool
	// Unbounded warns of each part of the state that grows without bound, and says what would bound it.
	Unbounded []string

	// NotFinal is a warning for a view with emit = 'on_window_close' whose rows can still change, because the query computes something that
	// no watermark closes. It is empty for any other view.
	NotFinal string

	// ChangesWithClock says that any row may change whenever time passes. That is so if the query uses now() other than in a filter such as
	// ts > now() - interval '1 hour'.
	ChangesWithClock bool

	node              plan.Node // node is the plan after rewriting, or nil with class Recompute
	graph             *circuit.Circuit
	timed             *timedCircuit
	unboundedRetained []string  // replaces Unbounded while the view has a retention
	source            plan.Node // source and options are the arguments of Compile
	options           Options
}

// CompileLegacy compiles the view again, into the circuit that earlier releases built for it. That is needed for a view whose checkpoint has the
// old plan, and which cannot be computed again because its input has expired.
func (p *Program) CompileLegacy(ctx context.Context) (*Program, error) {
	o := p.options
	o.legacy = true
	return Compile(ctx, p.source, o)
}

// Settings returns the settings by which the view's expressions are computed.
func (p *Program) Settings() expr.Settings { return p.timed.settings }

// Windowed reports whether the view groups by time buckets or has emit = 'on_window_close'. The rows of its past windows are then meant to
// stay when their input expires.
func (p *Program) Windowed() bool {
	return len(p.timed.keptInputs) > 0 || p.timed.finalWatermarks != nil
}

// notIncremental is the error of a plan that has no incremental form. compileAs then falls back to class Recompute.
type notIncremental struct{ reason string }

func (e *notIncremental) Error() string { return e.reason }

func unsupported(format string, args ...any) error {
	return &notIncremental{fmt.Sprintf(format, args...)}
}

// Compile builds the Program of a plan. It fails if the plan has parameters or columns that circuits cannot hold, if ctx ends, or if the
// plan must be recomputed and Options.Recompute is nil. It also refuses an invalid use of Options.Final, lookup() or late_rows().
func Compile(ctx context.Context, node plan.Node, o Options) (*Program, error) {
	p, err := compileAs(ctx, node, o)
	if err == nil {
		p.source, p.options = node, o
	}
	return p, err
}

// compileAs compiles the plan incrementally if it can, and with class Recompute otherwise.
func compileAs(ctx context.Context, node plan.Node, o Options) (*Program, error) {
	// Circuits do not keep the order of rows, so any order on which the result depends is written into the plan first.
	if !o.legacy {
		node = optimize.ExplicitOrder(optimize.BreakTies(node))
	}
	p, err := compileIncremental(ctx, node, o)
	var no *notIncremental
	switch {
	case err == nil:
		return p, nil
	case errors.As(err, &no):
	case errs.Is(err, errs.Unsupported):
		no = &notIncremental{err.Error()}
	default:
		return nil, err
	}
	if o.Final {
		return nil, errs.SQL(codes.FeatureNotSupported, "emit = 'on_window_close' needs a query that can be followed incrementally").WithDetail("It has %s.", no.reason)
	}
	if lookup, _ := plan.Lookups(node); lookup || plan.ReadsLateRows(node) {
		return nil, errs.SQL(codes.FeatureNotSupported, "lookup() and late_rows() need a query that can be followed incrementally").WithDetail("It has %s.", no.reason)
	}
	if o.Recompute == nil {
		return nil, errs.New(errs.Unsupported, "the query cannot be followed incrementally: %s", no.reason)
	}
	return compileRecompute(node, o, no.reason)
}

// compileIncremental rewrites the plan, builds its graph of operators, and derives the Program's properties. It returns a notIncremental
// error if a part of the plan has no incremental form.
func compileIncremental(ctx context.Context, node plan.Node, o Options) (*Program, error) {
	if o.ForceRecompute {
		return nil, unsupported("asked for")
	}
	if o.legacy {
		node = withLegacyExprs(node)
	}
	// Subqueries become joins where possible, and each use of now() becomes a join with a one-row relation, the clock.
	node = plan.Rewrite(optimize.Decorrelate(node), func(n plan.Node) plan.Node { return withClock(n, o.Settings.Zone != nil) })
	if err := checkFunctions(node, o.Semantics); err != nil {
		return nil, err
	}
	if err := checkLookups(node, map[*plan.Binding]bool{}); err != nil {
		return nil, err
	}
	c := &compiler{ctx: ctx, derived: newDeriver(o), bindings: map[*plan.Binding]*nodeOutput{}, sessionChecks: map[plan.Node][]expr.Expr{},
		timed: &timedCircuit{settings: o.settings(), watermarks: newWatermarkTracker(o.settings()), arrivals: o.Arrivals}}
	c.timed.watermarks.view, c.timed.watermarks.isSharded = o.View, o.SharedTime
	c.graph.Variant = o.variant()
	c.legacy = o.legacy
	c.stopsEarly = hasUnsortedLimit(node)
	// pushFunctions moves calls such as date_trunc below joins, and inOnePass makes a UNION ALL over one keyed stream keep the events' order.
	node = inOnePass(pushFunctions(node, o.corrections()))
	// AT TIME ZONE of an event time counts as an event time too, and a final ORDER BY an event time makes the view emit rows in that order.
	if o.Final && c.derived.watermarkSemantics {
		node = c.derived.inTimeOrder(plan.Rewrite(node, withLocalTimes))
	}
	if o.Final {
		c.timed.finalWatermarks = c.timed.watermarks
	} else {
		// tierOf finds the time buckets that a retention could remove, if the view has any.
		c.timed.tier = tierOf(node)
	}
	s, err := c.compile(node, allColumns(node))
	if err != nil {
		return nil, err
	}
	out, err := c.finish(s, node.Columns())
	if err != nil {
		return nil, err
	}
	g, err := circuit.New(&c.graph, out.wire, o.View, out.schema)
	if err != nil {
		return nil, err
	}
	top := c.derived.propertiesOf(node)
	eventTimes, err := c.completeWatermarks(node, top)
	if err != nil {
		return nil, err
	}
	c.timed.keptInputs = keptInputs(node, c.timed.tier)
	p := &Program{
		Circuit:     c.timed.attachGraph(g),
		timed:       c.timed,
		graph:       g,
		Output:      node.Columns(),
		Schema:      out.schema,
		node:        node,
		Key:         top.key(),
		AppendOnly:  top.appendOnly(),
		EventTimes:  eventTimes,
		Interleaved: !top.ordered,
		Stateless:   top.rowByRow && len(c.timed.lookupStreams) == 0,
	}
	c.timed.noteEvents(node, top, o)
	c.timed.program = p
	if c.derived.mayAwaitWatermark() && !top.appendOnly() {
		p.NotFinal = fmt.Sprintf("the rows are not final, because they depend on %s: compute that in a view over this one", top.retractReason)
	}
	p.Selections = c.completeSelections()
	p.Inputs = slices.DeleteFunc(c.inputs, func(in Input) bool { return in.Relation == clock.ID })
	p.ChangesWithClock = len(p.Inputs) < len(c.inputs) // The line above has removed the pseudo-relation for now(), if the plan scans it.
	// ALTER can add a retention without compiling the view again, so the warnings are computed both without and with one.
	p.Unbounded = warningsOf(node, o, nil)
	if t := c.timed.tier; t != nil {
		p.unboundedRetained = warningsOf(node, o, t.node)
	}
	p.ReadsAll = c.readsAll
	if len(c.regrouped) > 0 {
		p.Class, p.Reason = ByGroup, strings.Join(c.regrouped, "; ")
	}
	return p, nil
}

// completeWatermarks finishes the view's tracking of watermarks once all operators are compiled. It returns the columns whose watermarks
// the view passes on to its readers.
func (c *compiler) completeWatermarks(node plan.Node, top *properties) (columns []int, err error) {
	w := c.timed.watermarks
	// w.frontiers has the watermarks for which operators wait. A view from before catalog.StreamSemantics has only w.streams.
	hasLegacyWindows := !c.derived.streamSemantics && len(w.streams) > 0
	if c.derived.final && len(w.frontiers) == 0 && !hasLegacyWindows {
		return nil, errNothingFinal(node, top)
	}
	if c.derived.streamSemantics {
		if top.appendOnly() {
			// Columns of type date pass on a watermark only in a view with emit = 'on_window_close' and catalog.WatermarkSemantics.
			columns = top.exportedColumns(c.derived.final && c.derived.watermarkSemantics)
		}
		err = w.export(&top.eventTimes, columns)
		w.complete(c.derived.final)
	}
	if len(w.streams) == 0 {
		c.timed.watermarks = nil
	}
	return columns, err
}

// errNothingFinal returns the error for a view with emit = 'on_window_close' in which no operator waits for a watermark. The error names the
// likely reason.
func errNothingFinal(node plan.Node, top *properties) error {
	reason, timed := "Nothing in the query waits for a watermark.", false
	if !top.appendOnly() {
		reason = fmt.Sprintf("The rows can change, because they depend on %s.", top.retractReason)
	}
	var untimed *catalog.Relation
	visitNodes(node, func(n plan.Node) {
		if s, ok := n.(*plan.Scan); ok && len(eventTimesOf(s).bases) > 0 {
			timed = true
		} else if ok && s.Relation.Kind != catalog.Table && untimed == nil {
			untimed = s.Relation
		}
	})
	switch {
	case untimed == nil || timed:
	case untimed.Staged():
		reason = fmt.Sprintf("Materialized view %q merges the results of shards, and passes on a watermark only with closed windows. Use a plain view or a subquery in its place.", untimed.Name)
	case untimed.Kind == catalog.MaterializedView:
		reason = fmt.Sprintf("Materialized view %q has no watermark. A view has one if it only adds rows and shows an event time of its input; "+
			"a view of an earlier release, or one that is older than its stream's watermark, gets it by CREATE OR REPLACE.", untimed.Name)
	default:
		reason = fmt.Sprintf("%q has no watermark.", untimed.Name)
	}
	return errs.SQL(codes.InvalidParameterValue, "emit = 'on_window_close' needs windows that a watermark closes").WithDetail("%s", reason).
		WithHint("Group by tumble, hop, session or time_bucket of the event time of a stream WITH (event_time = ..., watermark = ...), " +
			"order a window function by that time, or join two such streams by their times.")
}

// compileRecompute makes the circuit that runs the plan as a whole.
func compileRecompute(node plan.Node, o Options, reason string) (*Program, error) {
	p := &Program{Output: node.Columns(), Class: Recompute, Reason: reason, ChangesWithClock: callsNow(node), timed: &timedCircuit{settings: o.settings()}}
	g := circuit.Graph{Variant: o.variant()}
	var wires []circuit.Wire
	seen := map[delta.RelationID]bool{}
	visitNodes(node, func(n plan.Node) {
		s, ok := n.(*plan.Scan)
		if !ok || seen[s.Relation.ID] {
			return
		}
		seen[s.Relation.ID] = true
		wires = append(wires, g.Input(s.Relation.ID, nil, "scan "+s.Relation.Name))
		p.Inputs = append(p.Inputs, Input{Relation: s.Relation.ID, Name: s.Relation.Name})
	})
	// A query that calls a function such as random() must run again even if no input has changed.
	p.timed.volatile = checkFunctions(node, o.Semantics) != nil
	schema := &row.Schema{}
	for _, c := range node.Columns() {
		schema.Columns = append(schema.Columns, row.Column{Name: c.Name, Type: c.Type})
	}
	p.Schema = row.ArrowSchema(schema)
	q, err := op.NewRecompute(p.Schema, p.timed.queryOf(node, o.Recompute, schema), p.timed.volatile)
	if err != nil {
		return nil, err
	}
	w := g.Add(q, "recompute "+describeNode(node), wires...)
	p.graph, err = circuit.New(&g, w, o.View, p.Schema)
	p.Circuit = p.graph
	return p, err
}
