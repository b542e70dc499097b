package bind

import (
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/views/catalog"
)

// typeName resolves a type's name with its modifiers and array bounds (42704).
func (a *analyzer) typeName(t *pg.TypeName) (row.Type, error) {
	// A type is found without its schema, because a checkpoint may have a query from before that was renamed.
	if path := parse.Names(t.Names); len(path) > 1 && a.userType(path) == nil {
		if err := a.schemaExists(path[0]); err != nil {
			return row.Type{}, a.at(t.Location, err)
		}
	}
	if u := a.userType(parse.Names(t.Names)); u != nil && !t.Setof && !t.PctType {
		a.trace.userType(typeUse{at: t.Location, named: u})
		typ, err := typeOfUser(u, t)
		return a.enums.Bind(typ), a.at(t.Location, err)
	}
	if r := a.rowTypeNamed(parse.Names(t.Names)); r != nil && !t.Setof && !t.PctType {
		return a.rowType(r, t)
	}
	typ, err := typeOf(t)
	if err != nil {
		return typ, a.at(t.Location, err)
	}
	return typ, nil
}

// schemaExists: 3F000 for a schema that the catalog does not know.
func (a *analyzer) schemaExists(name string) error {
	if a.o.Catalog == nil {
		return nil
	}
	if _, ok := a.o.Catalog.Namespace(name); !ok {
		return errs.SQL(codes.InvalidSchemaName, "schema \"%s\" does not exist", name)
	}
	return nil
}

func typeOf(t *pg.TypeName) (row.Type, error) {
	path := parse.Names(t.Names)
	name := path[len(path)-1]
	oid, ok := BuiltinType(path)
	switch {
	case t.PctType:
		return row.Type{}, errs.SQL(codes.FeatureNotSupported, "%%TYPE is not supported")
	case t.Setof:
		return row.Type{}, errs.SQL(codes.Syntax, "type name cannot be SETOF here")
	case !ok:
		return row.Type{}, errs.SQL(codes.UndefinedObject, "type \"%s\" does not exist", strings.Join(path, "."))
	case !row.Supported(oid):
		return row.Type{}, errs.SQL(codes.FeatureNotSupported, "type \"%s\" is not supported", name)
	}
	mods, err := typeModifiers(t.Typmods)
	if err != nil {
		return row.Type{}, err
	}
	typ, err := withModifiers(oid, mods)
	if err != nil || len(t.ArrayBounds) == 0 {
		return typ, err
	}
	if typ = typ.Array(); typ.OID == 0 {
		return typ, errs.SQL(codes.UndefinedObject, "type \"%s[]\" does not exist", name)
	}
	return typ, nil
}

// BuiltinType finds a type by its possibly qualified name. "char" in quotes is the one-byte type; what the grammar makes of
// the word char is bpchar.
func BuiltinType(path []string) (row.OID, bool) {
	name := path[len(path)-1]
	if len(path) > 2 || len(path) == 2 && path[0] != "pg_catalog" {
		return 0, false
	}
	if name == "char" {
		return row.Char, true
	}
	for i := range row.Types {
		if row.Types[i].Name == name {
			return row.Types[i].OID, true
		}
	}
	if len(path) == 1 && name == "string" {
		return row.Text, true
	}
	return 0, false
}

func typeModifiers(list []*pg.Node) ([]int32, error) {
	mods := make([]int32, len(list))
	for i, n := range list {
		c := n.GetAConst()
		if c == nil {
			return nil, errs.SQL(codes.Syntax, "type modifiers must be simple constants or identifiers")
		}
		v, ok := c.Val.(*pg.A_Const_Ival)
		if !ok {
			return nil, errs.SQL(codes.InvalidTextRepresentation, "type modifiers must be integers")
		}
		mods[i] = v.Ival.GetIval()
	}
	return mods, nil
}

// anyPrecision in an interval's modifier says that it has a range of fields only.
const anyPrecision = 0xffff

func withModifiers(oid row.OID, mods []int32) (row.Type, error) {
	if oid != row.Interval || len(mods) == 0 {
		return row.WithModifiers(oid, mods)
	}
	precision := int32(anyPrecision)
	if len(mods) > 1 {
		if precision = mods[1]; precision < 0 {
			return row.Type{}, errs.SQL(codes.InvalidParameterValue, "INTERVAL(%d) precision must not be negative", precision)
		}
		precision = min(precision, 6)
	}
	return row.T(oid).WithTypMod(mods[0]<<16 | precision), nil // mods[0] is the mask of the fields, such as DAY TO SECOND.
}

// userType finds a type that a user made, along the search path; nil: there is none. A stored expression names it by its OID.
func (a *analyzer) userType(path []string) *catalog.UserType {
	name := path[len(path)-1]
	if oid, err := strconv.ParseUint(name, 10, 32); err == nil && len(path) == 1 {
		if u := a.enums.EnumType(row.OID(oid)); u != nil {
			return u
		}
		if in := a.enums.Snapshot(); in != nil && row.CompositeClass(row.OID(oid)) != 0 {
			return in.UserTypeOf(row.OID(oid))
		}
	}
	if a.o.Catalog == nil || len(path) > 2 {
		return nil
	}
	schemas := a.usable(a.o.SearchPath)
	if len(path) == 2 {
		schemas = path[:1]
	} else if _, builtin := BuiltinType(path); builtin {
		return nil
	}
	for _, s := range schemas {
		if t, ok := a.o.Catalog.Type(s, name); ok {
			return t
		}
		if r, ok := a.o.Catalog.Lookup(s, name); ok && r.HasRowType() && a.variables != nil {
			return nil // In a routine, the row type of a relation hides the types of later schemas.
		}
	}
	return nil
}

// domainOf is the domain that a type's name means; nil: another type.
func (a *analyzer) domainOf(t *pg.TypeName) *catalog.UserType {
	if len(t.GetNames()) == 0 || len(t.ArrayBounds) > 0 {
		return nil
	}
	if u := a.userType(parse.Names(t.Names)); u != nil && u.Domain != nil {
		return u
	}
	return nil
}

// typeOfUser returns a user's type, or its array type if the name t has array bounds.
func typeOfUser(u *catalog.UserType, t *pg.TypeName) (row.Type, error) {
	typ := u.Type()
	switch {
	case len(t.Typmods) > 0:
		return typ, errs.SQL(codes.Syntax, "type modifier is not allowed for type \"%s\"", u.Name)
	case len(t.ArrayBounds) == 0:
		return typ, nil
	case u.Domain != nil:
		return typ, errs.SQL(codes.FeatureNotSupported, "arrays of domain \"%s\" are not supported", u.Name).
			WithHint("Use an array of type %s.", typ)
	}
	return typ.Array(), nil
}
