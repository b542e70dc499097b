package maintain

import (
	"context"
	"fmt"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

// entrySum summarizes the entries of an index, regardless of their order.
type entrySum struct {
	count int64
	sum   uint64
}

func (s *entrySum) add(entry, key []byte) {
	s.count, s.sum = s.count+1, s.sum+xxh3.HashSeed(key, xxh3.Hash(entry))
}

// Inspect checks a relation at a version for damage, in the caller's goroutine. It reads all rows and undo records, and
// compares the rows with the relation's indexes and, for a table, with the column store.
func (r *Views) Inspect(ctx context.Context, at *version.Version, rel *catalog.Relation) (found []version.Finding, _ error) {
	// note records f if it names a problem or if err is Corrupt, and returns any other error.
	note := func(f version.Finding, err error) error {
		if errs.Is(err, errs.Corrupt) {
			f.Problem, err = err.Error(), nil
		}
		if err == nil && f.Problem != "" {
			found = append(found, f)
		}
		return err
	}
	from, indexes := readingOf(at), slices.Collect(rel.IndexesWithEntries())
	columns := digester{rel: rel, schema: rel.RowSchema()}
	if !rel.InHeap() {
		err := note(version.Finding{Part: version.PartRows}, columns.readColumns(ctx, from))
		return found, err
	}
	inHeap, wanted, err := summarizeRows(ctx, from, rel, indexes)
	if err != nil {
		err = note(version.Finding{Part: version.PartRows}, err)
		return found, err
	}
	rowStore := at.Tables
	if rel.Kind == catalog.MaterializedView {
		rowStore = at.View(rel.ID).Rows()
	}
	if err := note(version.Finding{Part: version.PartUndo}, rowStore.CheckUndo(ctx, rel.ID)); err != nil {
		return nil, err
	}
	for i, x := range indexes {
		has, err := summarizeIndex(ctx, from.heap(rel), x)
		f := version.Finding{Part: version.PartIndex, Index: x.Name, IndexID: x.ID, Repairable: true, Problem: describeMismatch("entries", has.count, wanted[i].count, has == wanted[i])}
		if err := note(f, err); err != nil {
			return nil, err
		}
	}
	if rel.Kind == catalog.Table {
		err = columns.readColumns(ctx, from)
		err = note(version.Finding{Part: version.PartColumns, Repairable: true, Problem: describeMismatch("rows", columns.rows, inHeap.rows, columns.sum == inHeap.sum)}, err)
	}
	return found, err
}

func describeMismatch(what string, has, wanted int64, equal bool) string {
	switch {
	case has != wanted:
		return fmt.Sprintf("it has %d %s and should have %d", has, what, wanted)
	case !equal:
		return fmt.Sprintf("some of its %d %s have wrong values", has, what)
	}
	return ""
}

// summarizeRows returns a digest of a relation's rows in its heap, and for each index a summary of the entries that
// those rows should have.
func summarizeRows(ctx context.Context, from *reading, rel *catalog.Relation, indexes []*catalog.Index) (*digester, []entrySum, error) {
	d, sums := &digester{rel: rel, schema: rel.RowSchema()}, make([]entrySum, len(indexes))
	var r row.Row
	return d, sums, scanStored(ctx, rel, from.heap(rel), func(key, encoded []byte, weight int64) (err error) {
		if r, err = rows.DecodeBorrowed(rel, encoded, r); err != nil {
			return err
		}
		if !rel.Keyed() {
			key = encoded
		}
		for i, x := range indexes {
			if rel.Kind == catalog.MaterializedView && checkExpressions(rel, x, r) != nil {
				continue
			}
			for _, entry := range rows.Entries(rel, x, r, key) {
				sums[i].add(entry, rows.EntryValue(rel, x, entry, key))
			}
		}
		d.add(r, weight)
		return nil
	})
}

func summarizeIndex(ctx context.Context, from heap.Reader, x *catalog.Index) (s entrySum, _ error) {
	it := from.IndexScan(x.ID, nil, nil, false)
	defer func() { _ = it.Close() }()
	for it.Next() {
		if ctx.Err() != nil {
			return s, context.Cause(ctx)
		}
		s.add(it.Key(), it.Value())
	}
	return s, it.Err()
}

// rebuildsColumns reports whether a tick changes a table's Generation, which is the request to rebuild its copy in the
// column store from the heap. The request is in the log, so a replay repeats a rebuild that a crash has interrupted.
func rebuildsColumns(t *tick.Tick, rel *catalog.Relation) bool {
	return rel.Kind == catalog.Table && slices.ContainsFunc(t.Changed, func(d tick.Definition) bool {
		return d.Before != nil && d.After != nil && d.After.ID == rel.ID && d.After.Generation != d.Before.Generation
	})
}

// rebuildColumns rewrites, in the column store, each table for which rebuildsColumns holds, with its rows as of the end
// of the tick. Under tick.ColumnsFromTables it rewrites all tables, once the replay has reached the Position of their
// heap.
func (c *source) rebuildColumns(ctx context.Context, t *tick.Tick) error {
	all := c.o.Rebuild == tick.ColumnsFromTables && !c.o.tablesAt.Less(t.To)
	if all && t.To != c.o.tablesAt || !all && len(t.Changed) == 0 {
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

func (c *source) rebuildColumnsOf(ctx context.Context, rel *catalog.Relation, at log.Position) error {
	newest, err := c.o.Tables.Snapshot()
	if err != nil {
		return err
	}
	defer func() { _ = newest.Close() }()
	tables, err := newest.AsOf(at)
	if err != nil {
		return err
	}
	apply := func(change columnar.RelationChange) error {
		return c.o.retryColumnWrite(ctx, func() error { return c.o.Columnar.ApplyPart(at, change) })
	}
	if err := apply(columnar.RelationChange{Relation: rel.ID, Drop: true}); err != nil {
		return err
	}
	var edits []heap.Edit
	bytes := 0
	err = scanStored(ctx, rel, tables, func(key, encoded []byte, _ int64) (err error) {
		edits, bytes = append(edits, heap.Edit{Key: slices.Clone(key), Row: slices.Clone(encoded)}), bytes+len(encoded)
		if len(edits) >= c.o.pieceRows() || bytes >= c.o.pieceBytes() {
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
