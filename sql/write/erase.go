package write

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file deletes the rows or events of an erased key (erase_key). A restore may bring the key back, and the server then repeats the
// erasure at its start. No constraint may refuse that second erasure.

// Erase deletes the rows or events whose heap keys begin with prefix and satisfy erased. The transaction must hold a lock that excludes other
// writers. Erase makes two passes: over the rows that the transaction itself has written, and then over the other rows in the heap.
func (t *Table) Erase(ctx context.Context, prefix []byte, erased func(key []byte) bool) error {
	table := t.Relation.AsTable()
	remove := func(key []byte, old row.Row) error {
		if table.Events != nil { // The relation is a keyed stream.
			return t.write(txn.Change{Relation: table, Key: key, Old: old})
		}
		// Current takes the row's lock, which Delete requires. Its result is not needed, because no other writer can have changed the row.
		if _, _, err := t.Current(ctx, key, plan.ForUpdate); err != nil {
			return err
		}
		return t.Delete(ctx, key, old)
	}
	err := t.tx.Each(table.ID, func(c txn.Change) error {
		if c.New == nil || !erased(c.Key) {
			return nil
		}
		return remove(c.Key, c.New)
	})
	// The heap's rows do not count after a TRUNCATE, and neither do those that the transaction has replaced or deleted.
	it := t.db.o.Tables.Scan(table.ID, prefix, nil, false)
	for err == nil && !t.tx.Truncated(table.ID) && it.Next() && bytes.HasPrefix(it.Key(), prefix) {
		if _, own := t.tx.Own(table.ID, it.Key()); !own && erased(it.Key()) {
			var old row.Row
			if old, err = rows.Decode(table, it.Value()); err == nil {
				err = remove(bytes.Clone(it.Key()), old)
			}
		}
		err = cmp.Or(err, ctx.Err())
	}
	closeErr := it.Close()
	return cmp.Or(err, closeErr)
}

// EndErasure replaces Statement.End for an erasure that is repeated after a restore, and so must not fail. The restore may have brought back
// rows that refer to the erased key. Each gets the ON DELETE action of its foreign key, or stays as it is if a constraint forbids that.
func (t *Table) EndErasure(ctx context.Context) error {
	if err := t.awaitDefinitions(ctx); err != nil {
		return err
	}
	t.lenient = true // act then passes each referring row to followIfAllowed.
	return t.tx.Since(t.before, func(changes []txn.Change) error { return t.act(ctx, changes) })
}

// followIfAllowed applies a foreign key's action, such as CASCADE, to the referring row at key, for an erasure that must not fail. c is the
// change of the referenced row. It checks the referring row at once, and takes the action back if it is refused.
func (t *Table) followIfAllowed(ctx context.Context, ref reference, key []byte, c txn.Change) error {
	if action(ref.fk, c.New) == catalog.Restrict {
		return nil
	}
	const savepoint = "action"
	own := t.StatementSince(t.tx.Count())
	t.tx.SavepointKeepingLocks(savepoint)
	err := t.follow(ctx, ref, key, c)
	if err == nil {
		err = own.judgeChangedRow(ctx)
	}
	if isRefusal(err) {
		err = t.tx.RollbackTo(savepoint)
	}
	if err != nil {
		return err
	}
	return t.tx.Release(savepoint)
}

// judgeChangedRow checks the references that the statement's one row has changed, and its deferrable unique values. The row's other
// references may lack their parents, whose ON DELETE actions are still to come.
func (s *Statement) judgeChangedRow(ctx context.Context) error {
	var old row.Row
	return s.tx.Since(s.before, func(changes []txn.Change) error {
		for _, c := range changes {
			if c.Old != nil { // A row that gets another primary key takes two changes.
				old = c.Old
			}
			if c.New == nil {
				continue
			}
			if err := s.judgeNewValues(ctx, c.Relation, old, c.New); err != nil {
				return err
			}
		}
		return nil
	})
}

// judgeNewValues checks the foreign keys in which r differs from its previous version old, and the table's deferrable unique constraints.
func (s *Statement) judgeNewValues(ctx context.Context, rel *catalog.Relation, old, r row.Row) error {
	for i := range rel.ForeignKeys {
		if fk := &rel.ForeignKeys[i]; !keepsReference(fk, old, r) {
			if err := s.checkParent(ctx, rel, fk, r, nil); err != nil {
				return err
			}
		}
	}
	for i := range rel.Indexes {
		if x := &rel.Indexes[i]; x.Unique && x.Deferrable {
			if err := s.checkUnique(ctx, rel, x); err != nil {
				return err
			}
		}
	}
	return nil
}

// isRefusal reports whether an error comes from a row or a definition rather than from the server, so that a retry could not succeed.
func isRefusal(err error) bool {
	ofTheServer := []errs.Kind{errs.Internal, errs.Limit, errs.Unavailable, errs.Canceled, errs.Corrupt, errs.Unknown}
	e, ok := errors.AsType[*errs.Error](err)
	return ok && !slices.Contains(ofTheServer, e.Kind)
}
