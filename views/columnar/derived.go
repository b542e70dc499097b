package columnar

import (
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// A derived relation holds a copy of the rows of an append-only materialized view. The original rows are in another store, called the source.
// They are not in the log, so Apply does not change the relation. Instead Extend adds rows and Trim removes them, independently of the
// store's Position. The rows are numbered from 0 in the order of their arrival, and these numbers (ordinals) make both calls idempotent after
// a crash. The relation's Parquet segments and tails (the unflushed rows in memory) stay in that order, and rows are removed only from the
// front.

// Derived describes a derived relation, which holds the rows of an append-only materialized view.
type Derived struct {
	// Birth distinguishes the relation from an earlier relation that had the same id, but whose definition was never committed.
	Birth delta.Position `json:"birth"`
	// Next is the number (the ordinal) that the next appended row gets. A view's rows are numbered from 0 in the order of their arrival.
	Next int64 `json:"next"`
	// Restarted is the Position at which all rows of the view were last replaced. It is zero if they never were.
	Restarted delta.Position `json:"restarted,omitzero"`
}

// Extension holds rows to append to the stored copy of an append-only materialized view (a derived relation).
type Extension struct {
	Relation delta.RelationID
	Birth    delta.Position
	// Rows has the relation's schema, or more nullable columns at the end. The store keeps the record, which may be empty.
	Rows arrow.Record
	// First is the number (the ordinal) of the first of these rows among all rows of the view. A Visitor receives a row's number as
	// Origin.Index.
	First int64
	// At is the Position of the append that brought the rows. Time is when they arrived, in Unix microseconds.
	At   delta.Position
	Time int64
}

// Storable reports whether the store can hold rows of a schema.
func Storable(schema *arrow.Schema) bool {
	return schema.NumFields() > 0 && checkStorable(schema) == nil
}

// DeriveFrom sets the function that flushes the source, which is the store from which the append-only views in this store are copied. A flush
// calls the function before it makes changes of those views durable, so that no crash leaves a copy ahead of the source.
//
// A flush also calls the function before it saves a partly applied tick. The source has already reached that tick. After a restart, the
// source's Position is therefore an upper bound for the Positions of the saved rows.
func (s *Store) DeriveFrom(flushSource func() error) {
	s.apply.Lock()
	defer s.apply.Unlock()
	s.apply.flushSource = flushSource
}

// flushSource calls the function that DeriveFrom has set, so that this store is never durably ahead of the store that the function flushes.
// It does nothing unless an append-only view has changed, or a part of a tick has been applied, since the last call. A flush calls it after
// choosing the rows to write, and before writing the manifest.
func (s *Store) flushSource() error {
	a := &s.apply
	a.Lock()
	flush, changes := a.flushSource, a.sourceChanges
	a.Unlock()
	if flush == nil || changes == s.flushedChanges {
		return nil
	}
	if err := flush(); err != nil {
		return fileError("flush the source of", s.opts.Dir, err)
	}
	s.flushedChanges = changes
	return nil
}

// Extend appends rows to the copy of an append-only view (a derived relation), and makes them visible. It creates the relation if necessary,
// and skips the rows that the relation already has. It may be called concurrently with Apply. Errors: those of Apply.
func (s *Store) Extend(e Extension) error {
	full, err := s.extend(e)
	if err != nil || !full {
		return err
	}
	return s.flush(overBudgetOnly)
}

func (s *Store) extend(e Extension) (full bool, err error) {
	a := &s.apply
	a.Lock()
	defer a.Unlock()
	if a.failed != nil {
		return false, a.failed
	}
	r := a.relations[e.Relation]
	if r == nil {
		r = &relation{id: e.Relation, schema: e.Rows.Schema(), derived: &Derived{Birth: e.Birth}}
		a.relations[r.id] = r
	}
	if r.derived == nil {
		return false, errs.New(errs.Internal, "columnar: relation %d is not derived", r.id)
	}
	defer s.publishDerived(r)
	if !r.schema.Equal(e.Rows.Schema()) {
		if err := r.checkSchema(e.Rows.Schema()); err != nil {
			return false, err
		}
		// No tail has been prepared for the new schema, so the argument is nil, and widen creates one.
		if err := s.widen(r, e.Rows.Schema(), nil); err != nil {
			return false, err
		}
	}
	// The rows before e.First have expired in the store from which they are copied, or are lost. Row numbers must be consecutive, so all rows
	// that the relation still has are removed too.
	if e.First > r.derived.Next {
		r.trim(r.derived.Next)
		r.derived.Next = e.First
	}
	rows := e.Rows
	// The relation already has the rows whose numbers are below Next, so they are skipped.
	if known := min(r.derived.Next-e.First, rows.NumRows()); known > 0 {
		rows = rows.NewSlice(known, rows.NumRows())
	}
	if rows.NumRows() == 0 {
		return s.isMemoryFull(), nil
	}
	if r.tail == nil {
		if r.tail, err = newTail(s.fs, s.tailPath(r.id), r.schema); err != nil {
			return false, err
		}
	}
	// The tail records which append brought the rows, for readers of changes, and when they arrived, for expiry.
	r.tail.recordAppends(e.At, &RelationChange{Rows: rows}, r.derived.Next)
	r.tail.arrivals = r.tail.arrivals.add(arrival{r.tail.rows() + rows.NumRows(), e.Time, e.Time, e.At, newestOf(rows)})
	r.live += rows.NumRows()
	r.derived.Next += rows.NumRows()
	a.failed = r.tail.append(rows)
	return s.isMemoryFull(), a.failed
}

// publishDerived makes a change of an append-only view visible to readers at once, without waiting for a tick. The caller holds Store.apply.
func (s *Store) publishDerived(r *relation) {
	a := &s.apply
	r.dirty = true
	a.sourceChanges++
	s.noteChange(r)
	s.publish()
	s.requestFlushIfDue()
}

// Trim removes the oldest rows of an append-only view (a derived relation), namely those whose row numbers are below before. The other
// arguments describe the removal in the store from which the rows are copied. That store had removed the rows by the Position at. It last
// replaced all rows at restarted, which is zero if it never did. The view's changes up to the Position lost can no longer be read afterwards.
func (s *Store) Trim(id delta.RelationID, before int64, at, restarted, lost delta.Position) {
	s.apply.Lock()
	defer s.apply.Unlock()
	r := s.apply.relations[id]
	if r == nil || r.derived == nil {
		return
	}
	// The expiry is recorded even if this relation is empty, because the source store may have removed rows before they were copied here.
	if r.firstOrdinal() < before {
		r.history.LastExpiry = maxPosition(r.history.LastExpiry, at)
	}
	hasRowsToTrim := r.live > 0 && r.firstOrdinal() < before
	if hasRowsToTrim || r.derived.Restarted.Less(restarted) {
		r.trim(before)
		r.derived.Restarted = maxPosition(r.derived.Restarted, restarted)
		r.history.Expired = maxPosition(r.history.Expired, lost)
		s.publishDerived(r)
	}
}

// firstOrdinal returns the row number of the oldest live row of an append-only view. Rows are removed only from the front, so the live rows
// are the last r.live rows.
func (r *relation) firstOrdinal() int64 { return r.derived.Next - r.live }

// eachArrival calls f for each arrival (a range of rows that expire together) of an append-only view that has live rows, oldest first, until
// f returns false. f receives the bitmap of dead rows of the arrival's segment or tail. from is the first live row of that segment or tail,
// which may lie in an earlier arrival.
func (r *relation) eachArrival(f func(dead *deadRows, from int64, a arrival) bool) {
	visit := func(list arrivals, dead *deadRows) bool {
		for _, a := range list {
			// Rows die only from the front, so the number of dead rows is also the number of the first live row.
			if from := dead.count(); from < a.End && !f(dead, from, a) {
				return false
			}
		}
		return true
	}
	for _, g := range r.segments {
		if !visit(g.arrivals, &g.dead) {
			return
		}
	}
	for _, t := range r.tails() {
		if !visit(t.arrivals, &t.dead) {
			return
		}
	}
}

func (r *relation) trim(before int64) {
	r.eachArrival(func(dead *deadRows, from int64, a arrival) bool {
		// n is the number of this arrival's live rows that are below before. firstOrdinal rises as the rows expire.
		n := min(before-r.firstOrdinal(), a.End-from)
		if n > 0 {
			a.End = from + n
			r.expireArrival(dead, from, a)
		}
		return n > 0
	})
}

// ExpiredBefore returns the row number of the first row of an append-only view that would survive an expiry. It removes nothing. The
// parameter until is the latest time of arrival that expires, and now is the time of the expiry, both in Unix microseconds.
func (s *Store) ExpiredBefore(id delta.RelationID, until, now int64) int64 {
	s.apply.Lock()
	defer s.apply.Unlock()
	r := s.apply.relations[id]
	if r == nil || r.derived == nil {
		return 0
	}
	until = AlignedExpiry(until, now)
	before := r.firstOrdinal()
	counted := map[*deadRows]int64{} // the row up to which each segment or tail has been counted
	r.eachArrival(func(dead *deadRows, from int64, a arrival) bool {
		if a.Last > until {
			return false
		}
		// This adds the arrival's live rows. They begin at the first live row or at the end of the previous arrival, whichever is later.
		before += a.End - max(from, counted[dead])
		counted[dead] = a.End
		return true
	})
	return before
}

// Redate sets the arrival time of all rows of an append-only view, from which their retention period counts. time is in Unix microseconds.
func (s *Store) Redate(id delta.RelationID, time int64) {
	s.flushing.Lock() // A concurrent flush would give its new segment the old times.
	defer s.flushing.Unlock()
	s.apply.Lock()
	defer s.apply.Unlock()
	r := s.apply.relations[id]
	if r == nil || r.derived == nil {
		return
	}
	redated := func(list arrivals) arrivals {
		list = slices.Clone(list)
		for i := range list {
			list[i].First, list[i].Last = time, time
		}
		return list
	}
	for _, g := range r.segments {
		g.arrivals = redated(g.arrivals)
	}
	for _, t := range r.tails() {
		t.arrivals = redated(t.arrivals)
	}
	s.publishDerived(r)
}

// Discard removes the stored copy of an append-only view. It does nothing for any other kind of relation.
func (s *Store) Discard(id delta.RelationID) {
	s.apply.Lock()
	defer s.apply.Unlock()
	if r := s.apply.relations[id]; r != nil && r.derived != nil {
		s.drop(r)
		s.publishDerived(r)
	}
}

// DerivedSnapshot is like Snapshot, but also succeeds during the replay after a restart. The caller must read only append-only views (derived
// relations) from it, which do not depend on the replay. Errors: Unavailable after Close.
func (s *Store) DerivedSnapshot() (*Snapshot, error) {
	v := s.published.acquire()
	if v == nil {
		return nil, errs.New(errs.Unavailable, "columnar: the store is closed")
	}
	return &Snapshot{store: s, v: v}, nil
}

// copyDerived returns a copy of r.derived, or nil if the relation is not an append-only view.
func (r *relation) copyDerived() *Derived {
	if r.derived == nil {
		return nil
	}
	return new(*r.derived)
}

// keepOrder removes segments from toMerge, the set that a flush will merge, so that the rows of an append-only view stay in order. The merged
// segment becomes the last one. A segment with live rows can therefore be merged only if all later segments are merged too.
func (r *relation) keepOrder(toMerge map[*segmentState]bool) {
	blocked := false
	for _, g := range slices.Backward(r.segments) {
		blocked = blocked || !toMerge[g]
		if blocked && g.dead.count() < g.rows {
			delete(toMerge, g)
		}
	}
}

// emptyDerived returns the Derived for the manifest's entry of an append-only view that has never been flushed, and so has no rows on disk.
// It returns nil for any other kind of relation.
func (r *relation) emptyDerived() *Derived {
	if r.derived == nil {
		return nil
	}
	return &Derived{Birth: r.derived.Birth}
}
