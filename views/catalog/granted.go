package catalog

import (
	"cmp"
	"reflect"
	"slices"

	"github.com/miracledb/miracledb/log"
)

// This file dates privileges, because a grant opens no rows that were gone before it. The dates are not stored: each start computes them
// from the catalog's records, so they are the Positions of the commits, and cover the grants of every release.

// dateAccess sets the dates in the definition that the record r has added to the snapshot old, which has made it s. The caller holds mu.
func (c *Catalog) dateAccess(old, s *Snapshot, r *Record, at log.Position) {
	switch {
	case r.Dropped:
	case r.Routine != nil:
		r.Routine.Since = at
	case r.Database != nil:
		before := ClassDatabase.Default(r.Database.OwnerID())
		if d, ok := old.DatabaseByID(r.ID); ok {
			before = d.Grants(ClassDatabase)
		}
		r.Database.ACL = r.Database.ACL.dated(before, Connect, at)
	case r.Namespace != nil:
		var before ACL
		for _, n := range c.current.Load().namespaces {
			if n.ID == r.ID {
				before = n.Grants(ClassSchema)
			}
		}
		if r.Namespace.ACL != nil {
			s.namespaces[r.Namespace.key()].ACL = r.Namespace.ACL.dated(before, Usage, at)
		}
	case r.Relation != nil:
		// The relation that this one replaces may have been dropped earlier in the same append.
		same, replaced, dropped := old.byID.at(r.ID), old.byID.at(r.Relation.Replaces), c.current.Load().byID.at(r.Relation.Replaces)
		r.Relation.dateAccess(cmp.Or(same, replaced, dropped, &Relation{}), at)
	}
}

// dateAccess sets the dates of a new definition from those of the definition before it, which is empty for a new relation.
func (r *Relation) dateAccess(before *Relation, at log.Position) {
	r.ACL = r.ACL.dated(before.Grants(ClassRelation), Select, at)
	r.Columns = slices.Clone(r.Columns)
	for i := range r.Columns {
		var was ACL
		if i < len(before.Columns) {
			was = before.Columns[i].ACL
		}
		r.Columns[i].ACL = r.Columns[i].ACL.dated(was, Select, at)
	}

	r.FilteredSince = before.FilteredSince
	if before.ID != 0 && !r.filtersAlike(before) {
		r.FilteredSince = at
	}
	r.NarrowedAt = before.NarrowedAt
	isRewrittenStream := r.Kind == Stream && before.ID != 0 && before.ID != r.ID
	if r.NarrowedAt.IsZero() && (isRewrittenStream || slices.ContainsFunc(r.Columns, func(c Column) bool { return c.Dropped })) {
		r.NarrowedAt = at
	}
}

// filtersAlike reports whether r shows no rows that the definition before it hid from a role with SELECT.
func (r *Relation) filtersAlike(before *Relation) bool {
	if r.Kind == View && r.Query != before.Query {
		return false
	}
	return !before.Enabled || reflect.DeepEqual(r.Security, before.Security)
}

// dated returns a copy of the ACL whose grants of a privilege have their Since: that of the grantee in the ACL before, or else at.
func (a ACL) dated(before ACL, right Right, at log.Position) ACL {
	out := slices.Clone(a)
	for i := range out {
		g := &out[i]
		g.Since = log.Position{}
		if g.Rights&right == 0 {
			continue
		}
		g.Since = at
		for _, was := range before {
			if was.To == g.To && was.Rights&right != 0 {
				g.Since = was.Since
			}
		}
	}
	return out
}
