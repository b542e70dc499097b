package schemachange

import (
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// databases runs a statement about databases: each is a commit of its own.
func (s *Changer) databases(ctx context.Context, st *plan.Database) error {
	if s.session.InBlock() {
		return errs.SQL(codes.ActiveSQLTransaction, "%s cannot run inside a transaction block", st.What)
	}
	d, err := s.defineShared(ctx)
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
		next := &catalog.Database{ID: id, Name: st.Name, Ctype: st.Ctype}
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
			s.notice(codes.SuccessfulCompletion, "database %q does not exist, skipping", st.Name)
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
		if who := s.who(); !who.Super && !who.Role.CreateDB {
			return denied("permission denied to rename database")
		}
		if _, taken := s.snapshot().Database(st.NewName); taken {
			return errs.SQL(codes.DuplicateDatabase, "database %q already exists", st.NewName)
		}
		if named.ID == s.session.Database() {
			return errs.SQL(codes.FeatureNotSupported, "current database cannot be renamed")
		}
		if err := s.session.AwaitUnused(ctx, named, false); err != nil {
			return err
		}
		next.Name = st.NewName
	}
	return d.add(&catalog.Record{ID: named.ID, Database: &next})
}

func (s *Changer) extensions(ctx context.Context, st *plan.Extensions) error {
	d, err := s.defineShared(ctx)
	if err != nil {
		return err
	}
	next := *s.snapshot().OwnDatabase()
	next.Extensions = st.Names
	return d.add(&catalog.Record{ID: next.ID, Database: &next})
}

// templated refuses a TEMPLATE database that has relations, because CREATE DATABASE copies nothing.
func (s *Changer) templated(name string) error {
	t, ok := s.snapshot().Database(name)
	if !ok {
		return errs.SQL(codes.InvalidCatalogName, "template database %q does not exist", name)
	}
	for _, r := range s.snapshot().In(t.ID).Relations() {
		if r.Kind != catalog.System {
			return errs.SQL(codes.FeatureNotSupported, "copying database %q is not supported", name).
				WithHint("Create an empty database, and fill it with pg_dump and psql.")
		}
	}
	return nil
}

// dropDatabase removes a database with all its relations, and the topics that they have created.
func (s *Changer) dropDatabase(ctx context.Context, d *definer, old *catalog.Database, force bool) error {
	switch old.ID {
	case s.session.Database():
		return errs.SQL(codes.ObjectInUse, "cannot drop the currently open database")
	case catalog.DatabaseID:
		return errs.SQL(codes.FeatureNotSupported, "cannot drop database %q: every data directory has it", old.Name)
	}
	if err := s.session.AwaitUnused(ctx, old, force); err != nil {
		return err
	}
	if err := d.take(definitionLocks{databaseLock(old.ID): true}); err != nil {
		return err
	}
	s.quiet = true // The objects in the database are dropped without notices.
	defer func() { s.quiet = false }()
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
	for _, r := range s.snapshot().In(old.ID).Routines() {
		if err := d.add(&catalog.Record{ID: r.ID, Routine: r, Dropped: true}); err != nil {
			return err
		}
	}
	for _, t := range s.snapshot().In(old.ID).TypesAndCollations() {
		if err := d.add(&catalog.Record{ID: t.ID, Type: t, Dropped: true}); err != nil {
			return err
		}
	}
	for _, defaults := range s.snapshot().In(old.ID).DefaultACLs() {
		if err := d.add(&catalog.Record{ID: defaults.ID, Defaults: defaults, Dropped: true}); err != nil {
			return err
		}
	}
	for _, n := range s.snapshot().In(old.ID).Namespaces() {
		if n.ID >= catalog.FirstID { // The built-in schemas have lower ids.
			if err := d.add(&catalog.Record{ID: n.ID, Namespace: n, Dropped: true}); err != nil {
				return err
			}
		}
	}
	return d.add(&catalog.Record{ID: old.ID, Database: old, Dropped: true})
}
