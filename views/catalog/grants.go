package catalog

import (
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
)

// This file looks up the privileges that are not stored with a user's object: those that ALTER DEFAULT PRIVILEGES gives to future objects,
// and those on built-in objects.

// withRecordApplied returns a copy of old in which the object of r is set to the value to, or is removed if r drops it.
func withRecordApplied[T any](old map[delta.RelationID]*T, r *Record, to *T) map[delta.RelationID]*T {
	out := maps.Clone(old)
	if out == nil {
		out = map[delta.RelationID]*T{}
	}
	out[r.ID] = to
	if r.Dropped {
		delete(out, r.ID)
	}
	return out
}

// DefaultACLs lists what ALTER DEFAULT PRIVILEGES has set in the snapshot's database, by id.
func (s *Snapshot) DefaultACLs() []*DefaultACL {
	list := slices.SortedFunc(maps.Values(s.defaults), func(a, b *DefaultACL) int { return int(int64(a.ID) - int64(b.ID)) })
	return slices.DeleteFunc(list, func(d *DefaultACL) bool { return d.Database != s.database })
}

// DefaultACL finds the default privileges for the objects of a class that a role creates in a schema. Schema 0 finds the entry for all
// schemas.
func (s *Snapshot) DefaultACL(role uint32, schema delta.RelationID, c Class) (*DefaultACL, bool) {
	for _, d := range s.defaults {
		if d.Database == s.database && d.Role == role && d.Schema == schema && d.Class == c {
			return d, true
		}
	}
	return nil, false
}

// InitialACL returns the initial ACL of an object that a role creates in a schema. nil stands for the default of its class.
func (s *Snapshot) InitialACL(role uint32, schema string, c Class) ACL {
	if len(s.defaults) == 0 {
		return nil
	}
	var acl ACL
	if d, ok := s.DefaultACL(role, 0, c); ok {
		acl = d.ACL
	}
	ns, ok := s.Namespace(schema)
	if !ok {
		return acl
	}
	if d, ok := s.DefaultACL(role, ns.ID, c); ok {
		if acl == nil {
			acl = c.Default(role)
		}
		for _, g := range d.ACL {
			acl = acl.Give(g.To, g.By, g.Rights&^g.Options, false) // without the grant option
			acl = acl.Give(g.To, g.By, g.Options, true)            // with it
		}
	}
	return acl
}

// Builtin returns the owner and privileges of a built-in object, and the id of its record, which is 0 if nothing was granted or revoked.
func (s *Snapshot) Builtin(c Class, object uint32) (Access, delta.RelationID) {
	for id, b := range s.builtins {
		if b.Class == c && b.Object == object {
			return b.Access, id
		}
	}
	return Access{}, 0
}

// HasBuiltins reports whether anything was granted or revoked on a built-in object.
func (s *Snapshot) HasBuiltins() bool { return len(s.builtins) > 0 }

// databaseOwner is the role pg_database_owner, which owns the schema public.
const databaseOwner uint32 = 6171

// withBuiltinPrivileges returns a built-in schema with the privileges that it has in PostgreSQL 15: every role has USAGE, and only the
// owner has CREATE. It returns any other schema, or one that has an ACL, unchanged.
func (n *Namespace) withBuiltinPrivileges() *Namespace {
	if n.ID >= FirstID || n.ACL != nil {
		return n
	}
	c := *n
	if n.ID == PublicID && n.Owner == 0 {
		c.Owner = databaseOwner
	}
	c.ACL = ACL{{To: c.OwnerID(), By: c.OwnerID(), Rights: Usage | Create}, {To: Everybody, By: c.OwnerID(), Rights: Usage}}
	return &c
}
