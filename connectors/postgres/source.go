package postgres

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/views/catalog"
)

// connectTimeout holds unless the connection string has a connect_timeout.
const connectTimeout = 10 * time.Second

// sessionSettings fix the text forms of values, and undo settings of the source's role that would cut a copy short or hide rows from it.
var sessionSettings = map[string]string{
	"client_encoding": "UTF8", "DateStyle": "ISO", "IntervalStyle": "postgres", "TimeZone": "UTC", "extra_float_digits": "3",
	"bytea_output": "hex", "standard_conforming_strings": "on", "search_path": "", "row_security": "off",
	"statement_timeout": "0", "lock_timeout": "0", "idle_in_transaction_session_timeout": "0", "idle_session_timeout": "0",
	"synchronous_commit": "local", "wal_sender_timeout": "60s", "jit": "off",
}

// source is an ordinary connection to the source of a subscription.
type source struct {
	*pgx.Conn
	sub *catalog.Subscription
}

// localSchema returns the schema that receives the objects of a source schema. The subscription's may have been renamed since it was started.
func (s *source) localSchema(snap *catalog.Snapshot, name string) string {
	if now, exists := snap.Subscription(s.sub.Name); exists && now.ID == s.sub.ID {
		return cmp.Or(now.Schema, name)
	}
	return cmp.Or(s.sub.Schema, name)
}

func parseConnection(text string) (*pgx.ConnConfig, error) {
	config, err := pgx.ParseConfig(text)
	if err != nil { // its message may quote the password
		return nil, errs.SQL(codes.Syntax, "invalid connection string, or a file that it names cannot be read").
			WithHint("Write 'postgres://user:password@host:5432/database' with special characters percent-encoded, or 'host=... user=... password=... dbname=...'.")
	}
	config.ConnectTimeout = cmp.Or(config.ConnectTimeout, connectTimeout)
	maps.Copy(config.RuntimeParams, sessionSettings)
	config.AfterConnect = func(ctx context.Context, conn *pgconn.PgConn) error { // before PostgreSQL 17, this setting would fail the login
		return conn.Exec(ctx, "SELECT set_config('transaction_timeout', '0', false) WHERE current_setting('transaction_timeout', true) <> '0'").Close()
	}
	return config, takeKeywords(config)
}

// keyword matches one keyword=value of a connection string.
var keyword = regexp.MustCompile(`(?s)(\w+)\s*=\s*(?:'(?:[^'\\]|\\.)*'|(?:[^\s\\]|\\.)*)`)

// withoutPasswords removes password and sslpassword from a valid connection string.
func withoutPasswords(text string) string {
	secret := func(name string) bool { return strings.HasSuffix(strings.ToLower(name), "password") }
	if strings.HasPrefix(text, "postgres://") || strings.HasPrefix(text, "postgresql://") {
		scheme, rest, _ := strings.Cut(text, "://")
		user := ""
		if end := strings.IndexAny(rest, "@/"); end >= 0 && rest[end] == '@' {
			end += strings.LastIndexByte(rest[end:end+strings.IndexAny(rest[end:]+"/", "/?")], '@')
			user, rest = rest[:strings.IndexAny(rest, ":?@")]+"@", rest[end+1:]
		}
		address, parameters, _ := strings.Cut(rest, "?")
		query, _ := url.ParseQuery(parameters)
		maps.DeleteFunc(query, func(name string, _ []string) bool { return secret(name) })
		return strings.TrimSuffix(scheme+"://"+user+address+"?"+query.Encode(), "?")
	}
	var kept []string
	for _, m := range keyword.FindAllStringSubmatch(text, -1) {
		if !secret(m[1]) {
			kept = append(kept, m[0])
		}
	}
	return strings.Join(kept, " ")
}

func connect(ctx context.Context, sub *catalog.Subscription, connection string) (*source, error) {
	config, err := parseConnection(connection)
	if err != nil {
		return nil, err
	}
	config.RuntimeParams["application_name"] = cmp.Or(config.RuntimeParams["application_name"], sub.Name)
	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return nil, connectError(err, config)
	}
	return &source{conn, sub}, nil
}

// another opens a second connection like s.
func (s *source) another(ctx context.Context) (*source, error) {
	return connect(ctx, s.sub, s.Config().ConnString())
}

// replication opens a replication connection.
func (s *source) replication(ctx context.Context) (*pgconn.PgConn, error) {
	config := s.Config()
	config.RuntimeParams["replication"] = "database"
	conn, err := pgconn.ConnectConfig(ctx, &config.Config)
	if err != nil {
		return nil, connectError(err, config)
	}
	return conn, nil
}

func hangUp(c interface{ Close(context.Context) error }) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = c.Close(ctx) // the socket is closed either way
}

// stateOf is the SQLSTATE of an error that the source sent; "" for another error.
func stateOf(err error) codes.Code {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return codes.Code(e.Code)
	}
	return ""
}

func connectError(err error, config *pgx.ConnConfig) error {
	reason, role := strings.Join(strings.Fields(err.Error()), " "), sql.Quote(config.User)
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		reason = e.Message
	}
	e := errs.SQL(codes.ConnectionFailure, "could not connect to the source: %s", reason)
	switch stateOf(err) {
	case codes.InvalidPassword:
		return e.WithHint("Here: correct the password in CONNECTION '...'. Or on the source: ALTER ROLE %s PASSWORD '...';", role)
	case codes.InvalidAuthorizationSpecification:
		return e.WithHint("On the source: role %s needs LOGIN and a line in pg_hba.conf for this host; then SELECT pg_reload_conf();", role)
	case codes.InsufficientPrivilege:
		return e.WithHint("On the source: ALTER ROLE %s REPLICATION; GRANT CONNECT ON DATABASE %s TO %[1]s;", role, sql.Quote(cmp.Or(config.Database, config.User)))
	case codes.TooManyConnections:
		return e.WithHint("On the source: raise max_wal_senders or max_connections with ALTER SYSTEM SET, then restart it.")
	}
	return e.WithHint("Here: check host, port and database in CONNECTION '...'. On the source: check that it runs, and its listen_addresses.")
}

// explain gives any error of a subscription a SQLSTATE, and says so when it comes from the source.
func explain(err error) *errs.Error {
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return e
	}
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		out := errs.SQL(codes.Code(e.Code), "the source reports: %s", e.Message).WithDetail("%s", e.Detail)
		if e.Hint != "" {
			out.Hint = "On the source: " + e.Hint
		}
		return out
	}
	return errs.SQL(codes.ConnectionFailure, "replication was interrupted: %v", err)
}

// The first PostgreSQL with row filters and column lists, with the option origin, and with failover slots.
const (
	oldestVersion   = 15
	originVersion   = 16
	failoverVersion = 17
)

func (s *source) version(ctx context.Context) (major int, err error) {
	err = s.QueryRow(ctx, "SELECT current_setting('server_version_num')::int / 10000").Scan(&major)
	return major, err
}

// check fails when the source cannot serve the subscription's publications.
func (s *source) check(ctx context.Context) error {
	var level string
	var standby bool
	var version int
	var publications []string
	if err := s.QueryRow(ctx, `SELECT current_setting('server_version_num')::int / 10000, current_setting('wal_level'), pg_is_in_recovery(),
		array(SELECT pubname::text FROM pg_publication)`).
		Scan(&version, &level, &standby, &publications); err != nil {
		return err
	}
	if version < oldestVersion {
		return errs.SQL(codes.FeatureNotSupported, "the source is PostgreSQL %d, and subscriptions need %d or later", version, oldestVersion)
	}
	if s.sub.Failover && version < failoverVersion || s.sub.LocalOrigin && version < originVersion {
		return errs.SQL(codes.FeatureNotSupported, "the source is PostgreSQL %d: origin = none needs %d, and failover needs %d", version, originVersion, failoverVersion)
	}
	if level != "logical" {
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "the source has wal_level = %s, and logical replication needs logical", level).
			WithHint("On the source: ALTER SYSTEM SET wal_level = logical; then restart it.")
	}
	if standby {
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "the source is a standby").WithHint("Here: name the primary in CONNECTION '...'.")
	}
	for _, name := range s.sub.Publications {
		if !slices.Contains(publications, name) {
			return errs.SQL(codes.UndefinedObject, "publication %q does not exist on the source", name).
				WithHint("On the source: CREATE PUBLICATION %s FOR TABLE ...;", sql.Quote(name))
		}
	}
	return nil
}

// snapshot tells which transactions of the source a query sees. Its ids are cut to the 32 bits that the stream has.
type snapshot struct {
	xmin, xmax uint32
	running    []uint32
}

func (s *source) snapshot(ctx context.Context) (n snapshot, err error) {
	if s.isMiracleDB() {
		end, err := s.queryLSN(ctx, "pg_current_wal_lsn()")
		return snapshotAt(end), err
	}
	err = s.QueryRow(ctx, `SELECT pg_snapshot_xmin(s)::xid, pg_snapshot_xmax(s)::xid, array(SELECT pg_snapshot_xip(s)::xid) FROM pg_current_snapshot() s`).
		Scan(&n.xmin, &n.xmax, &n.running)
	return n, err
}

// precedes compares transaction ids, which wrap around.
func precedes(a, b uint32) bool { return int32(a-b) < 0 }

// sees reports whether the snapshot has the changes of a committed transaction.
func (n snapshot) sees(xid uint32) bool {
	return precedes(xid, n.xmax) && !slices.Contains(n.running, xid)
}

// queryLSN evaluates an expression of type pg_lsn.
func (s *source) queryLSN(ctx context.Context, expression string) (at lsn, err error) {
	err = s.QueryRow(ctx, "SELECT ("+expression+")::text").Scan(&at)
	return at, err
}

func qualified(schema, name string) string { return sql.Quote(schema) + "." + sql.Quote(name) }

// list joins the texts of items with commas.
func list[T any](items []T, text func(T) string) string {
	texts := make([]string, len(items))
	for i, item := range items {
		texts[i] = text(item)
	}
	return strings.Join(texts, ", ")
}
