package route

import (
	"bytes"
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file records what the queries of a SERIALIZABLE transaction read: single keys, ranges of keys, rows that meet a condition, or whole
// relations. sql/txn checks those reads against concurrent commits.

// trackingTx returns the transaction if it tracks its reads, and otherwise nil.
func (s *Reader) trackingTx() *txn.Tx {
	if tx := s.session.Tx(); tx != nil && tx.TracksReads() {
		return tx
	}
	return nil
}

// trackRead records, for a SERIALIZABLE transaction, a read of a relation that no range of keys describes. It records the rows that meet the
// query's filters, or all rows if there are no usable filters. A read of a view counts as a read of the relations that the view is computed
// from.
func (s *source) trackRead(ctx context.Context, rel *catalog.Relation) {
	tx := s.frame.trackingTx()
	if tx == nil || slices.Contains(s.tracked, rel.ID) {
		return
	}
	s.tracked = append(s.tracked, rel.ID)
	// Without a route there are no filters, so the empty conditions make every row count as read.
	conditions := &readConditions{}
	if s.route != nil {
		conditions = s.frame.readConditions(ctx, s.route)
	}
	for _, from := range s.frame.session.Catalog().WithSources(rel) {
		if matches := conditions.matcher(from.ID, s.args); matches != nil {
			tx.ReadRange(from, matches)
		} else {
			tx.ReadAll(from)
		}
	}
}

// trackKeyRead notes a read by primary key.
func (s *source) trackKeyRead(ctx context.Context, rel *catalog.Relation, key []row.Value) {
	if tx := s.frame.trackingTx(); tx != nil && rel.Kind == catalog.Table {
		tx.ReadKey(rel, rows.KeyOf(nil, rel, key))
	} else if tx != nil {
		s.trackRead(ctx, rel)
	}
}

// scanTracked starts a scan, and records what the scan reads in the SERIALIZABLE transaction tx: one key, a range of keys, or the rows that
// meet the query's filters.
func (s *source) scanTracked(ctx context.Context, tx *txn.Tx, q *exec.ScanRequest) (exec.Iterator, error) {
	// An ordered scan that may stop after a few rows (q.Few), as under LIMIT, reads only the beginning of its range.
	mayStop := q.Few && q.Ordered
	usesInvertedIndex := q.Index != nil && q.Index.Inverted
	switch {
	case q.Relation.Kind != catalog.Table, usesInvertedIndex, q.Whole() && !mayStop: // No range of keys describes the read.
		s.trackRead(ctx, q.Relation)
		return s.scan(ctx, q)
	case q.Index == nil && len(q.Equal) == len(q.Relation.Key):
		s.trackKeyRead(ctx, q.Relation, q.Equal)
		return s.scan(ctx, q)
	}
	r := &rangeRead{q: *q}
	// The bounds are copied, because they are needed until the commit and the executor may reuse its request.
	r.q.Equal = slices.Clone(q.Equal)
	if q.Low != nil {
		r.q.Low = new(*q.Low)
	}
	if q.High != nil {
		r.q.High = new(*q.High)
	}
	tx.ReadRange(q.Relation, r.covers)
	if !mayStop {
		return s.scan(ctx, q)
	}
	// All columns are read, because narrowingIterator needs the key of the last row.
	r.q.Columns = nil
	it, err := s.scan(ctx, &r.q)
	return &narrowingIterator{it, r}, err
}

// rangeRead is the part of a table or an index that a scan has read.
type rangeRead struct {
	q exec.ScanRequest
	// last is the key of the last row that an ordered scan has returned so far, and the range that was read ends there. It is nil if the
	// whole range of q counts as read, as after the scan has reached its end.
	last []byte
}

func (r *rangeRead) keyOf(of row.Row) []byte {
	return rows.AppendOrderedKey(nil, r.q.Relation, r.q.Key(), of)
}

func (r *rangeRead) covers(other row.Row) bool {
	outsidePartialIndex := r.q.Index != nil && !r.q.Relation.In(r.q.Index, other)
	if outsidePartialIndex || !r.q.Within(other) {
		return false
	}
	if r.last == nil {
		return true
	}
	order := bytes.Compare(r.keyOf(other), r.last)
	if r.q.Reverse {
		return order >= 0
	}
	return order <= 0
}

// narrowingIterator shrinks the key range that a SERIALIZABLE transaction has recorded for an ordered scan to the rows fetched so far. A
// query with LIMIT then does not conflict with changes of the rows that it never reached.
type narrowingIterator struct {
	exec.Iterator
	read *rangeRead
}

func (n *narrowingIterator) Next() ([]row.Row, error) {
	batch, err := n.Iterator.Next()
	n.read.last = nil
	if err == nil && len(batch) > 0 {
		n.read.last = n.read.keyOf(batch[len(batch)-1])
	}
	return batch, err
}
