package rows

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// An inverted (gin) index has an entry for each term of a value: an element of an array, or a scalar or top-level key of jsonb. Terms are
// hashes and ignore part of a value's structure, so the index finds candidates, which the query's filter checks.

// Term is the start of the entries of one term: the number of the index's column, and a hash. The row's key follows it.
type Term [1 + 8]byte

// The seeds of the hashes that are not those of row.JSONBHashes. They are part of the format.
const (
	seedElement = 1
	seedKey     = 2
	// hashEmpty is the term of an array without elements.
	hashEmpty = 0
)

func termOf(column int, hash uint64) (t Term) {
	t[0] = byte(column)
	binary.BigEndian.PutUint64(t[1:], hash)
	return t
}

// End is the upper bound of the term's entries.
func (t Term) End() []byte {
	for i := len(t) - 1; i >= 0; i-- {
		t[i]++
		if t[i] != 0 {
			break
		}
	}
	return t[:]
}

// HasTerms reports whether an inverted index has entries for a column of a type.
func HasTerms(t row.Type) bool { return t.OID == row.JSONB || row.ElementOf(t.OID) != 0 }

// hasKeys reports whether the top-level keys of a jsonb column are terms.
func hasKeys(x *catalog.Index, column int) bool {
	return column >= len(x.Classes) || x.Classes[column] != "jsonb_path_ops"
}

// elementHashes appends the hashes of an array's elements in all dimensions. null reports whether an element is NULL, which equals nothing.
func elementHashes(dst []uint64, element row.Type, array row.Value) (_ []uint64, null bool) {
	var stack [64]byte
	for _, v := range array.List() {
		switch {
		case v.IsNull():
			null = true
		case v.Kind() == row.KindList:
			var inner bool
			dst, inner = elementHashes(dst, element, v)
			null = null || inner
		default:
			dst = append(dst, xxh3.HashSeed(row.AppendKey(stack[:0], element, v, false), seedElement))
		}
	}
	return dst, null
}

func jsonbHashes(v row.Value) (leaves, keys []uint64) {
	row.JSONBHashes(v.Str(), func(k string) { keys = append(keys, xxh3.HashStringSeed(k, seedKey)) }, func(h uint64) { leaves = append(leaves, h) })
	return leaves, keys
}

func distinct(hashes []uint64) []uint64 {
	slices.Sort(hashes)
	return slices.Compact(hashes)
}

// invertedEntries returns a row's entries in an inverted index: each term of the indexed columns, followed by the row's key or its digest.
func invertedEntries(rel *catalog.Relation, x *catalog.Index, r row.Row, key []byte) (entries [][]byte) {
	if !rel.In(x, r) { // A partial index excludes the row.
		return nil
	}
	if Digested(rel) {
		digest := sha256.Sum256(key)
		key = digest[:digestSize]
	}
	for column, place := range x.Columns {
		var hashes, keys []uint64
		switch t, v := rel.TypeOf(place), rel.Value(place, r); {
		case v.IsNull() || !HasTerms(t):
		case t.OID == row.JSONB:
			hashes, keys = jsonbHashes(v)
			if hasKeys(x, column) {
				hashes = append(hashes, keys...)
			}
		default:
			if hashes, _ = elementHashes(nil, t.Element(), v); len(hashes) == 0 {
				hashes = []uint64{hashEmpty}
			}
		}
		hashes = distinct(hashes)
		all := make([]byte, 0, len(hashes)*(len(Term{})+len(key)))
		for _, h := range hashes {
			t, from := termOf(column, h), len(all)
			all = append(append(all, t[:]...), key...)
			entries = append(entries, all[from:len(all):len(all)])
		}
	}
	if Digested(rel) && len(entries) > 0 {
		entries = append(entries, Locator(key))
	}
	return entries
}

// Digested reports whether a relation's inverted entries name a row by a digest of its key. The key of a materialized view may be its whole
// row, which would be stored again for each of its terms.
func Digested(rel *catalog.Relation) bool { return rel.Kind == catalog.MaterializedView }

const (
	digestSize = 16
	// locatorColumn is above the number of every column.
	locatorColumn = 0xfe
)

// Locator returns the extra index entry that leads from the digest of a row's key to the key itself: see Digested.
func Locator(digest []byte) []byte { return append([]byte{locatorColumn}, digest...) }

// EntryValue returns the value that the heap stores with one of a row's Entries: the row's key, or the key's digest.
func EntryValue(rel *catalog.Relation, x *catalog.Index, entry, key []byte) []byte {
	if x.Inverted && Digested(rel) && entry[0] != locatorColumn {
		return entry[len(Term{}):]
	}
	return key
}

// Operator is an operator that an inverted index may serve. The indexed value is its left operand.
type Operator string

// The operators.
const (
	Contains    Operator = "@>"
	ContainedBy Operator = "<@"
	Overlaps    Operator = "&&"
	HasKey      Operator = "?"
	HasAnyKey   Operator = "?|"
	HasAllKeys  Operator = "?&"
)

// Serves reports whether an inverted index finds the rows for which an operator holds between one of its columns and a value of a type.
func (op Operator) Serves(rel *catalog.Relation, x *catalog.Index, column int, value row.Type) bool {
	t := rel.TypeOf(x.Columns[column])
	switch op {
	case Contains:
		return HasTerms(t) && value.OID == t.OID
	case ContainedBy, Overlaps:
		return row.ElementOf(t.OID) != 0 && value.OID == t.OID
	case HasKey, HasAnyKey, HasAllKeys:
		return t.OID == row.JSONB && hasKeys(x, column)
	}
	return false
}

// Match is a condition that an inverted index serves. Column is a position among the columns of the index.
type Match struct {
	Column   int
	Operator Operator
	Value    row.Value
}

// Terms returns groups of terms such that a matching row has at least one term of every group. So no row matches if a group is empty, and
// any row may match if there are no groups.
func (m Match) Terms(rel *catalog.Relation, x *catalog.Index) (groups [][]Term) {
	var all, one []uint64 // A matching row has every hash in all, or at least one hash in one.
	switch t := rel.TypeOf(x.Columns[m.Column]); {
	case m.Value.IsNull():
		return [][]Term{nil}
	case m.Operator == HasKey || m.Operator == HasAnyKey || m.Operator == HasAllKeys:
		groups = m.appendKeys(nil, m.Value)
		if m.Operator == HasAnyKey {
			return [][]Term{slices.Concat(groups...)}
		}
		return groups
	case t.OID == row.JSONB:
		leaves, keys := jsonbHashes(m.Value)
		all = leaves
		if len(leaves) == 0 && hasKeys(x, m.Column) {
			all = keys
		}
	case m.Operator == Contains:
		var null bool
		if all, null = elementHashes(nil, t.Element(), m.Value); null {
			return [][]Term{nil}
		}
	default:
		one, _ = elementHashes(nil, t.Element(), m.Value)
		if m.Operator == ContainedBy {
			one = append(one, hashEmpty)
		}
		var group []Term
		for _, h := range distinct(one) {
			group = append(group, termOf(m.Column, h))
		}
		return [][]Term{group}
	}
	for _, h := range distinct(all) {
		groups = append(groups, []Term{termOf(m.Column, h)})
	}
	return groups
}

// appendKeys appends a group of terms for the text v, or for each text in the array v. A jsonb value matches a text if it has the text as a
// key, has it as an element of its array, or is that string.
func (m Match) appendKeys(groups [][]Term, v row.Value) [][]Term {
	if v.Kind() == row.KindList {
		for _, element := range v.List() {
			groups = m.appendKeys(groups, element)
		}
		return groups
	}
	if v.IsNull() {
		return groups
	}
	return append(groups, []Term{termOf(m.Column, xxh3.HashStringSeed(v.Str(), seedKey)), termOf(m.Column, row.JSONBStringHash(v.Str()))})
}
