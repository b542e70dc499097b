package columnar

import (
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// A derived relation holds the rows of an append-only materialized view. Its rows are not in the log, so Apply does not change it. Extend
// and Trim do, at any Position of the store. Its rows are numbered from 0 in the order of their arrival, and these numbers (ordinals) make
// both calls idempotent after a crash. Its Parquet segments and its tails (the unflushed rows in memory) stay in that order, and rows are
// removed only from the front.

// Derived describes a derived relation, which holds the rows of an append-only materialized view.
type Derived struct {
	// Birth distinguishes the relation from an earlier relation with the same id, whose definition was never committed.
	Birth delta.Position `json:"birth"`
	// Next is the ordinal of the next row.
	Next int64 `json:"next"`
	// Restarted is the last append at which all rows were replaced; zero if they never were.
	Restarted delta.Position `json:"restarted,omitzero"`
}

// Extension holds rows to append to a derived relation.
type Extension struct {
	Relation delta.RelationID
	Birth    delta.Position
	// Rows has the relation's schema, or more nullable columns at the end. The store keeps the record, which may be empty.
	Rows arrow.Record
	// First is the ordinal of the first row. Visitors receive the ordinal of a row as Origin.Index.
	First int64
	// At is the append that brought the rows, and Time their arrival in Unix microseconds.
	At   delta.Position
	Time int64
}

// Storable reports whether the store can hold rows of a schema.
func Storable(schema *arrow.Schema) bool {
	return schema.NumFields() > 0 && checkStorable(schema) == nil
}

// DeriveFrom sets the function that flushes the source, the store from which the derived relations get their rows. A flush calls it before
// making their changes durable, so that no crash leaves a derived relation ahead of the source. A flush also calls it before saving a
// partly applied tick. The source has reached that tick, so its Position tells the next start how far the saved rows may reach.
func (s *Store) DeriveFrom(flushSource func() error) {
	s.apply.Lock()
	defer s.apply.Unlock()
	s.apply.flushSource = flushSource
}

// flushSource calls the function of DeriveFrom if a derived relation has changed, or a part has been applied. A flush calls it after it
// has frozen the rows to write, and before it writes the manifest.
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

// Extend appends rows to a derived relation, which it creates if necessary, and makes them visible. It leaves out the rows that the
// relation has already. It may be called beside Apply. Errors: those of Apply.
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
		if _, err := r.checkSchema(e.Rows.Schema()); err != nil {
			return false, err
		}
		if err := s.widen(r, e.Rows.Schema(), nil); err != nil {
			return false, err
		}
	}
	if e.First > r.derived.Next { // the rows in between have expired at the source, or are lost
		r.trim(r.derived.Next)
		r.derived.Next = e.First
	}
	rows := e.Rows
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
	r.tail.recordAppends(e.At, &RelationChange{Rows: rows}, r.derived.Next)
	r.tail.arrivals = r.tail.arrivals.add(arrival{r.tail.rows() + rows.NumRows(), e.Time, e.Time, e.At, newestOf(rows)})
	r.live += rows.NumRows()
	r.derived.Next += rows.NumRows()
	a.failed = r.tail.append(rows)
	return s.isMemoryFull(), a.failed
}

// publishDerived makes a change of a derived relation visible. Caller holds apply.
func (s *Store) publishDerived(r *relation) {
	a := &s.apply
	r.dirty = true
	a.sourceChanges++
	s.noteChange(r)
	s.publish()
	s.requestFlushIfDue()
}

// Trim removes the rows of a derived relation whose ordinals are below before, which its source had removed by the Position at. Unless
// restarted is zero, it becomes Derived.Restarted. The changes up to lost can no longer be read afterwards.
func (s *Store) Trim(id delta.RelationID, before int64, at, restarted, lost delta.Position) {
	s.apply.Lock()
	defer s.apply.Unlock()
	r := s.apply.relations[id]
	if r == nil || r.derived == nil {
		return
	}
	if r.firstOrdinal() < before { // This includes rows that the source has removed before they were copied.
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

// firstOrdinal is the ordinal of the first living row of a derived relation.
func (r *relation) firstOrdinal() int64 { return r.derived.Next - r.live }

// eachArrival calls f for the arrivals (ranges of rows that expire together) of a derived relation that have living rows, oldest first,
// until f returns false. The living rows of an arrival begin at from.
func (r *relation) eachArrival(f func(dead *deadRows, from int64, a arrival) bool) {
	visit := func(list arrivals, dead *deadRows) bool {
		for _, a := range list {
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
		n := min(before-r.firstOrdinal(), a.End-from)
		if n > 0 {
			a.End = from + n
			r.expireArrival(dead, from, a)
		}
		return n > 0
	})
}

// ExpiredBefore returns the ordinal of the first row of a derived relation that would survive an expiration. It removes nothing. The
// parameter until is the latest time of arrival that expires, and now is the time of the expiration, both in Unix microseconds.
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
		before += a.End - max(from, counted[dead])
		counted[dead] = a.End
		return true
	})
	return before
}

// Redate gives all rows of a derived relation one time of arrival.
func (s *Store) Redate(id delta.RelationID, time int64) {
	s.flushing.Lock() // a flush that is running would install the old times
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

// Discard removes a derived relation.
func (s *Store) Discard(id delta.RelationID) {
	s.apply.Lock()
	defer s.apply.Unlock()
	if r := s.apply.relations[id]; r != nil && r.derived != nil {
		s.drop(r)
		s.publishDerived(r)
	}
}

// DerivedSnapshot is Snapshot for a reader of derived relations alone, which are complete during a replay too. Errors: Unavailable after Close.
func (s *Store) DerivedSnapshot() (*Snapshot, error) {
	v := s.published.acquire()
	if v == nil {
		return nil, errs.New(errs.Unavailable, "columnar: the store is closed")
	}
	return &Snapshot{store: s, v: v}, nil
}

// copyDerived returns a copy of the relation's description, or nil if the relation is not derived.
func (r *relation) copyDerived() *Derived {
	if r.derived == nil {
		return nil
	}
	return new(*r.derived)
}

// keepOrder removes a segment of a derived relation from toMerge, the set of segments to rewrite, if its rows would move behind the rows of a
// later segment.
func (r *relation) keepOrder(toMerge map[*segmentState]bool) {
	blocked := false
	for _, g := range slices.Backward(r.segments) {
		blocked = blocked || !toMerge[g]
		if blocked && g.dead.count() < g.rows {
			delete(toMerge, g)
		}
	}
}

// emptyDerived is copyDerived for the manifest's entry of a relation that has never been flushed.
func (r *relation) emptyDerived() *Derived {
	if r.derived == nil {
		return nil
	}
	return &Derived{Birth: r.derived.Birth}
}
