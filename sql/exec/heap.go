package exec

import (
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// HeapSource is a Source over the heap: its newest rows, a snapshot, or a batch.
type HeapSource struct {
	Reader heap.Reader
	// Own are the transaction's uncommitted changes, which scans merge with the stored rows. It may be nil.
	Own OwnRows
	// Lock locks a row by its key before it is read. ok is false if SKIP LOCKED skips the row. If Lock is nil, locking reads fail with
	// 0A000.
	Lock func(ctx context.Context, rel *catalog.Relation, key []byte, strength plan.LockStrength, wait plan.WaitPolicy) (ok bool, err error)
}

var _ Source = (*HeapSource)(nil)

// Get reads one row.
func (s *HeapSource) Get(ctx context.Context, rel *catalog.Relation, key []row.Value, want []int, lock plan.LockStrength) (row.Row, bool, error) {
	var stack [96]byte
	encoded := rows.KeyOf(stack[:0], rel, key)
	if lock != plan.NoLock {
		if _, err := s.lock(ctx, rel, encoded, lock, plan.Wait); err != nil {
			return nil, false, err
		}
	}
	value, found, err := s.Reader.Get(rel.ID, encoded)
	if err != nil || !found {
		return nil, false, err
	}
	r, err := rows.DecodeWanted(rel, value, want)
	return r, err == nil, err
}

func (s *HeapSource) lock(ctx context.Context, rel *catalog.Relation, key []byte, strength plan.LockStrength, wait plan.WaitPolicy) (bool, error) {
	if s.Lock == nil {
		return false, errs.SQL(codes.FeatureNotSupported, "row locks are not possible here")
	}
	return s.Lock(ctx, rel, key, strength, wait)
}

// firstOrderedRows is the first batch of an ordered scan, of which a cursor often fetches only the beginning.
const firstOrderedRows = 16

// Scan reads rows within bounds.
func (s *HeapSource) Scan(ctx context.Context, q *ScanRequest) (Iterator, error) {
	it := &heapIterator{source: s, ctx: ctx, q: *q, size: batchRows}
	if q.Columns != nil && len(q.Columns) == 0 {
		it.blank = make(row.Row, len(q.Relation.Columns))
	}
	if q.Few {
		it.size = 1
	} else if q.Ordered {
		it.size = firstOrderedRows
	}
	if q.Index != nil && q.Index.Inverted {
		if groups := q.terms(); len(groups) > 0 {
			it.it = s.Reader.IndexScan(q.Index.ID, nil, nil, false)
			it.rows = newCandidates(ctx, &it.q, groups, it.it, s.Own)
			return it, nil
		}
		it.q.Index = nil // every row is a candidate
	}
	q = &it.q
	it.covered = q.Index != nil && q.Lock == plan.NoLock && rows.Covers(q.Relation, q.Index, q.Columns)
	lower, upper := q.keyBounds()
	if q.Index != nil {
		it.it = s.Reader.IndexScan(q.Index.ID, lower, upper, q.Reverse)
	} else {
		it.it = s.Reader.Scan(q.Relation.ID, lower, upper, q.Reverse)
	}
	stored := storedRows{it.it, q.Index != nil}
	it.rows = stored
	if s.Own != nil {
		it.rows = &overlaidRows{ctx: ctx, q: q, stored: stored, own: s.Own, lower: lower, upper: upper, take: fewEntries}
	}
	return it, nil
}

// keyBounds are the request's bounds as encoded keys; nil: no bound.
func (q *ScanRequest) keyBounds() (lower, upper []byte) {
	if len(q.Equal) == 0 && q.Low == nil && q.High == nil {
		return nil, nil
	}
	key := q.Key()
	typ := func(i int) row.Type { return q.Relation.TypeOf(key[i]) }
	var prefix []byte
	for i, v := range q.Equal {
		prefix = row.AppendKey(prefix, typ(i), v, false)
	}
	// at returns the first key whose next column is v, or with above the first key after all of those.
	at := func(v row.Value, above bool) []byte {
		out := row.AppendKey(append([]byte(nil), prefix...), typ(len(q.Equal)), v, false)
		if above {
			out = row.After(out)
		}
		return out
	}
	lower = prefix
	if q.Low != nil {
		lower = at(q.Low.Value, q.Low.Exclusive)
	}
	switch {
	case q.High != nil:
		upper = at(q.High.Value, !q.High.Exclusive)
	case q.Low != nil:
		upper = at(row.Null, false) // a range excludes NULLs, which come last
	default:
		upper = row.After(prefix)
	}
	return lower, upper
}

// heapIterator is a scan of the heap.
type heapIterator struct {
	source *HeapSource
	ctx    context.Context
	q      ScanRequest
	it     *heap.Iterator
	rows   finder // finds the rows, using the iterator above
	ended  bool
	size   int
	out    []row.Row
	bytes  int // of the stored rows behind out
	// row is the row that was read last, and copies the number of its duplicates that Next has yet to return.
	row    row.Row
	copies int64
	// covered says that the index entries have all wanted columns.
	covered bool
	// blank is an all-NULL row. A scan that needs no column returns it for every row, to save decoding.
	blank row.Row
}

func (h *heapIterator) Next() ([]row.Row, error) {
	h.out, h.bytes = h.out[:0], 0
	for len(h.out) < h.size && h.bytes < batchBytes && !h.ended {
		if h.copies <= 0 {
			found, ok, err := h.rows.next()
			if h.ended = !ok; h.ended {
				return h.out, err
			}
			if h.row, h.copies, err = h.read(found); err != nil {
				return nil, err
			}
		}
		if h.copies <= 0 {
			continue
		}
		if len(h.out) == 1 { // Most scans find one row. For the others, grow the slice in one step.
			h.out = slices.Grow(h.out, firstOrderedRows-1)
		}
		h.out = append(h.out, h.row)
		h.copies--
	}
	h.size = min(2*h.size, batchRows)
	return h.out, nil
}

// read decodes a row, and returns its number of duplicates in the relation. That number is 0 if the row is skipped or has been deleted.
func (h *heapIterator) read(found hit) (row.Row, int64, error) {
	if found.own != nil { // the transaction has its lock
		return found.own, 1, nil
	}
	rel, key, value := h.q.Relation, found.key, found.stored
	if h.covered && h.blank != nil {
		return h.blank, 1, nil
	} else if h.covered {
		r, err := rows.DecodeCovered(rel, h.q.Index, h.it.Key(), key, h.q.Columns)
		return r, 1, err
	}
	if h.q.Lock != plan.NoLock {
		key = append([]byte(nil), key...)
		if ok, err := h.source.lock(h.ctx, rel, key, h.q.Lock, h.q.Wait); err != nil || !ok {
			return nil, 0, err
		}
	}
	if h.q.Index != nil || h.q.Lock != plan.NoLock {
		var ok bool
		var err error
		if value, ok, err = h.source.Reader.Get(rel.ID, key); err != nil || !ok {
			return nil, 0, err
		}
	}
	times := int64(1)
	if !rel.Keyed() {
		var err error
		if times, value, err = heap.SplitWeight(value); err != nil {
			return nil, 0, err
		}
	}
	if h.blank != nil {
		return h.blank, times, nil
	}
	h.bytes += len(value)
	r, err := rows.DecodeWanted(rel, value, h.q.Columns)
	return r, times, err
}

func (h *heapIterator) Close() error { return h.it.Close() }
