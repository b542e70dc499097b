package schemachange

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
)

// CompileView compiles a materialized view's query against a catalog. The server maintains it once for all roles. A reader needs the privilege to read
// the view, and the owner needs privileges on what the view reads.
func CompileView(rel *catalog.Relation, snap *catalog.Snapshot, query ivm.Query) (*ivm.Program, error) {
	q, err := ViewQuery(rel, snap)
	if err != nil {
		return nil, err
	}
	o, err := circuitOptions(rel, query)
	if err != nil {
		return nil, err
	}
	if q, err = dist.StoredQuery(rel, optimize.WithPartials(q), snap); err != nil {
		return nil, err
	}
	return compileCircuit(context.Background(), q, o)
}

// circuitOptions returns the options with which the query of a materialized view is compiled.
func circuitOptions(rel *catalog.Relation, query ivm.Query) (o ivm.Options, err error) {
	o = ivm.Options{View: rel.ID, Recompute: query, Final: rel.Final, Generation: rel.Generation, Semantics: rel.Semantics, SharedTime: rel.SharedTime}
	o.Settings, err = plan.SettingsOfView(rel)
	return o, err
}

// RunsIn reports whether a session with the given settings can run the query of a materialized view to get the view's rows.
func RunsIn(rel *catalog.Relation, snap *catalog.Snapshot, session expr.Settings) bool {
	q, err := ViewQuery(rel, snap)
	return err == nil && plan.ConflictingSettings(rel, q, session) == 0
}

// PerEventQuery returns the query of a materialized view, unless running it for each event by itself, under the given settings, could give other
// rows than the view has. Then it returns nil.
func PerEventQuery(view *catalog.Relation, snap *catalog.Snapshot, settings expr.Settings) plan.Node {
	dependsOnHistory := view.Temporal || view.KeepsRows || view.Final || view.Expires()
	if !view.AppendOnly || dependsOnHistory || view.SkipsFaults() {
		return nil
	}
	query, err := ViewQuery(view, snap)
	if err != nil || plan.ConflictingSettings(view, query, settings) != 0 {
		return nil
	}
	plan.EachNode(query, func(n plan.Node) {
		if plan.HasSubquery(n) { // A later change in the subquery's table may add a view row for an earlier event.
			query = nil
		}
	})
	return query
}

// ViewQuery binds the query of a materialized view, without regard to privileges.
func ViewQuery(rel *catalog.Relation, snap *catalog.Snapshot) (plan.Node, error) {
	list, err := parse.Parse(rel.Query)
	if err != nil {
		return nil, err
	}
	if len(list) != 1 {
		return nil, errs.New(errs.Corrupt, "the query of view %q is %d statements", rel.Name, len(list))
	}
	st, _, err := bind.Analyze(list[0], bind.Options{
		Catalog:           snap.In(max(rel.Database, catalog.DatabaseID)),
		SearchPath:        []string{"public"},
		As:                auth.NewRoles(nil).Root(),
		Stored:            true,
		Unlocked:          true,
		GuardsComparisons: rel.GuardsComparisons,
		BeforeExact:       rel.Semantics < catalog.ExactSemantics,
		RefusesGoSyntax:   rel.RefusesGoSyntax,
	})
	if err != nil {
		return nil, err
	}
	sel, ok := st.(*plan.Select)
	if !ok {
		return nil, errs.New(errs.Corrupt, "the query of view %q is a %s", rel.Name, st.Tag())
	}
	if rel.GuardsOrder {
		bind.GuardOrder(sel.Query)
	}
	return sel.Query, nil
}

// maxCompileTime bounds compiling one view. The compiler's bounds on size are normally reached long before.
const maxCompileTime = time.Minute

var errCompileTime = errs.SQL(codes.StatementTooComplex, "compiling the materialized view takes more than %v", maxCompileTime).WithHint("Split it into several views.")

func compileCircuit(ctx context.Context, query plan.Node, o ivm.Options) (p *ivm.Program, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, maxCompileTime, errCompileTime)
	defer cancel()
	err = errs.Guard(func() (err error) {
		p, err = ivm.Compile(ctx, optimize.Optimize(query), o)
		return err
	})
	return p, err
}

// deriveProperties stores in the definition of a materialized view what its query implies about its rows.
func deriveProperties(ctx context.Context, view *catalog.Relation, query plan.Node) error {
	o, err := circuitOptions(view, neverRun)
	if err != nil {
		return err
	}
	o.Final = o.Final && view.Semantics >= catalog.StreamSemantics
	p, err := compileCircuit(ctx, query, o)
	if err != nil {
		return err
	}
	view.Key, view.AppendOnly, view.EventTimes, view.Interleaved = p.Key, storesAsStream(view, p, query), nil, false
	switch {
	case !view.AppendOnly:
	case view.Staged():
		view.EventTimes, view.Interleaved = view.Stage.EventTimes, true
	case view.Spread != nil && !view.SharedTime: // each shard would pass on another watermark
		view.Interleaved = p.Interleaved
	default:
		view.EventTimes, view.Interleaved = p.EventTimes, p.Interleaved
	}
	return nil
}

// storesAsStream reports whether a view with the program p is append-only, and the column store can hold its rows.
func storesAsStream(view *catalog.Relation, p *ivm.Program, query plan.Node) bool {
	readsEvents, readsRejected := false, false
	plan.EachNode(query, func(n plan.Node) {
		if s, ok := n.(*plan.Scan); ok {
			readsEvents = readsEvents || s.Relation.OnlyAdds()
			readsRejected = readsRejected || s.Relation.Kind == catalog.Rejected // A repair removes the rows of such a relation.
		}
	})
	if view.Semantics < catalog.StreamSemantics || view.Merged() {
		return false
	}
	if view.Stage != nil && !view.Stage.Streams {
		return false
	}
	onlyAdds := p.IsStream() && (view.Final || readsEvents && !readsRejected)
	isNested := func(c catalog.Column) bool { return c.Type.Nesting() > 0 }
	return onlyAdds && columnar.Storable(p.Schema) && !slices.ContainsFunc(view.Columns, isNested)
}

// neverRun is the ivm.Query of a program that is compiled only to learn its properties, such as its key.
func neverRun(context.Context, plan.Node, log.Position, func(row.Row) error) error {
	return errs.New(errs.Internal, "a view's program was run that was compiled for its shape")
}

// addView defines a materialized view, new or in the place of another.
func (d *definer) addView(ctx context.Context, rel *catalog.Relation) error {
	if err := d.checkInputs(rel); err != nil {
		return err
	}
	if err := d.replicable(rel); err != nil {
		return err
	}
	if !d.untried {
		if err := d.s.tryView(ctx, rel); err != nil {
			return err
		}
	}
	stop, err := d.s.db.o.Circuits.FindStop(cmp.Or(rel.Replaces, rel.ID))
	if err != nil {
		return err
	}
	if err := d.add(&catalog.Record{ID: rel.ID, Relation: rel, StoppedAfter: stop}); err != nil {
		return err
	}
	if err := d.checkKeptIndexes(ctx, rel); err != nil {
		return err
	}
	if err := checkMaterializedReaders(d.s.snapshot(), rel); err != nil {
		return err
	}
	if snap := d.s.snapshot(); snap.Version(rel.ID) > 1 || rel.Replaces != 0 || snap.IsReadByView(rel.ID) { // A new view feeds no publication.
		if err := closesNoLoop(snap); err != nil {
			return err
		}
	}
	return d.checkDistributed(rel)
}

// triedRows bounds the rows over which a new view's query is tried before the view is made. triedRowsIfQuadratic is the bound for a
// query that takes quadratic time where its backfill does not.
const triedRows, triedRowsIfQuadratic = 100_000, 500

// tryView runs a new materialized view's query once, so that CREATE fails where its rows cannot be computed (1/0), as in
// PostgreSQL. Over more than triedRows rows it does not: the backfill finds the error at the commit.
func (s *Changer) tryView(ctx context.Context, rel *catalog.Relation) error {
	rows := s.estimateInput(rel)
	if rows > triedRows || rel.SkipsFaults() || rel.Temporal || slices.ContainsFunc(s.snapshot().WithSources(rel), s.isRestatedByKey) {
		return nil
	}
	if rows > triedRowsIfQuadratic && s.prefersBackfill(rel) {
		return nil
	}
	old, reliedOn := cmp.Or(rel.Replaces, rel.ID), s.reliedOn
	failure := s.db.o.Circuits.Try(ctx, old, func(ctx context.Context) error { return s.session.Try(ctx, rel.Query) })
	s.reliedOn = reliedOn // The rows were only tried.
	// A view that keeps its stored rows may never look at the failing event again. Only for such a view is the failure a mere warning.
	if !rel.KeepsRows || processors.DataError(failure) == nil {
		return failure
	}
	if p, err := CompileView(rel, s.snapshot(), neverRun); err != nil || !p.IgnoresClosedEvents() {
		return failure
	}
	s.warn(codes.Warning, "the query fails on a stored event (%v): materialized view %q fails too, unless the window of that event has closed", failure, rel.Name)
	return nil
}

func (s *Changer) estimateInput(view *catalog.Relation) (rows int64) {
	for _, id := range view.DependsOn {
		if of, ok := s.snapshot().ByID(id); ok {
			rows += s.db.o.Estimate(of)
		}
	}
	return rows
}

// prefersBackfill reports whether a view's query scans a relation for each row, and a backfill will find the same errors without doing so.
// A backfill sees only committed definitions and rows.
func (s *Changer) prefersBackfill(rel *catalog.Relation) bool {
	snap, committed, tx := s.snapshot(), s.db.o.Catalog.Current().In(s.session.Database()), s.session.Tx()
	for _, id := range rel.DependsOn {
		if snap.Version(id) != committed.Version(id) || tx != nil && tx.Changed(id) {
			return false
		}
	}
	q, err := ViewQuery(rel, snap)
	if err != nil {
		return false
	}
	q = optimize.Optimize(q)
	isQuadratic := optimize.ScansForEachRow(q)
	plan.EachNode(q, func(n plan.Node) { // The query compares all events of a key, and the view only those within the interval.
		j, isJoin := n.(*plan.Join)
		isQuadratic = isQuadratic || isJoin && j.Cond != nil && rel.Final
	})
	if !isQuadratic {
		return false
	}
	p, err := CompileView(rel, snap, neverRun)
	return err == nil && p.Class != ivm.Recompute
}
