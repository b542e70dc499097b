package session

import (
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/pgcatalog"
	"github.com/miracledb/miracledb/sql/route"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file implements sql.Walsender and the SQL functions for replication slots. It checks the privileges, and Options.Slots does the work.

// Slots are the replication slots, through which PostgreSQL's subscribers read publications.
type Slots interface {
	// System identifies the database system. All members of a cluster have the same number.
	System() uint64
	// Create returns the version at which the slot begins, which the caller releases.
	Create(ctx context.Context, by SlotUser, o sql.SlotOptions) (route.Version, error)
	Drop(ctx context.Context, by SlotUser, name string, wait bool) error
	Stream(ctx context.Context, by SlotUser, r sql.ReplicationRequest, to sql.WALStream) error
	// Drain is schemachange.Options.DrainSlots.
	Drain(ctx context.Context, m *catalog.Member) string
	// EndSession drops the temporary slots of a session.
	EndSession(pid int32)
	List() []pgcatalog.Slot
}

// SlotUser is the session that uses a slot.
type SlotUser struct {
	PID      int32
	Database delta.RelationID
	// Format returns the session's options for the text of values.
	Format func() row.Format
	// Roles returns the present roles. The pointer changes when they do.
	Roles func() *auth.Roles
	// MayFollow fails unless the session may read all changes of a relation. It returns the Position from which it may read the past.
	MayFollow func(*catalog.Relation) (log.Position, error)
}

// mayReplicate fails unless the session's role has the attribute REPLICATION.
func (s *Session) mayReplicate() error {
	if who := s.who(); !who.Super && !who.Role.Replication {
		return denied("must be superuser or replication role to use replication slots")
	}
	return nil
}

// asSlotUser describes the session to Options.Slots, or fails if it may not use them.
func (s *Session) asSlotUser() (SlotUser, error) {
	if err := s.mayReplicate(); err != nil {
		return SlotUser{}, err
	}
	if err := s.db.refuseOnStandby("logical replication"); err != nil {
		return SlotUser{}, err
	}
	if s.accessMode != sql.ReadsWrites {
		return SlotUser{}, errs.SQL(codes.ReadOnlySQLTransaction, "cannot use replication slots in a read-only request")
	}
	if s.db.o.Shards != nil || s.db.o.Frozen {
		return SlotUser{}, errs.SQL(codes.FeatureNotSupported, "a sharded cluster has no replication slots").WithHint("Publish to a topic.")
	}
	return SlotUser{PID: s.pid, Database: s.database, Format: s.Format, Roles: s.roles, MayFollow: func(rel *catalog.Relation) (log.Position, error) {
		if err := s.mayReplicate(); err != nil {
			return log.Position{}, err
		}
		return s.readsSince(rel), s.db.MayFollow(s.who().Role.OID, rel)
	}}, nil
}

// IdentifySystem implements sql.Walsender.
func (s *Session) IdentifySystem() (uint64, delta.Position, error) {
	return s.db.o.Slots.System(), s.db.o.Log.End(), s.mayReplicate()
}

// beginReplicationCommand shows a command in pg_stat_activity. As in PostgreSQL, it has no timeout, and ends an exported snapshot.
func (s *Session) beginReplicationCommand(ctx context.Context, text string) (context.Context, func()) {
	if s.tx == nil {
		s.reader.EndExports()
	}
	return s.beginActivityWithTimeout(ctx, text, 0)
}

// CreateSlot implements sql.Walsender.
func (s *Session) CreateSlot(ctx context.Context, o sql.SlotOptions) (start sql.LSN, snapshot string, err error) {
	ctx, end := s.beginReplicationCommand(ctx, "CREATE_REPLICATION_SLOT "+sql.Quote(o.Name))
	defer end()
	switch {
	case o.Snapshot == sql.UseSnapshot:
		err = s.reader.MayImportSnapshot("CREATE_REPLICATION_SLOT ... (SNAPSHOT 'use')")
	case o.Snapshot == sql.ExportSnapshot && s.inExplicitBlock:
		err = errs.SQL(codes.ActiveSQLTransaction, "CREATE_REPLICATION_SLOT ... (SNAPSHOT 'export') must not be called inside a transaction")
	}
	if err != nil {
		return 0, "", err
	}
	return s.createSlot(ctx, o)
}

func (s *Session) createSlot(ctx context.Context, o sql.SlotOptions) (start sql.LSN, snapshot string, err error) {
	by, err := s.asSlotUser()
	if err != nil {
		return 0, "", err
	}
	held, err := s.db.o.Slots.Create(ctx, by, o)
	if err != nil {
		return 0, "", err
	}
	s.hasSlots = true
	switch o.Snapshot {
	case sql.UseSnapshot:
		s.reader.Import(held)
		s.hasQueried = true
	case sql.ExportSnapshot:
		snapshot = s.reader.Export(s.pid, held.Retain())
	}
	return sql.LSNOf(held.Value.At), snapshot, held.Release()
}

// DropSlot implements sql.Walsender.
func (s *Session) DropSlot(ctx context.Context, name string, wait bool) error {
	ctx, end := s.beginReplicationCommand(ctx, "DROP_REPLICATION_SLOT "+sql.Quote(name))
	defer end()
	return s.dropSlot(ctx, name, wait)
}

func (s *Session) dropSlot(ctx context.Context, name string, wait bool) error {
	by, err := s.asSlotUser()
	if err != nil {
		return err
	}
	return s.db.o.Slots.Drop(ctx, by, name, wait)
}

// StartReplication implements sql.Walsender.
func (s *Session) StartReplication(ctx context.Context, r sql.ReplicationRequest, to sql.WALStream) error {
	if s.inExplicitBlock {
		return errs.SQL(codes.ActiveSQLTransaction, "START_REPLICATION cannot run inside a transaction block")
	}
	ctx, end := s.beginReplicationCommand(ctx, r.Command)
	defer end()
	by, err := s.asSlotUser()
	if err != nil {
		return err
	}
	return s.db.o.Slots.Stream(ctx, by, r, to)
}

// createSlotInSQL implements pg_create_logical_replication_slot(name, plugin [, temporary [, two_phase]]).
func (s *Session) createSlotInSQL(args []row.Value) (row.Value, error) {
	o := sql.SlotOptions{Name: args[0].Str(), Plugin: args[1].Str(), Snapshot: sql.NoSnapshot}
	o.Temporary, o.TwoPhase = len(args) > 2 && args[2].Bool(), len(args) > 3 && args[3].Bool()
	if s.hasUncommittedWrites() {
		return row.Null, errs.SQL(codes.ActiveSQLTransaction, "cannot create logical replication slot in transaction that has performed writes")
	}
	start, _, err := s.createSlot(s.statementContext(), o)
	return row.NewList([]row.Value{row.NewList([]row.Value{args[0], row.NewLSN(uint64(start))})}), err
}

// Slots implements pgcatalog.Replicating.
func (e *environment) Slots() []pgcatalog.Slot { return e.s.db.o.Slots.List() }
