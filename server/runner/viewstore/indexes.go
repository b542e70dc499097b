package viewstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

// This file maintains the index entries of a view. A view cannot refuse a row, so its indexes accept every row: each entry ends with the
// row's key, even in a unique index. A violation is instead stored as a fault, which is a record that makes queries of the view fail for as
// long as it exists. There are two kinds: a duplicate in a unique index, and a row on which an index expression fails.
//
// The method edit takes the change of one row. It calls change for an insertion or a deletion, which calls put for each index. For a row
// that is updated it calls update for each index. Both put and update end in write, which stores or deletes the entries. A row's weight is the
// number of copies that are added, and is negative for a removal.

// These are the kinds of index violation. The kind is the first byte of the identity from which addFault computes a violation's key.
const (
	failedExpression = 0
	duplicateValue   = 1
)

// countsOf returns the id of the internal index that stores, for each value of a unique index, how many rows have that value.
func countsOf(index delta.RelationID) delta.RelationID { return version.FaultsOf(index) }

// subtractIndexes returns those indexes of the definition rel that have stored entries and that the definition other lacks. Either
// definition may be nil.
func subtractIndexes(rel, other *catalog.Relation) []*catalog.Index {
	if rel == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Collect(rel.IndexesWithEntries()), func(x *catalog.Index) bool {
		return other != nil && slices.ContainsFunc(other.Indexes, func(y catalog.Index) bool { return y.ID == x.ID })
	})
}

// indexWriter changes the entries of some indexes of a view.
type indexWriter struct {
	b       *Batch
	rel     *catalog.Relation
	indexes []*catalog.Index
}

// edit updates all indexes for the change e of one row, which must already be written to the batch. If the view has no key, e.Key is the
// encoded row itself.
func (w *indexWriter) edit(e *heap.Edit) error {
	switch {
	case !w.rel.Keyed():
		_, remains, err := w.b.Get(w.rel.ID, e.Key)
		if err != nil {
			return err
		}
		return w.change(e.Key, e.Key, e.Weight, remains)
	case e.Old == nil:
		return w.change(e.Key, e.Row, 1, true)
	case e.Row == nil:
		return w.change(e.Key, e.Old, -1, false)
	}
	old, err1 := rows.Decode(w.rel, e.Old)
	now, err2 := rows.Decode(w.rel, e.Row)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	for _, x := range w.indexes {
		if err := w.update(x, e.Key, old, now); err != nil {
			return err
		}
	}
	return nil
}

// change adds a row to all indexes with the given weight, which is negative for a removal. The parameter remains is true if the view
// still has at least one copy of the row afterwards.
func (w *indexWriter) change(key, encoded []byte, weight int64, remains bool) error {
	r, err := rows.Decode(w.rel, encoded)
	for i := 0; i < len(w.indexes) && err == nil; i++ {
		err = w.put(w.indexes[i], key, r, weight, remains)
	}
	return err
}

// update changes one index for a row whose values change from old to now. Entries that are the same for both stay untouched.
func (w *indexWriter) update(x *catalog.Index, key []byte, old, now row.Row) error {
	// If an index expression fails on either row, the entries cannot be compared, so the old row is removed and the new row is added.
	if CheckExpressions(w.rel, x, old) != nil || CheckExpressions(w.rel, x, now) != nil {
		return errors.Join(w.put(x, key, old, -1, false), w.put(x, key, now, 1, true))
	}
	removed, added := rows.ChangedEntries(w.rel, x, old, now, key)
	return errors.Join(w.write(x, key, old, removed, -1, false), w.write(x, key, now, added, 1, true))
}

// CheckExpressions evaluates an index's predicate and expressions on a row of a view, and returns the first error.
func CheckExpressions(rel *catalog.Relation, x *catalog.Index, r row.Row) error {
	return errs.Guard(func() (err error) {
		// place is a column's number, which cannot fail, or is negative and refers to the expression rel.Exprs[-1-place].
		try := func(place int) {
			if place < 0 && err == nil {
				_, err = plan.ProgramOf(rel).Try(-1-place, r)
			}
		}
		try(x.Where)
		if err != nil || !rel.In(x, r) {
			return err
		}
		for _, place := range x.Columns {
			try(place)
		}
		return err
	})
}

// put adds a row to one index with the given weight. If an index expression fails on the row, put instead stores that error, with the
// same weight, as a fault of the view.
func (w *indexWriter) put(x *catalog.Index, key []byte, r row.Row, weight int64, remains bool) error {
	failure := CheckExpressions(w.rel, x, r)
	if failure == nil {
		return w.write(x, key, r, rows.Entries(w.rel, x, r, key), weight, remains)
	}
	// The fault has the failure's SQLSTATE, if there is one. It identifies the row by its key or, without a visible key, by its first column.
	cause := &errs.Error{State: codes.Internal}
	errors.As(failure, &cause)
	shown := w.rel.Key
	if !w.rel.HasVisibleKey() {
		shown = []int{0}
	}
	fault := version.Fault{State: string(cause.State), Message: fmt.Sprintf("index %q: %v", x.Name, failure), Row: w.describe(shown, r)}
	return w.addFault(x, append([]byte{failedExpression}, key...), fault, weight)
}

// write stores the given index entries of the row r if the parameter remains is true, and deletes them otherwise. For a unique index it
// also adds weight to the count of rows with r's value.
func (w *indexWriter) write(x *catalog.Index, key []byte, r row.Row, entries [][]byte, weight int64, remains bool) (err error) {
	for i := 0; i < len(entries) && err == nil; i++ {
		if remains {
			err = w.b.SetIndex(x.ID, entries[i], rows.EntryValue(w.rel, x, entries[i], key))
		} else {
			err = w.b.DeleteIndex(x.ID, entries[i])
		}
	}
	if err != nil || !x.Unique || len(entries) == 0 {
		return err
	}
	if value, unique := rows.Entry(w.rel, x, r); unique {
		return w.count(x, r, value, weight)
	}
	return nil
}

// count adds weight to the number of rows that have a given value in a unique index. Every such row after the first is recorded as a
// unique violation of the view.
func (w *indexWriter) count(x *catalog.Index, r row.Row, value []byte, weight int64) error {
	stored, _, err := w.b.GetIndex(countsOf(x.ID), value)
	if err != nil {
		return err
	}
	before, _ := binary.Varint(stored)
	if before+weight == 0 {
		err = w.b.DeleteIndex(countsOf(x.ID), value)
	} else {
		err = w.b.SetIndex(countsOf(x.ID), value, binary.AppendVarint(nil, before+weight))
	}
	more := max(before+weight, 1) - max(before, 1) // more is the change in the number of duplicates.
	if err != nil || more == 0 {
		return err
	}
	fault := version.Fault{State: string(codes.UniqueViolation), Message: fmt.Sprintf("duplicate key value violates unique constraint %q", x.Name), Row: w.describe(x.Columns, r)}
	return w.addFault(x, append([]byte{duplicateValue}, value...), fault, more)
}

// addFault adds weight to the count of the fault f of the index x. identity distinguishes f from the index's other faults.
func (w *indexWriter) addFault(x *catalog.Index, identity []byte, f version.Fault, weight int64) error {
	w.b.ChangesFaults = true
	f.Relation = w.rel.ID
	key := version.FaultKey(version.IndexFault, uint32(x.ID), xxh3.Hash128(identity).Bytes())
	_, _, err := w.b.AddWeight(version.FaultsOf(w.rel.ID), key, f.AppendDetails(nil), weight)
	return err
}

// describe formats the given columns or index expressions of r for an error message. A negative element of places refers to an expression.
func (w *indexWriter) describe(places []int, r row.Row) string {
	var names []string
	var types []row.Type
	var values row.Row
	for _, place := range places {
		names = append(names, w.rel.NameOf(place))
		types = append(types, w.rel.TypeOf(place))
		values = append(values, w.rel.Value(place, r))
	}
	return rows.Describe(names, types, values)
}
