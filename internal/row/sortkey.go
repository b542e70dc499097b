package row

import "slices"

// SortEncoding is a version of the encoding of sort keys. Unlike the keys of AppendKey, sort keys have the order of CompareTyped for arrays
// of several dimensions too. Other values have the same bytes in both. A sort key cannot be decoded.
type SortEncoding uint8

const (
	// CurrentSort has the order of CompareTyped for all values.
	CurrentSort SortEncoding = iota
	// ReleasedSort encodes records as AppendKey does, so it compares the arrays in them row by row. The checkpoints of older views have
	// such keys.
	ReleasedSort
)

// The key of an array of several dimensions is that of the flattened array, a separator, and the dimensions. The separator makes it sort
// between the flattened array and every array that has a further element.
var (
	// ascendingSeparator relies on the byte after a key, which is never 0xff.
	ascendingSeparator = []byte{keyEnd, 0xff}
	// descendingSeparator is the start of an element that is less than all others. No element begins with that many zeros.
	descendingSeparator = append([]byte{keyValue}, make([]byte, 32)...)
)

// AppendOrderKey encodes a value of ORDER BY. The key begins with a byte that places NULL: 0 for NULLS FIRST, 1 for a value, and 2 for
// NULLS LAST. The keys of several values can be concatenated.
func (e SortEncoding) AppendOrderKey(dst []byte, t Type, v Value, desc, nullsFirst bool) []byte {
	switch {
	case !v.IsNull():
		return e.AppendSortKey(append(dst, 1), t, v, desc)
	case nullsFirst:
		return append(dst, 0)
	}
	return append(dst, 2)
}

// AppendSortKey appends the sort key of a value. What follows the key must not begin with 0xff.
func (e SortEncoding) AppendSortKey(dst []byte, t Type, v Value, desc bool) []byte {
	if !desc {
		return e.appendValue(dst, t, v, ascendingSeparator)
	}
	from := len(dst)
	dst = e.appendValue(dst, t, v, descendingSeparator)
	complement(dst[from:])
	return dst
}

// appendValue appends the ascending key of a value. separator is used if the value itself is an array of several dimensions.
func (e SortEncoding) appendValue(dst []byte, t Type, v Value, separator []byte) []byte {
	switch {
	case v.kind == KindRecord && e == CurrentSort:
		dst = append(dst, keyValue)
		for i, f := range FieldsOf(t, v) {
			dst = e.appendValue(dst, f.Type, v.List()[i], ascendingSeparator)
		}
		return append(dst, keyEnd)
	case v.kind != KindList:
		return appendKey(dst, t, v)
	case !nested(v.List()):
		return e.appendFlatArray(dst, t, v)
	}
	elements, dimensions := flatten(nil, v.List(), 1)
	dst = e.appendFlatArray(dst, t, NewList(elements))
	dst = append(dst[:len(dst)-1], separator...)
	dst = appendKey(dst, T(Int4), NewInt(int64(dimensions)))
	for ; len(v.List()) > 0 && v.kind == KindList; v = v.List()[0] {
		dst = appendKey(dst, T(Int4), NewInt(int64(len(v.List()))))
	}
	return dst
}

// appendFlatArray appends the ascending key of an array of one dimension, whose last byte is keyEnd.
func (e SortEncoding) appendFlatArray(dst []byte, t Type, array Value) []byte {
	isRecord := func(v Value) bool { return v.kind == KindRecord }
	if !slices.ContainsFunc(array.List(), isRecord) {
		return appendKey(dst, t, array)
	}
	dst = append(dst, keyValue)
	for _, v := range array.List() {
		dst = e.appendValue(dst, t.Element(), v, ascendingSeparator)
	}
	return append(dst, keyEnd)
}
