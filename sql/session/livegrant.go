package session

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/iolock"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// A subscription lasts long, and privileges and definitions may change meanwhile. This file notices that for a Live: Check plans the query
// again as the subscriber, and compares a description of the new plan (its meaning) with that of the original plan.

// liveGrant remembers how the query of a Live was authorized, so that Check can repeat the check when roles or definitions change.
type liveGrant struct {
	db      *Database
	request StandingRequest
	login   uint32 // the OID of the role that logged in; a new role with the same name is another user
	role    uint32 // the OID of the role as which the query was planned
	meaning string // describes what the plan depends on; the subscription ends if a new plan has another meaning

	// mu has the roles and the catalog under which the query was last planned.
	mu struct {
		iolock.Mutex
		roles   *auth.Roles
		catalog *catalog.Snapshot
	}
}

// Meaning returns a description of what the query's plan depends on. Two plans of one query text have the same description if they are for the
// same role, read the same relations, and compute with the same settings, type modifiers and field names. Check compares these descriptions.
func (l *Live) Meaning() string { return l.grant.meaning }

// meaningIn returns the part of Meaning that describes the session's role and settings, and the relations that the query's names refer to.
func (l *Live) meaningIn(s *Session) string {
	parts := []any{s.identity.login, s.who().Role.Name, s.settings.Value("TimeZone"), s.settings.Value("DateStyle"), s.settings.Value("IntervalStyle")}
	for _, r := range l.named {
		parts = append(parts, r.ID)
	}
	return fmt.Sprintln(parts...)
}

// computedTypes returns the types of the values that a query computes, as opposed to those of the columns that it only reads.
func computedTypes(query plan.Node) (types []row.Type) {
	plan.WalkAll(query, func(e expr.Expr, _ int) {
		if _, isColumn := e.(*expr.Column); !isColumn {
			types = append(types, e.Type())
		}
	})
	return types
}

// describeShapes returns a text with the type modifiers and field names of the given types, as a part of Live.Meaning. ALTER TABLE can change
// both in a query's plan. A redundant cast to varchar(3) is left out of the plan until its column becomes wider, and a cast to a table's row
// type has the names of the table's columns.
func describeShapes(types []row.Type) string {
	var text []byte
	for _, t := range types {
		if t.TypMod() >= 0 {
			text = fmt.Appendln(text, t.OID, t.TypMod())
		}
		fields, _ := t.Fields()
		for _, f := range fields {
			text = strconv.AppendQuote(text, f.Name)
		}
	}
	return string(text)
}

// sameUserType reports whether two types are the same enum or composite type. It also returns true if neither is such a type.
func sameUserType(a, b row.Type) bool {
	return a.EnumOID() == b.EnumOID() && a.Composite() == b.Composite()
}

// ReadsAll reports whether the user may now read every row and column of a relation. It is safe for concurrent use.
func (l *Live) ReadsAll(rel *catalog.Relation) bool { return l.grant.db.readsAll(l.grant.role)(rel) }

// readsAll returns a function that reports whether a role may read every row and column of a relation, by the committed privileges.
func (d *Database) readsAll(role uint32) version.ReadsAll {
	return func(rel *catalog.Relation) bool {
		snap := d.o.Catalog.Current().In(auth.DatabaseOf(rel))
		database, _ := snap.DatabaseByID(auth.DatabaseOf(rel))
		who := d.roleCache.current().Subject(role, database)
		return who != nil && who.ReadsAll(snap)(rel)
	}
}

// Check verifies that a subscription may continue. It fails if the user could not subscribe to the query now, and with errs.NotFound if the
// query would now read other relations or run with another role or other settings. It plans the query again after each change of the roles or
// the catalog, so subscriptions need no privilege rules of their own. It is safe for concurrent use.
func (l *Live) Check(ctx context.Context) error {
	g := &l.grant
	g.mu.Lock()
	defer g.mu.Unlock()
	roles, snap := g.db.roleCache.current(), g.db.o.Catalog.Current()
	if roles == g.mu.roles && snap == g.mu.catalog {
		return nil
	}
	// The session does not count against the connection limits, so that reaching a limit ends no existing subscription.
	now, err := g.db.live(ctx, g.request, g.db.openUnlisted)
	if errors.Is(err, ErrNeedsState) { // The query has stopped being a plain filter, for example because row security applies now.
		return ErrRedefined
	} else if err != nil {
		return err
	}
	if now.grant.login != g.login {
		return errs.SQL(codes.InvalidAuthorizationSpecification, "role %q was dropped or renamed", g.request.User)
	}
	if now.Meaning() != g.meaning || !slices.EqualFunc(now.computed, l.computed, sameUserType) {
		return errs.New(errs.NotFound, "the query has other relations, types or settings than when the subscription began")
	}
	g.mu.roles, g.mu.catalog = roles, snap
	return nil
}
