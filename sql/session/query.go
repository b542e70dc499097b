package session

import (
	"context"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/pgcatalog"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/route"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
)

// This file connects a session with sql/route, which chooses the executor of a query and runs it.

// query runs a SELECT.
func (s *frame) query(ctx context.Context, p *prepared, n plan.Node, args []row.Value) (*result, error) {
	rs, err := s.open(ctx, p, n, args)
	if err != nil {
		return nil, err
	}
	return &result{columns: p.columns, rows: rs, word: "SELECT", answered: rs.Answered}, nil
}

// open starts the query n and returns its rows. p is the statement that n belongs to, which caches the query's executable form. p may be nil.
func (s *frame) open(ctx context.Context, p *prepared, n plan.Node, args []row.Value) (*route.Rows, error) {
	r, err := p.route(ctx, n)
	if err != nil {
		return nil, err
	}
	return s.reads.Open(ctx, r, args)
}

// route returns the executable form of n, which is the query of the statement p. The result is cached in p, unless p is nil.
func (p *prepared) route(ctx context.Context, n plan.Node) (*route.Route, error) {
	if p == nil {
		return route.Prepare(ctx, n)
	}
	p.once.Lock()
	r := p.once.route
	p.once.Unlock()
	if r != nil && r.Query() == n {
		return r, nil
	}
	r, err := route.Prepare(ctx, n) // Prepare runs outside the mutex, because a session that waits for a mutex cannot be canceled.
	if err == nil {
		p.once.Lock()
		p.once.route = r
		p.once.Unlock()
	}
	return r, err
}

// routeAdapter adapts a Session to the interface that route.Reader needs.
type routeAdapter struct{ *Session }

func (s routeAdapter) Tx() *txn.Tx                { return s.tx }
func (s routeAdapter) Begin() *txn.Tx             { return s.begin() }
func (s routeAdapter) InBlock() bool              { return s.inBlock() }
func (s routeAdapter) LockTimeout() time.Duration { return s.lockTimeout() }
func (s routeAdapter) Catalog() *catalog.Snapshot { return s.snapshot() }
func (s routeAdapter) Modes() *route.Modes        { return &s.parsedSettings().Modes }
func (s routeAdapter) Context() context.Context   { return s.statementContext() }

func (s routeAdapter) Restated(stream *catalog.Relation) *columnar.Relation {
	return s.changer.Restated(stream)
}

func (s routeAdapter) Warn(state codes.Code, format string, args ...any) {
	s.warn(state, format, args...)
}

func (s routeAdapter) Announce(e *errs.Error) {
	s.notices = append(s.notices, sql.Notice{Severity: "NOTICE", State: string(e.State), Message: e.Message, Hint: e.Hint})
	if s.onWait != nil && !s.fetching { // During a FETCH, onWait would end it.
		_ = s.onWait() // A broken connection is noticed when the result is sent.
	}
}

func (s routeAdapter) Lock(ctx context.Context, rel *catalog.Relation, mode txn.Mode) error {
	return s.lockRelation(ctx, rel, mode)
}

// Computed returns the rows of a relation that has no stored rows: a sequence or a system catalog.
func (s routeAdapter) Computed(ctx context.Context, rel *catalog.Relation) ([]row.Row, error) {
	if rel.Kind == catalog.Sequence {
		return s.sequenceRow(ctx, rel)
	}
	return pgcatalog.Rows(&environment{s: s.Session}, rel)
}

// inPast reports whether the session reads an earlier state of the database, which the setting miracledb.as_of selects.
func (s *Session) inPast() bool { return s.parsedSettings().AsOf != "" }

// Size returns the approximate number of rows and bytes of a relation.
func (d *Database) Size(rel *catalog.Relation) (rows, bytes int64) {
	rows, bytes = d.stores.Estimate(rel), d.stores.Size(rel)
	// In a sharded cluster, the size of this node's shard is multiplied by the number of shards. A view that stores partial aggregates (Merged) is
	// the exception, because every shard may have a row for each of its groups.
	if d.o.Shard.Whole() || rel.Merged() || !d.o.Catalog.Current().Sharded(rel) {
		return rows, bytes
	}
	return rows * int64(d.o.Shard.Count), bytes * int64(d.o.Shard.Count)
}
