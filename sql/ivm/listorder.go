package ivm

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"
	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/processors/state"
	"github.com/miracledb/miracledb/sql/plan"
)

// Users pair the elements of array_agg(a) and array_agg(b), because PostgreSQL passes a group's rows to all aggregates in one order. Each
// call of a circuit stores and sorts its own arguments. The calls therefore share a last sort key, the tie-breaker, which is computed from
// the arguments of all of them.

// tieBreakerPrefix is the number of bytes that a tie-breaker copies from the encoded arguments, so that short rows keep the order of their
// bytes. A hash stands for the rest, because each call would otherwise store the arguments of all calls.
const tieBreakerPrefix = 12

// listsRows reports whether a call's result has an element for each input row, in the order of those rows.
func listsRows(c *plan.AggregateCall) bool {
	switch c.Func.Name {
	case "array_agg", "string_agg", "json_agg", "jsonb_agg", "json_object_agg", "jsonb_object_agg":
		return c.Func.Routine == nil && !c.Distinct
	}
	return false
}

// addTieBreaker sets g.tieBreaker if several calls list their rows.
func (g *aggregateCompiler) addTieBreaker() error {
	lists := slices.DeleteFunc(slices.Clone(g.node.Calls), func(c plan.AggregateCall) bool { return !listsRows(&c) })
	if len(lists) < 2 || !g.c.derived.alignsLists {
		return nil
	}
	var columns []int
	for i := range lists {
		arguments, err := g.addFilteredArguments(&lists[i])
		if err != nil {
			return err
		}
		columns = append(columns, arguments...)
	}
	codec, err := state.NewCodec(pick(g.in.schema, columns), 0)
	if err != nil {
		return err
	}
	e := &tieBreakerEncoder{codec: codec, columns: columns}
	g.tieBreaker = g.in.column(g.addBinaryColumn(e.encode, fmt.Sprintf("tie-breaker of %v", columns)))
	return nil
}

// addFilteredArguments adds the columns of a call's FILTER and arguments, and returns their indexes.
func (g *aggregateCompiler) addFilteredArguments(c *plan.AggregateCall) (columns []int, err error) {
	filter, endFilter, err := g.beginFilter(c)
	if err != nil {
		return nil, err
	}
	defer endFilter()
	if filter >= 0 {
		columns = append(columns, filter)
	}
	arguments, err := g.addColumns(c.Args...)
	return append(columns, arguments...), err
}

// tieBreakerEncoder computes the tie-breaker of each row from some of its columns.
type tieBreakerEncoder struct {
	codec   *state.Codec
	columns []int
	rows    state.Rows
}

func (e *tieBreakerEncoder) encode(in arrow.Record) arrow.Array {
	n := int(in.NumRows())
	e.codec.Encode(pickArrays(in, e.columns), 0, n, &e.rows)
	b := array.NewBinaryBuilder(memory.DefaultAllocator, arrow.BinaryTypes.Binary)
	defer b.Release()
	var key []byte
	for i := range n {
		encoded := e.rows.Row(i)
		key = append(key[:0], encoded[:min(len(encoded), tieBreakerPrefix)]...)
		key = binary.BigEndian.AppendUint64(key, xxh3.Hash(encoded))
		b.Append(key)
	}
	return b.NewArray()
}
