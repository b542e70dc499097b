package write

import (
	"bytes"
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file has the lookups and locks behind foreign keys. The parent is the referenced table, and the child the referencing one. A writer of
// a child row finds its parent row and locks it FOR KEY SHARE (checkParent). A writer that removes a key from the parent, by a delete or an
// update, locks that key, waits until the heap has all earlier child rows, and then finds the rows that refer to it (eachChild).
// A foreign key refers to a unique index of the parent, or to its primary key if Index is 0.

// reference is a foreign key between two tables.
type reference struct {
	parent, child *catalog.Relation
	fk            *catalog.ForeignKey
}

// id returns the id of the referenced index or primary key, under which its entries are locked.
func (ref reference) id() delta.RelationID {
	if ref.fk.Index != 0 {
		return ref.fk.Index
	}
	return ref.parent.KeyID
}

// checkParent fails unless the row exists that r refers to by fk, and locks it until the transaction ends. old is the row that r replaces,
// or nil. If old has the same reference, nothing is checked or locked, because old already keeps the parent from being deleted. That does
// not hold with ON DELETE CASCADE, SET NULL or SET DEFAULT, through which a produced record could remove the parent anyway.
func (s *Statement) checkParent(ctx context.Context, rel *catalog.Relation, fk *catalog.ForeignKey, r, old row.Row) error {
	to, ok := rows.Refers(s.o.Catalog(), rel, fk, r)
	if !ok {
		return nil
	}
	if to.Parent == nil {
		return errs.SQL(codes.SerializationFailure, "relation %q was changed concurrently", rel.Name).WithHint("Retry the transaction.")
	}
	same := false
	if old != nil {
		before, ok := rows.Referred(rel, to.Parent, fk, old)
		if same = ok && bytes.Equal(before, to.Key); same && (fk.OnDelete == catalog.NoAction || fk.OnDelete == catalog.Restrict) {
			return nil
		}
	}
	if err := s.o.Lock(ctx, to.Parent, txn.RowShare); err != nil {
		return err
	}
	if now, ok := s.o.Catalog().ByID(fk.Table); ok { // it may have been altered until the lock was granted
		to.Parent = now
	}
	there, err := s.lockParent(ctx, to)
	if err != nil || there {
		return err
	}
	// Otherwise SET DEFAULT may have led back to what this transaction removed, or old itself may still wait for its parent.
	if same && !s.tx.Changed(to.Parent.ID) && !s.ParentsMayFollow {
		return errs.SQL(codes.SerializationFailure, "could not serialize access due to concurrent delete").WithHint("Retry the transaction.")
	}
	return missingParent(rel, to.Parent, fk, r)
}

// missingParent returns the error of a row whose parent does not exist.
func missingParent(rel, parent *catalog.Relation, fk *catalog.ForeignKey, r row.Row) error {
	return &errs.Error{Kind: errs.Constraint, State: codes.ForeignKeyViolation, Schema: rel.Schema, Table: rel.Name, Constraint: fk.Name,
		Message: "insert or update on table \"" + rel.Name + "\" violates foreign key constraint \"" + fk.Name + "\"",
		Detail:  KeyText(rel, fk.Columns, r) + " is not present in table \"" + parent.Name + "\"."}
}

// CheckReferences fails unless every row of rel refers by fk to an existing row. Either nobody else can write to the two tables, or fk is
// already enforced. So a valid row stays valid, and only a row that looks invalid is locked and checked again.
func (s *Statement) CheckReferences(ctx context.Context, rel *catalog.Relation, fk *catalog.ForeignKey) error {
	check := func(r row.Row) error {
		to, ok := rows.Refers(s.o.Catalog(), rel, fk, r)
		if !ok {
			return nil
		}
		if to.Parent == nil {
			return errs.New(errs.Internal, "foreign key %q refers to relation %d, which does not exist", fk.Name, fk.Table)
		}
		there, err := s.exists(ctx, to)
		if err == nil && !there {
			return missingParent(rel, to.Parent, fk, r)
		}
		return err
	}
	return s.Each(ctx, rel, func(r row.Row) error {
		if err := check(r); !errs.Is(err, errs.Constraint) || !rel.Keyed() {
			return err
		}
		v, err := s.tx.LockNewest(ctx, rel.ID, rows.Key(nil, rel, r), txn.ToRead(plan.ForShare), s.wait)
		if err != nil || !v.Exists {
			return err
		}
		if r, err = v.Row(rel); err != nil {
			return err
		}
		return check(r)
	})
}

// exists reports whether the referenced row exists, and locks nothing.
func (s *Statement) exists(ctx context.Context, to rows.Reference) (found bool, err error) {
	if to.Index != 0 {
		_, found, err = s.holder(ctx, to.Parent, to.Index, to.Key)
	} else if own, changed := s.tx.Own(to.Parent.ID, to.Key); changed {
		found = own != nil
	} else {
		_, found, err = s.tx.Newest(ctx, to.Parent.ID, to.Key)
	}
	return found, err
}

// lockParent reports whether the referenced row exists, and locks it FOR KEY SHARE.
func (s *Statement) lockParent(ctx context.Context, to rows.Reference) (bool, error) {
	if to.Index == 0 {
		v, err := s.tx.Lock(ctx, to.Parent, to.Key, txn.ToRead(plan.ForKeyShare), s.wait)
		return v.Exists, err
	}
	for before := []byte(nil); ; {
		key, found, err := s.holder(ctx, to.Parent, to.Index, to.Key)
		if err != nil || !found || bytes.Equal(key, before) {
			return found, err
		}
		// The value may pass to another row during the wait for the lock, so the loop looks it up again.
		if _, err := s.tx.Lock(ctx, to.Parent, key, txn.ToRead(plan.ForKeyShare), s.wait); err != nil {
			return false, err
		}
		before = key
	}
}

// loss maps each referenced key that parent rows have lost to the change that removed it. New is what the row has become, or nil for a
// delete.
type loss map[string]txn.Change

// lostKeys returns the keys referenced by a foreign key that the changes remove from its parent.
func lostKeys(changes []txn.Change, ref reference) loss {
	var out loss
	for i := range changes {
		if key, c, ok := ref.lostBy(changes[i]); ok {
			if out == nil {
				out = loss{}
			}
			out[string(key)] = c
		}
	}
	return out
}

// lostBy returns the referenced key that a change removes from the parent, if any. In the returned change, New is what the row has become.
func (ref reference) lostBy(c txn.Change) (key []byte, _ txn.Change, ok bool) {
	if c.Relation.ID != ref.parent.ID || c.Old == nil {
		return nil, c, false
	}
	// An update never loses a primary key, because a change of that key is recorded as a delete with Moved.
	isUpdate, refersToPrimaryKey := c.New != nil, ref.fk.Index == 0
	if isUpdate && refersToPrimaryKey {
		return nil, c, false
	}
	if c.New == nil {
		c.New = c.Moved
	}
	if key, ok = rows.ParentKey(ref.parent, ref.fk, c.Old); ok && c.New != nil {
		now, has := rows.ParentKey(ref.parent, ref.fk, c.New)
		ok = !has || !bytes.Equal(now, key)
	}
	return key, c, ok
}

// eachReference calls fn with each foreign key that refers to a table in which the changes update or delete a row.
func (s *Statement) eachReference(ctx context.Context, changes []txn.Change, fn func(reference) error) error {
	var seen []delta.RelationID
	for i := range changes {
		c := &changes[i]
		if c.Old == nil || slices.Contains(seen, c.Relation.ID) {
			continue
		}
		seen = append(seen, c.Relation.ID)
		snap, err := s.lockChildren(ctx, changes, c.Relation)
		if err != nil {
			return err
		}
		for child, fk := range rows.Referring(snap, c.Relation) {
			if err := fn(reference{c.Relation, child, fk}); err != nil {
				return err
			}
		}
	}
	return nil
}

// lockChildren locks the tables that may refer to a key which the changes remove from parent, and returns the catalog as of those locks.
// A child gets ROW EXCLUSIVE if an action may change its rows, and ROW SHARE if they are only checked. The loop starts over if the catalog
// has changed meanwhile, because it may have another foreign key.
func (s *Statement) lockChildren(ctx context.Context, changes []txn.Change, parent *catalog.Relation) (*catalog.Snapshot, error) {
	for {
		snap := s.o.Catalog()
		for child, fk := range rows.Referring(snap, parent) {
			ref, mode := reference{parent, child, fk}, txn.Mode(0)
			for i := 0; i < len(changes) && mode < txn.RowExclusive; i++ {
				if _, c, ok := ref.lostBy(changes[i]); !ok {
					continue
				} else if a := action(fk, c.New); a == catalog.NoAction || a == catalog.Restrict {
					mode = txn.RowShare
				} else {
					mode = txn.RowExclusive
				}
			}
			if mode == 0 { // No key of this foreign key is removed.
				continue
			}
			if err := s.o.Lock(ctx, child, mode); err != nil {
				return nil, err
			}
		}
		if s.o.Catalog() == snap {
			return snap, nil
		}
	}
}

// fence locks the keys that were removed from the parent table, so that no new row can refer to them, and waits until the heap has every
// child row that was committed before.
func (s *Statement) fence(ctx context.Context, ref reference, keys loss) error {
	for key := range keys {
		if err := s.tx.LockEntry(ctx, ref.id(), []byte(key), s.wait); err != nil {
			return err
		}
	}
	return s.db.o.Sequencer.AwaitRelation(ctx, ref.child.ID)
}

// eachChild calls fn with the child rows that refer to one of the keys. It uses the foreign key's index, or scans the table when that is less
// work. fn may change rows.
func (s *Statement) eachChild(ctx context.Context, ref reference, keys loss, fn func(key []byte, c txn.Change) error) error {
	if len(keys) == 0 {
		return nil
	}
	if err := s.fence(ctx, ref, keys); err != nil {
		return err
	}
	match := func(r row.Row) error {
		if key, ok := rows.Referred(ref.child, ref.parent, ref.fk, r); ok {
			if c, ok := keys[string(key)]; ok {
				return fn(rows.Key(nil, ref.child, r), c)
			}
		}
		return nil
	}
	const lookup = 10 // an index lookup costs about as much as scanning so many rows
	tables := s.db.o.Tables
	if !s.db.Indexed(tables, ref.child, ref.fk.ID) || int64(len(keys))*lookup > tables.Stats(ref.child.ID).Rows+int64(s.tx.Count()) {
		return s.Each(ctx, ref.child, match)
	}
	if err := s.ownChildren(ctx, ref, keys, fn); err != nil {
		return err
	}
	for key, c := range keys {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err := s.lookup(ref, []byte(key), func(child []byte) error { return fn(child, c) }); err != nil {
			return err
		}
	}
	return nil
}

// ownChildren calls fn with the child rows that the transaction itself has written and that refer to one of the keys.
func (s *Statement) ownChildren(ctx context.Context, ref reference, keys loss, fn func(key []byte, c txn.Change) error) error {
	if !s.tx.Changed(ref.child.ID) {
		return nil
	}
	frozen := s.tx.Freeze()
	defer frozen.Close()
	own, index := frozen.Table(ref.child), &catalog.Index{ID: ref.fk.ID, Columns: ref.fk.Key}
	for key, c := range keys {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := own.Lookup(index, []byte(key), func(child []byte) error { return fn(child, c) }); err != nil {
			return err
		}
	}
	return nil
}

// lookup finds the child rows in the heap that refer to a key, except those that the transaction has changed.
func (s *Statement) lookup(ref reference, key []byte, fn func(child []byte) error) error {
	if s.tx.Truncated(ref.child.ID) {
		return nil
	}
	it := s.db.o.Tables.IndexScan(ref.fk.ID, key, row.After(key), false)
	defer func() { _ = it.Close() }()
	for it.Next() {
		if _, changed := s.tx.Own(ref.child.ID, it.Value()); changed {
			continue
		}
		if err := fn(bytes.Clone(it.Value())); err != nil {
			return err
		}
	}
	return it.Err()
}

// refuse returns the error for the child row at key, whose parent was removed. It first waits for a transaction that is deleting the child
// row, and returns nil if the row is then gone.
func (s *Statement) refuse(ctx context.Context, ref reference, key []byte, c txn.Change) error {
	v, err := s.tx.LockNewest(ctx, ref.child.ID, key, txn.ToRead(plan.ForKeyShare), s.wait)
	if err != nil || !v.Exists {
		return err
	}
	return &errs.Error{Kind: errs.Constraint, State: codes.ForeignKeyViolation, Schema: ref.parent.Schema, Table: ref.child.Name, Constraint: ref.fk.Name,
		Message: "update or delete on table \"" + ref.parent.Name + "\" violates foreign key constraint \"" + ref.fk.Name + "\" on table \"" + ref.child.Name + "\"",
		Detail:  KeyText(ref.parent, ref.fk.Referred, c.Old) + " is still referenced from table \"" + ref.child.Name + "\"."}
}
