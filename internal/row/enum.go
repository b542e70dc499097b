package row

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// An enum's value is a number (KindInt) that rises in the order of the labels, so it compares, sorts, groups and is indexed as any
// number. Only the text forms need the label. They find it in the Type, which a catalog snapshot binds to its version of the enum.

const (
	// firstEnum and endEnum bound the OIDs of enums (even) and of their array types (the next odd ones).
	firstEnum OID = 0x40000000
	endEnum   OID = 0x60000000
)

// unsafeNewEnumValue is PostgreSQL's unsafe_new_enum_value_usage.
const unsafeNewEnumValue codes.Code = "55P04"

// enumDescriptor describes every enum.
var enumDescriptor Descriptor

func init() {
	enumDescriptor = Descriptor{Kind: KindInt, JSON: JSONString, Traits: ArrowEquality | Analytical | TextKey, arrow: arrowAs(arrow.PrimitiveTypes.Int64),
		text: textCodec{parseLabel, appendLabel},
		binary: binaryCodec{
			func(t Type, b []byte) (Value, error) { return parseLabel(Format{}, t, string(b)) },
			func(dst []byte, t Type, v Value) []byte { return appendLabel(Format{}, dst, t, v) }}}
}

// EnumOID makes the OID of a new enum of 28 random bits.
func EnumOID(random uint32) OID { return firstEnum | OID(random&0x0fffffff)<<1 }

// IsEnum reports whether oid is an enum's.
func IsEnum(oid OID) bool { return oid >= firstEnum && oid < endEnum && oid&1 == 0 }

func isEnumArray(oid OID) bool { return oid >= firstEnum && oid < endEnum && oid&1 == 1 }

// EnumOID is the OID of the enum that t is, or is an array of; 0: there is none.
func (t Type) EnumOID() OID {
	if IsEnum(t.OID &^ 1) {
		return t.OID &^ 1
	}
	return 0
}

// Enum is the version of the enum that t, or the type of its elements, is bound to; nil: none.
func (t Type) Enum() *Enum { return t.enum }

// Enum is one version of an enum. It is immutable once NewEnum has returned it.
type Enum struct {
	OID     OID
	Version uint64
	Name    string
	// StoredName is the name in the plans of circuits, which a rename does not change.
	StoredName string
	// Labels are in their order.
	Labels []Label
	// Committed is shared by the versions of the enum in one catalog, and points to the newest committed one. A cursor, circuit or
	// subscriber can meet a value whose label was added after its types were bound, and finds the label there.
	Committed *atomic.Pointer[Enum]

	byNumber                   map[int64]*Label
	byName, byStored, byFormer map[string]*Label
}

// NewEnum indexes the labels of a version.
func NewEnum(e Enum) *Enum {
	n := len(e.Labels)
	e.byNumber, e.byName, e.byStored, e.byFormer = make(map[int64]*Label, n), make(map[string]*Label, n), make(map[string]*Label, n), map[string]*Label{}
	for i := range e.Labels {
		l := &e.Labels[i]
		e.byNumber[l.Number], e.byName[l.Name], e.byStored[l.stored()] = l, l, l
		for _, name := range l.Former {
			e.byFormer[name] = l
		}
	}
	if e.Committed == nil {
		e.Committed = new(atomic.Pointer[Enum])
	}
	return &e
}

// Type is the enum as a type.
func (e *Enum) Type() Type { return Type{OID: e.OID, enum: e} }

// Newest is the newest committed version, or e if that is not newer.
func (e *Enum) Newest() *Enum {
	if c := e.Committed.Load(); c != nil && c.Version >= e.Version {
		return c
	}
	return e
}

// Renames reports whether e is newer than another version, and has another name for one of its labels.
func (e *Enum) Renames(older *Enum) bool {
	return e.Version > older.Version && slices.ContainsFunc(older.Labels, func(was Label) bool {
		is := e.byNumber[was.Number]
		return is == nil || is.Name != was.Name
	})
}

// enumInfo is the row of pg_type of an enum or its array type.
func enumInfo(oid OID, name string) *TypeInfo {
	if isEnumArray(oid) {
		return &TypeInfo{OID: oid, Name: Clip("_"+name, 63), Len: -1, Kind: 'b', Category: 'A', Delim: ',', Elem: oid - 1,
			Input: "array_in", Output: "array_out", Receive: "array_recv", Send: "array_send", ModIn: "-", ModOut: "-", Align: 'i', Storage: 'x'}
	}
	return &TypeInfo{OID: oid, Name: name, Len: 4, ByVal: true, Kind: 'e', Category: 'E', Delim: ',', Array: oid + 1,
		Input: "enum_in", Output: "enum_out", Receive: "enum_recv", Send: "enum_send", ModIn: "-", ModOut: "-", Align: 'i', Storage: 'p'}
}

// find returns the label that a text means in this version, or nil.
func (e *Enum) find(f Format, s string) *Label {
	if l := e.byStored[s]; f.stored && l != nil {
		return l
	}
	if l := e.byName[s]; l != nil || !f.Former {
		return l
	}
	return e.byFormer[s]
}

// CheckCommitted fails for a label that the open transaction has added to an enum from before it. Errors: 55P04.
func (e *Enum) CheckCommitted(number int64) error {
	l, committed := e.byNumber[number], e.Committed.Load()
	if l == nil || committed == nil || committed.byNumber[number] != nil {
		return nil
	}
	return errs.SQL(unsafeNewEnumValue, "unsafe use of new value \"%s\" of enum type %s", l.Name, e.Type()).
		WithHint("Commit the transaction that adds the label before you use it.")
}

func parseLabel(f Format, t Type, s string) (Value, error) {
	e := t.enum
	if e == nil {
		return Null, errs.SQL(codes.UndefinedObject, "type with OID %d does not exist", t.OID)
	}
	// A label that was committed after e was bound is accepted. A label that is not committed yet is refused, except in records and stored
	// texts (f.Former).
	l, committed := e.find(f, s), e.Committed.Load()
	switch {
	case committed == nil:
	case l == nil:
		if added := committed.find(f, s); added != nil && (f.stored || e.byNumber[added.Number] == nil) {
			l = added
		}
	case !f.Former:
		if err := e.CheckCommitted(l.Number); err != nil {
			return Null, err
		}
	}
	if l == nil {
		return Null, errs.SQL(codes.InvalidTextRepresentation, "invalid input value for enum %s: \"%s\"", t, s)
	}
	return NewInt(l.Number), nil
}

// appendLabel appends nothing for a number without a label, which earlier releases could commit after ROLLBACK TO.
func appendLabel(f Format, dst []byte, t Type, v Value) []byte {
	if t.enum == nil {
		panic(fmt.Sprintf("row: enum %d is not bound to a catalog", t.OID))
	}
	l := t.enum.byNumber[v.n]
	if l == nil {
		l = t.enum.Newest().byNumber[v.n]
	}
	switch {
	case l == nil:
		return dst
	case f.stored:
		return append(dst, l.stored()...)
	}
	return append(dst, l.Name...)
}

// storedFormat is the text form that does not change when a label is renamed.
var storedFormat = Format{Former: true, Released: true, stored: true}

// StoredText is a value as definitions, Arrow columns and the plans of circuits keep it in text.
func (v Value) StoredText(t Type) string { return string(storedFormat.AppendText(nil, t, v)) }

// ParseStored is the inverse of StoredText.
func ParseStored(t Type, text string) (Value, error) { return storedFormat.ParseText(t, text) }

// StoredName is String with the name that an enum had before it was renamed.
func (t Type) StoredName() string {
	if t.OID == RecordArray {
		return "_record"
	}
	if t.OID == Record {
		return "record"
	}
	if t.enum != nil {
		t.enum = &Enum{Name: t.enum.StoredName}
	}
	return t.String()
}

// EnumText is the label of an enum's value; ok is false for another value.
func EnumText(t Type, v Value) (label string, ok bool) {
	if v.kind != KindInt || !IsEnum(t.OID) {
		return "", false
	}
	return v.Text(t), true
}

// quoteType quotes a type's name where SQL needs it.
func quoteType(name string) string {
	for i := range len(name) {
		c := name[i]
		mayBegin := c == '_' || c >= 'a' && c <= 'z'
		mayContinue := i > 0 && (isDigit(c) || c == '$')
		if !mayBegin && !mayContinue {
			return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
		}
	}
	return name
}
