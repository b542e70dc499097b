package schemachange

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// A definition takes three kinds of locks, in this order, and keeps them until its transaction has ended:
//
//  1. The lock of its database, and the catalog lock. Most statements share both. Those that may concern any relation of the database, such as
//     CREATE PUBLICATION, take the first alone, and those that may concern any relation at all take both alone.
//  2. PostgreSQL's lock of each table that it changes, which orders it among the table's readers and writers.
//  3. A lock of each object that it changes or comes to depend on, and of each name that it takes. These order it among other definitions.
//     Types and roles count as such objects (uses.go).
//
// definer.add takes whatever a record needs, so a statement only asks for the table locks that it needs earlier or in another mode. A
// statement is planned before it has any lock. It fails with ErrStale if a lock was held by a commit that its plan has not seen.

// ErrStale says that a statement must be undone, keeping its locks, and be planned again.
var ErrStale = errs.SQL(codes.SerializationFailure, "a definition was changed concurrently").WithHint("Retry the transaction.")

// The names of definition locks.
const (
	catalogLock    = "catalog"
	rolesLock      = "roles"
	privilegesLock = "privileges"
	exportsLock    = "exports"
)

func objectLock(id delta.RelationID) string { return fmt.Sprint("object ", id) }

// shapeLock is shared by the definitions that come to depend on a relation or a type, and taken alone by a change that could break them.
func shapeLock(id delta.RelationID) string { return fmt.Sprint("shape ", id) }

// databaseLock is shared by all definitions in a database, and taken alone to drop it or to define a publication.
func databaseLock(id delta.RelationID) string { return fmt.Sprint("database ", id) }

func topicLock(name string) string { return "topic " + name }

func schemaLock(database delta.RelationID, schema string) string {
	return fmt.Sprintf("schema %d %q", cmp.Or(database, catalog.DatabaseID), schema)
}

// Planned notes the catalog against which the running statement was planned, or nil when no statement runs. It returns the previous value.
func (s *Changer) Planned(against *catalog.Snapshot) (before *catalog.Snapshot) {
	before, s.planned = s.planned, against
	return before
}

// lockDefinition takes the definition lock of that name. It fails with ErrStale if a holder has committed since the statement was planned.
func (s *Changer) lockDefinition(ctx context.Context, name string, exclusive bool) error {
	changed, err := s.session.Begin().LockDefinition(ctx, name, exclusive, s.session.LockTimeout())
	if err == nil && s.planned != nil && s.planned.Position().Less(changed) {
		return ErrStale
	}
	return err
}

// lockTables takes table locks, and then the locks of the tables' definitions. The statement changes the first table, and depends on the others.
func (d *definer) lockTables(locks ...txn.TableLock) error {
	if d.temporary {
		return nil
	}
	if err := d.s.session.Tx().LockTables(d.ctx, locks, d.s.session.LockTimeout()); err != nil {
		return err
	}
	needs := definitionLocks{}
	for i, l := range locks {
		if i == 0 {
			needs[objectLock(l.Relation)] = true
		}
		if l.Mode == txn.AccessExclusive {
			needs[shapeLock(l.Relation)] = true
		} else if i > 0 {
			needs.share(shapeLock(l.Relation))
		}
	}
	return d.take(needs)
}

// take takes definition locks, and then brings the transaction's catalog up to date.
func (d *definer) take(needs definitionLocks) error {
	for _, name := range slices.Sorted(maps.Keys(needs)) {
		if err := d.s.lockDefinition(d.ctx, name, needs[name]); err != nil {
			return err
		}
	}
	return d.s.Refresh()
}

func (d *definer) lockTable(rel *catalog.Relation, mode txn.Mode) error {
	return d.lockTables(txn.TableLock{Relation: rel.ID, Mode: mode})
}

// awaitWriters comes before the table lock of a CONCURRENTLY. It waits for the open writers without making new ones queue behind it.
func (d *definer) awaitWriters(rel *catalog.Relation) error {
	if err := d.lockTable(rel, txn.ShareUpdateExclusive); err != nil || d.temporary {
		return err
	}
	return d.s.session.Tx().AwaitWriters(d.ctx, rel.ID, d.s.session.LockTimeout())
}

// freeze keeps the rows of a relation as they are until the transaction ends, against SQL writers and producers. It comes before
// the rows are checked or copied.
func (d *definer) freeze(rel delta.RelationID) error {
	d.s.RelyOn(rel)
	return d.holdWriters(rel)
}

// RelyOn records that the transaction acts on the rows that a relation has now, so that its locks must stay until the commit.
func (s *Changer) RelyOn(rel delta.RelationID) {
	if !slices.Contains(s.reliedOn, rel) {
		s.reliedOn = append(s.reliedOn, rel)
	}
}

// holdWriters is freeze for work that can be resumed if the locks are lent.
func (d *definer) holdWriters(rel delta.RelationID) error {
	tx := d.s.session.Tx()
	if catalog.IsTemporary(rel) {
		return nil
	}
	if !tx.ExcludesWriters(rel) {
		if err := tx.LockTable(d.ctx, rel, txn.Share, d.s.session.LockTimeout()); err != nil {
			return err
		}
	}
	if err := d.s.session.CatchUp(d.ctx, rel); err != nil {
		return err
	}
	return tx.HoldProducers(d.ctx, rel)
}

// lockRecord takes the locks that a record needs.
func (d *definer) lockRecord(r *catalog.Record) error {
	if d.unlocked || catalog.IsTemporary(r.ID) {
		return nil
	}
	snap, tx := d.s.snapshot(), d.s.session.Tx()
	before, _ := snap.ByID(r.ID)
	err := d.lockUses(before, r)
	switch {
	case err != nil, before == nil:
	case r.Dropped:
		err = d.lockTable(before, txn.AccessExclusive)
	case hasRecords(before) && r.Relation != nil && !tx.ExcludesWriters(r.ID) && affectsWriters(before, r):
		err = d.lockTable(before, txn.ShareRowExclusive)
	}
	if err != nil {
		return err
	}
	needs := definitionLocks{}
	if snap.Version(r.ID) > 0 {
		needs[objectLock(r.ID)] = true
	}
	if r.Database != nil || r.Builtin != nil { // GRANT finds these by a search, and may have no id to lock
		needs[privilegesLock] = true
	}
	needs.addNames(snap, before, r)
	if r.Relation == nil || r.Dropped {
		return d.take(needs)
	}
	if before != nil && !keepsShape(before, r.Relation) {
		needs[shapeLock(r.ID)] = true
	}
	for _, id := range newDependencies(snap, before, r.Relation) {
		// With the table lock, an ALTER TABLE queues before it has locked out this transaction's own queries.
		if err := tx.LockTable(d.ctx, id, txn.AccessShare, d.s.session.LockTimeout()); err != nil {
			return err
		}
		needs.share(shapeLock(id))
	}
	return d.take(needs)
}

// affectsWriters reports whether a record changes which rows are valid in a relation, or the number of its partitions.
func affectsWriters(before *catalog.Relation, r *catalog.Record) bool {
	return !writesAlike(before, r.Relation) || !keepsPartitions(before, r)
}

// keepsShape reports whether nothing that depends on a relation can notice its new definition. New indexes, which are appended to the list,
// do not count, so they are cut off before the comparison.
func keepsShape(before, after *catalog.Relation) bool {
	rest := clone(after)
	rest.Indexes = rest.Indexes[:min(len(before.Indexes), len(rest.Indexes))]
	if len(before.Indexes) == 0 {
		rest.Indexes = before.Indexes
	}
	rest.Exprs, rest.LazyIndexes = before.Exprs, before.LazyIndexes
	return writesAlike(before, rest)
}

// definitionLocks has the names of locks, and whether each is needed exclusively.
type definitionLocks map[string]bool

func (l definitionLocks) share(name string) {
	if _, ok := l[name]; !ok {
		l[name] = false
	}
}

// addName locks a name that an object takes, and keeps its schema from being dropped.
func (l definitionLocks) addName(database delta.RelationID, schema, name string) {
	l.share(schemaLock(database, schema))
	l[fmt.Sprintf("name %d %q %q", cmp.Or(database, catalog.DatabaseID), schema, name)] = true
}

// addNames locks the names that a record takes. A name that it gives up stays taken for others until it commits.
func (l definitionLocks) addNames(snap *catalog.Snapshot, before *catalog.Relation, r *catalog.Record) {
	if r.Topic != nil && (before == nil || before.TopicName != r.Topic.Name) {
		l[topicLock(r.Topic.Name)] = true
	}
	switch {
	case r.Namespace != nil:
		if old, ok := snap.Namespace(r.Namespace.Name); !ok || old.ID != r.ID || r.Dropped {
			l[schemaLock(snap.Within(), r.Namespace.Name)] = true
		}
		l[objectLock(r.ID)] = true // the schemas of a new database have no record yet
	case r.Defaults != nil: // GRANT finds them by these fields, and may have no id to lock
		a := r.Defaults
		l[fmt.Sprint("defaults ", snap.Within(), a.Role, a.Schema, a.Class)] = true
		for _, ns := range snap.Namespaces() {
			if ns.ID == a.Schema {
				l.share(schemaLock(snap.Within(), ns.Name))
			}
		}
	case r.Dropped:
	case r.Type != nil:
		l.addName(r.Type.Database, r.Type.Schema, r.Type.Name)
	case r.Relation != nil:
		var had []string
		if before != nil && before.Schema == r.Relation.Schema {
			had = namesOf(before)
		}
		for _, name := range namesOf(r.Relation) {
			if !slices.Contains(had, name) {
				l.addName(r.Relation.Database, r.Relation.Schema, name)
			}
		}
	}
}

// namesOf lists the names that a relation has in its schema.
func namesOf(rel *catalog.Relation) []string {
	names := []string{rel.Name}
	if rel.KeyName != "" {
		names = append(names, rel.KeyName)
	}
	for i := range rel.Indexes {
		names = append(names, rel.Indexes[i].Name)
	}
	return names
}

// newDependencies lists the relations that a definition comes to read, also through views, or to refer to.
func newDependencies(snap *catalog.Snapshot, before, after *catalog.Relation) (ids []delta.RelationID) {
	if before == nil {
		before = &catalog.Relation{}
	}
	if before.Query != after.Query || !slices.Equal(before.DependsOn, after.DependsOn) {
		ids = append(ids, after.DependsOn...)
	}
	for i := range after.ForeignKeys {
		fk := &after.ForeignKeys[i]
		if !slices.ContainsFunc(before.ForeignKeys, func(old catalog.ForeignKey) bool { return old.ID == fk.ID && old.Table == fk.Table }) {
			ids = append(ids, fk.Table)
		}
	}
	if !reflect.DeepEqual(before.Policies, after.Policies) {
		for _, p := range after.Policies {
			ids = append(ids, p.DependsOn...)
		}
	}
	for i := 0; i < len(ids); i++ {
		if view, ok := snap.ByID(ids[i]); ok && view.Kind == catalog.View {
			ids = append(ids, slices.DeleteFunc(slices.Clone(view.DependsOn), func(id delta.RelationID) bool { return slices.Contains(ids, id) })...)
		}
	}
	return ids
}

// writesAlike reports whether rows that were written by one definition of a table are just as valid under the other. The two may
// differ in comments, privileges, names of indexes, and in which constraints have been validated.
func writesAlike(a, b *catalog.Relation) bool { return reflect.DeepEqual(forWriters(a), forWriters(b)) }

// forWriters returns a definition without what does not concern an open transaction that has written rows.
func forWriters(rel *catalog.Relation) *catalog.Relation {
	r := clone(rel)
	r.Version, r.Since, r.RowsSince, r.Program, r.Enums = 0, log.Position{}, log.Position{}, nil, catalog.Enums{}
	r.Comment, r.Comments, r.Access, r.KeyName, r.Respelled = "", nil, catalog.Access{}, "", 0
	r.Columns = slices.Clone(r.Columns)
	for i := range r.Columns {
		r.Columns[i].Comment, r.Columns[i].ACL = "", nil
	}
	for i := range r.Indexes {
		r.Indexes[i].Name = ""
	}
	for i := range r.Checks {
		r.Checks[i].NotValid = false
	}
	for i := range r.ForeignKeys {
		r.ForeignKeys[i].NotValid = false
	}
	return r
}

func keepsPartitions(before *catalog.Relation, r *catalog.Record) bool {
	return r.Topic == nil || r.Topic.Partitions == before.Partitions
}

// alterLocks returns the table locks of an ALTER TABLE, that of the table itself first. The modes are PostgreSQL's (ALTER TABLE, Notes).
func alterLocks(snap *catalog.Snapshot, st *plan.Alter) []txn.TableLock {
	locks := []txn.TableLock{{Relation: st.Old.ID, Mode: txn.ShareUpdateExclusive}}
	if st.New == nil || writesAlike(st.Old, st.New) && !st.Rewrites() {
		return locks
	}
	// rest is the new definition without the changes that need only SHARE ROW EXCLUSIVE: new foreign keys, options, timing and triggers.
	rest := clone(st.New)
	rest.ForeignKeys, rest.Options, rest.Timing, rest.Triggers = nil, st.Old.Options, st.Old.Timing, st.Old.Triggers
	for _, fk := range st.New.ForeignKeys {
		if slices.ContainsFunc(st.Old.ForeignKeys, func(old catalog.ForeignKey) bool { return old.ID == fk.ID }) {
			rest.ForeignKeys = append(rest.ForeignKeys, fk)
		} else {
			locks = append(locks, parentLocks(st.Old, fk)...)
		}
	}
	locks[0].Mode = txn.AccessExclusive
	if writesAlike(st.Old, rest) && !st.Rewrites() {
		locks[0].Mode = txn.ShareRowExclusive
	}
	if st.Rewrites() { // the foreign keys of other tables will name its successor
		for _, child := range snap.Referring(st.Old.ID) {
			locks = append(locks, txn.TableLock{Relation: child.ID, Mode: txn.ShareRowExclusive})
		}
		for _, i := range st.CheckReferences { // freezeChecked needs these, and could not give way in a deadlock
			locks = append(locks, parentLocks(st.Old, st.New.ForeignKeys[i])...)
		}
	}
	return locks
}

// parentLocks returns the locks of the other tables that new foreign keys of a table refer to.
func parentLocks(child *catalog.Relation, keys ...catalog.ForeignKey) (locks []txn.TableLock) {
	for i := range keys {
		if id := keys[i].Table; id != 0 && id != child.ID {
			locks = append(locks, txn.TableLock{Relation: id, Mode: txn.ShareRowExclusive})
		}
	}
	return locks
}

// lockParents locks the tables that a new table refers to.
func (d *definer) lockParents(rel *catalog.Relation) error {
	return d.s.session.Tx().LockTables(d.ctx, parentLocks(rel, rel.ForeignKeys...), d.s.session.LockTimeout())
}

// AwaitDefiners waits for the open transactions that have changed a relation of one of these names, in any schema, or may have changed any.
// It comes before a definition that does not fit the catalog is analyzed again.
func (s *Changer) AwaitDefiners(ctx context.Context, names []string) error {
	if _, err := s.defineShared(ctx); err != nil {
		return err
	}
	tx := s.session.Tx()
	for _, ns := range s.snapshot().Namespaces() {
		for _, name := range names {
			rel, ok := s.snapshot().Lookup(ns.Name, name)
			if !ok {
				continue
			}
			// The lock is taken only to wait for its holder, and is released at once.
			mark := tx.MarkLocks()
			_, err := tx.LockDefinition(ctx, objectLock(rel.ID), false, s.session.LockTimeout())
			tx.ReleaseLocks(mark)
			tx.ForgetMark()
			if err != nil {
				return err
			}
		}
	}
	return s.Refresh()
}
