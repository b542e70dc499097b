package maintain

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/server/runner/changes"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
)

// A circuit usually takes all changes of a step at once. A change that is too large for that is given in parts, and the step ends with the
// last. If both sides of a join change, the new rows of one side would then meet the old rows of the other, in a join of any size. Such a
// view takes the net change of its inputs instead, with all retractions before all insertions. Within one part the circuit does the same.

// changedInput is an input of a view with its chunks in one step.
type changedInput struct {
	rel    *catalog.Relation
	chunks []*changes.Chunk
	// isLarge says that the chunks must be taken one by one.
	isLarge bool
}

// findChanged returns the inputs that change in a step.
func (t *step) findChanged(v *view) (list []changedInput) {
	for _, in := range t.inputs {
		if !slices.Contains(v.inputs, in.relation) {
			continue
		}
		chunks := t.task.s.changes.Range(in.relation, t.ticks.From, t.ticks.To)
		rel, ok := t.Catalog.ByID(in.relation)
		if len(chunks) == 0 || !ok {
			continue
		}
		size, parts := int64(0), false
		for _, c := range chunks {
			size, parts = size+c.Bytes, parts || c.Part
		}
		// The source bounds the ticks that may be merged, but not what a view makes of them.
		grown := rel.Kind == catalog.MaterializedView && len(chunks) > 1 && size > v.o.queueBytes() && !v.program.DependsOnOrder()
		list = append(list, changedInput{rel, chunks, parts || grown})
	}
	return list
}

// hasRows reports whether an input of a view has rows in the step.
func (t *step) hasRows(v *view) bool {
	return slices.ContainsFunc(v.inputs, func(id delta.RelationID) bool { return t.task.s.changes.CountRows(id, t.ticks.From, t.ticks.To) > 0 })
}

// hasNoInput reports whether a step brings the view nothing that its circuit must see.
func (k *task) hasNoInput(t *step, v *view) (bool, error) {
	for _, in := range t.findChanged(v) {
		selection := v.selectionOf(in.rel.ID)
		if in.isLarge || selection == nil {
			return false, nil
		}
		j, err := k.s.changes.Join(in.chunks)
		if err != nil {
			return false, err
		}
		if rows, routed := k.o.routes.selectRows(j, v.program, selection); !routed || len(rows) > 0 || len(j.Deltas) > 1 {
			return false, nil
		}
	}
	return true, nil
}

// moment returns the moment of a circuit's step to a Position, which is the end of the step or, for a part of it, its start.
func (t *step) moment(to delta.Position) ivm.Moment {
	m := t.frame.moment
	if to != t.To {
		m = ivm.Moment{Now: m.Now, Partial: true, Replicated: m.Replicated}
	} else if slices.ContainsFunc(t.inputs, func(in input) bool { return in.relation == arrivals }) {
		m.Appends = changes.JoinArrivals(t.task.s.changes.Range(arrivals, t.ticks.From, t.ticks.To))
	}
	m.Reprieve, m.Catalog = t.task.o.Log.History().Reprieve(), t.Catalog
	if slices.ContainsFunc(t.inputs, func(in input) bool { return in.held }) {
		m.Running = t.heldProgram
	}
	return m
}

// heldProgram is an ivm.Running for the views that wait for the step.
func (t *step) heldProgram(id delta.RelationID) *ivm.Program {
	for _, in := range t.inputs {
		if in.relation == id && in.held && in.outcome.running {
			return in.outcome.program
		}
	}
	return nil
}

// errNotRunning ends the parts of a step in which the view has stopped or lost its state.
var errNotRunning = errors.New("the view is no longer running")

// feed steps a view's circuit with the changes of its inputs. After each part, and after the last, it calls took, which finds the result in
// v.stepping.
func (t *step) feed(ctx context.Context, v *view, encode bool, took func(last bool) error) error {
	inputs := t.findChanged(v)
	appends := 0
	for _, in := range inputs {
		for _, c := range in.chunks {
			appends += c.Appends
		}
	}
	run := func(deltas changes.Deltas, to delta.Position, m ivm.Moment) error {
		v.stepping = stepping{appends: appends}
		v.step(ctx, deltas, to, m, encode)
		if err := took(to == t.To); err != nil || v.isRunning() {
			return err
		}
		return errNotRunning
	}
	part := func(deltas changes.Deltas) error { return run(deltas, t.From, t.moment(t.From)) }
	var err error
	if net, bySign := v.needsNetChange(inputs); net {
		inputs, err = nil, t.feedNet(v, inputs, bySign, part)
	} else {
		inputs, err = t.feedParts(v, inputs, part)
	}
	last := changes.Deltas{}
	for i := 0; i < len(inputs) && err == nil; i++ {
		err = t.addInput(last, v, inputs[i].chunks)
	}
	if err == nil {
		err = run(last, t.To, t.moment(t.To))
	}
	if err == errNotRunning {
		return nil
	}
	return err
}

// addInput adds consecutive chunks of one relation to deltas, without the rows that its route keeps from the view.
func (t *step) addInput(deltas changes.Deltas, v *view, chunks []*changes.Chunk) error {
	j, err := t.task.s.changes.Join(chunks)
	if err != nil {
		return err
	}
	maps.Copy(deltas, j.Deltas)
	for id, d := range j.Deltas {
		if selection := v.selectionOf(id); selection != nil {
			if rows, routed := v.o.routes.selectRows(j, v.program, selection); routed {
				deltas[id] = pickRows(d, rows)
			}
		}
	}
	return nil
}

// feedParts passes on the chunks of the large inputs in their order, and returns what is left for the end of the step. That is the last
// chunk of each, unless a temporal join must see its whole table before the first event.
func (t *step) feedParts(v *view, inputs []changedInput, part func(changes.Deltas) error) (rest []changedInput, _ error) {
	eventsInParts := slices.ContainsFunc(inputs, func(in changedInput) bool { return in.isLarge && in.rel.OnlyAdds() })
	for _, events := range []bool{false, true} {
		for _, in := range inputs {
			if in.rel.OnlyAdds() != events {
				continue
			}
			first := 0
			if eventsInParts && !events && v.rel.Temporal {
				first = len(in.chunks)
			} else if in.isLarge {
				first = len(in.chunks) - 1
			}
			for i := range first {
				deltas := changes.Deltas{}
				if err := t.addInput(deltas, v, in.chunks[i:i+1]); err != nil {
					return nil, err
				}
				if err := part(deltas); err != nil {
					return nil, err
				}
			}
			if in.chunks = in.chunks[first:]; len(in.chunks) > 0 {
				rest = append(rest, in)
			}
		}
	}
	return rest, nil
}

// needsNetChange reports whether parts that may retract rows reach a join from a view, which may have passed through states that never
// existed, or reach a join whose other side changes too. In the second case bySign is set. The view must be able to take them in any order.
func (v *view) needsNetChange(inputs []changedInput) (net, bySign bool) {
	var large, retracts, fromView bool
	for _, in := range inputs {
		large, retracts = large || in.isLarge, retracts || !in.rel.OnlyAdds()
		fromView = fromView || in.isLarge && in.rel.Kind == catalog.MaterializedView && !in.rel.AppendOnly
	}
	// Watermarks and expired buckets belong to the chunk that brings them.
	if !large || !retracts || v.hasOrderedReader || v.program.DependsOnOrder() || slices.ContainsFunc(v.inputs, ivm.IsAuxiliary) {
		return false, false
	}
	changing := func(id delta.RelationID) bool {
		return slices.ContainsFunc(inputs, func(in changedInput) bool { return in.rel.ID == id })
	}
	bySign = v.program.ChangesMeet(changing)
	return bySign || fromView && v.program.Joins(), bySign
}

// feedNet passes on the net change of the inputs. With bySign all retractions come first, and otherwise the old and the new row of a key are
// in one part.
func (t *step) feedNet(v *view, inputs []changedInput, bySign bool, part func(changes.Deltas) error) error {
	var nets []*netChange
	defer func() {
		for _, n := range nets {
			n.tally.Close()
		}
	}()
	for _, id := range v.inputs { // in the order of the circuit's sides
		i := slices.IndexFunc(inputs, func(in changedInput) bool { return in.rel.ID == id })
		if i < 0 {
			continue
		}
		n := newNetChange(v, inputs[i].rel, bySign)
		nets = append(nets, n)
		for c := range inputs[i].chunks {
			j, err := t.task.s.changes.Join(inputs[i].chunks[c : c+1])
			if err != nil {
				return err
			}
			if err := n.add(j.Deltas[id]); err != nil {
				return err
			}
		}
	}
	signs := []int64{0}
	if bySign {
		signs = []int64{-1, 1}
	}
	for _, sign := range signs {
		for _, n := range nets {
			if err := n.eachPiece(v.o, t, sign, part); err != nil {
				return err
			}
		}
		slices.Reverse(nets) // the left side of a left join leaves first and returns last, so its rows never lack their partners
	}
	return nil
}

// netChange is the net change of the columns that a view reads of a relation. An entry is the encoded key, the encoded values, and
// the length of the key in four bytes.
type netChange struct {
	rel     *catalog.Relation
	columns []int
	// keyed counts the first columns, which are the relation's key.
	keyed int
	tally *spill.Tally
}

func newNetChange(v *view, rel *catalog.Relation, bySign bool) *netChange {
	n := &netChange{rel: rel, tally: v.o.Tally()}
	if !bySign && rel.Keyed() {
		n.columns, n.keyed = slices.Clone(rel.Key), len(rel.Key)
	}
	for column := range rel.Columns {
		if v.program.ReadsColumn(rel.ID, column) && !slices.Contains(n.columns, column) {
			n.columns = append(n.columns, column)
		}
	}
	return n
}

func (n *netChange) add(d delta.Delta) error {
	values, entry := make(row.Row, len(n.columns)), []byte(nil)
	for i := range d.Len() {
		for k, c := range n.columns {
			values[k] = row.PeekArrow(d.Rows.Column(c), i, n.rel.Columns[c].Type)
		}
		entry = row.EncodeRow(entry[:0], values[:min(max(n.keyed, 1), len(values))]) // without a key, the first column is the best guess
		keyBytes := len(entry)
		entry = binary.BigEndian.AppendUint32(row.EncodeRow(entry, values), uint32(keyBytes))
		if err := n.tally.Add(entry, d.Weight(i)); err != nil {
			return err
		}
	}
	return nil
}

// eachPiece passes the rows whose weights have a sign to part, or for the sign 0 all rows. The columns that were not kept are NULL.
func (n *netChange) eachPiece(o *options, t *step, sign int64, part func(changes.Deltas) error) error {
	c, size := tick.NewChanges(n.rel), 0
	defer c.Rows.Release()
	flush := func() error {
		piece := c.Delta(t.From, t.To)
		defer piece.Release()
		if size = 0; piece.Len() == 0 {
			return nil
		}
		return part(changes.Deltas{n.rel.ID: piece})
	}
	kept, full := make(row.Row, len(n.columns)), make(row.Row, len(n.rel.Columns))
	var previous []byte
	// A part ends within a key only if that has many rows.
	isFull := func(times int) bool { return c.Rows.Len() >= times*o.pieceRows() || size >= times*o.pieceBytes() }
	err := n.tally.Each(func(entry []byte, weight int64) error {
		if weight*sign < 0 {
			return nil
		}
		end := len(entry) - 4
		key := entry[:binary.BigEndian.Uint32(entry[end:])]
		if isFull(1) && !bytes.Equal(key, previous) {
			if err := flush(); err != nil {
				return err
			}
		}
		previous = append(previous[:0], key...)
		values, _, err := row.DecodeRow(bytes.Clone(entry[len(key):end]), kept, nil)
		if err != nil {
			return err
		}
		for k, column := range n.columns {
			full[column] = values[k]
		}
		copies := int64(1)
		if n.rel.OnlyAdds() { // the rows of a stream have no weights
			copies, weight = weight, 1
		}
		for ; copies > 0 && err == nil; copies-- {
			c.Add(full, weight)
			size += len(entry)
			if isFull(2) {
				err = flush()
			}
		}
		return err
	})
	if err != nil {
		return err
	}
	return flush()
}
