package temporary

import (
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// Tables reads the newest rows of all tables: ids tell permanent and temporary ones apart.
type Tables struct {
	*heap.Store // the permanent tables
	Temporary   *Store
}

var _ heap.Reader = (*Tables)(nil)

// Of returns the heap that has the rows or entries of an id.
func (t *Tables) Of(id delta.RelationID) *heap.Store {
	if catalog.IsTemporary(id) {
		if h := t.Temporary.heap(); h != nil {
			return h
		}
	}
	return t.Store
}

// Get reads a row.
func (t *Tables) Get(rel delta.RelationID, key []byte) ([]byte, bool, error) {
	return t.Of(rel).Get(rel, key)
}

// GetIndex reads the primary key that an index entry names.
func (t *Tables) GetIndex(index delta.RelationID, entry []byte) ([]byte, bool, error) {
	return t.Of(index).GetIndex(index, entry)
}

// Scan iterates over keys and rows of a table.
func (t *Tables) Scan(rel delta.RelationID, lower, upper []byte, reverse bool) *heap.Iterator {
	return t.Of(rel).Scan(rel, lower, upper, reverse)
}

// IndexScan iterates over the entries of an index.
func (t *Tables) IndexScan(index delta.RelationID, lower, upper []byte, reverse bool) *heap.Iterator {
	return t.Of(index).IndexScan(index, lower, upper, reverse)
}

// HasIndex reports whether an index of a temporary table has been filled. A new index is filled when its transaction commits.
func (t *Tables) HasIndex(index delta.RelationID) bool {
	t.Temporary.mu.Lock()
	defer t.Temporary.mu.Unlock()
	return t.Temporary.mu.indexes[index]
}

// Stats returns what is counted of a table.
func (t *Tables) Stats(rel delta.RelationID) heap.Stats { return t.Of(rel).Stats(rel) }
