package session

import (
	"cmp"
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/pgcatalog"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/route"
	"github.com/miracledb/miracledb/sql/settings"
	"github.com/miracledb/miracledb/views/catalog"
)

// environment gives SQL functions and the system catalogs access to a session. It implements expr.Env and pgcatalog.Session.
type environment struct {
	s *Session
	// held is the version (the state of all stores at one Position) that the running statement reads. It is nil if the statement reads the
	// newest rows of tables.
	held route.Version
	// nested is set within a query that a built-in function runs through Query. Such a query may not run another.
	nested bool
	// moment is the snapshot that stable functions read, or nil. allowsCommit is set if a called procedure may run COMMIT and ROLLBACK.
	moment       *route.Moment
	allowsCommit bool
	// endArguments is set by CALL. It closes moment when the arguments are computed and the procedure begins.
	endArguments func()
	// shardsErr is set once the other shards have failed to report the status of their views. The same scan of a system catalog then does not
	// ask them again.
	shardsErr error
}

func (e *environment) Database() string                   { return e.s.databaseName() }
func (e *environment) User() string                       { return e.s.who().Role.Name }
func (e *environment) Subject() *auth.Subject             { return e.s.who() }
func (e *environment) SessionUser() string                { return e.s.identify().session.Role.Name }
func (e *environment) BackendPID() int32                  { return e.s.pid }
func (e *environment) SearchPath() []string               { return e.s.identify().path }
func (e *environment) Setting(name string) (string, bool) { return e.s.Setting(name) }
func (e *environment) Snapshot() *catalog.Snapshot        { return e.s.snapshot() }

func (e *environment) SetSetting(name, value string, local bool) error {
	return e.s.setOne(&plan.Set{Name: name, Value: value, Local: local})
}

// ObjectName returns the name of the object with the OID n, which is the text form of a value of type t, such as regclass.
func (s *Session) ObjectName(t row.OID, n int64) string { return expr.RegName(s.expression(nil), t, n) }

// ObjectID returns the OID of a named object. It parses the text form of a value of type t, such as regclass.
func (s *Session) ObjectID(t row.OID, name string) (int64, error) {
	return expr.RegValue(s.expression(nil), t, name)
}

// Describe evaluates a built-in function that needs the session or the system catalogs, such as nextval or pg_get_indexdef.
func (e *environment) Describe(function string, args []row.Value) (row.Value, bool, error) {
	if v, ok, err := e.s.callBuiltin(function, args); ok || err != nil {
		return v, ok, err
	}
	return pgcatalog.Describe(e, function, args)
}

// Settings returns the session's settings for pg_settings. On a follower it first updates miracledb.age, the replication lag.
func (e *environment) Settings() *settings.Session {
	if e.s.db.o.Standby {
		e.s.settings.Fix(ageSetting, e.s.db.ageInMilliseconds())
	}
	return e.s.settings
}

// Activities are the rows of pg_stat_activity.
func (e *environment) Activities() []pgcatalog.Activity { return e.s.visibleActivities() }

// Statements are the rows of pg_prepared_statements.
func (e *environment) Statements() (out []pgcatalog.Statement) {
	for _, name := range slices.Sorted(maps.Keys(e.s.statements)) {
		p := e.s.statements[name]
		st := pgcatalog.Statement{Name: name, Text: p.source, Created: p.created, FromSQL: p.source != ""}
		if p.prepared != nil {
			st.Text, st.Params = cmp.Or(p.source, p.statement.Source), p.params
		}
		out = append(out, st)
	}
	return out
}

// Cursors are the rows of pg_cursors.
func (e *environment) Cursors() (out []pgcatalog.Cursor) {
	for _, name := range slices.Sorted(maps.Keys(e.s.cursors)) {
		c := e.s.cursors[name]
		out = append(out, pgcatalog.Cursor{Name: name, Text: c.source, Created: c.created, Hold: c.st.Hold, Scroll: c.scrolls()})
	}
	return out
}

// LastValue returns the newest value of a sequence, or NULL if the sequence has produced none or cannot be read.
func (e *environment) LastValue(sequence *catalog.Relation) row.Value {
	const function = "pg_sequence_last_value"
	if e.s.checkSequencePrivilege(sequence, function) != nil {
		return row.Null
	}
	v, err := e.s.callCounter(e.s.statementContext(), function, sequence, nil)
	if err != nil {
		return row.Null
	}
	return v
}

// Filling implements pgcatalog.Progress. It reports the progress of the index that is being built, and ok is false if there is none.
func (e *environment) Filling() (relation, index delta.RelationID, rows, done int64, ok bool) {
	if f := e.s.db.o.Filling; f != nil {
		return f()
	}
	return 0, 0, 0, 0, false
}

// Stats returns the approximate number of rows and bytes of a relation.
func (e *environment) Stats(id delta.RelationID) (rows, bytes int64) {
	rel, ok := e.s.snapshot().ByID(id)
	if !ok {
		return 0, 0
	}
	return e.s.db.Size(rel)
}
