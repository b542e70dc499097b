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

// sight returns the state in which the source has read its rows, by which a write detects that a row has changed since.
func (s *source) sight() txn.ReadState {
	sight := txn.ReadState{At: s.readAt, Changes: s.own.Count()}
	if s.version != nil {
		sight.At = s.version.Value.At
	} else if s.heapSnapshot != nil {
		sight.At = s.heapSnapshot.Position()
	}
	return sight
}

// noteRead is called after each read of a source. If the source reads the newest rows rather than a version, it raises the session's
// Position, so that a later query of a view shows no older state. The heap has only durable appends, so the end of the log bounds what was
// read without a snapshot.
func (s *source) noteRead(rel *catalog.Relation) {
	if s.readsLiveHeap() {
		s.readAt = s.frame.o.Log.End()
	}
	switch {
	case s.version != nil, rel.Temporary(), rel.Kind == catalog.System, rel.Kind == catalog.Sequence:
	case rel.Kind == catalog.Raw: // Its records come from the log itself.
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

// LockRow locks a row that was read: see exec.RowLocker.
func (s *source) LockRow(ctx context.Context, rel *catalog.Relation, seen row.Row, strength plan.LockStrength, wait plan.WaitPolicy) (newest row.Row, changed, ok bool, err error) {
	if err := s.frame.mayScan(rel); err != nil {
		return nil, false, false, err
	}
	l, err := s.frame.session.Begin().LockSeen(ctx, rel, rows.Key(nil, rel, seen), seen, s.sight(), txn.ToRead(strength), s.lockTimeout(wait))
	switch {
	case err != nil:
		return nil, false, false, rowLockError(err, rel, wait)
	case l.Changed && l.Own:
		return nil, true, false, nil // This transaction changed it after the query began, which the query must not see.
	case !l.Own: // A change that is not durable yet must not be visible, not even as a missing row.
		if err = s.frame.session.Tx().AwaitSeen(ctx); err == nil && l.Row != nil {
			err = s.frame.o.Sequencer.AwaitReadable(ctx, rel.ID, l.Key)
		}
	}
	return l.Row, l.Changed, err == nil, err
}
