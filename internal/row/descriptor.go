package row

import (
	"fmt"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
)

// Descriptor is everything that the system knows about one type. A type without one is not Supported: SQL cannot name it, and no
// input function accepts a value of it.
//
// To add a scalar type, write one file that registers a Descriptor of KindExtended, as network.go does. That kind provides the row and
// key codecs, comparison and hash. The type's functions and operators are a family in sql/expr.
type Descriptor struct {
	OID OID
	// Info is the type's row of pg_type. It is nil in the descriptors that all enums and all arrays share.
	Info *TypeInfo
	// Kind is how values are held. It determines the row codec, and the key codec, comparison and hash unless order overrides them.
	Kind   Kind
	JSON   JSONForm
	Traits Traits
	// Samples are edge values as the output function writes them, in ascending order. Tests send them through every codec and executor.
	Samples []string

	// sqlName is the name in format_type; "": typname. aliases are further names that the grammar accepts.
	sqlName string
	aliases []string

	text     textCodec
	binary   binaryCodec
	arrow    func(Type) arrow.DataType
	order    *order     // nil: that of Kind
	modifier *modifier  // nil: the type takes none
	extended *extension // set exactly for KindExtended
}

// textCodec is a type's input and output function. Neither sees NULL, and parse does not apply the modifier.
type textCodec struct {
	parse  func(f Format, t Type, s string) (Value, error)
	append func(f Format, dst []byte, t Type, v Value) []byte
}

// binaryCodec is a type's receive and send function. For a type of fixed length, parse is called only with that many bytes.
type binaryCodec struct {
	parse  func(t Type, b []byte) (Value, error)
	append func(dst []byte, t Type, v Value) []byte
}

// order replaces the byte order of a KindText. Comparison, key and hash all derive from sortKey, so they cannot disagree.
type order struct {
	// sortKey returns bytes whose order is that of the values.
	sortKey func(s string) string
	// delimited is set when no sort key is a prefix of another. Such a key is stored without escapes and cannot be read back.
	delimited bool
}

// modifier is how a type treats the numbers in brackets behind its name.
type modifier struct {
	parse func(oid OID, mods []int32) (Type, error)
	name  func(t Type) string
	apply func(t Type, v Value, explicitCast bool) (Value, error)
}

// extension describes the bytes of a KindExtended.
type extension struct {
	// layout is the OID under which rows store the bytes. Types that share a layout compare with each other.
	layout OID
	// valid reports whether stored bytes are a value.
	valid func(s string) bool
}

// JSONForm is how a value is written in a JSON record.
type JSONForm uint8

// The forms. NaN and the infinities are strings in all of them.
const (
	JSONString     JSONForm = iota + 1 // the text form, quoted
	JSONBool                           // true or false
	JSONNumber                         // the text form
	JSONWideNumber                     // a number that JavaScript may not hold: some protocols quote it
	JSONTimestamp                      // a string in ISO 8601
	JSONInline                         // the value is JSON
	JSONArray                          // the elements or fields
)

// Traits say what executors and connectors may assume of a type. Without any, they treat it correctly but slowly.
type Traits uint8

const (
	// ArrowEquality means that equal values have equal Arrow values, NaN and -0 aside, so circuits group by those.
	// It is part of a view's plan, like ArrowOrder: changing either for a released type discards checkpoints.
	ArrowEquality Traits = 1 << iota
	// ArrowOrder means that circuits may compute min and max on the Arrow values.
	ArrowOrder
	// Analytical means that DuckDB compares the Arrow values as PostgreSQL compares the type. It only passes other types through.
	Analytical
	// Portable means that a value has the same meaning on another server, so a subscription keeps the type.
	Portable
	// TextKey means that the Kafka key of a single such column is its text form, without JSON's quotes.
	TextKey
	// NamesObject means that the text form is the name of a catalog object: see Format.Objects.
	NamesObject

	// native are the traits of a type whose Arrow value is all there is to it.
	native = ArrowEquality | ArrowOrder | Analytical | Portable
)

// Has reports whether the type has a descriptor with the trait. Arrays have no traits.
func (t Type) Has(trait Traits) bool {
	d := Describe(t.OID)
	return d != nil && d.Traits&trait != 0
}

// builtinOIDs bounds the OIDs of pg_type.txt.
const builtinOIDs = 6200

var (
	// descriptors is indexed by OID, because codecs look a type up for each value.
	descriptors [builtinOIDs]*Descriptor
	typeAliases = map[string]OID{}
)

// Describe returns the descriptor of a type, or nil.
func Describe(oid OID) *Descriptor {
	switch {
	case oid < builtinOIDs:
		return descriptors[oid]
	case IsEnum(oid):
		return &enumDescriptor
	case isEnumArray(oid):
		return &arrayDescriptor
	}
	return nil
}

// DescribeValue returns the descriptor that writes v, which is not NULL, and the type to write it as. That is t, unless t does not say what
// v is, as for the elements of an anyarray.
func DescribeValue(t Type, v Value) (*Descriptor, Type) {
	if d := Describe(t.OID); d != nil && d.Kind == v.kind {
		return d, t
	}
	t = v.Type()
	return Describe(t.OID), t
}

// Descriptors lists the built-in types by OID, without their arrays.
func Descriptors() []*Descriptor {
	return slices.DeleteFunc(slices.Clone(descriptors[:]), func(d *Descriptor) bool { return d == nil || d == &arrayDescriptor })
}

// register adds a built-in type and its array type. It panics on an incomplete descriptor.
func register(d Descriptor) {
	d.Info = typeByOID[d.OID]
	if part := d.missing(); part != "" {
		panic(fmt.Sprintf("row: the descriptor of type %d lacks %s", d.OID, part))
	}
	if descriptors[d.OID] != nil {
		panic(fmt.Sprintf("row: type %d has two descriptors", d.OID))
	}
	descriptors[d.OID] = &d
	if IsArray(d.Info.Array) {
		descriptors[d.Info.Array] = &arrayDescriptor
	}
	for _, name := range append(d.aliases, d.sqlName) {
		if name != "" {
			typeAliases[name] = d.OID
		}
	}
}

// missing names a part that the descriptor lacks; "": none.
func (d *Descriptor) missing() string {
	switch {
	case d.Info == nil:
		return "a row of pg_type"
	case d.Kind == KindNull && d.OID != Void:
		return "a kind"
	case d.text.parse == nil || d.text.append == nil:
		return "a text codec"
	case d.binary.parse == nil || d.binary.append == nil:
		return "a binary codec"
	case d.arrow == nil:
		return "an Arrow type"
	case d.JSON == 0:
		return "a JSON form"
	case d.modifier == nil && d.Info.ModIn != "-":
		return "a modifier"
	case (d.Kind == KindExtended) != (d.extended != nil):
		return "a layout"
	case len(d.Samples) < 2 && d.Info.Kind != 'p':
		return "samples"
	}
	return ""
}

// Supported reports whether a column, parameter or expression may have the type.
func Supported(oid OID) bool { return Describe(oid) != nil }

// KindOf reports how values of oid are held; KindNull for void and for a type without a descriptor.
func KindOf(oid OID) Kind {
	if d := Describe(oid); d != nil {
		return d.Kind
	}
	return KindNull
}

// SameLayout reports whether two types are of KindExtended and have the same values, keys and order.
func SameLayout(a, b OID) bool {
	x, y := Describe(a), Describe(b)
	return x != nil && y != nil && x.extended != nil && y.extended != nil && x.extended.layout == y.extended.layout
}

// plainText makes the codec of a type whose text form depends on no setting.
func plainText(parse func(s string) (Value, error), write func(dst []byte, v Value) []byte) textCodec {
	return textCodec{
		func(_ Format, _ Type, s string) (Value, error) { return parse(s) },
		func(_ Format, dst []byte, _ Type, v Value) []byte { return write(dst, v) },
	}
}

// rawBinary makes the codec of a type whose binary form is the bytes of its Value.
func rawBinary(kind Kind) binaryCodec {
	return binaryCodec{func(_ Type, b []byte) (Value, error) { return Value{kind: kind, s: string(b)}, nil }, appendRaw}
}

func appendRaw(dst []byte, _ Type, v Value) []byte { return append(dst, v.s...) }

// arrowAs is the Arrow type of a type whose modifier does not change it.
func arrowAs(dt arrow.DataType) func(Type) arrow.DataType {
	return func(Type) arrow.DataType { return dt }
}

// arrowText stores the text form.
func arrowText(Type) arrow.DataType { return arrow.BinaryTypes.String }
