package route

import (
	"context"
	"errors"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// source is what the row executor reads in one statement: a version (the state of all stores at one Position), or the newest applied rows
// of tables, with the transaction's own changes over both.
type source struct {
	s *Frame
	// held is the version that the statement reads. It is nil if the statement reads the newest rows of tables.
	held Version
	// cut keeps that version open on the other shards. It is nil if they are not read.
	cut *dist.Cut
	// newest is a snapshot of the tables' heap, used when there is no version, so that one statement sees one state.
	newest *heap.Snapshot
	// single says that the statement reads one relation once, by key or under row locks, and so needs no snapshot.
	single bool
	// unchecked says that CheckDefinitions has yet to run, which it does after that one read.
	unchecked bool
	// own are the transaction's changes when the statement began.
	own txn.Frozen
	// lent says that newest and own belong to the statement around this one.
	lent bool
	// readAt is the end of the log after the last read of a source that has no fixed state.
	readAt log.Position
	// route is the query, or nil, and args are its parameters.
	// noted lists the relations whose reads have already been recorded for a SERIALIZABLE transaction: see source.read.
	route *Route
	args  []row.Value
	noted []delta.RelationID
}

// past reports whether the statement reads an earlier state (miracledb.as_of) or a preview, neither of which has indexes.
func (s *source) past() bool { return s.held != nil && s.held.Value.Of != nil }

// fix takes a snapshot, so that the source reads the present state however late its rows are fetched. A single read by key skips the
// snapshot, for speed. If check is set, the route's definitions are checked once the state is fixed.
func (s *source) fix(r *Route, check bool) (err error) {
	switch {
	case s.held != nil || s.newest != nil:
		return nil
	case !r.pinned && (s.single || len(r.relations) == 0):
		s.unchecked = check && s.single && !r.locks
		return nil
	}
	if s.newest, err = s.s.o.Tables.Snapshot(); err != nil || !check {
		return err
	}
	return s.s.CheckDefinitions(r.relations...)
}

// check runs the deferred CheckDefinitions after the read of a source that has no snapshot.
func (s *source) check(rel *catalog.Relation) error {
	if !s.unchecked {
		return nil
	}
	s.unchecked = false
	return s.s.CheckDefinitions(rel)
}

var (
	_ exec.Source       = (*source)(nil)
	_ exec.ChangeSource = (*source)(nil)
	_ exec.RowLocker    = (*source)(nil)
)

func (s *source) close() error {
	var err error
	if s.newest != nil && !s.lent {
		err = s.newest.Close()
	}
	if !s.lent {
		s.own.Close()
	}
	s.newest, s.own = nil, txn.Frozen{}
	if s.cut != nil {
		s.cut.Release()
		s.cut = nil
	}
	if s.held != nil {
		err = errors.Join(err, s.held.Release())
		s.held = nil
	}
	return err
}

// reader returns the heap that holds a relation's rows, in the state that the source reads.
func (s *source) reader(rel *catalog.Relation) (heap.Reader, error) {
	switch {
	case rel.Kind == catalog.MaterializedView:
		if s.held == nil {
			return nil, errs.New(errs.Internal, "view %q is read without a version", rel.Name)
		}
		return s.held.Value.View(rel.ID).Rows(), nil
	case rel.Temporary():
		return s.s.o.Tables, nil // nobody else changes them
	case s.held != nil:
		return s.held.Value.Tables, nil
	case s.newest != nil:
		return s.newest, nil
	case s.single:
		return s.s.o.Tables, nil
	}
	var err error
	s.newest, err = s.s.o.Tables.Snapshot()
	return s.newest, err
}

// heap returns the row executor's source over the heap that holds a relation's rows. A locking read uses the newest rows and not the
// snapshot, because it must see the rows as they are once the lock is granted.
func (s *source) heap(rel *catalog.Relation, lock plan.LockStrength) (*exec.HeapSource, error) {
	if lock != plan.NoLock {
		return &exec.HeapSource{Reader: s.s.o.Tables, Lock: s.lock}, s.await(s.s.o.Tables, rel.ID)
	}
	r, err := s.reader(rel)
	if err != nil {
		return nil, err
	}
	return &exec.HeapSource{Reader: r}, s.await(r, rel.ID)
}

// await waits for a table or an index that the heap is still writing in the background. It waits here, before the read, so that a
// cancellation or a full disk can end the wait.
func (s *source) await(in heap.Reader, id delta.RelationID) error {
	lagging, ok := in.(interface {
		IsBehind(delta.RelationID) bool
		Await(context.Context, delta.RelationID) error
	})
	if !ok || !lagging.IsBehind(id) {
		return nil
	}
	return s.s.o.AwaitStores(s.s.session.Context(), func(ctx context.Context) error { return lagging.Await(ctx, id) })
}

// Get reads one row by its primary key.
func (s *source) Get(ctx context.Context, rel *catalog.Relation, key []row.Value, want []int, lock plan.LockStrength) (row.Row, bool, error) {
	if err := s.s.mayScan(rel); err != nil {
		return nil, false, err
	}
	h, err := s.heap(rel, lock)
	if err != nil {
		return nil, false, err
	}
	defer s.noteRead(rel)
	s.readKey(ctx, rel, key)
	if s.own.Dirty() {
		k := rows.KeyOf(nil, rel, key)
		if r, changed := s.own.Own(rel.ID, k); changed {
			return r, r != nil, nil
		}
	}
	if s.own.Truncated(rel.ID) {
		return nil, false, nil
	}
	if s.unpinned() && lock == plan.NoLock {
		var stack [96]byte
		encoded, pending, err := s.s.o.Sequencer.Acknowledged(ctx, rel, rows.KeyOf(stack[:0], rel, key))
		if err != nil || pending && encoded == nil {
			return nil, false, err
		}
		if pending {
			r, err := rows.DecodeWanted(rel, encoded, want)
			return r, err == nil, err
		}
	}
	r, found, err := h.Get(ctx, rel, key, want, lock)
	if err == nil {
		err = s.check(rel)
	}
	if found && s.s.effort != nil {
		s.s.effort.Read++
	}
	return r, found, err
}

// unpinned reports whether the source reads the heap as it is at each read.
func (s *source) unpinned() bool { return s.single && s.held == nil && s.newest == nil }

// catchUp waits until the heap has the acknowledged commits that a statement must see. A statement that reads one relation once leaves that
// to Get and Scan: a read by primary key never needs to wait.
func (s *source) catchUp(ctx context.Context, r *Route) error {
	switch {
	case s.held != nil || s.newest != nil:
		return nil
	case r.pinned: // the statements of its WITH read other tables from the same snapshot
		return s.s.o.Sequencer.AwaitAcknowledged(ctx)
	case s.single || len(r.relations) == 0:
		return nil
	}
	return s.s.o.Sequencer.AwaitAcknowledged(ctx, r.relations...)
}

// Scan reads the rows within a request's bounds.
func (s *source) Scan(ctx context.Context, q *exec.ScanRequest) (exec.Iterator, error) {
	if err := s.s.mayScan(q.Relation); err != nil {
		return nil, err
	}
	defer s.noteRead(q.Relation)
	if tx := s.s.tracking(); tx != nil {
		return s.scanTracked(ctx, tx, q)
	}
	it, err := s.scan(ctx, q)
	if err == nil && s.s.effort != nil {
		it = counted{it, s.s.effort}
	}
	return it, err
}

func (s *source) scan(ctx context.Context, q *exec.ScanRequest) (exec.Iterator, error) {
	rel := q.Relation
	switch rel.Kind {
	case catalog.System, catalog.Sequence:
		rows, err := s.s.session.Computed(ctx, rel)
		return &rowsIterator{rows: rows}, err
	case catalog.Raw:
		if s.past() || s.s.fixed != nil || s.s.pinned != nil && s.held != nil {
			return s.pastRecords(ctx, rel)
		}
		return newRawIterator(ctx, s.s.o.Log, rel)
	}
	if rel.Events != nil && rel.OnlyAdds() && (s.held == nil || s.own.Erases()) { // the heap has the same events
		byKey := *q
		byKey.Relation = rel.AsTable()
		return s.scan(ctx, &byKey)
	}
	if rel.OnlyAdds() && q.Index == nil {
		return s.stream(ctx, q)
	}
	if s.unpinned() || q.Lock != plan.NoLock {
		if err := s.s.o.Sequencer.AwaitAcknowledged(ctx, rel); err != nil {
			return nil, err
		}
	}
	s.single = s.single && q.Index == nil && !s.unchecked // an index's entries could be removed before they are read
	h, err := s.heap(rel, q.Lock)
	if err == nil && q.Index != nil {
		err = s.await(h.Reader, q.Index.ID)
	}
	if err == nil {
		err = s.check(rel)
	}
	if err != nil {
		return nil, err
	}
	lacksIndex := q.Index != nil && (s.past() || !s.s.o.Indexed(h.Reader, rel, q.Index.ID))
	truncated := s.own.Truncated(rel.ID)
	if truncated {
		h.Reader = emptied{h.Reader}
	}
	if lacksIndex {
		if truncated || rel.AppendOnly || s.past() || !definedHere(rel) || q.Lock != plan.NoLock {
			return s.withoutIndex(ctx, h, q)
		}
		if h.Reader, err = s.s.withNewIndex(ctx, h.Reader, rel, q.Index); err != nil {
			return nil, err
		}
	}
	return s.withOwn(ctx, h, q)
}

// Changes opens changes(): see exec.ChangeSource.
func (s *source) Changes(ctx context.Context, args row.Row, columns []row.Type) (exec.Iterator, error) {
	return s.s.session.Changes(ctx, args, columns)
}

// rowsIterator yields rows that are at hand.
type rowsIterator struct{ rows []row.Row }

func (l *rowsIterator) Next() ([]row.Row, error) {
	rows := l.rows
	l.rows = nil
	return rows, nil
}

func (l *rowsIterator) Close() error { return nil }
