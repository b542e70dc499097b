package feed

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

// Op says what happened to a row.
type Op string

// The operations. Snapshot is a row that existed when reading began.
const (
	Insert   Op = "insert"
	Update   Op = "update"
	Delete   Op = "delete"
	Snapshot Op = "snapshot"
)

// Place is a point between two changes of one relation, from which Feed.Changes can continue.
type Place struct {
	// After is a Position such that all changes up to it precede the place.
	After log.Position
	// Snapshot says that the rows which existed at After are still to be read.
	Snapshot bool
	// Skip counts what has been read of the snapshot, or of the changes at Within, the next Position that has any.
	Skip   int64
	Within log.Position
	// Last is the last row that was read of a stream's snapshot. It takes the place of Skip there, because older rows may have
	// expired on one node and not on another.
	Last columnar.Origin `json:",omitzero"`
	// Sent takes the place of Skip among changes that Feed.NetChanges has put into another order.
	Sent int64 `json:",omitzero"`
}

// Change is one change of one row. The rows have the columns of Shape.Schema, and may be kept.
type Change struct {
	Op    Op
	Shape *Shape
	// Before is nil for Insert and Snapshot, After for Delete.
	Before, After row.Row
	// Stored is After with a stream's hidden columns; nil if there are none.
	Stored row.Row
	// Position is that of the transaction; for a view, that of the last transaction in the tick. In a cluster it is one at which all
	// members end a tick.
	Position log.Position
	// Resume is the place from which reading continues after this change. Its Skip and Sent are 0 for the last change at a Position.
	Resume Place
}

// Row is the new row, or the one that was deleted.
func (c *Change) Row() row.Row {
	if c.Op == Delete {
		return c.Before
	}
	return c.After
}

// Shape is one definition of a relation without its hidden columns.
type Shape struct {
	Relation *catalog.Relation
	// Schema has no key when the relation's key has a hidden column.
	Schema *row.Schema
	// Unique are indexes in Relation.Columns. The consumer may have unique indexes on those columns, so NetChanges without a Key never lets two
	// rows have the same values there, even within a Position.
	Unique  []int
	visible []int
}

// ShapeOf returns the shape of a relation's changes.
func ShapeOf(rel *catalog.Relation) *Shape {
	s := &Shape{Relation: rel, Schema: &row.Schema{}}
	for i, c := range rel.RowSchema().Columns {
		if !rel.Columns[i].Hidden {
			s.visible, s.Schema.Columns = append(s.visible, i), append(s.Schema.Columns, c)
		}
	}
	if rel.HasVisibleKey() {
		for _, i := range rel.Key {
			s.Schema.Key = append(s.Schema.Key, slices.Index(s.visible, i))
		}
	}
	return s
}

// SameColumns reports whether two definitions of one relation show the same columns, whatever their names.
func (s *Shape) SameColumns(other *Shape) bool {
	return slices.Equal(s.visible, other.visible) &&
		slices.EqualFunc(s.Schema.Columns, other.Schema.Columns, func(a, b row.Column) bool { return a.Type.Same(b.Type) })
}

// Project returns the visible columns of a stored row; nil for nil.
func (s *Shape) Project(r row.Row) row.Row {
	if r == nil {
		return nil
	}
	out := make(row.Row, len(s.visible))
	for i, column := range s.visible {
		out[i] = r[column]
		if s.Relation.OnlyAdds() {
			out[i] = row.Own(out[i]) // it borrows from a record or a column
		}
	}
	return out
}

// Resume returns the place that a client's token stands for. A token inside a transaction stands for the start of that transaction. Resume
// fails with Invalid for a bad token, and with NotFound if the relation's state there is not known or its name meant another relation.
func (f *Feed) Resume(ctx context.Context, rel *catalog.Relation, text string) (Place, error) {
	t, err := f.token(ctx, text)
	switch {
	case err != nil:
		return Place{}, err
	case t.snapshot:
		return Place{}, errs.New(errs.Invalid, "token %q is inside a subscription's snapshot", text)
	case !t.from.IsZero() && t.from.Less(f.o.Catalog.Vacated(rel)):
		return Place{}, errs.New(errs.NotFound, "%q was dropped, renamed or rewritten after %v", rel.Name, t.from)
	}
	if err := f.o.checkTimeline(text, t.from); err != nil {
		return Place{}, err
	}
	if err := f.o.checkMarked(text, t.from); err != nil {
		return Place{}, err
	}
	r := &reader{o: &f.o, rel: rel, followsView: f.o.isViewOfEvents(rel) && !HoldsRows(text)} // The reader of the changes finds out if the rows were replaced.
	return Place{After: t.from}, r.known(ctx, t.from)
}

// Changes calls fn for every change of a relation from a place up to a version, ordered by Position and then by key or arrival. The same place gives the
// same changes again. Errors: NotFound when they are no longer kept, and what fn returns.
func (f *Feed) Changes(ctx context.Context, v *version.Version, shape *Shape, from Place, fn func(Change) error) error {
	r, n := &reader{o: &f.o, rel: shape.Relation}, &numbering{shape: shape, fn: fn}
	if err := f.readable(r, v, from); err != nil {
		return err
	}
	from, err := n.begin(ctx, r, v, from)
	if err != nil {
		return err
	}
	if err := r.history(ctx, v, from, n.addChange); err != nil {
		return err
	}
	return n.endPosition()
}

func (f *Feed) readable(r *reader, v *version.Version, from Place) error {
	if err := r.rel.RefuseMerged("reading changes"); err != nil {
		return err
	}
	if err := r.running(v); err != nil {
		return err
	}
	return f.Continues(r.rel, from)
}

// begin starts at a place, and passes on what is left of its snapshot. It returns the place from which the history is read.
func (n *numbering) begin(ctx context.Context, r *reader, v *version.Version, from Place) (_ Place, err error) {
	n.place, n.skip = from, from.Skip
	n.place.Skip = 0
	if !from.Snapshot {
		return from, nil
	}
	at, resumed := from.After, from.Skip > 0
	if !resumed { // otherwise the place has the result
		if at, err = r.snapshotAt(v, at); err != nil {
			return from, err
		}
	}
	from.After, from.Skip, n.place.After, n.place.Within = at, 0, at, at
	if err := r.rowsAt(ctx, v, at, func(o origin, _, one row.Row) error {
		if r.rel.Kind == catalog.Stream {
			n.place.Skip = max(n.place.Skip, n.skip)
			if resumed && cmp.Or(o.at.Compare(from.Last.At), cmp.Compare(o.n, from.Last.Index)) <= 0 {
				return nil
			}
			n.place.Last = columnar.Origin{At: o.at, Index: o.n}
		}
		return n.add(at, nil, one)
	}); err != nil {
		return from, err
	}
	return from, n.endPosition()
}

// numbering gives each change its Resume place. It holds one change back, because the place of the last change at a Position has another
// form, and a change is known to be the last only when the next arrives.
type numbering struct {
	shape *Shape
	place Place
	skip  int64  // changes at place.Within that were read before
	held  Change // Op is "" when there is none
	fn    func(Change) error
}

func (n *numbering) add(at log.Position, before, after row.Row) error {
	if at != n.place.Within {
		if err := n.endPosition(); err != nil {
			return err
		}
		n.place.Within = at
	}
	n.place.Skip++
	if n.place.Skip <= n.skip {
		return nil
	}
	c := Change{Op: Update, Shape: n.shape, Before: n.shape.Project(before), After: n.shape.Project(after), Position: at, Resume: n.place}
	if n.shape.Relation.Kind == catalog.Stream && len(c.After) < len(after) {
		for _, v := range after {
			c.Stored = append(c.Stored, row.Own(v))
		}
	}
	switch {
	case n.place.Snapshot:
		c.Op = Snapshot
	case before == nil:
		c.Op = Insert
	case after == nil:
		c.Op = Delete
	case len(c.After) < len(after) && bytes.Equal(rows.Encode(c.Before), rows.Encode(c.After)):
		return nil // only hidden columns have changed
	}
	return n.hold(c)
}

func (n *numbering) endPosition() error {
	if n.place.Skip > 0 {
		n.place.After = n.place.Within
	}
	n.place, n.skip = Place{After: n.place.After}, 0
	n.held.Resume = n.place
	return n.hold(Change{})
}

// hold passes on the change that is held, and holds the next.
func (n *numbering) hold(next Change) error {
	c := n.held
	n.held = next
	if c.Op == "" {
		return nil
	}
	return n.fn(c)
}
