package row

import (
	"encoding/binary"
)

// A composite type is a record with a name. Its Type has the OID Record, so executors and codecs treat all records alike. Only clients and
// the system catalogs see its own OID.

// compositeName identifies a composite type. Name is for messages, and may be from before a rename.
type compositeName struct {
	OID  OID
	Name string
}

// firstComposite is the least OID of a composite type. Such OIDs are even, and the next odd OID is that of the array type.
const firstComposite OID = 0x64000000

// CompositeOID returns the OID of the row type of an entry of pg_class.
func CompositeOID(class uint32) OID { return firstComposite + 2*OID(class) }

// CompositeClass is the inverse of CompositeOID, also for the array type. It returns 0 for any other type.
func CompositeClass(oid OID) uint32 { return uint32(max(oid, firstComposite)-firstComposite) / 2 }

// CompositeOf returns a composite type.
func CompositeOf(oid OID, name string, fields []Field) Type {
	return Type{OID: Record, shape: intern(fields, true, compositeName{oid, name})}
}

// Composite returns the OID of the composite type that t is, or is an array of; 0: there is none.
func (t Type) Composite() OID {
	if t.shape == nil {
		return 0
	}
	return t.shape.composite.OID
}

// CatalogOID is the OID by which clients and the system catalogs know the type.
func (t Type) CatalogOID() OID {
	switch oid := t.Composite(); {
	case oid == 0:
		return t.OID
	case t.OID == RecordArray:
		return oid + 1
	default:
		return oid
	}
}

// compositeInfo is the row of pg_type of a composite type or its array type.
func compositeInfo(t Type) *TypeInfo {
	info, name := *typeByOID[t.OID], t.shape.composite
	info.OID = t.CatalogOID()
	if t.OID == RecordArray {
		info.Name, info.Kind, info.Category, info.Elem = Clip("_"+name.Name, 63), 'b', 'A', name.OID
	} else {
		info.Name, info.Kind, info.Category, info.Array = name.Name, 'c', 'C', name.OID+1
	}
	return &info
}

// OwnType returns the type of a record that may name its own fields.
func OwnType(t Type, v Value) Type {
	if t.shape != nil || v.kind != KindRecord {
		return t
	}
	return RecordOf(FieldsOf(t, v))
}

func receiveRecord(t Type, b []byte) (Value, error) {
	fields, _ := t.Fields()
	if !t.OfRelation() {
		return noBinaryInput(t, b)
	}
	if len(b) < 4 || int(binary.BigEndian.Uint32(b)) != len(fields) {
		return Null, badBinary(t)
	}
	r, values := listReader{b: b[4:], t: t, growth: StatementGrowth(len(b))}, make([]Value, len(fields))
	for i, f := range fields {
		if len(r.b) < 4 || OID(binary.BigEndian.Uint32(r.b)) != f.Type.CatalogOID() {
			return Null, badBinary(t)
		}
		r.b, r.e = r.b[4:], f.Type.WithoutMod()
		if values[i] = r.element(); r.err == nil && f.Type.Mod != 0 && !values[i].IsNull() {
			values[i], r.err = ApplyTypmod(f.Type, values[i], false)
		}
		if r.err != nil {
			return Null, r.err
		}
	}
	if len(r.b) > 0 {
		return Null, badBinary(t)
	}
	return NewRecord(values), nil
}
