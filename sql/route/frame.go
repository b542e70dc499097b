package route

import (
	"cmp"
	"context"
	"errors"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// This file starts a query. Frame.Open locks the relations, waits until their definitions are applied, picks a physical plan and chooses the
// executor. runChoice then fixes the state that the query reads, builds the source from which the row executor gets its rows, and returns
// the Rows. That state is a version (a snapshot of all stores at one Position) if the query needs one, and otherwise the newest rows of the
// tables.

// Statement is what a query needs from the statement that it is part of.
type Statement interface {
	// Expression returns the context in which the query's expressions are evaluated. held is the snapshot that the query reads, or nil.
	Expression(args []row.Value, held Version) *expr.Ctx
	// Modify runs a data-modifying WITH in the frame inner, and returns the rows of its RETURNING.
	Modify(ctx context.Context, inner Frame, st plan.Statement, args []row.Value) ([]row.Row, error)
}

// Frame holds what the queries of one running statement share, such as the snapshot that they must read. A nested statement gets a Frame of
// its own, so it cannot disturb its caller.
type Frame struct {
	*Reader
	statement Statement
	// Finite bounds the query's recursions and generated series, as for a materialized view, whose query nobody would cancel
	// (exec.Options.Finite).
	Finite bool
	// Writes says that the statement changes something. It must then see every commit, even if it has to wait for a view.
	Writes bool
	// Reads are the relations on which the statement needs a privilege, which limits how far back it reads.
	Reads []auth.Read
	// outerVersion, if not nil, is the snapshot that the query must read. It comes from the calling statement if the query runs inside a
	// function, or from Reader.Fix.
	outerVersion Version
	// enclosing is the row source of the enclosing statement, as when this frame runs one of its data-modifying WITH queries, or nil. It is
	// shared because all parts of a statement must read the same snapshot (section 7.8.4 of PostgreSQL's manual).
	enclosing *source
	// moment is the snapshot that the queries of a stable function share with its caller, or nil.
	moment *Moment
	// cteRows has the RETURNING rows of the statement's data-modifying WITH queries that have already run.
	cteRows exec.Given
	// workerEffort is set only when this node runs a sub-plan on its own shard for another node's query. It counts the rows that the
	// sub-plan reads.
	workerEffort *dist.Effort
	// analysis collects what the statement does, for EXPLAIN ANALYZE; it may be nil. cteStatement is the data-modifying WITH that the frame runs, or nil.
	analysis     *Explanation
	cteStatement plan.Statement
}

// Frame starts a statement.
func (s *Reader) Frame(st Statement) Frame {
	return Frame{Reader: s, statement: st, outerVersion: s.fixedVersion}
}

// Within prepares the frame for a query inside a function. The query will read held, the snapshot of the calling statement. If that is nil
// and the session has no fixed snapshot, Within acquires a new one. The caller must call release after the query.
func (s *Frame) Within(ctx context.Context, held Version) (release func(), err error) {
	if s.outerVersion = cmp.Or(held, s.fixedVersion); s.outerVersion != nil {
		return func() {}, nil
	}
	// A route with nested queries may read any relation, so acquireVersion always returns a version for it.
	if s.outerVersion, err = s.acquireVersion(ctx, &Route{hasNestedQueries: true}); err != nil {
		return nil, err
	}
	// An error of Release is ignored, because the snapshot was only read.
	return func() { _ = s.outerVersion.Release() }, nil
}

// Open locks the relations of a query, chooses its executor and starts it. Its error may be ErrRedefined.
func (s *Frame) Open(ctx context.Context, r *Route, args []row.Value) (*Rows, error) {
	// The session reads one fixed snapshot, which later DDL cannot affect, so there is nothing to lock or to wait for.
	if s.fixedVersion != nil {
		return s.OpenByRow(ctx, r, args)
	}
	if err := s.awaitCopies(ctx, r.relations); err != nil {
		return nil, err
	}
	// The query locks rows. It needs a transaction, so that its table locks last as long as its row locks.
	if r.tableLock != txn.AccessShare {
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
	// The stored rows of a view over sharded streams may lag. Its scan may be replaced by a query of the shards' partial results (stages.go).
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

// OpenByRow starts a query without DuckDB, in the row executor. It is for a query within a statement that is already running, so unlike Open
// it takes no table locks and does not check for newer definitions.
func (s *Frame) OpenByRow(ctx context.Context, r *Route, args []row.Value) (*Rows, error) {
	r, err := s.Plan(ctx, r, args)
	if err != nil {
		return nil, err
	}
	return s.runChoice(ctx, r, choice{distributed: s.isDistributed(r)}, args, skipDefinitionCheck)
}

// These constants name the values of runChoice's argument check.
const (
	checkDefinitions    = true
	skipDefinitionCheck = false
)

// runChoice starts a query with the executors that c selects. The row executor always drives it, and takes the rows of delegated sub-plans
// from DuckDB or the shards. If check is set, runChoice fails with ErrRedefined when a relation was altered after the query was planned.
func (s *Frame) runChoice(ctx context.Context, r *Route, c choice, args []row.Value, check bool) (_ *Rows, err error) {
	if err := s.fixMoment(ctx, r); err != nil {
		return nil, err
	}
	// c.delegation is nil unless DuckDB runs some of the plan. The columnar copies of views that DuckDB reads (mirrors) are requested before
	// the snapshot is taken, because only later snapshots include them.
	if c.delegation != nil {
		if err := c.delegation.requestMirrors(ctx); err != nil {
			return nil, err
		}
	}
	// singleRead lets a query skip the snapshot of the tables if it makes one lookup or scan, which either finds few rows or locks them.
	// src.version stays nil if the query can read the newest rows of tables instead of a snapshot of all stores.
	src := &source{frame: s, route: r, args: args, singleRead: r.singleRequest && (r.readsFewRows || r.locksRows)}
	program := r.program
	if src.version, err = s.acquireVersion(ctx, r); err != nil {
		return nil, err
	}
	if c.distributed {
		src.singleRead = false
		// Other nodes read on behalf of the transaction and record nothing in it, so its reads are recorded here.
		for _, rel := range r.relations {
			src.trackRead(ctx, rel)
		}
		if c.delegation, err = s.distribute(ctx, r, args, src); err != nil {
			return nil, errors.Join(err, src.close())
		}
	}
	rows := &Rows{src: src, engine: routeName(c)}
	// A plan with sub-plans for DuckDB or the shards is compiled for this run alone, and is used instead of r.program.
	if c.delegation != nil {
		c.delegation.rows = rows
		if program, err = c.delegation.prepare(ctx, src, args); err != nil {
			return nil, errors.Join(err, src.close())
		}
	}
	// A version fixes the rows that are read, so the definitions can be checked now that prepare may have acquired one. A query that reads the
	// tables' heap without a version is checked later (takeSnapshot).
	if check && src.version != nil {
		if err := s.CheckDefinitions(r.relations...); err != nil {
			return nil, errors.Join(err, src.close())
		}
	}
	// Under EXPLAIN ANALYZE, the plan is compiled again with counters. Only Open sets check, so the flag also keeps the auxiliary queries of
	// OpenByRow and OpenDeferred out of the output.
	if s.analysis != nil && check {
		if program, err = s.analysis.prepareProfiled(ctx, s.cteStatement, r, c, args, rows); err != nil {
			return nil, errors.Join(err, src.close())
		}
	}
	if src.version != nil {
		rows.at = src.version.Value.At
	}
	// src.own is the transaction's uncommitted changes as of now, which are overlaid on the committed rows. A nested query borrows them, and
	// the snapshot of the tables, from the statement around it. A query of the past (AsOf) sees no uncommitted changes.
	switch around := s.sharedSource(r); {
	case around != nil:
		src.heapSnapshot, src.own, src.borrowsState = around.heapSnapshot, around.own, true
	case s.session.Tx() != nil && s.session.Modes().AsOf == "":
		src.own = s.session.Tx().Freeze()
	}
	// If src has no snapshot yet, catchUp waits until the tables have the acknowledged commits, and takeSnapshot then takes one. A single read
	// normally skips both steps.
	if err := src.catchUp(ctx, r); err != nil {
		return nil, errors.Join(err, src.close())
	}
	if err := src.takeSnapshot(r, check); err != nil {
		return nil, errors.Join(err, src.close())
	}
	if err := s.start(ctx, r, program, args, rows); err != nil {
		return nil, errors.Join(err, src.close())
	}
	// A query that reads only once takes no snapshot, and checks for concurrent DDL after that read. Its first batch is therefore fetched
	// here, while the caller can still plan the statement again.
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
	// The executor calls modify for each data-modifying WITH query. given has the RETURNING rows of those that have already run.
	modify := func(ctx context.Context, st plan.Statement, given exec.Given) ([]row.Row, error) {
		inner := *s
		inner.enclosing, inner.cteRows, inner.cteStatement = cmp.Or(s.enclosing, src), given, st
		return s.statement.Modify(ctx, inner, st, args)
	}
	ectx := s.statement.Expression(args, src.version)
	ectx.Places = s.places.ForStatement()
	o := exec.Options{Modify: modify, Given: s.cteRows, Memory: s.o.QueryMemory, Pool: s.o.Memory, Spill: s.Spill(), Finite: s.Finite}
	var from exec.Source = src
	if rows.profile != nil {
		from = profiledSource{src, rows.profile}
	}
	// A query across shards restarts if it loses a node, unless it changes rows. No other query restarts.
	if src.cut == nil || plan.Modifies(r.node) {
		rows.rows, err = program.Run(ctx, from, ectx, o)
	} else {
		rows.rows, err = startRestartable(func() (exec.Rows, error) { return program.Run(ctx, from, ectx, o) })
	}
	return err
}

// acquireVersion acquires the version (the snapshot of all stores at one Position) that a statement must read. It fails if a materialized
// view that the statement reads has stopped, or has rows on which its query fails.
//
// It returns nil if the statement can read the newest rows of tables instead. It then first waits for their produced records.
func (s *Frame) acquireVersion(ctx context.Context, r *Route) (Version, error) {
	if s.Writes && r.readsViews {
		if err := s.session.Tx().AwaitPredecessorsDurable(ctx); err != nil {
			return nil, err
		}
		s.AdvanceReadPosition(s.o.Log.End())
	}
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
	if err := s.checkMayReadAt(h.Value); err != nil {
		return nil, errors.Join(err, h.Release())
	}
	if table, sub := s.findUncopied(h.Value.Catalog, r.relations); table != nil {
		return nil, errors.Join(uncopied(table, sub), h.Release())
	}
	if err := checkViews(h.Value, r.relations, s.session.Modes().Stale); err != nil {
		return nil, errors.Join(version.Disclose(err, s.session.ReadsAll), h.Release())
	}
	return h, nil
}

// acquireUnchecked chooses and acquires the snapshot that a statement must read, or returns nil if it needs none. Unlike acquireVersion, it
// does not check that the materialized views in the snapshot are readable.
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
	// The enclosing statement has already made the shards keep their snapshots at one Position (its cut), so this query reads there too.
	if distributed && s.enclosing != nil && s.enclosing.cut != nil {
		return s.enclosing.version.Retain(), nil
	}
	mayReadShards := distributed || (r.hasNestedQueries && s.anySharded())
	if mayReadShards {
		return s.acquireCut(ctx, r.readsViews, r.relations...)
	}
	if !r.readsViews && !r.readsColumnStore && !r.hasNestedQueries {
		return nil, s.awaitProduced(ctx, r.relations...)
	}
	return s.acquireAtMoment(ctx, r)
}

// Get reads one row by its primary key, as the transaction sees it.
func (s *Frame) Get(ctx context.Context, rel *catalog.Relation, key []row.Value) (r row.Row, found bool, err error) {
	src := &source{frame: s, singleRead: true}
	// The empty route gets a version only if the frame or the session requires one, as under REPEATABLE READ.
	if src.version, err = s.acquireVersion(ctx, &Route{}); err != nil {
		return nil, false, err
	}
	src.own = s.session.Tx().Freeze()
	r, found, err = src.Get(ctx, rel, key, nil, plan.NoLock)
	return r, found, errors.Join(err, src.close())
}
