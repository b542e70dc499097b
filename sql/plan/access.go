package plan

import (
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/views/catalog"
)

// RoleName is a role as a statement names it: by its name, or as the current user.
type RoleName struct {
	Name                     string
	Current, Session, Public bool
}

// CreateRole is CREATE ROLE, USER and GROUP.
type CreateRole struct {
	definition
	Name    string
	Options RoleOptions
}

// RoleOptions are what CREATE and ALTER ROLE say; what they leave out is nil or not in Flags.
type RoleOptions struct {
	// Flags by the option's name: superuser, inherit, createrole, createdb, canlogin, isreplication, bypassrls.
	Flags map[string]bool
	// Password is "" for PASSWORD NULL.
	Password        *string
	ConnectionLimit *int
	ValidUntil      *string
	// Members and Admins become members of the role. The role becomes a member of each role of In.
	Members, Admins, In []RoleName
}

// AlterRole is ALTER ROLE: options, another name, or a setting.
type AlterRole struct {
	definition
	Role    RoleName
	All     bool // ALTER ROLE ALL SET
	Options RoleOptions
	NewName string
	// Set is ALTER ROLE ... SET and RESET, in a Database or everywhere.
	Set      *Set
	Database string
	// Comment is COMMENT ON ROLE.
	Comment *string
}

// DropRole is DROP ROLE.
type DropRole struct {
	definition
	Roles     []RoleName
	MissingOK bool
}

// GrantRole is GRANT and REVOKE of membership.
type GrantRole struct {
	definition
	Roles, To []RoleName
	Revoke    bool
	// Admin is WITH ADMIN OPTION, or ADMIN OPTION FOR.
	Admin bool
	By    *RoleName
	// Group is set when the statement is spelled ALTER GROUP.
	Group bool
}

func (*CreateRole) Tag() string { return "CREATE ROLE" }

func (*DropRole) Tag() string { return "DROP ROLE" }

// Tag is the command tag.
func (s *AlterRole) Tag() string {
	if s.Comment != nil {
		return "COMMENT"
	}
	return "ALTER ROLE"
}

// Tag is the command tag.
func (s *GrantRole) Tag() string {
	if s.Group {
		return "ALTER ROLE"
	}
	if s.Revoke {
		return "REVOKE ROLE"
	}
	return "GRANT ROLE"
}

// Grant is GRANT and REVOKE of privileges on objects, and ALTER DEFAULT PRIVILEGES.
type Grant struct {
	definition
	Revoke bool
	Class  catalog.Class
	// Objects are the objects that the statement names. For relations, an object's own Class may differ from the statement's.
	Objects []Object
	// Rights are on the whole object, Columns on some of its columns. All is ALL PRIVILEGES.
	Rights  catalog.Right
	Columns []ColumnRights
	All     bool
	To      []RoleName
	// Option is WITH GRANT OPTION, or GRANT OPTION FOR.
	Option, Cascade bool
	By              *RoleName
	// Defaults makes it ALTER DEFAULT PRIVILEGES, for objects of the roles For in Schemas (none: everywhere).
	Defaults bool
	For      []RoleName
	Schemas  []delta.RelationID
}

// Object is an object that a statement about privileges names.
type Object struct {
	Class catalog.Class
	ID    delta.RelationID
	Name  string
}

// ColumnRights are privileges on columns that every object of the statement has.
type ColumnRights struct {
	Rights catalog.Right
	All    bool
	Names  []string
}

// Tag is the command tag.
func (s *Grant) Tag() string {
	switch {
	case s.Defaults:
		return "ALTER DEFAULT PRIVILEGES"
	case s.Revoke:
		return "REVOKE"
	}
	return "GRANT"
}

// SetOwner is ALTER ... OWNER TO.
type SetOwner struct {
	definition
	Object Object
	To     RoleName
	Word   string // the tag
}

// ReassignOwned gives all that roles own to another one; DropOwned drops it, and what was granted to them.
type (
	ReassignOwned struct {
		definition
		From []RoleName
		To   RoleName
	}
	DropOwned struct {
		definition
		Of      []RoleName
		Cascade bool
	}
)

func (s *SetOwner) Tag() string { return s.Word }

func (*ReassignOwned) Tag() string { return "REASSIGN OWNED" }

func (*DropOwned) Tag() string { return "DROP OWNED" }

// SetPolicy is CREATE, ALTER and DROP POLICY.
type SetPolicy struct {
	definition
	Table *catalog.Relation // nil: IF EXISTS found nothing
	// Old is the name of the existing policy, or "" for CREATE POLICY.
	Old string
	// New is the policy after the statement, or nil for DROP POLICY. To are its roles; if To is nil, it keeps the roles that it has.
	New    *catalog.Policy
	To     []RoleName
	Notice string
}

// Tag is the command tag.
func (s *SetPolicy) Tag() string {
	switch {
	case s.New == nil:
		return "DROP POLICY"
	case s.Old == "":
		return "CREATE POLICY"
	}
	return "ALTER POLICY"
}

func (s *SetPolicy) ChangesCatalog() bool { return shared(s.Table) }
