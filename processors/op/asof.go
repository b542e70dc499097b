package op

import (
	"bytes"
	"context"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
)

// AsOf joins each left row with the first right row of its group that follows it in the order, or with nulls if there is none. That right
// row is the left row's partner. The sort keys of both inputs are comparable, and no left key equals a right key. A change costs one search
// plus the left rows whose partner changes.
//
// Each input keeps the rows of a group in a sorted set. An entry of that set is a row's sort key followed by the encoded row.
type AsOf struct {
	sortedGroups
	schema *arrow.Schema
	nulls  []byte // the right row of a left row without a partner

	// These fields collect the output: encoded pairs of rows, their weights and their size.
	lefts, rights [][]byte
	weights       []int64
	bytes         int
}

// NewAsOf makes an AsOf.
func NewAsOf(left, right SortedInput) (*AsOf, error) {
	fields := slices.Concat(pick(left.Schema, left.Columns).Fields(), pick(right.Schema, right.Columns).Fields())
	for i := range fields {
		fields[i].Nullable = true
	}
	a := &AsOf{schema: arrow.NewSchema(fields, nil)}
	if err := a.init(left, right); err != nil {
		return nil, err
	}
	a.nulls = a.inputs[1].rowCodec.Nulls()
	return a, nil
}

// Schema is the output's columns: the left ones, then the right ones.
func (a *AsOf) Schema() *arrow.Schema { return a.schema }

// Step implements processors.Operator.
func (a *AsOf) Step(ctx context.Context, _ delta.Position, in []processors.Batch) (processors.Batch, error) {
	left, right := a.inputs[0], a.inputs[1]
	a.stage(in)
	emitter := newRangeEmitter(ctx, &left.rows, func() (processors.Batch, error) { return a.batch(), nil })
	for slot, g := range a.touched {
		// Retractions are joined with the old right rows and insertions with the new right rows, so every emitted pair exists before or
		// after the tick.
		changes := left.changes(slot)
		a.changeLeft(g, changes, true)
		if err := a.changeRight(g, right.changes(slot), emitter); err != nil {
			return processors.Batch{}, err
		}
		a.changeLeft(g, changes, false)
	}
	if err := processors.MeterOf(ctx).Take(a.bytes); err != nil {
		return processors.Batch{}, err
	}
	defer a.endTick(dropEmptyGroups)
	return a.batch(), nil
}

// batch returns the output so far, and clears it.
func (a *AsOf) batch() processors.Batch {
	if len(a.weights) == 0 {
		return processors.Batch{}
	}
	cols := append(a.inputs[0].rowCodec.DecodeRows(a.lefts), a.inputs[1].rowCodec.DecodeRows(a.rights)...)
	b := processors.Batch{Rows: newRecord(a.schema, cols, len(a.weights)), Weights: a.weights}
	a.lefts, a.rights, a.weights, a.bytes = nil, nil, nil, 0
	return b
}

// changeLeft applies the left side's retractions among changes if retractions is set, and otherwise its insertions.
func (a *AsOf) changeLeft(g uint32, changes []change, retractions bool) {
	for i, c := range changes {
		if isRetraction := c.weight < 0; isRetraction == retractions {
			a.put(c.entry, a.partner(g, c.entry), c.weight)
			a.inputs[0].apply(g, changes[i:i+1])
		}
	}
}

// changeRight applies changes of the right side. A left row's partner is the next right row in the order, so a change can give a new
// partner only to the left rows that lie between the changed entry and the preceding right entry, old or new.
func (a *AsOf) changeRight(g uint32, changes []change, emitter *rangeEmitter) error {
	left, right := a.inputs[0], a.inputs[1]
	if left.roots[g] == 0 {
		right.apply(g, changes)
		return nil
	}
	old := make([][]byte, len(changes))
	for i, c := range changes {
		old[i] = a.partner(g, c.entry)
	}
	right.apply(g, changes)
	// from is where the left rows that a change affects begin: at the previous change or the preceding right row, whichever is later.
	var from []byte
	for i, c := range changes {
		right.rows.DescendBelow(right.roots[g], c.entry, func(n uint32, _ int64) bool {
			if entry := right.entry(n); bytes.Compare(entry, from) > 0 {
				from = entry
			}
			return false
		})
		if now := a.partner(g, c.entry); !bytes.Equal(now, old[i]) {
			err := emitter.ascend(left.roots[g], from, func(entry []byte, count int64) int {
				if bytes.Compare(entry, c.entry) > 0 {
					return 0 // This ends the scan. Any other result is the size of the added output.
				}
				a.put(entry, old[i], -count)
				a.put(entry, now, count)
				return 2*(len(entry)+rowOverheadBytes) + len(old[i]) + len(now)
			})
			if err != nil {
				return err
			}
		}
		from = c.entry
	}
	return nil
}

// partner is the first right row at or after an entry.
func (a *AsOf) partner(g uint32, entry []byte) []byte {
	right, row := a.inputs[1], a.nulls
	right.rows.AscendFrom(right.roots[g], entry, func(n uint32, _ int64) bool {
		row = rowOf(right.entry(n))
		return false
	})
	return row
}

func (a *AsOf) put(leftEntry, rightRow []byte, weight int64) {
	a.lefts = append(a.lefts, rowOf(leftEntry))
	a.rights = append(a.rights, rightRow)
	a.weights = append(a.weights, weight)
	a.bytes += len(leftEntry) + len(rightRow)
}
