package session

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/pgcatalog"
)

// logProgress implements PostgreSQL's functions that report replication progress, such as pg_current_wal_lsn and pg_last_wal_replay_lsn. As
// in PostgreSQL, the functions for a standby return NULL on the leader.
func (d *Database) logProgress(function string) (row.Value, error) {
	switch current := function == "pg_current_wal_lsn"; {
	case current && d.o.Standby:
		return row.Null, errs.SQL(codes.ObjectNotInPrerequisiteState, "recovery is in progress").
			WithHint("On a follower, call pg_last_wal_replay_lsn().")
	case !current && !d.o.Standby:
		return row.Null, nil
	case current || function == "pg_last_wal_receive_lsn":
		return row.NewLSN(uint64(sql.LSNOf(d.o.Log.End()))), nil
	}
	switch at, committed := d.o.Replication.Replayed(); {
	case function == "pg_last_wal_replay_lsn":
		return row.NewLSN(uint64(sql.LSNOf(at))), nil
	case !committed.IsZero():
		// The remaining function is pg_last_xact_replay_timestamp.
		return row.NewTimestamp(committed.UnixMicro()), nil
	}
	return row.Null, nil
}

// Standbys implements pgcatalog.Leading. It lists the reachable followers on a leader, and returns nil on any other node.
func (e *environment) Standbys() []pgcatalog.Standby {
	if o := &e.s.db.o; o.Replication != nil && !o.Standby {
		return o.Replication.Standbys()
	}
	return nil
}
