package route

import (
	"context"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file locks rows for SELECT FOR UPDATE and its weaker forms. A row may change between its read and its lock, so the file also tracks
// the state in which a query has read its rows (txn.ReadState).

// lock locks a row for a locking scan, and waits until the heap has the row's newest version, because the scan reads the row from there. ok
// is false if SKIP LOCKED skips the row.
func (s *source) lock(ctx context.Context, rel *catalog.Relation, key []byte, strength plan.LockStrength, wait plan.WaitPolicy) (ok bool, err error) {
	if _, err := s.frame.session.Begin().Lock(ctx, rel, key, txn.ToRead(strength), s.lockTimeout(wait)); err != nil {
		return false, rowLockError(err, rel, wait)
	}
	return true, s.frame.o.Sequencer.AwaitReadable(ctx, rel.ID, key)
}

// sight returns the state in which the source has read its rows: the Position of the committed rows, and the number of the transaction's own
// changes. A later write or lock uses it to detect that a row has changed since.
func (s *source) sight() txn.ReadState {
	sight := txn.ReadState{At: s.readAt, Changes: s.own.Count()}
	if s.version != nil {
		sight.At = s.version.Value.At
	} else if s.heapSnapshot != nil {
		sight.At = s.heapSnapshot.Position()
	}
	return sight
}

// noteRead must be called after each read of rel. If the source reads the newest rows rather than a version (a snapshot of all stores),
// noteRead advances the session's read Position, so that a later query of a materialized view shows no older state. A read without any
// snapshot has no exact Position. The end of the log is used as its upper bound, since only durable appends are applied.
func (s *source) noteRead(rel *catalog.Relation) {
	if s.readsLiveHeap() {
		s.readAt = s.frame.o.Log.End()
	}
	switch {
	case s.version != nil, rel.Temporary(), rel.Kind == catalog.System, rel.Kind == catalog.Sequence:
	// A topic without a schema is read straight from the log, so the read may include anything up to the log's end.
	case rel.Kind == catalog.Raw:
		s.frame.AdvanceReadPosition(s.frame.o.Log.End())
	default:
		s.frame.AdvanceReadPosition(s.sight().At)
	}
}

// ReadState returns the state in which the rows so far were read. The Rows must be open.
func (r *Rows) ReadState() txn.ReadState { return r.src.sight() }

// lockTimeout returns the timeout of a row lock. It is negative for NOWAIT and SKIP LOCKED.
func (s *source) lockTimeout(wait plan.WaitPolicy) time.Duration {
	if wait != plan.Wait {
		return -1
	}
	return s.frame.session.LockTimeout()
}

// rowLockError returns the error of a query that could not lock a row, or nil if the query skips that row.
func rowLockError(err error, rel *catalog.Relation, wait plan.WaitPolicy) error {
	switch {
	case err != txn.ErrLocked:
		return err
	case wait == plan.SkipLocked:
		return nil
	}
	return errs.SQL(codes.LockNotAvailable, "could not obtain lock on row in relation %q", rel.Name)
}

// LockRow implements exec.RowLocker. It locks a row that the query has read with the values seen, and returns the row's newest version.
func (s *source) LockRow(ctx context.Context, rel *catalog.Relation, seen row.Row, strength plan.LockStrength, wait plan.WaitPolicy) (newest row.Row, changed, ok bool, err error) {
	if err := s.frame.mayScan(rel); err != nil {
		return nil, false, false, err
	}
	l, err := s.frame.session.Begin().LockSeen(ctx, rel, rows.Key(nil, rel, seen), seen, s.sight(), txn.ToRead(strength), s.lockTimeout(wait))
	switch {
	case err != nil:
		return nil, false, false, rowLockError(err, rel, wait)
	case l.Changed && l.Own:
		// This transaction has changed the row after the query began. The query must not see that change, so it skips the row.
		return nil, true, false, nil
	// The newest version may come from a commit that is not durable yet. The client must not learn of it earlier, even if it is a delete.
	case !l.Own:
		if err = s.frame.session.Tx().AwaitSeen(ctx); err == nil && l.Row != nil {
			err = s.frame.o.Sequencer.AwaitReadable(ctx, rel.ID, l.Key)
		}
	}
	return l.Row, l.Changed, err == nil, err
}
