package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"

	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// StateOptions are those of State.
type StateOptions struct {
	// Keys are the sizes of the state, rising; none: 1, 5 and 20 million.
	Keys []int
	// Ticks is how many ticks of events are timed at each size; 0: 41.
	Ticks    int
	Progress Progress
}

// maxStateKeys take about 10 GiB.
const maxStateKeys = 50_000_000

// Validate gives every fault at once.
func (o StateOptions) Validate() error {
	var faults []error
	if !slices.IsSorted(o.Keys) || slices.ContainsFunc(o.Keys, func(n int) bool { return n < 1 || n > maxStateKeys }) {
		faults = append(faults, errs.New(errs.Invalid, "--keys is %v: give rising numbers from 1 to %d", o.Keys, maxStateKeys))
	}
	if o.Ticks < 0 {
		faults = append(faults, errs.New(errs.Invalid, "--ticks is %d", o.Ticks))
	}
	return errors.Join(faults...)
}

const stateSchema = `create table events (k bigint, v int) with (append_only); create table keys (k bigint primary key, v int)`

// stateViews are filled with a row (k, 0) for each key in the table filled. Over each view the sum of k * v is that over the events.
var stateViews = []struct {
	name, sql string
	filled    int
}{
	{"aggregate", "select k, sum(v) as v, count(*) from events group by k", 0},
	{"join", "select k, (events.v + keys.v)::bigint as v from events join keys using (k)", 1},
}

// State measures how the cost of an event grows with the keys that a circuit holds, in the engine alone. Events choose their
// keys uniformly, which is the worst case for caches. A ratio is the cost to that at the first size; the result has the largest.
func State(ctx context.Context, o StateOptions) (*Result, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o.Ticks = cmp.Or(o.Ticks, 41)
	if len(o.Keys) == 0 {
		o.Keys = []int{1e6, 5e6, 20e6}
	}
	e, err := newEngine(stateSchema)
	if err != nil {
		return nil, err
	}
	result := &Result{Bench: "state"}
	for _, view := range stateViews {
		var first float64
		for _, keys := range o.Keys {
			c := Case{Name: fmt.Sprintf("%s, %d keys", view.name, keys)}
			if o.Progress != nil {
				o.Progress(c.Name, 0, 0)
			}
			r := &stateRun{}
			if r.view, err = e.view(view.sql); err != nil {
				return nil, err
			}
			if c.Figures, err = r.measure(ctx, e.tables[view.filled], e.tables[0], keys, o.Ticks); err != nil {
				return nil, err
			}
			result.checkCase("each view's checksum equals that of its events", c.Name, digest{sum: r.got}.differs(digest{sum: r.want}))
			first = cmp.Or(first, c.EventsPerSecond)
			c.Ratio = round(first / c.EventsPerSecond)
			result.Cases = append(result.Cases, c)
			if c.Ratio > result.Ratio {
				result.Figures, result.Ratio = c.Figures, c.Ratio
			}
		}
	}
	return result, nil
}

// stateRun is one view at one size, with the sums of k * v that came out and went in.
type stateRun struct {
	view      engineView
	got, want int64
}

// measure fills the state and gives the figures of the median tick of events.
func (r *stateRun) measure(ctx context.Context, filled, events engineTable, keys, ticks int) (Figures, error) {
	for from := 0; from < keys; from += tickRows {
		if _, err := r.step(ctx, filled, min(tickRows, keys-from), func(i int) (k, v int) { return from + i, 0 }); err != nil {
			return Figures{}, err
		}
	}
	runtime.GC()
	rng := rand.New(rand.NewPCG(1, 1))
	var times []elapsed
	for range ticks {
		took, err := r.step(ctx, events, tickRows, func(int) (k, v int) { return rng.IntN(keys), 1 + rng.IntN(1000) })
		if err != nil {
			return Figures{}, err
		}
		times = append(times, took)
	}
	return medianElapsed(times).figures(tickRows), nil
}

func (r *stateRun) step(ctx context.Context, t engineTable, rows int, next func(i int) (k, v int)) (elapsed, error) {
	b := row.NewBuilder(nil, t.schema)
	b.Reserve(rows)
	for i := range rows {
		k, v := next(i)
		b.AppendRow(row.Row{row.NewInt(int64(k)), row.NewInt(int64(v))})
		r.want += int64(k * v)
	}
	return r.view.step(ctx, func(d delta.Delta) {
		values := d.Rows.Column(1).(*array.Int64)
		for i, k := range d.Rows.Column(0).(*array.Int64).Int64Values() {
			r.got += d.Weight(i) * k * values.Value(i)
		}
	}, tick{t.id: {Relation: t.id, Rows: b.NewRecord()}})
}
