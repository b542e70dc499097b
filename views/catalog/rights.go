package catalog

import (
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
)

// Right is a set of privileges on an object, numbered as in PostgreSQL (AclMode).
type Right uint16

// The rights.
const (
	Insert Right = 1 << iota
	Select
	Update
	Delete
	Truncate
	References
	Trigger
	Execute
	Usage
	Create
	Temporary
	Connect
	SetParameter
	AlterSystem
	// NoRight requires no privilege: the object is only named.
	NoRight Right = 0
)

// Letters are the privileges as an aclitem spells them, from the lowest bit on.
const Letters = "arwdDxtXUCTcsA"

// privilegeKeywords are the privileges as GRANT spells them, from the lowest bit on.
var privilegeKeywords = [...]string{"INSERT", "SELECT", "UPDATE", "DELETE", "TRUNCATE", "REFERENCES", "TRIGGER", "EXECUTE", "USAGE", "CREATE", "TEMPORARY",
	"CONNECT", "SET", "ALTER SYSTEM"}

// Words returns the privileges of a set as GRANT spells them.
func (r Right) Words() (out []string) {
	for i, w := range privilegeKeywords {
		if r&(1<<i) != 0 {
			out = append(out, w)
		}
	}
	return out
}

// RightNamed returns the privilege that an upper-case keyword of GRANT names, or 0.
func RightNamed(word string) Right {
	if word == "TEMP" {
		return Temporary
	}
	if i := slices.Index(privilegeKeywords[:], word); i >= 0 {
		return 1 << i
	}
	return 0
}

// AllRights is the set of all privileges.
const AllRights Right = 1<<14 - 1

// Class is a kind of object that has privileges, identified by acldefault's letter.
type Class byte

// The classes.
const (
	ClassRelation Class = 'r'
	ClassSequence Class = 's'
	ClassColumn   Class = 'c'
	ClassSchema   Class = 'n'
	ClassDatabase Class = 'd'
	ClassFunction Class = 'f'
	ClassType     Class = 'T'
	ClassLanguage Class = 'l'
	ClassServer   Class = 'S'
	ClassWrapper  Class = 'F'
)

// classRights are the privileges that apply to the objects of each class.
var classRights = map[Class]Right{
	ClassRelation: Insert | Select | Update | Delete | Truncate | References | Trigger,
	ClassSequence: Select | Update | Usage,
	ClassColumn:   Insert | Select | Update | References,
	ClassSchema:   Usage | Create,
	ClassDatabase: Create | Temporary | Connect,
	ClassFunction: Execute,
	ClassType:     Usage,
	ClassLanguage: Usage,
	ClassServer:   Usage,
	ClassWrapper:  Usage,
}

// Rights returns the privileges that apply to objects of the class.
func (c Class) Rights() Right { return classRights[c] }

// Public returns the privileges that every role has on an object of the class by default.
func (c Class) Public() Right {
	switch c {
	case ClassDatabase:
		return Temporary | Connect
	case ClassFunction, ClassType, ClassLanguage:
		return c.Rights()
	}
	return 0
}

// Everybody is the grantee PUBLIC.
const Everybody uint32 = 0

// Grant is the privileges that one role has granted to another. Options are the privileges that the grantee may grant in turn.
type Grant struct {
	To      uint32 `json:"to,omitempty"`
	By      uint32 `json:"by"`
	Rights  Right  `json:"rights"`
	Options Right  `json:"options,omitempty"`
	// Since is the Position from which the grantee has had, without a break, the privilege by which the object is read: SELECT, or USAGE of a
	// schema, or CONNECT to a database. A Catalog sets it.
	Since log.Position `json:"-"`
}

// ACL is the list of grants on an object. nil stands for the default of the object's class, before the first GRANT: see Access.Grants.
type ACL []Grant

// Access is the owner of an object and the privileges on it.
type Access struct {
	// Owner is a role's OID. 0 stands for FirstRole.
	Owner uint32 `json:"owner,omitempty"`
	ACL   ACL    `json:"acl,omitzero"`
	// Ended are the latest grants, by Grant.Since's privilege, that have been revoked. A Catalog sets it.
	Ended []EndedGrant `json:"-"`
}

// FirstRole owns every object that records no owner, such as the objects from before roles existed.
const FirstRole uint32 = 10

// OwnerID is the OID of the object's owner.
func (a *Access) OwnerID() uint32 {
	if a.Owner == 0 {
		return FirstRole
	}
	return a.Owner
}

// Grants returns the object's ACL, or the default of its class if it has none.
func (a *Access) Grants(c Class) ACL {
	if a.ACL != nil {
		return a.ACL
	}
	return c.Default(a.OwnerID())
}

// Default are the grants on an object of the class before the first GRANT (acldefault).
func (c Class) Default(owner uint32) ACL {
	acl := ACL{}
	if p := c.Public(); p != 0 {
		acl = append(acl, Grant{To: Everybody, By: owner, Rights: p})
	}
	if c != ClassColumn {
		acl = append(acl, Grant{To: owner, By: owner, Rights: c.Rights()})
	}
	return acl
}

// Give returns the ACL with the privileges added that role by grants to role to.
func (a ACL) Give(to, by uint32, rights Right, option bool) ACL {
	out := slices.Clone(a)
	i := slices.IndexFunc(out, func(g Grant) bool { return g.To == to && g.By == by })
	if i < 0 {
		i = len(out)
		out = append(out, Grant{To: to, By: by})
	}
	out[i].Rights |= rights
	if option {
		out[i].Options |= rights
	}
	return out
}

// Take returns the ACL without the privileges that role by granted to role to. With onlyOption it removes only the grant option.
func (a ACL) Take(to, by uint32, rights Right, onlyOption bool) ACL {
	out := ACL{}
	for _, g := range a {
		if g.To == to && g.By == by {
			g.Options &^= rights
			if !onlyOption {
				g.Rights &^= rights
			}
		}
		if g.Rights != 0 {
			out = append(out, g)
		}
	}
	return out
}

// Of returns the ACL after a change of the object's owner. The grants to and by the old owner pass to the new owner (aclnewowner).
func (a ACL) Of(old, owner uint32) ACL {
	if a == nil {
		return nil
	}
	out := ACL{}
	for _, g := range a {
		if g.To == old {
			g.To = owner
		}
		if g.By == old {
			g.By = owner
		}
		if i := slices.IndexFunc(out, func(o Grant) bool { return o.To == g.To && o.By == g.By }); i >= 0 {
			out[i].Rights |= g.Rights
			out[i].Options |= g.Options
			continue
		}
		out = append(out, g)
	}
	return out
}

// Names reports whether the ACL mentions a role.
func (a ACL) Names(role uint32) bool {
	return slices.ContainsFunc(a, func(g Grant) bool { return g.To == role || g.By == role })
}

// DefaultACL is an entry of ALTER DEFAULT PRIVILEGES: the initial grants on the objects of a class that a role creates.
type DefaultACL struct {
	ID delta.RelationID `json:"-"`
	// Database is the database in which it applies, or 0 for DatabaseName.
	Database delta.RelationID `json:"database,omitempty"`
	Role     uint32           `json:"role"`
	// Schema is the schema in which it applies, or 0 for all schemas. The grants for one schema are added to the grants for all.
	Schema delta.RelationID `json:"schema,omitempty"`
	Class  Class            `json:"class"`
	ACL    ACL              `json:"acl"`
}

// BuiltinACL are the grants on an object that the catalog has no record of, such as a built-in function.
type BuiltinACL struct {
	Class  Class  `json:"class"`
	Object uint32 `json:"object"`
	Access
}

// Policy lets some of a table's rows through, for some roles and commands (CREATE POLICY).
type Policy struct {
	ID   delta.RelationID `json:"id"`
	Name string           `json:"name"`
	// Command is "r", "a", "w" or "d" for SELECT, INSERT, UPDATE or DELETE, and "*" for all.
	Command     string `json:"command"`
	Restrictive bool   `json:"restrictive,omitempty"`
	// Roles are the roles to which the policy applies. Everybody stands for all roles.
	Roles []uint32 `json:"roles"`
	// Using and Check are SQL texts over the table's columns. Each may be empty.
	Using string `json:"using,omitempty"`
	Check string `json:"check,omitempty"`
	// DependsOn are the relations that the texts read.
	DependsOn []delta.RelationID `json:"depends_on,omitempty"`
}

// Security is a table's row-level security: which rows each role may read and write.
type Security struct {
	// Enabled turns the policies on. Forced applies them to the table's owner too.
	Enabled  bool     `json:"row_security,omitempty"`
	Forced   bool     `json:"force_row_security,omitempty"`
	Policies []Policy `json:"policies,omitempty"`
}
