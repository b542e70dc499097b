package ivm

import (
	"context"
	"fmt"
	"strings"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/ivm/vector"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file has the compiler's state, and its tools for adding computed columns and keys to the output of an operator.

// nodeOutput describes the output of a compiled plan node. wire identifies the operator that emits the node's rows, and types and schema
// describe that operator's columns. They differ from the node's columns: unneeded columns are left out, and computed ones may be added.
type nodeOutput struct {
	wire   circuit.Wire
	types  []row.Type
	schema *arrow.Schema
	// columnIndex maps a column of the plan node to its index in the operator's output.
	columnIndex map[int]int
	// appendOnly says that the node never retracts a row. key has the node's columns that form a unique key, or is nil. naming has the
	// columns by which an error message identifies a failing row.
	appendOnly bool
	key        []int
	naming     naming
}

// compiler compiles one plan.
type compiler struct {
	// stopsEarly says that the query has a LIMIT without ORDER BY, so the row executor might not read all of its input.
	stopsEarly       bool
	ctx              context.Context
	depth, operators int

	derived    *deriver
	graph      circuit.Graph
	inputs     []Input
	selections []Selection
	bindings   map[*plan.Binding]*nodeOutput
	// regrouped names the parts of the query that are recomputed by whole groups. They make the view's class ByGroup.
	regrouped []string
	// readsAll names a part of the query that may read all rows for one change, or is empty. It becomes Program.ReadsAll.
	readsAll string
	timed    *timedCircuit
	// guard is the FILTER condition of the aggregate whose arguments are being compiled, or nil. extend computes the arguments only where
	// it is true, so that they cannot fail on rows that the filter excludes.
	guard expr.Expr
	// rankBound is set while the input of a filter such as WHERE row_number() <= 10 is compiled, and describes that filter. Otherwise it is nil.
	rankBound *rankBound
	// legacy says that the plan is compiled as earlier releases did, so that their checkpoints load: see Program.CompileLegacy.
	legacy bool
	// sessionChecks maps the input node of session windows to the expressions that are evaluated when an event arrives, so that an error shows
	// before the session closes. See earlychecks.go.
	sessionChecks map[plan.Node][]expr.Expr
}

// remap rewrites an expression over the plan node's columns into one over the columns of the operator's output.
func (s *nodeOutput) remap(e expr.Expr) expr.Expr {
	return rewrite(e, func(x expr.Expr) expr.Expr {
		c, ok := x.(*expr.Column)
		if !ok || c.Depth != 0 {
			return nil
		}
		moved := *c
		at, ok := s.columnIndex[c.Index]
		if !ok {
			panic(fmt.Sprintf("ivm: column %d was not asked for", c.Index))
		}
		moved.Index = at
		return &moved
	})
}

func (s *nodeOutput) column(i int) *expr.Column { return &expr.Column{Index: i, Typ: s.types[i]} }

// keyColumn describes a computed binary column by which an operator groups or sorts. It encodes the values of expressions, as row.AppendKey does.
type keyColumn struct {
	exprs []expr.Expr // over the output's columns
	// With isEqualityKey, the column encodes one expression so that equal values have equal bytes, and is NULL where the expression is. Otherwise
	// the column is a sort key over all expressions, and desc and nullsFirst give DESC and NULLS FIRST for each.
	isEqualityKey    bool
	desc, nullsFirst []bool
	// checks are further expressions that are evaluated with the key only to detect errors. Their values are discarded.
	checks []expr.Expr
}

func (k *keyColumn) String() string {
	s := "order"
	if k.isEqualityKey {
		s = "normal"
	}
	return fmt.Sprintf("%s(%s) %v %v", s, describeAll(k.exprs), k.desc, k.nullsFirst)
}

// extend appends computed columns to a node's output: first exprs, which are over the output's columns, and then keys. An expression that is a plain
// column is not copied. It returns the new output, and the indexes of exprs and of keys among its columns.
func (c *compiler) extend(s *nodeOutput, exprs []expr.Expr, keys []keyColumn) (*nodeOutput, []int, []int, error) {
	out := *s
	var list []expr.Expr
	var labels []string
	places, keyPlaces := make([]int, len(exprs)), make([]int, len(keys))
	known := map[string]int{}
	// place returns the index of the column that has the value of e. It adds e to list unless e is a column or is in list already.
	place := func(e expr.Expr) int {
		if col, ok := e.(*expr.Column); ok {
			return col.Index
		}
		text := identify(e)
		if at, ok := known[text]; ok {
			return at
		}
		list, labels = append(list, e), append(labels, describe(e))
		known[text] = len(s.types) + len(list) - 1
		return known[text]
	}
	for i, e := range exprs {
		places[i] = place(e)
	}
	sources := make([][]int, len(keys))
	for i, k := range keys {
		for _, e := range k.exprs {
			sources[i] = append(sources[i], place(e))
		}
	}
	if len(list)+len(keys) == 0 {
		return s, places, keyPlaces, nil
	}
	// One program passes the existing columns through and computes the new expressions. The keys are then encoded from its result.
	all := make([]expr.Expr, 0, len(s.types)+len(list))
	names := make([]string, 0, cap(all))
	for i := range s.types {
		all, names = append(all, s.column(i)), append(names, s.schema.Field(i).Name)
	}
	for i, e := range list {
		all, names = append(all, nullUnless(c.guard, e)), append(names, fmt.Sprintf("e%d", i))
	}
	program, err := c.compileExprs(all, names, s)
	if err != nil {
		return nil, nil, nil, err
	}
	out.types = append(append([]row.Type(nil), s.types...), typesOf(list)...)
	fields := append([]arrow.Field(nil), program.Schema().Fields()...)
	makers := make([]keyMaker, len(keys))
	for i := range keys {
		keyPlaces[i] = len(out.types)
		makers[i] = c.newKeyMaker(&keys[i], sources[i], out.types)
		out.types = append(out.types, row.T(row.Bytea))
		fields = append(fields, arrow.Field{Name: fmt.Sprintf("k%d", i), Type: arrow.BinaryTypes.Binary, Nullable: true})
		labels = append(labels, c.keyLabel(&keys[i]))
	}
	out.schema = arrow.NewSchema(fields, nil)
	f := program.Eval
	if len(keys) > 0 {
		f = func(in arrow.Record) (arrow.Record, error) { return withKeys(program, makers, out.schema, in) }
	}
	for _, k := range keys {
		if f, err = c.withChecks(s, k.checks, f); err != nil {
			return nil, nil, nil, err
		}
	}
	label := "compute "
	// Fast affects only the label, which is a part of the plan's hash. It is false for expressions that are, or once were, computed row by row.
	if !program.Fast() {
		label = "compute by row "
	}
	out.wire = c.addFallible(&op.Map{F: f}, label+strings.Join(labels, ", "), s.naming, s.wire)
	return &out, places, keyPlaces, nil
}

func typesOf(es []expr.Expr) []row.Type {
	ts := make([]row.Type, len(es))
	for i, e := range es {
		ts[i] = e.Type()
	}
	return ts
}

// keyMaker computes a keyColumn from the columns of a record at the indexes sources.
type keyMaker struct {
	*keyColumn
	sources  []int
	types    []row.Type
	encoding row.SortEncoding
}

func (c *compiler) newKeyMaker(k *keyColumn, sources []int, types []row.Type) keyMaker {
	m := keyMaker{keyColumn: k, sources: sources, encoding: c.derived.sortEncoding}
	for _, s := range sources {
		m.types = append(m.types, c.keyInput(k, types[s]))
	}
	return m
}

func withKeys(program *vector.Program, makers []keyMaker, schema *arrow.Schema, in arrow.Record) (arrow.Record, error) {
	rec, err := program.Eval(in)
	if err != nil {
		return nil, err
	}
	defer rec.Release()
	cols := append([]arrow.Array(nil), rec.Columns()...)
	for i := range makers {
		col := makers[i].build(rec)
		defer col.Release()
		cols = append(cols, col)
	}
	return array.NewRecord(schema, cols, rec.NumRows()), nil
}

func (m *keyMaker) build(rec arrow.Record) arrow.Array {
	b := array.NewBinaryBuilder(memory.DefaultAllocator, arrow.BinaryTypes.Binary)
	defer b.Release()
	b.Reserve(int(rec.NumRows()))
	b.ReserveData(m.estimateBytes(rec))
	var key []byte
	for i := range int(rec.NumRows()) {
		if m.isEqualityKey {
			v := row.PeekArrow(rec.Column(m.sources[0]), i, m.types[0])
			if v.IsNull() {
				b.AppendNull()
				continue
			}
			key = row.AppendKey(key[:0], m.types[0], v, false)
			b.Append(key)
			continue
		}
		key = key[:0]
		for k, s := range m.sources {
			v := row.PeekArrow(rec.Column(s), i, m.types[k])
			key = m.encoding.AppendOrderKey(key, m.types[k], v, m.desc[k], m.nullsFirst[k])
		}
		b.Append(key)
	}
	return b.NewArray()
}

// estimateBytes estimates the total size of the keys for the rows of rec, so that their buffer can be allocated once instead of growing.
func (m *keyMaker) estimateBytes(rec arrow.Record) (n int) {
	const numberBytes = 10
	for _, s := range m.sources {
		n += numberBytes * int(rec.NumRows())
		if texts, ok := rec.Column(s).(*array.String); ok && texts.NullN() < texts.Len() {
			n += len(texts.ValueBytes())
		}
	}
	return n
}

// hasByteEquality reports whether equal values of t have equal bytes in Arrow, and so can be keys as they are. Floats qualify, because the key
// codecs normalize them.
func hasByteEquality(t row.Type) bool {
	return t.Has(row.ArrowEquality) || row.ArrowType(t).ID() == arrow.DECIMAL128
}

// addNormalizedKeys adds the values of exprs to a node's output, with their normal forms, in which equal values have equal bytes. It
// returns the column indexes of the values (shown) and of their normal forms (keys).
func (c *compiler) addNormalizedKeys(s *nodeOutput, exprs []expr.Expr) (out *nodeOutput, shown, keys []int, err error) {
	var computed []keyColumn
	for _, e := range exprs {
		if !hasByteEquality(e.Type()) {
			computed = append(computed, keyColumn{exprs: []expr.Expr{e}, isEqualityKey: true})
		}
	}
	out, shown, places, err := c.extend(s, exprs, computed)
	if err != nil {
		return nil, nil, nil, err
	}
	for i, e := range exprs {
		if hasByteEquality(e.Type()) {
			keys = append(keys, shown[i])
		} else {
			keys, places = append(keys, places[0]), places[1:]
		}
	}
	return out, shown, keys, nil
}

// project computes exactly the given expressions over the output's columns, under the given names.
func (c *compiler) project(s *nodeOutput, exprs []expr.Expr, names []string) (*nodeOutput, error) {
	program, err := c.compileExprs(exprs, names, s)
	if err != nil {
		return nil, err
	}
	out := *s
	out.types = typesOf(exprs)
	out.schema = program.Schema()
	out.columnIndex = map[int]int{}
	out.naming = nil
	for i := range exprs {
		out.columnIndex[i] = i
	}
	label := "project "
	if !program.Fast() {
		label = "project by row "
	}
	out.wire = c.addFallible(&op.Map{F: program.Eval}, label+describeAll(exprs), s.naming, s.wire)
	return &out, nil
}

// finish projects a node's output to exactly the view's columns, with their names and types.
func (c *compiler) finish(s *nodeOutput, cols []plan.Column) (*nodeOutput, error) {
	exprs, names := make([]expr.Expr, len(cols)), make([]string, len(cols))
	for i, col := range cols {
		names[i] = col.Name
		exprs[i] = s.column(s.columnIndex[i])
		if t := exprs[i].Type(); row.ArrowType(t).ID() != row.ArrowType(col.Type).ID() {
			exprs[i] = &expr.Cast{Arg: exprs[i], To: col.Type, Context: expr.Explicit}
		}
		exprs[i] = withType(exprs[i], col.Type)
	}
	return c.project(s, exprs, names)
}

// withType returns a column reference with its type changed to t, if both types have the same Arrow form, as when only a type modifier
// differs. It returns any other expression unchanged.
func withType(e expr.Expr, t row.Type) expr.Expr {
	if c, ok := e.(*expr.Column); ok && row.ArrowType(c.Typ) != nil && arrow.TypeEqual(row.ArrowType(c.Typ), row.ArrowType(t)) {
		moved := *c
		moved.Typ = t
		return &moved
	}
	return e
}
