package follow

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

// entrySum summarizes the entries of an index, in any order.
type entrySum struct {
	count int64
	sum   uint64
}

func (s *entrySum) add(entry, key []byte) {
	s.count, s.sum = s.count+1, s.sum+xxh3.HashSeed(key, xxh3.Hash(entry))
}

// Inspect reads all rows and undo records of a relation at a version, in the caller's goroutine, and compares its indexes and a table's columns with them.
func (r *Views) Inspect(ctx context.Context, at *version.Version, rel *catalog.Relation) (found []version.Finding, _ error) {
	// note makes a finding of damage, and returns any other error.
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
	if rel.Kind == catalog.Stream { // the column store has its only rows
		err := note(version.Finding{Part: version.PartRows}, columns.readColumns(ctx, from))
		return found, err
	}
	inHeap, wanted, err := expected(ctx, from, rel, indexes)
	if err != nil {
		err = note(version.Finding{Part: version.PartRows}, err)
		return found, err
	}
	rowStore := at.Tables
	if rel.Kind == catalog.MaterializedView {
		rowStore = at.Views
	}
	if err := note(version.Finding{Part: version.PartUndo}, rowStore.CheckUndo(ctx, rel.ID)); err != nil {
		return nil, err
	}
	for i, x := range indexes {
		has, err := storedEntries(ctx, from.heap(rel), x)
		f := version.Finding{Part: version.PartIndex, Index: x.Name, IndexID: x.ID, Repairable: true, Problem: mismatch("entries", has.count, wanted[i].count, has == wanted[i])}
		if err := note(f, err); err != nil {
			return nil, err
		}
	}
	if rel.Kind == catalog.Table {
		err = columns.readColumns(ctx, from)
		err = note(version.Finding{Part: version.PartColumns, Repairable: true, Problem: mismatch("rows", columns.rows, inHeap.rows, columns.sum == inHeap.sum)}, err)
	}
	return found, err
}

func mismatch(what string, has, wanted int64, equal bool) string {
	switch {
	case has != wanted:
		return fmt.Sprintf("it has %d %s and should have %d", has, what, wanted)
	case !equal:
		return fmt.Sprintf("some of its %d %s have wrong values", has, what)
	}
	return ""
}

// expected summarizes a relation's rows in its heap, and the entries that they should have in indexes.
func expected(ctx context.Context, from *reading, rel *catalog.Relation, indexes []*catalog.Index) (*digester, []entrySum, error) {
	d, sums := &digester{rel: rel, schema: rel.RowSchema()}, make([]entrySum, len(indexes))
	var r row.Row
	return d, sums, stored(ctx, rel, from.heap(rel), func(key, encoded []byte, weight int64) (err error) {
		if r, err = rows.DecodeBorrowed(rel, encoded, r); err != nil {
			return err
		}
		if !rel.Keyed() {
			key = encoded
		}
		for i, x := range indexes {
			if rel.Kind == catalog.MaterializedView && expressionFailure(rel, x, r) != nil {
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

func storedEntries(ctx context.Context, from heap.Reader, x *catalog.Index) (s entrySum, _ error) {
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

// rebuildsColumns reports whether a tick gives a table another Generation, which asks for its columns to be written again from the heap.
// The request is in the log, so a replay repeats a rebuild that a crash has cut short.
func rebuildsColumns(t *tick.Tick, rel *catalog.Relation) bool {
	return rel.Kind == catalog.Table && slices.ContainsFunc(t.Changed, func(d tick.Definition) bool {
		return d.Before != nil && d.After != nil && d.After.ID == rel.ID && d.After.Generation != d.Before.Generation
	})
}

// rebuildColumns writes those tables' rows, as they are at the end of the tick. Under tick.ColumnsFromTables it writes all tables, once
// the replay has reached their heap.
func (f *follower) rebuildColumns(ctx context.Context, t *tick.Tick) error {
	all := f.o.Rebuild == tick.ColumnsFromTables && !f.tablesAt.Less(t.To)
	if all && t.To != f.tablesAt || !all && len(t.Changed) == 0 {
		return nil
	}
	for _, rel := range t.Catalog.Relations() {
		if all && rel.Kind == catalog.Table || rebuildsColumns(t, rel) {
			if err := f.rebuildColumnsOf(ctx, rel, t.To); err != nil {
				return err
			}
		}
	}
	return nil
}

func (f *follower) rebuildColumnsOf(ctx context.Context, rel *catalog.Relation, at log.Position) error {
	newest, err := f.o.Tables.Snapshot()
	if err != nil {
		return err
	}
	defer func() { _ = newest.Close() }()
	tables, err := newest.AsOf(at)
	if err != nil {
		return err
	}
	apply := func(c columnar.RelationChange) error {
		return f.patiently(ctx, func() error { return f.o.Columnar.ApplyPart(at, c) })
	}
	if err := apply(columnar.RelationChange{Relation: rel.ID, Drop: true}); err != nil {
		return err
	}
	c, bytes := tick.NewChanges(rel), 0
	flush := func() error {
		keys := c.Keys
		d := c.Delta(at, at)
		defer d.Release()
		if bytes = 0; d.Len() == 0 {
			return nil
		}
		return apply(last(d, keys, rel))
	}
	err = stored(ctx, rel, tables, func(key, encoded []byte, _ int64) error {
		if bytes += len(encoded); c.Rows.Len() >= f.o.pieceRows() || bytes >= f.o.pieceBytes() {
			if err := flush(); err != nil {
				return err
			}
		}
		return note(c, rel, heap.Difference{Key: slices.Clone(key), New: encoded})
	})
	if err != nil {
		return err
	}
	return flush()
}
