package rows

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// Key appends a row's key in the heap: its primary key in an encoding that keeps the order.
func Key(dst []byte, rel *catalog.Relation, r row.Row) []byte {
	return AppendOrderedKey(dst, rel, rel.Key, r)
}

// KeyOf appends the key that has these values in the primary key's columns. Fewer values give a prefix of the key.
func KeyOf(dst []byte, rel *catalog.Relation, values []row.Value) []byte {
	for i, v := range values {
		dst = row.AppendKey(dst, rel.Columns[rel.Key[i]].Type, v, false)
	}
	return dst
}

// AppendOrderedKey appends some of a row's columns in an encoding that compares as they do, NULLs last.
func AppendOrderedKey(dst []byte, rel *catalog.Relation, columns []int, r row.Row) []byte {
	if dst == nil && len(columns) > 0 {
		dst = make([]byte, 0, 9*len(columns)) // enough for integers
	}
	for _, i := range columns {
		if i < 0 { // A negative number stands for an indexed expression.
			dst = row.AppendKey(dst, rel.TypeOf(i), rel.Value(i, r), false)
			continue
		}
		dst = row.AppendKey(dst, rel.Columns[i].Type, r[i], false)
	}
	return dst
}

// Entry returns a row's entry in an index, without the primary key that ends a non-unique entry. ok is false if an indexed column is NULL,
// or if a partial index excludes the row (entry is then nil). Such rows never conflict in a unique index. With NULLS NOT DISTINCT, NULL
// counts as an ordinary value.
func Entry(rel *catalog.Relation, x *catalog.Index, r row.Row) (entry []byte, ok bool) {
	if !rel.In(x, r) {
		return nil, false
	}
	null := !x.NullsEqual && slices.ContainsFunc(x.Columns, func(i int) bool { return rel.Value(i, r).IsNull() })
	return AppendOrderedKey(nil, rel, x.Columns, r), !null
}

// Entries returns all entries of the row at key in an index of any kind, as the heap stores them, distinct and in ascending order. An entry
// of an ordered index ends with the key, unless it is in a table's unique index and can conflict there (see Entry).
func Entries(rel *catalog.Relation, x *catalog.Index, r row.Row, key []byte) [][]byte {
	if x.Inverted {
		return invertedEntries(rel, x, r, key)
	}
	entry, ok := Entry(rel, x, r)
	if entry == nil {
		return nil
	}
	if !x.Unique || !ok || rel.Kind == catalog.MaterializedView {
		entry = append(entry, key...)
	}
	return [][]byte{entry}
}

// Pair is an entry of an index and the key of its row.
type Pair struct{ Entry, Key []byte }

// ChangedEntries returns the entries to remove and to add when the row at key changes. before or after is nil where the row
// is absent.
func ChangedEntries(rel *catalog.Relation, x *catalog.Index, before, after row.Row, key []byte) (removed, added [][]byte) {
	var oldEntries, newEntries [][]byte
	if before != nil {
		oldEntries = Entries(rel, x, before, key)
	}
	if after != nil {
		newEntries = Entries(rel, x, after, key)
	}
	removed, added = oldEntries[:0], newEntries[:0]
	for len(oldEntries) > 0 && len(newEntries) > 0 {
		switch order := bytes.Compare(oldEntries[0], newEntries[0]); {
		case order < 0:
			removed, oldEntries = append(removed, oldEntries[0]), oldEntries[1:]
		case order > 0:
			added, newEntries = append(added, newEntries[0]), newEntries[1:]
		default:
			oldEntries, newEntries = oldEntries[1:], newEntries[1:]
		}
	}
	return append(removed, oldEntries...), append(added, newEntries...)
}

// Encode returns a row as the heap keeps it.
func Encode(r row.Row) []byte {
	var stack [512]byte
	return bytes.Clone(row.EncodeRow(stack[:0], r))
}

// Decode reads a row as the heap keeps it, with the values of columns that were added after it was written.
func Decode(rel *catalog.Relation, encoded []byte) (row.Row, error) {
	return DecodeWanted(rel, encoded, nil)
}

// DecodeWanted is Decode for the columns that want lists in ascending order. The other columns may be NULL. A nil want selects all columns.
func DecodeWanted(rel *catalog.Relation, encoded []byte, want []int) (row.Row, error) {
	r, n, err := row.DecodeRow(encoded, make(row.Row, len(rel.Columns)), want)
	if err != nil {
		return nil, err
	}
	return Widen(rel, r[:min(n, len(rel.Columns))])
}

// DecodeBorrowed is Decode into the memory of another row. The values refer to encoded.
func DecodeBorrowed(rel *catalog.Relation, encoded []byte, into row.Row) (row.Row, error) {
	r, err := row.DecodeBorrowed(encoded, into)
	if err != nil {
		return nil, err
	}
	if r == nil {
		r = row.Row{}
	}
	return Widen(rel, r[:min(len(r), len(rel.Columns))])
}

// Widen supplies the values of the columns that were added to rel after r was written, and of the attributes that were added to their
// types. A nil row stays nil. r is not changed, but the result may share its memory.
func Widen(rel *catalog.Relation, r row.Row) (row.Row, error) {
	if rel.HasAddedFields {
		r = slices.Clone(r)
		for i := range min(len(r), len(rel.Columns)) {
			r[i] = row.Widen(rel.Columns[i].Type, r[i])
		}
	}
	if r == nil || len(r) == len(rel.Columns) {
		return r, nil
	}
	r = slices.Grow(r, len(rel.Columns)-len(r))
	for i := len(r); i < len(rel.Columns); i++ {
		v, err := rel.Columns[i].Missing()
		if err != nil {
			return nil, err
		}
		r = append(r, v)
	}
	return r, nil
}

// IDColumn is the name of the hidden key column of a table without a primary key.
const IDColumn = "_rowid"

// RowIDColumn returns the index of the hidden key column, -1 when the relation has none.
func RowIDColumn(rel *catalog.Relation) int {
	return slices.IndexFunc(rel.Columns, func(c catalog.Column) bool { return c.Hidden && c.Name == IDColumn })
}

// lastID is the timestamp of the newest id that NewID has returned, in units of 2^-12 ms.
var lastID atomic.Int64

// NewID returns the hidden key for a row that SQL writes into a table without a primary key: a UUID of version 7 (RFC 9562). The ids of one
// process increase, so that rows are stored in the order in which they were written.
func NewID() row.Value {
	now := time.Now().UnixNano()
	millis := now / 1e6
	fraction := ((now % 1e6) << 12) / 1e6
	at := millis<<12 | fraction
	for {
		last := lastID.Load()
		at = max(at, last+1)
		if lastID.CompareAndSwap(last, at) {
			break
		}
	}
	var id [16]byte
	_, _ = rand.Read(id[8:])
	// The first half has the milliseconds in 48 bits, the version in 4 bits, and the fraction in 12 bits.
	binary.BigEndian.PutUint64(id[:8], uint64(at>>12<<16|at&0xfff|0x7000))
	id[8] = id[8]&0x3f | 0x80 // the variant
	return row.NewUUID(id)
}
