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

// delegation is one run of a plan that the analytical engine (DuckDB) answers in part or whole. The row executor always runs the plan, in
// which each delegated part is an exec.Delegated leaf. If the engine declines a part at run time, the row executor computes that part
// instead. Both executors read the same version.
type delegation struct {
	frame   *Frame
	route   *Route
	context duck.Context
	// plan is what the row executor runs; parts are the sub-plans that its exec.Delegated leaves stand for.
	plan  plan.Node
	parts []plan.Node
	// relations are those that the parts read.
	relations []*catalog.Relation
	// version and rows are set before the plan runs.
	rows    *Rows
	version *version.Version
}

func (s *Frame) newDelegation(r *Route, n plan.Node, args []row.Value) *delegation {
	ectx := s.statement.Expression(args, nil)
	return &delegation{frame: s, route: r, plan: duck.FoldTimes(n, ectx),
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

// mayDelegateParts reports whether a plan only reads, and scans a large relation. A plan that locks or changes rows must read the newest
// ones, which a version does not have.
func (s *Frame) mayDelegateParts(r *Route) bool {
	if s.o.Engine == nil || s.enclosing != nil || r.hasNestedQueries {
		return false
	}
	onlyReads := !r.locksRows && !plan.Modifies(r.node)
	return onlyReads && slices.ContainsFunc(r.paths, s.isLargeScan)
}

// isLargeScan reports whether the row executor may read much of a large relation here, and the engine could do that instead.
func (s *Reader) isLargeScan(path *physical.Path) bool {
	rel := path.Of.Relation
	readsMuch := path.Whole() || path.Cost > indexedAllowance*engineStartCost
	return readsMuch && s.inVersion(rel) && s.Estimate(rel) >= minEngineRows
}

// inVersion reports whether a version gives the engine all rows that this session sees of a relation.
func (s *Reader) inVersion(rel *catalog.Relation) bool {
	stored := rel.IsTableOrStream() || rel.Kind == catalog.MaterializedView
	if !stored || rel.Temporary() {
		return false
	}
	tx := s.session.Tx()
	return tx == nil || !tx.Changed(rel.ID)
}

// delegateParts replaces sub-plans by leaves that the engine runs. If infallibleOnly is set, the engine gets only sub-plans that it cannot decline at run
// time because of a value.
func (d *delegation) delegateParts(n plan.Node, infallibleOnly bool) plan.Node {
	cutter := duck.Cutter{Context: d.context}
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

// projectsScan reports whether a plan is only a projection over a scan, with an optional filter. If the analytical engine may fail partway
// through a result (FailsLate), all rows are buffered until the end. Such a plan is then left to the row executor, which streams its rows.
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

// newLeaf returns the plan node that runs a sub-plan (part) in the analytical engine. If the engine declines the part at run time, the row
// executor runs byRows instead.
func (d *delegation) newLeaf(part plan.Node, t *duck.Translated, byRows plan.Node) plan.Node {
	d.parts, d.relations = append(d.parts, part), append(d.relations, t.Relations...)
	return &exec.Delegated{Node: part, Executor: analyticalEngine, MayDeclineLate: t.FailsLate,
		Start: func(ctx context.Context) (exec.Rows, error) { return d.start(ctx, t) },
		Fallback: func() plan.Node {
			d.rows.engine = rowExecutor
			if t.Fallible { // A value may have caused the refusal, so the engine still gets the sub-plans that no value can fail.
				return d.delegateParts(byRows, true)
			}
			return byRows
		}}
}

// requestMirrors requests a mirror, which is a copy by column, of each large view that the engine will read. It runs before the statement acquires
// its version.
func (d *delegation) requestMirrors(ctx context.Context) error {
	for _, rel := range d.relations {
		if rel.Kind != catalog.MaterializedView || rel.AppendOnly || d.frame.Estimate(rel) < minEngineRows {
			continue
		}
		if d.frame.txVersion == nil && d.frame.outerVersion == nil { // Wait for the view first, or Mirror could give up during a long step.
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

// prepare compiles the plan, and gives src a version if it has none.
func (d *delegation) prepare(ctx context.Context, src *source, args []row.Value) (_ *exec.Prepared, err error) {
	if src.version == nil {
		if src.version, err = d.frame.acquire(ctx, d.route.readsViews, d.route.relations...); err != nil {
			return nil, err
		}
	}
	d.version = src.version.Value
	return exec.PrepareIn(ctx, d.plan, &plannerEnvironment{frame: d.frame, ctx: ctx, route: d.route, args: args})
}

func (d *delegation) start(ctx context.Context, t *duck.Translated) (_ exec.Rows, err error) {
	sources := make([]*duck.Source, len(t.Relations))
	for i, rel := range t.Relations {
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
		err = &duck.Unsupported{Reason: err.Error()} // No row has been returned yet, and the row executor can spill nearly anything.
	}
	if err != nil {
		return nil, asDeclined(dataErrorAsUnsupported(err))
	}
	return engineRows{rows, t.FailsLate}, nil
}

// dataErrorAsUnsupported turns a data error of the engine into a refusal, so that the row executor decides. The engine may have failed on a deleted row,
// or on a row that the row executor's order of evaluation never reaches.
func dataErrorAsUnsupported(err error) error {
	if e, ok := errors.AsType[*errs.Error](err); ok && strings.HasPrefix(string(e.State), "22") {
		return &duck.Unsupported{Reason: e.Message}
	}
	return err
}

// asDeclined turns the engine's refusal into the error at which the row executor takes over.
func asDeclined(err error) error {
	var unsupported *duck.Unsupported
	if !errors.As(err, &unsupported) {
		return err
	}
	e := errs.SQL(codes.FeatureNotSupported, "%s", unsupported.Error())
	e.Err = exec.ErrDeclined
	return e
}

// engineRows are the rows of one part.
type engineRows struct {
	*duck.Rows
	buffersResult bool // no row is passed on before the last has come
}

func (r engineRows) Next() ([]row.Row, error) {
	rows, err := r.Rows.Next()
	if r.buffersResult {
		err = dataErrorAsUnsupported(err)
	}
	return rows, asDeclined(err)
}
