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

// source gives the row executor the rows that one statement reads, with the transaction's own changes overlaid. The committed rows come from
// one of three states. If the field version is set, they come from that snapshot of all stores. Otherwise the statement reads only tables,
// from heapSnapshot or, if singleRead is set, from the live tables without any snapshot.
type source struct {
	frame *Frame
	// version is the version that the statement reads. It is nil if the statement reads the newest rows of tables.
	version Version
	// cut makes the other shards keep their snapshots at the Position of version. It is nil if the statement reads no other shard.
	cut *dist.Cut
	// heapSnapshot is a snapshot of the tables' heap, used when there is no version, so that one statement sees one state.
	heapSnapshot *heap.Snapshot
	// singleRead says that the statement reads one relation once, by key or under row locks, and so needs no snapshot.
	singleRead bool
	// needsDefinitionCheck says that the check for concurrent DDL (CheckDefinitions) is still to be done. Without a snapshot, it must follow
	// the statement's single read.
	needsDefinitionCheck bool
	// own are the transaction's changes when the statement began.
	own txn.Frozen
	// borrowsState says that heapSnapshot and own belong to an enclosing statement, so this source must not close them.
	borrowsState bool
	// readAt is the end of the log just after the last read. It is set only if the source reads the live tables, without a snapshot.
	readAt log.Position
	// route is the query, or nil, and args are its parameters.
	// tracked lists the relations whose reads have already been recorded for a SERIALIZABLE transaction: see trackRead.
	route   *Route
	args    []row.Value
	tracked []delta.RelationID
}

// readsPast reports whether the statement reads an earlier state (miracledb.as_of). Such a state has no indexes.
func (s *source) readsPast() bool { return s.version != nil && s.version.Value.Of != nil }

// takeSnapshot takes a snapshot of the tables, unless the source has one, so that it reads the present state however late its rows are
// fetched. A single read by key skips the snapshot, for speed. If check is set, the query fails when one of its relations was altered after
// it was planned. That check follows the snapshot, or else the single read.
func (s *source) takeSnapshot(r *Route, check bool) (err error) {
	switch {
	case s.version != nil || s.heapSnapshot != nil:
		return nil
	case !r.needsSnapshot && (s.singleRead || len(r.relations) == 0):
		s.needsDefinitionCheck = check && s.singleRead && !r.locksRows
		return nil
	}
	if s.heapSnapshot, err = s.frame.o.Tables.Snapshot(); err != nil || !check {
		return err
	}
	return s.frame.CheckDefinitions(r.relations...)
}

// checkDefinitionsOnce fails if rel was altered after the query was planned. It does so only after the first read of a source without a
// snapshot, for which takeSnapshot has postponed that check.
func (s *source) checkDefinitionsOnce(rel *catalog.Relation) error {
	if !s.needsDefinitionCheck {
		return nil
	}
	s.needsDefinitionCheck = false
	return s.frame.CheckDefinitions(rel)
}

var (
	_ exec.Source       = (*source)(nil)
	_ exec.ChangeSource = (*source)(nil)
	_ exec.RowLocker    = (*source)(nil)
)

func (s *source) close() error {
	var err error
	if s.heapSnapshot != nil && !s.borrowsState {
		err = s.heapSnapshot.Close()
	}
	if !s.borrowsState {
		s.own.Close()
	}
	s.heapSnapshot, s.own = nil, txn.Frozen{}
	if s.cut != nil {
		s.cut.Release()
		s.cut = nil
	}
	if s.version != nil {
		err = errors.Join(err, s.version.Release())
		s.version = nil
	}
	return err
}

// reader returns the heap that holds a relation's rows, in the state that the source reads.
func (s *source) reader(rel *catalog.Relation) (heap.Reader, error) {
	switch {
	case rel.Kind == catalog.MaterializedView:
		if s.version == nil {
			return nil, errs.New(errs.Internal, "view %q is read without a version", rel.Name)
		}
		return s.version.Value.View(rel.ID).Rows(), nil
	case rel.Temporary():
		return s.frame.o.Tables, nil // Only this session changes a temporary table, so it needs no snapshot.
	case s.version != nil:
		return s.version.Value.Tables, nil
	case s.heapSnapshot != nil:
		return s.heapSnapshot, nil
	case s.singleRead:
		return s.frame.o.Tables, nil
	}
	var err error
	s.heapSnapshot, err = s.frame.o.Tables.Snapshot()
	return s.heapSnapshot, err
}

// heapSource returns the row executor's source over the heap that holds a relation's rows. A locking read uses the newest rows and not the
// snapshot, because it must see the rows as they are once the lock is granted.
func (s *source) heapSource(rel *catalog.Relation, lock plan.LockStrength) (*exec.HeapSource, error) {
	if lock != plan.NoLock {
		return &exec.HeapSource{Reader: s.frame.o.Tables, Lock: s.lock}, s.await(s.frame.o.Tables, rel.ID)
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
	return s.frame.o.AwaitStores(s.frame.session.Context(), func(ctx context.Context) error { return lagging.Await(ctx, id) })
}

// Get reads one row by its primary key.
func (s *source) Get(ctx context.Context, rel *catalog.Relation, key []row.Value, want []int, lock plan.LockStrength) (row.Row, bool, error) {
	if err := s.frame.mayScan(rel); err != nil {
		return nil, false, err
	}
	h, err := s.heapSource(rel, lock)
	if err != nil {
		return nil, false, err
	}
	defer s.noteRead(rel)
	s.trackKeyRead(ctx, rel, key)
	if s.own.Dirty() {
		k := rows.KeyOf(nil, rel, key)
		if r, changed := s.own.Own(rel.ID, k); changed {
			return r, r != nil, nil
		}
	}
	if s.own.Truncated(rel.ID) {
		return nil, false, nil
	}
	// A commit of this row may be acknowledged but not yet applied to the table. The Sequencer keeps such rows in memory, so the read asks
	// it first and need not wait.
	if s.readsLiveHeap() && lock == plan.NoLock {
		var stack [96]byte
		k := rows.KeyOf(stack[:0], rel, key)
		if err := s.frame.session.Tx().AwaitPredecessorsOfRow(ctx, rel, k); err != nil {
			return nil, false, err
		}
		encoded, pending, err := s.frame.o.Sequencer.Acknowledged(ctx, rel, k)
		isDeleted := pending && encoded == nil
		if err != nil || isDeleted {
			return nil, false, err
		}
		if pending {
			r, err := rows.DecodeWanted(rel, encoded, want)
			return r, err == nil, err
		}
	}
	r, found, err := h.Get(ctx, rel, key, want, lock)
	if err == nil {
		err = s.checkDefinitionsOnce(rel)
	}
	if found && s.frame.workerEffort != nil {
		s.frame.workerEffort.Read++
	}
	return r, found, err
}

// readsLiveHeap reports whether the source reads the tables without a snapshot, so that each read sees the newest applied rows.
func (s *source) readsLiveHeap() bool {
	return s.singleRead && s.version == nil && s.heapSnapshot == nil
}

// catchUp waits until the acknowledged commits that a statement must see are applied to the tables. It does not wait for a statement that
// reads one relation once. Scan waits by itself in that case, and Get can take an unapplied row from the Sequencer.
func (s *source) catchUp(ctx context.Context, r *Route) error {
	switch {
	case s.version != nil || s.heapSnapshot != nil:
		return nil
	// A data-modifying WITH may read other tables from the same snapshot, so wait for the commits to all tables.
	case r.needsSnapshot:
		return s.frame.awaitCommits(ctx)
	case s.singleRead || len(r.relations) == 0:
		return nil
	}
	return s.frame.awaitCommits(ctx, r.relations...)
}

// Scan reads the rows within a request's bounds.
func (s *source) Scan(ctx context.Context, q *exec.ScanRequest) (exec.Iterator, error) {
	if err := s.frame.mayScan(q.Relation); err != nil {
		return nil, err
	}
	defer s.noteRead(q.Relation)
	if tx := s.frame.trackingTx(); tx != nil {
		return s.scanTracked(ctx, tx, q)
	}
	it, err := s.scan(ctx, q)
	if err == nil && s.frame.workerEffort != nil {
		it = countingIterator{it, s.frame.workerEffort}
	}
	return it, err
}

func (s *source) scan(ctx context.Context, q *exec.ScanRequest) (exec.Iterator, error) {
	rel := q.Relation
	switch rel.Kind {
	case catalog.System, catalog.Sequence:
		rows, err := s.frame.session.Computed(ctx, rel)
		return &rowsIterator{rows: rows}, err
	case catalog.Raw:
		// A topic without a schema has no copy in a snapshot. If the statement must see an earlier or a fixed state, the log is therefore read
		// only up to that state's Position.
		readsTxSnapshot := s.frame.txVersion != nil && s.version != nil
		if s.readsPast() || s.frame.fixedVersion != nil || readsTxSnapshot {
			return s.pastRecords(ctx, rel)
		}
		return newRawIterator(ctx, s.frame.o.Log, rel)
	}
	isKeyedStream := rel.Events != nil && rel.OnlyAdds()
	// The tables' heap has a second copy of a keyed stream's events. That copy is read if there is no snapshot of the column store, or if
	// the transaction has erased a key.
	if isKeyedStream && (s.version == nil || s.own.Erases()) {
		byKey := *q
		byKey.Relation = rel.AsTable()
		return s.scan(ctx, &byKey)
	}
	if rel.OnlyAdds() && q.Index == nil {
		return s.scanStream(ctx, q)
	}
	// This scan reads the newest rows of the table, so the acknowledged commits must be applied first.
	if s.readsLiveHeap() || q.Lock != plan.NoLock {
		if err := s.frame.awaitCommits(ctx, rel); err != nil {
			return nil, err
		}
	}
	// Clearing singleRead makes the scan take a snapshot. An index scan needs one, since its entries could be removed before their rows are
	// read. So does a scan whose check for concurrent DDL is still due, because that check must follow the moment at which the rows are fixed.
	s.singleRead = s.singleRead && q.Index == nil && !s.needsDefinitionCheck
	h, err := s.heapSource(rel, q.Lock)
	if err == nil && q.Index != nil {
		err = s.await(h.Reader, q.Index.ID)
	}
	if err == nil {
		err = s.checkDefinitionsOnce(rel)
	}
	if err != nil {
		return nil, err
	}
	lacksIndex := q.Index != nil && (s.readsPast() || !s.frame.o.Indexed(h.Reader, rel, q.Index.ID))
	truncated := s.own.Truncated(rel.ID)
	if truncated {
		h.Reader = truncatedReader{h.Reader}
	}
	// An index that the open transaction has created is built on demand from the committed rows (newindex.go). Any other missing index is
	// imitated by a full scan.
	if lacksIndex {
		canBuildIndex := hasUncommittedDefinition(rel) && !truncated && !rel.AppendOnly && !s.readsPast() && q.Lock == plan.NoLock
		if !canBuildIndex {
			return s.scanWithoutIndex(ctx, h, q)
		}
		if h.Reader, err = s.frame.withNewIndex(ctx, h.Reader, rel, q.Index); err != nil {
			return nil, err
		}
	}
	return s.scanWithOwnRows(ctx, h, q)
}

// Changes implements exec.ChangeSource. It returns the rows of a call of the SQL function changes().
func (s *source) Changes(ctx context.Context, args row.Row, columns []row.Type) (exec.Iterator, error) {
	return s.frame.session.Changes(ctx, args, columns)
}

// rowsIterator yields rows that are at hand.
type rowsIterator struct{ rows []row.Row }

func (l *rowsIterator) Next() ([]row.Row, error) {
	rows := l.rows
	l.rows = nil
	return rows, nil
}

func (l *rowsIterator) Close() error { return nil }
