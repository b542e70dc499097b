package pgcatalog

import (
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/sql/auth"
)

func (c *scan) who() *auth.Subject { return c.session.Subject() }
func (c *scan) roles() *auth.Roles { return c.session.Subject().Roles }

// ownerName is the name of an object's owner.
func (c *scan) ownerName(oid uint32) row.Value { return text(c.roles().Name(oid)) }

// settingsOf are a role's settings as rolconfig has them.
func settingsOf(settings map[string]string) row.Value {
	if len(settings) == 0 {
		return row.Null
	}
	var out []string
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		out = append(out, name+"="+settings[name])
	}
	return texts(out)
}

func validUntil(r *access.Role) row.Value {
	if r.ValidUntil == nil {
		return row.Null
	}
	return instant(*r.ValidUntil)
}

const hiddenPassword = "********"

func pgRoles(c *scan) {
	for _, r := range c.roles().List() {
		f := fields{"oid": num(r.OID), "rolname": text(r.Name), "rolsuper": boolean(r.Superuser), "rolinherit": boolean(r.Inherit),
			"rolcreaterole": boolean(r.CreateRole), "rolcreatedb": boolean(r.CreateDB), "rolcanlogin": boolean(r.Login),
			"rolreplication": boolean(r.Replication), "rolbypassrls": boolean(r.BypassRLS), "rolconnlimit": num(r.ConnectionLimit),
			"rolvaliduntil": validUntil(r)}
		switch {
		case c.rel.Name == "pg_roles":
			f["rolpassword"], f["rolconfig"] = text(hiddenPassword), settingsOf(r.Settings)
		case r.Password != nil:
			f["rolpassword"] = text(r.Password.Verifier())
		}
		c.add(f)
	}
}

func pgUser(c *scan) {
	for _, r := range c.roles().List() {
		if !r.Login {
			continue
		}
		f := fields{"usename": text(r.Name), "usesysid": num(r.OID), "usecreatedb": boolean(r.CreateDB), "usesuper": boolean(r.Superuser),
			"userepl": boolean(r.Replication), "usebypassrls": boolean(r.BypassRLS), "valuntil": validUntil(r), "useconfig": settingsOf(r.Settings)}
		switch {
		case c.rel.Name == "pg_user":
			f["passwd"] = text(hiddenPassword)
		case r.Password != nil:
			f["passwd"] = text(r.Password.Verifier())
		}
		c.add(f)
	}
}

func pgAuthMembers(c *scan) {
	for _, r := range c.roles().List() {
		for _, m := range r.MemberOf {
			c.add(fields{"roleid": num(m.Role), "member": num(r.OID), "grantor": num(m.Grantor), "admin_option": boolean(m.Admin)})
		}
	}
}

func pgGroup(c *scan) {
	all := c.roles().List()
	for _, r := range all {
		if r.Login {
			continue
		}
		members := []uint32{}
		for _, m := range all {
			if slices.ContainsFunc(m.MemberOf, func(x access.Membership) bool { return x.Role == r.OID }) {
				members = append(members, m.OID)
			}
		}
		c.add(fields{"groname": text(r.Name), "grosysid": num(r.OID), "grolist": numbers(members)})
	}
}

func isEnabledRoles(c *scan) {
	for _, r := range c.roles().List() {
		if c.who().Has(r.OID) {
			c.add(fields{"role_name": text(r.Name)})
		}
	}
}

// isApplicableRoles has the memberships of the roles that are the session's.
func isApplicableRoles(c *scan) {
	for _, r := range c.roles().List() {
		for _, m := range r.MemberOf {
			if c.who().Has(r.OID) && (m.Admin || c.rel.Name == "applicable_roles") {
				c.add(fields{"grantee": text(r.Name), "role_name": text(c.roles().Name(m.Role)), "is_grantable": yesNo(m.Admin)})
			}
		}
	}
}

func pgRoleSettings(c *scan) {
	for _, r := range c.roles().List() {
		if len(r.Settings) > 0 {
			c.add(fields{"setdatabase": num(0), "setrole": num(r.OID), "setconfig": settingsOf(r.Settings)})
		}
		for _, d := range c.snapshot.Databases() {
			if settings := r.DatabaseSettings[uint32(d.ID)]; len(settings) > 0 {
				c.add(fields{"setdatabase": num(d.ID), "setrole": num(r.OID), "setconfig": settingsOf(settings)})
			}
		}
	}
}
