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
	// outerVersion is the version that the query must read: that of the statement whose function runs it, or that of Reader.Fix. It may be nil.
	outerVersion Version
	// enclosing is the source of the enclosing statement, as when this frame runs a part of its WITH, or nil. All parts of one statement read the
	// same state (PostgreSQL 7.8.4).
	enclosing *source
	// moment is the snapshot of the tables that the queries of a stable function share with its caller, or nil.
	moment *Moment
	// cteRows are the rows of the earlier data-modifying parts of that WITH.
	cteRows exec.Given
	// workerEffort is set in a worker, which reads its own shard for a coordinator. It counts the rows that are read.
	workerEffort *dist.Effort
	// analysis collects what the statement does, for EXPLAIN ANALYZE; it may be nil. cteStatement is the data-modifying WITH that the frame runs, or nil.
	analysis     *Explanation
	cteStatement plan.Statement
}

// Frame starts a statement.
func (s *Reader) Frame(st Statement) Frame {
	return Frame{Reader: s, statement: st, outerVersion: s.fixedVersion}
}

// Within makes the frame read the version of the statement whose function runs it, or a new one if that has none.
// The caller calls release after the query.
func (s *Frame) Within(ctx context.Context, held Version) (release func(), err error) {
	if s.outerVersion = cmp.Or(held, s.fixedVersion); s.outerVersion != nil {
		return func() {}, nil
	}
	if s.outerVersion, err = s.acquireVersion(ctx, &Route{hasNestedQueries: true}); err != nil {
		return nil, err
	}
	return func() { _ = s.outerVersion.Release() }, nil // nothing is written through it
}

// Open locks the relations of a query, chooses its executor and starts it. Its error may be ErrRedefined.
func (s *Frame) Open(ctx context.Context, r *Route, args []row.Value) (*Rows, error) {
	if s.fixedVersion != nil { // no later definition concerns the version, so there is nothing to lock or to wait for
		return s.OpenByRow(ctx, r, args)
	}
	if r.tableLock != txn.AccessShare { // the locks of the tables must last as long as those of their rows
		s.session.Begin()
	}
	for _, rel := range r.relations {
		if err := s.session.Lock(ctx, rel, r.tableLock); err != nil {
			return nil, err
		}
	}
	if err := s.CheckDefinitions(r.relations...); err != nil {
		return nil, err
	}
	if err := s.awaitDefinitions(ctx, r.relations); err != nil {
		return nil, err
	}
	r, err := s.withViewsMergedAtRead(ctx, r)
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
	return s.runChoice(ctx, r, c, args, checkDefinitions)
}

// OpenByRow runs a part of a statement that has begun, in the row executor alone.
func (s *Frame) OpenByRow(ctx context.Context, r *Route, args []row.Value) (*Rows, error) {
	r, err := s.Plan(ctx, r, args)
	if err != nil {
		return nil, err
	}
	return s.runChoice(ctx, r, choice{distributed: s.isDistributed(r)}, args, skipDefinitionCheck)
}

// The values of the argument check of runChoice.
const (
	checkDefinitions    = true
	skipDefinitionCheck = false
)

// runChoice runs a route in the row executor, which takes the rows of delegated sub-plans from the analytical engine or the shards. With
// check, it fails when the plan is older than the state that it reads.
func (s *Frame) runChoice(ctx context.Context, r *Route, c choice, args []row.Value, check bool) (_ *Rows, err error) {
	if c.delegation != nil {
		if err := c.delegation.requestMirrors(ctx); err != nil {
			return nil, err
		}
	}
	src := &source{frame: s, route: r, args: args, singleRead: r.singleRequest && (r.readsFewRows || r.locksRows)}
	program := r.program
	if src.version, err = s.acquireVersion(ctx, r); err != nil {
		return nil, err
	}
	if c.distributed {
		src.singleRead = false
		for _, rel := range r.relations { // other nodes read for the transaction
			src.trackRead(ctx, rel)
		}
		if c.delegation, err = s.distribute(ctx, r, args, src); err != nil {
			return nil, errors.Join(err, src.close())
		}
	}
	if check && src.version != nil {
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
		if program, err = s.analysis.prepareProfiled(ctx, s.cteStatement, r, c, args, rows); err != nil {
			return nil, errors.Join(err, src.close())
		}
	}
	if src.version != nil {
		rows.at = src.version.Value.At
	}
	switch around := s.sharedSource(r); {
	case around != nil:
		src.heapSnapshot, src.own, src.borrowsState = around.heapSnapshot, around.own, true
	case s.session.Tx() != nil && s.session.Modes().AsOf == "":
		src.own = s.session.Tx().Freeze()
	}
	if err := src.catchUp(ctx, r); err != nil {
		return nil, errors.Join(err, src.close())
	}
	if err := src.takeSnapshot(r, check); err != nil {
		return nil, errors.Join(err, src.close())
	}
	if err := s.start(ctx, r, program, args, rows); err != nil {
		return nil, errors.Join(err, src.close())
	}
	// The definitions are checked after the one read. It happens now, while the caller can still plan the statement again.
	if src.needsDefinitionCheck {
		rows.prefetched = true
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
		inner.enclosing, inner.cteRows, inner.cteStatement = cmp.Or(s.enclosing, src), given, st
		return s.statement.Modify(ctx, inner, st, args)
	}
	ectx := s.statement.Expression(args, src.version)
	ectx.Places = &s.places
	o := exec.Options{Modify: modify, Given: s.cteRows, Memory: s.o.QueryMemory, Pool: s.o.Memory, Spill: s.Spill(), Finite: s.Finite}
	var from exec.Source = src
	if rows.profile != nil {
		from = profiledSource{src, rows.profile}
	}
	if src.cut == nil || plan.Modifies(r.node) { // Only a query across shards that changes nothing may start again.
		rows.rows, err = program.Run(ctx, from, ectx, o)
	} else {
		rows.rows, err = startRestartable(func() (exec.Rows, error) { return program.Run(ctx, from, ectx, o) })
	}
	return err
}

// acquireVersion acquires the version that a statement must read, and fails if one of its views has stopped or has faults. A version is the
// state of all stores at one Position. It returns nil if the newest rows of tables are enough. In that case, with miracledb.read = latest,
// it first waits until the tables have everything that was durable when the statement began.
func (s *Frame) acquireVersion(ctx context.Context, r *Route) (Version, error) {
	h, err := s.acquireAfterExchange(ctx, r)
	if h != nil && r.readsViews {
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
	if err := CheckViewsReadable(h.Value, r.relations); err != nil {
		return nil, errors.Join(version.Disclose(err, s.session.ReadsAll), h.Release())
	}
	s.warnOfStopped(h.Value, r.relations)
	return h, nil
}

// acquireUnchecked chooses and acquires the version, without checking the state of the views in it.
func (s *Frame) acquireUnchecked(ctx context.Context, r *Route) (Version, error) {
	if s.outerVersion != nil {
		return s.outerVersion.Retain(), nil
	}
	if s.session.Modes().AsOf != "" {
		return s.acquirePast(ctx, r)
	}
	if s.needsSnapshot() {
		if err := s.ensureSnapshot(ctx); err != nil {
			return nil, err
		}
		if err := s.checkPinned(s.txVersion.Value, r.relations); err != nil {
			return nil, err
		}
		return s.txVersion.Retain(), nil
	}
	distributed := s.isDistributed(r)
	if distributed && s.enclosing != nil && s.enclosing.cut != nil {
		return s.enclosing.version.Retain(), nil
	}
	mayReadShards := distributed || (r.hasNestedQueries && s.anySharded())
	if mayReadShards {
		return s.acquireCut(ctx, r.readsViews, r.relations...)
	}
	if !r.readsViews && !r.readsColumnStore && !r.hasNestedQueries {
		if s.session.Modes().Latest {
			return nil, s.awaitTables(ctx, s.o.Log.End())
		}
		return nil, nil
	}
	return s.acquire(ctx, r.readsViews, r.relations...)
}

// Get reads one row by its primary key, as the transaction sees it.
func (s *Frame) Get(ctx context.Context, rel *catalog.Relation, key []row.Value) (r row.Row, found bool, err error) {
	src := &source{frame: s, singleRead: true}
	if src.version, err = s.acquireVersion(ctx, &Route{}); err != nil {
		return nil, false, err
	}
	src.own = s.session.Tx().Freeze()
	r, found, err = src.Get(ctx, rel, key, nil, plan.NoLock)
	return r, found, errors.Join(err, src.close())
}
