package columnar

import (
	"cmp"
	"slices"

	"github.com/RoaringBitmap/roaring/v2"
	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/workers"
)

// An erasure reads a column of the whole relation. That takes too long for later ticks to wait, so it has three steps:
//
//  1. The tick marks the erased rows of the tails dead, and begins a search of the segments.
//  2. While the search runs, the relation takes new rows as usual. Snapshots have a placeholder for it, whose readers wait.
//  3. The search marks its rows dead, in the relation and in the copies behind those placeholders.
//
// Store.erasing is held from the first step to the last. A flush needs it to choose and to replace segments, so the segments stay the same
// meanwhile, and no manifest has the tick without its erasure. The rows of the relation must not expire meanwhile.

// Selection chooses rows by one column, which the relation must have had since it was created.
type Selection struct {
	Column int
	// Has is called with a record of that column alone, from any goroutine, one call at a time.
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

// erasure is a search for the erased rows in the segments of a relation.
type erasure struct {
	of       *relation
	selected []*Selection
	segments []*placed
	// shown are the placeholders that snapshots have got. ended is closed when their readers may go on.
	shown []*Relation
	ended chan struct{}
	// failure is the error of a search that has ended.
	failure error
}

// IsErasing reports whether the segments of a relation are being searched for erased rows.
func (s *Store) IsErasing(id delta.RelationID) bool {
	s.apply.Lock()
	defer s.apply.Unlock()
	r := s.apply.relations[id]
	return r != nil && r.erasure != nil
}

// FindErasures returns, for each search that is running, a channel that is closed at its end. A further erasure waits for all of them.
func (s *Store) FindErasures() (ends []<-chan struct{}) {
	s.apply.Lock()
	defer s.apply.Unlock()
	for _, r := range s.apply.relations {
		if r.erasure != nil {
			ends = append(ends, r.erasure.ended)
		}
	}
	return ends
}

// applyErasing is applyTick for the last part of a tick, which may begin erasures. It leaves their searches to a goroutine.
func (s *Store) applyErasing(pos delta.Position, changes []RelationChange) (full bool, err error) {
	if slices.ContainsFunc(changes, func(c RelationChange) bool { return c.Erase != nil }) {
		s.erasing.Lock()
		defer func() {
			go func() { _ = s.finishErasures() }() // A failure stops the store.
		}()
	}
	return s.applyTick(pos, true, changes)
}

// beginErasure erases the selected rows of a relation without keys. Caller holds erasing and apply, and then calls finishErasures.
func (s *Store) beginErasure(r *relation, selected *Selection) {
	for _, t := range r.tails() {
		first, schema := int64(0), arrow.NewSchema([]arrow.Field{t.schema.Field(selected.Column)}, nil)
		rows := roaring.New()
		for _, rec := range slices.Concat(t.sealed, t.open) {
			selected.addRows(rows, first, array.NewRecord(schema, []arrow.Array{rec.Column(selected.Column)}, rec.NumRows()))
			first += rec.NumRows()
		}
		r.markErased(&t.dead, rows)
	}
	if len(r.segments) == 0 {
		return
	}
	if r.erasure == nil {
		r.erasure = &erasure{of: r, segments: r.segments, ended: make(chan struct{})}
		s.apply.erasures = append(s.apply.erasures, r.erasure)
	}
	r.erasure.selected = append(r.erasure.selected, selected)
}

func (r *relation) markErased(dead *deadRows, rows *roaring.Bitmap) {
	for it := rows.Iterator(); it.HasNext(); {
		if dead.add(it.Next()) {
			r.live--
		}
	}
}

// showErasing returns the placeholder of a relation whose segments are being searched. Caller holds apply.
func (s *Store) showErasing(r *relation) *Relation {
	e := r.erasure
	shown := s.view(&relation{id: r.id, schema: r.schema})
	shown.debt = &debt{ended: e.ended}
	if e.failure != nil {
		shown.failure = e.failure
		return shown
	}
	paid := s.view(r)
	shown.size = paid.size
	shown.debt.paid.Store(paid)
	e.shown = append(slices.DeleteFunc(e.shown, func(old *Relation) bool { return old.refs.Load() == 0 }), shown)
	return shown
}

// finishErasures runs the searches that have begun, and unlocks erasing. An error stops the store.
func (s *Store) finishErasures() (failure error) {
	defer s.erasing.Unlock()
	s.apply.Lock()
	erasures := s.apply.erasures
	s.apply.erasures = nil
	s.apply.Unlock()
	for _, e := range erasures {
		var found map[*segment]*roaring.Bitmap
		err := errs.Guard(func() (err error) {
			found, err = s.searchErased(e)
			return err
		})
		s.endErasure(e, found, err)
		failure = cmp.Or(failure, err)
	}
	return failure
}

// searchErased returns the erased rows of each segment.
func (s *Store) searchErased(e *erasure) (map[*segment]*roaring.Bitmap, error) {
	defer workers.BeginRare()()
	found := map[*segment]*roaring.Bitmap{}
	for _, g := range e.segments {
		rows := roaring.New()
		found[g.segment] = rows
		for _, selected := range e.selected {
			err := s.readSegment(g.segment, []int{selected.Column}, func(first int64, column arrow.Record) error {
				selected.addRows(rows, first, column)
				return nil
			})
			if err != nil && !s.tolerates(err) { // Nothing can read a damaged segment.
				return nil, err
			}
		}
	}
	return found, nil
}

// endErasure marks the rows that a search has found dead, or else passes its failure on to the readers.
func (s *Store) endErasure(e *erasure, found map[*segment]*roaring.Bitmap, failure error) {
	s.apply.Lock()
	defer s.apply.Unlock()
	defer close(e.ended)
	for _, shown := range e.shown {
		if !shown.retainIfHeld() {
			continue
		}
		if failure == nil {
			shown.debt.paid.Load().removeRows(found)
		} else {
			shown.failure = failure
			shown.debt.paid.Swap(nil).release()
		}
		shown.release()
	}
	if failure != nil {
		e.failure, s.apply.failed = failure, cmp.Or(s.apply.failed, failure)
		return
	}
	for _, g := range e.segments {
		e.of.markErased(&g.dead, found[g.segment])
	}
	e.of.erasure = nil
	s.noteChange(e.of)
}

// removeRows marks rows of segments dead in a copy that nobody has read yet.
func (r *Relation) removeRows(rows map[*segment]*roaring.Bitmap) {
	for i := range r.Segments {
		g := &r.Segments[i]
		if rows[g.segment].IsEmpty() {
			continue
		}
		dead := rows[g.segment].Clone()
		if g.Deleted != nil { // Or would modify the shared bitmap.
			dead.AddMany(g.Deleted.ToArray())
			r.Rows += int64(g.Deleted.GetCardinality())
		}
		g.Deleted = dead
		r.Rows -= int64(dead.GetCardinality())
	}
}
