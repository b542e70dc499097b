package session

import (
	"bytes"
	"context"
	"errors"
	"sort"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/pgcatalog"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

type relationID = delta.RelationID

// source is what the row executor reads in one statement: a version, or the newest applied rows of tables, with the
// transaction's own changes over both.
type source struct {
	s *Session
	// held is the version that the statement reads; nil: the newest rows of tables.
	held *views.Held[*version.Version]
	// newest pins the tables' rows once something was scanned, so that one statement sees one state.
	newest *heap.Snapshot
	// single says that the statement reads one relation once: it needs no pin.
	single bool
	// own are the transaction's changes when the statement began.
	own txn.Frozen
	// lent says that newest and own belong to the statement around this one.
	lent bool
}

// past reports whether the statement reads an earlier moment.
func (s *source) past() bool { return s.held != nil && s.held.Value.Of != nil }

// pin makes the source read what is there now, however late its rows are fetched.
func (s *source) pin() (err error) {
	if s.held == nil && s.newest == nil {
		s.newest, err = s.s.db.o.Tables.Snapshot()
	}
	return err
}

var (
	_ exec.Source    = (*source)(nil)
	_ exec.RowLocker = (*source)(nil)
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
	if s.held != nil {
		err = errors.Join(err, s.held.Release())
		s.held = nil
	}
	return err
}

// reader gives the heap that holds a relation's rows.
func (s *source) reader(rel *catalog.Relation) (heap.Reader, error) {
	switch {
	case rel.Kind == catalog.MaterializedView:
		if s.held == nil {
			return nil, errs.New(errs.Internal, "view %q is read without a version", rel.Name)
		}
		return s.held.Value.Views, nil
	case rel.Temporary():
		return s.s.db.o.Tables, nil // nobody else changes them
	case s.held != nil:
		return s.held.Value.Tables, nil
	case s.newest != nil:
		return s.newest, nil
	case s.single:
		return s.s.db.o.Tables, nil
	}
	var err error
	s.newest, err = s.s.db.o.Tables.Snapshot()
	return s.newest, err
}

// heap is the row executor's source over the heap that holds a relation's rows. With a lock it reads the newest rows: what
// was there before the lock was granted does not count.
func (s *source) heap(rel *catalog.Relation, lock plan.LockStrength) (*exec.HeapSource, error) {
	if lock != plan.NoLock {
		return &exec.HeapSource{Reader: s.s.db.o.Tables, Lock: s.lock}, nil
	}
	r, err := s.reader(rel)
	return &exec.HeapSource{Reader: r}, err
}

// Get reads one row by its primary key.
func (s *source) Get(ctx context.Context, rel *catalog.Relation, key []row.Value, want []int, lock plan.LockStrength) (row.Row, bool, error) {
	h, err := s.heap(rel, lock)
	if err != nil {
		return nil, false, err
	}
	s.s.read(rel)
	if s.own.Dirty() {
		k := rows.KeyOf(nil, rel, key)
		if r, changed := s.own.Own(rel.ID, k); changed {
			return r, r != nil, nil
		}
	}
	if s.unpinned() && lock == plan.NoLock {
		var stack [96]byte
		encoded, pending, err := s.s.db.o.Sequencer.Acknowledged(ctx, rel, rows.KeyOf(stack[:0], rel, key))
		if err != nil || pending && encoded == nil {
			return nil, false, err
		}
		if pending {
			r, err := rows.DecodeWanted(rel, encoded, want)
			return r, err == nil, err
		}
	}
	return h.Get(ctx, rel, key, want, lock)
}

// unpinned reports whether the source reads the heap as it is at each read.
func (s *source) unpinned() bool { return s.single && s.held == nil && s.newest == nil }

// catchUp waits until the heap has the acknowledged commits that a statement must see. A statement that reads one relation once leaves that
// to Get and Scan: a read by primary key never needs to wait.
func (s *source) catchUp(ctx context.Context, r *route) error {
	switch {
	case s.held != nil || s.newest != nil:
		return nil
	case r.pinned: // the statements of its WITH read other tables from the same snapshot
		return s.s.db.o.Sequencer.AwaitAcknowledged(ctx)
	case r.single || len(r.relations) == 0:
		return nil
	}
	return s.s.db.o.Sequencer.AwaitAcknowledged(ctx, r.relations...)
}

// statsWait bounds how long a table's statistics wait for the heap: they are estimates.
const statsWait = time.Second

// tableStats counts a table's rows and bytes, acknowledged commits included.
func (d *Database) tableStats(rel *catalog.Relation) heap.Stats {
	ctx, cancel := context.WithTimeout(context.Background(), statsWait)
	defer cancel()
	_ = d.o.Sequencer.AwaitAcknowledged(ctx, rel)
	return d.o.Tables.Stats(rel.ID)
}

// lock takes a row's lock and waits until its newest version is in the heap; a transaction with a snapshot refuses a row
// that has changed since.
func (s *source) lock(ctx context.Context, rel *catalog.Relation, key []byte, strength plan.LockStrength, wait plan.WaitPolicy) (ok bool, err error) {
	encoded, own, found, ok, err := s.acquire(ctx, rel, key, strength, wait)
	if err != nil || !ok || own != nil {
		return ok, err
	}
	if s.held != nil && !rel.Temporary() {
		before, had, err := s.held.Value.Tables.Get(rel.ID, key)
		if err != nil {
			return false, err
		}
		if had != found || string(before) != string(encoded) {
			return false, errChanged
		}
	}
	return true, s.s.db.o.WaitApplied(ctx, s.s.db.o.Sequencer.Pending(rel.ID, key))
}

// acquire takes a row's lock, as patiently as wait says, and gives its newest version: see txn.Tx.Lock.
func (s *source) acquire(ctx context.Context, rel *catalog.Relation, key []byte, strength plan.LockStrength, wait plan.WaitPolicy) (encoded []byte, own row.Row, found, ok bool, err error) {
	timeout := s.s.lockTimeout()
	if wait != plan.Wait {
		timeout = -1
	}
	encoded, own, found, err = s.s.begin().Lock(ctx, rel.ID, key, strength, timeout)
	if e, is := err.(*errs.Error); is && wait != plan.Wait && e.State == codes.LockNotAvailable {
		if wait == plan.SkipLocked {
			return nil, nil, false, false, nil
		}
		err = errs.SQL(codes.LockNotAvailable, "could not obtain lock on row in relation %q", rel.Name)
	}
	return encoded, own, found, err == nil, err
}

// LockRow locks a row that was read: see exec.RowLocker.
func (s *source) LockRow(ctx context.Context, rel *catalog.Relation, seen row.Row, strength plan.LockStrength, wait plan.WaitPolicy) (newest row.Row, changed, ok bool, err error) {
	key := rows.Key(nil, rel, seen)
	encoded, own, found, ok, err := s.acquire(ctx, rel, key, strength, wait)
	if err != nil || !ok {
		return nil, false, false, err
	}
	newest = own
	if found && own == nil {
		// What is not durable yet is shown to nobody.
		if err := s.s.db.o.WaitApplied(ctx, s.s.db.o.Sequencer.Pending(rel.ID, key)); err != nil {
			return nil, false, false, err
		}
		if newest, err = rows.Decode(rel, encoded); err != nil {
			return nil, false, false, err
		}
	}
	if newest != nil && bytes.Equal(row.EncodeRow(nil, newest), row.EncodeRow(nil, seen)) {
		return newest, false, true, nil
	}
	if _, mine := s.s.tx.Own(rel.ID, key); mine {
		return nil, true, false, nil // changed by this transaction after the query began, which does not see that
	}
	if s.s.tx.Isolation != txn.ReadCommitted {
		return nil, false, false, errChanged
	}
	return newest, true, true, nil
}

// Scan reads the rows within a request's bounds.
func (s *source) Scan(ctx context.Context, q *exec.ScanRequest) (exec.Iterator, error) {
	rel := q.Relation
	s.s.read(rel)
	switch rel.Kind {
	case catalog.System:
		rows, err := pgcatalog.Rows(&environment{s: s.s}, rel)
		return &rowsIterator{rows: rows}, err
	case catalog.Raw:
		if s.past() {
			return s.pastRecords(ctx, rel)
		}
		return newRawIterator(ctx, s.s.db.o.Log, rel)
	case catalog.Stream:
		return s.stream(ctx, q)
	case catalog.Sequence:
		rows, err := s.s.sequenceRow(ctx, rel)
		return &rowsIterator{rows: rows}, err
	}
	if s.unpinned() || q.Lock != plan.NoLock {
		if err := s.s.db.o.Sequencer.AwaitAcknowledged(ctx, rel); err != nil {
			return nil, err
		}
	}
	s.single = s.single && q.Index == nil // its entries could be removed before they are read
	h, err := s.heap(rel, q.Lock)
	if err != nil {
		return nil, err
	}
	indexed := q.Index == nil || !s.past() && s.s.db.writes.Indexed(h.Reader, rel, q.Index.ID)
	if !s.own.Changed(rel.ID) && indexed {
		return h.Scan(ctx, q)
	}
	return s.merge(ctx, h, q, indexed)
}

// rowsIterator yields rows that are at hand.
type rowsIterator struct{ rows []row.Row }

func (l *rowsIterator) Next() ([]row.Row, error) {
	rows := l.rows
	l.rows = nil
	return rows, nil
}

func (l *rowsIterator) Close() error { return nil }

// merge puts the transaction's own rows in the place of those that they replace. Without the request's index it reads the whole relation.
func (s *source) merge(ctx context.Context, h *exec.HeapSource, q *exec.ScanRequest, indexed bool) (exec.Iterator, error) {
	all := *q
	all.Columns = nil // a row's key is needed to know whether it was changed
	m := &merged{rel: q.Relation, own: &s.own}
	if !indexed {
		all, m.within = exec.ScanRequest{Relation: q.Relation, Lock: q.Lock}, q
	}
	var err error
	if m.it, err = h.Scan(ctx, &all); err != nil {
		return nil, err
	}
	both := &chained{first: &ownRows{s.own.Read(q.Relation.ID), q.Within}, second: m}
	if !q.Ordered {
		return both, nil
	}
	// The order must hold over both: such a scan is small or reads all anyway.
	defer func() { _ = both.Close() }()
	var added []row.Row
	for {
		batch, err := both.Next()
		if err != nil {
			return nil, err
		}
		if len(batch) == 0 {
			break
		}
		added = append(added, batch...)
	}
	keys := q.Key()
	sort.SliceStable(added, func(i, j int) bool {
		a, b := string(rows.Order(nil, q.Relation, keys, added[i])), string(rows.Order(nil, q.Relation, keys, added[j]))
		if q.Reverse {
			return a > b
		}
		return a < b
	})
	return &rowsIterator{added}, nil
}

// merged yields the rows that the transaction did not change.
type merged struct {
	it  exec.Iterator
	rel *catalog.Relation
	own *txn.Frozen
	// within, when not nil, are the bounds that it did not have.
	within *exec.ScanRequest
	key    []byte
	batch  []row.Row
}

func (m *merged) Next() ([]row.Row, error) {
	for {
		next, err := m.it.Next()
		if err != nil || len(next) == 0 {
			return nil, err
		}
		m.batch = m.batch[:0]
		for _, r := range next {
			m.key = rows.Key(m.key[:0], m.rel, r)
			if _, changed := m.own.Own(m.rel.ID, m.key); !changed && (m.within == nil || m.within.Within(r)) {
				m.batch = append(m.batch, r)
			}
		}
		if len(m.batch) > 0 {
			return m.batch, nil
		}
	}
}

func (m *merged) Close() error { return m.it.Close() }

// ownRows yields the rows that the transaction has written, those within a request's bounds; nil: all.
type ownRows struct {
	changes *txn.Reader
	within  func(row.Row) bool
}

func (o *ownRows) Next() ([]row.Row, error) {
	for {
		cs, err := o.changes.Next()
		if err != nil || len(cs) == 0 {
			return nil, err
		}
		var rows []row.Row
		for _, c := range cs {
			if c.New != nil && (o.within == nil || o.within(c.New)) {
				rows = append(rows, c.New)
			}
		}
		if len(rows) > 0 {
			return rows, nil
		}
	}
}

// chained yields the transaction's own rows, then others.
type chained struct {
	first  *ownRows
	second exec.Iterator
	over   bool // the first ones are
}

func (c *chained) Next() ([]row.Row, error) {
	if !c.over {
		if rows, err := c.first.Next(); len(rows) > 0 || err != nil {
			return rows, err
		}
		c.over = true
	}
	return c.second.Next()
}

func (c *chained) Close() error { return c.second.Close() }
