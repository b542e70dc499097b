package columnar

import (
	"context"
	"slices"

	"github.com/RoaringBitmap/roaring/v2"
	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/workers"
)

// An erasure deletes the rows of a relation that a predicate on one column selects. It reads that column of the whole relation, and marks the
// selected rows dead. It searches one Parquet segment, or one tail of unflushed rows, at a time. It does not hold the store's lock meanwhile,
// so other relations and flushes go on. A flush may then move rows into a new segment. The erasure therefore ends only when it has searched
// every segment and tail that the relation has at that moment.

// Selection chooses rows by one column, which the relation must have had since it was created.
type Selection struct {
	Column int
	// Has reports whether a row is selected. The record that it receives has only the column Column.
	Has func(column arrow.Record, row int) bool
}

// addRows adds the numbers of a record's selected rows to the bitmap. first is the number of the record's first row.
func (c *Selection) addRows(rows *roaring.Bitmap, first int64, column arrow.Record) {
	for i := range int(column.NumRows()) {
		if c.Has(column, i) {
			rows.Add(uint32(first) + uint32(i))
		}
	}
}

// Erase deletes the selected rows of a relation without keys, as a part of the tick that ends at pos. It must be called before the tick's
// Apply, or before Background.End if the tick is applied in the background. Nothing else may change the relation meanwhile. After an error or
// a crash the caller calls it again.
func (s *Store) Erase(ctx context.Context, pos delta.Position, id delta.RelationID, selected Selection) error {
	s.apply.Lock()
	isSaved := !s.savedPosition(id).Less(pos)
	s.apply.Unlock()
	// The relation already has this tick on disk. Erasing again could delete matching rows that were appended after the erasure.
	if isSaved {
		return nil
	}
	return s.erase(ctx, id, selected)
}

func (s *Store) erase(ctx context.Context, id delta.RelationID, selected Selection) error {
	// While a long erasure runs, the process may use spare threads, so that requests need not wait for a core.
	defer workers.BeginRare()()
	searched := map[*deadRows]bool{}
	for {
		p, ok := s.holdUnsearched(id, searched)
		if !ok {
			return nil
		}
		found := roaring.New()
		err := errs.Guard(func() error { return s.search(ctx, p, selected, found) })
		p.files.release()
		// If the store tolerates damage, a damaged segment is skipped, because no query can read its rows either.
		if err != nil && !s.tolerates(err) {
			return err
		}
		s.markErased(id, p.dead, found)
		searched[p.dead] = true
	}
}

// portion is one Parquet segment of a relation, or one tail of its unflushed rows. The pointer dead also serves as the portion's identity.
type portion struct {
	dead  *deadRows
	files *refCount
	// segment is nil for a tail, which has records instead.
	segment *segment
	records []arrow.Record
}

// listPortions returns the segments and tails of a relation, or nil if the store does not have the relation. The caller holds Store.apply.
func (s *Store) listPortions(id delta.RelationID) (list []portion) {
	r := s.apply.relations[id]
	if r == nil {
		return nil
	}
	for _, g := range r.segments {
		list = append(list, portion{dead: &g.dead, files: &g.refCount, segment: g.segment})
	}
	for _, t := range r.tails() {
		list = append(list, portion{dead: &t.dead, files: &t.refCount, records: slices.Concat(t.sealed, t.open)})
	}
	return list
}

// holdUnsearched returns a segment or tail of the relation that is not in searched, or false if there is none. It takes a reference to the
// portion's files, which the caller must release.
func (s *Store) holdUnsearched(id delta.RelationID, searched map[*deadRows]bool) (portion, bool) {
	s.apply.Lock()
	defer s.apply.Unlock()
	for _, p := range s.listPortions(id) {
		if !searched[p.dead] {
			p.files.retain()
			return p, true
		}
	}
	return portion{}, false
}

// search adds to found the numbers of the selected rows in one segment or tail.
func (s *Store) search(ctx context.Context, p portion, selected Selection, found *roaring.Bitmap) error {
	if p.segment != nil {
		return s.readSegment(p.segment, []int{selected.Column}, func(first int64, column arrow.Record) error {
			selected.addRows(found, first, column)
			return context.Cause(ctx)
		})
	}
	first := int64(0)
	for _, rec := range p.records {
		schema := arrow.NewSchema([]arrow.Field{rec.Schema().Field(selected.Column)}, nil)
		selected.addRows(found, first, array.NewRecord(schema, []arrow.Array{rec.Column(selected.Column)}, rec.NumRows()))
		first += rec.NumRows()
	}
	return nil
}

// markErased marks the given rows of one segment or tail dead. The argument dead is the bitmap of that segment or tail. It does nothing if a
// flush has replaced the segment or tail, because erase then searches the new segment.
func (s *Store) markErased(id delta.RelationID, dead *deadRows, rows *roaring.Bitmap) {
	s.apply.Lock()
	defer s.apply.Unlock()
	if !slices.ContainsFunc(s.listPortions(id), func(p portion) bool { return p.dead == dead }) {
		return
	}
	r := s.apply.relations[id]
	for it := rows.Iterator(); it.HasNext(); {
		if dead.add(it.Next()) {
			r.live--
			r.dirty = true
		}
	}
	// The count makes the next flush call the function that DeriveFrom has set, before it saves a partly applied tick.
	s.apply.sourceChanges++
	s.noteChange(r)
}
