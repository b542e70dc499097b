package publish

import (
	"context"
	"io"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/parametric"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/views/catalog"
)

// maxExpansion bounds the memory of the rows that a view produces from one row, because their records are written in one append.
const maxExpansion = 32 * limit.MiB

// rowQuery evaluates a published view and a row filter on one row of a stream. The row executor runs the view's plan over an exec.Source that has
// this one row, so the result is that of SELECT, and one row's results stay together and in order.
type rowQuery struct {
	source   *catalog.Relation
	settings expr.Settings
	// view is nil if the published relation is a stream with a row filter. filter is nil if it is a view without a row filter.
	view    *exec.Prepared
	filter  expr.Predicate
	visible []int
	input   row.Row
	rows    []row.Row
}

func newRowQuery(r *schemachange.Records) (q *rowQuery, err error) {
	q = &rowQuery{source: r.Source, settings: expr.Settings{}.ForView(r.Publication.Semantics), visible: visibleColumns(r.Source)}
	if r.Query != nil {
		if q.view, err = exec.Prepare(optimize.Optimize(r.Query)); err != nil {
			return nil, err
		}
	}
	if r.Filter != nil {
		q.filter, err = expr.CompilePredicate(r.Filter)
	}
	return q, err
}

// RowsOf returns a function that gives the published rows for a change of a member's stream, with the visible columns of r.Relation. They
// last until its next call.
func RowsOf(r *schemachange.Records) (func(context.Context, *feed.Change) ([]row.Row, error), error) {
	q, err := newRowQuery(r)
	if err != nil {
		return nil, err
	}
	input := make(row.Row, len(r.Source.Columns))
	return func(ctx context.Context, c *feed.Change) ([]row.Row, error) {
		copy(input, c.Stored)
		for n, v := range c.Row() {
			input[q.visible[n]] = v
		}
		return q.evaluate(ctx, input)
	}, nil
}

// EventQueryOf implements feed.Options.EventQuery.
func EventQueryOf(snap *catalog.Snapshot, view *catalog.Relation) *feed.EventQuery {
	settings, err := plan.SettingsOfView(view)
	definition := func(of *catalog.Relation) plan.Node {
		if of.Semantics != view.Semantics {
			return nil
		}
		return schemachange.PerEventQuery(of, snap, settings)
	}
	query := definition(view)
	if err != nil || query == nil {
		return nil
	}
	f, err := parametric.Follow(query, definition)
	if err != nil || f.Source.Events == nil {
		return nil
	}
	readsOthers := false
	plan.EachNode(f.Whole, func(n plan.Node) {
		scan, isScan := n.(*plan.Scan)
		readsOthers = readsOthers || isScan && scan.Relation.ID != f.Source.ID
	})
	q := &rowQuery{source: f.Source, settings: settings.ForView(view.Semantics)}
	if q.view, err = exec.Prepare(optimize.Optimize(f.Whole)); err != nil || readsOthers {
		return nil
	}
	return &feed.EventQuery{Stream: f.Source, Rows: q.evaluate}
}

// evaluate returns the published rows for a stored row of the source. They last until the next call.
func (q *rowQuery) evaluate(ctx context.Context, input row.Row) ([]row.Row, error) {
	q.input, q.rows = input, q.rows[:0]
	// The present time decides which offset a timetz gets in a named zone.
	env := q.settings.At(time.Now()).WithMaxValue(maxExpansion)
	var err error
	if q.view != nil {
		err = q.runView(ctx, env)
	} else {
		err = q.keep(env, input)
		if len(q.rows) > 0 {
			q.rows[0] = make(row.Row, len(q.visible))
			for n, i := range q.visible {
				q.rows[0][n] = input[i]
			}
		}
	}
	if err != nil && ctx.Err() == nil && !errs.Is(err, errs.Internal) {
		err = rowFault{err}
	}
	return q.rows, err
}

func (q *rowQuery) runView(ctx context.Context, env *expr.Ctx) error {
	result, err := q.view.Run(ctx, q, env, exec.Options{Memory: maxExpansion, Finite: true})
	if err != nil {
		return err
	}
	defer result.Close()
	for size := limit.Bytes(0); ; {
		batch, err := result.Next()
		if err == io.EOF {
			return nil
		}
		for i := 0; i < len(batch) && err == nil; i++ {
			size += limit.Bytes(batch[i].Bytes())
			err = q.keep(env, batch[i])
		}
		if err != nil {
			return err
		}
		if size > maxExpansion {
			return errs.SQL(codes.ProgramLimitExceeded, "the view makes more than %v of rows from one row", maxExpansion)
		}
	}
}

// keep adds a row to the result if it passes the filter.
func (q *rowQuery) keep(env *expr.Ctx, r row.Row) (err error) {
	passes := true
	if q.filter != nil {
		passes, err = q.filter(env, r)
	}
	if passes && err == nil {
		q.rows = append(q.rows, r)
	}
	return err
}

// Scan implements exec.Source. The other streams of a UNION ALL are read and published separately, and are empty here.
func (q *rowQuery) Scan(_ context.Context, request *exec.ScanRequest) (exec.Iterator, error) {
	if request.Relation.ID != q.source.ID || !request.Within(q.input) {
		return &oneRow{}, nil
	}
	return &oneRow{[]row.Row{q.input}}, nil
}

// Get implements exec.Source, for an append-only view with a key.
func (q *rowQuery) Get(_ context.Context, rel *catalog.Relation, key []row.Value, _ []int, _ plan.LockStrength) (row.Row, bool, error) {
	return q.input, rel.ID == q.source.ID && (&exec.ScanRequest{Relation: rel, Equal: key}).Within(q.input), nil
}

// oneRow is an exec.Iterator over at most one row.
type oneRow struct{ rows []row.Row }

func (it *oneRow) Next() (rows []row.Row, _ error) {
	rows, it.rows = it.rows, nil
	return rows, nil
}

func (*oneRow) Close() error { return nil }
