package inspect

import (
	"context"
	"fmt"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

// This file checks that the copies of a relation's data agree: its rows in the heap, its indexes, and its rows in the column store. It
// compares counts and order-independent checksums, so it needs no sort.

// entrySum is the count and an order-independent checksum of the entries of an index.
type entrySum struct {
	count int64
	sum   uint64
}

func (s *entrySum) add(entry, key []byte) {
	s.count, s.sum = s.count+1, s.sum+xxh3.HashSeed(key, xxh3.Hash(entry))
}

// Relation checks a relation at a version for damage, in the caller's goroutine. It reads all rows and undo records, and
// compares the rows with the relation's indexes and, for a table, with the column store.
func Relation(ctx context.Context, at *version.Version, rel *catalog.Relation) (found []version.Finding, _ error) {
	// note adds f to the findings if f.Problem is set, or if err is a Corrupt error, which then becomes the problem. It returns any other
	// error.
	note := func(f version.Finding, err error) error {
		if errs.Is(err, errs.Corrupt) {
			f.Problem, err = err.Error(), nil
		}
		if err == nil && f.Problem != "" {
			found = append(found, f)
		}
		return err
	}
	from, indexes := viewstore.ReadingOf(at), slices.Collect(rel.IndexesWithEntries())
	columns := digester{rel: rel, schema: rel.RowSchema()}
	// A relation that is only in the column store has no second copy to compare with, so its rows are only read.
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
		has, err := summarizeIndex(ctx, from.Heap(rel), x)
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
func summarizeRows(ctx context.Context, from *viewstore.Reading, rel *catalog.Relation, indexes []*catalog.Index) (*digester, []entrySum, error) {
	d, sums := &digester{rel: rel, schema: rel.RowSchema()}, make([]entrySum, len(indexes))
	var r row.Row
	return d, sums, viewstore.ScanStored(ctx, rel, from.Heap(rel), func(key, encoded []byte, weight int64) (err error) {
		if r, err = rows.DecodeBorrowed(rel, encoded, r); err != nil {
			return err
		}
		// In a relation without a key, the encoded row itself identifies the row in the index entries.
		if !rel.Keyed() {
			key = encoded
		}
		for i, x := range indexes {
			// A view's row has no entries in an index whose expressions fail on it.
			if rel.Kind == catalog.MaterializedView && viewstore.CheckExpressions(rel, x, r) != nil {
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
