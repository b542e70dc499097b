package route

import (
	"bytes"
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// ErrChanged makes a statement start again: a row that it found was changed while it waited for the row's lock, and its
// condition is not one that can be checked on that row alone.
var ErrChanged = errs.SQL(codes.SerializationFailure, "could not serialize access due to concurrent update")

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
			return false, ErrChanged
		}
	}
	return true, s.s.o.WaitApplied(ctx, s.s.o.Sequencer.Pending(rel.ID, key))
}

// acquire takes a row's lock, as patiently as wait says, and gives its newest version: see txn.Tx.Lock.
func (s *source) acquire(ctx context.Context, rel *catalog.Relation, key []byte, strength plan.LockStrength, wait plan.WaitPolicy) (encoded []byte, own row.Row, found, ok bool, err error) {
	timeout := s.s.session.LockTimeout()
	if wait != plan.Wait {
		timeout = -1
	}
	encoded, own, found, err = s.s.session.Begin().Lock(ctx, rel.ID, key, strength, timeout)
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
	if err := s.s.mayScan(rel); err != nil {
		return nil, false, false, err
	}
	key := rows.Key(nil, rel, seen)
	encoded, own, found, ok, err := s.acquire(ctx, rel, key, strength, wait)
	if err != nil || !ok {
		return nil, false, false, err
	}
	newest = own
	if found && own == nil {
		// What is not durable yet is shown to nobody.
		if err := s.s.o.WaitApplied(ctx, s.s.o.Sequencer.Pending(rel.ID, key)); err != nil {
			return nil, false, false, err
		}
		if newest, err = rows.Decode(rel, encoded); err != nil {
			return nil, false, false, err
		}
	}
	if newest != nil && bytes.Equal(row.EncodeRow(nil, newest), row.EncodeRow(nil, seen)) {
		return newest, false, true, nil
	}
	if _, mine := s.s.session.Tx().Own(rel.ID, key); mine {
		return nil, true, false, nil // changed by this transaction after the query began, which does not see that
	}
	if s.s.session.Tx().Isolation != txn.ReadCommitted {
		return nil, false, false, ErrChanged
	}
	return newest, true, true, nil
}
