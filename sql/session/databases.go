package session

import (
	"context"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// defaultDatabase is the name that PostgreSQL tools connect to by default. It is an alias of the first database, unless a database of that
// name is created.
const defaultDatabase = "postgres"

// findDatabase finds the database that a client names.
func (d *Database) findDatabase(name string) (*catalog.Database, error) {
	snap := d.o.Catalog.Current()
	if found, ok := snap.Database(name); ok {
		return found, nil
	}
	if name == "" || name == defaultDatabase {
		if first, ok := snap.DatabaseByID(catalog.DatabaseID); ok {
			return first, nil
		}
	}
	return nil, errs.SQL(codes.InvalidCatalogName, "database %q does not exist", name).
		WithHint("Connect to %q, and create it with CREATE DATABASE.", catalog.DatabaseName)
}

// databaseName returns the name of the session's database.
func (s *Session) databaseName() string {
	if d, ok := s.db.o.Catalog.Current().DatabaseByID(s.database); ok {
		return d.Name
	}
	return ""
}

// disconnectTimeout is how long AwaitUnused waits for the sessions that WITH (FORCE) has terminated. Without FORCE it waits a tenth of that.
const disconnectTimeout = 5 * time.Second

// AwaitUnused fails if other sessions use a database, and terminates them first if force is set. It waits briefly, because a client may just
// have closed its connection.
func (s ddlAdapter) AwaitUnused(ctx context.Context, old *catalog.Database, force bool) error {
	timeout := disconnectTimeout
	if !force {
		timeout /= 10
	}
	for until := time.Now().Add(timeout); ; {
		others := s.db.sessionsOf(old.ID)
		if len(others) == 0 {
			return nil
		}
		if force {
			if err := s.terminateAll(others); err != nil {
				return err
			}
		}
		if time.Now().After(until) {
			return errs.SQL(codes.ObjectInUse, "database %q is being accessed by other users", old.Name).
				WithDetail("%d other sessions are using the database.", len(others))
		}
		if !clock.Sleep(ctx, 20*time.Millisecond) {
			return context.Cause(ctx)
		}
	}
}

// terminateAll ends some sessions, or none of them if the role may not terminate one.
func (s *Session) terminateAll(pids []int32) error {
	for _, pid := range pids {
		if err := s.maySignal(int64(pid), "terminate", "process", "terminated"); err != nil {
			return err
		}
	}
	for _, pid := range pids {
		if _, err := s.terminate([]row.Value{row.NewInt(int64(pid))}); err != nil {
			return err
		}
	}
	return nil
}

func (d *Database) sessionsOf(database delta.RelationID) (pids []int32) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for pid, s := range d.mu.sessions {
		if s.database == database {
			pids = append(pids, pid)
		}
	}
	return pids
}
