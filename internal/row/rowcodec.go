package row

import (
	"encoding/binary"
	"math"

	"github.com/miracledb/miracledb/internal/errs"
)

// rowVersion is the first byte of an encoded row.
const rowVersion = 1

// EncodeRow appends r in the compact form that the heap keeps: version, number of columns, then one self-delimiting value
// a column (docs/internals/format/row.md). It needs no schema to be read and keeps every value exactly.
func EncodeRow(dst []byte, r Row) []byte {
	dst = binary.AppendUvarint(append(dst, rowVersion), uint64(len(r)))
	for i := range r {
		switch v := &r[i]; v.kind { // the commonest kinds are read in place, as in plainValues
		case KindInt, KindDate, KindTime, KindTimestamp:
			dst = binary.AppendVarint(append(dst, byte(v.kind)), v.n)
		case KindText:
			dst = appendBytes(append(dst, byte(v.kind)), v.s)
		case KindFloat:
			dst = binary.LittleEndian.AppendUint64(append(dst, byte(v.kind)), uint64(v.n))
		default:
			dst = appendValue(dst, *v)
		}
	}
	return dst
}

// appendValue writes a byte with the kind in its low four bits, and then the payload. Bit 4 is the value of a bool, marks a numeric that is
// stored as text, or marks a record that carries the id of its fields.
func appendValue(dst []byte, v Value) []byte {
	switch v.kind {
	case KindNull:
		return append(dst, byte(KindNull))
	case KindBool:
		return append(dst, byte(KindBool)|byte(v.n)<<4)
	case KindInt, KindDate, KindTime, KindTimestamp:
		return binary.AppendVarint(append(dst, byte(v.kind)), v.n)
	case KindFloat:
		return binary.LittleEndian.AppendUint64(append(dst, byte(v.kind)), uint64(v.n))
	case KindTimeTZ:
		return binary.AppendVarint(binary.AppendVarint(append(dst, byte(v.kind)), v.n), int64(v.a))
	case KindNumeric:
		if v.s == "" {
			return binary.AppendVarint(binary.AppendUvarint(append(dst, byte(v.kind)), uint64(v.a)), v.n)
		}
		dst = binary.AppendUvarint(append(dst, byte(v.kind)|1<<4), uint64(v.a))
		return appendBytes(dst, v.s)
	case KindInterval, KindUUID:
		return append(append(dst, byte(v.kind)), v.s...)
	case KindList, KindRecord:
		dst = append(dst, byte(v.kind))
		if v.n != 0 { // only in temporary files: no column may have an Open type
			dst[len(dst)-1] |= 1 << 4
			dst = binary.AppendVarint(dst, v.n)
		}
		dst = binary.AppendUvarint(dst, uint64(len(v.List())))
		for _, x := range v.List() {
			dst = appendValue(dst, x)
		}
		return dst
	case KindExtended:
		return appendBytes(binary.AppendUvarint(append(dst, byte(v.kind)), uint64(v.a)), v.s)
	}
	return appendBytes(append(dst, byte(v.kind)), v.s)
}

func appendBytes(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

// DecodeRow reads the columns whose indexes want lists, in rising order, into the same indexes of into, which is grown to
// hold the last of them; nil wants all. It gives into and the number of columns that b has: columns from there on were
// added later and are left NULL for the caller to fill. The values do not refer to b. Damaged bytes: Corrupt.
func DecodeRow(b []byte, into Row, want []int) (Row, int, error) {
	return decodeRow(rowReader{b: b}, into, want)
}

// DecodeBorrowed is DecodeRow of all columns whose values refer to b, which must not change while they are in use.
func DecodeBorrowed(b []byte, into Row) (Row, error) {
	r, _, err := decodeRow(rowReader{b: b, borrow: true}, into, nil)
	return r, err
}

func decodeRow(r rowReader, into Row, want []int) (Row, int, error) {
	b := r.b
	if len(b) == 0 || b[0] != rowVersion {
		return nil, 0, errs.New(errs.Corrupt, "row has no known version")
	}
	r.i = 1
	n := r.count()
	width := n
	if want != nil {
		width = 0
		if len(want) > 0 {
			width = want[len(want)-1] + 1
		}
	}
	if r.err != nil {
		return nil, 0, r.err
	}
	if cap(into) < width {
		into = make(Row, width)
	}
	into = into[:width]
	if want == nil {
		r.valuesInto(into)
	}
	for c, w := 0, 0; c < n && w < len(want) && r.err == nil; c++ {
		if want[w] != c {
			r.skip(0)
			continue
		}
		r.valuesInto(into[c : c+1])
		w++
	}
	for c := n; c < width; c++ {
		into[c] = Null
	}
	if want == nil && r.err == nil && r.i != len(b) {
		r.fail()
	}
	if r.err != nil {
		return nil, 0, r.err
	}
	return into, n, nil
}

type rowReader struct {
	b      []byte
	i      int
	err    error
	borrow bool // texts refer to b
}

func (r *rowReader) text(n int) string {
	b := r.take(n)
	if r.borrow {
		return borrow(b)
	}
	return string(b)
}

func (r *rowReader) fail() {
	if r.err == nil {
		r.err = errs.New(errs.Corrupt, "row is damaged at byte %d", r.i)
	}
	r.i = len(r.b)
}

func (r *rowReader) uvarint() uint64 {
	u, n := binary.Uvarint(r.b[r.i:])
	if n <= 0 {
		r.fail()
		return 0
	}
	r.i += n
	return u
}

func (r *rowReader) varint() int64 {
	u := r.uvarint()
	return int64(u>>1) ^ -int64(u&1)
}

// count reads a number of values: each takes at least a byte, so what is left bounds it before memory is taken.
func (r *rowReader) count() int {
	u := r.uvarint()
	if u > uint64(len(r.b)-r.i) {
		r.fail()
		return 0
	}
	return int(u)
}

func (r *rowReader) take(n int) []byte {
	if len(r.b)-r.i < n {
		r.fail()
		return nil
	}
	r.i += n
	return r.b[r.i-n : r.i]
}

// MaxNesting bounds the levels of records in a type. The quotes in a record's text double with each.
const MaxNesting = 16

// maxListDepth bounds lists in records in lists.
const maxListDepth = (MaxNesting + 1) * (maxArrayDims + 1)

// valuesInto reads as many columns as into has.
func (r *rowReader) valuesInto(into []Value) {
	for len(into) > 0 && r.err == nil {
		into = into[r.plainValues(into):]
		if len(into) > 0 {
			into[0] = r.value(0)
			into = into[1:]
		}
	}
}

// plainValues reads columns for as long as they are intact and of the commonest kinds, and returns their number. It writes them in
// place: to copy a Value costs as much as to decode it.
func (r *rowReader) plainValues(into []Value) int {
	b, i := r.b, r.i
	for c := range into {
		r.i = i
		if i+1 >= len(b) {
			return c
		}
		kind := Kind(b[i])
		var scale int32
		var number uint64
		var text string
		switch kind {
		case KindNull:
			i++
		case KindNumeric:
			if b[i+1] >= 0x80 {
				return c
			}
			i++
			scale = int32(b[i])
			fallthrough
		case KindInt, KindDate, KindTime, KindTimestamp:
			number, i = shortUvarint(b, i+1)
			number = number>>1 ^ -(number & 1)
		case KindFloat:
			if len(b)-i <= 8 {
				return c
			}
			number, i = binary.LittleEndian.Uint64(b[i+1:]), i+9
		case KindText:
			length, start := shortUvarint(b, i+1)
			if start < 0 || length > uint64(len(b)-start) {
				return c
			}
			i = start + int(length)
			if r.borrow {
				text = borrow(b[start:i])
			} else {
				text = string(b[start:i])
			}
		default:
			return c
		}
		if i < 0 {
			return c
		}
		v := &into[c]
		v.kind, v.a, v.n, v.s, v.list = kind, scale, int64(number), text, nil
	}
	r.i = i
	return len(into)
}

// shortUvarint reads a number of up to 63 bits at b[i]. end is -1 for anything else.
func shortUvarint(b []byte, i int) (u uint64, end int) {
	for shift := 0; shift < 63 && i < len(b); shift += 7 {
		c := b[i]
		i++
		u |= uint64(c&0x7f) << (shift & 63)
		if c < 0x80 {
			return u, i
		}
	}
	return 0, -1
}

func (r *rowReader) value(depth int) Value {
	head := r.take(1)
	if head == nil {
		return Null
	}
	kind, more := Kind(head[0]&15), head[0]>>4
	switch kind {
	case KindNull:
		return Null
	case KindBool:
		return NewBool(more != 0)
	case KindInt, KindDate, KindTime, KindTimestamp:
		return Value{kind: kind, n: r.varint()}
	case KindFloat:
		if b := r.take(8); b != nil {
			return Value{kind: kind, n: int64(binary.LittleEndian.Uint64(b))}
		}
	case KindTimeTZ:
		n := r.varint()
		return Value{kind: kind, n: n, a: int32(r.varint())}
	case KindNumeric:
		return r.numeric(more != 0)
	case KindInterval, KindUUID:
		return Value{kind: kind, s: r.text(16)}
	case KindText, KindBytes:
		return Value{kind: kind, s: r.text(r.count())}
	case KindList, KindRecord:
		var fields int64
		if kind == KindRecord && more != 0 {
			fields = r.varint()
		}
		n := r.count()
		if depth >= maxListDepth {
			r.fail()
			return Null
		}
		var list []Value
		for ; n > 0 && r.err == nil; n-- {
			list = append(list, r.value(depth+1))
		}
		return Value{kind: kind, n: fields, list: &list}
	case KindExtended:
		layout := OID(min(r.uvarint(), math.MaxUint32))
		if v, ok := storedExtended(layout, r.text(r.count())); ok && more == 0 {
			return v
		}
	}
	r.fail()
	return Null
}

// storedExtended makes a value of bytes from a row or key. ok is false when the layout is unknown or the bytes are not valid in it.
func storedExtended(layout OID, s string) (v Value, ok bool) {
	if d := Describe(layout); d == nil || d.extended == nil || d.extended.layout != layout || !d.extended.valid(s) {
		return Null, false
	}
	return Value{kind: KindExtended, a: int32(layout), s: s}, true
}

func (r *rowReader) numeric(big bool) Value {
	a := r.uvarint()
	if a > math.MaxInt16 {
		r.fail()
		return Null
	}
	if !big {
		return Value{kind: KindNumeric, n: r.varint(), a: int32(a)}
	}
	s := string(r.take(r.count()))
	v, err := NumericFromString(s)
	if err != nil || v.s != s || v.a != int32(a) { // only the canonical text may be held
		r.fail()
		return Null
	}
	return v
}

func (r *rowReader) skip(depth int) {
	head := r.take(1)
	if head == nil {
		return
	}
	switch kind := Kind(head[0] & 15); kind {
	case KindNull, KindBool:
	case KindInt, KindDate, KindTime, KindTimestamp:
		r.uvarint()
	case KindFloat:
		r.take(8)
	case KindTimeTZ:
		r.uvarint()
		r.uvarint()
	case KindNumeric:
		r.uvarint()
		if head[0]>>4 != 0 {
			r.take(r.count())
		} else {
			r.uvarint()
		}
	case KindInterval, KindUUID:
		r.take(16)
	case KindText, KindBytes:
		r.take(r.count())
	case KindExtended:
		r.uvarint()
		r.take(r.count())
	case KindList, KindRecord:
		if kind == KindRecord && head[0]>>4 != 0 {
			r.uvarint()
		}
		n := r.count()
		if depth >= maxListDepth {
			r.fail()
		}
		for ; n > 0 && r.err == nil; n-- {
			r.skip(depth + 1)
		}
	}
}
