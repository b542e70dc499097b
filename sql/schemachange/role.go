package schemachange

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/plan"
)

// roleChanges are the roles as a transaction has changed them. They reach the log with its commit. A roleChanges is immutable once its
// statement has ended, so a savepoint keeps only a pointer.
type roleChanges struct {
	// base are the roles before the transaction's first change. Kafka's admin call takes no lock, so the log's may be newer.
	base  *auth.Roles
	roles *auth.Roles
	// passwords are the new passwords by the role's OID. An empty Password removes the old one.
	passwords map[uint32]access.Password
}

// roleMark is what the roles were at a savepoint.
type roleMark struct {
	name string
	then *roleChanges
}

func (s *Changer) markedRoles(name string) int {
	for i, m := range slices.Backward(s.roleMarks) {
		if m.name == name {
			return i
		}
	}
	return -1
}

// A new role gets a random OID in [firstRoleOID, endRoleOID). PostgreSQL reserves the lower ones for built-in objects.
const firstRoleOID, endRoleOID = 16384, 1 << 30

// roleEditor changes roles for one statement.
type roleEditor struct {
	s *Changer
	*roleChanges
	list map[uint32]*access.Role
}

// editRoles starts a statement about roles. Such statements take turns.
func (s *Changer) editRoles(ctx context.Context) (*roleEditor, error) {
	if _, err := s.defineShared(ctx); err != nil {
		return nil, err
	}
	if err := s.lockDefinition(ctx, rolesLock, true); err != nil {
		return nil, err
	}
	e := &roleEditor{s: s, roleChanges: &roleChanges{roles: s.roles(), passwords: map[uint32]access.Password{}}, list: map[uint32]*access.Role{}}
	e.base = e.roles
	if s.defining != nil {
		e.base = s.defining.base
		maps.Copy(e.passwords, s.defining.passwords)
	}
	for _, r := range e.roles.List() {
		e.list[r.OID] = r
	}
	return e, nil
}

// done shows the changed roles to the transaction's next statements.
func (e *roleEditor) done() {
	e.roleChanges.roles = auth.NewRoles(slices.Collect(maps.Values(e.list))).With(e.roles.ACLs())
	e.s.defining = e.roleChanges
}

// change replaces a role by a copy that the caller may modify, and returns the copy.
func (e *roleEditor) change(r *access.Role) *access.Role {
	c := e.list[r.OID].Clone()
	e.list[r.OID] = c
	return c
}

// named finds a role that a statement names.
func (e *roleEditor) named(n plan.RoleName) (*access.Role, error) { return e.s.roleNamed(e.roles, n) }

func (s *Changer) roleNamed(roles *auth.Roles, n plan.RoleName) (*access.Role, error) {
	switch {
	case n.Current:
		return s.who().Role, nil
	case n.Session:
		return s.session.Identity().Session.Role, nil
	case n.Public:
		return nil, errs.SQL(codes.UndefinedObject, "role \"public\" does not exist")
	}
	if r := roles.ByName(n.Name); r != nil {
		return r, nil
	}
	return nil, errs.SQL(codes.UndefinedObject, "role %q does not exist", n.Name)
}

func denied(format string, args ...any) *errs.Error {
	return errs.SQL(codes.InsufficientPrivilege, format, args...)
}

func (s *Changer) createRole(ctx context.Context, st *plan.CreateRole) error {
	e, err := s.editRoles(ctx)
	if err != nil {
		return err
	}
	who, flags := s.who(), st.Options.Flags
	switch {
	case who.Super:
	case flags["superuser"]:
		return denied("must be superuser to create superusers")
	case flags["isreplication"]:
		return denied("must be superuser to create replication users")
	case flags["bypassrls"]:
		return denied("must be superuser to create bypassrls users")
	case !who.Role.CreateRole:
		return denied("permission denied to create role")
	}
	if err := e.free(st.Name); err != nil {
		return err
	}
	r := access.NewRole(st.Name)
	for r.OID == 0 || e.list[r.OID] != nil {
		r.OID = firstRoleOID + rand.Uint32N(endRoleOID-firstRoleOID)
	}
	e.list[r.OID] = r
	if err := e.options(r, &st.Options); err != nil {
		return err
	}
	for _, in := range st.Options.In {
		of, err := e.named(in)
		if err != nil {
			return err
		}
		if err := e.mayGrant(of); err != nil {
			return err
		}
		if err := e.join(of, r, false); err != nil {
			return err
		}
	}
	if err := e.members(r, &st.Options); err != nil {
		return err
	}
	e.done()
	return nil
}

// free fails when a name cannot be a new role's.
func (e *roleEditor) free(name string) error {
	switch {
	case auth.Reserved(name):
		return errs.SQL(codes.ReservedName, "role name %q is reserved", name).WithDetail("Role names starting with \"pg_\" are reserved.")
	case name == "public" || name == "none":
		return errs.SQL(codes.ReservedName, "role name %q is reserved", name)
	}
	for _, r := range e.list {
		if r.Name == name {
			return errs.SQL(codes.DuplicateObject, "role %q already exists", name)
		}
	}
	return nil
}

// options applies what a statement says of a role.
func (e *roleEditor) options(r *access.Role, o *plan.RoleOptions) error {
	flags := map[string]*bool{"superuser": &r.Superuser, "inherit": &r.Inherit, "createrole": &r.CreateRole, "createdb": &r.CreateDB,
		"canlogin": &r.Login, "isreplication": &r.Replication, "bypassrls": &r.BypassRLS}
	for name, to := range flags {
		if v, ok := o.Flags[name]; ok {
			*to = v
		}
	}
	if o.ConnectionLimit != nil {
		r.ConnectionLimit = *o.ConnectionLimit
	}
	if o.ValidUntil != nil {
		until, err := e.s.instant(*o.ValidUntil)
		if err != nil {
			return err
		}
		r.ValidUntil = until
	}
	if o.Password == nil {
		return nil
	}
	if *o.Password == "" {
		e.passwords[r.OID] = access.Password{}
		r.Password = nil
		return nil
	}
	p, err := access.NewPassword(*o.Password)
	if err != nil {
		return errs.SQL(codes.InvalidParameterValue, "%v", err)
	}
	e.passwords[r.OID] = p
	r.Password = p.Main()
	if len(p) == 1 { // The statement gave a SCRAM verifier, which serves one mechanism.
		e.s.notice(codes.SuccessfulCompletion, "Kafka clients can log in as role %q by PLAIN and %s only: the other SCRAM mechanism needs the password itself", r.Name, r.Password.Mechanism())
	}
	return nil
}

// instant reads the time of VALID UNTIL. A role's record holds only years of four digits, so a later time, such as infinity, is nil, and
// one before the year 1 becomes the Unix epoch.
func (s *Changer) instant(text string) (*time.Time, error) {
	v, err := s.session.Format().ParseText(row.T(row.TimestampTZ), text)
	if err != nil {
		return nil, err
	}
	t := time.UnixMicro(v.Int()).UTC()
	switch {
	case t.Year() > 9999:
		return nil, nil
	case t.Year() < 1:
		t = time.Unix(0, 0).UTC()
	}
	return &t, nil
}

func (e *roleEditor) members(r *access.Role, o *plan.RoleOptions) error {
	for _, list := range []struct {
		names []plan.RoleName
		admin bool
	}{{o.Members, false}, {o.Admins, true}} {
		for _, n := range list.names {
			m, err := e.named(n)
			if err != nil {
				return err
			}
			if err := e.join(r, m, list.admin); err != nil {
				return err
			}
		}
	}
	return nil
}

// join makes member a member of the role of. It refuses a cycle, which it finds by a search through all memberships of that role.
func (e *roleEditor) join(of, member *access.Role, admin bool) error {
	for todo, seen := []uint32{of.OID}, map[uint32]bool{}; len(todo) > 0; todo = todo[1:] {
		if todo[0] == member.OID {
			return errs.SQL(codes.InvalidGrantOperation, "role %q is a member of role %q", of.Name, member.Name)
		}
		for _, m := range e.list[todo[0]].MemberOf {
			if !seen[m.Role] && e.list[m.Role] != nil {
				seen[m.Role] = true
				todo = append(todo, m.Role)
			}
		}
	}
	if auth.Reserved(member.Name) {
		return errs.SQL(codes.FeatureNotSupported, "role %q cannot be a member of any role", member.Name)
	}
	m := e.change(member)
	if i := slices.IndexFunc(m.MemberOf, func(x access.Membership) bool { return x.Role == of.OID }); i >= 0 {
		if m.MemberOf[i].Admin || !admin {
			e.s.notice(codes.SuccessfulCompletion, "role %q is already a member of role %q", member.Name, of.Name)
			return nil
		}
		m.MemberOf[i].Admin = true
		return nil
	}
	m.MemberOf = append(m.MemberOf, access.Membership{Role: of.OID, Admin: admin, Grantor: e.s.who().Role.OID})
	return nil
}

// leave ends a membership or, if admin is set, revokes only its admin option.
func (e *roleEditor) leave(of, member *access.Role, admin bool) {
	m := e.change(member)
	i := slices.IndexFunc(m.MemberOf, func(x access.Membership) bool { return x.Role == of.OID })
	switch {
	case i < 0:
		e.s.warn(codes.Warning, "role %q is not a member of role %q", member.Name, of.Name)
	case admin:
		m.MemberOf[i].Admin = false
	default:
		m.MemberOf = slices.Delete(m.MemberOf, i, i+1)
	}
}

// mayGrant fails unless the session may change who is a member of a role. CREATEROLE is not enough for a role that leads to a superuser.
func (e *roleEditor) mayGrant(of *access.Role) error {
	switch who := e.s.who(); {
	case of.OID == auth.DatabaseOwner && (who.Super || who.Role.CreateRole):
		return errs.SQL(codes.FeatureNotSupported, "role %q cannot have explicit members", of.Name)
	case who.Super:
	case of.Superuser:
		return denied("must be superuser to alter superusers")
	case (!who.Role.CreateRole || e.s.becomesSuperuser(of)) && !who.Administers(of.OID):
		return denied("must have admin option on role %q", of.Name)
	}
	return nil
}

// becomesSuperuser reports whether a role is a superuser or a member of one.
func (s *Changer) becomesSuperuser(r *access.Role) bool {
	w := s.roles().Subject(r.OID, nil)
	return w != nil && w.BecomesSuperuser()
}

func (s *Changer) grantRole(ctx context.Context, st *plan.GrantRole) error {
	e, err := s.editRoles(ctx)
	if err != nil {
		return err
	}
	for _, n := range st.Roles {
		of, err := e.named(n)
		if err == nil {
			err = e.mayGrant(of)
		}
		if err != nil {
			return err
		}
		for _, to := range st.To {
			member, err := e.named(to)
			if err != nil {
				return err
			}
			if st.Revoke {
				e.leave(of, member, st.Admin)
			} else if err := e.join(of, member, st.Admin); err != nil {
				return err
			}
		}
	}
	e.done()
	return nil
}

func (s *Changer) alterRole(ctx context.Context, st *plan.AlterRole) error {
	e, err := s.editRoles(ctx)
	if err != nil {
		return err
	}
	if st.All {
		return errs.SQL(codes.FeatureNotSupported, "ALTER ROLE ALL is not supported").WithHint("Name each role.")
	}
	r, err := e.named(st.Role)
	if err != nil {
		return err
	}
	if auth.Reserved(r.Name) {
		return errs.SQL(codes.ReservedName, "role name %q is reserved", r.Name).WithDetail("Cannot alter reserved roles.")
	}
	if st.NewName != "" {
		if err := e.unused(r); err != nil {
			return err
		}
	}
	if err := s.mayAlter(r, st); err != nil {
		return err
	}
	if len(st.Options.Members)+len(st.Options.Admins) > 0 {
		if err := e.mayGrant(r); err != nil {
			return err
		}
	}
	switch {
	case st.NewName != "":
		if err := e.rename(r, st.NewName); err != nil {
			return err
		}
	case st.Comment != nil:
		e.change(r).Comment = *st.Comment
	case st.Set != nil:
		if err := e.set(r, st); err != nil {
			return err
		}
	default:
		r = e.change(r)
		if err := e.options(r, &st.Options); err != nil {
			return err
		}
		if err := e.members(r, &st.Options); err != nil {
			return err
		}
	}
	e.done()
	return nil
}

// mayAlter checks the privileges for ALTER ROLE. Every role may change its own password and settings.
func (s *Changer) mayAlter(r *access.Role, st *plan.AlterRole) error {
	who, o := s.who(), &st.Options
	has := func(name string) bool { _, ok := o.Flags[name]; return ok }
	switch {
	case who.Super:
		return nil
	case r.Superuser && st.NewName != "":
		return denied("must be superuser to rename superusers")
	case r.Superuser || has("superuser"):
		return denied("must be superuser to alter superuser roles or change superuser attribute")
	case r.OID != who.Role.OID && s.becomesSuperuser(r):
		return denied("must be superuser to alter members of superuser roles")
	case (r.Replication || has("isreplication")) && st.Set == nil:
		return denied("must be superuser to alter replication roles or change replication attribute")
	case has("bypassrls"):
		return denied("must be superuser to change bypassrls attribute")
	case who.Role.CreateRole:
		return nil
	case st.NewName != "":
		return denied("permission denied to rename role")
	case r.OID != who.Role.OID, len(o.Flags) > 0, o.ConnectionLimit != nil, o.ValidUntil != nil, st.Set == nil && o.Password == nil:
		return denied("permission denied")
	}
	return nil
}

// unused refuses to rename the session's login role, session user or current user.
func (e *roleEditor) unused(r *access.Role) error {
	switch id := e.s.session.Identity(); {
	case r.OID == id.Login || r.OID == id.Session.Role.OID:
		return errs.SQL(codes.FeatureNotSupported, "session user cannot be renamed")
	case r.OID == id.Current.Role.OID:
		return errs.SQL(codes.FeatureNotSupported, "current user cannot be renamed")
	}
	return nil
}

func (e *roleEditor) rename(r *access.Role, to string) error {
	if err := e.free(to); err != nil {
		return err
	}
	e.change(r).Name = to
	return nil
}

func (s *Changer) dropRoles(ctx context.Context, st *plan.DropRole) error {
	d, err := s.defineShared(ctx)
	if err != nil {
		return err
	}
	who, id := s.who(), s.session.Identity()
	if !who.Super && !who.Role.CreateRole {
		return denied("permission denied to drop role")
	}
	// The first call waits without holding up other statements about roles. The second finds a role that got its name meanwhile.
	if err := d.lockRoles(st.Roles); err != nil {
		return err
	}
	e, err := s.editRoles(ctx)
	if err != nil {
		return err
	}
	if err := d.lockRoles(st.Roles); err != nil {
		return err
	}
	for _, n := range st.Roles {
		if n.Current || n.Session || n.Public {
			return errs.SQL(codes.InvalidParameterValue, "cannot use special role specifier in DROP ROLE")
		}
		r := e.roles.ByName(n.Name)
		switch {
		case r == nil && st.MissingOK:
			s.notice(codes.SuccessfulCompletion, "role %q does not exist, skipping", n.Name)
			continue
		case r == nil:
			return errs.SQL(codes.UndefinedObject, "role %q does not exist", n.Name)
		case r.OID == who.Role.OID:
			return errs.SQL(codes.ObjectInUse, "current user cannot be dropped")
		case r.OID == id.Login || r.OID == id.Session.Role.OID:
			return errs.SQL(codes.ObjectInUse, "session user cannot be dropped")
		case !who.Super && s.becomesSuperuser(r):
			return denied("must be superuser to drop superusers")
		case r.OID == access.BootstrapOID || auth.Reserved(r.Name):
			return errs.SQL(codes.DependentObjectsStillExist, "cannot drop role %s because it is required by the database system", r.Name)
		}
		if err := s.unneeded(r); err != nil {
			return err
		}
		delete(e.list, r.OID)
		for _, m := range e.list {
			if slices.ContainsFunc(m.MemberOf, func(x access.Membership) bool { return x.Role == r.OID }) {
				left := e.change(m)
				left.MemberOf = slices.DeleteFunc(left.MemberOf, func(x access.Membership) bool { return x.Role == r.OID })
			}
		}
	}
	e.done()
	return nil
}
