package op

import (
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// maxKeptRowBuffer is the size of the largest buffer that is kept for the next tick.
const maxKeptRowBuffer = 4 << 20

// Consolidator adds up the weights of equal rows.
type Consolidator struct {
	codec *state.Codec
	rows  state.Rows
}

// NewConsolidator makes a Consolidator of batches with the given columns.
func NewConsolidator(schema *arrow.Schema) (*Consolidator, error) {
	codec, err := state.NewCodec(schema, 0)
	return &Consolidator{codec: codec}, err
}

// Consolidate returns b without the rows whose weights cancel, with retractions first. A batch without retractions is returned unchanged.
func (c *Consolidator) Consolidate(b processors.Batch) processors.Batch {
	n := b.Len()
	if !Retracts(b) || n == 0 {
		return b.Retain()
	}
	c.codec.Encode(b.Rows.Columns(), 0, n, &c.rows)
	var table state.Table
	ids := make([]uint32, n)
	table.Upsert(&c.rows, ids)
	if cap(c.rows.Data) > maxKeptRowBuffer {
		c.rows = state.Rows{}
	}
	c.rows.Free()
	weights := make([]int64, table.IDs())
	first := make([]int32, table.IDs()) // by id: the index in b of one copy of the row
	for i, id := range ids {
		if weights[id] == 0 {
			first[id] = int32(i)
		}
		weights[id] += b.Weights[i]
	}
	var rows []int32
	var out []int64
	for _, sign := range []int64{-1, 1} {
		for id, w := range weights {
			if w*sign > 0 {
				rows, out = append(rows, first[id]), append(out, w)
			}
		}
	}
	if len(rows) == 0 {
		return processors.Batch{}
	}
	return processors.Batch{Rows: TakeRecord(b.Rows, rows), Weights: out}
}

// Retracts reports whether a batch has a negative weight.
func Retracts(b processors.Batch) bool {
	return slices.ContainsFunc(b.Weights, func(w int64) bool { return w < 0 })
}
