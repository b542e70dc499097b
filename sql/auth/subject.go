package auth

import (
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/views/catalog"
)

// Subject is one role in one database, with its memberships resolved. Its methods answer what the role may do.
type Subject struct {
	Role *access.Role
	// Roles is the set of all roles from which this Subject was resolved.
	Roles *Roles
	// Super is set for superusers: nothing is refused.
	Super bool
	// inherits has the OIDs of the roles whose privileges this role has, and memberOf those of the roles that it may become by SET ROLE.
	// Both include the role itself.
	inherits, memberOf map[uint32]bool
}

// Has reports whether the role has all privileges of another one (has_privs_of_role).
func (w *Subject) Has(role uint32) bool { return w.Super || w.inherits[role] }

// Member reports whether the role may become another one by SET ROLE (is_member_of_role).
func (w *Subject) Member(role uint32) bool { return w.Super || w.memberOf[role] }

// BecomesSuperuser reports whether the role is a superuser, or may become one by SET ROLE.
func (w *Subject) BecomesSuperuser() bool {
	for oid := range w.memberOf {
		if r := w.Roles.byOID[oid]; r != nil && r.Superuser {
			return true
		}
	}
	return false
}

// Administers reports whether the role may give others membership in one: WITH ADMIN OPTION (is_admin_of_role).
func (w *Subject) Administers(role uint32) bool {
	if w.Super {
		return true
	}
	for of := range w.memberOf {
		if r := w.Roles.byOID[of]; r != nil {
			for _, m := range r.MemberOf {
				if m.Role == role && m.Admin {
					return true
				}
			}
		}
	}
	return false
}

// Owns reports whether an object is owned by the role, or by a role whose privileges it has.
func (w *Subject) Owns(a *catalog.Access) bool { return w.Super || w.inherits[a.OwnerID()] }

// Held returns those of the wanted privileges that the role has on an object.
func (w *Subject) Held(a *catalog.Access, c catalog.Class, want catalog.Right) catalog.Right {
	if w.Super {
		return want
	}
	have := w.granted(a.Grants(c), rightsOf)
	switch c {
	case catalog.ClassRelation, catalog.ClassSequence:
		if w.inherits[readAllData] {
			have |= catalog.Select
		}
		if w.inherits[writeAllData] {
			have |= catalog.Insert | catalog.Update | catalog.Delete
		}
	case catalog.ClassSchema:
		if w.inherits[readAllData] || w.inherits[writeAllData] {
			have |= catalog.Usage
		}
	}
	return have & want
}

// operations maps Kafka's operations on a topic's records to the SQL privileges on its relation.
var operations = map[access.Operation]catalog.Right{access.Read: catalog.Select, access.Write: catalog.Insert | catalog.Update | catalog.Delete}

// HeldOn is Held for a relation, where ACLs on its topic also grant and deny privileges. of is the Access of the relation, or of the relation that it
// belongs to.
func (w *Subject) HeldOn(r *catalog.Relation, of *catalog.Access, want catalog.Right) catalog.Right {
	have := w.Held(of, r.Class(), want)
	if w.Super || r.TopicName == "" || w.Roles.acls == nil || w.Role.Name == "" {
		return have
	}
	for op, rights := range operations {
		if want&rights == 0 {
			continue
		}
		_, allowed, denied := w.Roles.acls.Verdict(access.User(w.Role.Name), "", op, access.Topic, r.TopicName)
		switch {
		case denied:
			have &^= rights
		case allowed:
			have |= rights & want
		}
	}
	return have
}

func rightsOf(g *catalog.Grant) catalog.Right { return g.Rights }

// granted returns the union of what an ACL grants to PUBLIC and to the roles that w inherits. of selects the privileges of one grant.
func (w *Subject) granted(acl catalog.ACL, of func(*catalog.Grant) catalog.Right) (have catalog.Right) {
	for i := range acl {
		if acl[i].To == catalog.Everybody || w.inherits[acl[i].To] {
			have |= of(&acl[i])
		}
	}
	return have
}

// May reports whether the role has all wanted privileges on an object.
func (w *Subject) May(a *catalog.Access, c catalog.Class, want catalog.Right) bool {
	return w.Super || w.Held(a, c, want) == want
}

// MayColumn reports whether a grant on the column itself gives the role a privilege. Grants on the whole table do not count.
func (w *Subject) MayColumn(c *catalog.Column, want catalog.Right) bool {
	return w.Super || w.granted(c.ACL, rightsOf)&want == want
}

// Options returns the privileges on an object that the role may grant to others, and the role that counts as their grantor
// (select_best_grantor).
func (w *Subject) Options(a *catalog.Access, acl catalog.ACL, want catalog.Right) (grantor uint32, may catalog.Right) {
	if w.Owns(a) {
		return a.OwnerID(), want
	}
	grantor = w.Role.OID
	for _, r := range w.Roles.List() {
		if !w.inherits[r.OID] {
			continue
		}
		have := catalog.Right(0)
		for _, g := range acl {
			if g.To == r.OID {
				have |= g.Options & want
			}
		}
		if have == want {
			return r.OID, have
		}
		if bits(have) > bits(may) {
			grantor, may = r.OID, have
		}
	}
	return grantor, may
}

func bits(r catalog.Right) (n int) {
	for ; r != 0; r &= r - 1 {
		n++
	}
	return n
}

// Bypasses reports whether the role is exempt from the row security policies of a relation.
func (w *Subject) Bypasses(r *catalog.Relation) bool {
	if w.Super || !r.Security.Enabled || w.Role.BypassRLS {
		return true
	}
	isOwner := w.inherits[r.OwnerID()]
	return isOwner && !r.Forced
}

// MaySignal reports whether the role may cancel or terminate the sessions of another role.
func (w *Subject) MaySignal(role *access.Role) bool {
	if w.Super {
		return true
	}
	if role == nil || role.Superuser {
		return false
	}
	return w.inherits[role.OID] || w.inherits[signalBackend]
}

// SeesStatistics reports whether the role may see what the sessions of another role do. A nil role stands for all roles.
func (w *Subject) SeesStatistics(role *access.Role) bool {
	if w.Super || w.inherits[readAllStats] {
		return true
	}
	return role != nil && w.inherits[role.OID]
}
