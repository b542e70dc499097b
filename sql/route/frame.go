package route

import (
	"cmp"
	"context"
	"errors"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// This file starts a query. Frame.Open locks the relations, waits for their definitions, picks a physical plan and chooses the executor.
// runChoice then acquires the version if the query needs one, builds the source from which the row executor reads, and returns the Rows.

// Statement is what a query needs from the statement that it is part of.
type Statement interface {
	// Expression returns the context of expressions. held is the version that the query reads, or nil.
	Expression(args []row.Value, held Version) *expr.Ctx
	// Modify runs a data-modifying WITH in the frame inner, and returns the rows of its RETURNING.
	Modify(ctx context.Context, inner Frame, st plan.Statement, args []row.Value) ([]row.Row, error)
}

// Frame is the reading state of one statement. A statement inside another gets a frame of its own, so it cannot disturb its caller.
type Frame struct {
	*Reader
	statement Statement
	// Finite applies the bounds of a materialized view to the query (exec.Options.Finite).
	Finite bool
	// outer is the version that the query must read: that of the statement whose function runs it, or that of Reader.Fix. It may be nil.
	outer Version
	// around is the source of the enclosing statement, as when this frame runs a part of its WITH, or nil. All parts of one statement read the
	// same state (PostgreSQL 7.8.4).
	around *source
	// moment is the snapshot of the tables that the queries of a stable function share with its caller, or nil.
	moment *Moment
	// given are the rows of the earlier data-modifying parts of that WITH.
	given exec.Given
	// effort is set in a worker, which reads its own shard for a coordinator. It counts the rows that are read.
	effort *dist.Effort
	// analysis collects what the statement does, for EXPLAIN ANALYZE; it may be nil. part is the data-modifying WITH that the frame runs, or nil.
	analysis *Explanation
	part     plan.Statement
}

// Frame starts a statement.
func (s *Reader) Frame(st Statement) Frame { return Frame{Reader: s, statement: st, outer: s.fixed} }

// Within makes the frame read the version of the statement whose function runs it, or a new one if that has none.
// The caller calls release after the query.
func (s *Frame) Within(ctx context.Context, held Version) (release func(), err error) {
	if s.outer = cmp.Or(held, s.fixed); s.outer != nil {
		return func() {}, nil
	}
	if s.outer, err = s.version(ctx, &Route{queries: true}); err != nil {
		return nil, err
	}
	return func() { _ = s.outer.Release() }, nil // nothing is written through it
}

// Open locks the relations of a query, chooses its executor and starts it. Its error may be ErrRedefined.
func (s *Frame) Open(ctx context.Context, r *Route, args []row.Value) (*Rows, error) {
	if s.fixed != nil { // no later definition concerns the version, so there is nothing to lock or to wait for
		return s.OpenByRow(ctx, r, args)
	}
	if r.lock != txn.AccessShare { // the locks of the tables must last as long as those of their rows
		s.session.Begin()
	}
	for _, rel := range r.relations {
		if err := s.session.Lock(ctx, rel, r.lock); err != nil {
			return nil, err
		}
	}
	if err := s.CheckDefinitions(r.relations...); err != nil {
		return nil, err
	}
	if err := s.awaitDefinitions(ctx, r.relations); err != nil {
		return nil, err
	}
	r, err := s.mergedAtRead(ctx, r)
	if err == nil {
		r, err = s.Plan(ctx, r, args)
	}
	if err != nil {
		return nil, err
	}
	c, err := s.choose(r, args)
	if err != nil {
		return nil, err
	}
	return s.runChoice(ctx, r, c, args, true)
}

// OpenByRow runs a part of a statement that has begun, in the row executor alone.
func (s *Frame) OpenByRow(ctx context.Context, r *Route, args []row.Value) (*Rows, error) {
	r, err := s.Plan(ctx, r, args)
	if err != nil {
		return nil, err
	}
	return s.runChoice(ctx, r, choice{spread: s.spreads(r)}, args, false)
}

// runChoice runs a route in the row executor, which takes the rows of delegated sub-plans from the analytical engine or the shards. With
// check, it fails when the plan is older than the state that it reads.
func (s *Frame) runChoice(ctx context.Context, r *Route, c choice, args []row.Value, check bool) (_ *Rows, err error) {
	if c.delegation != nil {
		if err := c.delegation.mirror(ctx); err != nil {
			return nil, err
		}
	}
	src, program := &source{s: s, route: r, args: args, single: r.single && (r.point || r.locks)}, r.row
	if src.held, err = s.version(ctx, r); err != nil {
		return nil, err
	}
	if c.spread {
		src.single = false
		for _, rel := range r.relations { // other nodes read for the transaction
			src.read(ctx, rel)
		}
		if c.delegation, err = s.distribute(ctx, r, args, src); err != nil {
			return nil, errors.Join(err, src.close())
		}
	}
	if check && src.held != nil {
		if err := s.CheckDefinitions(r.relations...); err != nil {
			return nil, errors.Join(err, src.close())
		}
	}
	rows := &Rows{src: src, engine: routeName(c)}
	if c.delegation != nil {
		c.delegation.rows = rows
		if program, err = c.delegation.prepare(ctx, src, args); err != nil {
			return nil, errors.Join(err, src.close())
		}
	}
	if s.analysis != nil && check {
		if program, err = s.analysis.observe(ctx, s.part, r, c, args, rows); err != nil {
			return nil, errors.Join(err, src.close())
		}
	}
	if src.held != nil {
		rows.at = src.held.Value.At
	}
	switch around := s.shared(r); {
	case around != nil:
		src.newest, src.own, src.lent = around.newest, around.own, true
	case s.session.Tx() != nil && s.session.Modes().AsOf == "":
		src.own = s.session.Tx().Freeze()
	}
	if err := src.catchUp(ctx, r); err != nil {
		return nil, errors.Join(err, src.close())
	}
	if err := src.fix(r, check); err != nil {
		return nil, errors.Join(err, src.close())
	}
	if err := s.start(ctx, r, program, args, rows); err != nil {
		return nil, errors.Join(err, src.close())
	}
	if src.unchecked {
		rows.ahead = true
		if rows.first, rows.firstErr = rows.rows.Next(); errors.Is(rows.firstErr, ErrRedefined) {
			return nil, errors.Join(rows.firstErr, rows.Close())
		}
	}
	return rows, nil
}

// start runs a compiled plan over the source of rows.
func (s *Frame) start(ctx context.Context, r *Route, program *exec.Prepared, args []row.Value, rows *Rows) (err error) {
	src := rows.src
	modify := func(ctx context.Context, st plan.Statement, given exec.Given) ([]row.Row, error) {
		inner := *s
		inner.around, inner.given, inner.part = cmp.Or(s.around, src), given, st
		return s.statement.Modify(ctx, inner, st, args)
	}
	ectx := s.statement.Expression(args, src.held)
	ectx.Places = &s.places
	o := exec.Options{Modify: modify, Given: s.given, Memory: s.o.QueryMemory, Pool: s.o.Memory, Spill: s.Spill(), Finite: s.Finite}
	var from exec.Source = src
	if rows.profile != nil {
		from = profiledSource{src, rows.profile}
	}
	if src.cut == nil || plan.Modifies(r.node) {
		rows.rows, err = program.Run(ctx, from, ectx, o)
	} else {
		rows.rows, err = restartable(func() (exec.Rows, error) { return program.Run(ctx, from, ectx, o) })
	}
	return err
}

// version acquires the version that a statement must read, and fails if one of its views cannot be read (see Following). A version is the
// state of all stores at one Position. It returns nil if the newest rows of tables are enough. In that case, with miracledb.read = latest,
// it first waits until the tables have everything that was durable when the statement began.
func (s *Frame) version(ctx context.Context, r *Route) (Version, error) {
	h, err := s.exchangedVersion(ctx, r)
	if h != nil && r.views {
		if err := s.awaitViewsIn(ctx, h, r.relations); err != nil {
			return nil, errors.Join(err, h.Release())
		}
	}
	if err == nil {
		err = s.checkLosses(r, h)
	}
	if h == nil || err != nil {
		return nil, err
	}
	if err := Following(h.Value, r.relations); err != nil {
		return nil, errors.Join(version.Disclose(err, s.session.ReadsAll), h.Release())
	}
	s.warnOfStopped(h.Value, r.relations)
	return h, nil
}

// anyVersion chooses and acquires the version, without checking the state of the views in it.
func (s *Frame) anyVersion(ctx context.Context, r *Route) (Version, error) {
	if s.outer != nil {
		return s.outer.Retain(), nil
	}
	if s.session.Modes().AsOf != "" {
		return s.past(ctx, r)
	}
	if s.needsSnapshot() {
		if err := s.pin(ctx); err != nil {
			return nil, err
		}
		if err := s.checkPinned(s.pinned.Value, r.relations); err != nil {
			return nil, err
		}
		return s.pinned.Retain(), nil
	}
	if spreads := s.spreads(r); spreads && s.around != nil && s.around.cut != nil {
		return s.around.held.Retain(), nil
	} else if spreads || r.queries && s.anySharded() {
		return s.acquireCut(ctx, r.views, r.relations...)
	}
	if !r.views && !r.columns && !r.queries {
		if s.session.Modes().Latest {
			return nil, s.awaitTables(ctx, s.o.Log.End())
		}
		return nil, nil
	}
	return s.acquire(ctx, r.views, r.relations...)
}

// Get reads one row by its primary key, as the transaction sees it.
func (s *Frame) Get(ctx context.Context, rel *catalog.Relation, key []row.Value) (r row.Row, found bool, err error) {
	src := &source{s: s, single: true}
	if src.held, err = s.version(ctx, &Route{}); err != nil {
		return nil, false, err
	}
	src.own = s.session.Tx().Freeze()
	r, found, err = src.Get(ctx, rel, key, nil, plan.NoLock)
	return r, found, errors.Join(err, src.close())
}
