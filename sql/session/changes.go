package session

import (
	"context"
	"errors"
	"io"
	"iter"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// Changes are the rows of one call of the SQL function changes(), which returns the committed inserts, updates and deletes of a relation.
type Changes interface {
	// Next returns the next rows that were committed before the last Advance, or before changes() was called. It returns no rows once it has
	// returned them all.
	Next(ctx context.Context) ([]row.Row, error)
	// Advance extends the range of Next to what has been committed since. If wait is set, it returns only after a further commit.
	Advance(ctx context.Context, wait bool) error
	// Position returns the Position up to which Next returns changes.
	Position() log.Position
	Close()
}

// MayFollow fails with 42501 unless a role may get all changes of a relation now.
func (d *Database) MayFollow(role uint32, rel *catalog.Relation) error {
	id := max(rel.Database, catalog.DatabaseID)
	snap := d.o.Catalog.Current().In(id)
	if now, ok := snap.ByID(rel.ID); ok {
		rel = now
	}
	database, _ := snap.DatabaseByID(id)
	return schemachange.MayFollow(snap, d.roleCache.current().Subject(role, database), rel)
}

// Changes opens a call of changes(), and implements exec.ChangeSource. args are the arguments of that call.
func (s routeAdapter) Changes(ctx context.Context, args row.Row, columns []row.Type) (exec.Iterator, error) {
	rel, ok := s.db.o.Catalog.Current().ByID(delta.RelationID(args[plan.ChangesRelation].Int()))
	switch {
	case !ok:
		return nil, errs.SQL(codes.ObjectNotInPrerequisiteState, "changes() follows committed relations only")
	case s.inPast():
		return nil, errs.SQL(codes.FeatureNotSupported, "changes() cannot be read while miracledb.as_of is set").WithHint("Give a token: since => '…'.")
	}
	signer, err := s.changesSigner(ctx, rel)
	if err != nil {
		return nil, err
	}
	since, given := signer.Verify(args[plan.ChangesSince].Str())
	if since != "" && !given {
		return nil, denied("a user of an identity provider cannot read the past").WithHint("Pass a _token that changes() has returned to this user, or begin with snapshot => true.")
	}
	follow := args[plan.ChangesFollow].Bool()
	if !follow {
		if err := s.awaitExchanged(ctx, rel); err != nil {
			return nil, err
		}
	}
	changes, err := s.db.o.Changes(ctx, rel, since, args[plan.ChangesSnapshot].Bool(), columns)
	if err != nil {
		return nil, err
	}
	return &changeRows{s: s.Session, ctx: ctx, changes: changes, signer: signer, rel: rel, role: s.who().Role.OID, follow: follow}, nil
}

// changeRows is the row executor's iterator over Changes.
type changeRows struct {
	s       *Session
	ctx     context.Context
	changes Changes
	signer  *auth.Signer
	rel     *catalog.Relation
	role    uint32
	follow  bool
	// advanced is the context of the statement that last called Advance. The first Advance of each statement does not wait, so the statement
	// gets what is already committed before it blocks.
	advanced context.Context
}

// context returns the context of the running statement. A cursor outlives the statement that declared it, so it uses that of the FETCH.
func (c *changeRows) context() context.Context {
	if c.s.fetching || c.ctx.Done() == nil {
		return c.s.statementContext()
	}
	return c.ctx
}

func (c *changeRows) Next() ([]row.Row, error) {
	for {
		rows, err := c.changes.Next(c.context())
		switch {
		case err != nil:
			return nil, version.Disclose(err, c.s.db.readsAll(c.role))
		case len(rows) > 0:
			c.s.reader.AdvanceReadPosition(c.changes.Position())
			c.sign(rows)
			return rows, c.s.db.MayFollow(c.role, c.rel) // A privilege can be revoked while the statement runs.
		case !c.follow:
			return nil, nil
		case c.advanced == c.context() && c.s.onWait != nil:
			if err := c.s.onWait(); err != nil {
				return nil, err
			}
		}
		ctx := c.context() // If onWait has suspended a FETCH, this is the context of the next one.
		if err := c.changes.Advance(ctx, c.advanced == ctx); err != nil {
			return nil, err
		}
		c.advanced = ctx
	}
}

// sign signs each row's _token, from which a client can resume, so that a user of an identity provider cannot forge an earlier one.
func (c *changeRows) sign(rows []row.Row) {
	if c.signer == nil {
		return
	}
	for _, r := range rows {
		if !r[0].IsNull() {
			r[0] = row.NewText(c.signer.Sign(r[0].Str()))
		}
	}
}

func (c *changeRows) Close() error {
	c.changes.Close()
	return nil
}

// errCaughtUp is the error that endlessRows returns before it waits for further commits. Next may be called again.
var errCaughtUp = errors.New("no further changes yet")

// endlessRows are the rows of a cursor over changes(). The query runs as a coroutine, so that a FETCH can return from the middle of the executor's
// operators and the next FETCH can go on there.
type endlessRows struct {
	s    *Session
	rows batches
	next func() ([]row.Row, error, bool)
	stop func()
	// yield suspends the coroutine.
	yield func([]row.Row, error) bool
}

func newEndlessRows(s *Session, rows batches) *endlessRows {
	e := &endlessRows{s: s, rows: rows}
	e.next, e.stop = iter.Pull2(func(yield func([]row.Row, error) bool) {
		e.yield = yield
		for yield(rows.Next(context.Background())) {
		}
	})
	return e
}

// Next resumes the query. Where the query would wait for a commit, it calls onWait, which suspends it again with errCaughtUp.
func (e *endlessRows) Next(context.Context) ([]row.Row, error) {
	defer func(before func() error) { e.s.onWait, e.s.fetching = before, false }(e.s.onWait)
	e.s.fetching = true
	e.s.onWait = func() error {
		if !e.yield(nil, errCaughtUp) {
			return io.ErrClosedPipe
		}
		return nil
	}
	rows, err, _ := e.next()
	return rows, err
}

func (e *endlessRows) Close() error {
	e.stop()
	return e.rows.Close()
}
