package route

import (
	"context"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// isIndependent reports whether a query waits only for its own views. Its version may then be a version.Preview, so all its relations must
// be known, and no other query may share the version.
func (s *Frame) isIndependent(r *Route) bool {
	m := s.session.Modes()
	return m.Independent && r.views && m.AsOf == "" && m.Route != "analytic" && !r.queries && r.lock == txn.AccessShare && !plan.Modifies(r.node) &&
		s.outer == nil && s.around == nil && !s.needsSnapshot() && !s.spreads(r) && !s.readsExchanged(r) &&
		!slices.ContainsFunc(r.relations, func(rel *catalog.Relation) bool {
			return rel.Kind != catalog.MaterializedView && rel.Kind != catalog.Table
		})
}

// acquireIndependent makes the frame read a version that has the query's relations, until release is called.
func (s *Frame) acquireIndependent(ctx context.Context, r *Route) (release func(), err error) {
	var held Version
	err = s.o.AwaitStores(ctx, func(ctx context.Context) (err error) {
		held, err = s.o.Circuits.AcquireFor(ctx, s.wanted(true), r.relations)
		return err
	})
	if err != nil {
		return nil, err
	}
	s.Saw(held.Value.At)
	s.outer = held
	return func() { s.outer, _ = nil, held.Release() }, nil // a query that has started has its own hold
}

// readsPreview reports whether the query that is being opened reads a version.Preview.
func (s *Frame) readsPreview() bool { return s.outer != nil && s.outer.Value.Preview != nil }

// withAdded yields the stored rows of an append-only view, and then the rows that a preview adds.
type withAdded struct {
	exec.Iterator
	added  []arrow.Record
	schema *row.Schema
}

func (it *withAdded) Next() ([]row.Row, error) {
	rows, err := it.Iterator.Next()
	if len(rows) == 0 && err == nil && len(it.added) > 0 {
		rows, it.added = row.AppendRecord(nil, it.added[0], it.schema), it.added[1:]
	}
	return rows, err
}
