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

// A session with claims belongs to a user who has logged in with a JWT of an identity provider. All such users share one role. PostgreSQL
// lets the sessions of a role see and cancel each other, and change the role's password and defaults. A session with claims may do none of
// that.

// checkAllowedWithClaims refuses every statement but those that read or write rows, or concern the session alone.
func (s *Session) checkAllowedWithClaims(st plan.Statement) error {
	if s.inPast() {
		return s.mayReadPast()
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

// mayReadPast fails for the user of an identity provider. An earlier state has rows that were deleted since, and its policies may grant
// access that the user has lost.
func (s *Session) mayReadPast() error {
	if s.hasClaims {
		return denied("a user of an identity provider cannot read the past")
	}
	return nil
}

// changesSigner returns the signer of the resume tokens of changes(), which keeps a user of an identity provider from reading the past. It
// returns nil if the session may start at any Position.
func (s *Session) changesSigner(ctx context.Context, rel *catalog.Relation) (*auth.Signer, error) {
	if !s.hasClaims || rel.OnlyAdds() { // the past of such a relation has no rows that SELECT lacks
		return nil, nil
	}
	return auth.NewSigner(ctx, s.db.o.Log, fmt.Sprint(s.identity.login), s.settings.Value("miracledb.claims"), fmt.Sprint("changes of ", rel.ID))
}

// visibleActivities are the sessions that the catalogs show to this one.
func (s *Session) visibleActivities() []pgcatalog.Activity {
	return slices.DeleteFunc(s.db.Activities(), func(a pgcatalog.Activity) bool { return s.hasClaims && a.PID != s.pid })
}
