package ivm

import (
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
)

// merger applies changes to a stored row of an aggregate view, after a part of that group's input has expired and the circuit's state was
// lost. The circuit aggregates only the remaining input. When its result changes, merger applies the difference to the stored row. The
// parameters old and now are the circuit's result before and after the change, and are all NULL if the group has no remaining input.
type merger struct {
	// rules has a rule for each column of the view that is an aggregate. derived has a function for each other column that is not a key,
	// which computes the column from the keys and the merged aggregates.
	rules   map[int]mergeRule
	derived map[int]func(*expr.Ctx, row.Row) (row.Value, error)
	// rounded are the columns that show a rounded sum. Their merged value may differ from the rounded sum of all rows in its last digit.
	rounded map[int]bool
	ctx     *expr.Ctx
}

// mergeRule computes the new value of one column of a stored row, in which that column is not NULL. old and now are the aggregates over the
// group's unexpired input before and after a change.
type mergeRule func(m *merger, stored, old, now row.Row) (row.Value, error)

// newMerger returns nil if a column cannot be merged, such as an average or a count of distinct values.
func newMerger(c *continuation, p *Program) *merger {
	if !c.isMergeable || c.columns == nil {
		return nil
	}
	m := &merger{rules: map[int]mergeRule{}, rounded: map[int]bool{}, derived: map[int]func(*expr.Ctx, row.Row) (row.Value, error){}, ctx: p.timed.settings.Ctx()}
	known := slices.Clone(c.keys)
	for i := range c.columns {
		if rule := c.ruleOf(i); rule != nil {
			m.rules[i], m.rounded[i] = rule, c.roundsSum(c.columns[i])
			known = append(known, i)
		}
	}
	// Each remaining column is rewritten as an expression over the view's key and aggregate columns, which known lists.
	for i, e := range c.columns {
		if slices.Contains(known, i) {
			continue
		}
		hidden := false // This is set if the column needs a value that the view does not store.
		e = rewrite(e, func(x expr.Expr) expr.Expr {
			if at := slices.IndexFunc(known, func(k int) bool { return expr.Equal(c.columns[k], x) }); at >= 0 {
				return &expr.Column{Index: known[at], Typ: x.Type()}
			}
			_, column := x.(*expr.Column)
			hidden = hidden || column
			return nil
		})
		f, err := expr.Compile(e)
		if hidden || err != nil {
			return nil
		}
		m.derived[i] = f
	}
	return m
}

// FreezesKeptGroups reports whether a group would stop changing if the view had to keep its stored row, because some of its input has expired.
// That is so if later events cannot be merged into the row, as with an average.
func (p *Program) FreezesKeptGroups() bool {
	c := p.continuation()
	return c.shape == groupedRows && newMerger(c, p) == nil
}

// KeepsGroups reports whether the rows that the view would keep are groups, which later input changes.
func (p *Program) KeepsGroups() bool { return p.continuation().shape == groupedRows }

// MergesExactly reports whether a group whose stored row the view has kept would take later events exactly.
func (p *Program) MergesExactly() bool {
	c := p.continuation()
	if c.shape != groupedRows {
		return false
	}
	m := newMerger(c, p)
	return m != nil && !slices.Contains(slices.Collect(maps.Values(m.rounded)), true)
}

// FreezesPresent reports whether current events would fall into a group that has stopped changing (see FreezesKeptGroups). The parameter
// expired is the time up to which the input has expired, and now is the current time. Both are in Unix microseconds.
func (p *Program) FreezesPresent(expired, now int64) bool {
	if !p.FreezesKeptGroups() {
		return false
	}
	line := p.continuation().timeline
	if line == nil {
		return true
	}
	if line.isDate() {
		const day = int64(24 * time.Hour / time.Microsecond)
		expired, now = expired/day, now/day
	}
	bucket, err := line.lastBucketFunc(p.timed.settings)
	return err != nil || row.Compare(bucket(expired), bucket(now)) >= 0
}

// plainCall returns the aggregate call whose value e is, or nil if e computes something else. e may cast the value to another numeric type, or
// be coalesce(sum(...), 0).
func (c *continuation) plainCall(e expr.Expr) *plan.AggregateCall {
	switch e := e.(type) {
	case *expr.Column:
		return c.call(e.Index)
	case *expr.Cast:
		if isNumber(e.To) && isNumber(e.Arg.Type()) {
			return c.plainCall(e.Arg)
		}
	case *expr.Coalesce:
		if call := c.plainCall(e.Args[0]); call != nil && len(e.Args) == 2 && constantText(e.Args[1]) == "0" && call.Func.Name == "sum" {
			return call
		}
	}
	return nil
}

// roundsSum reports whether e is a sum with a cast that removes decimal places. plainCall must return a call for e.
func (c *continuation) roundsSum(e expr.Expr) bool {
	call := c.plainCall(e)
	if call.Func.Name != "sum" {
		return false
	}
	rounds := false
	expr.Walk(e, func(part expr.Expr) bool {
		rounds = rounds || scaleOf(part.Type()) < scaleOf(call.Args[0].Type())
		return !rounds
	})
	return rounds
}

// scaleOf returns the number of decimal places that the values of a type can have, or math.MaxInt32 if it has no bound.
func scaleOf(t row.Type) int32 {
	if row.KindOf(t.OID) == row.KindInt {
		return 0
	}
	if _, scale, ok := t.PrecisionScale(); ok {
		return scale
	}
	return math.MaxInt32
}

// ruleOf returns the rule that merges a change into a column of a stored row, or nil if the column cannot be merged. first(value, time) can be
// merged only if the view also has min(time) as a column, and last(value, time) only if it has max(time).
func (c *continuation) ruleOf(column int) mergeRule {
	call, t := c.plainCall(c.columns[column]), c.columns[column].Type()
	if call == nil || call.Distinct || len(call.OrderBy) > 0 {
		return nil
	}
	switch name := call.Func.Name; name {
	case "count", "sum":
		return sumRule(column, t)
	case "min", "bool_and", "every":
		return extremeRule(column, -1, []int{column}, []row.Type{t})
	case "max", "bool_or":
		return extremeRule(column, 1, []int{column}, []row.Type{t})
	case "first", "last":
		sign, bound := -1, "min"
		if name == "last" {
			sign, bound = 1, "max"
		}
		at := slices.IndexFunc(c.columns, func(e expr.Expr) bool {
			time := c.plainCall(e)
			isExtremeTime := time != nil && time.Func.Name == bound && plan.Same(time.Args[0], call.Args[1])
			return isExtremeTime && identify(time.Filter) == identify(call.Filter)
		})
		if at >= 0 {
			return extremeRule(column, sign, []int{at, column}, []row.Type{c.columns[at].Type(), t})
		}
	case "percentile_agg", "exact_percentile_agg", "hyperloglog", "rollup":
		return histogramRule(column)
	}
	return nil
}

func sumRule(column int, t row.Type) mergeRule {
	if expr.Lookup("+", t.OID, t.OID) == nil || expr.Lookup("-", t.OID, t.OID) == nil {
		return nil
	}
	a, b := &expr.Column{Typ: t}, &expr.Column{Index: 1, Typ: t}
	plus, err1 := expr.Compile(expr.Apply("+", a, b))
	minus, err2 := expr.Compile(expr.Apply("-", a, b))
	if err1 != nil || err2 != nil {
		return nil
	}
	return func(m *merger, stored, old, now row.Row) (v row.Value, err error) {
		v = stored[column]
		if !old[column].IsNull() {
			v, err = minus(m.ctx, row.Row{v, old[column]})
		}
		if err == nil && !now[column].IsNull() {
			v, err = plus(m.ctx, row.Row{v, now[column]})
		}
		return v, err
	}
}

// extremeRule returns the rule for an aggregate such as max (sign 1) or min (sign -1). The rule compares the stored row with the new row in the
// columns that the parameter by lists, and takes the value of column from the more extreme row.
func extremeRule(column, sign int, by []int, types []row.Type) mergeRule {
	beats := func(a, b row.Row) bool {
		order := 0
		for i := 0; i < len(by) && order == 0 && !a[by[i]].IsNull() && !b[by[i]].IsNull(); i++ {
			order = row.CompareTyped(types[i], a[by[i]], b[by[i]])
		}
		return order*sign > 0
	}
	return func(_ *merger, stored, old, now row.Row) (row.Value, error) {
		if beats(now, stored) {
			return now[column], nil
		}
		// If the remaining input had the stored extreme and has now lost it, the next most extreme value may have been among the expired rows.
		mayHaveBeenExtreme := !old[column].IsNull() && !beats(stored, old)
		if mayHaveBeenExtreme && (now[column].IsNull() || beats(old, now)) {
			return stored[column], errRetracted
		}
		return stored[column], nil
	}
}

// errRetracted says that the input row with the stored minimum or maximum may have been deleted. The value that replaces it is not known.
var errRetracted = errors.New("the extreme was retracted")

// histogramRule returns the rule for a sketch, such as percentile_agg or hyperloglog, which consists of bins with counts. The rule adds to
// each stored bin the amount by which that bin has changed.
func histogramRule(column int) mergeRule {
	rollup := optimize.AggregateOf("rollup", nil, &expr.Column{Typ: row.T(row.Bytea)})
	states := rollup.Func.NewAccumulator(typesOf(rollup.Args), rollup.Typ).(expr.Mergeable)
	return func(_ *merger, stored, old, now row.Row) (row.Value, error) {
		counts := map[uint64]int64{}
		for _, r := range []struct {
			state row.Value
			sign  int64
		}{{old[column], -1}, {now[column], 1}, {stored[column], 1}} {
			if r.state.IsNull() {
				continue
			}
			err := states.Bins(r.state, func(bin uint64, count int64) {
				// A register of a HyperLogLog is never lowered, because expired rows may have had the same value.
				if r.sign > 0 || !expr.IsRegisterBin(bin) {
					counts[bin] += r.sign * count
				}
			})
			if err != nil {
				return row.Null, err
			}
		}
		return expr.StoreHistogram(func(yield func(uint64, int64) bool) {
			for _, bin := range slices.Sorted(maps.Keys(counts)) {
				if counts[bin] > 0 && !yield(bin, counts[bin]) {
					return
				}
			}
		}), nil
	}
}

// merge applies the difference between the rows old and now to the stored row, and returns the result. whole is false if a part of the change
// is left out or rounded. A stored NULL stays NULL, since the view may not have had that column when the row was stored. That is expected
// only of the columns in unfilled. If a new value cannot be computed, the stored row is returned unchanged.
func (m *merger) merge(stored, old, now row.Row, unfilled []int) (merged row.Row, whole bool) {
	merged, whole = slices.Clone(stored), true
	var err error
	for i, rule := range m.rules {
		whole = whole && !m.rounded[i]
		if stored[i].IsNull() {
			whole = whole && (now[i].IsNull() || slices.Contains(unfilled, i))
		} else if merged[i], err = rule(m, stored, old, now); errors.Is(err, errRetracted) {
			whole = false
		} else if err != nil {
			return stored, false
		}
	}
	for i, f := range m.derived {
		value, err := f(m.ctx, merged)
		switch {
		case stored[i].IsNull():
			whole = whole && (err == nil && value.IsNull() || slices.Contains(unfilled, i))
		case err != nil:
			return stored, false
		default:
			merged[i] = value
		}
	}
	return merged, whole
}
