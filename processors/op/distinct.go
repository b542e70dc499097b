package op

import (
	"encoding/binary"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/processors/state"
)

// distinctSet implements DISTINCT for one aggregate call, as in count(DISTINCT x). It counts how often each value of the argument occurs in
// each group, so that the call's accumulator sees a value only when it first appears and when it finally disappears.
type distinctSet struct {
	codec   *state.Codec
	values  state.Table // group id and value
	counts  []int64     // by id in values
	rows    state.Rows
	ids     []uint32
	weights []int64
	// zero lists the values whose count has reached 0. The method sweep removes them at the end of the step.
	zero    []uint32
	counted []int32    // the rows of a chunk whose weight is not 0
	cold    state.Cold // the counts that were evicted to disk
}

func newDistinctSet(schema *arrow.Schema, col int) (*distinctSet, error) {
	c, err := state.NewKeyCodec(pick(schema, []int{col}), groupPrefix)
	if err != nil {
		return nil, err
	}
	return &distinctSet{codec: c}, nil
}

// groupPrefix is the length of the group's id, with which each key of distinctSet.values begins.
const groupPrefix = 4

// distinctWeights counts a chunk's values, and returns the weight that the accumulator gets for each row: 1 if the row's value is new in its group,
// -1 if it was the last occurrence, and otherwise 0. Rows of weight 0 (null or filtered out) are not counted.
func (d *distinctSet) distinctWeights(table *state.Table, groups []uint32, col arrow.Array, from int, weights []int64) []int64 {
	counted, n := extend(d.counted[:0], len(groups)), 0
	for i := range counted {
		w := int64(1)
		if weights != nil {
			w = weights[i]
		}
		counted[n] = int32(from + i)
		n += int(uint64(w|-w) >> 63) // 1 unless w is 0, without a branch
	}
	d.counted = counted[:n]
	values := Take(col, d.counted)
	defer values.Release()
	d.codec.Encode([]arrow.Array{values}, 0, len(d.counted), &d.rows)
	for k, r := range d.counted {
		binary.LittleEndian.PutUint32(d.rows.Data[d.rows.Offsets[k]:], groups[int(r)-from])
	}
	d.rows.Hash()
	d.ids = extend(d.ids[:0], len(d.counted))
	d.values.Upsert(&d.rows, d.ids)
	d.counts = extend(d.counts, d.values.IDs())
	d.fetch(table)
	d.weights = extend(d.weights[:0], len(groups))
	clear(d.weights)
	for k, v := range d.ids {
		i := int(d.counted[k]) - from
		w := int64(1)
		if weights != nil {
			w = weights[i]
		}
		was := d.counts[v]
		d.counts[v] += w
		switch now := d.counts[v]; {
		case was <= 0 && now > 0:
			d.weights[i] = 1
		case was > 0 && now <= 0:
			d.weights[i] = -1
		}
		if d.counts[v] == 0 {
			d.zero = append(d.zero, v)
		}
	}
	return d.weights
}

// sweep removes the values whose count is still 0.
func (d *distinctSet) sweep() {
	for _, v := range d.zero {
		if d.values.Has(v) && d.counts[v] == 0 {
			d.values.Delete(v)
		}
	}
	d.zero = d.zero[:0]
}
