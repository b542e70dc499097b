package ddl

import (
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/plan"
)

// roleStatement checks a statement about roles, and returns nil for any other. Roles are not in the catalog, so their existence and the
// privileges to change them are checked when the statement runs.
func (a *checker) roleStatement(n *pg.Node) (plan.Statement, error) {
	switch t := n.Node.(type) {
	case *pg.Node_CreateRoleStmt:
		out := &plan.CreateRole{Name: t.CreateRoleStmt.Role}
		out.Options.Flags = map[string]bool{}
		if t.CreateRoleStmt.StmtType == pg.RoleStmtType_ROLESTMT_USER {
			out.Options.Flags["canlogin"] = true
		}
		return out, a.roleOptions(&out.Options, t.CreateRoleStmt.Options, true)
	case *pg.Node_AlterRoleStmt:
		return a.alterRole(t.AlterRoleStmt)
	case *pg.Node_AlterRoleSetStmt:
		return a.alterRoleSet(t.AlterRoleSetStmt)
	case *pg.Node_DropRoleStmt:
		return &plan.DropRole{Roles: roleSpecs(t.DropRoleStmt.Roles), MissingOK: t.DropRoleStmt.MissingOk}, nil
	case *pg.Node_GrantRoleStmt:
		return a.grantRole(t.GrantRoleStmt)
	case *pg.Node_RenameStmt:
		if t.RenameStmt.RenameType == pg.ObjectType_OBJECT_ROLE {
			return &plan.AlterRole{Role: plan.RoleName{Name: t.RenameStmt.Subname}, NewName: t.RenameStmt.Newname}, nil
		}
	case *pg.Node_CommentStmt:
		if t.CommentStmt.Objtype == pg.ObjectType_OBJECT_ROLE {
			return &plan.AlterRole{Role: plan.RoleName{Name: t.CommentStmt.Object.GetString_().GetSval()}, Comment: &t.CommentStmt.Comment}, nil
		}
	}
	return nil, nil
}

func (a *checker) alterRole(n *pg.AlterRoleStmt) (plan.Statement, error) {
	out := &plan.AlterRole{Role: roleSpec(n.Role)}
	out.Options.Flags = map[string]bool{}
	if n.Action < 0 || len(n.Options) == 1 && n.Options[0].GetDefElem().GetDefname() == "rolemembers" { // ALTER GROUP ... ADD|DROP USER
		members := roleSpecs(n.Options[0].GetDefElem().GetArg().GetList().GetItems())
		return &plan.GrantRole{Roles: []plan.RoleName{out.Role}, To: members, Revoke: n.Action < 0, Group: true}, nil
	}
	return out, a.roleOptions(&out.Options, n.Options, false)
}

func (a *checker) alterRoleSet(n *pg.AlterRoleSetStmt) (plan.Statement, error) {
	out := &plan.AlterRole{Role: roleSpec(n.Role), All: n.Role == nil, Database: n.Database}
	st, err := a.Set(n.Setstmt)
	if err != nil {
		return nil, err
	}
	set, ok := st.(*plan.Set)
	if !ok || set.Next != nil {
		return nil, errs.SQL(codes.FeatureNotSupported, "this parameter cannot be set for a role")
	}
	out.Set = set
	return out, nil
}

func (a *checker) grantRole(n *pg.GrantRoleStmt) (plan.Statement, error) {
	out := &plan.GrantRole{Revoke: !n.IsGrant, To: roleSpecs(n.GranteeRoles)}
	for _, g := range n.GrantedRoles {
		p := g.GetAccessPriv()
		if len(p.Cols) > 0 {
			return nil, errs.SQL(codes.InvalidGrantOperation, "column names cannot be included in GRANT/REVOKE ROLE")
		}
		out.Roles = append(out.Roles, plan.RoleName{Name: p.PrivName})
	}
	for _, o := range n.Opt {
		d := o.GetDefElem()
		if d.Defname != "admin" {
			return nil, errs.SQL(codes.FeatureNotSupported, "GRANT ... WITH %s is not supported", strings.ToUpper(d.Defname)).At(a.pos(d.Location)).
				WithHint("ALTER ROLE ... INHERIT decides whether a role has the privileges of the roles that it is a member of.")
		}
		out.Admin = !n.IsGrant || d.Arg.GetBoolean().GetBoolval() // A REVOKE has this option only as ADMIN OPTION FOR.
	}
	if n.Grantor != nil {
		by := roleSpec(n.Grantor)
		out.By = &by
	}
	return out, nil
}

// roleFlags are the options that are on or off.
var roleFlags = map[string]bool{"superuser": true, "inherit": true, "createrole": true, "createdb": true, "canlogin": true, "isreplication": true, "bypassrls": true}

// roleOptions reads the options of CREATE and ALTER ROLE.
func (a *checker) roleOptions(out *plan.RoleOptions, list []*pg.Node, creating bool) error {
	seen := map[string]bool{}
	for _, n := range list {
		d := n.GetDefElem()
		if seen[d.Defname] {
			return errs.SQL(codes.Syntax, "conflicting or redundant options").At(a.pos(d.Location))
		}
		seen[d.Defname] = true
		if roleFlags[d.Defname] {
			out.Flags[d.Defname] = d.Arg.GetBoolean().GetBoolval()
			continue
		}
		members := roleSpecs(d.Arg.GetList().GetItems())
		switch d.Defname {
		case "password":
			text := d.Arg.GetString_().GetSval()
			out.Password = &text
		case "connectionlimit":
			limit := int(d.Arg.GetInteger().GetIval())
			if limit < -1 {
				return errs.SQL(codes.InvalidParameterValue, "invalid connection limit: %d", limit)
			}
			out.ConnectionLimit = &limit
		case "validUntil":
			text := d.Arg.GetString_().GetSval()
			out.ValidUntil = &text
		case "rolemembers":
			out.Members = members
		case "adminmembers":
			out.Admins = members
		case "addroleto":
			out.In = members
		case "sysid":
		default:
			return errs.SQL(codes.Syntax, "option %q not recognized", d.Defname).At(a.pos(d.Location))
		}
	}
	return nil
}
