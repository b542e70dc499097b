package exec

import (
	"bytes"
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// OwnRows are a transaction's changes of one table, which take the place of the heap's rows in a scan.
type OwnRows interface {
	// Row returns the transaction's version of a row, nil if it has deleted the row.
	Row(key []byte) (r row.Row, changed bool)
	// Entries returns the first n entries in [lower, upper) of an index, or of the primary key if x is nil; with reverse the last n, in
	// falling order. Each ends with its row's key, and may be of another version of that row.
	Entries(x *catalog.Index, lower, upper []byte, reverse bool, n int) ([]rows.Pair, error)
}

// Whole reports whether the request is for all rows of its relation.
func (q *ScanRequest) Whole() bool {
	lower, upper := q.keyBounds()
	return q.Index == nil && len(lower) == 0 && upper == nil
}

// hit is a row that a scan has found. Its bytes are valid until the next one is asked for.
type hit struct {
	key []byte
	// stored is the encoded row, if the scan is by primary key.
	// own is the transaction's version of the row, if it has changed the row.
	// If both are nil, the caller must read the row by key.
	stored []byte
	own    row.Row
}

// finder finds the rows of a scan, in its order.
type finder interface {
	next() (h hit, ok bool, err error)
}

// storedRows finds the rows in the heap.
type storedRows struct {
	it      *heap.Iterator
	indexed bool
}

func (s storedRows) next() (hit, bool, error) {
	switch {
	case !s.it.Next():
		return hit{}, false, s.it.Err()
	case s.indexed:
		return hit{key: s.it.Value()}, true, nil
	}
	return hit{key: s.it.Key(), stored: s.it.Value()}, true, nil
}

// A scan fetches the index entries of the transaction's own rows in batches, whose size doubles from fewEntries to manyEntries.
const (
	fewEntries  = 4
	manyEntries = 256
)

// overlaidRows merges a transaction's rows with those in the heap that it has not changed.
type overlaidRows struct {
	ctx    context.Context
	q      *ScanRequest
	stored storedRows
	head   hit // the next row of stored, if has is set
	has    bool
	ended  bool // stored has no further row

	own          OwnRows
	entries      []rows.Pair
	lower, upper []byte // the range of the transaction's entries that are not fetched yet
	take         int    // how many of them to take next; 0: there are none
}

func (o *overlaidRows) next() (_ hit, _ bool, err error) {
	for o.ctx.Err() == nil {
		if !o.has && !o.ended {
			if o.head, o.has, err = o.stored.next(); err != nil {
				return hit{}, false, err
			}
			o.ended = !o.has
		}
		if err := o.refill(); err != nil {
			return hit{}, false, err
		}
		ownComesFirst := len(o.entries) > 0 && (!o.has || (bytes.Compare(o.entries[0].Entry, o.stored.it.Key()) < 0) != o.q.Reverse)
		switch {
		case ownComesFirst:
			e := o.entries[0]
			o.entries = o.entries[1:]
			if r, _ := o.own.Row(e.Key); r != nil && o.current(e, r) {
				return hit{key: e.Key, own: r}, true, nil
			}
		case !o.has:
			return hit{}, false, nil
		default:
			o.has = false
			if _, changed := o.own.Row(o.head.key); !changed {
				return o.head, true, nil
			}
		}
	}
	return hit{}, false, context.Cause(o.ctx)
}

// current reports whether an index entry matches r, the newest version of its row. The transaction also keeps entries of earlier versions.
func (o *overlaidRows) current(e rows.Pair, r row.Row) bool {
	return o.q.Index == nil || slices.ContainsFunc(rows.Entries(o.q.Relation, o.q.Index, r, e.Key), func(entry []byte) bool { return bytes.HasPrefix(e.Entry, entry) })
}

func (o *overlaidRows) refill() (err error) {
	if len(o.entries) > 0 || o.take == 0 {
		return nil
	}
	if o.entries, err = o.own.Entries(o.q.Index, o.lower, o.upper, o.q.Reverse, o.take); err != nil || len(o.entries) < o.take {
		o.take = 0
		return err
	}
	if last := o.entries[o.take-1].Entry; o.q.Reverse {
		o.upper = last
	} else {
		o.lower = append(slices.Clip(last), 0) // the least entry after last
	}
	o.take = min(2*o.take, manyEntries)
	return nil
}
