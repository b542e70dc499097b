package view

import (
	"context"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/server/runner/changes"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/sql/backfill"
	"github.com/miracledb/miracledb/sql/restate"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
)

// A backfill must read its inputs as its transaction will leave them, although the stores and the ticks have the committed rows. An input
// that differs in this way is a draft:
//
//	input                     stored rows                    changes until the commit          changes of the commit
//	with new columns          padded                         padded                            taken
//	restated stream           the transaction's result       restated here                     none
//	new or rewritten table    a copy of the transaction's    none                              the same rows, so left out
//	view under a new id       staged by its own backfill     the output of that backfill       taken, if that view adopts its backfill

// draft is one such input. At most one of events, table and source is set.
type draft struct {
	rel *catalog.Relation
	// width is the number of columns in the rows that are read.
	width int

	events       *columnar.Relation
	restatements []*restate.Program

	// copiedRows counts the rows of table.
	table      *changes.Buffer
	copiedRows int

	source *Backfill
	// staged shows the rows that source had when this backfill began.
	staged *viewstore.Reading

	// release frees events, table or staged, and may be nil.
	release func()
}

// tableTick is the tick under which draft.table has its rows.
const tableTick schedule.Tick = 1

// FindDrafts prepares the inputs that the transaction has redefined, and reports whether the view can be computed from them. findStaged
// returns the backfill of a view that is not committed, or nil. It runs in the goroutine of the transaction.
func (b *Backfill) FindDrafts(ctx context.Context, findStaged func(delta.RelationID) *Backfill) (isPossible bool, err error) {
	v, committed := b.view, b.view.o.Catalog.Current()
	v.drafts = map[delta.RelationID]*draft{}
	for _, id := range v.inputs {
		rel, isRelation := b.request.Catalog.ByID(id)
		was, isCommitted := committed.ByID(id)
		if !isRelation || isCommitted && was.Version == rel.Version {
			continue
		}
		b.readsRedefined = true
		d := &draft{rel: rel, width: len(rel.Columns)}
		given, isGiven := b.request.Drafts[id]
		switch {
		case isGiven && given.Events != nil:
			err = d.openEvents(v.o, given)
		case isGiven:
			err = d.copyTable(ctx, v.o, given)
		case !isCommitted:
			if d.source = findStaged(id); d.source == nil {
				return false, nil
			}
		case !b.canFollow(was, rel):
			return false, nil
		case len(was.Columns) == len(rel.Columns):
			continue
		default:
			d.width = len(was.Columns)
		}
		v.drafts[id] = d
		if err != nil {
			return false, err
		}
	}
	return true, nil
}

// canFollow reports whether the view can be computed from the committed rows of an input, and take the commit as an ordinary change of them.
func (b *Backfill) canFollow(was, is *catalog.Relation) bool {
	isView := is.Kind == catalog.MaterializedView
	if len(is.Columns) < len(was.Columns) || isView && len(is.Columns) != len(was.Columns) {
		return false
	}
	for i, c := range was.Columns {
		gainsNotNull := isView && is.Columns[i].NotNull && !c.NotNull
		if gainsNotNull || !arrow.TypeEqual(row.ArrowType(c.Type), row.ArrowType(is.Columns[i].Type)) {
			return false
		}
	}
	// An append-only view and a tier do not pass on all that they lose, and a final view takes nothing back.
	return !isView || is.SameRows(was) || !is.AppendOnly && !is.Expires() && !is.Growing() && !b.Rel.Final
}

func (d *draft) openEvents(o *Env, given backfill.Draft) error {
	for _, r := range given.Restatements {
		p, err := restate.Compile(restate.Env{Log: o.Log, Codec: o.Codec}, new(*r)) // The commit writes to r.
		if err != nil {
			return err
		}
		d.restatements = append(d.restatements, p)
	}
	d.events, d.release = given.Events.HoldRows()
	d.width = d.events.Schema.NumFields()
	return nil
}

func (d *draft) copyTable(ctx context.Context, o *Env, given backfill.Draft) error {
	d.table = changes.New(changes.Options{Memory: int64(o.PieceBytes()), Spill: o.Spill, Retry: func(write func() error) error { return write() }})
	d.release = d.table.Close
	rows := tick.NewChanges(d.rel)
	flush := func() error {
		return d.table.Add(d.rel.ID, changes.Chunk{Tick: tableTick}, changes.Deltas{d.rel.ID: rows.Delta(delta.Position{}, delta.Position{})})
	}
	err := given.EachRow(ctx, func(r row.Row) error {
		rows.Add(r, 1)
		d.copiedRows++
		if rows.Rows.Len() < o.PieceRows() && rows.Rows.Bytes() < o.PieceBytes() {
			return nil
		}
		return flush()
	})
	if err != nil || rows.Rows.Len() == 0 {
		return err
	}
	return flush()
}

// Sources returns the backfills whose staged rows this one reads.
func (b *Backfill) Sources() (sources []*Backfill) {
	for _, d := range b.view.drafts {
		if d.source != nil {
			sources = append(sources, d.source)
		}
	}
	return sources
}

// openSources takes a snapshot of the rows that the sources have staged, while the scheduler holds them back. It reports whether all have them.
func (b *Backfill) openSources() (areComplete bool, err error) {
	for _, d := range b.view.drafts {
		if d.source == nil {
			continue
		}
		if !d.source.isComplete() {
			return false, nil
		}
		if d.staged, d.release, err = viewstore.ReadStaged(&b.view.o.Options, b.request.Catalog); err != nil {
			return false, err
		}
	}
	return true, nil
}

// releaseDrafts frees the stored rows of the drafts, which only the first step reads.
func (v *view) releaseDrafts() {
	for _, d := range v.drafts {
		if d.release != nil {
			d.release()
			d.release = nil
		}
	}
}

// fitsDrafts reports whether the step t, which has the definition, gives the inputs the rows from which the backfill was computed. If so, it
// leaves those out of the step that the circuit has already.
func (b *Backfill) fitsDrafts(t *Step) bool {
	var taken []delta.RelationID
	for id, d := range b.view.drafts {
		if d.source != nil && !d.source.isAdopted {
			return false
		}
		if d.table == nil {
			continue
		}
		// A table that is declared over a topic also gets the topic's records.
		if b.view.o.Changes.CountRows(id, t.Ticks.From, t.Ticks.To) != d.copiedRows {
			return false
		}
		taken = append(taken, id)
	}
	t.takenInputs = taken
	return true
}

// estimateRows is Env.estimateRows for a draft.
func (d *draft) estimateRows(o *Env, from *viewstore.Reading) int64 {
	switch {
	case d.events != nil:
		return d.events.Rows
	case d.table != nil:
		return int64(d.copiedRows)
	case d.staged != nil:
		from = d.staged
	}
	return o.estimateRows(from, d.rel.ID)
}

// scan is Reading.ScanInput for a draft. from has the committed relations.
func (d *draft) scan(ctx context.Context, o *Env, from *viewstore.Reading, columns []int, yield func(processors.Batch) error) error {
	if columns == nil {
		for i := range d.rel.Columns {
			columns = append(columns, i)
		}
	}
	if d.table != nil {
		return d.scanTable(ctx, columns, yield)
	}
	stored := slices.DeleteFunc(slices.Clone(columns), func(column int) bool { return column >= d.width })
	pad := func(b processors.Batch) (err error) {
		if len(stored) < len(columns) {
			if b.Rows, err = padColumns(b.Rows, d.rel, columns, d.width); err != nil {
				return err
			}
		}
		return yield(b)
	}
	switch {
	case d.events != nil:
		restated := viewstore.Reading{ColumnsOf: func(delta.RelationID) (*columnar.Relation, bool) { return d.events, true }}
		return restated.ScanColumns(ctx, d.rel.ID, stored, o.PieceRows(), pad)
	case d.staged != nil:
		from = d.staged
	}
	return from.ScanInput(ctx, d.rel.ID, stored, o.PieceRows(), o.PieceBytes(), pad)
}

func (d *draft) scanTable(ctx context.Context, columns []int, yield func(processors.Batch) error) error {
	for one := range slices.Chunk(d.table.Range(d.rel.ID, 0, tableTick), 1) {
		if err := context.Cause(ctx); err != nil {
			return err
		}
		j, err := d.table.Join(one)
		if err != nil {
			return err
		}
		all := j.Deltas[d.rel.ID].Rows
		fields, arrays := make([]arrow.Field, len(columns)), make([]arrow.Array, len(columns))
		for i, column := range columns {
			fields[i], arrays[i] = all.Schema().Field(column), all.Column(column)
		}
		if err := yield(processors.Batch{Rows: array.NewRecord(arrow.NewSchema(fields, nil), arrays, all.NumRows())}); err != nil {
			return err
		}
	}
	return nil
}

// convertDrafts replaces the committed changes of the drafts among the input of a step.
func (v *view) convertDrafts(ctx context.Context, deltas changes.Deltas) (err error) {
	for id, d := range v.drafts {
		if deltas[id].Len() == 0 {
			continue
		}
		if deltas[id], err = d.convert(ctx, deltas[id]); err != nil {
			return err
		}
		if deltas[id].Len() == 0 {
			delete(deltas, id)
		}
	}
	return nil
}

// convert returns what the transaction makes of a committed change.
func (d *draft) convert(ctx context.Context, change delta.Delta) (_ delta.Delta, err error) {
	for _, p := range d.restatements {
		c := p.Conversion()
		if c.Convert == nil {
			return delta.Delta{}, nil
		}
		if change.Rows, err = padRows(change.Rows, p.Before); err != nil {
			return change, err
		}
		rows, removed, err := c.Convert(ctx, change.Rows)
		if err != nil {
			return change, err
		}
		kept := op.Where(processors.Batch{Rows: rows, Weights: change.Weights}, func(i int) bool { return !removed.ContainsInt(i) })
		if kept.Len() == 0 {
			return delta.Delta{}, nil
		}
		change.Rows, change.Weights = kept.Rows, kept.Weights
	}
	change.Rows, err = padRows(change.Rows, d.rel)
	return change, err
}

// padRows gives whole rows the columns that their relation has gained.
func padRows(rows arrow.Record, rel *catalog.Relation) (arrow.Record, error) {
	if int(rows.NumCols()) == len(rel.Columns) {
		return rows, nil
	}
	columns := make([]int, len(rel.Columns))
	for i := range columns {
		columns[i] = i
	}
	return padColumns(rows, rel, columns, int(rows.NumCols()))
}

// padColumns returns some columns of a relation. stored has those below width, and the others get the value that they have in earlier rows.
func padColumns(stored arrow.Record, rel *catalog.Relation, columns []int, width int) (arrow.Record, error) {
	schema, left := rel.RowSchema(), stored.Columns()
	fields, arrays := make([]arrow.Field, len(columns)), make([]arrow.Array, len(columns))
	for i, column := range columns {
		fields[i] = row.ArrowField(schema.Columns[column])
		if column < width {
			arrays[i], left = left[0], left[1:]
			continue
		}
		var err error
		if arrays[i], err = row.Absent(fields[i], int(stored.NumRows()), func(row.Type) row.Type { return rel.Columns[column].Type }); err != nil {
			return nil, err
		}
	}
	return array.NewRecord(arrow.NewSchema(fields, nil), arrays, stored.NumRows()), nil
}
