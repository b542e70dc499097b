package schemachange

import (
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

func catalogOID(id delta.RelationID) row.OID { return row.OID(id) }

// States of GRANT and REVOKE that did less than was asked for.
const (
	notGranted codes.Code = "01007"
	notRevoked codes.Code = "01006"
)

// granting is the state of one GRANT or REVOKE statement.
type granting struct {
	s  *Changer
	d  *definer
	st *plan.Grant
	to []uint32
}

func (s *Changer) grant(ctx context.Context, st *plan.Grant) error {
	d, err := s.defineShared(ctx)
	if err != nil {
		return err
	}
	g := &granting{s: s, d: d, st: st}
	for _, n := range st.To {
		if n.Public {
			g.to = append(g.to, catalog.Everybody)
			continue
		}
		r, err := s.roleNamed(s.roles(), n)
		if err != nil {
			return err
		}
		g.to = append(g.to, r.OID)
	}
	if st.By != nil {
		if by, err := s.roleNamed(s.roles(), *st.By); err != nil {
			return err
		} else if by.OID != s.who().Role.OID {
			return errs.SQL(codes.FeatureNotSupported, "grantor must be current user")
		}
	}
	if st.Defaults {
		return g.defaults()
	}
	for _, named := range st.Objects {
		o, err := s.find(named)
		if err != nil {
			return err
		}
		if err := g.object(o); err != nil {
			return err
		}
	}
	return nil
}

// object changes the grants on one object and its columns.
func (g *granting) object(o object) error {
	before := o
	rights, err := g.rightsOn(&o)
	if err != nil {
		return err
	}
	if rights != 0 {
		acl, err := g.change(o.access.Grants(o.class), &o, rights, g.st.All, false)
		if err != nil {
			return err
		}
		o.access.ACL = acl
	}
	if o.relation == nil {
		return g.store(&before, o)
	}
	next := clone(o.relation)
	next.Columns = slices.Clone(next.Columns)
	o.relation = next
	// Revoking a privilege on a table revokes it on the table's columns too.
	if also := rights & catalog.ClassColumn.Rights(); g.st.Revoke && also != 0 {
		for i := range next.Columns {
			if acl := next.Columns[i].ACL; len(acl) > 0 {
				by, _ := g.s.who().Options(&o.access, acl, also)
				if acl, err = g.apply(acl, o.access.OwnerID(), by, also); err != nil {
					return err
				}
				next.Columns[i].ACL = orNone(acl)
			}
		}
	}
	for _, c := range g.st.Columns {
		if err := g.columns(&o, c); err != nil {
			return err
		}
	}
	return g.store(&before, o)
}

// store writes an object's new privileges. A role that could change none of them must not get the object's lock by trying.
func (g *granting) store(before *object, o object) error {
	same := slices.Equal(before.access.Grants(o.class), o.access.Grants(o.class))
	if same && o.relation != nil {
		sameACL := func(a, b catalog.Column) bool { return slices.Equal(a.ACL, b.ACL) }
		same = slices.EqualFunc(before.relation.Columns, o.relation.Columns, sameACL)
	}
	if same && !g.s.who().Owns(&o.access) {
		return nil
	}
	return g.d.store(o)
}

// orNone returns nil for an empty column ACL. Columns have no default privileges, so the two mean the same.
func orNone(acl catalog.ACL) catalog.ACL {
	if len(acl) == 0 {
		return nil
	}
	return acl
}

// rightsOn returns the statement's privileges that apply to an object. Any other is a warning for a sequence, and otherwise an error.
func (g *granting) rightsOn(o *object) (catalog.Right, error) {
	if g.st.All {
		return o.class.Rights(), nil
	}
	rights := g.st.Rights
	if o.class == catalog.ClassSequence && rights&^o.class.Rights() != 0 {
		g.s.warn(codes.InvalidGrantOperation, "sequence %q only supports USAGE, SELECT, and UPDATE privileges", o.name)
		return rights & o.class.Rights(), nil
	}
	if bad := rights &^ o.class.Rights(); bad != 0 {
		return 0, errs.SQL(codes.InvalidGrantOperation, "invalid privilege type %s for table", bad.Words()[0])
	}
	return rights, nil
}

func (g *granting) columns(o *object, c plan.ColumnRights) error {
	for _, name := range c.Names {
		i := slices.IndexFunc(o.relation.Columns, func(c catalog.Column) bool { return c.Name == name && !c.Hidden })
		i = max(i, o.relation.SystemColumn(name))
		if i < 0 {
			return errs.SQL(codes.UndefinedColumn, "column %q of relation %q does not exist", name, o.relation.Name)
		}
		rights := c.Rights
		if c.All {
			rights = catalog.ClassColumn.Rights()
		}
		acl, err := g.change(o.relation.Columns[i].ACL, o, rights, c.All, true)
		if err != nil {
			return err
		}
		o.relation.Columns[i].ACL = orNone(acl)
	}
	return nil
}

// change grants or revokes privileges in an ACL, as far as the current role has the grant option for them. It warns if that leaves any out,
// or for ALL PRIVILEGES if it leaves all out.
func (g *granting) change(acl catalog.ACL, o *object, rights catalog.Right, all, column bool) (catalog.ACL, error) {
	who := g.s.who()
	by, may := who.Options(&o.access, acl, rights)
	if more, held := who.Options(&o.access, o.access.Grants(o.class), rights); may == 0 && held != 0 { // the table's option covers columns
		by, may = more, held
	}
	if may == 0 && who.Held(&o.access, o.class, o.class.Rights()) == 0 && !(column && anyColumn(who, o.relation)) {
		return nil, denied("permission denied for %s", o.text)
	}
	given := rights & may
	if given != rights && (given == 0 || !all) {
		state, what := notGranted, "granted"
		if g.st.Revoke {
			state, what = notRevoked, "revoked"
		}
		switch {
		case given != 0:
			g.s.warn(state, "not all privileges were %s for %q", what, o.name)
		case g.st.Revoke:
			g.s.warn(state, "no privileges could be revoked for %q", o.name)
		default:
			g.s.warn(state, "no privileges were %s for %q", what, o.name)
		}
	}
	return g.apply(acl, o.access.OwnerID(), by, given)
}

// anyColumn reports whether a role has a right on a column of a relation.
func anyColumn(who *auth.Subject, r *catalog.Relation) bool {
	return r != nil && slices.ContainsFunc(r.Columns, func(c catalog.Column) bool {
		for _, right := range []catalog.Right{catalog.Select, catalog.Insert, catalog.Update, catalog.References} {
			if who.MayColumn(&c, right) {
				return true
			}
		}
		return false
	})
}

// apply grants or revokes privileges for each role of the statement, with by as the grantor.
func (g *granting) apply(acl catalog.ACL, owner, by uint32, rights catalog.Right) (_ catalog.ACL, err error) {
	if rights == 0 {
		return acl, nil
	}
	for _, to := range g.to {
		if !g.st.Revoke {
			acl = acl.Give(to, by, rights, g.st.Option)
		} else if acl, err = revoke(acl, to, by, rights, g.st.Option, owner, g.st.Cascade); err != nil {
			return nil, err
		}
	}
	return acl, nil
}

// revoke revokes privileges from a role. If the role has passed them on under a grant option that it loses, revoke removes those grants too
// with cascade, and fails without.
func revoke(acl catalog.ACL, to, by uint32, rights catalog.Right, onlyOption bool, owner uint32, cascade bool) (catalog.ACL, error) {
	options := func(acl catalog.ACL) (have catalog.Right) {
		for _, g := range acl {
			if g.To == to {
				have |= g.Options
			}
		}
		return have
	}
	out := acl.Take(to, by, rights, onlyOption)
	lost := options(acl) &^ options(out)
	if lost == 0 || to == owner {
		return out, nil
	}
	for _, g := range slices.Clone(out) {
		if g.By != to || g.Rights&lost == 0 {
			continue
		}
		if !cascade {
			return nil, errs.SQL(codes.DependentObjectsStillExist, "dependent privileges exist").WithHint("Use CASCADE to revoke them too.")
		}
		var err error
		if out, err = revoke(out, g.To, to, lost, false, owner, true); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// defaults is ALTER DEFAULT PRIVILEGES.
func (g *granting) defaults() error {
	makers := []uint32{g.s.who().Role.OID}
	if len(g.st.For) > 0 {
		makers = nil
	}
	for _, n := range g.st.For {
		r, err := g.s.roleNamed(g.s.roles(), n)
		if err != nil {
			return err
		}
		if !g.s.who().Member(r.OID) {
			return denied("must be member of role %q", r.Name)
		}
		makers = append(makers, r.OID)
	}
	schemas := g.st.Schemas
	if len(schemas) == 0 {
		schemas = []delta.RelationID{0}
	}
	rights := g.st.Rights
	if g.st.All {
		rights = g.st.Class.Rights()
	}
	for _, maker := range makers {
		for _, schema := range schemas {
			if err := g.defaultOf(maker, schema, rights); err != nil {
				return err
			}
		}
	}
	return nil
}

// defaultOf changes the default privileges of the objects that the role maker creates in a schema, or in any schema if that is 0. An entry
// that equals the built-in default is not stored.
func (g *granting) defaultOf(maker uint32, schema delta.RelationID, rights catalog.Right) error {
	snap, class := g.s.snapshot(), g.st.Class
	base := catalog.ACL{}
	if schema == 0 {
		base = class.Default(maker)
	}
	old, known := snap.DefaultACL(maker, schema, class)
	next := &catalog.DefaultACL{Database: snap.Within(), Role: maker, Schema: schema, Class: class, ACL: base}
	if known {
		next.ID, next.ACL = old.ID, old.ACL
	}
	var err error
	if next.ACL, err = g.apply(next.ACL, maker, maker, rights); err != nil {
		return err
	}
	same := slices.Equal(next.ACL, base)
	if same && !known {
		return nil
	}
	if !known {
		next.ID = g.d.id()
	}
	return g.d.add(&catalog.Record{ID: next.ID, Defaults: next, Dropped: same})
}
