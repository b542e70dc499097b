package maintain

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// A large change of a table or a view reaches its readers in parts. If the tick also changes the other side of a reader's join, the new
// rows of one side would meet the old rows of the other, in a join of any size. Such a reader is deferred: its inputs are collected until
// they are complete, and it then takes all retractions before all insertions. Within one step the circuit does the same.

// deferrals are the views that are deferred in the tick whole, which is nil between ticks.
type deferrals struct {
	whole  *tick.Tick
	groups []*deferral
}

// deferral holds the inputs of the views of one level that the same part has reached first.
type deferral struct {
	level  int
	views  []*view
	inputs []*deferredInput
}

// deferredInput is the net change of some columns of a relation. An entry is the length of the encoded values in four bytes, and the values.
type deferredInput struct {
	rel     *catalog.Relation
	columns []int
	tally   *spill.Tally
}

// close ends the tick. Any files that it fails to remove are removed at the next start.
func (d *deferrals) close() {
	for _, g := range d.groups {
		for _, in := range g.inputs {
			in.tally.Close()
		}
		for _, v := range g.views {
			v.deferred = false
		}
	}
	*d = deferrals{}
}

// stepDeferred collects the deltas of t for the deferred views of a level. If t is the end of the tick, it steps these views.
func (mt *maintainer) stepDeferred(ctx context.Context, level int, t *tick.Tick, b *heap.Batch) error {
	whole := mt.deferrals.whole
	if whole != nil && t != whole {
		mt.deferViews(level, t)
	}
	for _, g := range mt.deferrals.groups {
		if g.level != level {
			continue
		}
		for _, in := range g.inputs {
			if err := in.add(t.Deltas[in.rel.ID]); err != nil {
				return err
			}
		}
		for sign := int64(-1); sign <= 1 && t == whole; sign += 2 {
			for _, in := range g.inputs {
				if err := in.eachPiece(mt.o, t, sign, func(piece delta.Delta) error { return mt.stepPiece(ctx, g.views, piece, b) }); err != nil {
					return err
				}
			}
			slices.Reverse(g.inputs) // the left side of a left join leaves first and returns last, so its rows never lack their partners
		}
	}
	return nil
}

// deferViews defers the views of a level that cannot take a part of the tick yet.
func (mt *maintainer) deferViews(level int, part *tick.Tick) {
	g := &deferral{level: level}
	var changing map[delta.RelationID]bool
	var inputs []delta.RelationID
	for _, v := range mt.levels[level] {
		if v.deferred || !v.isDue(part.To) || v.countInputRows(part.Deltas) == 0 {
			continue
		}
		if changing == nil {
			changing = mt.findChanging(part)
		}
		if v.needsRetractionsFirst(part.Catalog, changing) && !mt.hasJoiningReader(v) {
			v.deferred, v.divided = true, part.To
			g.views, inputs = append(g.views, v), append(inputs, v.inputs...)
		}
	}
	for i, id := range inputs {
		if slices.Contains(inputs[:i], id) {
			continue
		}
		rel, _ := part.Catalog.ByID(id)
		in := &deferredInput{rel: rel, tally: mt.o.Tally()}
		for column := range rel.Columns {
			if slices.ContainsFunc(g.views, func(v *view) bool { return v.program.ReadsColumn(id, column) }) {
				in.columns = append(in.columns, column)
			}
		}
		g.inputs = append(g.inputs, in)
	}
	if len(g.views) > 0 {
		mt.deferrals.groups = append(mt.deferrals.groups, g)
	}
}

// findChanging returns the relations that the tick may change.
func (mt *maintainer) findChanging(part *tick.Tick) map[delta.RelationID]bool {
	t, changing := mt.deferrals.whole, map[delta.RelationID]bool{}
	for id, d := range t.Deltas {
		changing[id] = d.Len() > 0
	}
	for id := range part.Deltas {
		changing[id] = true
	}
	for _, rel := range t.Large {
		changing[rel.ID] = true
	}
	for _, c := range t.Bulk.Commits {
		if rel, ok := t.Catalog.ByTopic(c.Partition.Topic); ok {
			changing[rel.ID] = true
		}
	}
	for _, v := range mt.views { // the views are in dependency order
		if !v.synced || v.pending != nil || slices.ContainsFunc(v.inputs, func(id delta.RelationID) bool { return changing[id] }) {
			changing[v.rel.ID] = true
		}
	}
	return changing
}

// needsRetractionsFirst reports whether changes that may retract rows reach both sides of a join, and the view may take them in any order.
func (v *view) needsRetractionsFirst(snap *catalog.Snapshot, changing map[delta.RelationID]bool) bool {
	retracts := false
	for _, id := range v.inputs {
		rel, ok := snap.ByID(id)
		if !ok { // watermarks and expired buckets belong to the step that brings them
			return false
		}
		retracts = retracts || changing[id] && !rel.OnlyAdds()
	}
	return retracts && !v.hasOrderedReader && !v.isRecomputed() && !v.program.DependsOnOrder() &&
		v.program.ChangesMeet(func(id delta.RelationID) bool { return changing[id] })
}

// hasJoiningReader reports whether a view with a join reads v, directly or not. That join would get the rows that v has between its
// retractions and its insertions.
func (mt *maintainer) hasJoiningReader(v *view) bool {
	reached := map[delta.RelationID]bool{v.rel.ID: true}
	for _, reader := range mt.views { // the views are in dependency order
		if reader.broken == nil && !reader.isRecomputed() && slices.ContainsFunc(reader.inputs, func(id delta.RelationID) bool { return reached[id] }) {
			if reached[reader.rel.ID] = true; reader.program.Joins() {
				return true
			}
		}
	}
	return false
}

// stepPiece steps deferred views with a piece of an input, and passes their changes on as parts of the tick. It releases the piece.
func (mt *maintainer) stepPiece(ctx context.Context, views []*view, piece delta.Delta, b *heap.Batch) error {
	defer piece.Release()
	t, inputs := mt.deferrals.whole, map[delta.RelationID]delta.Delta{piece.Relation: piece}
	for _, v := range views {
		if !v.isDue(t.To) || v.countInputRows(inputs) == 0 {
			continue
		}
		v.stepping = stepping{appends: countAppends(t)}
		mt.workOn(ctx, v, func() { v.step(ctx, inputs, t.From, mt.momentOf(t, t.From), b != nil) })
		if err := mt.takePartialResult(ctx, v, t, b); err != nil {
			return err
		}
	}
	return nil
}

// takePartialResult is takeResult for a step that ends before the tick t does.
func (mt *maintainer) takePartialResult(ctx context.Context, v *view, t *tick.Tick, b *heap.Batch) error {
	if v.failed != nil {
		return mt.takeResult(ctx, v, t, b)
	}
	return mt.stepReaders(ctx, t, b, func(part *tick.Tick) error { return mt.takeResult(ctx, v, part, b) })
}

func (in *deferredInput) add(d delta.Delta) error {
	values, entry := make(row.Row, len(in.columns)), make([]byte, 4)
	for i := range d.Len() {
		for k, c := range in.columns {
			values[k] = row.PeekArrow(d.Rows.Column(c), i, in.rel.Columns[c].Type)
		}
		entry = row.EncodeRow(entry[:4], values)
		binary.BigEndian.PutUint32(entry, uint32(len(entry)-4))
		if err := in.tally.Add(entry, d.Weight(i)); err != nil {
			return err
		}
	}
	return nil
}

// eachPiece passes the rows whose weights have a sign to fn, which must release each piece. The columns that were not kept are NULL.
func (in *deferredInput) eachPiece(o *options, t *tick.Tick, sign int64, fn func(delta.Delta) error) error {
	c, size := tick.NewChanges(in.rel), 0
	defer c.Rows.Release()
	kept, full := make(row.Row, len(in.columns)), make(row.Row, len(in.rel.Columns))
	err := in.tally.Each(func(entry []byte, weight int64) error {
		if weight*sign <= 0 {
			return nil
		}
		values, _, err := row.DecodeRow(bytes.Clone(entry[4:]), kept, nil)
		if err != nil {
			return err
		}
		for k, column := range in.columns {
			full[column] = values[k]
		}
		copies := int64(1)
		if in.rel.OnlyAdds() { // the rows of a stream have no weights
			copies, weight = weight, 1
		}
		for ; copies > 0 && err == nil; copies-- {
			c.Add(full, weight)
			if size += len(entry); c.Rows.Len() >= o.pieceRows() || size >= o.pieceBytes() {
				size, err = 0, fn(c.Delta(t.From, t.To))
			}
		}
		return err
	})
	if err != nil {
		return err
	}
	return fn(c.Delta(t.From, t.To))
}
