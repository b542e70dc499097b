package route

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/duck"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/physical"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// delegation is one run of a plan that the analytical engine (DuckDB) answers in part or whole. The row executor always drives the run. Each
// sub-plan that is delegated to DuckDB, called a part, appears in its plan as an exec.Delegated leaf. If DuckDB declines a part at run time,
// the row executor computes that part instead. Both executors read the same version, which is a snapshot of all stores.
type delegation struct {
	frame   *Frame
	route   *Route
	context duck.Context
	// plan is what the row executor runs; parts are the sub-plans that its exec.Delegated leaves stand for.
	plan  plan.Node
	parts []plan.Node
	// relations lists the relations that the sub-plans in parts read.
	relations []*catalog.Relation
	// rows is the result of the whole query, and version is the snapshot that it reads. Both are set before the plan runs.
	rows    *Rows
	version *version.Version
}

func (s *Frame) newDelegation(r *Route, n plan.Node, args []row.Value) *delegation {
	ectx := s.statement.Expression(args, nil)
	return &delegation{frame: s, route: r, plan: duck.FoldTimes(n, ectx),
		// Partly tells the translator that the result may be read only in part, as that of a cursor is.
		context: duck.Context{Params: args, Now: ectx.Now, StatementTime: ectx.StatementTime, Location: ectx.Location, Dates: ectx.Dates, Partly: r.needsSnapshot}}
}

// choosePartialDelegation chooses the executors for a plan that the analytical engine cannot run whole, for the given reason. It gives the engine the
// sub-plans that scan large relations, and the row executor the rest.
func (s *Frame) choosePartialDelegation(r *Route, args []row.Value, reason string) choice {
	if !s.mayDelegateParts(r) {
		return choice{reason: reason}
	}
	d := s.newDelegation(r, r.optimized, args)
	d.plan = d.delegateParts(d.plan, false)
	if len(d.parts) == 0 {
		return choice{reason: reason}
	}
	return choice{reason: reason, delegation: d}
}

// mayDelegateParts reports whether DuckDB may run some sub-plans of a query. The query must be read-only and scan a large relation. DuckDB
// reads a snapshot, while a plan that locks or changes rows must see their newest versions.
func (s *Frame) mayDelegateParts(r *Route) bool {
	if s.o.Engine == nil || s.enclosing != nil || r.hasNestedQueries {
		return false
	}
	onlyReads := !r.locksRows && !plan.Modifies(r.node)
	return onlyReads && slices.ContainsFunc(r.paths, s.isLargeScan)
}

// isLargeScan reports whether an access path of the row executor may read much of a large relation that DuckDB could scan instead.
func (s *Reader) isLargeScan(path *physical.Path) bool {
	rel := path.Of.Relation
	// A path through an index also counts if it costs several times as much as starting DuckDB.
	readsMuch := path.Whole() || path.Cost > indexedAllowance*engineStartCost
	return readsMuch && s.inVersion(rel) && s.Estimate(rel) >= minEngineRows
}

// inVersion reports whether a version (a snapshot of the committed state) has exactly the rows that this session sees of a relation. That is
// not so for a temporary table, a system catalog, or a relation that the open transaction has changed.
func (s *Reader) inVersion(rel *catalog.Relation) bool {
	stored := rel.IsTableOrStream() || rel.Kind == catalog.MaterializedView
	if !stored || rel.Temporary() {
		return false
	}
	tx := s.session.Tx()
	return tx == nil || !tx.Changed(rel.ID) && s.session.Restated(rel) == nil
}

// delegateParts returns the plan n with its sub-plans over large scans replaced by leaves that run in DuckDB. Some sub-plans may fail in
// DuckDB at run time, depending on the values in their rows. If infallibleOnly is set, those stay with the row executor.
func (d *delegation) delegateParts(n plan.Node, infallibleOnly bool) plan.Node {
	cutter := duck.Cutter{Context: d.context}
	// The cutter asks Worth whether a scan justifies DuckDB, and offers each translated sub-plan to Delegate. A nil result of Delegate
	// refuses the offer.
	cutter.Worth = func(scan *plan.Scan) bool {
		return slices.ContainsFunc(d.route.paths, func(path *physical.Path) bool { return path.Of == scan && d.frame.isLargeScan(path) })
	}
	cutter.Delegate = func(part plan.Node, t *duck.Translated) plan.Node {
		if t.Fallible && infallibleOnly {
			return nil
		}
		wouldBufferScan := t.FailsLate && projectsScan(part)
		if wouldBufferScan || slices.ContainsFunc(t.Relations, func(rel *catalog.Relation) bool { return !d.frame.inVersion(rel) }) {
			return nil
		}
		return d.newLeaf(part, t, part)
	}
	return cutter.Cut(n)
}

// projectsScan reports whether a plan is only a projection over a scan, with an optional filter. Callers keep such a plan from DuckDB if
// DuckDB may fail partway through the result (Translated.FailsLate). All rows would have to be buffered in that case, while the row executor
// can stream them.
func projectsScan(n plan.Node) bool {
	p, ok := n.(*plan.Project)
	if !ok {
		return false
	}
	n = p.Input
	if f, ok := n.(*plan.Filter); ok {
		n = f.Input
	}
	_, ok = n.(*plan.Scan)
	return ok
}

// newLeaf returns a plan node that runs the sub-plan part, translated as t, in DuckDB. If DuckDB declines it at run time, the row executor
// runs the equivalent plan byRows instead.
func (d *delegation) newLeaf(part plan.Node, t *duck.Translated, byRows plan.Node) plan.Node {
	d.parts, d.relations = append(d.parts, part), append(d.relations, t.Relations...)
	return &exec.Delegated{Node: part, Executor: analyticalEngine, MayDeclineLate: t.FailsLate,
		Start: func(ctx context.Context) (exec.Rows, error) { return d.start(ctx, t) },
		Fallback: func() plan.Node {
			d.rows.engine = rowExecutor
			// A value in the data may be why DuckDB has declined. It can still run the smaller sub-plans that cannot fail on any value.
			if t.Fallible {
				return d.delegateParts(byRows, true)
			}
			return byRows
		}}
}

// requestMirrors makes sure, as far as it can, that the column store has a copy (a mirror) of each large materialized view that DuckDB will
// read. Views are normally stored by row, and DuckDB would otherwise need a copy in memory. It must run before the statement takes its
// snapshot, because only later snapshots include a new mirror.
func (d *delegation) requestMirrors(ctx context.Context) error {
	for _, rel := range d.relations {
		// An append-only view is always in the column store, and a small view can be copied into memory.
		if rel.Kind != catalog.MaterializedView || rel.AppendOnly || d.frame.Estimate(rel) < minEngineRows {
			continue
		}
		// Mirror gives up if the view stays busy with a batch of changes for long. So, unless the statement's snapshot is already fixed,
		// first wait until the view has caught up.
		if d.frame.txVersion == nil && d.frame.outerVersion == nil {
			held, err := d.frame.acquire(ctx, true, rel)
			if err == nil {
				err = held.Release()
			}
			if err != nil {
				return err
			}
		}
		if err := d.frame.o.Circuits.Mirror(ctx, rel.ID); err != nil {
			return err
		}
	}
	return nil
}

// prepare compiles the plan for the row executor. DuckDB can read only a version (a snapshot of all stores), so prepare acquires one for src
// if it has none.
func (d *delegation) prepare(ctx context.Context, src *source, args []row.Value) (_ *exec.Prepared, err error) {
	if src.version == nil {
		if src.version, err = d.frame.acquireAtMoment(ctx, d.route); err != nil {
			return nil, err
		}
	}
	d.version = src.version.Value
	return exec.PrepareIn(ctx, d.plan, &plannerEnvironment{frame: d.frame, ctx: ctx, route: d.route, args: args})
}

// start runs one translated sub-plan in DuckDB. An error that wraps exec.ErrDeclined makes the row executor run the sub-plan instead.
func (d *delegation) start(ctx context.Context, t *duck.Translated) (_ exec.Rows, err error) {
	sources := make([]*duck.Source, len(t.Relations))
	for i, rel := range t.Relations {
		// DuckDB bypasses the row executor's source, so the read is recorded here for a SERIALIZABLE transaction.
		d.rows.src.trackRead(ctx, rel)
		if err := d.frame.mayScan(rel); err != nil {
			return nil, err
		}
		if sources[i], err = d.frame.engineSource(ctx, d.version, rel, t.Bounds(i)); err != nil {
			return nil, err
		}
		if d.frame.workerEffort != nil {
			d.frame.workerEffort.Read += rowsIn(sources[i])
		}
		if d.rows.profile != nil {
			d.rows.profile.Offered(rel, rowsIn(sources[i]))
		}
	}
	rows, err := d.frame.o.Engine.Query(ctx, t, sources)
	if (exec.OutOfMemory(err) || errs.Is(err, errs.Unavailable)) && ctx.Err() == nil {
		// The row executor takes over. That is safe because no row has been returned yet, and it can spill nearly any operator to disk.
		err = &duck.Unsupported{Reason: err.Error()}
	}
	if err != nil {
		return nil, asDeclined(dataErrorAsUnsupported(err))
	}
	if leaf, isWhole := d.plan.(*exec.Delegated); isWhole && len(d.parts) == 1 && !leaf.MayDeclineLate {
		d.rows.direct = rows
	}
	return engineRows{rows, t.FailsLate}, nil
}

// dataErrorAsUnsupported turns a data exception of DuckDB (SQLSTATE class 22) into a duck.Unsupported, so that the row executor runs the
// plan and decides whether the error is real. DuckDB may have failed on a deleted row, or on a row that the row executor's order of
// evaluation never reaches.
func dataErrorAsUnsupported(err error) error {
	if e, ok := errors.AsType[*errs.Error](err); ok && strings.HasPrefix(string(e.State), "22") {
		return &duck.Unsupported{Reason: e.Message}
	}
	return err
}

// asDeclined converts a duck.Unsupported into an error that wraps exec.ErrDeclined, which makes the row executor run the sub-plan in place
// of DuckDB. It returns other errors unchanged.
func asDeclined(err error) error {
	var unsupported *duck.Unsupported
	if !errors.As(err, &unsupported) {
		return err
	}
	e := errs.SQL(codes.FeatureNotSupported, "%s", unsupported.Error())
	e.Err = exec.ErrDeclined
	return e
}

// engineRows is the result of a sub-plan that DuckDB runs. It converts DuckDB's errors so that the row executor can take over.
type engineRows struct {
	*duck.Rows
	// buffersResult says that the row executor buffers the whole result before it uses any row, so it can still take over after a data
	// error.
	buffersResult bool
}

func (r engineRows) Next() ([]row.Row, error) {
	rows, err := r.Rows.Next()
	if r.buffersResult {
		err = dataErrorAsUnsupported(err)
	}
	return rows, asDeclined(err)
}
