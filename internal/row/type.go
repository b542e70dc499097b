package row

// OID is a PostgreSQL type OID.
type OID uint32

// The OIDs of PostgreSQL's types (pg_type.dat) that code refers to. Descriptors lists the supported types.
const (
	Bool         OID = 16
	Bytea        OID = 17
	Char         OID = 18 // "char", one byte; catalogs only
	Name         OID = 19
	Int8         OID = 20
	Int2         OID = 21
	Int2Vector   OID = 22
	Int4         OID = 23
	RegProc      OID = 24
	Text         OID = 25
	Oid          OID = 26
	TID          OID = 27 // where a row is: (block,offset)
	XID          OID = 28
	CID          OID = 29
	OidVector    OID = 30
	JSON         OID = 114
	PgNodeTree   OID = 194
	Float4       OID = 700
	Float8       OID = 701
	Unknown      OID = 705 // an untyped string literal
	BPChar       OID = 1042
	VarChar      OID = 1043
	Date         OID = 1082
	Time         OID = 1083
	Timestamp    OID = 1114
	TimestampTZ  OID = 1184
	Interval     OID = 1186
	TimeTZ       OID = 1266
	Numeric      OID = 1700
	RegProcedure OID = 2202
	RegOper      OID = 2203
	RegOperator  OID = 2204
	RegClass     OID = 2205
	RegType      OID = 2206
	RegNamespace OID = 4089
	RegRole      OID = 4096
	UUID         OID = 2950
	JSONB        OID = 3802
	JSONPath     OID = 4072
	Record       OID = 2249
	RecordArray  OID = 2287
	AnyArray     OID = 2277
	Void         OID = 2278
	AclItem      OID = 1033
	RefCursor    OID = 1790
	Trigger      OID = 2279 // only the result type of a function
)

// Type is a PostgreSQL type with its modifier. The zero modifier means none.
type Type struct {
	OID OID
	// Mod is PostgreSQL's typmod plus one, so that 0 means none: numeric(p,s), varchar(n), timestamp(p).
	Mod int32
	// enum is set for an enum and its array type. Only Element, Array and the With methods keep it: T(t.OID) does not.
	enum *Enum
	// shape has the fields of a record, or of the elements of an array of records. It is kept as enum is.
	shape *shape
}

// Same reports whether two types are equal, whichever versions of an enum they are bound to.
func (t Type) Same(other Type) bool {
	return t.OID == other.OID && t.Mod == other.Mod && t.SameFields(other)
}

// TypMod is the modifier as PostgreSQL puts it on the wire; -1: none.
func (t Type) TypMod() int32 { return t.Mod - 1 }

// WithTypMod returns t with PostgreSQL's typmod m (-1: none).
func (t Type) WithTypMod(m int32) Type { return Type{t.OID, m + 1, t.enum, t.shape} }

// WithoutMod is t without its modifier.
func (t Type) WithoutMod() Type { return t.WithTypMod(-1) }

// T is the type of oid without a modifier.
func T(oid OID) Type { return Type{OID: oid} }

// Column is one column of a schema.
type Column struct {
	Name    string
	Type    Type
	NotNull bool
	// Before is the text form of the column's value in the rows that were stored before it was added. nil means NULL.
	Before *string
	// Dropped columns have a place in the row, but none in a record.
	Dropped bool
	// Former are names that the column had before: a record may still use them.
	Former []string
}

// Schema is the shape of a relation's rows.
type Schema struct {
	Columns []Column
	// Key holds the indexes of the primary key's columns in key order; empty: no key.
	Key []int
}

// Index returns the index of the named column, -1 when there is none.
func (s *Schema) Index(name string) int {
	for i := range s.Columns {
		if s.Columns[i].Name == name {
			return i
		}
	}
	return -1
}
