package settings

import (
	"errors"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log/access"
)

// Session holds one session's values, by their names in lower case. now and after are replaced and never modified, so a savepoint keeps
// two pointers.
type Session struct {
	// start has the values that came with the connection: RESET goes back to them.
	start map[string]string
	// now has the values that SET has changed. after has those that remain once the transaction has committed, so it lacks SET LOCAL.
	now, after map[string]string
	// before is now as it was when the transaction began.
	before map[string]string
	marks  []mark
	open   bool // in a transaction
	// touched is set when the transaction changed something.
	touched bool
	// told has the reported values that the client knows; stale is set when something may differ from them.
	told  map[string]string
	stale bool
	// styled says that order and style, which cache the results of Style, are up to date.
	styled bool
	// generation counts the changes.
	generation int
	order      row.DateOrder
	style      row.Style
}

type mark struct {
	name       string
	now, after map[string]string
}

// Setting is a name and a value.
type Setting struct{ Name, Value string }

// New makes a session's settings.
func New() *Session {
	return &Session{start: map[string]string{}, told: map[string]string{}, stale: true}
}

// Start sets a value that the client gave when it connected.
func (s *Session) Start(name, value string) error {
	low := Key(name)
	value, err := check(low, name, value, true)
	if err == nil {
		s.start[low] = value
		s.changed()
	}
	return err
}

// Fix sets a start value for the server itself, without any check. name is in lower case.
func (s *Session) Fix(name, value string) {
	s.start[name] = value
	s.changed()
}

func (s *Session) changed() {
	s.stale, s.styled = true, false
	s.generation++
}

// Generation is another number whenever a value may have changed.
func (s *Session) Generation() int { return s.generation }

// Get reads a setting as SHOW has it. A name with a dot that nobody declared exists once it is set.
func (s *Session) Get(name string) (string, bool) {
	low := Key(name)
	v, ok := s.find(low)
	if p := byName[low]; ok && p != nil {
		v = p.Show(v)
	}
	return v, ok
}

// Value reads a setting as it is kept: a number in the setting's unit.
func (s *Session) Value(name string) string { return s.value(strings.ToLower(name)) }

// Milliseconds reads a setting that is a time in milliseconds; 0 means none.
func (s *Session) Milliseconds(name string) time.Duration {
	v := s.value(name)
	if v == "0" {
		return 0
	}
	n, _ := strconv.ParseInt(v, 10, 64)
	return time.Duration(n) * time.Millisecond
}

func (s *Session) value(low string) string {
	v, _ := s.find(low)
	return v
}

func (s *Session) find(low string) (string, bool) {
	if v, ok := s.now[low]; ok {
		return v, true
	}
	if v, ok := s.start[low]; ok {
		return v, true
	}
	if p := byName[low]; p != nil {
		return p.Default, true
	}
	return "", false
}

// Reset returns the value that RESET would give a setting, and the source of its present value: default, client or session.
func (s *Session) Reset(p *Parameter) (value, source string) {
	low := strings.ToLower(p.Name)
	value, source = p.Default, "default"
	if v, ok := s.start[low]; ok {
		value, source = v, "client"
	}
	if _, ok := s.now[low]; ok {
		source = "session"
	}
	return value, source
}

// SearchPath is the setting as a list of schemas without quotes. "$user" is the schema of the user's name.
func (s *Session) SearchPath(user string) []string {
	var path []string
	for _, p := range strings.Split(s.value("search_path"), ",") {
		p = strings.TrimSpace(p)
		if len(p) > 1 && p[0] == '"' && p[len(p)-1] == '"' {
			p = strings.ReplaceAll(p[1:len(p)-1], `""`, `"`)
		} else {
			p = strings.ToLower(p)
		}
		if p == "$user" {
			p = user
		}
		if p != "" {
			path = append(path, p)
		}
	}
	return path
}

// check says whether a setting can have a value now, and gives the value as it is kept. Errors: 42704, 42602, 55P02, 22023, 0A000.
func check(low, name, value string, starting bool) (string, error) {
	p := byName[low]
	if p == nil {
		return value, checkCustomName(name)
	}
	if err := p.changeable(starting); err != nil {
		return "", err
	}
	return p.Parse(value)
}

func (p *Parameter) changeable(starting bool) error {
	reason := ""
	switch p.Context {
	case "internal":
		reason = ""
	case "postmaster":
		reason = " without restarting the server"
	case "sighup":
		reason = " now"
	case "backend", "superuser-backend":
		if starting {
			return nil
		}
		return errs.SQL(codes.CantChangeRuntimeParam, "parameter %q cannot be set after connection start", p.Name)
	default:
		return nil
	}
	return errs.SQL(codes.CantChangeRuntimeParam, "parameter %q cannot be changed%s", p.Name, reason)
}

// customName matches the names under which a program may keep a value of its own: two identifiers or more with dots between them.
var customName = regexp.MustCompile(`^[A-Za-z_[:^ascii:]][\w$[:^ascii:]]*(\.[A-Za-z_[:^ascii:]][\w$[:^ascii:]]*)+$`)

// checkCustomName checks a name that no parameter has. Errors: 42704, 42602.
func checkCustomName(name string) error {
	switch {
	case !strings.Contains(name, "."):
		return errs.SQL(codes.UndefinedObject, "unrecognized configuration parameter %q", name)
	case !customName.MatchString(name):
		return errs.SQL(codes.InvalidName, "invalid configuration parameter name %q", name).
			WithDetail("The name of a custom parameter is two or more identifiers with dots between them.")
	case strings.HasPrefix(Key(name), "miracledb.") && Key(name) != access.StatementsPerSecond:
		return errs.SQL(codes.InvalidName, "invalid configuration parameter name %q", name).WithDetail(`"miracledb" is a reserved prefix.`)
	}
	return nil
}

// Set gives a setting a value; local ends it with the transaction.
func (s *Session) Set(name, value string, local bool) error {
	low := Key(name)
	checked, err := check(low, name, value, false)
	if err == nil && low == "datestyle" { // A value that names no order of day and month keeps the session's.
		checked, err = dateStyle(s.value(low) + "," + value)
	}
	if err != nil {
		return err
	}
	s.put(low, &checked, local)
	return nil
}

// SetCustom is SET LOCAL of a custom setting whose name is not checked, because a stored function may have an invalid one.
func (s *Session) SetCustom(name, value string) { s.put(Key(name), &value, true) }

// IsInvalidName reports whether an error says that the name of a custom setting is not one of identifiers, or is reserved.
func IsInvalidName(err error) bool {
	e, ok := errors.AsType[*errs.Error](err)
	return ok && e.State == codes.InvalidName
}

// Default is RESET: it restores the value that a setting had at the session's start.
func (s *Session) Default(name string, local bool) error {
	low := Key(name)
	var err error
	if p := byName[low]; p != nil {
		err = p.changeable(false)
	} else {
		err = checkCustomName(name)
	}
	if err != nil {
		return err
	}
	s.put(low, nil, local)
	return nil
}

// put sets a value in copies of the maps. A nil value restores the start value.
func (s *Session) put(low string, value *string, local bool) {
	if _, known := s.start[low]; !known && byName[low] == nil {
		s.start[low] = "" // a custom setting stays defined, and empty, when its value ends
	}
	if !s.open && local {
		return // it would end at once
	}
	change := func(m map[string]string) map[string]string {
		m = maps.Clone(m)
		if m == nil {
			m = map[string]string{}
		}
		if value == nil {
			delete(m, low)
		} else {
			m[low] = *value
		}
		return m
	}
	s.now = change(s.now)
	if !local {
		s.after = change(s.after)
	}
	s.touched = true
	s.changed()
}

// ResetAll is RESET ALL. It spares what belongs to the transaction and to the user, as PostgreSQL's does.
func (s *Session) ResetAll() {
	kept := func(m map[string]string) map[string]string {
		out := map[string]string{}
		for _, name := range []string{"transaction_isolation", "transaction_read_only", "transaction_deferrable", "role", "session_authorization"} {
			if v, ok := m[name]; ok {
				out[name] = v
			}
		}
		return out
	}
	s.now, s.after, s.touched = kept(s.now), kept(s.after), true
	s.changed()
}

// Begin and End frame a transaction: SET LOCAL ends with it, and SET too when it is rolled back.
func (s *Session) Begin() { s.open, s.before, s.after = true, s.now, s.now }

// End ends the transaction.
func (s *Session) End(committed bool) {
	if !s.open {
		return
	}
	if !committed {
		s.after = s.before
	}
	s.now, s.before, s.marks, s.open = s.after, nil, nil, false
	if s.touched {
		s.touched = false
		s.changed()
	}
}

// Savepoint remembers the values under a name.
func (s *Session) Savepoint(name string) { s.marks = append(s.marks, mark{name, s.now, s.after}) }

// Release forgets a savepoint and those after it.
func (s *Session) Release(name string) {
	if i := s.marked(name); i >= 0 {
		s.marks = s.marks[:i]
	}
}

// RollbackTo goes back to the values of a savepoint.
func (s *Session) RollbackTo(name string) {
	if i := s.marked(name); i >= 0 {
		s.now, s.after = s.marks[i].now, s.marks[i].after
		s.changed()
		s.marks = s.marks[:i+1]
	}
}

func (s *Session) marked(name string) int {
	for i := len(s.marks) - 1; i >= 0; i-- {
		if s.marks[i].name == name {
			return i
		}
	}
	return -1
}

// Untold reports whether Reports may have something to give.
func (s *Session) Untold() bool { return s.stale }

// Reports gives the reported settings whose values the client does not know yet; at first all.
func (s *Session) Reports() []Setting {
	if !s.stale {
		return nil
	}
	s.stale = false
	var out []Setting
	for _, name := range reported {
		v := s.value(strings.ToLower(name))
		if old, ok := s.told[name]; !ok || old != v {
			s.told[name] = v
			out = append(out, Setting{name, v})
		}
	}
	return out
}

// Keep returns a function that gives a setting its present value back, unless a SET without LOCAL has changed it meanwhile.
func (s *Session) Keep(name string) (restore func()) {
	low := Key(name)
	value, had := s.now[low]
	lasting := s.after[low]
	return func() {
		switch {
		case s.after[low] != lasting:
		case had:
			s.put(low, &value, true)
		default:
			s.put(low, nil, true)
		}
	}
}
