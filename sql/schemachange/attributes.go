package schemachange

import (
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/bind/ddl"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// A composite type that is in use can gain attributes. Every definition has its own copy of the type, so each gets the new one. The stored
// values of tables and streams stay as they are (row.Field.Added). But a value's key has all its attributes, so a table with an index on such
// values is rewritten, and a materialized view that stores them is replaced.

func gainsAttributes(old, next *catalog.UserType) bool {
	return len(old.Fields) < len(next.Fields) && slices.Equal(old.Fields, next.Fields[:len(old.Fields)])
}

// hasFieldsInUse reports whether any definition may depend on the attributes of a type.
func (d *definer) hasFieldsInUse(t *catalog.UserType) bool {
	snap := d.s.snapshot()
	hasType := func(c catalog.Column) bool { return c.Type.UsesComposite(t.OID()) }
	return d.fieldsUser(t) != "" || allPinned(snap).Types[[2]string{t.Schema, t.Name}] ||
		slices.ContainsFunc(snap.Relations(), func(r *catalog.Relation) bool { return slices.ContainsFunc(r.Columns, hasType) }) ||
		slices.ContainsFunc(snap.Routines(), func(r *catalog.Routine) bool { return slices.Contains(r.Uses.Types, t.ID) })
}

func (d *definer) addAttributes(ctx context.Context, old, next *catalog.UserType) error {
	next.Fields = slices.Clone(next.Fields)
	for i := len(old.Fields); i < len(next.Fields); i++ {
		next.Fields[i].Added = true
	}
	c, what := bind.AttributeChange{Old: old, New: next}, "type "+old.Name
	if err := d.lockHolders(c); err != nil {
		return err
	}
	if err := d.unpinned(what, true, func(x *bind.Reach) bool { return x.Types[[2]string{old.Schema, old.Name}] }); err != nil {
		return err
	}
	before := d.s.snapshot()
	r := respelled(before, c.Respelling(before))
	if err := r.widenTypes(c); err != nil {
		return err
	}
	var stale []*catalog.Relation
	for _, rel := range before.Relations() {
		if r.widen(c, rel) {
			stale = append(stale, rel)
		}
	}
	if err := d.addRespelled(r); err != nil {
		return err
	}
	if err := d.checkRespelled(r, what); err != nil {
		return err
	}
	return d.renewKeys(ctx, stale)
}

// lockHolders locks the relations that have values of a type. It refuses a change of values that identify rows outside the database.
func (d *definer) lockHolders(c bind.AttributeChange) error {
	if _, err := d.s.defineAlone(d.ctx); err != nil { // A definition may come to use the type through another one.
		return err
	}
	snap := d.s.snapshot()
	var locks []txn.TableLock
	for _, rel := range snap.Relations() {
		holds := func(column int) bool { return rel.Columns[column].Type.UsesComposite(c.New.OID()) }
		if key, isSharded := rel.ShardKey(); isSharded && key >= 0 && holds(key) {
			return errs.SQL(codes.FeatureNotSupported, "cannot alter type %q because the shard key of %q uses it", c.Old.Name, rel.Name)
		}
		if !rel.Temporary() && slices.ContainsFunc(rel.Columns, func(col catalog.Column) bool { return col.Type.UsesComposite(c.New.OID()) }) {
			locks = append(locks, txn.TableLock{Relation: rel.ID, Mode: txn.AccessExclusive})
		}
	}
	for _, p := range snap.Publications() {
		for _, m := range snap.MembersOf(p) {
			sent, err := PlanRecords(snap, p, m)
			if err == nil && slices.ContainsFunc(sent.Key, func(i int) bool { return sent.Relation.Columns[i].Type.UsesComposite(c.New.OID()) }) {
				return errs.SQL(codes.FeatureNotSupported, "cannot alter type %q because publication %q has it in the key of %q", c.Old.Name, p.Name, sent.Relation.Name).
					WithDetail("Later records would not replace the earlier records of their rows.")
			}
		}
	}
	return d.lockTables(locks...)
}

// widenTypes adds the type itself, and the composite types that contain it.
func (r *respelling) widenTypes(c bind.AttributeChange) error {
	for _, t := range r.before.Types() {
		if !t.IsComposite() || !t.Type().UsesComposite(c.New.OID()) {
			continue
		}
		next := r.userType(t)
		next.Fields, _ = c.Type(t.Type()).Fields()
		if err := ddl.CheckSize(next); err != nil {
			return err
		}
	}
	return nil
}

// widen gives a relation the new type, and reports whether it stores keys that may have values of the old one.
func (r *respelling) widen(c bind.AttributeChange, rel *catalog.Relation) (hasStaleKeys bool) {
	for i, col := range rel.Columns {
		if t := c.Type(col.Type); t != col.Type {
			next := r.relation(rel)
			next.Columns = slices.Clone(next.Columns)
			next.Columns[i].Type = t
			hasStaleKeys = hasStaleKeys || rel.Kind == catalog.MaterializedView
			for x := range rel.IndexesWithEntries() {
				hasStaleKeys = hasStaleKeys || slices.Contains(x.Columns, i)
			}
		}
	}
	_, texts := bind.Texts(rel)
	for i, was := range r.meanings[rel.ID] {
		if texts[i].Part == bind.QueryPart || was == nil || !c.Concerns(was) {
			continue
		}
		next := r.relation(rel) // An expression finds its types in the catalog of its relation's last record.
		next.Exprs = slices.Clone(next.Exprs)
		for k := range next.Exprs {
			next.Exprs[k].Type = c.Type(next.Exprs[k].Type)
		}
		hasStaleKeys = hasStaleKeys || texts[i].Part == bind.IndexPart && texts[i].Name != ""
	}
	return hasStaleKeys
}

// renewKeys gives tables and materialized views successors with the same definitions.
func (d *definer) renewKeys(ctx context.Context, stale []*catalog.Relation) error {
	for _, rel := range stale {
		if rel.Kind != catalog.Table {
			continue
		}
		table, _ := d.s.snapshot().ByID(rel.ID)
		if err := d.s.alter(ctx, &plan.Alter{Old: table, New: clone(table), Rekeyed: true}); err != nil {
			return err
		}
	}
	for _, rel := range innermostFirst(stale) {
		view, _ := d.s.snapshot().ByID(rel.ID)
		next := clone(view)
		d.replaced = view.ID
		if err := d.retypeParts(ctx, next, d.s.snapshot()); err != nil {
			return err
		}
		if err := d.succeedView(view, next); err != nil {
			return err
		}
		if err := d.add(&catalog.Record{ID: next.ID, Relation: next}); err != nil {
			return err
		}
	}
	return nil
}
