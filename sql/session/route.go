package session

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/duck"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// fewRows is how many rows a query may have to look at for the row executor to be the faster one: below it, the analytical
// engine's fixed cost of about 0.2 ms and the making of column images weigh more than its speed.
const fewRows = 5000

// maxImage is how many rows a relation may have for the analytical engine to get an image of it.
const maxImage = 1_000_000

// route is how a plan is run, as far as it does not depend on the moment.
type route struct {
	node      plan.Node // what it was asked for
	optimized plan.Node
	// correlated is the form that the analytical engine prefers: see optimize.OptimizeBoth.
	correlated plan.Node
	row        *exec.Prepared
	// relations are those that the plan reads, subqueries included.
	relations []*catalog.Relation
	// point says that every relation is reached by key: the row executor needs no estimate.
	point bool
	// single says that one relation is read, once.
	single bool
	// views, columns and rowOnly say whether materialized views, streams, and relations that only the row executor
	// reads are among the relations.
	views, columns, rowOnly bool
	// lock is what the plan takes of the relations.
	lock txn.Mode
	// pinned says that the plan reads while rows change, by its own WITH or by statements beside it (a cursor).
	pinned bool
	// queries says that a function runs queries of its own, whose relations are not known yet.
	queries bool
	// secured says that policies hide rows: they are taken out before anything else looks at them.
	secured bool
}

func (s *Session) route(p *prepared, n plan.Node) (*route, error) {
	if p != nil {
		p.once.Lock()
		defer p.once.Unlock()
		if p.once.route != nil && p.once.route.node == n {
			return p.once.route, nil
		}
	}
	r := &route{node: n, point: true, pinned: plan.Modifies(n), lock: txn.AccessShare}
	r.optimized, r.correlated = optimize.OptimizeBoth(n)
	r.secured = plan.HasSecured(n)
	if plan.LockOf(n) != plan.NoLock {
		r.lock = txn.RowShare
	}
	var err error
	if r.row, err = exec.Prepare(r.optimized); err != nil {
		return nil, err
	}
	for _, read := range r.row.Reads() {
		r.point = r.point && read.Few
		rel := read.Scan.Relation
		if slices.Contains(r.relations, rel) {
			continue
		}
		r.relations = append(r.relations, rel)
		switch rel.Kind {
		case catalog.MaterializedView:
			r.views = true
		case catalog.Stream:
			r.columns = true
		case catalog.System, catalog.Raw, catalog.Rejected, catalog.Sequence:
			r.rowOnly = true
		}
	}
	r.single = len(r.row.Reads()) == 1 && !r.row.Reads()[0].List && (r.row.Locks() || overScan(r.optimized))
	plan.WalkAll(r.optimized, func(e expr.Expr, _ int) {
		call, ok := e.(*expr.Call)
		r.queries = r.queries || ok && call.Func.Queries
	})
	if p != nil {
		p.once.route = r
	}
	return r, nil
}

// overScan reports whether a plan is a chain of operators over a scan. A scan in a join or a subquery may be read many times.
func overScan(n plan.Node) bool {
	for len(n.Inputs()) == 1 {
		n = n.Inputs()[0]
	}
	_, ok := n.(*plan.Scan)
	return ok
}

// listsView reports whether a plan returns a row for each row that it reads of a materialized view. Columns would save it no work.
func listsView(n plan.Node) bool {
	switch n := n.(type) {
	case *plan.Project, *plan.Limit:
		return listsView(n.Inputs()[0])
	case *plan.Scan:
		return n.Relation.Kind == catalog.MaterializedView
	}
	return false
}

// choice is a route at one moment: which executor, and why.
type choice struct {
	analytic   bool // the analytical engine answers the whole plan
	reason     string
	delegation *delegation // nil: the row executor answers alone
}

func (s *Session) choose(r *route, args []row.Value) (choice, error) {
	forced := s.settings.Value("miracledb.route")
	switch {
	case s.inPast():
		return choice{reason: "miracledb.as_of: the past is read row by row"}, nil
	case r.secured:
		return choice{reason: "row security decides row by row"}, nil
	case forced == "row":
		return choice{reason: "SET miracledb.route = row"}, nil
	case r.point && len(r.relations) > 0 && forced != "analytic" && !s.crowded(r):
		return choice{reason: "every relation is reached by its key"}, nil
	case r.rowOnly:
		return s.chooseCut(r, args, "system catalogs, raw topics and rejected records are read row by row"), nil
	case len(s.with.given) > 0:
		return choice{reason: "the rows of a data-modifying WITH are at hand"}, nil
	case s.db.o.Engine == nil:
		return choice{reason: "there is no analytical engine"}, nil
	case s.tx != nil && s.dirty(r):
		return s.chooseCut(r, args, "the transaction has changed a relation that the query reads"), nil
	}
	total := int64(0)
	for _, rel := range r.relations {
		n := s.db.estimate(rel)
		if r.row.OnlySeeks(rel) && !rel.Temporary() {
			continue
		}
		if total += n; rel.Temporary() && n > maxImage {
			return choice{reason: "a temporary table is too large for an image in memory"}, nil
		}
	}
	if total < fewRows && forced != "analytic" {
		return choice{reason: fmt.Sprintf("about %d rows to look at", total)}, nil
	}
	if r.single && listsView(r.optimized) && forced != "analytic" {
		return choice{reason: "the view's rows are returned as they are read"}, nil
	}
	d := s.newDelegation(r, r.correlated, args)
	t, err := duck.Translate(d.plan, d.context)
	if err != nil && r.correlated != r.optimized {
		d = s.newDelegation(r, r.optimized, args)
		t, err = duck.Translate(d.plan, d.context)
	}
	var no *duck.Unsupported
	switch {
	case errors.As(err, &no) && forced == "analytic":
		return choice{}, errs.SQL(codes.FeatureNotSupported, "the analytical engine cannot answer this: %s", no.Reason)
	case no != nil:
		return s.chooseCut(r, args, no.Reason), nil
	case err != nil:
		return choice{}, err
	case t.Fallible && projectsScan(d.plan) && forced != "analytic":
		return s.chooseCut(r, args, "an output column may have values that the analytical engine cannot compute"), nil
	}
	d.plan = d.leaf(d.plan, t, r.optimized)
	return choice{analytic: true, reason: fmt.Sprintf("about %d rows to look at", total), delegation: d}, nil
}

// crowded tells whether a read by a foreign key finds many rows: it has an index also where few parents share them all.
func (s *Session) crowded(r *route) bool {
	for _, read := range r.row.Reads() {
		for _, fk := range read.Scan.Relation.ForeignKeys {
			if parent, ok := s.snapshot().ByID(fk.Table); ok && fk.Name == read.Index && s.db.estimate(read.Scan.Relation)/max(1, s.db.estimate(parent)) >= fewRows {
				return true
			}
		}
	}
	return false
}

func (s *Session) dirty(r *route) bool {
	for _, rel := range r.relations {
		if s.tx.Changed(rel.ID) {
			return true
		}
	}
	return false
}

// Size is about how many rows and bytes a relation has.
func (d *Database) Size(rel *catalog.Relation) (rows, bytes int64) {
	return d.estimate(rel), d.size(rel)
}

// estimate is about how many rows a relation has.
func (d *Database) estimate(rel *catalog.Relation) int64 {
	switch rel.Kind {
	case catalog.Table, catalog.Rejected:
		return d.tableStats(rel).Rows
	case catalog.MaterializedView:
		return d.o.Views.Stats(rel.ID).Rows
	case catalog.Stream:
		if h, err := d.o.Versions.Acquire(context.Background(), log.Position{}); err == nil {
			defer func() { _ = h.Release() }()
			if r, ok := h.Value.Columnar.Relation(rel.ID); ok {
				return r.Rows
			}
		}
	}
	return 0
}

// size is about how many bytes a relation's rows take.
func (d *Database) size(rel *catalog.Relation) int64 {
	switch rel.Kind {
	case catalog.Table, catalog.Rejected:
		return d.tableStats(rel).Bytes
	case catalog.MaterializedView:
		return d.o.Views.Stats(rel.ID).Bytes
	case catalog.Stream:
		if h, err := d.o.Versions.Acquire(context.Background(), log.Position{}); err == nil {
			defer func() { _ = h.Release() }()
			if r, ok := h.Value.Columnar.Relation(rel.ID); ok {
				n := int64(0)
				for _, seg := range r.Segments {
					n += seg.Bytes
				}
				for _, t := range r.Tails {
					n += t.Bytes
				}
				return n
			}
		}
	}
	return 0
}

// query runs a SELECT.
func (s *Session) query(ctx context.Context, p *prepared, args []row.Value) (*result, error) {
	st, ok := p.plan.(*plan.Select)
	if !ok {
		return nil, errs.New(errs.Internal, "%s is not a query", p.plan.Tag())
	}
	rs, err := s.open(ctx, p, st.Query, args)
	if err != nil {
		return nil, err
	}
	return &result{columns: p.columns, rows: rs, word: "SELECT", answered: s.answered}, nil
}

// queryNode runs a query that is part of another statement.
func (s *Session) queryNode(ctx context.Context, p *prepared, n plan.Node, args []row.Value) (*result, error) {
	rs, err := s.open(ctx, p, n, args)
	if err != nil {
		return nil, err
	}
	return &result{columns: s.resultColumns(&plan.Select{Query: n}), rows: rs, word: "SELECT"}, nil
}

// queryPinned runs a query whose rows are fetched beside other statements, and which does not see what those change.
func (s *Session) queryPinned(ctx context.Context, n plan.Node, args []row.Value) (*result, error) {
	r, err := s.route(nil, n)
	if err != nil {
		return nil, err
	}
	r.pinned = true
	rs, err := s.openRoute(ctx, r, args)
	return &result{columns: s.resultColumns(&plan.Select{Query: n}), rows: rs, word: "SELECT"}, err
}

// open starts a plan on the route that fits.
func (s *Session) open(ctx context.Context, p *prepared, n plan.Node, args []row.Value) (batches, error) {
	r, err := s.route(p, n)
	if err != nil {
		return nil, err
	}
	return s.openRoute(ctx, r, args)
}

func (s *Session) openRoute(ctx context.Context, r *route, args []row.Value) (batches, error) {
	for _, rel := range r.relations {
		if err := s.use(ctx, rel, r.lock); err != nil {
			return nil, err
		}
	}
	c, err := s.choose(r, args)
	if err != nil {
		return nil, err
	}
	return s.runChoice(ctx, r, c, args)
}

// byRow runs a route in the row executor alone.
func (s *Session) byRow(ctx context.Context, r *route, args []row.Value) (batches, error) {
	return s.runChoice(ctx, r, choice{}, args)
}

// runChoice runs a route in the row executor, which takes the rows of delegated parts from the analytical engine.
func (s *Session) runChoice(ctx context.Context, r *route, c choice, args []row.Value) (_ batches, err error) {
	if c.delegation != nil {
		if err := c.delegation.mirror(ctx); err != nil {
			return nil, err
		}
	}
	src, program := &source{s: s, single: r.single}, r.row
	if src.held, err = s.version(ctx, r); err != nil {
		return nil, err
	}
	if c.delegation != nil {
		if program, err = c.delegation.prepare(ctx, src); err != nil {
			return nil, errors.Join(err, src.close())
		}
	}
	s.answered = answered{engine: routeName(c)}
	if src.held != nil {
		s.answered.at = src.held.Value.At
	}
	ectx := s.expression(args)
	ectx.Env = &environment{s: s, held: src.held}
	switch {
	case s.around != nil:
		src.newest, src.own, src.lent = s.around.newest, s.around.own, true
	case s.tx != nil && !s.inPast():
		src.own = s.tx.Freeze()
	}
	if err := src.catchUp(ctx, r); err != nil {
		return nil, errors.Join(err, src.close())
	}
	if r.pinned {
		if err := src.pin(); err != nil {
			return nil, errors.Join(err, src.close())
		}
	}
	rs, err := program.Run(ctx, src, ectx, exec.Options{Modify: src.modify, Given: s.with.given, Memory: s.db.o.QueryMemory, Pool: s.db.o.Memory,
		Spill: s.spill(), Finite: s.tryingView})
	if err != nil {
		return nil, errors.Join(err, src.close())
	}
	return &rowRows{rs, src}, nil
}

// spill says where the session's temporary files go, and what bounds them.
func (s *Session) spill() exec.Spill {
	return exec.Spill{Dir: s.db.o.SpillDir, Limit: s.ready().tempFileLimit, Total: &s.db.spilled}
}

// version gives the version that a statement must read; nil when the newest rows of tables will do: with miracledb.read = latest
// once they have everything that was durable when the statement began.
func (s *Session) version(ctx context.Context, r *route) (*views.Held[*version.Version], error) {
	if s.outer != nil {
		if err := following(s.outer.Value, r.relations); err != nil {
			return nil, err
		}
		return s.outer.Retain(), nil
	}
	if s.inPast() {
		return s.past(ctx, r)
	}
	if s.tx != nil && s.inBlock() && s.tx.Isolation != txn.ReadCommitted {
		if s.pinned == nil {
			h, err := s.db.o.Versions.Acquire(ctx, s.db.o.Log.End())
			if err != nil {
				return nil, err
			}
			s.pinned, s.tx.Snapshot = h, h.Value.At
		}
		return s.pinned.Retain(), nil
	}
	if !r.views && !r.columns && !r.queries {
		if s.latest() {
			return nil, s.db.o.WaitApplied(ctx, s.db.o.Log.End())
		}
		return nil, nil
	}
	h, err := s.acquire(ctx, r.views)
	if err != nil {
		return nil, err
	}
	if err := following(h.Value, r.relations); err != nil {
		return nil, errors.Join(err, h.Release())
	}
	return h, nil
}

// acquire waits for a version: with views in it one at or after what this session has written or read, else one at or
// after everything that was durable when the statement began.
func (s *Session) acquire(ctx context.Context, withViews bool) (*views.Held[*version.Version], error) {
	at := s.seen
	if !withViews || s.latest() {
		at = s.db.o.Log.End()
	}
	// What the statement was planned against may be newer than what the session has read.
	if p := s.db.o.Catalog.Current().Position(); at.Less(p) {
		at = p
	}
	h, err := s.db.o.Versions.Acquire(ctx, at)
	if err == nil && s.seen.Less(h.Value.At) {
		s.seen = h.Value.At
	}
	return h, err
}

// latest reports whether reads wait for what others have been told is durable.
func (s *Session) latest() bool {
	return s.ready().latest
}

// following fails when a view that is read has stopped: its rows are old, and nobody would see that.
func following(v *version.Version, relations []*catalog.Relation) error {
	for _, rel := range relations {
		if err := v.Broken[rel.ID]; err != nil {
			return errs.SQL(codes.ObjectNotInPrerequisiteState, "materialized view %q has stopped following its query", rel.Name).WithDetail("%v", err).
				WithHint("Mend the data or the query, then run CREATE OR REPLACE MATERIALIZED VIEW.")
		}
	}
	return nil
}

// awaitVersion waits until views have seen what this session has.
func (s *Session) awaitVersion(ctx context.Context) error {
	h, err := s.db.o.Versions.Acquire(ctx, s.seen)
	if err != nil {
		return err
	}
	return h.Release()
}

// rowRows are the row executor's rows; closing them lets the source go.
type rowRows struct {
	rows exec.Rows
	src  *source
}

func (r *rowRows) Next(context.Context) ([]row.Row, error) { return r.rows.Next() }

func (r *rowRows) Close() error { return errors.Join(r.rows.Close(), r.src.close()) }

// modify runs a data-modifying common table expression. It reads what the statement around it reads, as all parts of one statement do
// (PostgreSQL 7.8.4).
func (src *source) modify(ctx context.Context, st plan.Statement, given exec.Given) ([]row.Row, error) {
	s := src.s
	if s.around == nil {
		s.around = src
		defer func() { s.around = nil }()
	}
	if !s.with.modifies {
		s.with = with{modifies: true, before: s.begin().Count()}
	}
	outer := s.with.given
	s.with.given = given
	defer func() { s.with.given = outer }()
	p := &prepared{plan: st, columns: s.resultColumns(st)}
	r, err := s.execute(ctx, p, nil)
	if err != nil {
		return nil, err
	}
	var all []row.Row
	for {
		batch, err := r.Next(ctx)
		if err == io.EOF {
			return all, nil
		}
		if err != nil {
			return nil, err
		}
		all = append(all, batch...)
	}
}
