package ivm

import (
	"fmt"
	"maps"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/ivm/vector"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file translates plan nodes into the operators of a circuit, from the top of the plan down. Each method compiles its inputs, adds its
// own operators to the graph, and returns a nodeOutput, which describes the wire (the operator's output) that has the node's rows. The parameter
// need is the set of the node's columns that its parent reads; other columns are not computed. Operators get labels, which describe them and
// make up the plan's hash, so a changed label invalidates existing checkpoints.
//
// c.derived derives the properties of each node, such as its unique key, and decides which operator a node needs (properties.go). The columns of a
// wire may differ from those of its node, so nodeOutput.columnIndex maps the node's columns to the wire's, and remap does so for an expression.

// compile adds the operators of a plan node to the graph. need is the set of the node's columns that the caller reads.
func (c *compiler) compile(n plan.Node, need map[int]bool) (s *nodeOutput, err error) {
	// c.leave undoes the c.enter below. The second deferred function adds the node's key and other properties to the result of every case.
	defer c.leave()
	defer func() {
		if s != nil && err == nil {
			p, described := c.derived.propertiesOf(n), *s
			described.appendOnly, described.key = p.appendOnly(), p.key()
			s = described.withNaming(n.Columns())
		}
	}()
	if err := c.enter(); err != nil {
		return nil, err
	}
	if err := checkRecords(n, need); err != nil {
		return nil, err
	}
	// lower rewrites the node into a form that has an operator, and caches the result. noteSessionChecks records the expressions that are
	// to be evaluated early, when an event enters a session window below this node (earlychecks.go).
	c.noteSessionChecks(c.derived.lower(n))
	ofTier := c.timed.tier != nil && n == c.timed.tier.node // This is tested before lower, which may return a copy of the node.
	switch n := c.derived.lower(n).(type) {
	case *plan.Scan:
		return c.scan(n, need)
	case *plan.Values:
		return c.values(n)
	case *plan.Filter:
		// A filter on a rank, such as WHERE row_number() <= 10, becomes a top-k together with its window function.
		if b := c.derived.rankBound(n); b != nil {
			return c.topRanks(b, need)
		}
		// A window function below the filter reads c.rankBound, so that it can keep only the ranks that the filter accepts.
		defer func(outer *rankBound) { c.rankBound = outer }(c.rankBound)
		c.rankBound = rankBoundOf(n)
		return c.filter(n, need)
	case *plan.Project:
		return c.projection(n, need)
	case *plan.Join:
		// A filter such as ts > now() - interval '1 hour' has been rewritten into a join with the clock (now.go).
		if t := thresholdOf(n); t != nil {
			return c.threshold(n, t, need)
		}
		return c.join(n, need)
	case *plan.Aggregate:
		return c.stagedAggregate(n, ofTier)
	case *plan.Sort:
		return c.compile(n.Input, need) // The rows of a view have no order.
	case *plan.Limit:
		return c.limit(n)
	case *plan.Distinct:
		return c.distinct(n)
	case *plan.SetOperation:
		return c.setOperation(n)
	case *plan.With:
		for _, b := range n.Bindings {
			// Recursion is not incremental in a view from before catalog.WatermarkSemantics, or in one with emit = 'on_window_close'.
			if b.Recursive != nil && (!c.derived.hasOrderedOperators || c.derived.final) {
				return nil, unsupported("recursion")
			}
			if b.Modify != nil || b.Query == nil {
				return nil, unsupported("a data-modifying WITH")
			}
		}
		return c.compile(n.Body, need)
	case *plan.CTEScan:
		return c.cte(n)
	case *plan.Window:
		// A Window node may form session windows, add the time of each session's last event, or have functions that wait for the watermark.
		// compileWindow handles all other window functions.
		if sessionsOf(n) != nil {
			return c.sessions(n, need)
		}
		if sessions := c.derived.sessionsWithEnd(n); sessions != nil {
			return c.sessions(sessions, need)
		}
		if w := c.derived.finalWindow(n); w != nil {
			return c.compileFinalWindow(n, w, need)
		}
		s, err := c.compileWindow(n, need)
		if _, calls := sidesOf(need, len(n.Input.Columns())); len(calls) == 0 && !c.derived.streamSemantics {
			// Before catalog.StreamSemantics, a Window node whose results are not read has the properties of its input. Properties affect the
			// plan's hash, which must stay the same for the view's checkpoint to load.
			c.derived.cache[n] = c.derived.propertiesOf(n.Input)
		}
		return s, err
	case *plan.ProjectSet:
		return c.projectSet(n, need)
	case *plan.Function:
		return c.function(n, need)
	case *plan.GapFill:
		return c.gapFill(n, need)
	case *plan.Match:
		return c.match(n, need)
	case *optimize.NearestJoin:
		return c.asOfJoin(n, need)
	}
	return nil, unsupported("operator %T", n)
}

// columnsOf returns a copy of set to which it has added the indexes of all columns that the expressions read. set may be nil.
func columnsOf(set map[int]bool, es ...expr.Expr) map[int]bool {
	out := maps.Clone(set)
	if out == nil {
		out = map[int]bool{}
	}
	for _, e := range es {
		vector.Columns(e, out)
	}
	return out
}

func allColumns(n plan.Node) map[int]bool {
	need := map[int]bool{}
	for i := range n.Columns() {
		need[i] = true
	}
	return need
}

func (c *compiler) scan(n *plan.Scan, need map[int]bool) (*nodeOutput, error) {
	cols := slices.Sorted(maps.Keys(need))
	s := &nodeOutput{columnIndex: map[int]int{}}
	fields := make([]arrow.Field, len(cols))
	label := fmt.Sprintf("scan %s#%d", n.Relation.Name, n.Relation.ID)
	for i, col := range cols {
		t := n.Cols[col].Type
		s.columnIndex[col] = i
		s.types = append(s.types, t)
		fields[i] = row.ArrowField(row.Column{Name: n.Cols[col].Name, Type: t})
		label += fmt.Sprintf(" %s %s", n.Cols[col].Name, t.StoredName())
	}
	s.schema = arrow.NewSchema(fields, nil)
	id := n.Relation.ID
	// A scan of late_rows() reads a pseudo-relation that has only the rows which arrive behind the stream's watermark.
	if n.Late {
		if err := c.readLate(n); err != nil {
			return nil, err
		}
		id, label = lateOf(id), "late rows: "+label
	}
	s.wire = c.graph.Input(id, append([]int{}, cols...), label)
	c.declareKey(s.wire, n)
	c.addInput(Input{Relation: n.Relation.ID, Name: n.Relation.Name, Columns: cols})
	return s, nil
}

// addInput records an input of the view. A relation that is scanned twice has one entry, with the columns of both scans.
func (c *compiler) addInput(in Input) {
	for i := range c.inputs {
		if c.inputs[i].Relation == in.Relation {
			cols := append(slices.Clone(c.inputs[i].Columns), in.Columns...)
			slices.Sort(cols)
			c.inputs[i].Columns = slices.Compact(cols)
			return
		}
	}
	c.inputs = append(c.inputs, in)
}

// values compiles rows that are known at compile time.
func (c *compiler) values(n *plan.Values) (*nodeOutput, error) {
	schema := &row.Schema{}
	s := &nodeOutput{columnIndex: map[int]int{}}
	for i, col := range n.Cols {
		schema.Columns = append(schema.Columns, row.Column{Name: col.Name, Type: col.Type})
		s.types = append(s.types, col.Type)
		s.columnIndex[i] = i
	}
	b := row.NewBuilder(nil, schema)
	for _, r := range n.Rows {
		vals := make(row.Row, len(r))
		for i, e := range r {
			v, err := constantOf(e, c.timed.settings)
			if err != nil {
				return nil, err
			}
			vals[i] = v
		}
		b.AppendRow(vals)
	}
	s.schema = row.ArrowSchema(schema)
	label := "values"
	for _, r := range n.Rows {
		label += " (" + describeAll(r) + ")"
	}
	s.wire = c.graph.Add(&op.Constant{Rows: b.NewRecord()}, label)
	return s, nil
}

// constantOf computes an expression without columns.
func constantOf(e expr.Expr, settings expr.Settings) (row.Value, error) {
	fixed := true
	expr.Walk(e, func(x expr.Expr) bool {
		switch x.(type) {
		case *expr.Column, *expr.Param, *expr.Subquery:
			fixed = false
		}
		return fixed
	})
	if !fixed {
		return row.Null, unsupported("a value that is not constant: %s", describe(e))
	}
	f, err := expr.Compile(e)
	if err != nil {
		return row.Null, err
	}
	return f(settings.Ctx().WithMaxValue(maxConstant), nil)
}

func (c *compiler) filter(n *plan.Filter, need map[int]bool) (*nodeOutput, error) {
	in, err := c.compile(n.Input, columnsOf(need, n.Cond))
	if err != nil {
		return nil, err
	}
	c.noteSelection(n)
	return c.addFilter(in, in.remap(n.Cond))
}

// addFilter keeps the rows for which a condition over the input's columns is true.
func (c *compiler) addFilter(in *nodeOutput, cond expr.Expr) (*nodeOutput, error) {
	p, err := c.compileExprs([]expr.Expr{cond}, []string{"cond"}, in)
	if err != nil {
		return nil, err
	}
	out := *in
	out.wire = c.addFallible(&op.Filter{Keep: p.Where}, "filter "+describe(cond), in.naming, in.wire)
	return &out, nil
}

func (c *compiler) projection(n *plan.Project, need map[int]bool) (*nodeOutput, error) {
	cols := slices.Sorted(maps.Keys(need))
	var exprs []expr.Expr
	for _, i := range cols {
		exprs = append(exprs, n.Exprs[i])
	}
	in, err := c.compile(n.Input, columnsOf(nil, exprs...))
	if err != nil {
		return nil, err
	}
	for i, e := range exprs {
		exprs[i] = in.remap(e)
	}
	out, places, _, err := c.extend(in, exprs, nil)
	if err != nil {
		return nil, err
	}
	s := *out
	s.columnIndex = map[int]int{}
	for i, col := range cols {
		s.columnIndex[col] = places[i]
	}
	return &s, nil
}

// cte compiles a common table expression once. All its references read the same operator's output.
func (c *compiler) cte(n *plan.CTEScan) (*nodeOutput, error) {
	if s := c.bindings[n.Binding]; s != nil {
		return s, nil
	}
	if n.Binding.Query == nil {
		return nil, unsupported("WITH %s", n.Binding.Name)
	}
	if n.Binding.Recursive != nil {
		return c.recursion(n.Binding)
	}
	s, err := c.compile(n.Binding.Query, allColumns(n.Binding.Query))
	if err == nil {
		c.bindings[n.Binding] = s
	}
	return s, err
}

// compileAllColumns compiles a node into a nodeOutput that has exactly the node's columns, in their order, for operators that compare whole rows.
func (c *compiler) compileAllColumns(n plan.Node) (*nodeOutput, error) {
	s, err := c.compile(n, allColumns(n))
	if err != nil {
		return nil, err
	}
	return c.reorderColumns(s, n.Columns())
}

func (c *compiler) reorderColumns(s *nodeOutput, cols []plan.Column) (*nodeOutput, error) {
	same := len(s.types) == len(cols)
	exprs, names := make([]expr.Expr, len(cols)), make([]string, len(cols))
	for i, col := range cols {
		exprs[i], names[i] = s.column(s.columnIndex[i]), col.Name
		same = same && s.columnIndex[i] == i
	}
	if same {
		return s, nil
	}
	return c.project(s, exprs, names)
}

func indexes(n int) []int {
	out := make([]int, n)
	for i := range out {
		out[i] = i
	}
	return out
}

func (s *nodeOutput) columns() []expr.Expr {
	out := make([]expr.Expr, len(s.types))
	for i := range out {
		out[i] = s.column(i)
	}
	return out
}

func (c *compiler) distinct(n *plan.Distinct) (*nodeOutput, error) {
	if n.On != nil {
		return c.distinctOn(n)
	}
	s, err := c.compileAllColumns(n.Input)
	if err != nil {
		return nil, err
	}
	if c.derived.propertiesOf(n).appendOnly() {
		c.timed.neighbours = append(c.timed.neighbours, func() string { return neighbourhood{keys: plan.Identity(n.Input)}.describe(n.Input) })
	}
	return c.multiplicity("distinct", op.Distinct, len(n.Columns()), s)
}

// multiplicity adds the operator for DISTINCT or a set operation. Rows are compared by their first cols columns. f computes how often a row
// is in the result from how often it is in each input.
func (c *compiler) multiplicity(name string, f func([]int64) int64, cols int, ins ...*nodeOutput) (*nodeOutput, error) {
	var keys []int
	var wires []circuit.Wire
	for i := range ins {
		s, _, k, err := c.addNormalizedKeys(ins[i], ins[i].columns()[:cols])
		if err != nil {
			return nil, err
		}
		ins[i], keys, wires = s, k, append(wires, s.wire)
	}
	// Equal values may be written differently, as 1.0 and 1.00 are. The operator emits the least such form among the rows of its first
	// Spelling inputs. If Spelling is 0, it keeps the first form that it has seen.
	spec := op.MultiplicitySpec{Inputs: len(ins), Keys: keys, Show: indexes(cols), F: f, Spelling: 1}
	if name == "union" {
		spec.Spelling = len(ins)
	} else if len(ins) == 1 && ins[0].appendOnly { // Changing to another form would retract a row.
		spec.Spelling = 0
	}
	m, err := op.NewMultiplicity(ins[0].schema, spec)
	if err != nil {
		return nil, err
	}
	out := &nodeOutput{types: ins[0].types[:cols], schema: m.Schema(), columnIndex: map[int]int{}}
	for i := range cols {
		out.columnIndex[i] = i
	}
	out.wire = c.graph.Add(m, fmt.Sprintf("%s %v", name, keys), wires...)
	return out, nil
}

func (c *compiler) setOperation(n *plan.SetOperation) (*nodeOutput, error) {
	l, err := c.compileWithTypes(n.Left, n.Cols)
	if err != nil {
		return nil, err
	}
	r, err := c.compileWithTypes(n.Right, n.Cols)
	if err != nil {
		return nil, err
	}
	cols := len(n.Cols)
	switch {
	case n.Kind == plan.Union && n.All:
		out := *l
		out.wire = c.graph.Add(op.Union{}, "union all", l.wire, r.wire)
		return &out, nil
	case n.Kind == plan.Union:
		return c.multiplicity("union", op.UnionOnce, cols, l, r)
	case n.Kind == plan.Intersect && n.All:
		return c.multiplicity("intersect all", op.IntersectAll, cols, l, r)
	case n.Kind == plan.Intersect:
		return c.multiplicity("intersect", op.Intersect, cols, l, r)
	case n.All:
		return c.multiplicity("except all", op.ExceptAll, cols, l, r)
	}
	return c.multiplicity("except", op.Except, cols, l, r)
}

// compileWithTypes compiles one side of a set operation with the operation's own column types.
func (c *compiler) compileWithTypes(n plan.Node, cols []plan.Column) (*nodeOutput, error) {
	s, err := c.compile(n, allColumns(n))
	if err != nil {
		return nil, err
	}
	exprs, names := make([]expr.Expr, len(cols)), make([]string, len(cols))
	for i, col := range cols {
		exprs[i], names[i] = s.column(s.columnIndex[i]), col.Name
		if !arrow.TypeEqual(row.ArrowType(s.types[s.columnIndex[i]]), row.ArrowType(col.Type)) {
			exprs[i] = &expr.Cast{Arg: exprs[i], To: col.Type, Context: expr.Implicit}
		} else {
			exprs[i] = withType(exprs[i], col.Type)
		}
	}
	return c.project(s, exprs, names)
}
