package route

import (
	"context"
	"encoding/binary"
	"errors"
	"io"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// A transaction's uncommitted changes are not in the heap. The iterators in this file overlay them on a scan: they add the rows that the
// transaction has written, hide those that it has changed or truncated, and imitate an index that the heap does not have.

// scanWithOwnRows scans a relation's stored rows and overlays the transaction's uncommitted changes on them.
func (s *source) scanWithOwnRows(ctx context.Context, h *exec.HeapSource, q *exec.ScanRequest) (exec.Iterator, error) {
	rel := q.Relation
	if !s.own.Changed(rel.ID) {
		return h.Scan(ctx, q)
	}
	h.Own = s.own.Table(rel)
	if q.Ordered || !q.Whole() || !s.own.Dense(rel.ID) {
		return h.Scan(ctx, q)
	}
	// The scan wants all rows in any order, and the transaction's changes have spilled to disk. They are returned first, in the order of
	// their file, which avoids a sort. The stored rows that they replace are then skipped.
	h.Own = maskOnlyRows{h.Own}
	it, err := h.Scan(ctx, q)
	return &ownRowsFirst{first: &ownRows{s.own.Read(rel.ID)}, second: it}, err
}

// maskOnlyRows removes the rows that the transaction has changed from a scan, and does not add their new versions.
type maskOnlyRows struct{ exec.OwnRows }

func (maskOnlyRows) Entries(*catalog.Index, []byte, []byte, bool, int) ([]rows.Pair, error) {
	return nil, nil
}

// scanWithoutIndex answers a request for an index that the heap lacks: it reads the whole relation, and sorts if it must.
func (s *source) scanWithoutIndex(ctx context.Context, h *exec.HeapSource, q *exec.ScanRequest) (exec.Iterator, error) {
	var all exec.Iterator
	var err error
	if whole := (&exec.ScanRequest{Relation: q.Relation, Ordered: q.Ordered, Lock: q.Lock, Wait: q.Wait}); q.Relation.AppendOnly {
		all, err = s.scanStream(ctx, whole)
	} else {
		all, err = s.scanWithOwnRows(ctx, h, whole)
	}
	// An inverted (gin) index has no order or range of keys to imitate, so all rows are returned.
	if err != nil || q.Index.Inverted {
		return all, err
	}
	it := &boundsFilter{Iterator: all, q: q}
	if !q.Ordered {
		return it, nil
	}
	defer func() { _ = it.Close() }()
	terms := s.frame.Spill()
	space := terms.Space.With(spill.Terms{Limit: terms.Limit, Check: ctx.Err})
	sorted := &sortingIterator{sorter: space.NewSorter(spill.SorterOptions{})}
	if err := sorted.fill(it, q); err != nil {
		return nil, errors.Join(err, sorted.Close())
	}
	return sorted, nil
}

// sortingIterator yields rows in the order of an index. It sorts them in a temporary file if they are many.
type sortingIterator struct {
	sorter *spill.Sorter
	next   spill.Cursor
}

// fill reads all rows of an iterator and sorts them by the columns of the index q.Index. Rows with equal values keep their input order. For
// a backward scan (q.Reverse) the whole order is reversed, as in a real index.
func (o *sortingIterator) fill(it exec.Iterator, q *exec.ScanRequest) error {
	var key, value []byte
	for serial := uint64(0); ; {
		batch, err := it.Next()
		if err != nil {
			return err
		}
		if len(batch) == 0 {
			o.next, err = o.sorter.Finish()
			return err
		}
		for _, r := range batch {
			serial++
			key = binary.BigEndian.AppendUint64(rows.AppendOrderedKey(key[:0], q.Relation, q.Index.Columns, r), serial)
			for i := 0; q.Reverse && i < len(key); i++ { // Inverted bytes sort in the opposite order.
				key[i] = ^key[i]
			}
			value = row.EncodeRow(value[:0], r)
			if err := o.sorter.Add(key, value); err != nil {
				return err
			}
		}
	}
}

func (o *sortingIterator) Next() (batch []row.Row, _ error) {
	for size := 0; size < scanBatchBytes; {
		_, value, err := o.next()
		if err == io.EOF {
			break
		} else if err != nil {
			return nil, err
		}
		r, _, err := row.DecodeRow(value, nil, nil)
		if err != nil {
			return nil, err
		}
		batch = append(batch, r)
		size += int(r.Bytes())
	}
	return batch, nil
}

func (o *sortingIterator) Close() error {
	o.sorter.Close()
	return nil
}

// boundsFilter imitates an index scan over a full scan. It passes on only the rows that the index q.Index would contain and that lie within
// the bounds of q.
type boundsFilter struct {
	exec.Iterator
	q     *exec.ScanRequest
	batch []row.Row
}

func (b *boundsFilter) Next() ([]row.Row, error) {
	for b.batch = b.batch[:0]; len(b.batch) == 0; {
		next, err := b.Iterator.Next()
		if err != nil || len(next) == 0 {
			return nil, err
		}
		for _, r := range next {
			if b.q.Relation.In(b.q.Index, r) && b.q.Within(r) {
				b.batch = append(b.batch, r)
			}
		}
	}
	return b.batch, nil
}

// ownRows yields the rows that the transaction has written.
type ownRows struct{ changes *txn.Reader }

func (o *ownRows) Next() ([]row.Row, error) {
	for {
		cs, err := o.changes.Next()
		if err != nil || len(cs) == 0 {
			return nil, err
		}
		var rows []row.Row
		for _, c := range cs {
			if c.New != nil {
				rows = append(rows, c.New)
			}
		}
		if len(rows) > 0 {
			return rows, nil
		}
	}
}

// ownRowsFirst yields the rows that the transaction has written (first), and then the stored rows (second).
type ownRowsFirst struct {
	first     *ownRows
	second    exec.Iterator
	firstDone bool // first has no more rows
}

func (c *ownRowsFirst) Next() ([]row.Row, error) {
	if !c.firstDone {
		if rows, err := c.first.Next(); len(rows) > 0 || err != nil {
			return rows, err
		}
		c.firstDone = true
	}
	return c.second.Next()
}

func (c *ownRowsFirst) Close() error { return c.second.Close() }

// truncatedReader finds no rows. It replaces the reader of the stored rows when the transaction has truncated the table but not yet
// committed.
type truncatedReader struct{ heap.Reader }

// noKeys is used as both bounds of a scan, which makes its range empty.
var noKeys = []byte{0}

// Get finds no row. A scan of an inverted index sets its own bounds and so may still find entries, whose rows are hidden here.
func (truncatedReader) Get(delta.RelationID, []byte) ([]byte, bool, error) { return nil, false, nil }

func (e truncatedReader) Scan(rel delta.RelationID, _, _ []byte, reverse bool) *heap.Iterator {
	return e.Reader.Scan(rel, noKeys, noKeys, reverse)
}

func (e truncatedReader) IndexScan(index delta.RelationID, _, _ []byte, reverse bool) *heap.Iterator {
	return e.Reader.IndexScan(index, noKeys, noKeys, reverse)
}
