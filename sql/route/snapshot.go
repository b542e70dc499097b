package route

import (
	"context"
	"fmt"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/txn"
)

// This file takes the snapshot of a REPEATABLE READ or SERIALIZABLE transaction, and shares it with other transactions. The snapshot is a
// Version: the state of all stores at one Position.

// needsSnapshot reports whether all statements of the transaction must read the same snapshot, as they do above READ COMMITTED. A single
// query that neither writes nor locks runs without a txn.Tx, and the result is false for it.
func (s *Reader) needsSnapshot() bool {
	return s.session.Tx() != nil && s.session.Tx().Isolation != txn.ReadCommitted
}

// ensureSnapshot takes the transaction's snapshot, unless it has one.
func (s *Reader) ensureSnapshot(ctx context.Context) error {
	if s.txVersion != nil {
		return nil
	}
	if err := s.session.Tx().WatchWrites(ctx); err != nil {
		return err
	}
	h, err := s.acquireSnapshot(ctx)
	if err != nil {
		return err
	}
	s.txVersion = h
	s.AdvanceReadPosition(h.Value.At)
	s.session.Tx().SetSnapshot(h.Value.At, h.Value.Tables)
	return nil
}

// A transaction can export its snapshot to other transactions. The parallel jobs of pg_dump all see the same rows that way.

// ExportSnapshot implements pg_export_snapshot(). It returns an id by which other transactions can import the snapshot until this
// transaction ends.
func (s *Reader) ExportSnapshot(pid int32) (string, error) {
	if s.needsSnapshot() {
		if err := s.ensureSnapshot(s.session.Context()); err != nil {
			return "", err
		}
	}
	held := s.txVersion
	if held != nil {
		held.Retain()
	} else {
		var err error
		if held, err = s.acquireSnapshot(s.session.Context()); err != nil {
			return "", err
		}
	}
	return s.Export(pid, held), nil
}

// Export takes over a reference to a version, and returns the id by which transactions can import it until EndExports.
func (s *Reader) Export(pid int32, held Version) string {
	s.Stores.mu.Lock()
	defer s.Stores.mu.Unlock()
	s.Stores.mu.exports++
	id := fmt.Sprintf("%08X-%08X-1", pid, s.Stores.mu.exports)
	if s.Stores.mu.exported == nil {
		s.Stores.mu.exported = map[string]Version{}
	}
	s.Stores.mu.exported[id] = held
	s.exports = append(s.exports, id)
	return id
}

// MayImportSnapshot fails unless the transaction can still get its snapshot from the named command.
func (s *Reader) MayImportSnapshot(command string) error {
	switch {
	case !s.session.InBlock():
		return errs.SQL(codes.NoActiveSQLTransaction, "%s can only be used in transaction blocks", command)
	case s.session.Tx().Dirty() || s.txVersion != nil:
		return errs.SQL(codes.ActiveSQLTransaction, "%s must be called before any query", command)
	case s.session.Tx().Isolation == txn.ReadCommitted:
		return errs.SQL(codes.FeatureNotSupported, "a snapshot-importing transaction must have isolation level SERIALIZABLE or REPEATABLE READ")
	}
	return nil
}

// ImportSnapshot is SET TRANSACTION SNAPSHOT.
func (s *Reader) ImportSnapshot(id string) error {
	if err := s.MayImportSnapshot("SET TRANSACTION SNAPSHOT"); err != nil {
		return err
	}
	s.Stores.mu.Lock()
	defer s.Stores.mu.Unlock()
	e, ok := s.Stores.mu.exported[id]
	if !ok {
		return errs.SQL(codes.InvalidParameterValue, "invalid snapshot identifier: %q", id).
			WithDetail("A snapshot lasts as long as the transaction that exported it.")
	}
	s.Import(e)
	return nil
}

// Import makes a version the transaction's snapshot. MayImportSnapshot must have allowed that.
func (s *Reader) Import(v Version) {
	s.txVersion = v.Retain()
	s.AdvanceReadPosition(v.Value.At)
	s.session.Tx().SetSnapshot(v.Value.At, v.Value.Tables)
	s.holdEverywhere(v)
}

// EndExports releases the snapshots that the transaction has exported.
func (s *Reader) EndExports() {
	if len(s.exports) == 0 {
		return
	}
	s.Stores.mu.Lock()
	held := make([]Version, 0, len(s.exports))
	for _, id := range s.exports {
		held = append(held, s.Stores.mu.exported[id])
		delete(s.Stores.mu.exported, id)
	}
	s.exports = nil
	s.Stores.mu.Unlock()
	for _, h := range held {
		_ = h.Release()
	}
}
