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

// An erasure reads one column of a whole relation, and marks the rows that it finds dead. It searches one segment or tail at a time without
// the store's lock, so other relations and flushes go on. A flush may meanwhile move rows into a new segment. The erasure therefore ends
// only when it has searched every segment and tail that the relation has at that moment.

// Selection chooses rows by one column, which the relation must have had since it was created.
type Selection struct {
	Column int
	// Has is called with a record of that column alone.
	Has func(column arrow.Record, row int) bool
}

// addRows adds the numbers of a record's selected rows, which begin with first.
func (c *Selection) addRows(rows *roaring.Bitmap, first int64, column arrow.Record) {
	for i := range int(column.NumRows()) {
		if c.Has(column, i) {
			rows.Add(uint32(first) + uint32(i))
		}
	}
}

// Erase deletes the selected rows of a relation without keys, as a part of the tick that ends at pos. It is called before the tick's Apply,
// or before the end of its Background, and nothing else may change the relation meanwhile. After an error or a crash it is called again.
func (s *Store) Erase(ctx context.Context, pos delta.Position, id delta.RelationID, selected Selection) error {
	s.apply.Lock()
	isSaved := !s.savedPosition(id).Less(pos)
	s.apply.Unlock()
	if isSaved { // The relation may have later rows of the same key.
		return nil
	}
	return s.erase(ctx, id, selected)
}

func (s *Store) erase(ctx context.Context, id delta.RelationID, selected Selection) error {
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
		if err != nil && !s.tolerates(err) { // Nothing can read a damaged segment.
			return err
		}
		s.markErased(id, p.dead, found)
		searched[p.dead] = true
	}
}

// portion is a segment or a tail of a relation. The address of its dead rows identifies it.
type portion struct {
	dead  *deadRows
	files *refCount
	// segment is nil for a tail, which has records instead.
	segment *segment
	records []arrow.Record
}

// listPortions returns the segments and tails of a relation, which the store need not have. Caller holds apply.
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

// holdUnsearched returns a portion that an erasure has yet to search. The caller must release its files.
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

// search adds the numbers of a portion's selected rows to found.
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

// markErased marks rows of a portion dead, unless a flush has replaced that portion.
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
	s.apply.sourceChanges++
	s.noteChange(r)
}
