package schemachange

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// A definition shares the lock of each type and role that it comes to use. A statement that must know all users of a type or a role takes
// that lock alone, so it waits for those definitions and for no others.

func roleLock(oid uint32) string { return fmt.Sprint("role ", oid) }

// lockUses locks the types and roles that a record begins to use. before is the previous definition of its relation, or nil.
func (d *definer) lockUses(before *catalog.Relation, r *catalog.Record) error {
	if r.Dropped {
		return nil
	}
	needs, snap := definitionLocks{}, d.s.snapshot()
	uses := newTypeUses(snap, before, r)
	for _, in := range []*catalog.Snapshot{snap, cmp.Or(d.s.planned, snap)} { // a type may have been renamed or dropped since the plan
		for _, t := range in.TypesAndCollations() {
			if t.ID != r.ID && uses.include(t) {
				needs.shareType(in, t)
			}
		}
	}
	had := rolesOf(&catalog.Record{Relation: before})
	roles := slices.DeleteFunc(rolesOf(r), func(oid uint32) bool {
		return oid == catalog.Everybody || oid == catalog.FirstRole || slices.Contains(had, oid)
	})
	for _, oid := range roles {
		needs.share(roleLock(oid))
	}
	if err := d.take(needs); err != nil || d.roles == nil {
		return err
	}
	for _, oid := range roles {
		if role := d.roles.ByOID(oid); role != nil && d.s.roles().ByOID(oid) == nil {
			return errs.SQL(codes.UndefinedObject, "role %q was concurrently dropped", role.Name)
		}
	}
	return nil
}

// lockRoles waits for the open definitions that come to use one of the roles, and keeps further ones away.
func (d *definer) lockRoles(names []plan.RoleName) error {
	needs := definitionLocks{}
	for _, n := range names {
		if r, err := d.s.roleNamed(d.s.roles(), n); err == nil { // the statement reports a missing role
			needs[roleLock(r.OID)] = true
		}
	}
	return d.take(needs)
}

// shareType locks a type, and the enum of a domain too, against changes.
func (l definitionLocks) shareType(snap *catalog.Snapshot, t *catalog.UserType) {
	l.share(shapeLock(t.ID))
	if t.Domain == nil {
		return
	}
	if base, ok := snap.TypeByID(t.Domain.Base.EnumOID()); ok {
		l.share(shapeLock(base.ID))
	}
}

// typeUses are the parts of definitions through which they may depend on a type.
type typeUses struct {
	columns []catalog.Column
	texts   []string // in lower case
}

// newTypeUses returns the columns and texts that a record adds. A text can get values of a type only by naming the type, or from the columns
// and views that it reads.
func newTypeUses(snap *catalog.Snapshot, before *catalog.Relation, r *catalog.Record) (uses typeUses) {
	if t := r.Type; t != nil && t.Domain != nil {
		_, texts := bind.DomainTexts(t, snap.Enums())
		base := catalog.Column{Type: t.Domain.Base, Collation: t.Domain.Collation, Domain: &catalog.ColumnDomain{ID: t.Domain.Of}}
		return typeUses{[]catalog.Column{base}, lowerTexts(texts)}
	}
	if r.Relation == nil {
		return uses
	}
	before = cmp.Or(before, &catalog.Relation{})
	_, oldTexts := bind.Texts(before)
	_, texts := bind.Texts(r.Relation)
	uses.texts = lowerTexts(slices.DeleteFunc(texts, func(t bind.Text) bool {
		return slices.ContainsFunc(oldTexts, func(o bind.Text) bool { return o.Part == t.Part && o.Name == t.Name && *o.SQL == *t.SQL })
	}))
	for i, c := range r.Relation.Columns {
		if len(uses.texts) > 0 || i >= len(before.Columns) || !sameType(&before.Columns[i], &c) {
			uses.columns = append(uses.columns, c)
		}
	}
	for _, id := range newDependencies(snap, before, r.Relation) {
		if from, ok := snap.ByID(id); ok && len(uses.texts) > 0 {
			uses.columns, uses.texts = append(uses.columns, from.Columns...), append(uses.texts, strings.ToLower(from.Query))
		}
	}
	return uses
}

func lowerTexts(texts []bind.Text) (list []string) {
	for _, t := range texts {
		list = append(list, strings.ToLower(*t.SQL))
	}
	return list
}

func sameType(a, b *catalog.Column) bool {
	domain := func(c *catalog.Column) delta.RelationID { return cmp.Or(c.Domain, &catalog.ColumnDomain{}).ID }
	return a.Type.OID == b.Type.OID && a.Collation == b.Collation && domain(a) == domain(b)
}

// include reports whether a type may be among the uses. A word that only looks like the type's name costs no more than a lock.
func (u typeUses) include(t *catalog.UserType) bool {
	name := strings.ReplaceAll(strings.ToLower(t.Name), `"`, `""`)
	return typeColumn(&catalog.Relation{Columns: u.columns}, t) != nil || slices.ContainsFunc(u.texts, func(text string) bool { return hasWord(text, name) })
}

// hasWord reports whether a word occurs in a text with no letter on either side.
func hasWord(text, word string) bool {
	for from := 0; from < len(text); from++ {
		i := strings.Index(text[from:], word)
		if i < 0 {
			return false
		}
		from += i
		left, _ := utf8.DecodeLastRuneInString(text[:from])
		right, _ := utf8.DecodeRuneInString(text[from+len(word):])
		if !unicode.IsLetter(left) && !unicode.IsLetter(right) {
			return true
		}
	}
	return false
}

// rolesOf lists the roles that a record names as owner, in privileges and in policies.
func rolesOf(r *catalog.Record) (roles []uint32) {
	addACL := func(acl catalog.ACL) {
		for _, g := range acl {
			roles = append(roles, g.To, g.By)
		}
	}
	var access catalog.Access
	switch {
	case r.Relation != nil:
		access = r.Relation.Access
		for i := range r.Relation.Columns {
			addACL(r.Relation.Columns[i].ACL)
		}
		for _, p := range r.Relation.Policies {
			roles = append(roles, p.Roles...)
		}
	case r.Namespace != nil:
		access = r.Namespace.Access
	case r.Routine != nil:
		access = r.Routine.Access
	case r.Type != nil:
		access = r.Type.Access
	case r.Database != nil:
		access = r.Database.Access
	case r.Publication != nil:
		access = r.Publication.Access
	case r.Builtin != nil:
		access = r.Builtin.Access
	case r.Defaults != nil:
		access = catalog.Access{Owner: r.Defaults.Role, ACL: r.Defaults.ACL}
	}
	addACL(access.ACL)
	return append(roles, access.OwnerID())
}
