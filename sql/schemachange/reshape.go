package schemachange

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/bind/ddl"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
)

// The replacement of a materialized view may drop, retype and move columns. A column is the same as long as it has its name. Stored rows
// and indexes know columns by their places, so the view gets a new id and keeps no row.

// reshaping is a replacement that does not only add columns at the end.
type reshaping struct {
	old, next *catalog.Relation
	// places has the new place of each shown column of old, or -1 for one that is dropped or retyped.
	places []int
}

func newReshaping(old, next *catalog.Relation) reshaping {
	c := reshaping{old: old, next: next}
	for _, was := range old.Shown() {
		at := next.ColumnIndex(was.Name)
		if at >= 0 && (next.Columns[at].Hidden || checkSameType(was, next.Columns[at]) != nil) {
			at = -1
		}
		c.places = append(c.places, at)
	}
	return c
}

// checkUnread fails if an object reads a column that is dropped or retyped. view is that object, if it is a view.
func (c reshaping) checkUnread(snap *catalog.Snapshot, reader string, view *catalog.Relation, reads func(column int) bool) error {
	for i, at := range c.places {
		if at >= 0 || !reads(i) {
			continue
		}
		verb, name := "drop", c.old.Columns[i].Name
		if c.next.ColumnIndex(name) >= 0 {
			verb = "change the type of"
		}
		return errs.SQL(codes.DependentObjectsStillExist, "cannot %s column %s of materialized view %s because %s depends on it", verb, name, c.old.Name, reader).
			WithHint("%s", ddl.AdviceToDrop(snap, view))
	}
	return nil
}

// moved returns the new places of some columns. Negative numbers, which stand for expressions, stay.
func (c reshaping) moved(columns []int) []int {
	columns = slices.Clone(columns)
	for i, place := range columns {
		if place >= 0 {
			columns[i] = c.places[place]
		}
	}
	return columns
}

// reshape is the end of replace for a materialized view whose columns do not begin with those of old.
func (d *definer) reshape(old, rel *catalog.Relation) error {
	c := newReshaping(old, rel)
	for _, m := range findMembers(d.s.snapshot(), old) {
		if p := d.s.snapshot().PublicationByID(m.Publication); p.Selections[old.ID] != nil {
			return cannotSend(p, old, errs.New(errs.Invalid, "its row filter and column list know the columns by their places"))
		}
	}
	if err := d.keepsNoRows(old); err != nil {
		return err
	}
	if err := d.keepsTotals(old, rel); err != nil {
		return err
	}
	if err := c.moveIndexes(d.s.snapshot()); err != nil {
		return err
	}
	if err := d.keepsReaders(c); err != nil {
		return err
	}
	return d.succeedView(old, rel)
}

// keepsNoRows refuses to reshape a view whose stored rows a replacement takes over. The committed definitions decide that, and not whether
// the view has such rows yet, because it may get some before the commit.
func (d *definer) keepsNoRows(view *catalog.Relation) error {
	committed := d.s.db.o.Catalog.Current().In(d.s.session.Database())
	running, exists := committed.ByID(d.s.committedID(view))
	if !exists || d.waivesHistory(view) {
		return nil
	}
	programOf := func(v *catalog.Relation) *ivm.Program { return d.compileIn(committed, v) }
	isHistory := running.Final || running.KeepsRows && !running.KeptForReaders || running.AppendOnly && running.Expires()
	if !isHistory && ivm.Preserves(running, committed, programOf) == nil {
		return nil
	}
	return errs.SQL(codes.ObjectNotInPrerequisiteState, "cannot drop, retype or move columns of materialized view %q, whose rows cannot be computed again", view.Name).
		WithHint("Add new columns at the end, or create a second view with the new query.")
}

// moveIndexes gives the indexes that the new view has taken over its places.
func (c reshaping) moveIndexes(snap *catalog.Snapshot) error {
	c.next.Exprs = slices.Clone(c.next.Exprs)
	for i := range c.next.Exprs {
		isUsed := func(x catalog.Index) bool { return x.Where == -1-i || slices.Contains(x.Columns, -1-i) }
		if !slices.ContainsFunc(c.next.Indexes, isUsed) { // It is of a dropped index, and may name a dropped column.
			c.next.Exprs[i].Text = "NULL"
		}
	}
	for i := range c.next.Indexes {
		x := &c.next.Indexes[i]
		has := func(column int) bool { return slices.Contains(x.Columns, column) || slices.Contains(x.Include, column) }
		if err := c.checkUnread(snap, "index "+x.Name, nil, has); err != nil {
			return err
		}
		x.Columns, x.Include = c.moved(x.Columns), c.moved(x.Include)
	}
	return nil
}

// keepsReaders fails unless all stored texts and routines read the same columns after the replacement.
func (d *definer) keepsReaders(c reshaping) error {
	before, what := d.s.snapshot(), "materialized view "+c.old.Name
	placed := clone(c.next)
	placed.ID, placed.InheritedOID, placed.Database, placed.Exprs, placed.Indexes, placed.Stage = c.old.ID, c.old.InheritedOID, c.old.Database, nil, nil, nil
	record := &catalog.Record{ID: c.old.ID, Version: before.Version(c.old.ID) + 1, Relation: placed}
	after, err := before.With(record)
	if err != nil {
		return err
	}
	readers := slices.Concat([]*catalog.Relation{c.old}, before.Dependents(c.old.ID), before.WithPolicies())
	for _, rel := range readers {
		_, texts := bind.Texts(rel)
		for _, t := range texts {
			isOwnQuery, isOfDroppedIndex := rel == c.old && t.Part == bind.QueryPart, t.Part == bind.IndexPart && t.Name == ""
			was, err := t.Bind(before)
			if isOwnQuery || isOfDroppedIndex || err != nil {
				continue
			}
			owner := ownerOfText(t)
			if err := c.checkUnread(before, owner.name, owner.view, func(column int) bool { return was.Sees(c.old, column) }); err != nil {
				return err
			}
			if rel == c.old {
				t.Of = placed
			}
			if err := was.IsKeptBy(t, after); err != nil {
				return d.cannotKeep(what, owner, err)
			}
		}
	}
	for _, f := range routinesUsing(before, c.old) {
		use := f.Uses.Of(c.old)
		reads := func(column int) bool { return use != nil && slices.Contains(use.Columns, c.old.Columns[column].Name) }
		if err := c.checkUnread(before, d.describeRoutine(f), nil, reads); err != nil {
			return err
		}
		if err := bind.BodyIsKept(f, f, before, after); err != nil {
			return d.cannotKeep(what, &textOwner{name: d.describeRoutine(f)}, err)
		}
	}
	return d.keepsRowType(record)
}
