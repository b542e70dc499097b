package schemachange

import (
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// alter executes ALTER TABLE and its kin. If the stored rows stay valid, only the definition changes (alterInPlace). Otherwise a successor,
// which is a relation with a new id, takes the place of the old one. It gets a copy of the rows (rewrite), or reads the topic again in
// another format (redeclare). A stream has its events changed under its own id instead (alterEvents).
func (s *Changer) alter(ctx context.Context, st *plan.Alter) error {
	d, err := s.define(ctx, st)
	if err != nil {
		return err
	}
	if st.Restates() {
		err = d.lockToRestate(st.Old)
	} else if st.Old != nil {
		err = d.lockTables(alterLocks(s.snapshot(), st)...)
	}
	if err != nil {
		return err
	}
	for _, text := range st.Notices {
		s.notice(codes.SuccessfulCompletion, "%s", text)
	}
	if st.New == nil {
		return nil
	}
	old, ok := s.snapshot().ByID(st.Old.ID)
	if !ok {
		return errs.SQL(codes.UndefinedTable, "relation %q does not exist", st.Old.Name)
	}
	if old.Version != st.Old.Version {
		return errs.SQL(codes.SerializationFailure, "relation %q was changed concurrently", old.Name).WithHint("Retry the statement.")
	}
	if err := s.checkRetimed(st); err != nil {
		return err
	}
	if err := d.dropAlong(ctx, st.Along); err != nil {
		return err
	}
	next := clone(st.New)
	if err := refersToItsKind(next); err != nil {
		return err
	}
	next.Program = nil // it may be compiled for columns of other types
	if err := s.snapshot().Prepare(next); err != nil {
		return err
	}
	unfilled, err := s.evaluateDefaults(next, st.Once)
	if err != nil {
		return err
	}
	checked := *st // A prepared statement uses its plan again.
	checked.CheckNotNull = slices.Concat(st.CheckNotNull, unfilled)
	st = &checked
	if err := d.alterSequences(ctx, st, next); err != nil {
		return err
	}
	if err := followTriggers(old, next); err != nil {
		return err
	}
	if err := d.follow(old, next); err != nil {
		return err
	}
	if hasRecords(old) && (st.Rewrites() || formatOf(old) != formatOf(next)) {
		if err := s.snapshot().RefuseSharded(old, "an ALTER TABLE that writes all rows again"); err != nil {
			return err
		}
	}
	if hasRecords(old) && formatOf(old) != formatOf(next) {
		if err := d.redeclare(ctx, old, next); err != nil {
			return err
		}
		return d.dropUnowned(ctx, st)
	}
	switch {
	case st.Restates():
		return d.alterEvents(st, old, next)
	case st.Rewrites():
		err = d.rewrite(ctx, st, old, next)
	default:
		err = d.alterInPlace(ctx, st, old, next, nil)
	}
	if err == nil && st.RetypesViews {
		err = d.retypeViews(ctx, next.ID)
	}
	return err
}

// alterInPlace changes a definition under which the stored rows stay as they are, or are changed by the restatement r. r may be nil.
func (d *definer) alterInPlace(ctx context.Context, st *plan.Alter, old, next *catalog.Relation, r *catalog.Restatement) error {
	s := d.s
	next.ID = old.ID
	d.number(next)
	if err := d.freezeChecked(st, old, next); err != nil {
		return err
	}
	add := func() error {
		return d.add(&catalog.Record{ID: old.ID, Relation: next, Topic: s.topicOf(old), Restatement: r})
	}
	check := func() error { return s.checkAltered(ctx, st, next) }
	steps := []func() error{check, add}
	if r != nil { // The transaction reads the restated events only once it has their record.
		slices.Reverse(steps)
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	if err := d.dropUnowned(ctx, st); err != nil {
		return err
	}
	return d.moveRejected(old, next)
}

// freezeChecked holds back the writers of the tables whose rows ALTER TABLE checks for a new constraint. VALIDATE CONSTRAINT needs no further
// lock: its constraint holds for new rows already, or is this transaction's, whose locks must then stay.
func (d *definer) freezeChecked(st *plan.Alter, old, next *catalog.Relation) error {
	checks := len(st.CheckNotNull) + len(st.CheckDomains) + len(st.CheckUnique) + len(st.CheckRows) + len(st.CheckReferences)
	if checks == 0 {
		return nil
	}
	var checked []delta.RelationID
	for _, i := range st.CheckReferences {
		if parent := next.ForeignKeys[i].Table; parent != 0 {
			checked = append(checked, parent)
		}
	}
	onlyValidates := writesAlike(old, st.New) && !st.Rewrites()
	for _, id := range append(checked, old.ID) {
		if onlyValidates {
			d.s.RelyOn(id)
		} else if err := d.freeze(id); err != nil {
			return err
		}
	}
	return nil
}

// moveRejected makes the relation t__rejected follow the new name, schema or id of its table t.
func (d *definer) moveRejected(old, next *catalog.Relation) error {
	if next.ID == old.ID && next.Name == old.Name && next.Schema == old.Schema {
		return nil
	}
	r, ok := d.s.snapshot().Lookup(old.Schema, old.Name+catalog.RejectedSuffix)
	if !ok || r.Of != old.ID {
		return nil
	}
	moved := clone(r)
	moved.Schema, moved.Name, moved.Of = next.Schema, next.Name+catalog.RejectedSuffix, next.ID
	if err := d.follow(r, moved); err != nil {
		return err
	}
	return d.add(&catalog.Record{ID: r.ID, Relation: moved})
}

// evaluateDefaults evaluates the defaults of new columns a single time, and stores each result as the column's value in all existing rows.
// It returns the NOT NULL columns whose default is NULL.
func (s *Changer) evaluateDefaults(next *catalog.Relation, set []plan.SetColumn) (unfilled []int, err error) {
	if len(set) == 0 {
		return nil, nil
	}
	next.Columns = slices.Clone(next.Columns)
	ectx := s.session.Expression()
	for _, c := range set {
		f, err := expr.Compile(c.Expr)
		if err != nil {
			return nil, err
		}
		v, err := f(ectx, nil)
		if err != nil {
			return nil, err
		}
		col := &next.Columns[c.Column]
		if v.IsNull() {
			if col.NotNull {
				unfilled = append(unfilled, c.Column)
			}
			continue
		}
		text := v.StoredText(col.Type)
		col.Before = &text
	}
	return unfilled, nil
}
