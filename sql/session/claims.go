package session

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/pgcatalog"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file restricts sessions with claims. Such a session belongs to a user who has logged in with a JWT of an identity provider, and all such
// users share one role. PostgreSQL lets the sessions of a role see and cancel each other, and change the role's password and defaults. A
// session with claims may do none of that. It may not read earlier states of the database either.

// checkAllowedWithClaims limits a user who has logged in through an identity provider to queries, DML, settings and transaction control. All
// such users share one role, so other statements could affect other users.
func (s *Session) checkAllowedWithClaims(st plan.Statement) error {
	word, _, _ := strings.Cut(st.Tag(), " ")
	// While miracledb.as_of is set, only the statements that can undo that setting are allowed.
	if s.inPast() && !slices.Contains([]string{"SET", "RESET", "ROLLBACK"}, word) {
		return s.mayReadPast()
	}
	switch st.(type) {
	case *plan.Select, plan.Modification:
		return nil
	}
	switch word {
	case "SHOW", "SET", "RESET", "BEGIN", "START", "COMMIT", "ROLLBACK", "SAVEPOINT", "RELEASE":
		return nil
	}
	return denied("a user of an identity provider can only read and write rows, and cannot run this %s", st.Tag())
}

// mayReadPast fails if the user has logged in through an identity provider. Such a user may not read an earlier state of the database, because
// that state has rows that were deleted since, and its row security policies may grant access that the user has lost.
func (s *Session) mayReadPast() error {
	if s.hasClaims {
		return denied("a user of an identity provider cannot read the past")
	}
	return nil
}

// changesSigner returns the signer of the resume tokens of changes(). A user who has logged in through an identity provider may resume only
// from a signed token, and so cannot read arbitrary earlier changes. The signer is nil if the session may start at any Position.
func (s *Session) changesSigner(ctx context.Context, rel *catalog.Relation) (*auth.Signer, error) {
	if !s.hasClaims || rel.OnlyAdds() { // The earlier changes of an append-only relation reveal no rows that a SELECT lacks.
		return nil, nil
	}
	return auth.NewSigner(ctx, s.db.o.Log, fmt.Sprint(s.identity.login), s.settings.Value("miracledb.claims"), fmt.Sprint("changes of ", rel.ID))
}

// visibleActivities returns the rows of pg_stat_activity for this session. Users who have logged in through an identity provider share one
// role, so each sees only its own session.
func (s *Session) visibleActivities() []pgcatalog.Activity {
	return slices.DeleteFunc(s.db.Activities(), func(a pgcatalog.Activity) bool { return s.hasClaims && a.PID != s.pid })
}
