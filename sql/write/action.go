package write

import (
	"context"
	"maps"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file performs the referential actions of foreign keys: CASCADE, SET NULL, SET DEFAULT and RESTRICT. The parent is the referenced
// table, and the child the referencing one. Statement.End calls act with the statement's changes. The changes that the actions make are
// appended to the same list, and get their own actions in turn (ending.go).

// action returns what fk does to child rows when their parent row becomes now, which is nil for a delete.
func action(fk *catalog.ForeignKey, now row.Row) catalog.Action {
	if now == nil {
		return fk.OnDelete
	}
	return fk.OnUpdate
}

// Consequence returns what the child row r becomes when its parent row under fk becomes now, which is nil for a delete. The result is nil if
// the child row is deleted too. value returns a column's default.
func Consequence(child, parent *catalog.Relation, fk *catalog.ForeignKey, r, now row.Row, value func(column int) (row.Value, error)) (row.Row, error) {
	next := slices.Clone(r)
	set := fk.Columns
	if now == nil && fk.Cleared != nil {
		set = fk.Cleared
	}
	switch action(fk, now) {
	case catalog.Cascade:
		if now == nil {
			return nil, nil
		}
		for n, i := range fk.Columns {
			var err error
			if next[i], err = cascaded(now[fk.Referred[n]], parent.Columns[fk.Referred[n]].Type, child.Columns[i].Type); err != nil {
				return nil, err
			}
		}
	case catalog.SetNull:
		for _, i := range set {
			next[i] = row.Null
		}
	case catalog.SetDefault:
		for _, i := range set {
			v, err := value(i)
			if err != nil {
				return nil, err
			}
			next[i] = v
		}
	}
	return next, nil
}

// cascaded converts the new value of a referenced column to the type of the column that refers to it.
func cascaded(v row.Value, from, to row.Type) (row.Value, error) {
	if !fits(to, v) {
		return row.Null, errs.SQL(codes.NumericValueOutOfRange, "%s out of range", to)
	}
	if v.IsNull() || (from.OID == row.BPChar) == (to.OID == row.BPChar) {
		return v, nil
	}
	cast, err := expr.NewCast(from, to, expr.Assignment) // it adds or removes padding
	if err != nil || cast == nil {
		return v, err
	}
	return cast(expr.InZone(nil), v)
}

// fits reports whether v is in the range of t, if t is a narrow integer type.
func fits(t row.Type, v row.Value) bool {
	switch t.OID {
	case row.Int2:
		return v.Int() == int64(int16(v.Int()))
	case row.Int4:
		return v.Int() == int64(int32(v.Int()))
	}
	return true
}

// value computes a column's default.
func (t *Table) value(column int) (row.Value, error) {
	e, err := bind.Default(t.Relation, column)
	if err != nil || e == nil {
		return row.Null, err
	}
	f, err := expr.Compile(e)
	if err != nil {
		return row.Null, err
	}
	return f(t.o.Expr(), nil)
}

// act performs the ON DELETE and ON UPDATE actions of all foreign keys that refer to the changed rows. If a trigger could observe the
// order, it handles the changes one by one.
func (s *Statement) act(ctx context.Context, changes []txn.Change) error {
	if len(changes) == 0 {
		return nil
	}
	together := len(changes)
	if together > 1 && s.triggers != nil && s.cascadesToTriggers(changes) {
		together = 1
	}
	for some := range slices.Chunk(changes, together) {
		if err := s.eachReference(ctx, some, func(ref reference) error { return s.actBy(ctx, ref, some) }); err != nil {
			return err
		}
	}
	return nil
}

// cascadesToTriggers reports whether ON DELETE or ON UPDATE actions may lead from some changes to a table with triggers.
func (s *Statement) cascadesToTriggers(changes []txn.Change) bool {
	var parents []*catalog.Relation
	add := func(rel *catalog.Relation) {
		if !slices.Contains(parents, rel) {
			parents = append(parents, rel)
		}
	}
	for i := range changes {
		if changes[i].Old != nil {
			add(changes[i].Relation)
		}
	}
	for i := 0; i < len(parents); i++ {
		for child, fk := range rows.Referring(s.o.Catalog(), parents[i]) {
			if !hasAction(fk) {
				continue
			}
			if len(child.Triggers) > 0 {
				return true
			}
			add(child)
		}
	}
	return false
}

func hasAction(fk *catalog.ForeignKey) bool {
	return fk.OnDelete != catalog.NoAction || fk.OnUpdate != catalog.NoAction
}

// actBy performs the ON DELETE and ON UPDATE actions of one foreign key for the changed parent rows.
func (s *Statement) actBy(ctx context.Context, ref reference, changes []txn.Change) error {
	if !hasAction(ref.fk) {
		return nil
	}
	keys := lostKeys(changes, ref)
	maps.DeleteFunc(keys, func(_ string, c txn.Change) bool { return action(ref.fk, c.New) == catalog.NoAction })
	if len(keys) == 0 || s.skipAction(ref) {
		return nil
	}
	child, err := s.Table(ref.child)
	if err != nil {
		return err
	}
	setsDefault := ref.fk.OnDelete == catalog.SetDefault || ref.fk.OnUpdate == catalog.SetDefault
	if s.triggers != nil && (child.Fires() || setsDefault) {
		defer s.triggers.BeginAction(ref.child)()
	}
	for _, c := range keys { // The child's statement-level triggers fire even if no child row is found.
		if a := action(ref.fk, c.New); a == catalog.Cascade && c.New == nil {
			err = child.Announce(catalog.OnDelete, nil)
		} else if a != catalog.Restrict {
			err = child.Announce(catalog.OnUpdate, ref.fk.Columns)
		}
		if err != nil {
			return err
		}
	}
	err = s.eachChild(ctx, ref, keys, func(key []byte, c txn.Change) error {
		if s.lenient {
			return child.followIfAllowed(ctx, ref, key, c)
		}
		if action(ref.fk, c.New) == catalog.Restrict {
			return s.refuse(ctx, ref, key, c)
		}
		return child.follow(ctx, ref, key, c)
	})
	if err != nil {
		return err
	}
	return child.Conclude()
}

// skipAction reports whether the ON DELETE or ON UPDATE action of a foreign key is disabled, as by DISABLE TRIGGER ALL or
// session_replication_role = replica. Except in a repeated erasure (lenient), the foreign key is then checked at the transaction's end.
func (s *Statement) skipAction(ref reference) bool {
	if s.origin != SQL {
		return false
	}
	isDisabled := ref.parent.ActionsDisabled || s.o.Replica != nil && s.o.Replica()
	if !isDisabled {
		return false
	}
	if s.lenient {
		return true
	}
	s.putOff = true
	if !slices.Contains(s.skipped, ref.fk.ID) {
		s.skipped = append(s.skipped, ref.fk.ID)
	}
	return true
}

// follow applies the ON DELETE or ON UPDATE action of a foreign key to the child row at key. c is the change of its parent row.
func (t *Table) follow(ctx context.Context, ref reference, key []byte, c txn.Change) error {
	strength := plan.ForNoKeyUpdate
	if c.New == nil && ref.fk.OnDelete == catalog.Cascade {
		strength = plan.ForUpdate
	}
	r, there, err := t.Current(ctx, key, strength)
	if err != nil || !there {
		return err
	}
	was, _ := rows.ParentKey(ref.parent, ref.fk, c.Old)
	if is, ok := rows.Referred(ref.child, ref.parent, ref.fk, r); !ok || string(is) != string(was) {
		return nil // the row got another parent while this statement waited for its lock
	}
	next, err := Consequence(t.Relation, ref.parent, ref.fk, r, c.New, t.value)
	if err != nil {
		return err
	}
	skipped := t.Skipped
	if next == nil {
		err = t.Delete(ctx, key, r)
	} else {
		err = t.Update(ctx, key, r, next)
	}
	if err == nil && t.Fires() { // a trigger must not leave the row without its parent
		if t.Skipped > skipped { // A BEFORE trigger has canceled the change.
			next = r
		}
		if next != nil && action(ref.fk, c.New) != catalog.SetDefault {
			if is, ok := rows.Referred(ref.child, ref.parent, ref.fk, next); ok && string(is) == string(was) {
				return t.refuse(ctx, ref, key, c)
			}
		}
	}
	return err
}
