package pgcatalog

import (
	"math"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

// here returns the name of the current database, which information_schema calls the catalog of an object.
func (c *scan) here() row.Value { return text(c.session.Database()) }

// tableType is information_schema's word for a relation.
func tableType(r *catalog.Relation) string {
	switch relkind(r) {
	case 'v':
		return "VIEW"
	case 'f':
		return "FOREIGN"
	}
	if r.Temporary() {
		return "LOCAL TEMPORARY"
	}
	return "BASE TABLE"
}

// writableColumns reports which of a relation's visible columns a statement can give values; nil: it takes no rows.
func writableColumns(snap *catalog.Snapshot, s Session, r *catalog.Relation) []bool {
	switch r.Kind {
	case catalog.Table, catalog.Stream:
		return slices.Repeat([]bool{true}, len(r.Columns))
	case catalog.View:
		return bind.UpdatableColumns(r, bind.Options{Catalog: snap, SearchPath: s.SearchPath(), As: s.Subject()})
	}
	return nil
}

func isTables(c *scan) {
	for _, r := range c.over {
		if r.Kind == catalog.Sequence || !c.visible(r) {
			continue
		}
		c.add(fields{"table_catalog": c.here(), "table_schema": text(schemaOf(r)), "table_name": text(r.Name),
			"table_type": text(tableType(r)), "is_insertable_into": yesNo(writableColumns(c.snapshot, c.session, r) != nil), "is_typed": yesNo(false)})
	}
}

func isSchemata(c *scan) {
	for _, n := range c.snapshot.Namespaces() {
		c.add(fields{"catalog_name": c.here(), "schema_name": text(n.Name), "schema_owner": c.ownerName(n.OwnerID())})
	}
}

func isViews(c *scan) {
	for _, r := range c.over {
		if relkind(r) == 'v' {
			no, updatable := yesNo(false), yesNo(updatableView(c.snapshot, c.session, r))
			option := "NONE"
			if o := r.Options["check_option"]; o != "" {
				option = upper(o)
			}
			c.add(fields{"table_catalog": c.here(), "table_schema": text(schemaOf(r)), "table_name": text(r.Name),
				"view_definition": some(c.describer().definition(r)), "check_option": text(option), "is_updatable": updatable, "is_insertable_into": updatable,
				"is_trigger_updatable": no, "is_trigger_deletable": no, "is_trigger_insertable_into": no})
		}
	}
}

// updatableView tells whether rows can be written through a view.
func updatableView(snap *catalog.Snapshot, s Session, r *catalog.Relation) bool {
	return r.Kind == catalog.View && writableColumns(snap, s, r) != nil
}

func isColumns(c *scan) {
	d := c.describer()
	for _, r := range c.over {
		if r.Kind == catalog.Sequence {
			continue
		}
		all, writable := c.holds(r), writableColumns(c.snapshot, c.session, r)
		for i, col := range visibleColumns(r) {
			if !all && !c.holdsColumn(r, col) {
				continue
			}
			f := c.typeFields(col.Type)
			f["table_catalog"], f["table_schema"], f["table_name"] = c.here(), text(schemaOf(r)), text(r.Name)
			f["column_name"], f["ordinal_position"], f["column_default"] = text(col.Name), num(i+1), some(d.defaultOf(r, col).plain)
			f["is_nullable"], f["dtd_identifier"] = yesNo(!notNull(r, col)), text(decimal(i+1))
			f["is_self_referencing"] = yesNo(false)
			c.identityFields(col, f)
			c.domainFields(col, f)
			if col.Collation != "" {
				schema, name := c.snapshot.CollationPath(col.Collation)
				f["collation_catalog"], f["collation_schema"], f["collation_name"] = c.here(), text(schema), text(name)
			}
			f["is_generated"], f["is_updatable"] = text("NEVER"), yesNo(i < len(writable) && writable[i])
			f["generation_expression"] = row.Null
			if col.Generated != "" {
				f["column_default"], f["is_generated"], f["generation_expression"] = row.Null, text("ALWAYS"), text(d.defaultOf(r, col).plain)
			}
			c.add(f)
		}
	}
}

// isColumnColumnUsage lists the columns that generated columns read.
func isColumnColumnUsage(c *scan) {
	for _, r := range c.users() {
		columns := visibleColumns(r)
		for _, generated := range columns {
			if generated.Generated == "" || !c.who().Owns(&r.Access) {
				continue
			}
			for _, n := range mentioned(r, generated.Generated) {
				f := fields{"column_name": text(columns[n-1].Name), "dependent_column": text(generated.Name)}
				c.inTable(f, r)
				c.add(f)
			}
		}
	}
}

// typeFields are the columns that columns, parameters and element_types share.
func (c *scan) typeFields(t row.Type) fields {
	f := fields{"data_type": text(dataType(t)), "udt_catalog": c.here(), "udt_schema": text("pg_catalog")}
	if info, ok := t.Info(); ok {
		f["udt_name"] = text(info.Name)
	}
	c.userTypeFields(t, f)
	const noScale = -1
	precision := func(bits, radix, scale int) {
		f["numeric_precision"], f["numeric_precision_radix"] = num(bits), num(radix)
		if scale >= 0 {
			f["numeric_scale"] = num(scale)
		}
	}
	switch t.OID {
	case row.Text, row.VarChar, row.BPChar:
		f["character_octet_length"] = num(1 << 30)
		if n, ok := t.Length(); ok && t.OID != row.Text {
			f["character_maximum_length"] = num(n)
			f["character_octet_length"] = num(min(int64(n)*4, math.MaxInt32))
		}
	case row.Int2:
		precision(16, 2, 0)
	case row.Int4:
		precision(32, 2, 0)
	case row.Int8:
		precision(64, 2, 0)
	case row.Float4:
		precision(24, 2, noScale)
	case row.Float8:
		precision(53, 2, noScale)
	case row.Numeric:
		f["numeric_precision_radix"] = num(10)
		if p, s, ok := t.PrecisionScale(); ok {
			precision(int(p), 10, int(s))
		}
	case row.Date:
		f["datetime_precision"] = num(0)
	case row.Time, row.TimeTZ, row.Timestamp, row.TimestampTZ:
		f["datetime_precision"] = num(6)
		if t.Mod != 0 {
			f["datetime_precision"] = num(t.TypMod())
		}
	case row.Interval:
		f["datetime_precision"] = num(6)
		if p := t.TypMod() & 0xFFFF; t.Mod != 0 && p != 0xFFFF { // The low 16 bits are the precision, or all set if there is none.
			f["datetime_precision"] = num(p)
		}
		if name := t.String(); len(name) > len("interval ") && name[8] == ' ' { // as in "interval day to second"
			f["interval_type"] = text(upper(name[9:]))
		}
	}
	return f
}

func dataType(t row.Type) string {
	if row.IsArray(t.OID) && t.OID != row.Int2Vector && t.OID != row.OidVector {
		return "ARRAY"
	}
	return expr.BaseName(t)
}

func isElementTypes(c *scan) {
	for _, r := range c.over {
		for i, col := range visibleColumns(r) {
			e := col.Type.Element().WithoutMod()
			if dataType(col.Type) != "ARRAY" {
				continue
			}
			info, _ := e.Info()
			c.add(fields{"object_catalog": c.here(), "object_schema": text(schemaOf(r)), "object_name": text(r.Name),
				"object_type": text("TABLE"), "collection_type_identifier": text(decimal(i + 1)), "data_type": text(dataType(e)),
				"udt_catalog": c.here(), "udt_schema": text("pg_catalog"), "udt_name": text(info.Name),
				"dtd_identifier": text("a" + decimal(i+1))})
		}
	}
}

func isCatalogName(c *scan) { c.add(fields{"catalog_name": c.here()}) }

func isCharacterSets(c *scan) {
	c.add(fields{"character_set_name": text("UTF8"), "character_repertoire": text("UCS"), "form_of_use": text("UTF8"),
		"default_collate_catalog": c.here()})
}

func isCollations(c *scan) {
	for _, name := range []string{"default", "C", "POSIX"} {
		c.add(fields{"collation_catalog": c.here(), "collation_schema": text("pg_catalog"), "collation_name": text(name),
			"pad_attribute": text("NO PAD")})
	}
}

func isForeignTables(c *scan) {
	for _, r := range c.foreign() {
		c.add(fields{"foreign_table_catalog": c.here(), "foreign_table_schema": text(schemaOf(r)), "foreign_table_name": text(r.Name),
			"foreign_server_catalog": c.here(), "foreign_server_name": text("log")})
	}
}

func isForeignServers(c *scan) {
	c.add(fields{"foreign_server_catalog": c.here(), "foreign_server_name": text("log"), "foreign_data_wrapper_catalog": c.here(),
		"foreign_data_wrapper_name": text("miracledb_log"), "authorization_identifier": text(Owner)})
}
