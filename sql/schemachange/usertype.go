package schemachange

import (
	"context"
	"math/rand/v2"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

func (s *Changer) createType(ctx context.Context, st *plan.CreateType) error {
	d, err := s.defineShared(ctx)
	if err != nil {
		return err
	}
	next := *st.Type
	find := s.snapshot().Type
	if next.Locale != "" {
		find = s.snapshot().Collation
	}
	if _, taken := find(next.Schema, next.Name); taken {
		return errs.SQL(codes.DuplicateObject, "%s %q already exists", next.Class(), next.Name)
	}
	// The OID of a composite type follows from an ordinary id. Other types get a random OID in the range of their kind.
	next.ID = 0
	if next.IsComposite() {
		next.ID = delta.RelationID(row.CompositeOID(uint32(d.id())))
	}
	for next.ID == 0 || s.snapshot().Version(next.ID) != 0 {
		next.ID = delta.RelationID(row.EnumOID(rand.Uint32()))
		if next.Domain != nil {
			next.ID = catalog.DomainID(rand.Uint32())
		}
	}
	return d.add(&catalog.Record{ID: next.ID, Type: &next})
}

func (s *Changer) alterType(ctx context.Context, st *plan.AlterType) error {
	if st.Notice != "" {
		s.notice(codes.DuplicateObject, "%s", st.Notice)
		return nil
	}
	d, err := s.defineShared(ctx)
	if err != nil {
		return err
	}
	if err := d.shareBases(st.Old); err != nil {
		return err
	}
	if err := d.lockType(st.Old); err != nil {
		return err
	}
	if now, _ := s.snapshot().TypeByID(st.Old.OID()); now != st.Old {
		return errs.SQL(codes.SerializationFailure, "type %q was changed concurrently", st.Old.Name).WithHint("Retry the statement.")
	}
	next := *st.New
	if gainsAttributes(st.Old, &next) && d.hasFieldsInUse(st.Old) {
		return d.addAttributes(ctx, st.Old, &next)
	}
	if renamesLabel(st.Old, &next) {
		if err := d.respell(&next); err != nil {
			return err
		}
	}
	records := []*catalog.Record{{ID: next.ID, Type: &next}}
	for _, u := range st.Domains {
		records = append(records, &catalog.Record{ID: u.ID, Type: new(*u)})
	}
	for _, rel := range st.Users {
		records = append(records, &catalog.Record{ID: rel.ID, Relation: clone(rel), Topic: s.topicOf(rel)})
	}
	if err := d.add(records...); err != nil {
		return err
	}
	if next.Domain != nil {
		return d.alterDomain(ctx, st.Old, &next, st.Validate)
	}
	return nil
}

// ChangesAdmission reports whether the transaction lets an existing type admit other values.
func (s *Changer) ChangesAdmission() bool {
	return slices.ContainsFunc(s.records(), s.changesAdmission)
}

func (s *Changer) changesAdmission(r *catalog.Record) bool {
	if r.Type == nil {
		return false
	}
	old, exists := s.db.o.Catalog.Current().TypeByID(r.Type.OID())
	return exists && !old.AdmitsTheSame(r.Type)
}

// lockType waits for the open definitions that change a type or come to use it, and keeps further ones away.
func (d *definer) lockType(t *catalog.UserType) error {
	return d.take(definitionLocks{objectLock(t.ID): true, shapeLock(t.ID): true})
}

// dropTypes drops types, with CASCADE the columns of them too.
func (d *definer) dropTypes(ctx context.Context, types []*catalog.UserType, cascade bool) error {
	for _, t := range types {
		if err := d.lockType(t); err != nil {
			return err
		}
		if _, ok := d.s.snapshot().TypeByID(t.OID()); !ok {
			continue // gone with another one
		}
		if err := d.dropDeclaredWith(ctx, t, types, cascade); err != nil {
			return err
		}
		if err := d.dropDomainsOf(ctx, t, cascade); err != nil {
			return err
		}
		for rel, col := d.typeColumn(t); rel != nil; rel, col = d.typeColumn(t) {
			if !cascade {
				return errs.SQL(codes.DependentObjectsStillExist, "cannot drop %s %s because other objects depend on it", t.Class(), t.Name).
					WithDetail("column %s of %s %s depends on %s %s", col.Name, rel.Kind, rel.Name, t.Class(), t.Name).
					WithHint("Use DROP ... CASCADE to drop the dependent objects too.")
			}
			name := sql.Quote(rel.Schema) + "." + sql.Quote(rel.Name)
			text := "ALTER TABLE " + name + " DROP COLUMN " + sql.Quote(col.Name) + " CASCADE"
			if rel.Kind == catalog.View || rel.Kind == catalog.MaterializedView {
				text = "DROP " + string(rel.Kind) + " " + name + " CASCADE"
			}
			d.s.notice(codes.SuccessfulCompletion, "drop cascades to column %s of %s %s", col.Name, rel.Kind, rel.Name)
			if err := d.s.session.Run(ctx, text); err != nil {
				return err
			}
		}
		if err := d.dropTextsOf(ctx, t, cascade); err != nil {
			return err
		}
		if err := d.add(&catalog.Record{ID: t.ID, Type: t, Dropped: true}); err != nil {
			return err
		}
	}
	return nil
}

// dropTextsOf drops the views, defaults, constraints, indexes and policies that name a type.
func (d *definer) dropTextsOf(ctx context.Context, t *catalog.UserType, cascade bool) error {
	for user := d.typeUser(t); user != nil; user = d.typeUser(t) {
		if !cascade {
			return errs.SQL(codes.DependentObjectsStillExist, "cannot drop %s %s because other objects depend on it", t.Class(), t.Name).
				WithDetail("%s depends on %s %s", user.name, t.Class(), t.Name).WithHint("Use DROP ... CASCADE to drop the dependent objects too.")
		}
		d.s.notice(codes.SuccessfulCompletion, "drop cascades to %s", user.name)
		if err := d.s.session.Run(ctx, user.drop); err != nil {
			return err
		}
	}
	return nil
}

// typeUser returns an object whose stored text names a type, or nil.
func (d *definer) typeUser(u *catalog.UserType) *textOwner {
	snap := d.s.snapshot()
	return textUser(snap, u.ID, func(t bind.Text) bool { return usesType(snap, t, u) })
}

func usesType(snap *catalog.Snapshot, t bind.Text, u *catalog.UserType) bool {
	b, err := t.Bind(snap)
	return err == nil && b.UsesType(u)
}

// dropDomainsOf drops the domains that are made of a type.
func (d *definer) dropDomainsOf(ctx context.Context, t *catalog.UserType, cascade bool) error {
	for _, u := range d.s.snapshot().Types() {
		if u.Domain == nil {
			continue
		}
		isBasedOn := u.Domain.Of == t.ID || u.Domain.Base.OID == t.OID()
		if !isBasedOn && catalog.CollationID(u.Domain.Collation) != t.ID {
			continue
		}
		if !cascade {
			return errs.SQL(codes.DependentObjectsStillExist, "cannot drop %s %s because other objects depend on it", t.Class(), t.Name).
				WithDetail("type %s depends on %s %s", u.Name, t.Class(), t.Name).WithHint("Use DROP ... CASCADE to drop the dependent objects too.")
		}
		if err := d.dropTypes(ctx, []*catalog.UserType{u}, true); err != nil {
			return err
		}
	}
	return nil
}

// typeColumn finds a column that has a type; nil: there is none any more.
func (d *definer) typeColumn(t *catalog.UserType) (*catalog.Relation, *catalog.Column) {
	for _, rel := range d.s.snapshot().Relations() {
		if c := typeColumn(rel, t); c != nil {
			return rel, c
		}
	}
	return nil, nil
}

// typeColumn is a column of a relation that has a type or arrays of it; nil: there is none.
func typeColumn(rel *catalog.Relation, t *catalog.UserType) *catalog.Column {
	for i := range rel.Columns {
		if c := &rel.Columns[i]; !c.Dropped && columnUses(c, t) {
			return c
		}
	}
	return nil
}

// columnUses reports whether t is the type of a column or of its elements, its domain, or its collation.
func columnUses(c *catalog.Column, t *catalog.UserType) bool {
	if oid := t.OID(); c.Type.OID == oid || c.Type.Element().OID == oid || c.Type.Composite() == oid {
		return true
	}
	isDomain := c.Domain != nil && c.Domain.ID == t.ID
	return isDomain || catalog.CollationID(c.Collation) == t.ID
}
