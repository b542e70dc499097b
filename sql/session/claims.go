package session

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/sql/pgcatalog"
	"github.com/miracledb/miracledb/sql/plan"
)

// The users of an identity provider share one role. PostgreSQL lets the sessions of a role see and cancel each other, and change the role's
// password and defaults. A session with claims may do none of that.

// allowedWithClaims refuses every statement but those that read or write rows, or concern the session alone.
func (s *Session) allowedWithClaims(st plan.Statement) error {
	if s.inPast() { // policies would read their tables in the past too, and so restore access that the user has lost
		return denied("a user of an identity provider cannot read the past")
	}
	switch st.(type) {
	case *plan.Select, plan.Modification:
		return nil
	}
	switch word, _, _ := strings.Cut(st.Tag(), " "); word {
	case "SHOW", "SET", "RESET", "BEGIN", "START", "COMMIT", "ROLLBACK", "SAVEPOINT", "RELEASE":
		return nil
	}
	return denied("a user of an identity provider can only read and write rows, and cannot run this %s", st.Tag())
}

// visibleActivities are the sessions that the catalogs show to this one.
func (s *Session) visibleActivities() []pgcatalog.Activity {
	return slices.DeleteFunc(s.db.Activities(), func(a pgcatalog.Activity) bool { return s.hasClaims && a.PID != s.pid })
}
