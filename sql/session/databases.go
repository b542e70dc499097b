package session

import (
	"context"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// defaultDatabase is what programs connect to that want any database at all. It is another name of the first one, unless somebody makes it.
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
		WithHint("Connect to %q, and make it with CREATE DATABASE.", catalog.DatabaseName)
}

// database is the name of the session's database.
func (s *Session) databaseName() string {
	if d, ok := s.db.o.Catalog.Current().DatabaseByID(s.database); ok {
		return d.Name
	}
	return ""
}

// databases runs a statement about databases: each is a commit of its own.
func (s *Session) databases(ctx context.Context, st *plan.Database) error {
	if s.inBlock() {
		return errs.SQL(codes.ActiveSQLTransaction, "%s cannot run inside a transaction block", st.What)
	}
	d, err := s.define(ctx)
	if err != nil {
		return err
	}
	named, exists := s.snapshot().Database(st.Name)
	if st.What == plan.CreateDatabase {
		if who := s.who(); !who.Super && !who.Role.CreateDB {
			return denied("permission denied to create database")
		}
		if exists {
			return errs.SQL(codes.DuplicateDatabase, "database %q already exists", st.Name)
		}
		if t := st.Template; t != "" && t != "template0" && t != "template1" {
			if err := s.templated(t); err != nil {
				return err
			}
		}
		id := d.id()
		next := &catalog.Database{ID: id, Name: st.Name}
		if st.Owner != "" {
			to, err := s.roleNamed(s.roles(), plan.RoleName{Name: st.Owner})
			if err != nil {
				return err
			}
			if !s.who().Member(to.OID) {
				return denied("must be member of role %q", to.Name)
			}
			next.Owner = to.OID
		}
		return d.add(&catalog.Record{ID: id, Database: next})
	}
	if !exists {
		if st.MissingOK {
			s.notice("00000", "database %q does not exist, skipping", st.Name)
			return nil
		}
		return errs.SQL(codes.InvalidCatalogName, "database %q does not exist", st.Name)
	}
	if !s.who().Owns(&named.Access) {
		return denied("must be owner of database %s", named.Name)
	}
	if st.What == plan.DropDatabase {
		return s.dropDatabase(ctx, d, named, st.Force)
	}
	next := *named
	if st.NewName != "" {
		if _, taken := s.snapshot().Database(st.NewName); taken {
			return errs.SQL(codes.DuplicateDatabase, "database %q already exists", st.NewName)
		}
		if named.ID == s.database {
			return errs.SQL(codes.FeatureNotSupported, "current database cannot be renamed")
		}
		if err := s.unused(ctx, named, false); err != nil {
			return err
		}
		next.Name = st.NewName
	}
	return d.add(&catalog.Record{ID: named.ID, Database: &next})
}

// templated refuses a template with something in it: a database begins empty.
func (s *Session) templated(name string) error {
	t, ok := s.snapshot().Database(name)
	if !ok {
		return errs.SQL(codes.InvalidCatalogName, "template database %q does not exist", name)
	}
	for _, r := range s.snapshot().In(t.ID).Relations() {
		if r.Kind != catalog.System {
			return errs.SQL(codes.FeatureNotSupported, "copying database %q is not supported", name).
				WithHint("Make an empty database, and fill it with pg_dump and psql.")
		}
	}
	return nil
}

// dropDatabase removes a database with all its relations and their topics.
func (s *Session) dropDatabase(ctx context.Context, d *definer, old *catalog.Database, force bool) error {
	switch old.ID {
	case s.database:
		return errs.SQL(codes.ObjectInUse, "cannot drop the currently open database")
	case catalog.DatabaseID:
		return errs.SQL(codes.FeatureNotSupported, "cannot drop database %q: every data directory has it", old.Name)
	}
	if err := s.unused(ctx, old, force); err != nil {
		return err
	}
	notices := len(s.notices)
	if err := d.dropPublications(s.snapshot().In(old.ID).Publications()...); err != nil {
		return err
	}
	for _, r := range s.snapshot().In(old.ID).Relations() {
		if r.Kind == catalog.System || r.Kind == catalog.Rejected {
			continue
		}
		if err := d.dropRelation(ctx, r); err != nil {
			return err
		}
	}
	s.notices = s.notices[:notices] // of what went along
	for _, t := range s.snapshot().In(old.ID).Types() {
		if err := d.add(&catalog.Record{ID: t.ID, Type: t, Dropped: true}); err != nil {
			return err
		}
	}
	for _, n := range s.snapshot().In(old.ID).Namespaces() {
		if n.ID >= catalog.FirstID {
			if err := d.add(&catalog.Record{ID: n.ID, Namespace: n, Dropped: true}); err != nil {
				return err
			}
		}
	}
	return d.add(&catalog.Record{ID: old.ID, Database: old, Dropped: true})
}

// leaveWithin is how long sessions get that WITH (FORCE) ends, and those that are ending by themselves.
const leaveWithin = 5 * time.Second

// unused fails while others use a database; with force they are ended. A client that has just closed its connection gets a moment.
func (s *Session) unused(ctx context.Context, old *catalog.Database, force bool) error {
	patience := leaveWithin
	if !force {
		patience /= 10
	}
	for until := time.Now().Add(patience); ; {
		others := s.db.sessionsOf(old.ID)
		if len(others) == 0 {
			return nil
		}
		if force {
			for _, pid := range others {
				if _, err := s.terminate([]row.Value{row.NewInt(int64(pid))}); err != nil {
					return err
				}
			}
		}
		if time.Now().After(until) {
			return errs.SQL(codes.ObjectInUse, "database %q is being accessed by other users", old.Name).
				WithDetail("%d other sessions are using the database.", len(others))
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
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
