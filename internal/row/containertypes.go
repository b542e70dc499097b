package row

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// maxArrayDims is PostgreSQL's MAXDIM.
const maxArrayDims = 6

// arrayDescriptor describes the arrays of every type.
var arrayDescriptor Descriptor

func init() {
	arrayDescriptor = Descriptor{Kind: KindList, JSON: JSONArray, arrow: arrowText,
		text:   textCodec{func(f Format, t Type, s string) (Value, error) { return f.parseArray(t.WithoutMod(), s) }, Format.appendList},
		binary: binaryCodec{parseListBinary, appendListBinary}}

	d := arrayDescriptor
	d.OID, d.text.parse = AnyArray, noTextInput
	register(d)

	for _, oid := range []OID{Int2Vector, OidVector} {
		d.OID, d.text, d.Samples = oid, textCodec{Format.parseVector, Format.appendVector}, []string{"", "1", "1 2"}
		register(d)
	}

	// Functions of type void return an empty text.
	register(Descriptor{OID: Void, JSON: JSONString, arrow: arrowText,
		text:   textCodec{noTextInput, func(_ Format, dst []byte, _ Type, _ Value) []byte { return dst }},
		binary: binaryCodec{noBinaryInput, appendRaw}})
}

func noTextInput(_ Format, t Type, _ string) (Value, error) {
	return Null, errs.SQL(codes.FeatureNotSupported, "cannot accept a value of type %s", t)
}

func noBinaryInput(t Type, _ []byte) (Value, error) {
	return Null, errs.SQL(codes.FeatureNotSupported, "no binary input function available for type %s", t)
}

// widest has the widest type of each kind.
var widest = [...]OID{KindNull: Text, KindBool: Bool, KindInt: Int8, KindFloat: Float8, KindNumeric: Numeric, KindText: Text, KindBytes: Bytea,
	KindDate: Date, KindTime: Time, KindTimeTZ: TimeTZ, KindTimestamp: Timestamp, KindInterval: Interval, KindUUID: UUID, KindList: AnyArray,
	KindRecord: Record}

// Type is the type that v is written as when none is beside it: the widest of its kind.
func (v Value) Type() Type {
	if v.kind == KindExtended {
		return T(OID(v.a))
	}
	return T(widest[v.kind])
}
