package catalog

import (
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
)

// changed returns a map with the object of a record changed, or without it when it is dropped.
func changed[T any](old map[delta.RelationID]*T, r *Record, to *T) map[delta.RelationID]*T {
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

// DefaultACL finds what is set for a role's objects of a class in a schema, or with schema 0 everywhere.
func (s *Snapshot) DefaultACL(role uint32, schema delta.RelationID, c Class) (*DefaultACL, bool) {
	for _, d := range s.defaults {
		if d.Database == s.database && d.Role == role && d.Schema == schema && d.Class == c {
			return d, true
		}
	}
	return nil, false
}

// BeginsWith is the ACL of a new object of a role's; nil: what its class has.
func (s *Snapshot) BeginsWith(role uint32, schema string, c Class) ACL {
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
			acl = acl.Give(g.To, g.By, g.Rights&^g.Options, false).Give(g.To, g.By, g.Options, true)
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

// databaseOwner is pg_database_owner, to whom the schema public belongs.
const databaseOwner uint32 = 6171

// given returns a schema that nobody made the rights that it has in PostgreSQL 15: everybody may look into it, and its owner alone makes things there.
func (n *Namespace) given() *Namespace {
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
