package apply

import (
	"errors"
	"fmt"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file carries out the actions of foreign keys (CASCADE, SET NULL, SET DEFAULT) when a record from a Kafka producer, as opposed to SQL,
// deletes a referenced row or changes a referenced unique value. Each resulting change of a row is called an effect. All effects are computed
// and checked before any is written, so the record is applied either with all of its effects or not at all. A replay computes the same effects
// again, so the records that report them later (unreported.go) change no row.

// effects are the changes that a producer's change of one row causes through foreign keys, beginning with that change itself.
type effects struct {
	*effectList
	a *Applier
	// isRestricted says that an effect removes a key that a NO ACTION or RESTRICT foreign key may reference. Such references are checked when
	// all effects are known.
	isRestricted bool
	// knowsUnique says that noteUnique has recorded which unique values these changes remove and add.
	knowsUnique bool
}

// violationError wraps the violation of a constraint as an error, which ends the computation of a foreign key's cascading changes.
type violationError struct{ *violation }

func (s violationError) Error() string { return s.reason }

func newViolationError(at, reason string) error { return violationError{&violation{at, reason}} }

// applyReferentialActions carries out the ON DELETE and ON UPDATE actions that a producer's change c causes in the referencing rows. It does
// not write c itself. If a constraint forbids the change, it writes nothing and returns the violation.
func (a *Applier) applyReferentialActions(c *ingest.RecordChange) (*violation, error) {
	// A deletion can remove any referenced key. An update keeps the primary key, so it matters only to a foreign key that references a unique
	// index (fk.Index is not 0).
	referred := false
	for _, fk := range rows.Referring(a.o.Catalog.Current(), c.Relation) {
		referred = referred || c.Row == nil || fk.Index != 0
	}
	if !referred {
		return nil, nil
	}
	encoded, found, err := a.batch.Get(c.Relation.ID, c.Key)
	if err != nil || !found {
		return nil, err
	}
	old, err := rows.Decode(c.Relation, encoded)
	if err != nil {
		return nil, err
	}
	// e begins with the producer's change. find adds the changes that it causes, which are written only if all of them are valid.
	e := &effects{effectList: newEffectList(a.o, effect{RecordChange: *c, old: old, now: c.Row}), a: a}
	defer e.close()
	err = e.find()
	if s, ok := errors.AsType[violationError](err); ok {
		return s.violation, nil
	}
	if err != nil {
		return nil, err
	}
	return nil, e.eachCaused(a.writeEffect)
}

// find computes all changes that the producer's change causes through foreign keys, and checks the resulting rows against their constraints.
// Errors: violationError for the first violation of a constraint.
func (e *effects) find() error {
	if err := e.eachRemoval(e.cascade); err != nil {
		return err
	}
	if e.isRestricted {
		if err := e.eachRemoval(e.checkRestricted); err != nil {
			return err
		}
	}
	if e.written == 0 { // The actions have only deleted rows, so there is no new row to check.
		return nil
	}
	if err := e.eachCaused(e.checkRow); err != nil {
		return err
	}
	return e.eachLast(e.claimUnique)
}

// comparesEffects reports whether the cascading changes to a table are checked for duplicates among themselves, as well as against the stored
// rows. Earlier releases checked them only against the stored rows. A table that those releases defined keeps that rule, so that a replay
// gives the same rows.
func comparesEffects(table *catalog.Relation) bool {
	return table.Mapping >= catalog.WatermarkSemantics
}

// claimUnique records the unique values of the row that the change f writes. It returns a violationError if an earlier call has recorded one
// of those values for another row.
func (e *effects) claimUnique(f *effect) error {
	if f.Row == nil || !comparesEffects(f.Relation) {
		return nil
	}
	for x, entry := range rows.Unique(f.Relation, f.Row) {
		claims, err := e.get(uniqueClaimed, x.ID, entry)
		if err != nil {
			return err
		}
		if claims > 0 {
			return newViolationError(dependencyKey(x.ID, entry), fmt.Sprintf("duplicate key value violates unique constraint %q", x.Name))
		}
	}
	return e.setUnique(uniqueClaimed, f.Relation, f.Row, 1)
}

// eachCaused calls fn with the last change of each row that a foreign key's action has changed. It skips the producer's own change, which is
// at offset 0.
func (e *effects) eachCaused(fn func(*effect) error) error {
	if e.count == 1 {
		return nil
	}
	return e.eachLast(func(f *effect) error {
		if f.offset == 0 {
			return nil
		}
		return fn(f)
	})
}

// removal says that the change "by" has removed a referenced key, by deleting or updating the row that had it. The rows of the table child may
// reference that key through fk.
type removal struct {
	by    *effect
	key   []byte
	child *catalog.Relation
	fk    *catalog.ForeignKey
}

// isRestricted reports whether the foreign key forbids the removal of a referenced key, instead of changing the referencing rows.
func (r removal) isRestricted() bool {
	action := r.fk.OnDelete
	if r.by.now != nil {
		action = r.fk.OnUpdate
	}
	return action == catalog.NoAction || action == catalog.Restrict
}

// eachRemoval calls fn for each key that a change in e removes, once for each foreign key that may reference the key. It also visits the
// changes that fn adds to e.
func (e *effects) eachRemoval(fn func(removal) error) error {
	return e.each(func(f *effect) error {
		// An insert removes no key.
		if f.old == nil {
			return nil
		}
		for child, fk := range rows.Referring(e.a.o.Catalog.Current(), f.Relation) {
			key, ok := rows.ParentKey(f.Relation, fk, f.old)
			if !ok || len(fk.Key) == 0 { // A foreign key from an early release has no index (fk.Key is empty).
				continue
			}
			// An update that keeps the referenced key removes nothing.
			if f.now != nil {
				if is, ok := rows.ParentKey(f.Relation, fk, f.now); ok && string(is) == string(key) {
					continue
				}
			}
			if err := fn(removal{f, key, child, fk}); err != nil {
				return err
			}
		}
		return nil
	})
}

// cascade applies the ON DELETE or ON UPDATE action of a foreign key to the rows that reference a removed key.
func (e *effects) cascade(r removal) error {
	if r.isRestricted() {
		e.isRestricted = true
		return nil
	}
	isReferenced, err := e.a.isReferenced(r.child, r.fk, r.key, &r.by.RecordChange, r.by.old)
	if err != nil || !isReferenced {
		return err
	}
	return e.eachChild(r, func(at []byte, child row.Row) error {
		return e.applyAction(r.child, r.by.Relation, r.fk, at, child, r.by.now)
	})
}

// eachChild calls fn with each row that references the removed key, after the changes in e so far. The argument at is that row's primary key,
// and is valid only during the call.
func (e *effects) eachChild(r removal, fn func(at []byte, child row.Row) error) (err error) {
	it := e.a.batch.IndexScan(r.fk.ID, r.key, row.After(r.key), false)
	for err == nil && it.Next() {
		var child row.Row
		child, err = e.childAt(r, it.Value())
		if err != nil || child == nil {
			continue
		}
		// The index does not reflect the changes in e, so the row may no longer reference the key.
		if to, ok := rows.Refers(e.a.o.Catalog.Current(), r.child, r.fk, child); ok && string(to.Key) == string(r.key) {
			err = fn(it.Value(), child)
		}
	}
	if failure := it.Close(); failure != nil {
		return failure
	}
	return err
}

// childAt returns the row of r.child whose primary key is at, after the changes in e so far. It returns nil if one of them has deleted the
// row.
func (e *effects) childAt(r removal, at []byte) (row.Row, error) {
	f, err := e.last(r.child.ID, at)
	if err != nil {
		return nil, err
	}
	if f != nil {
		return f.Row, nil
	}
	encoded, found, err := e.a.batch.Get(r.child.ID, at)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, errs.New(errs.Corrupt, "the index of %q refers to a missing row", r.fk.Name)
	}
	return rows.Decode(r.child, encoded)
}

// applyAction adds to e the change that the ON DELETE or ON UPDATE action of fk makes to the referencing row r, whose primary key is at. The
// parameter now is the referenced row after its update, or nil if that row was deleted.
func (e *effects) applyAction(child, parent *catalog.Relation, fk *catalog.ForeignKey, at []byte, r, now row.Row) error {
	// Consequence returns the row after the action, or nil if the action deletes it. The callback supplies a column's value for SET DEFAULT.
	// c.Const is nil unless the default is a constant.
	next, err := write.Consequence(child, parent, fk, r, now, func(column int) (row.Value, error) {
		c := &child.Columns[column]
		if c.Default != "" && c.Const == nil {
			return row.Null, errs.New(errs.Invalid, "the default of column %q is no constant", c.Name)
		}
		if c.Const == nil {
			return row.Null, nil
		}
		return row.ParseStored(c.Type, *c.Const)
	})
	if err != nil {
		return newViolationError(dependencyKey(fk.ID, at), err.Error())
	}
	deletion := effect{RecordChange: ingest.RecordChange{Relation: child, Key: at}, old: r, now: next}
	if next == nil {
		return e.add(deletion)
	}
	codec, err := e.a.codecOf(child)
	if err == nil {
		err = codec.Generate(next)
	}
	if err != nil { // A generated column may fail, for example with a division by zero.
		return newViolationError(dependencyKey(fk.ID, at), fmt.Sprintf("%v in table %q", err, child.Name))
	}
	change := ingest.RecordChange{Relation: child, Key: rows.Key(nil, child, next), Row: next}
	if string(change.Key) == string(at) {
		return e.add(effect{RecordChange: change, old: r, now: next})
	}
	// The action changes the row's primary key. The new key must be free, and the change becomes a deletion and an insert.
	_, taken, err := e.a.batch.Get(child.ID, change.Key)
	if err == nil && !taken && comparesEffects(child) {
		taken, err = e.supplies(rows.Reference{Parent: child, Key: change.Key})
	}
	if err != nil {
		return err
	}
	if taken {
		return newViolationError(dependencyKey(child.ID, change.Key), fmt.Sprintf("duplicate key value violates unique constraint %q", child.KeyName))
	}
	if err := e.add(deletion); err != nil {
		return err
	}
	return e.add(effect{RecordChange: change, now: next})
}

// checkRestricted checks that no row references a removed key through a NO ACTION or RESTRICT foreign key.
func (e *effects) checkRestricted(r removal) error {
	if !r.isRestricted() {
		return nil
	}
	isReferenced, err := e.a.isReferenced(r.child, r.fk, r.key, &r.by.RecordChange, r.by.old)
	if err != nil || !isReferenced {
		return err
	}
	refused := newViolationError(dependencyKey(r.fk.ID, r.key), fmt.Sprintf("deletion violates foreign key constraint %q on table %q", r.fk.Name, r.child.Name))
	// If the producer's change is the only one in e, nothing has removed the referencing rows.
	if e.count == 1 {
		return refused
	}
	return e.eachChild(r, func([]byte, row.Row) error { return refused }) // Other cascades may have removed the referencing rows.
}

// checkRow checks a row that an ON DELETE or ON UPDATE action has written against the constraints of its table.
func (e *effects) checkRow(f *effect) error {
	if f.Row == nil {
		return nil
	}
	codec, err := e.a.codecOf(f.Relation)
	if err != nil {
		return newViolationError(dependencyKey(f.Relation.ID, f.Key), fmt.Sprintf("%v in table %q", err, f.Relation.Name))
	}
	if reason := codec.Invalid(f.Row); reason != "" {
		return newViolationError(dependencyKey(f.Relation.ID, f.Key), fmt.Sprintf("%s in table %q", reason, f.Relation.Name))
	}
	for fk, to := range rows.References(e.a.o.Catalog.Current(), f.Relation, f.Row) {
		isRemoved, err := e.removes(to)
		if err != nil {
			return err
		}
		if isRemoved {
			return newViolationError(dependencyKeyOf(fk, to), fmt.Sprintf("violates foreign key constraint %q", fk.Name))
		}
	}
	// findViolation checks against the write batch. e.supplies lets it also accept a referenced row that only e has so far.
	o, err := e.a.findViolation(&f.RecordChange, e.supplies)
	if err != nil || o == nil {
		return err
	}
	return violationError{o}
}

// supplies reports whether one of the changes in e writes the row or the unique value that a foreign key references.
func (e *effects) supplies(to rows.Reference) (bool, error) {
	if to.Index != 0 {
		return e.hasUnique(uniqueSupplied, to)
	}
	f, err := e.last(to.Parent.ID, to.Key)
	return f != nil && f.Row != nil, err
}

// removes reports whether the changes in e remove the row or the unique value that a foreign key references. The write batch cannot tell,
// because it does not have these changes yet.
func (e *effects) removes(to rows.Reference) (bool, error) {
	switch {
	// The referenced table has been dropped, which findViolation reports.
	case to.Parent == nil:
		return false, nil
	// The foreign key references the primary key.
	case to.Index == 0:
		f, err := e.last(to.Parent.ID, to.Key)
		return f != nil && f.Row == nil, err
	// The release that defined this table lacked the check, and a replay must give the same rows.
	case to.Parent.Mapping == 0:
		return false, nil
	}
	return e.hasUnique(uniqueVacated, to)
}

// hasUnique reports whether the changes in e remove (if group is uniqueVacated) or write (if group is uniqueSupplied) a referenced value of a
// unique index. No change may be added to e after the first call.
func (e *effects) hasUnique(group uint32, to rows.Reference) (bool, error) {
	if !e.knowsUnique {
		e.knowsUnique = true
		if err := e.noteUnique(); err != nil {
			return false, err
		}
	}
	n, err := e.get(group, to.Index, to.Key)
	return n == 1, err
}

// noteUnique records the values of unique indexes that the changes in e remove (uniqueVacated) and write (uniqueSupplied). A value that some
// row has after all changes does not count as removed.
func (e *effects) noteUnique() error {
	err := e.each(func(f *effect) error {
		if err := e.setUnique(uniqueVacated, f.Relation, f.old, 1); err != nil {
			return err
		}
		return e.setUnique(uniqueSupplied, f.Relation, f.Row, 1)
	})
	if err != nil {
		return err
	}
	return e.eachLast(func(f *effect) error { return e.setUnique(uniqueVacated, f.Relation, f.Row, 0) })
}

// setUnique stores n, in the given key space of e.index, for each value that the row r has in a unique index. r may be nil.
func (e *effects) setUnique(group uint32, rel *catalog.Relation, r row.Row, n uint64) error {
	if r == nil {
		return nil
	}
	for x, entry := range rows.Unique(rel, r) {
		if err := e.set(group, x.ID, entry, n); err != nil {
			return err
		}
	}
	return nil
}

// hasEntry reports whether the row r has the value that a foreign key references, in the unique index to.Index.
func hasEntry(to rows.Reference, r row.Row) bool {
	for x, entry := range rows.Unique(to.Parent, r) {
		if x.ID == to.Index && string(entry) == string(to.Key) {
			return true
		}
	}
	return false
}

// touchReferring extends a.touched, the tables that a replayed tick has changed, by the tables to which those changes may have cascaded
// through foreign keys. The log has no records of cascaded changes.
func (a *Applier) touchReferring() {
	snap := a.o.Catalog.Current()
	var queue []*catalog.Relation
	for _, rel := range a.touched {
		queue = append(queue, rel)
	}
	for len(queue) > 0 {
		rel := queue[0]
		queue = queue[1:]
		for child, fk := range rows.Referring(snap, rel) {
			if _, known := a.touched[child.ID]; known || fk.OnDelete == catalog.NoAction && fk.OnUpdate == catalog.NoAction {
				continue
			}
			a.touched[child.ID] = child
			queue = append(queue, child)
		}
	}
}
