package live

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

const (
	// pieceBytes is how much of an input a new circuit reads at a time.
	pieceBytes = 512 << 10
	// maxDifference bounds the bytes of one input's changes in one step. After a larger change the circuit is built again, which reads the
	// inputs in pieces.
	maxDifference = 8 << 20
	// longestStep bounds one step or run of a query, for which the query's other subscribers wait.
	longestStep = 30 * time.Second
)

var (
	errSlow = errs.SQL(codes.QueryCanceled, "the live query took more than %v to follow one change", longestStep).
		WithHint("Create a materialized view of it, and subscribe to that.")
	errLarge = errors.New("too many changes for one step")
)

type deltas = map[delta.RelationID]delta.Delta

func release(all deltas) {
	for _, d := range all {
		d.Release()
	}
}

// collector gathers weighted rows of a relation into a delta.
type collector struct {
	rel     *catalog.Relation
	builder *row.Builder
	weights []int64
	bytes   int64
}

func (c *collector) add(r row.Row, weight int64) {
	if c.builder == nil {
		c.builder = row.NewBuilder(nil, c.rel.RowSchema())
	}
	c.builder.AppendRow(r)
	c.weights, c.bytes = append(c.weights, weight), c.bytes+r.Bytes()
}

// take returns the rows since the last call. The caller releases them.
func (c *collector) take() delta.Delta {
	d := delta.Delta{Relation: c.rel.ID}
	if c.builder != nil {
		d.Rows = c.builder.NewRecord()
		if slices.Contains(c.weights, -1) {
			d.Weights = c.weights
		}
		c.builder.Release()
	}
	*c = collector{rel: c.rel}
	return d
}

// readDifferences returns the deltas that the query's circuit needs to get from one version to another, and reports whether any relation
// differs.
func (g *group) readDifferences(ctx context.Context, from, to *version.Version) (all deltas, differs bool, err error) {
	if from == to {
		return nil, false, nil
	}
	all = deltas{}
	for _, rel := range g.plan.Relations {
		c := collector{rel: rel}
		var keys *keySet
		if g.circuit != nil {
			keys = g.circuit.keySets[rel.ID]
		}
		err := g.stored(rel).Difference(ctx, from, to, func(r row.Row, weight int64) error {
			differs = true
			if keys != nil && !keys.admits(r) {
				return nil
			}
			c.add(r, weight)
			if c.bytes > maxDifference {
				return errLarge
			}
			return g.permit.Cover(ctx, c.bytes)
		})
		if d := c.take(); d.Len() > 0 {
			all[rel.ID] = d
		}
		if err != nil {
			return all, true, err
		}
	}
	return all, differs, nil
}

// circuit computes a live query incrementally, for all values of its parameters (arguments) that have subscribers. A result is the rows for
// one set of arguments. Its program joins the query with a relation that has one row for each result: the result's id and its arguments.
// Inserting such a row starts a result, and the last column of each output row is the id. After an error the circuit must be discarded.
type circuit struct {
	group   *group
	program *ivm.Program
	account limit.Account
	results map[int64]*result
	keySets map[delta.RelationID]*keySet
	faults  int64 // the rows that fail at present
	// store has the evicted state, and is nil while there is none.
	store       *spill.Map
	storeMemory limit.Bytes
}

// buildCircuit returns a circuit that has read a version, and has no arguments yet.
func buildCircuit(ctx context.Context, g *group, v *version.Version) (*circuit, error) {
	c := &circuit{group: g, account: limit.Account{Pool: g.hub.o.Memory}, results: map[int64]*result{}, keySets: newKeySets(g)}
	err := c.metered(ctx, nil, func(ctx context.Context) (err error) {
		if c.program, err = ivm.Compile(ctx, g.joined, ivm.Options{Settings: g.plan.Settings, Semantics: catalog.StreamSemantics}); err != nil {
			return err
		}
		if err := c.useDisk(); err != nil {
			return err
		}
		c.program.At(ivm.Moment{Now: time.Now()}, catalog.Timing{})
		return c.program.Fill(ctx, v.At, func(id delta.RelationID, columns []int, yield func(processors.Batch) error) error {
			return c.read(ctx, v, id, columns, yield)
		}, func(processors.Batch) error { return nil })
	})
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// read yields some columns of all rows of an input, in pieces.
func (c *circuit) read(ctx context.Context, v *version.Version, id delta.RelationID, columns []int, yield func(processors.Batch) error) error {
	i := slices.IndexFunc(c.group.plan.Relations, func(r *catalog.Relation) bool { return r.ID == id })
	if i < 0 || c.keySets[id] != nil {
		return nil // This input is the arguments, or a keyed stream whose events readKeys supplies later.
	}
	piece := collector{rel: c.group.plan.Relations[i]}
	flush := func() error {
		d := piece.take()
		if d.Len() == 0 {
			return nil
		}
		defer d.Release()
		b := op.Columns(processors.Batch{Rows: d.Rows}, columns)
		defer b.Release()
		if err := yield(b); err != nil {
			return err
		}
		return c.fit(nil)
	}
	if err := c.group.stored(piece.rel).Rows(ctx, v, func(r row.Row, weight int64) error {
		piece.add(r, weight)
		if piece.bytes < pieceBytes {
			return nil
		}
		return flush()
	}); err != nil {
		return err
	}
	return flush()
}

// metered runs work on the program, and counts its memory and the rows on which it fails. Any growth of the state is charged to the
// database roles that subscribe to the results in causes.
func (c *circuit) metered(ctx context.Context, causes []*result, work func(context.Context) error) error {
	defer c.account.SetWork(0)
	ctx = processors.WithFaults(processors.WithAccount(ctx, &c.account), func(f processors.Fault) error {
		c.faults += f.Weight
		return nil
	})
	if err := errs.Guard(func() error { return work(ctx) }); err != nil {
		if err := context.Cause(ctx); err != nil {
			return err
		}
		return explainDiskError(err)
	}
	return explainDiskError(c.fit(causes))
}

// step runs the program, and adds its output to the results that the circuit has.
func (c *circuit) step(ctx context.Context, inputs deltas, to log.Position, causes []*result) error {
	ctx, cancel := context.WithTimeoutCause(ctx, longestStep, errSlow)
	defer cancel()
	return c.metered(ctx, causes, func(ctx context.Context) error {
		out, err := c.program.Circuit.Step(ctx, inputs, to)
		defer out.Release()
		values := make(row.Row, len(c.program.Output))
		for i := 0; i < out.Len() && err == nil && c.faults == 0; i++ {
			for k, column := range c.program.Output {
				values[k] = row.FromArrow(out.Rows.Column(k), i, column.Type)
			}
			if r := c.results[values[len(values)-1].Int()]; r != nil {
				e := c.group.renderer.render(values)
				r.add(e, out.Weight(i))
				c.group.touched[r], err = true, c.account.Take(e.bytes())
			}
		}
		return err
	})
}

// advance steps the circuit with the changes of its relations, and moves its clock. If it then has faults, its results are out of date.
func (c *circuit) advance(ctx context.Context, inputs deltas, to log.Position) error {
	c.program.At(ivm.Moment{Now: time.Now()}, catalog.Timing{})
	return c.step(ctx, inputs, to, nil)
}

// stepArguments inserts the arguments of the results into the circuit if weight is 1, or retracts them if it is -1.
func (c *circuit) stepArguments(ctx context.Context, results []*result, weight int64) error {
	if len(results) == 0 {
		return nil
	}
	arguments := collector{rel: c.group.plan.Arguments()}
	for _, r := range results {
		arguments.add(append(row.Row{row.NewInt(r.id)}, r.query.Arguments...), weight)
	}
	d := arguments.take()
	defer d.Release()
	return c.step(ctx, deltas{d.Relation: d}, c.program.Circuit.Position(), results)
}

// add computes new results in the circuit, which keeps them up to date from then on. If that causes a fault, it adds none of them.
func (c *circuit) add(ctx context.Context, v *version.Version, results []*result) (added bool, err error) {
	for _, r := range results {
		c.results[r.id], c.group.touched[r] = r, true
		r.restart()
	}
	if err = c.readKeys(ctx, v, results); err == nil {
		err = c.stepArguments(ctx, results, 1)
	}
	if err == nil && c.faults == 0 {
		return true, nil
	}
	for _, r := range results {
		r.computed = false
	}
	if err != nil {
		return false, err
	}
	return false, c.remove(ctx, results)
}

// remove retracts the arguments of those results that the circuit has. Their rows stay as they are.
func (c *circuit) remove(ctx context.Context, results []*result) error {
	results = slices.DeleteFunc(slices.Clone(results), func(r *result) bool { return c.results[r.id] == nil })
	for _, r := range results {
		delete(c.results, r.id)
		for _, s := range c.keySets {
			s.release(r)
		}
	}
	return c.stepArguments(ctx, results, -1)
}
