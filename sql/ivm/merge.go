package ivm

import (
	"encoding/binary"
	"fmt"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file compiles two families of aggregates: sketches, which are stored as bins with counts, and first and last.

// histogram compiles a mergeable aggregate, such as percentile_agg or hyperloglog. Each group stores bins with their counts, instead of all
// its values.
func (g *aggregateCompiler) histogram(c *plan.AggregateCall, call op.Call, m expr.Mergeable) {
	arg := c.Args[0].Type()
	var key [8]byte
	call.Kind, call.Result = op.Fold, row.ArrowField(row.Column{Type: c.Typ})
	call.Elements = func(col arrow.Array, i int, add func([]byte, int64)) error {
		return m.Bins(row.PeekArrow(col, i, arg), func(bin uint64, count int64) { add(binary.BigEndian.AppendUint64(key[:0], bin), count) })
	}
	if c.Func.Name == "rollup" { // Its argument is an encoded sketch, which may be malformed.
		call.Check = func(col arrow.Array, i int) error { return m.Bins(row.PeekArrow(col, i, arg), func(uint64, int64) {}) }
	}
	call.Fold = func(b array.Builder, each func(func([]byte, int64) bool)) error {
		row.Append(b, c.Typ, expr.StoreHistogram(func(yield func(uint64, int64) bool) {
			each(func(bin []byte, count int64) bool { return yield(binary.BigEndian.Uint64(bin), count) })
		}))
		return nil
	}
	g.folds = append(g.folds, fmt.Sprintf("; histogram %s", c.Func.Name))
	g.results = append(g.results, aggregateResult{[]int{g.addCall(call)}, firstColumn})
}

// firstLastKinds maps first and last to the minimum and the maximum of a byte string that encodes (time, value). See compileFirstOrLast.
var firstLastKinds = map[string]op.CallKind{"first": op.Min, "last": op.Max}

// compileFirstOrLast compiles first(value, time) or last(value, time). It packs both arguments into a byte string that sorts by time, takes
// the minimum or maximum of those strings, and extracts the value from the result.
func (g *aggregateCompiler) compileFirstOrLast(c *plan.AggregateCall, kind op.CallKind, call op.Call) error {
	types, encoding := typesOf(c.Args), g.c.derived.sortEncoding
	// The packed form is a sort key, then the encoded value, then the key's length. The value is repeated because a sort key drops whatever
	// does not affect the order.
	pack := &expr.Func{Name: "by_time", Eval: func(_ *expr.Ctx, args []row.Value) (row.Value, error) {
		if args[1].IsNull() {
			return row.Null, nil
		}
		key := encoding.AppendSortKey(make([]byte, 0, 48), types[1], args[1], false)
		key = encoding.AppendSortKey(key, types[0], args[0], false)
		return row.NewBytes(binary.BigEndian.AppendUint32(row.EncodeRow(key, args[:1]), uint32(len(key)))), nil
	}}
	at, err := g.addColumns(&expr.Call{Func: pack, Args: c.Args, Typ: row.T(row.Bytea)})
	if err != nil {
		return err
	}
	call.Kind, call.Arg = kind, at[0]
	g.results = append(g.results, aggregateResult{[]int{g.addCall(call)}, func(cols []expr.Expr) (expr.Expr, error) {
		return &expr.Call{Func: unpack, Args: cols, Typ: c.Typ}, nil
	}})
	return nil
}

var unpack = &expr.Func{Name: "value_of", Strict: true, Eval: func(_ *expr.Ctx, args []row.Value) (row.Value, error) {
	packed := []byte(args[0].Str())
	end := len(packed) - 4
	value, _, err := row.DecodeRow(packed[binary.BigEndian.Uint32(packed[end:]):end], nil, nil)
	if err != nil {
		return row.Null, err
	}
	return value[0], nil
}}
