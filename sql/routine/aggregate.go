package routine

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// Fold is an aggregate that a user created (PostgreSQL 38.12), with the types of one call.
type Fold struct {
	// Initial computes the first state. Step reads a row of the state and the arguments, and Final a row of the state.
	Initial, Step, Final expr.Evaluator
	// Strict says that the transition function is strict. Rows with a NULL are then skipped, and the first value replaces an initial NULL.
	Strict bool
}

// NewAccumulator returns the state of one group.
func (f *Fold) NewAccumulator() expr.Accumulator { return &accumulator{Fold: f} }

type accumulator struct {
	*Fold
	state   row.Value
	started bool
}

func (a *accumulator) current(ctx *expr.Ctx) (row.Value, error) {
	if a.started {
		return a.state, nil
	}
	return a.Initial(ctx, nil)
}

func (a *accumulator) Add(ctx *expr.Ctx, args []row.Value) error {
	if a.Strict && slices.ContainsFunc(args, row.Value.IsNull) {
		return nil
	}
	before, err := a.current(ctx)
	if err != nil {
		return err
	}
	if a.Strict && !a.started && before.IsNull() {
		a.state = args[0]
	} else {
		a.state, err = a.Step(ctx, append(row.Row{before}, args...))
	}
	a.started = true
	if err != nil {
		return err
	}
	return ctx.Fits(int64(len(a.state.List())) * row.ValueBytes)
}

func (a *accumulator) Result(ctx *expr.Ctx) (row.Value, error) {
	last, err := a.current(ctx)
	if err != nil {
		return row.Null, err
	}
	return a.Final(ctx, row.Row{last})
}

// Bytes implements expr.Sized.
func (a *accumulator) Bytes() int64 { return a.state.ContentBytes() }

func (a *accumulator) State() row.Row        { return row.Row{a.state, row.NewBool(a.started)} }
func (a *accumulator) Resume(stored row.Row) { a.state, a.started = stored[0], stored[1].Bool() }
