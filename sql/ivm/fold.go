package ivm

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/processors/state"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// fold compiles an aggregate that has no incremental form. The operator stores the arguments of each row as an element, and in general
// computes the aggregate again from all elements of each group that a tick changes. Percentiles (byRank) and user-defined aggregates
// (newResumeFunc) can avoid reading all of them. An element consists of the sort key for the aggregate's ORDER BY, the encoded arguments, and
// the length of the key in four bytes. Without ORDER BY the elements are in the order of their bytes.
func (g *aggregateCompiler) fold(c *plan.AggregateCall, call op.Call) error {
	direct := make([]row.Value, len(c.Direct))
	types := make([]row.Type, 0, len(c.Direct)+len(c.Args))
	for i, d := range c.Direct {
		v, err := constantOf(d, g.c.timed.settings)
		if err != nil {
			return err
		}
		direct[i], types = v, append(types, d.Type())
	}
	types = append(types, typesOf(c.Args)...)
	args, err := g.addColumns(c.Args...)
	if err != nil {
		return err
	}
	order := keyColumn{}
	for _, k := range c.OrderBy {
		order.exprs = append(order.exprs, g.in.remap(k.Expr))
		order.desc, order.nullsFirst = append(order.desc, k.Desc), append(order.nullsFirst, k.NullsFirst)
	}
	if g.tieBreaker != nil && listsRows(c) {
		order.exprs = append(order.exprs, g.tieBreaker)
		order.desc, order.nullsFirst = append(order.desc, false), append(order.nullsFirst, false)
	}
	in, _, places, err := g.c.extend(g.in, nil, []keyColumn{order})
	if err != nil {
		return err
	}
	g.in = in
	codec, err := state.NewCodec(pick(in.schema, args), 0)
	if err != nil {
		return err
	}
	// call.Ranked is nil unless the aggregate is a percentile that reads single values by their rank. NULLs must not count in those ranks.
	call.Ranked = g.byRank(c, codec, types, direct)
	e := &elementEncoder{codec: codec, args: args, order: places[0], skipNulls: !c.Func.NullsToo() || call.Ranked != nil}
	call.Kind, call.Arg = op.Fold, g.addBinaryColumn(e.encode, fmt.Sprintf("elements of %v by %s", args, &order))
	call.Distinct = false // The operator need not remove duplicates, because foldRun does.
	// A user-defined aggregate (Routine) can continue from its saved state. InOrder says that its rows already arrive in the order of its
	// ORDER BY, so that they need not be stored. Any other call starts with a new accumulator each time.
	if feed := foldOf(c, codec, types, direct, g.c.timed); c.Func.Routine != nil && !c.Distinct {
		call.Resume = newResumeFunc(c, feed)
		call.InOrder = g.in.appendOnly && !g.ofTier && g.c.derived.foldsInOrder(g.node, c)
	} else {
		call.Fold = func(b array.Builder, each func(func([]byte, int64) bool)) error {
			return feed(c.Func.NewAccumulator(types, c.Typ), b, each)
		}
	}
	call.Result = row.ArrowField(row.Column{Type: c.Typ})
	g.folds = append(g.folds, fmt.Sprintf("; fold %s%v(%v) distinct %v to %s", c.Func.Name, describeDirect(direct), describeTypes(types), c.Distinct, c.Typ.StoredName()))
	if call.Ranked != nil {
		g.folds = append(g.folds, "; by rank")
	}
	if call.InOrder {
		g.folds = append(g.folds, "; in the order of arrival")
	}
	g.results = append(g.results, aggregateResult{[]int{g.addCall(call)}, firstColumn})
	return nil
}

// addBinaryColumn appends a binary column to g.in, which encode computes from the other columns, and returns its index.
func (g *aggregateCompiler) addBinaryColumn(encode func(arrow.Record) arrow.Array, label string) int {
	out := *g.in
	out.types = append(append([]row.Type(nil), g.in.types...), row.T(row.Bytea))
	fields := append(append([]arrow.Field(nil), g.in.schema.Fields()...), arrow.Field{Name: "e", Type: arrow.BinaryTypes.Binary, Nullable: true})
	schema := arrow.NewSchema(fields, nil)
	build := func(in arrow.Record) (arrow.Record, error) {
		col := encode(in)
		defer col.Release()
		return array.NewRecord(schema, append(append([]arrow.Array(nil), in.Columns()...), col), in.NumRows()), nil
	}
	out.schema, out.wire = schema, g.c.graph.Add(&op.Map{F: build}, label, g.in.wire)
	g.in = &out
	return len(out.types) - 1
}

func pickArrays(in arrow.Record, cols []int) []arrow.Array {
	arrays := make([]arrow.Array, len(cols))
	for i, c := range cols {
		arrays[i] = in.Column(c)
	}
	return arrays
}

func pick(s *arrow.Schema, cols []int) *arrow.Schema {
	fields := make([]arrow.Field, len(cols))
	for i, c := range cols {
		fields[i] = s.Field(c)
	}
	return arrow.NewSchema(fields, nil)
}

// elementEncoder encodes the sort key and the aggregate's arguments of each row into one binary column.
type elementEncoder struct {
	codec     *state.Codec
	args      []int
	order     int
	skipNulls bool
	rows      state.Rows
}

func (e *elementEncoder) encode(in arrow.Record) arrow.Array {
	cols := pickArrays(in, e.args)
	n := int(in.NumRows())
	e.codec.Encode(cols, 0, n, &e.rows)
	b := array.NewBinaryBuilder(memory.DefaultAllocator, arrow.BinaryTypes.Binary)
	defer b.Release()
	order := in.Column(e.order).(*array.Binary)
	var buf []byte
	for i := range n {
		null := false
		for _, c := range cols {
			null = null || e.skipNulls && c.IsNull(i)
		}
		if null {
			b.AppendNull()
			continue
		}
		o := order.Value(i)
		buf = append(append(buf[:0], o...), e.rows.Row(i)...)
		b.Append(binary.BigEndian.AppendUint32(buf, uint32(len(o))))
	}
	return b.NewArray()
}

// feeder adds the encoded input rows of one group to an accumulator, and appends the aggregate's result to b unless b is nil. The iterator
// called each yields every encoded row with the number of times that it occurs.
type feeder func(acc expr.Accumulator, b array.Builder, each func(func([]byte, int64) bool)) error

// newResumeFunc returns the function with which a user-defined aggregate continues from its stored state, instead of reading all rows again.
func newResumeFunc(c *plan.AggregateCall, feed feeder) op.ResumeFunc {
	return func(b array.Builder, from []byte, each func(func([]byte, int64) bool)) ([]byte, error) {
		acc := c.Func.Aggregate().(expr.Resumable)
		if from != nil {
			stored, _, err := row.DecodeRow(bytes.Clone(from), nil, nil)
			if err != nil {
				return nil, err
			}
			acc.Resume(stored)
		}
		err := feed(acc, b, each)
		return row.EncodeRow(nil, acc.State()), err
	}
}

// describeDirect prepares the direct arguments of an aggregate, such as the fraction of percentile_cont, for the operator's description. It
// expands lists, which would otherwise be printed as addresses. The description must be the same in every run, or checkpoints would not load.
func describeDirect(direct []row.Value) []any {
	shown := make([]any, len(direct))
	for i, v := range direct {
		shown[i] = v
		if v.Kind() == row.KindList || v.List() != nil {
			shown[i] = describeDirect(v.List())
		}
	}
	return shown
}
