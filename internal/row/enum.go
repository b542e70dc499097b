package row

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// Enums that users make. A value is held as a number (KindInt) that rises in the order of the labels, so that it compares,
// sorts, groups and is indexed as any number; only texts need the label. A label that comes between two others gets a number
// between theirs, and keeps it when it is renamed.
//
// What a type's OID means is the same for the whole process, as OIDs are drawn by chance: a Type is all that travels with a
// value, and codecs, circuits and the wire have no catalog at hand.

const (
	// firstEnum and endEnum bound the OIDs of enums (even) and of their array types (the next odd ones).
	firstEnum OID = 0x40000000
	endEnum   OID = 0x60000000
)

// enumDescriptor describes every enum.
var enumDescriptor Descriptor

func init() {
	send := func(dst []byte, t Type, v Value) []byte { return append(dst, labelOf(t.OID, v.n)...) }
	enumDescriptor = Descriptor{Kind: KindInt, JSON: JSONString, Traits: ArrowEquality | Analytical | TextKey, arrow: arrowAs(arrow.PrimitiveTypes.Int64),
		text: textCodec{
			func(f Format, t Type, s string) (Value, error) { return parseLabel(t.OID, s, f.Former) },
			func(_ Format, dst []byte, t Type, v Value) []byte { return send(dst, t, v) }},
		binary: binaryCodec{func(t Type, b []byte) (Value, error) { return parseLabel(t.OID, string(b), false) }, send}}
}

// EnumOID makes the OID of a new enum of 28 random bits.
func EnumOID(random uint32) OID { return firstEnum | OID(random&0x0fffffff)<<1 }

// Label is one value of an enum.
type Label struct {
	Number int64  `json:"number"`
	Name   string `json:"name"`
	// Former are names that it had: records in the log still have them.
	Former []string `json:"former,omitempty"`
}

// Enum is a defined enum; it is not changed.
type Enum struct {
	Schema string
	// Labels are in their order.
	Labels []Label
	info   TypeInfo
	array  TypeInfo
	number map[string]int64
	former map[string]int64
	name   map[int64]string
}

var enums struct {
	sync.Mutex
	all atomic.Pointer[map[OID]*Enum]
}

// DefineEnum says what an enum is from now on. Values that are there keep their numbers.
func DefineEnum(oid OID, schema, name string, labels []Label) {
	e := &Enum{Schema: schema, Labels: labels, number: map[string]int64{}, former: map[string]int64{}, name: map[int64]string{}}
	e.info = TypeInfo{OID: oid, Name: name, Len: 4, ByVal: true, Kind: 'e', Category: 'E', Delim: ',', Array: oid + 1,
		Input: "enum_in", Output: "enum_out", Receive: "enum_recv", Send: "enum_send", ModIn: "-", ModOut: "-", Align: 'i', Storage: 'p'}
	e.array = TypeInfo{OID: oid + 1, Name: clip("_"+name, 63), Len: -1, Kind: 'b', Category: 'A', Delim: ',', Elem: oid,
		Input: "array_in", Output: "array_out", Receive: "array_recv", Send: "array_send", ModIn: "-", ModOut: "-", Align: 'i', Storage: 'x'}
	for _, l := range labels {
		e.number[l.Name], e.name[l.Number] = l.Number, l.Name
		for _, f := range l.Former {
			e.former[f] = l.Number
		}
	}
	enums.Lock()
	defer enums.Unlock()
	next := map[OID]*Enum{}
	if all := enums.all.Load(); all != nil {
		next = maps.Clone(*all)
	}
	next[oid] = e
	enums.all.Store(&next)
}

// EnumOf gives the definition of an enum; nil: oid is none.
func EnumOf(oid OID) *Enum {
	if !IsEnum(oid) {
		return nil
	}
	if all := enums.all.Load(); all != nil {
		return (*all)[oid]
	}
	return nil
}

// IsEnum reports whether oid is an enum's.
func IsEnum(oid OID) bool { return oid >= firstEnum && oid < endEnum && oid&1 == 0 }

func isEnumArray(oid OID) bool { return oid >= firstEnum && oid < endEnum && oid&1 == 1 }

// enumInfo is Info for enums and their arrays.
func enumInfo(oid OID) (*TypeInfo, bool) {
	e := EnumOf(oid &^ 1)
	switch {
	case e == nil:
		return nil, false
	case isEnumArray(oid):
		return &e.array, true
	}
	return &e.info, true
}

// parseLabel reads a label. Records may have a name that the label had when they were written.
func parseLabel(oid OID, s string, former bool) (Value, error) {
	if e := EnumOf(oid); e != nil {
		if n, ok := e.number[s]; ok {
			return NewInt(n), nil
		}
		if n, ok := e.former[s]; ok && former {
			return NewInt(n), nil
		}
	}
	return Null, errs.SQL(codes.InvalidTextRepresentation, "invalid input value for enum %s: \"%s\"", T(oid), s)
}

// ParseStored reads a value that a definition keeps as text, such as a default. An enum's label may have been renamed since.
func ParseStored(t Type, text string) (Value, error) { return Format{Former: true}.ParseText(t, text) }

func labelOf(oid OID, n int64) string {
	if e := EnumOf(oid); e != nil {
		return e.name[n]
	}
	return ""
}

// EnumText is the label of an enum's value; ok is false for another value.
func EnumText(t Type, v Value) (label string, ok bool) {
	if v.kind != KindInt || v.a == 0 && !IsEnum(t.OID) {
		return "", false
	}
	return v.Text(t), true
}

// quoteType quotes a type's name where SQL needs it.
func quoteType(name string) string {
	for i := range len(name) {
		if c := name[i]; !(c == '_' || c >= 'a' && c <= 'z' || i > 0 && (isDigit(c) || c == '$')) {
			return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
		}
	}
	return name
}

const (
	// labelGap is between the numbers of labels that were declared one after the other: 14 bits of labels, 48 for those that
	// come between.
	labelGap  = 1 << 48
	mostLabel = 1 << 62
)

// NumberLabels gives the labels of a new enum their numbers.
func NumberLabels(names []string) []Label {
	gap := min(int64(labelGap), mostLabel/int64(len(names)+1))
	out := make([]Label, len(names))
	for i, n := range names {
		out[i] = Label{Number: int64(i+1) * gap, Name: n}
	}
	return out
}

// InsertLabel adds a label at an index. The place that it leaves towards the label it was put before, or after, is larger,
// for those to come. ok is false when no number is left there.
func InsertLabel(labels []Label, at int, name string, after bool) (out []Label, ok bool) {
	low, high := int64(0), int64(mostLabel)
	if at > 0 {
		low = labels[at-1].Number
	} else if len(labels) > 0 {
		low = labels[0].Number - 2*labelGap
	}
	if at < len(labels) {
		high = labels[at].Number
	} else {
		high = min(high, low+2*labelGap)
	}
	n := low + (high-low)/2
	if at > 0 && at < len(labels) {
		if n = low + (high-low)/4; after {
			n = high - (high-low)/4
		}
	}
	if n <= low || n >= high {
		return labels, false
	}
	return slices.Insert(slices.Clone(labels), at, Label{Number: n, Name: name}), true
}
