package pgcatalog

import (
	"github.com/miracledb/miracledb/views/catalog"
)

// eachGrant calls add for each privilege in an ACL whose grantor or grantee is one of the session's roles. PUBLIC counts as such a grantee
// in table_privileges, but not in role_table_grants, for which roleGrants is set.
func (c *scan) eachGrant(acl catalog.ACL, owner uint32, roleGrants bool, add func(f fields)) {
	who, roles := c.who(), c.roles()
	for _, g := range acl {
		public := g.To == catalog.Everybody
		isGrantee := !roleGrants
		if !public {
			isGrantee = who.Has(g.To)
		}
		if !isGrantee && !who.Has(g.By) {
			continue
		}
		grantee := "PUBLIC"
		if !public {
			grantee = roles.Name(g.To)
		}
		for i := range catalog.Letters {
			if one := catalog.Right(1) << i; g.Rights&one != 0 {
				add(fields{"grantor": text(roles.Name(g.By)), "grantee": text(grantee), "privilege_type": text(one.Words()[0]),
					"is_grantable": yesNo(g.Options&one != 0 || g.To == owner)})
			}
		}
	}
}

func isTablePrivileges(c *scan) {
	for _, r := range c.users() {
		if r.Kind == catalog.Sequence {
			continue
		}
		c.eachGrant(r.Grants(r.Class()), r.OwnerID(), c.rel.Name == "role_table_grants", func(f fields) {
			f["table_catalog"], f["table_schema"], f["table_name"] = c.here(), text(schemaOf(r)), text(r.Name)
			f["with_hierarchy"] = yesNo(f["privilege_type"].Str() == "SELECT")
			c.add(f)
		})
	}
}

func isColumnPrivileges(c *scan) {
	for _, r := range c.users() {
		if r.Kind == catalog.Sequence {
			continue
		}
		whole := catalog.ACL{}
		for _, g := range r.Grants(r.Class()) {
			if g.Rights &= catalog.ClassColumn.Rights(); g.Rights != 0 {
				whole = append(whole, g)
			}
		}
		for _, col := range visibleColumns(r) {
			all := whole
			for _, g := range col.ACL {
				all = all.Give(g.To, g.By, g.Rights&^g.Options, false).Give(g.To, g.By, g.Options, true)
			}
			c.eachGrant(all, r.OwnerID(), c.rel.Name == "role_column_grants", func(f fields) {
				f["table_catalog"], f["table_schema"], f["table_name"], f["column_name"] = c.here(), text(schemaOf(r)), text(r.Name), text(col.Name)
				c.add(f)
			})
		}
	}
}

// isUsagePrivileges has the rights to use sequences and domains.
func isUsagePrivileges(c *scan) {
	add := func(schema, name, kind string, acl catalog.ACL, owner uint32) {
		c.eachGrant(acl, owner, c.rel.Name == "role_usage_grants", func(f fields) {
			if f["privilege_type"].Str() != "USAGE" {
				return
			}
			f["object_catalog"], f["object_schema"], f["object_name"], f["object_type"] = c.here(), text(schema), text(name), text(kind)
			c.add(f)
		})
	}
	for _, r := range c.users() {
		if r.Kind == catalog.Sequence {
			add(r.Schema, r.Name, "SEQUENCE", r.Grants(r.Class()), r.OwnerID())
		}
	}
	for _, u := range c.domains() {
		add(u.Schema, u.Name, "DOMAIN", u.Grants(catalog.ClassType), u.OwnerID())
	}
}

// visible reports whether information_schema shows a relation to the session's role: one that it owns, or has some right on.
func (c *scan) visible(r *catalog.Relation) bool {
	if c.holds(r) {
		return true
	}
	for i := range r.Columns {
		if c.holdsColumn(r, &r.Columns[i]) {
			return true
		}
	}
	return false
}

// holds reports whether the session's role owns a relation or has a right on the whole of it.
func (c *scan) holds(r *catalog.Relation) bool {
	who := c.who()
	return who.Super || r.Kind == catalog.System || who.Owns(&r.Access) || who.Held(&r.Access, r.Class(), r.Class().Rights()) != 0
}

func (c *scan) holdsColumn(r *catalog.Relation, col *catalog.Column) bool {
	return c.who().Held(&catalog.Access{Owner: r.Owner, ACL: col.ACL}, catalog.ClassColumn, catalog.ClassColumn.Rights()) != 0
}
