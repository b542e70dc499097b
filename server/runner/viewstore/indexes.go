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

// A view cannot refuse a row, so its indexes accept every row: each entry ends with the row's key, even in a unique index. A duplicate in a
// unique index is a fault of the view, and so is a row on which an index expression fails. Such a fault is stored, and queries of the view
// fail while it lasts.

// The first byte of a fault's identity says what kind of fault it is.
const (
	failedExpression = 0
	duplicateValue   = 1
)

// countsOf returns the id under which the heap counts the rows of each value of a unique index.
func countsOf(index delta.RelationID) delta.RelationID { return version.FaultsOf(index) }

// subtractIndexes returns the indexes with stored entries that rel has and other lacks. Either definition may be nil.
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

// edit updates all indexes for an edit that the batch already has. A view without a key stores each row under its own encoding.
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

// change adds a row to all indexes with the given weight, which is negative for a removal. remains is set when the view
// still has the row afterwards.
func (w *indexWriter) change(key, encoded []byte, weight int64, remains bool) error {
	r, err := rows.Decode(w.rel, encoded)
	for i := 0; i < len(w.indexes) && err == nil; i++ {
		err = w.put(w.indexes[i], key, r, weight, remains)
	}
	return err
}

// update replaces the row old by the row now in one index. Entries that both rows have stay untouched.
func (w *indexWriter) update(x *catalog.Index, key []byte, old, now row.Row) error {
	if CheckExpressions(w.rel, x, old) != nil || CheckExpressions(w.rel, x, now) != nil {
		return errors.Join(w.put(x, key, old, -1, false), w.put(x, key, now, 1, true))
	}
	removed, added := rows.ChangedEntries(w.rel, x, old, now, key)
	return errors.Join(w.write(x, key, old, removed, -1, false), w.write(x, key, now, added, 1, true))
}

// CheckExpressions evaluates an index's predicate and expressions on a row of a view, and returns the first error.
func CheckExpressions(rel *catalog.Relation, x *catalog.Index, r row.Row) error {
	return errs.Guard(func() (err error) {
		try := func(place int) { // A place is a column's number or, if it is negative, refers to rel.Exprs[-1-place].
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

// put adds a row to one index with the given weight. If an index expression fails on the row, put adds a fault with
// that weight instead.
func (w *indexWriter) put(x *catalog.Index, key []byte, r row.Row, weight int64, remains bool) error {
	failure := CheckExpressions(w.rel, x, r)
	if failure == nil {
		return w.write(x, key, r, rows.Entries(w.rel, x, r, key), weight, remains)
	}
	cause := &errs.Error{State: codes.Internal}
	errors.As(failure, &cause)
	shown := w.rel.Key
	if !w.rel.HasVisibleKey() {
		shown = []int{0}
	}
	fault := version.Fault{State: string(cause.State), Message: fmt.Sprintf("index %q: %v", x.Name, failure), Row: w.describe(shown, r)}
	return w.addFault(x, append([]byte{failedExpression}, key...), fault, weight)
}

// write sets or removes entries of a row, and counts its value in a unique index.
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

// count adds weight to the number of rows that have a given value in a unique index. Every such row after the first is
// a fault.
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
	more := max(before+weight, 1) - max(before, 1) // the change in the number of duplicates
	if err != nil || more == 0 {
		return err
	}
	fault := version.Fault{State: string(codes.UniqueViolation), Message: fmt.Sprintf("duplicate key value violates unique constraint %q", x.Name), Row: w.describe(x.Columns, r)}
	return w.addFault(x, append([]byte{duplicateValue}, value...), fault, more)
}

func (w *indexWriter) addFault(x *catalog.Index, identity []byte, f version.Fault, weight int64) error {
	w.b.ChangesFaults = true
	f.Relation = w.rel.ID
	key := version.FaultKey(version.IndexFault, uint32(x.ID), xxh3.Hash128(identity).Bytes())
	_, _, err := w.b.AddWeight(version.FaultsOf(w.rel.ID), key, f.AppendDetails(nil), weight)
	return err
}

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
