package rows

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// decodablePrefix returns the leading columns of key whose values can be recovered exactly from the encoded key. The encoding loses the scale of
// a numeric, for example.
func decodablePrefix(rel *catalog.Relation, key []int) []int {
	for i, place := range key {
		if place < 0 { // A negative number stands for an indexed expression.
			return key[:i]
		}
		switch rel.Columns[place].Type.OID {
		case row.Bool, row.Int2, row.Int4, row.Int8, row.Date, row.Timestamp, row.TimestampTZ, row.UUID, row.Text, row.VarChar:
		default:
			return key[:i]
		}
	}
	return key
}

// Covers reports whether the wanted columns of a row can be decoded from an index entry and its primary key alone, as in an index-only
// scan. A nil want stands for all columns, and is never covered.
func Covers(rel *catalog.Relation, x *catalog.Index, want []int) bool {
	if want == nil || !rel.Keyed() {
		return false
	}
	entry, key := decodablePrefix(rel, x.Columns), decodablePrefix(rel, rel.Key)
	return !slices.ContainsFunc(want, func(column int) bool { return !slices.Contains(entry, column) && !slices.Contains(key, column) })
}

// DecodeCovered builds a row from an index entry and its primary key, which must cover the wanted columns. The other columns may be NULL.
func DecodeCovered(rel *catalog.Relation, x *catalog.Index, entry, key []byte, want []int) (r row.Row, err error) {
	r = make(row.Row, len(rel.Columns))
	for i, places := range [][]int{x.Columns, rel.Key} {
		rest := [][]byte{entry, key}[i]
		for _, place := range decodablePrefix(rel, places) {
			if len(want) == 0 || err != nil {
				return r, err
			}
			r[place], rest, err = row.DecodeKey(rest, rel.Columns[place].Type, false)
		}
	}
	return r, err
}
