package viewstore

import (
	"context"
	"iter"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file lets the row executor scan a Reading, which shows all relations as of one Position. A view without an incremental form runs its
// whole query that way.

// Get implements exec.Source.
func (r *Reading) Get(ctx context.Context, rel *catalog.Relation, key []row.Value, want []int, lock plan.LockStrength) (row.Row, bool, error) {
	return (&exec.HeapSource{Reader: r.Heap(rel)}).Get(ctx, rel, key, want, lock)
}

// queryRows is the number of rows of a stream that the row executor receives at a time.
const queryRows = 4096

// Scan implements exec.Source.
func (r *Reading) Scan(ctx context.Context, q *exec.ScanRequest) (exec.Iterator, error) {
	kind := q.Relation.Kind
	// An append-only view is in the column store, but its indexes refer to a second copy of its rows in the key-value store (the heap).
	isViewInHeap := kind == catalog.MaterializedView && (q.Index != nil || !q.Relation.AppendOnly)
	if kind == catalog.Table || kind == catalog.Rejected || isViewInHeap {
		return (&exec.HeapSource{Reader: r.Heap(q.Relation)}).Scan(ctx, q)
	}
	it, schema := &pullIterator{}, q.Relation.RowSchema()
	it.next, it.stop = iter.Pull(func(yield func([]row.Row) bool) {
		it.err = r.ScanInput(ctx, q.Relation.ID, nil, queryRows, tick.MaxPieceBytes, func(b processors.Batch) error {
			if !yield(row.AppendRecord(nil, b.Rows, schema)) {
				return context.Canceled
			}
			return nil
		})
	})
	return it, nil
}

// pullIterator adapts a scan that pushes its rows to a callback into an exec.Iterator.
type pullIterator struct {
	next func() ([]row.Row, bool)
	stop func()
	err  error
}

func (p *pullIterator) Next() ([]row.Row, error) {
	rows, _ := p.next()
	return rows, p.err
}

func (p *pullIterator) Close() error {
	p.stop()
	return nil
}

// RemoveDroppedIndexes returns a plan whose scans use only indexes that are available in the given Reading. A view without an incremental
// form needs this, because it keeps its plan when an index of an input is dropped.
func RemoveDroppedIndexes(node plan.Node, in *Reading) plan.Node {
	return plan.Rewrite(node, func(n plan.Node) plan.Node {
		s, ok := n.(*plan.Scan)
		if !ok {
			return n
		}
		now, ok := in.Catalog.ByID(s.Relation.ID)
		// The scan stays as it is if its definition is current, unless the tables are read through undo records (Undone), which rules out all indexes.
		if !ok || now == s.Relation && !in.Undone {
			return n
		}
		isUsable := map[delta.RelationID]bool{}
		for x := range now.IndexesWithEntries() {
			isUsable[x.ID] = !in.Undone
		}
		scan, rel := *s, *s.Relation
		rel.Indexes = slices.DeleteFunc(slices.Clone(rel.Indexes), func(x catalog.Index) bool { return !isUsable[x.ID] })
		rel.ForeignKeys = slices.DeleteFunc(slices.Clone(rel.ForeignKeys), func(fk catalog.ForeignKey) bool { return !isUsable[fk.ID] })
		scan.Relation = &rel
		return &scan
	})
}
