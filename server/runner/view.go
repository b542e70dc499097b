package runner

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// view is one materialized view at work. One goroutine uses it at a time.
type view struct {
	o       *Options
	rel     *catalog.Relation
	schema  *row.Schema
	program *ivm.Program
	inputs  []delta.RelationID
	flow    *flow
	// synced is false until the circuit has been filled or restored.
	synced bool
	// pending is what the circuit's result differs from the heap's rows; nil when they agree, as they do between ticks.
	pending *difference
	// broken is why the view no longer follows; its rows stay as they were.
	broken error
	// reading is what the query of a recomputed view reads while its circuit runs.
	reading *reading

	// out and failed are the result of the last step; edits is out as the heap takes it, in the memory of encoded.
	out     delta.Delta
	failed  error
	edits   []heap.Edit
	encoded []byte
}

// open compiles a definition into v. The circuit is empty. A query that does not compile leaves the view broken.
func (v *view) open(o *Options, rel *catalog.Relation, snap *catalog.Snapshot) *view {
	v.pending.close()
	*v = view{o: o, rel: rel, schema: rel.RowSchema(), flow: &flow{}}
	if v.program, v.broken = o.Compile(rel, snap, v.query); v.broken == nil {
		v.inputs = v.program.Circuit.Inputs()
	}
	return v
}

// computes reports whether a definition has the rows that the view computes.
func (v *view) computes(rel *catalog.Relation) bool {
	return v.rel.ID == rel.ID && v.rel.Query == rel.Query && slices.Equal(v.rel.DependsOn, rel.DependsOn) &&
		v.rel.Options["emit"] == rel.Options["emit"]
}

// due reports whether the view's circuit still has to take the tick that ends at a Position.
func (v *view) due(to log.Position) bool {
	return v.synced && v.broken == nil && v.program.Circuit.Position().Less(to)
}

// recomputed reports whether the view runs its whole query in each tick.
func (v *view) recomputed() bool { return v.program.Class == ivm.Recompute }

// work is the number of rows that deltas have for the view.
func (v *view) work(deltas map[delta.RelationID]delta.Delta) (n int) {
	for _, id := range v.inputs {
		n += deltas[id].Len()
	}
	return n
}

// step runs the circuit and, if asked, encodes its output. It touches nothing but the view.
func (v *view) step(ctx context.Context, deltas map[delta.RelationID]delta.Delta, to log.Position, encode bool) {
	if v.out, v.failed = v.program.Circuit.Step(ctx, deltas, to); v.failed == nil && encode {
		v.encode(v.out)
	}
}

// encode turns a change of the view into its edits: one for each key, in the order of keys, which the heap takes fastest.
func (v *view) encode(d delta.Delta) []heap.Edit {
	if cap(v.edits) > 2*partRows {
		v.edits, v.encoded = nil, nil
	}
	all, buf, keyed := v.edits[:0], v.encoded[:0], v.rel.Keyed()
	r := make(row.Row, len(v.schema.Columns))
	for i := range d.Len() {
		w, start := d.Weight(i), len(buf)
		switch {
		case !keyed:
			buf = row.EncodeRow(buf, peek(d.Rows, i, v.schema, r))
			all = append(all, heap.Edit{Key: buf[start:], Weight: w})
		case w < 0:
			for _, c := range v.rel.Key {
				r[c] = row.PeekArrow(d.Rows.Column(c), i, v.schema.Columns[c].Type)
			}
			buf = rows.Key(buf, v.rel, r)
			all = append(all, heap.Edit{Key: buf[start:]})
		case w > 0:
			buf = rows.Key(buf, v.rel, peek(d.Rows, i, v.schema, r))
			middle := len(buf)
			buf = row.EncodeRow(buf, r)
			all = append(all, heap.Edit{Key: buf[start:middle], Row: buf[middle:]})
		}
	}
	// A key's deletion sorts before its new row.
	slices.SortFunc(all, func(a, b heap.Edit) int { return cmp.Or(bytes.Compare(a.Key, b.Key), len(a.Row)-len(b.Row)) })
	v.edits, v.encoded = all[:0], buf
	for i, e := range all {
		if i+1 < len(all) && bytes.Equal(e.Key, all[i+1].Key) {
			all[i+1].Weight += e.Weight
		} else if keyed || e.Weight != 0 {
			v.edits = append(v.edits, e)
		}
	}
	return v.edits
}
