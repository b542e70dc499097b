package route

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// A query must read rows that fit the table definitions with which it was planned. They could differ in two ways: the catalog shows a change
// before the stores have applied it, and a relation may be altered while a planned statement waits for a lock or a snapshot. So a query
// first waits until the tables have applied its definitions, then takes its snapshot, and then checks that the catalog has no newer
// definitions.

// ErrRedefined is wrapped by the error of a statement whose relations were redefined after it was planned. A new plan succeeds.
var ErrRedefined = errors.New("the plan is out of date")

// CheckDefinitions fails with 40001 and ErrRedefined when a relation has a newer committed definition.
func (d *Stores) CheckDefinitions(relations ...*catalog.Relation) error {
	now := d.o.Catalog.Current()
	for _, rel := range relations {
		// The second test finds a relation that was dropped and then removed from the catalog for good, so that it has no version any more.
		if rel.Version < now.Version(rel.ID) || now.IsPruned(rel) {
			e := errs.New(errs.Conflict, "%w", ErrRedefined)
			e.State, e.Message = codes.SerializationFailure, `relation "`+rel.Name+`" was changed concurrently`
			return e.WithHint("Retry the transaction.")
		}
	}
	return nil
}

// awaitDefinitions waits until the tables' heap has the rows that were committed with the relations' definitions.
func (d *Stores) awaitDefinitions(ctx context.Context, relations []*catalog.Relation) error {
	for _, rel := range relations {
		// RowsSince is the Position that the heap must have reached for this definition. d.applied caches a Position that it has reached.
		if known := d.applied.Load(); known != nil && !known.Less(rel.RowsSince) {
			continue
		}
		at := rel.RowsSince
		if err := d.awaitTables(ctx, at); err != nil {
			return err
		}
		d.applied.Store(&at)
	}
	return nil
}

// checkPinned fails with 40001 if the name of a relation, or of one of its columns, refers to something else now than in the transaction's
// snapshot v. The transaction would otherwise find no rows, or rows that never existed under that name. The names of relations that the
// transaction has defined itself are not checked.
func (d *Stores) checkPinned(v *version.Version, relations []*catalog.Relation) error {
	for _, rel := range relations {
		if d.hasOtherRowsSince(v, rel) {
			return alteredSinceSnapshot(rel)
		}
		// A relation is skipped if the snapshot has the same definition, or if its definition is not the committed one.
		if v.Catalog.Version(rel.ID) == rel.Version || d.o.Catalog.Current().Version(rel.ID) != rel.Version {
			continue
		}
		old, named := v.Catalog.In(cmp.Or(rel.Database, catalog.DatabaseID)).Lookup(rel.Schema, rel.Name)
		nameChangedMeaning := named && (old.ID != rel.ID || columnsMoved(old, rel))
		// An ALTER TABLE that rewrites the rows replaces the table by one with a new id, which an earlier snapshot does not know.
		rewrittenSince := rel.Replaces != 0 && v.Catalog.Version(rel.ID) == 0
		if nameChangedMeaning || rewrittenSince {
			return alteredSinceSnapshot(rel)
		}
	}
	return nil
}

// hasOtherRowsSince reports whether a commit after the snapshot v has rewritten a relation under the same id, so that the rows in v do not
// fit its columns.
func (d *Stores) hasOtherRowsSince(v *version.Version, rel *catalog.Relation) bool {
	if rel.Kind != catalog.Stream && rel.Kind != catalog.MaterializedView {
		return false
	}
	old, existed := v.Catalog.ByID(rel.ID)
	now, exists := d.o.Catalog.Current().ByID(rel.ID)
	return existed && exists && (old.RestatedAt != now.RestatedAt || rel.Kind == catalog.MaterializedView && len(old.Columns) != len(now.Columns))
}

func alteredSinceSnapshot(rel *catalog.Relation) error {
	return errs.SQL(codes.SerializationFailure, "relation %q was replaced or altered after the transaction took its snapshot", rel.Name).WithHint("Retry the transaction.")
}

// columnsMoved reports whether a name means another column in the later definition of a relation.
func columnsMoved(old, rel *catalog.Relation) bool {
	for i := range old.Columns {
		if at := slices.IndexFunc(rel.Columns, func(c catalog.Column) bool { return c.Name == old.Columns[i].Name }); at >= 0 && at != i {
			return true
		}
	}
	return false
}
