package ivm

import (
	"cmp"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/rows"
)

// A fault is a row on which a view's query fails. This file lets a fault name its row by some column values, and computes arguments early so
// that a failure is blamed on one row and not on its whole partition. Neither may change an operator's description (label), because that
// would change the plan's hash, and the checkpoints of earlier releases would no longer load.

// naming lists the columns of an operator's output by which an error message identifies a failing row.
type naming []namedColumn

type namedColumn struct {
	plan.Column
	place int
}

// maxNamed is the greatest number of columns that an error message shows to identify a row that has no key.
const maxNamed = 8

// describe formats the identifying columns of row i for an error message. It implements op.Describer.
func (n naming) describe(rec arrow.Record, i int) string {
	names, types, values := make([]string, len(n)), make([]row.Type, len(n)), make(row.Row, len(n))
	for k, c := range n {
		names[k], types[k], values[k] = c.Name, c.Type, row.FromArrow(rec.Column(c.place), i, c.Type)
	}
	return rows.Describe(names, types, values)
}

// withNaming returns a copy of s with the columns by which an error message identifies a failing row. These are the columns of the plan
// node's key if s has all of them, and otherwise the first columns. cols are the node's columns.
func (s *nodeOutput) withNaming(cols []plan.Column) *nodeOutput {
	// shown reports whether s has a column of the node, and that column is not the internal row id.
	shown := func(col int) bool {
		place, ok := s.columnIndex[col]
		return ok && place < len(s.types) && col < len(cols) && cols[col].Name != rows.IDColumn
	}
	list := s.key
	if list == nil || slices.ContainsFunc(list, func(col int) bool { return !shown(col) }) {
		list = slices.DeleteFunc(indexes(len(cols)), func(col int) bool { return !shown(col) || cols[col].Name == "" })
		list = list[:min(len(list), maxNamed)]
	}
	out := *s
	out.naming = nil
	for _, col := range list {
		out.naming = append(out.naming, namedColumn{plan.Column{Name: nameOf(cols[col]), Type: s.types[s.columnIndex[col]]}, s.columnIndex[col]})
	}
	return &out
}

// namingOf returns the columns by which an error message identifies a failing row, for an Arrow record whose column i is cols[selected[i]].
func namingOf(cols []plan.Column, selected []int) (n naming) {
	for place, col := range selected {
		if cols[col].Name != rows.IDColumn && len(n) < maxNamed {
			n = append(n, namedColumn{plan.Column{Name: nameOf(cols[col]), Type: cols[col].Type}, place})
		}
	}
	return n
}

func nameOf(c plan.Column) string {
	return cmp.Or(c.Name, "?column?")
}

// addFallible adds an operator that can fail on a row. Its error messages identify the row by the columns in n.
func (c *compiler) addFallible(operator processors.Operator, label string, n naming, inputs ...circuit.Wire) circuit.Wire {
	w := c.graph.Add(operator, label, inputs...)
	c.graph.Describe(w, n.describe)
	return w
}

// declareKey lets error messages identify a failing row of a scan by the relation's key.
func (c *compiler) declareKey(input circuit.Wire, n *plan.Scan) {
	if rel := n.Relation; rel.HasVisibleKey() {
		c.graph.Key(input, rel.Key, namingOf(n.Cols, rel.Key).describe)
	}
}

// nullUnless returns the expression CASE WHEN cond THEN e END, or e itself if cond is nil.
func nullUnless(cond, e expr.Expr) expr.Expr {
	if cond == nil {
		return e
	}
	return &expr.Case{Whens: []expr.When{{Cond: cond, Then: e}}, Typ: e.Type()}
}

// windowArguments returns the arguments that window aggregates are certain to compute for each row, because the row is in its own frame.
// Computing them before the window makes a failure the fault of that row, and not of its partition.
func windowArguments(calls []plan.WindowCall) (list []expr.Expr) {
	for _, c := range calls {
		if c.Func.Kind != expr.AggregateFunc || !includesCurrentRow(c.Frame) {
			continue
		}
		// The constant is a dummy argument, so that the FILTER condition is evaluated even for a call such as count(*).
		for _, e := range append([]expr.Expr{expr.Bigint(0)}, c.Args...) {
			// A plain column or constant cannot fail, and is left out. IS NULL reduces the value to a Boolean, because only an error matters.
			if e = nullUnless(c.Filter, e); len(expr.Children(e)) > 0 {
				list = append(list, &expr.IsNull{Arg: e})
			}
		}
	}
	return list
}

// includesCurrentRow reports whether a frame is certain to contain the row for which it is computed.
func includesCurrentRow(f plan.Frame) bool {
	startsAtOrBefore := f.Start.Kind == plan.UnboundedPreceding || f.Start.Kind == plan.Preceding || f.Start.Kind == plan.CurrentRow
	endsAtOrAfter := f.End.Kind == plan.UnboundedFollowing || f.End.Kind == plan.Following || f.End.Kind == plan.CurrentRow
	return startsAtOrBefore && endsAtOrAfter && f.Exclude == 0
}

// rowArguments returns every argument that window functions may compute from a row, whether for that row's result or for another row's. A
// view with emit = 'on_window_close' evaluates them before the row enters the window. If they failed only when a later row reads the row,
// the failing row would already have been emitted.
func rowArguments(calls []plan.WindowCall) (list []expr.Expr) {
	for _, c := range calls {
		// The constant is a dummy argument, so that the FILTER condition is evaluated even for a call such as count(*).
		args := append([]expr.Expr{expr.Bigint(0)}, c.Args...)
		// Other rows read only the first argument. The offset and the default of lag are evaluated for the row's own result.
		if c.Func.Kind != expr.AggregateFunc {
			args = args[:min(len(args), 2)]
		}
		for _, e := range args {
			if e = nullUnless(c.Filter, e); len(expr.Children(e)) > 0 {
				list = append(list, &expr.IsNull{Arg: e})
			}
		}
	}
	return list
}

// withChecks wraps f so that it first evaluates checks, which are expressions over the columns of s, and fails if one of them fails. Their
// values are discarded.
func (c *compiler) withChecks(s *nodeOutput, checks []expr.Expr, f op.Func) (op.Func, error) {
	if len(checks) == 0 {
		return f, nil
	}
	program, err := c.compileExprs(checks, make([]string, len(checks)), s)
	return func(in arrow.Record) (arrow.Record, error) {
		rec, err := program.Eval(in)
		if err != nil {
			return nil, err
		}
		rec.Release()
		return f(in)
	}, err
}
