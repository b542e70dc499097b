package row

import (
	"cmp"
	_ "embed"
	"strconv"
	"strings"
)

// pgTypes is pg_type of PostgreSQL 15: one type a line, in the order of TypeInfo's fields.
//
//go:embed pg_type.txt
var pgTypes string

// TypeInfo is one row of pg_type. "-" names no function.
type TypeInfo struct {
	OID       OID
	Name      string // typname
	Len       int16  // typlen; -1: variable, -2: C string
	ByVal     bool
	Kind      byte // typtype: b, p, r, m
	Category  byte // typcategory
	Preferred bool
	Delim     byte
	Elem      OID // typelem
	Array     OID // typarray
	Input     string
	Output    string
	Receive   string
	Send      string
	ModIn     string
	ModOut    string
	Align     byte
	Storage   byte
	Collation OID
}

// Types is PostgreSQL's catalog of built-in types in OID order, the ones that no column may have here among them: clients
// ask pg_type for all of them by OID.
var Types = parseTypes(pgTypes)

var typeByOID, typeByTypname = indexTypes(Types)

func parseTypes(text string) []TypeInfo {
	var types []TypeInfo
	for line := range strings.Lines(text) {
		var t TypeInfo
		f := strings.Fields(line)
		if len(f) != 19 {
			panic("row: pg_type.txt: " + line)
		}
		num := func(s string) int64 {
			n, err := strconv.ParseInt(s, 10, 64)
			if err != nil {
				panic("row: pg_type.txt: " + line)
			}
			return n
		}
		t.OID, t.Name, t.Len, t.ByVal = OID(num(f[0])), f[1], int16(num(f[2])), f[3] == "t"
		t.Kind, t.Category, t.Preferred, t.Delim = f[4][0], f[5][0], f[6] == "t", f[7][0]
		t.Elem, t.Array = OID(num(f[8])), OID(num(f[9]))
		t.Input, t.Output, t.Receive, t.Send, t.ModIn, t.ModOut = f[10], f[11], f[12], f[13], f[14], f[15]
		t.Align, t.Storage, t.Collation = f[16][0], f[17][0], OID(num(f[18]))
		types = append(types, t)
	}
	return types
}

func indexTypes(types []TypeInfo) (map[OID]*TypeInfo, map[string]*TypeInfo) {
	byOID := make(map[OID]*TypeInfo, len(types))
	byName := make(map[string]*TypeInfo, len(types))
	for i := range types {
		byOID[types[i].OID] = &types[i]
		byName[types[i].Name] = &types[i]
	}
	return byOID, byName
}

// Info returns the pg_type row of oid. That of an enum has no name: see Type.Info.
func Info(oid OID) (*TypeInfo, bool) { return T(oid).Info() }

// Info returns the type's row of pg_type.
func (t Type) Info() (*TypeInfo, bool) {
	switch {
	case t.enum != nil:
		return enumInfo(t.OID, t.enum.Name), true
	case t.Composite() != 0:
		return compositeInfo(t), true
	case t.EnumOID() != 0:
		return enumInfo(t.OID, ""), true
	}
	info, ok := typeByOID[t.OID]
	return info, ok
}

// ArrayOf returns the array type of an element type; 0: it has none.
func ArrayOf(elem OID) OID {
	if IsEnum(elem) {
		return elem + 1
	}
	if t, ok := typeByOID[elem]; ok {
		return t.Array
	}
	return 0
}

// ScalarOf returns the type of an array's elements, or else the type itself.
func ScalarOf(oid OID) OID { return cmp.Or(ElementOf(oid), oid) }

// ElementOf returns the element type of an array or vector type; 0: it is neither.
func ElementOf(oid OID) OID {
	if isEnumArray(oid) {
		return oid - 1
	}
	if t, ok := typeByOID[oid]; ok && (t.Category == 'A' || oid == RecordArray) {
		return t.Elem
	}
	return 0
}

// IsArray reports whether oid is an array or vector type.
func IsArray(oid OID) bool { return ElementOf(oid) != 0 }

// Element is the type of t's elements, with t's modifier; the zero Type when t is not an array.
func (t Type) Element() Type {
	if e := ElementOf(t.OID); e != 0 && t.shape != opaque {
		return Type{e, t.Mod, t.enum, t.shape}
	}
	return Type{}
}

// Array is the array type of t, with t's modifier; the zero Type when there is none.
func (t Type) Array() Type {
	if a := ArrayOf(t.OID); a != 0 {
		return Type{a, t.Mod, t.enum, t.shape}
	}
	return Type{}
}

// TypeByName finds a supported type by any name that PostgreSQL knows for it: typname ("int4", "_int4"), the SQL names
// ("integer", "character varying", "timestamp with time zone"), a modifier ("numeric(10,2)", "timestamp(3) with time
// zone", "interval day to second(3)") and array brackets ("text[]", "int4 array"). The name is folded to lower case.
// "char" is character(1)'s name; the one-byte catalog type is "\"char\"".
func TypeByName(name string) (Type, bool) {
	name = strings.Join(strings.Fields(strings.ToLower(name)), " ")
	name = strings.TrimPrefix(name, "pg_catalog.")
	array := false
	for strings.HasSuffix(name, "]") {
		open := strings.LastIndexByte(name, '[')
		if open < 0 {
			return Type{}, false
		}
		name, array = strings.TrimSpace(name[:open]), true
	}
	if rest, ok := strings.CutSuffix(name, " array"); ok {
		name, array = rest, true
	}
	t, ok := scalarByName(name)
	if !ok || !Supported(t.OID) {
		return Type{}, false
	}
	if array {
		t = t.Array()
	}
	return t, t.OID != 0
}

func scalarByName(name string) (Type, bool) {
	if rest, ok := strings.CutPrefix(name, "interval "); ok {
		return intervalByName(rest)
	}
	var mods []int32
	if open := strings.IndexByte(name, '('); open >= 0 {
		end := strings.IndexByte(name, ')')
		if end < open {
			return Type{}, false
		}
		for _, f := range strings.Split(name[open+1:end], ",") {
			n, err := strconv.ParseInt(strings.TrimSpace(f), 10, 32)
			if err != nil {
				return Type{}, false
			}
			mods = append(mods, int32(n))
		}
		name = strings.TrimSpace(strings.TrimSpace(name[:open]) + " " + strings.TrimSpace(name[end+1:]))
	}
	oid, ok := typeAliases[name]
	if !ok {
		info, found := typeByTypname[name]
		if !found {
			return Type{}, false
		}
		oid = info.OID
	}
	if name == "char" || name == "character" || name == "nchar" {
		if mods == nil {
			mods = []int32{1}
		}
	}
	if name == "float" && len(mods) == 1 {
		if mods[0] <= 24 {
			oid = Float4
		}
		return T(oid), mods[0] >= 1 && mods[0] <= 53
	}
	t, err := WithModifiers(oid, mods)
	return t, err == nil
}

// String is the type's name as format_type gives it: "numeric(10,2)", "character varying(5)", "timestamp with time zone",
// "integer[]".
func (t Type) String() string {
	if e := t.Element(); e.OID != 0 && t.OID != Int2Vector && t.OID != OidVector {
		return e.String() + "[]"
	}
	switch d := Describe(t.OID); {
	case t.OID == 0:
		return "-"
	case t.enum != nil:
		return quoteType(t.enum.Name)
	case t.Composite() != 0:
		return quoteType(t.shape.composite.Name)
	case d == nil:
	case d.modifier != nil && t.Mod != 0:
		return d.modifier.name(t)
	case d.sqlName != "":
		return d.sqlName
	}
	if info, ok := typeByOID[t.OID]; ok {
		return info.Name
	}
	return "???"
}
