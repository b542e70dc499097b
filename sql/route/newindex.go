package route

import (
	"context"
	"errors"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// The heap gets the entries of an index only after the commit that creates it, but the creating transaction may use the index at once. The
// first scan that needs such an index therefore builds its entries from the committed rows, in the store of temporary tables. The
// transaction's own rows overlay those entries, as they do for any index.

// newIndex describes the temporary entries of an index that the open transaction has created. They serve its scans until the commit builds
// the real index.
type newIndex struct {
	rel   *catalog.Relation // the definition that the entries were computed with
	index delta.RelationID
	// entries is the id under which the store of temporary tables keeps the index entries. at is the Position of the table's rows that those
	// entries reflect.
	entries delta.RelationID
	at      delta.Position
}

// hasUncommittedDefinition reports whether a table has a definition that the transaction has not committed yet.
func hasUncommittedDefinition(rel *catalog.Relation) bool {
	return rel.Kind == catalog.Table && rel.Since.IsZero()
}

// withNewIndex wraps rows, a reader of a table, so that it can also scan the index x, which the open transaction has created. It builds the
// index entries on first use, and again if the table's definition or committed rows have changed.
func (s *Reader) withNewIndex(ctx context.Context, rows heap.Reader, rel *catalog.Relation, x *catalog.Index) (heap.Reader, error) {
	at := rows.Position()
	if rel.Temporary() {
		at = s.o.Temporary.Changed(rel.ID)
	}
	i := slices.IndexFunc(s.newIndexes, func(n newIndex) bool { return n.index == x.ID })
	if i >= 0 && (s.newIndexes[i].rel != rel || s.changedBetween(rel, s.newIndexes[i].at, at)) {
		stale := s.newIndexes[i].entries
		s.newIndexes = slices.Delete(s.newIndexes, i, i+1)
		i = -1
		if err := s.o.Temporary.DropIndex(stale); err != nil {
			return nil, err
		}
	}
	if i < 0 {
		entries, err := s.o.Temporary.BuildIndex(ctx, rows, rel, x)
		if err != nil {
			return nil, err
		}
		i = len(s.newIndexes)
		s.newIndexes = append(s.newIndexes, newIndex{rel: rel, index: x.ID, entries: entries})
	}
	s.newIndexes[i].at = at
	return newIndexReader{rows, s.o.Tables, s.newIndexes[i].entries}, nil
}

// changedBetween reports whether the rows of a table may differ between two Positions.
func (s *Reader) changedBetween(rel *catalog.Relation, a, b delta.Position) bool {
	if a == b || rel.Temporary() {
		return a != b
	}
	if b.Less(a) {
		a, b = b, a
	}
	// The callback fails at the first changed row. Any other error also counts as a change.
	return s.o.Tables.Changes(rel.ID, a, b, func(heap.Difference) error { return errChanged }) != nil
}

var errChanged = errors.New("the table has changed")

func (s *Reader) dropNewIndexes() {
	for _, n := range s.newIndexes {
		_ = s.o.Temporary.DropIndex(n.entries) // it fails only when the server stops, which removes all temporary data
	}
	s.newIndexes = nil
}

// newIndexReader answers the scans of one index from the store of temporary tables.
type newIndexReader struct {
	heap.Reader
	store   heap.Reader
	entries delta.RelationID
}

func (r newIndexReader) IndexScan(_ delta.RelationID, lower, upper []byte, reverse bool) *heap.Iterator {
	return r.store.IndexScan(r.entries, lower, upper, reverse)
}
