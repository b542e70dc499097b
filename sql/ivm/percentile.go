package ivm

import (
	"encoding/binary"
	"slices"

	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/processors/state"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file makes percentile_cont and percentile_disc incremental. The operator keeps each group's values sorted, with a cursor near each
// requested rank, so that a change does not read all values of the group again.

// maxFractions bounds the number of cursors that one percentile call keeps in a group's sorted values. There is normally one cursor for each
// requested fraction, and each change of the group is compared with all of them.
const maxFractions = 32

// byRank returns the op.Ranked with which an exact percentile reads only the few values that it needs. It returns nil for any other
// aggregate, and for a percentile that must read all values. types has the types of the fraction and the value.
func (g *aggregateCompiler) byRank(c *plan.AggregateCall, codec *state.Codec, types []row.Type, direct []row.Value) *op.Ranked {
	reads := map[string]int{"percentile_cont": 2, "percentile_disc": 1}[c.Func.Name] // This is the number of values read for each fraction.
	isExactPercentile := reads != 0 && c.Func.Routine == nil
	// A view from before catalog.WatermarkSemantics (without hasOrderedOperators) keeps its plan. A group that the watermark closes is
	// computed only once, so it has no use for cursors.
	if !isExactPercentile || c.Distinct || !g.c.derived.hasOrderedOperators || g.c.derived.closesGroups(g.node) {
		return nil
	}
	cursors := 1
	if direct[0].Kind() == row.KindList {
		cursors = min(max(len(direct[0].List()), 1), maxFractions)
	}
	return &op.Ranked{Cursors: cursors, Result: func(b array.Builder, n int64, at func(int, int64) []byte) error {
		env, acc, calls := g.c.timed.exprContext(), c.Func.NewAccumulator(types, c.Typ), 0
		// A row with a NULL value adds no value, and only gives the accumulator its fraction. The values come from the callback below.
		if n > 0 {
			if err := acc.Add(env, []row.Value{direct[0], row.Null}); err != nil {
				return err
			}
		}
		v, err := acc.(expr.Collector).ResultOf(env, int(n), func(rank, _ int) row.Value {
			element := at(calls/reads%cursors, int64(rank)) // Each fraction has its own cursor, unless there are more than maxFractions.
			calls++
			// An element is a sort key, the encoded value, and the length of the key in four bytes.
			end := len(element) - 4
			col := codec.DecodeRows([][]byte{slices.Clone(element[binary.BigEndian.Uint32(element[end:]):end])})[0]
			defer col.Release()
			return row.FromArrow(col, 0, types[1])
		})
		if err == nil {
			row.Append(b, c.Typ, v)
		}
		return err
	}}
}
