package row

import (
	"encoding/binary"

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

	register(Descriptor{OID: Record, Kind: KindRecord, JSON: JSONArray, arrow: arrowText,
		text: textCodec{noTextInput, Format.appendRecord}, binary: binaryCodec{noBinaryInput, sendRecord}})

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

func sendRecord(dst []byte, _ Type, v Value) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(v.List())))
	for _, x := range v.List() {
		t := x.Type()
		dst = appendFieldBinary(binary.BigEndian.AppendUint32(dst, uint32(t.OID)), t, x)
	}
	return dst
}

// Labelled returns v with what is needed to write it where no type is beside it, as a field of a record.
func Labelled(t Type, v Value) Value {
	switch {
	case v.kind == KindInt && IsEnum(t.OID):
		v.a, v.s = int32(t.OID), v.Text(t)
	case v.kind == KindExtended:
		v.n = int64(t.OID)
	case v.kind == KindList:
		e := t.Element()
		if !IsEnum(e.OID) && KindOf(e.OID) != KindExtended {
			break
		}
		list := make([]Value, len(v.List()))
		for i, x := range v.List() {
			if list[i] = Labelled(e, x); x.kind == KindList {
				list[i] = Labelled(t, x)
			}
		}
		return NewList(list)
	}
	return v
}

// widest has the widest type of each kind.
var widest = [...]OID{KindNull: Text, KindBool: Bool, KindInt: Int8, KindFloat: Float8, KindNumeric: Numeric, KindText: Text, KindBytes: Bytea,
	KindDate: Date, KindTime: Time, KindTimeTZ: TimeTZ, KindTimestamp: Timestamp, KindInterval: Interval, KindUUID: UUID, KindList: AnyArray,
	KindRecord: Record}

// Type is the type that v is written as when none is beside it: the one that Labelled gave it, or else the widest of its kind.
func (v Value) Type() Type {
	switch {
	case v.kind == KindExtended && SameLayout(OID(v.n), OID(v.a)):
		return T(OID(v.n))
	case v.kind == KindExtended, v.kind == KindInt && v.a != 0:
		return T(OID(v.a))
	}
	return T(widest[v.kind])
}
