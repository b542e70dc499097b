package pgcatalog

import (
	"cmp"
	"hash/fnv"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/views/catalog"
)

// namespaceNamed is the OID of a schema.
func namespaceNamed(s *catalog.Snapshot, name string) delta.RelationID {
	if n, ok := s.Namespace(name); ok {
		return n.ID
	}
	return catalog.PublicID
}

// userTypes adds the types that users made to pg_type.
func (c *scan) userTypes() {
	procs := procNamed()
	c.rowTypes(procs)
	d := c.describer()
	for _, u := range c.snapshot.Types() {
		if u.Domain == nil {
			for _, typ := range []row.Type{u.Type(), u.Type().Array()} {
				if t, ok := typ.Info(); ok {
					f := typeRow(procs, t)
					c.placeType(f, t, u.Schema, &u.Access)
				}
			}
			continue
		}
		t, ok := row.Info(u.Domain.Base.OID)
		if !ok {
			continue
		}
		f := typeRow(procs, t)
		f["oid"], f["typname"], f["typnamespace"] = num(u.ID), text(u.Name), num(namespaceNamed(c.snapshot, u.Schema))
		f["typtype"], f["typbasetype"], f["typtypmod"] = char('d'), num(t.OID), num(u.Domain.Base.TypMod())
		f["typarray"], f["typelem"], f["typsubscript"], f["typinput"] = num(0), num(0), num(0), num(procs["domain_in"])
		f["typispreferred"], f["typcollation"] = boolean(false), num(collationOf(&catalog.Column{Collation: u.Domain.Collation}, t.Collation))
		f["typnotnull"], f["typdefault"] = boolean(u.Domain.NotNull), d.domainDefault(u)
		f["typdefaultbin"] = f["typdefault"] // without it, pg_dump takes typdefault for a literal
		c.add(f)
	}
}

func pgEnum(c *scan) {
	for _, u := range c.snapshot.Types() {
		for i, l := range u.Labels {
			c.add(fields{"oid": num(labelOID(u, i)), "enumtypid": num(u.ID), "enumsortorder": row.NewFloat(float64(i + 1)), "enumlabel": text(l.Name)})
		}
	}
}

// labelOID derives the OID of an enum's label i in pg_enum, because labels have no ids.
func labelOID(u *catalog.UserType, i int) uint32 { return uint32(u.ID)*31 + uint32(i) | 1<<30 }

// typeName is a type's name as it can be typed: qualified when its bare name finds nothing or another.
func (d *describer) typeName(oid row.OID) (string, bool) {
	u, brackets := d.snapshot.UserTypeOf(oid), ""
	if oid&1 == 1 && (u == nil || u.Domain == nil) { // Except for domains, an odd OID is the array of the type before it.
		brackets = "[]"
	}
	if r := d.snapshot.RelationOfType(oid); r != nil {
		return d.name(r.Schema, r.Name) + brackets, true
	}
	if u == nil {
		return "", false
	}
	if d.typeVisible(u) {
		return quote(u.Name) + brackets, true
	}
	return quote(u.Schema) + "." + quote(u.Name) + brackets, true
}

// typeVisible reports whether a type is found by its bare name.
func (d *describer) typeVisible(u *catalog.UserType) bool {
	for _, s := range d.path() {
		if found, ok := d.snapshot.Type(s, u.Name); ok {
			return found == u
		}
	}
	return false
}

// typeIn finds a user's type by name; NULL: there is none.
func (d *describer) typeIn(parts []string) row.Value {
	schemas := d.path()
	if len(parts) == 2 {
		schemas = parts[:1]
	}
	for _, s := range schemas {
		if u, ok := d.snapshot.Type(s, parts[len(parts)-1]); ok {
			return num(u.ID)
		}
		if e, ok := d.snapshot.Type(s, trimArray(parts[len(parts)-1])); ok && e.Domain == nil {
			return num(e.OID() + 1) // its array type
		}
		if r, ok := d.snapshot.Lookup(s, parts[len(parts)-1]); ok && r.HasRowType() {
			return num(row.CompositeOID(uint32(r.OID())))
		}
	}
	return row.Null
}

// trimArray returns the element's name for the name of an array type, such as _mood. For any other it returns a name that no type has.
func trimArray(name string) string {
	if len(name) > 1 && name[0] == '_' {
		return name[1:]
	}
	return "\x00"
}

// domains are those that users made.
func (c *scan) domains() (out []*catalog.UserType) {
	for _, u := range c.snapshot.Types() {
		if u.Domain != nil {
			out = append(out, u)
		}
	}
	return out
}

func isDomains(c *scan) {
	d := c.describer()
	for _, u := range c.domains() {
		f := c.typeFields(u.Domain.Base)
		f["domain_catalog"], f["domain_schema"], f["domain_name"] = c.here(), text(u.Schema), text(u.Name)
		f["domain_default"], f["dtd_identifier"] = d.domainDefault(u), text("1")
		c.add(f)
	}
}

func isDomainConstraints(c *scan) {
	for _, u := range c.domains() {
		for _, k := range u.Domain.Checks {
			c.add(fields{"constraint_catalog": c.here(), "constraint_schema": text(u.Schema), "constraint_name": text(k.Name),
				"domain_catalog": c.here(), "domain_schema": text(u.Schema), "domain_name": text(u.Name),
				"is_deferrable": yesNo(false), "initially_deferred": yesNo(false)})
		}
	}
}

func isColumnDomainUsage(c *scan) {
	for _, r := range c.users() {
		for _, col := range visibleColumns(r) {
			if col.Domain != nil && c.visible(r) {
				f := fields{"column_name": text(col.Name)}
				c.inTable(f, r)
				c.domainFields(col, f)
				c.add(f)
			}
		}
	}
}

// domainFields are what a column says of its domain in information_schema.
func (c *scan) domainFields(col *catalog.Column, f fields) {
	if col.Domain == nil {
		return
	}
	if u, ok := c.snapshot.TypeByID(row.OID(col.Domain.ID)); ok {
		f["domain_catalog"], f["domain_schema"], f["domain_name"] = c.here(), text(u.Schema), text(u.Name)
	}
}

// userTypeFields says of an enum what information_schema does of every type that is not PostgreSQL's.
func (c *scan) userTypeFields(t row.Type, f fields) {
	oid := t.OID
	if e := row.ElementOf(oid); e != 0 {
		oid = e
	}
	u, ok := c.snapshot.TypeByID(cmp.Or(t.Composite(), oid))
	if !ok {
		return
	}
	f["udt_schema"] = text(u.Schema)
	if oid == t.OID {
		f["data_type"] = text("USER-DEFINED")
	}
}

// readable replaces the ids by which a stored expression refers to relations, types and routines with their present names.
func (d *describer) readable(s string) string {
	s = bind.QualifyBuiltins(s, d.snapshot, d.path())
	return catalog.Readable(d.snapshot.WithRoutineNames(s, d.routineName), func(id delta.RelationID) (string, bool) {
		r, ok := d.snapshot.ByOID(id)
		if !ok {
			return "", false
		}
		return d.name(r.Schema, r.Name), true
	}, func(id delta.RelationID) (string, bool) { return d.typeName(row.OID(id)) })
}

// domainConstraintOID numbers a domain's check within pg_constraint.
func domainConstraintOID(u *catalog.UserType, name string) uint32 {
	h := fnv.New32a()
	_, _ = h.Write([]byte(u.Schema + "." + u.Name + "." + name))
	return h.Sum32() | 1<<31
}

func (d *describer) domainConstraint(oid delta.RelationID) (*catalog.UserType, *catalog.Check) {
	for _, u := range d.snapshot.Types() {
		for i := 0; u.Domain != nil && i < len(u.Domain.Checks); i++ {
			if domainConstraintOID(u, u.Domain.Checks[i].Name) == uint32(oid) {
				return u, &u.Domain.Checks[i]
			}
		}
	}
	return nil, nil
}
