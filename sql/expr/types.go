package expr

import "github.com/miracledb/miracledb/internal/row"

// The pseudo-types of PostgreSQL's polymorphic functions; they stand in Func.Args and Func.Ret only.
const (
	AnyElement         row.OID = 2283
	AnyNonArray        row.OID = 2776
	AnyOID             row.OID = 2276 // "any": takes a value of any type as it is
	AnyCompatible      row.OID = 5077
	AnyCompatibleArray row.OID = 5078
	AnyEnum            row.OID = 3500
	RegProcedure       row.OID = row.RegProcedure
)

// firstUserType is the least OID of a type that a user made: the session knows its name.
const firstUserType = 1 << 29

// category is pg_type.typcategory; X is the unknown literal.
func category(oid row.OID) byte {
	if t, ok := row.Info(oid); ok {
		return t.Category
	}
	return 'U'
}

func preferred(oid row.OID) bool {
	t, ok := row.Info(oid)
	return ok && t.Preferred
}

// generic reports whether oid is a polymorphic pseudo-type.
func generic(oid row.OID) bool {
	switch oid {
	case AnyElement, row.AnyArray, AnyNonArray, AnyCompatible, AnyCompatibleArray:
		return true
	}
	return false
}

func isString(oid row.OID) bool { return category(oid) == 'S' || oid == row.Unknown }

// BaseName is a type's name without its modifier, as messages have it.
func BaseName(t row.Type) string {
	if t.Enum() != nil || t.Composite() != 0 {
		return t.String()
	}
	return TypeName(t.OID)
}
