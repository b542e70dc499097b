package session

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/sql/settings"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file starts sessions, in three layers. newSession logs a role in and applies its settings. newUnlistedSession adds the CONNECT check and
// the client's options. Open also enforces the connection limits and registers the session. Requests that need no session, such as those of
// Kafka clients, use newSession too, so that a role's defaults apply to them.

// ReservedSessions is the number of connection slots that only superusers may take, like PostgreSQL's superuser_reserved_connections.
const ReservedSessions = 3

// Open starts a session. Every protocol opens its sessions here.
func (d *Database) Open(ctx context.Context, o sql.Options) (sql.Session, error) {
	if d.o.Standby {
		// A follower refuses the session while its copy of the roles and passwords may be out of date.
		if err := d.o.Replication.MayQuery(o.User); err != nil {
			return nil, err
		}
	}
	s, err := d.newUnlistedSession(o)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.mu.sessions) >= d.o.MaxSessions {
		return nil, errs.SQL(codes.TooManyConnections, "sorry, too many clients already")
	}
	role := s.identify().session.Role
	if !role.Superuser && len(d.mu.sessions) >= d.o.MaxSessions-ReservedSessions {
		return nil, errs.SQL(codes.TooManyConnections, "remaining connection slots are reserved for superusers")
	}
	if err := d.checkConnectionLimit(role); err != nil {
		return nil, err
	}
	d.mu.sessions[s.pid] = s
	return s, nil
}

// newUnlistedSession starts a session that is not registered in the Database, and so does not count against the connection limits.
func (d *Database) newUnlistedSession(o sql.Options) (*Session, error) {
	if err := log.Recovering(d.o.Recovered); err != nil {
		return nil, err
	}
	database, err := d.findDatabase(o.Database)
	if err != nil {
		return nil, err
	}
	s, err := d.newSession(database.ID, o.User, o.Settings)
	if err != nil {
		return nil, err
	}
	role := s.identify().session
	if !role.May(&database.Access, catalog.ClassDatabase, catalog.Connect) {
		return nil, denied("permission denied for database \"%s\"", database.Name).WithDetail("User does not have CONNECT privilege.")
	}
	// A user who has logged in through an identity provider has JWT claims, which SQL reads from a setting.
	if s.hasClaims = o.Claims != ""; s.hasClaims {
		s.settings.Fix("miracledb.claims", o.Claims)
	}
	// secret is the cancel key, which a request to cancel a statement must present.
	var secret [4]byte
	_, _ = rand.Read(secret[:])
	s.secret, s.pid = binary.BigEndian.Uint32(secret[:]), d.nextPID.Add(1)
	s.lockOwner.PID = s.pid
	s.remote, s.accessMode, s.closeConnection, s.onWait = o.Remote, o.Mode, o.End, o.Waiting
	s.mark = o.Mark
	s.statements, s.cursors = map[string]namedStatement{}, map[string]*cursor{}
	s.running.activity.State, s.running.activity.Role = "idle", role.Role.OID
	s.running.activity.TLS = o.TLS
	s.running.activity.Application = s.settings.Value("application_name")
	// The session must see every write that was acknowledged before it began, in materialized views too.
	s.reader.AdvanceReadPosition(d.o.Log.End())
	return s, nil
}

// blankSession returns a session in which no role has logged in yet.
func (d *Database) blankSession(database delta.RelationID) *Session {
	s := &Session{db: d, lockOwner: &txn.LockOwner{}, database: database, settings: settings.New(), started: d.o.Clock.Now()}
	s.reader, s.changer = d.stores.Reader(routeAdapter{s}), d.definitions.Changer(ddlAdapter{routeAdapter{s}})
	return s
}

func denied(format string, args ...any) *errs.Error {
	return errs.SQL(codes.InsufficientPrivilege, format, args...)
}

// newSession logs a user in and applies the initial settings. Each source overrides the earlier ones: the server's settings, the role's defaults,
// the role's defaults for this database, and the client's startup parameters.
func (d *Database) newSession(database delta.RelationID, user string, client map[string]string) (*Session, error) {
	s := d.blankSession(database)
	role, err := s.logIn(user)
	if err != nil {
		return nil, err
	}
	for name, value := range d.o.Settings {
		s.settings.Fix(name, value)
	}
	if d.o.Standby {
		s.settings.Fix("in_hot_standby", "on")
	}
	if own, ok := d.o.Catalog.Current().DatabaseByID(database); ok && own.Ctype != "" {
		s.settings.Fix("lc_ctype", own.Ctype)
	}
	for _, defaults := range []map[string]string{role.Settings, role.DatabaseSettings[uint32(database)]} {
		for name, value := range defaults {
			err := s.startSetting(name, value)
			// An earlier release may have stored a value that is not obeyed. The sandbox of a restore names no user, and must open regardless.
			if e, ok := errors.AsType[*errs.Error](err); ok && e.State == codes.FeatureNotSupported && user != "" {
				if !slices.ContainsFunc(slices.Collect(maps.Keys(client)), func(given string) bool { return settings.Key(given) == settings.Key(name) }) {
					return nil, e.WithHint("Role %s has set it. Run ALTER ROLE ... RESET %s, or connect with another value in PGOPTIONS.", role.Name, name)
				}
			} else if settings.IsInvalidName(err) { // A policy may read the setting.
				s.settings.Fix(settings.Key(name), value)
			} else if err != nil {
				s.warn(codes.InvalidParameterValue, "%v: role %s has set it, its default is used", err, role.Name)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(client)) {
		if name == "user" || name == "database" || name == "replication" {
			// These startup parameters belong to the protocol, and are not settings.
			continue
		}
		err := schemachange.MayChangeSetting(s.identify().session, name)
		if err == nil {
			err = s.startSetting(name, client[name])
		}
		if err != nil {
			return nil, err
		}
	}
	return s, nil
}

// startSetting sets the initial value of a setting, to which RESET returns. A value for session_authorization is checked but not applied,
// because, as in PostgreSQL, a session always starts as the role that has logged in.
func (s *Session) startSetting(name, value string) error {
	if namesRole(name) {
		if err := s.assumeRole(settings.Key(name), value); err != nil || settings.Key(name) != "role" {
			return err
		}
	}
	return s.settings.Start(name, value)
}

// Caller returns the role, the read-only mode and the search path with which a new session of a user would begin in the default database. It
// fails with 28000 if the user does not exist or may not log in.
func (d *Database) Caller(user string) (sql.Caller, error) {
	return d.callerIn(catalog.DatabaseID, user)
}

func (d *Database) callerIn(database delta.RelationID, user string) (sql.Caller, error) {
	s, err := d.newSession(database, user, nil)
	if err != nil {
		return sql.Caller{}, err
	}
	id := s.identify()
	path := slices.DeleteFunc(slices.Clone(id.path), func(schema string) bool {
		ns, ok := id.catalog.Namespace(schema)
		return !ok || !id.current.May(&ns.Access, catalog.ClassSchema, catalog.Usage)
	})
	return sql.Caller{Role: id.current.Role.Name, ReadOnly: s.inPast() || s.parsedSettings().readOnly, SearchPath: path}, nil
}

// May checks that a user may perform an operation on a topic, in a request outside SQL. Unlike auth.Guard.May, it applies the role's default
// settings as a session would. It fails with 28000 if the user cannot log in, 42501 without the privilege, and 25006 for a write by a role that
// is read-only by default.
func (d *Database) May(user string, op access.Operation, topic string) error {
	guard := d.Guard()
	guard.User = user
	return d.mayAs(auth.DatabaseOf(guard.RelationOf(topic)), user, op, func(role string) error { return guard.May(role, op, topic) })
}

// MayAny is like May, but checks that the user may perform the operation on at least one topic.
func (d *Database) MayAny(user string, op access.Operation) error {
	return d.mayAs(catalog.DatabaseID, user, op, func(role string) error { return d.Guard().MayAny(role, op) })
}

func (d *Database) mayAs(database delta.RelationID, user string, op access.Operation, may func(role string) error) error {
	c, err := d.callerIn(database, user)
	if err != nil {
		return err
	}
	reads := op == access.Read || op == access.Describe || op == access.DescribeConfigs || op == access.ClusterAction
	if c.ReadOnly && !reads {
		return errs.SQL(codes.ReadOnlySQLTransaction, "cannot write as role %q, which is read-only by default", user).
			WithHint("See the role's settings in pg_db_role_setting.")
	}
	return may(c.Role)
}
