package session

import (
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/sql/settings"
)

// This file implements SET, RESET and SHOW for a session. sql/settings stores the values, and this file adds the privilege checks and the
// settings that are not stored there, such as the modes of the transaction.

// set implements SET and RESET. A statement without a name is RESET ALL.
func (s *Session) set(st *plan.Set) error {
	if st.Name == "" {
		s.settings.ResetAll()
		return nil
	}
	if st.Local && !s.inBlock() {
		s.warn(codes.NoActiveSQLTransaction, "%s can only be used in transaction blocks", st.Form())
	}
	// One statement may set several modes, as SET TRANSACTION ISOLATION LEVEL ... READ ONLY does. Next links them.
	for ; st != nil; st = st.Next {
		if err := s.setOne(st); err != nil {
			return err
		}
	}
	return nil
}

// setOne changes one setting, for SET and for set_config.
func (s *Session) setOne(st *plan.Set) (err error) {
	// SET LOCAL and a transaction mode, such as transaction_isolation, last until the transaction ends. Without BEGIN that is the implicit
	// transaction, which may have further statements, so it is started here.
	_, isMode := s.transactionMode(st.Name)
	if isMode || st.Local {
		s.begin()
	}
	if isMode {
		return s.setMode(st)
	}
	key := settings.Key(st.Name)
	switch {
	case key == "transaction_snapshot":
		// SET TRANSACTION SNAPSHOT imports an earlier state, which a user who has logged in through an identity provider may not read.
		if err := s.mayReadPast(); err != nil {
			return err
		}
		return s.reader.ImportSnapshot(st.Value)
	case namesRole(key) && s.routines.definer != 0:
		err = denied("cannot set parameter %q within security-definer function", key)
	case namesRole(key) && !st.Default:
		err = s.assumeRole(key, st.Value)
	default:
		err = schemachange.MayChangeSetting(s.who(), key)
	}
	if err != nil {
		return err
	}
	if err := s.putSetting(st.Name, st.Value, st); err != nil || key != "session_authorization" {
		return err
	}
	// As in PostgreSQL, SET SESSION AUTHORIZATION also undoes SET ROLE.
	return s.putSetting("role", "none", st)
}

// putSetting sets the setting name to value, or resets it if st is a RESET or SET ... TO DEFAULT. The change is local if st is SET LOCAL.
func (s *Session) putSetting(name, value string, st *plan.Set) error {
	if st.Default {
		return s.settings.Default(name, st.Local)
	}
	return s.settings.Set(name, value, st.Local)
}

// show implements SHOW.
func (s *Session) show(st *plan.Show) (*result, error) {
	if strings.EqualFold(st.Name, "all") {
		var lines [][]string
		for _, p := range settings.List {
			if !p.Unlisted {
				v, _ := s.Setting(p.Name)
				lines = append(lines, []string{p.Name, v, p.Short})
			}
		}
		return textResult("SHOW", []string{"name", "setting", "description"}, lines), nil
	}
	name := st.Name
	if p := settings.Lookup(name); p != nil {
		name = p.Name
	}
	v, ok := s.Setting(name)
	if !ok {
		e := errs.SQL(codes.UndefinedObject, "unrecognized configuration parameter %q", st.Name)
		// Other databases list their objects with statements such as SHOW TABLES, so these names get a hint.
		if slices.Contains([]string{"tables", "streams", "views", "topics", "sources", "sinks", "queries"}, name) {
			return nil, e.WithHint("%s", parse.ListingHint)
		}
		return nil, e
	}
	return textResult("SHOW", []string{name}, [][]string{{v}}), nil
}

// Setting reads a run-time setting.
func (s *Session) Setting(name string) (string, bool) {
	if v, ok := s.transactionMode(name); ok {
		return v, true
	}
	if p := settings.Lookup(name); p != nil && p.Name == ageSetting {
		// The setting miracledb.age is a follower's replication lag, which is computed at each read.
		return p.Show(s.db.ageInMilliseconds()), true
	}
	return s.settings.Get(name)
}

// Reports returns the settings for ParameterStatus messages that have changed since the last call.
func (s *Session) Reports() []sql.Setting {
	// Untold is false if no reported setting can have changed since the last call.
	if !s.settings.Untold() {
		return nil
	}
	super := onOff(s.who().Super)
	if s.settings.Value("is_superuser") != super {
		s.settings.Fix("is_superuser", super)
	}
	var out []sql.Setting
	for _, r := range s.settings.Reports() {
		out = append(out, sql.Setting(r))
	}
	return out
}

// Format returns the session's options for the text form of values.
func (s *Session) Format() row.Format {
	dates, style := s.settings.Style()
	return row.Format{Location: s.Location(), Objects: s, Dates: dates, Style: style}
}

// Bind implements sql.Session. It returns t with the enum definitions that the session's next statement sees. Other types are returned unchanged.
func (s *Session) Bind(t row.Type) row.Type {
	if t.EnumOID() == 0 && t.Composite() == 0 {
		return t
	}
	return s.snapshot().Enums().Bind(t)
}
