package pgcatalog

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

var parseIdent = expr.Lookup("parse_ident", row.Text)

// quote is an identifier as it can be typed.
func quote(name string) string { return expr.QuoteIdent(name) }

const namePart = `\s*("(?:[^"]|"")*"|[^\s."][^\s.]*)\s*`

var (
	qualifiedName = regexp.MustCompile(`^` + namePart + `(?:\.` + namePart + `)*$`)
	partOfName    = regexp.MustCompile(namePart)
	upperCase     = regexp.MustCompile(`[A-Z]+`)
)

// names splits a qualified name. Unlike an identifier, a part without quotes may have any character but a space or a dot. Error: 42602.
func names(s string) (out []string, _ error) {
	if !qualifiedName.MatchString(s) {
		return nil, errs.SQL(codes.InvalidName, "invalid name syntax")
	}
	for _, match := range partOfName.FindAllStringSubmatch(s, -1) {
		part := match[1]
		if part[0] == '"' {
			part = strings.ReplaceAll(part[1:len(part)-1], `""`, `"`)
		} else {
			part = upperCase.ReplaceAllStringFunc(part, strings.ToLower)
		}
		out = append(out, row.Clip(part, 63))
	}
	return out, nil
}

// identifiers splits a qualified name of SQL's grammar. Error: 42602.
func identifiers(s string) ([]string, error) {
	v, err := parseIdent.Eval(expr.InZone(nil), []row.Value{text(s)})
	if err != nil {
		return nil, errs.SQL(codes.InvalidName, "invalid name syntax")
	}
	var out []string
	for _, x := range v.List() {
		out = append(out, x.Str())
	}
	return out, nil
}

// relationIn reads a relation's or index's name; NULL: there is none.
func relationIn(d *describer, args []row.Value) (row.Value, error) {
	parts, err := names(args[0].Str())
	if err != nil {
		return row.Null, err
	}
	if len(parts) == 3 && parts[0] == d.session.Database() {
		parts = parts[1:]
	}
	schemas, name := d.path(), parts[len(parts)-1]
	switch len(parts) {
	case 1:
	case 2:
		schemas = parts[:1]
		if !d.mayUse(parts[0]) {
			return row.Null, errs.SQL(codes.InsufficientPrivilege, "permission denied for schema %s", parts[0])
		}
	default:
		return row.Null, errs.SQL(codes.Syntax, "improper relation name (too many dotted names): %s", args[0].Str())
	}
	for _, s := range schemas {
		if oid, ok := d.named(s, name); ok {
			return num(oid), nil
		}
	}
	return row.Null, nil
}

var nameFunctions = map[string]function{
	"regclassin": relationIn,
	"regclassout": func(d *describer, args []row.Value) (row.Value, error) {
		if r := d.relation(args[0]); r != nil {
			return text(d.name(r.Schema, r.Name)), nil
		}
		if x, ok := d.index(id(args[0])); ok {
			return text(d.name(x.rel.Schema, x.name)), nil
		}
		return row.Null, nil
	},
	"regnamespacein": func(d *describer, args []row.Value) (row.Value, error) {
		parts, err := names(args[0].Str())
		if err != nil || len(parts) != 1 {
			return row.Null, errs.SQL(codes.InvalidName, "invalid name syntax")
		}
		if n, ok := d.snapshot.Namespace(parts[0]); ok {
			return num(n.ID), nil
		}
		return row.Null, nil
	},
	"regnamespaceout": func(d *describer, args []row.Value) (row.Value, error) {
		for _, n := range d.snapshot.Namespaces() {
			if n.ID == id(args[0]) {
				return text(quote(n.Name)), nil
			}
		}
		return row.Null, nil
	},
	"regrolein": func(d *describer, args []row.Value) (row.Value, error) {
		parts, err := names(args[0].Str())
		if err != nil || len(parts) != 1 {
			return row.Null, errs.SQL(codes.InvalidName, "invalid name syntax")
		}
		if r := d.session.Subject().Roles.ByName(parts[0]); r != nil {
			return num(r.OID), nil
		}
		return row.Null, nil
	},
	"regroleout": func(d *describer, args []row.Value) (row.Value, error) {
		if r := d.session.Subject().Roles.ByOID(uint32(args[0].Int())); r != nil {
			return text(quote(r.Name)), nil
		}
		return row.Null, nil
	},
	"pg_get_userbyid": func(d *describer, args []row.Value) (row.Value, error) {
		if r := d.session.Subject().Roles.ByOID(uint32(args[0].Int())); r != nil {
			return text(r.Name), nil
		}
		return text(fmt.Sprintf("unknown (OID=%d)", args[0].Int())), nil
	},
	"regtypeout": func(d *describer, args []row.Value) (row.Value, error) {
		s, _ := d.typeName(row.OID(args[0].Int()))
		return some(s), nil
	},
	"regtypein": func(d *describer, args []row.Value) (row.Value, error) {
		parts, err := identifiers(strings.TrimSuffix(args[0].Str(), "[]"))
		if err != nil {
			return row.Null, err
		}
		array := strings.HasSuffix(args[0].Str(), "[]")
		if v := d.typeIn(parts); !v.IsNull() {
			if array {
				v = num(d.snapshot.ResolveType(row.OID(v.Int())).Array().CatalogOID())
			}
			return v, nil
		}
		if len(parts) == 1 || len(parts) == 2 && parts[0] == "pg_catalog" {
			if oid, ok := builtinType(parts[len(parts)-1]); ok {
				return num(oid), nil
			}
		}
		return row.Null, nil
	},
	"obj_description": func(d *describer, args []row.Value) (row.Value, error) {
		if u, ok := d.snapshot.TypeByID(row.OID(args[0].Int())); ok && len(args) > 1 && args[1].Str() == "pg_type" {
			return some(u.Comment), nil
		}
		class := classOID
		if len(args) > 1 && args[1].Str() != "pg_class" {
			class = map[string]int{"pg_namespace": namespaceOID, "pg_constraint": constraintOID, "pg_proc": procOID, "pg_trigger": triggerOID}[args[1].Str()]
		}
		for _, one := range partComments(d.snapshot) {
			if (one.class == class || len(args) == 1) && one.oid == id(args[0]) {
				return text(one.text), nil
			}
		}
		if class != classOID {
			return row.Null, nil // built-in objects have no comments
		}
		if r := d.relation(args[0]); r != nil {
			return some(comment(d.snapshot, r)), nil
		}
		return row.Null, nil
	},
	"col_description": func(d *describer, args []row.Value) (row.Value, error) {
		if r := d.relation(args[0]); r != nil {
			if columns, n := visibleColumns(r), args[1].Int(); n >= 1 && n <= int64(len(columns)) {
				return some(columns[n-1].Comment), nil
			}
		}
		return row.Null, nil
	},
	"shobj_description": func(d *describer, args []row.Value) (row.Value, error) {
		if r := d.session.Subject().Roles.ByOID(uint32(args[0].Int())); r != nil && args[1].Str() == "pg_authid" {
			return some(r.Comment), nil
		}
		return row.Null, nil
	},
}

// visibleFunctions say whether an object is found by its bare name. The map also has some other properties of relations.
var visibleFunctions = map[string]function{
	"pg_table_is_visible": func(d *describer, args []row.Value) (row.Value, error) {
		if r := d.relation(args[0]); r != nil {
			return boolean(d.visible(schemaOf(r), r.Name)), nil
		}
		if x, ok := d.index(id(args[0])); ok {
			return boolean(d.visible(x.rel.Schema, x.name)), nil
		}
		return row.Null, nil
	},
	"pg_type_is_visible": func(d *describer, args []row.Value) (row.Value, error) {
		oid := row.OID(args[0].Int())
		if r := d.snapshot.RelationOfType(oid); r != nil {
			return boolean(d.visible(r.Schema, r.Name)), nil
		}
		if u := d.snapshot.UserTypeOf(oid); u != nil {
			return boolean(d.typeVisible(u)), nil
		}
		return row.Null, nil
	},
	"pg_relation_is_publishable": func(d *describer, args []row.Value) (row.Value, error) {
		r := d.relation(args[0])
		if r == nil {
			return row.Null, nil
		}
		return boolean(r.IsTableOrStream()), nil
	},
	"pg_relation_is_updatable": func(d *describer, args []row.Value) (row.Value, error) {
		const insert, update, remove = 8, 4, 16
		if r := d.relation(args[0]); r != nil {
			switch r.Kind {
			case catalog.Table:
				return num(insert | update | remove), nil
			case catalog.Stream:
				return num(insert), nil
			case catalog.View:
				if updatableView(d.snapshot, d.session, r) {
					return num(insert | update | remove), nil
				}
			}
		}
		return num(0), nil
	},
	"pg_column_is_updatable": func(d *describer, args []row.Value) (row.Value, error) {
		r := d.relation(args[0])
		if r == nil || r.Kind == catalog.Stream {
			return boolean(false), nil
		}
		writable, n := writableColumns(d.snapshot, d.session, r), args[1].Int()
		return boolean(n >= 1 && n <= int64(len(writable)) && writable[n-1]), nil
	},
	"pg_get_replica_identity_index": func(d *describer, args []row.Value) (row.Value, error) {
		if r := d.relation(args[0]); r != nil {
			for _, x := range indexesOf(r) {
				if x.primary {
					return num(x.id), nil
				}
			}
		}
		return row.Null, nil
	},
	"pg_relation_filenode": func(d *describer, args []row.Value) (row.Value, error) {
		if r := d.relation(args[0]); r != nil && (relkind(r) == 'r' || relkind(r) == 'm') {
			return num(r.ID), nil
		}
		if x, ok := d.index(id(args[0])); ok {
			return num(x.id), nil
		}
		return row.Null, nil
	},
}

// decimal is a number's text.
func decimal[T integer](n T) string { return strconv.FormatInt(int64(n), 10) }
