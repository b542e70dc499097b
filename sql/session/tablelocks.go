package session

import (
	"context"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file takes table locks: the explicit ones of LOCK TABLE, and those that other statements need on the relations that they use.

// noWait is the timeout with which a request for a lock fails at once, with txn.ErrLocked, instead of waiting.
const noWait time.Duration = -1

// lockTables implements LOCK TABLE.
func (s *Session) lockTables(ctx context.Context, st *plan.Lock) error {
	if !s.inBlock() {
		return errs.SQL(codes.NoActiveSQLTransaction, "LOCK TABLE can only be used in transaction blocks")
	}
	// st.Mode and txn.Mode list PostgreSQL's lock modes in the same order, but st.Mode is 0 for ACCESS SHARE.
	mode := txn.AccessShare + txn.Mode(st.Mode)
	// As in PostgreSQL, a standby allows the modes up to ROW EXCLUSIVE.
	if err := s.db.refuseOnStandby("LOCK TABLE"); err != nil && mode > txn.RowExclusive {
		return err
	}
	timeout := s.lockTimeout()
	if st.NoWait {
		timeout = noWait
	}
	return s.lockAll(ctx, st.Tables, mode, timeout, map[*catalog.Relation]bool{})
}

// lockAll locks relations, and for each plain view among them the relations that it reads. seen has the relations that are locked already.
func (s *Session) lockAll(ctx context.Context, list []*catalog.Relation, mode txn.Mode, timeout time.Duration, seen map[*catalog.Relation]bool) error {
	for _, rel := range list {
		if seen[rel] {
			continue
		}
		seen[rel] = true
		s.noteUsed(rel)
		err := s.begin().LockTable(ctx, rel.ID, mode, timeout)
		if err == txn.ErrLocked {
			return errs.SQL(codes.LockNotAvailable, "could not obtain lock on relation %q", rel.Name)
		}
		if err == nil && s.tx.ExcludesWriters(rel.ID) {
			s.changer.RelyOn(rel.ID)
			// Kafka producers write to the relation too, so a lock that excludes writers must also hold them back.
			err = s.tx.HoldProducers(ctx, rel.ID)
		}
		if err == nil { // DDL may have replaced the relation during the wait for the lock.
			err = s.db.stores.CheckDefinitions(rel)
		}
		if err != nil {
			return err
		}
		var reads []*catalog.Relation
		for _, id := range rel.DependsOn {
			if r, ok := s.snapshot().ByID(id); ok && rel.Kind == catalog.View {
				reads = append(reads, r)
			}
		}
		if err := s.lockAll(ctx, reads, mode, timeout, seen); err != nil {
			return err
		}
	}
	return nil
}

// lockRelation takes the table lock that a statement needs on a table, stream or sequence. Outside a transaction it keeps no lock, and only waits
// until no conflicting lock is held.
func (s *Session) lockRelation(ctx context.Context, rel *catalog.Relation, mode txn.Mode) error {
	if rel.Kind != catalog.Table && rel.Kind != catalog.Stream && rel.Kind != catalog.Sequence {
		return nil
	}
	if s.tx != nil {
		if err := s.changer.RefuseRewritten(rel); err != nil {
			return err
		}
		if err := s.changer.RefuseRestated(rel); err != nil {
			return err
		}
		s.noteUsed(rel)
		if s.tx.ExcludesWriters(rel.ID) {
			s.changer.RelyOn(rel.ID)
		}
		if mode > txn.AccessShare && rel.Kind != catalog.Sequence && !rel.Temporary() {
			// The statement may see the table's newest rows, which the session's later reads of materialized views must then include.
			s.hasTriedWrites = true
		}
		if mode == txn.RowExclusive && rel.Options["watermark"] != "" && s.db.o.BeginWait != nil && s.db.o.Sequencer.MayHaveStrongLock(rel.ID) {
			defer s.db.o.BeginWait(ctx)()
		}
		if err := s.tx.LockTable(ctx, rel.ID, mode, s.lockTimeout()); err != nil {
			return err
		}
		// DDL may have committed during the wait, and Refresh adds it to the transaction's own catalog.
		return s.changer.Refresh()
	}
	if !s.db.o.Sequencer.MayHaveStrongLock(rel.ID) {
		return nil
	}
	tx := s.db.o.Sequencer.Begin(txn.ReadCommitted).WithOwner(s.lockOwner)
	defer tx.Rollback()
	return tx.LockTable(ctx, rel.ID, mode, s.lockTimeout())
}
