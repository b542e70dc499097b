package columnwriter

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// This file replaces a table's copy in the column store with the table's rows from the heap, which is the row store. That happens when a
// catalog record requests it, and when a starting server fills an empty column store.

// rebuildsColumns reports whether a tick changes a table's Generation, which is the request to rebuild its copy in the
// column store from the heap. The request is in the log, so a replay repeats a rebuild that a crash has interrupted.
func rebuildsColumns(t *tick.Tick, rel *catalog.Relation) bool {
	return slices.ContainsFunc(t.Changed, func(d tick.Definition) bool { return asksForRebuild(d) && d.After.ID == rel.ID })
}

func asksForRebuild(d tick.Definition) bool {
	return d.Before != nil && d.After != nil && d.After.Kind == catalog.Table && d.After.Generation != d.Before.Generation
}

// rebuildColumns rewrites tables in the column store from the heap, with their rows as of the end of the tick. It normally rewrites the tables
// whose Generation the tick changes. If the server is filling an empty column store (tick.ColumnsFromTables), it rewrites all tables, in the
// replayed tick that reaches the heap's Position.
func (c *Writer) rebuildColumns(ctx context.Context, t *tick.Tick) error {
	all := c.o.Rebuild == tick.ColumnsFromTables && !c.replay.TablesAt.Less(t.To)
	if all && t.To != c.replay.TablesAt {
		return nil
	}
	if !all && !slices.ContainsFunc(t.Changed, asksForRebuild) {
		return nil
	}
	for _, rel := range t.Catalog.Relations() {
		if all && rel.Kind == catalog.Table || rebuildsColumns(t, rel) {
			if err := c.rebuildColumnsOf(ctx, rel, t.To); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *Writer) rebuildColumnsOf(ctx context.Context, rel *catalog.Relation, at log.Position) error {
	newest, err := c.o.Tables.Snapshot()
	if err != nil {
		return err
	}
	defer func() { _ = newest.Close() }()
	tables, err := newest.AsOf(at)
	if err != nil {
		return err
	}
	defer func() { _ = tables.Close() }()
	apply := func(change columnar.RelationChange) error {
		return c.o.RetryColumnWrite(ctx, func() error { return c.o.Columnar.ApplyPart(at, change) })
	}
	// The old copy is dropped, and the heap's rows are then added in parts of bounded size.
	if err := apply(columnar.RelationChange{Relation: rel.ID, Drop: true}); err != nil {
		return err
	}
	var edits []heap.Edit
	bytes := 0
	err = viewstore.ScanStored(ctx, rel, tables, func(key, encoded []byte, _ int64) (err error) {
		edits = append(edits, heap.Edit{Key: slices.Clone(key), Row: slices.Clone(encoded)})
		bytes += len(encoded)
		if len(edits) >= c.o.PieceRows() || bytes >= c.o.PieceBytes() {
			err = apply(c.columnEdits(rel, edits, false))
			edits, bytes = edits[:0], 0
		}
		return err
	})
	if err != nil || len(edits) == 0 {
		return err
	}
	return apply(c.columnEdits(rel, edits, false))
}
