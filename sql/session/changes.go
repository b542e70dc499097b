package session

import (
	"context"
	"errors"
	"io"
	"iter"
	"strings"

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

// This file implements the SQL function changes(), the change feed of a relation. Options.Changes supplies the rows, and changeRows passes them
// to the query executor. With follow => true the rows never end, and the query waits for further commits. A cursor over such a query uses
// endlessRows, so that a FETCH can return the rows that have arrived so far.

// Changes are the rows of one call of the SQL function changes(), which returns the committed inserts, updates and deletes of a relation.
type Changes interface {
	// Next returns the next batch of the changes that were committed before the last call of Advance, or else before changes() was called. It
	// returns an empty batch once it has returned them all.
	Next(ctx context.Context) ([]row.Row, error)
	// Advance lets Next continue with the changes that have been committed since. If wait is set, Advance blocks until there is a further commit.
	Advance(ctx context.Context, wait bool) error
	// Position returns the Position up to which Next returns changes.
	Position() log.Position
	Close()
}

// MayFollow fails with 42501 unless the current privileges allow a role to read all changes of a relation.
func (d *Database) MayFollow(role uint32, rel *catalog.Relation) error {
	// A relation of the default database may have 0 in its field Database.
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
	// given is false if the token lacks a valid signature. A nil signer accepts every token.
	since, given := signer.Verify(args[plan.ChangesSince].Str())
	if since != "" && !given {
		return nil, denied("a user of an identity provider cannot read the past").WithHint("Pass a _token that changes() has returned to this user, or begin with snapshot => true.")
	}
	// A token begins with the Position after which changes are read. Options.Changes refuses an invalid one.
	start, _, _ := strings.Cut(since, ".")
	if at, err := version.ParseToken(start); err == nil {
		if err := auth.CheckPast(s.readsSince(rel), at); err != nil {
			return nil, err
		}
	}
	follow := args[plan.ChangesFollow].Bool()
	if !follow {
		// The feed ends at the present, so a view in a sharded cluster must first have received the partial results of all shards.
		if err := s.db.awaitExchanged(ctx, rel); err != nil {
			return nil, err
		}
	}
	changes, err := s.db.o.Changes(ctx, rel, since, args[plan.ChangesSnapshot].Bool(), columns)
	if err != nil {
		return nil, err
	}
	return &changeRows{s: s.Session, ctx: ctx, changes: changes, signer: signer, rel: rel, role: s.who().Role.OID, follow: follow}, nil
}

// changeRows is the exec.Iterator through which a query reads the rows of one call of changes().
type changeRows struct {
	s       *Session
	ctx     context.Context
	changes Changes
	signer  *auth.Signer
	rel     *catalog.Relation
	role    uint32
	follow  bool
	// advanced is the context of the statement that last called Changes.Advance, and so tells whether a call is the first of its statement. The
	// first call does not wait, so that the statement gets what is already committed before it blocks.
	advanced context.Context
}

// context returns the context that cancels a read. A cursor outlives the statement that declared it, so it uses the context of the running FETCH.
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
			// The error may quote rows, which Disclose reveals only to a role that may read them.
			return nil, version.Disclose(err, c.s.db.readsAll(c.role))
		case len(rows) > 0:
			c.s.reader.AdvanceReadPosition(c.changes.Position())
			c.sign(rows)
			return rows, c.s.db.MayFollow(c.role, c.rel) // A privilege can be revoked while the statement runs.
		case !c.follow:
			return nil, nil
		case c.advanced == c.context() && c.s.onWait != nil:
			// The call of Advance below is going to block. onWait announces that, and a cursor uses it to end its FETCH (endlessRows.Next).
			if err := c.s.onWait(); err != nil {
				return nil, err
			}
		}
		ctx := c.context() // onWait may have suspended the query until a later FETCH, which has another context.
		if err := c.changes.Advance(ctx, c.advanced == ctx); err != nil {
			return nil, err
		}
		c.advanced = ctx
	}
}

// sign signs the first column of each row, _token, which is the resume token. A user who has logged in through an identity provider may not
// read the past, and the signature keeps that user from forging an earlier token. Other sessions have no signer.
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

// errCaughtUp is returned by endlessRows.Next when the query would have to wait for a further commit. It is not a failure, and Next may be
// called again.
var errCaughtUp = errors.New("no further changes yet")

// endlessRows are the rows of a cursor over a changes() call that waits for further commits. The query runs as a coroutine, so that a FETCH can
// return while the executor is waiting deep in its call stack, and the next FETCH can continue at that point.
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

// Next resumes the query until it has a batch or would wait for a commit. Before a wait, the query calls the session's onWait. Next replaces
// that callback for its own duration with one that suspends the query and makes Next return errCaughtUp.
func (e *endlessRows) Next(context.Context) ([]row.Row, error) {
	defer func(before func() error) { e.s.onWait, e.s.fetching = before, false }(e.s.onWait)
	e.s.fetching = true
	e.s.onWait = func() error {
		if !e.yield(nil, errCaughtUp) {
			// yield returns false once Close has stopped the coroutine. The error ends the query.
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
