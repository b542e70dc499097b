package bind

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
)

// aggregate makes the resolved call an aggregate of its query level.
func (c *calling) aggregate() (expr.Expr, error) {
	if err := c.a.aggregateAllowed(c.in, "aggregate functions", c.fc.Location); err != nil {
		return nil, err
	}
	if c.f.OrderedSet() {
		return nil, c.errorf(codes.WrongObjectType, "WITHIN GROUP is required for ordered-set aggregate %s", c.name)
	}
	call := &plan.AggregateCall{Func: c.f, Args: c.args, Distinct: c.fc.AggDistinct, Star: c.fc.AggStar, Typ: c.result}
	if !call.Star && len(call.Args) == 0 {
		return nil, c.errorf(codes.WrongObjectType, "%s(*) must be used to call a parameterless aggregate function", c.name)
	}
	var err error
	if call.OrderBy, _, err = c.order(); err != nil {
		return nil, err
	}
	return c.finish(call)
}

// withinGroup is an ordered-set aggregate: its direct arguments, then what it is ordered by.
func (c *calling) withinGroup() (expr.Expr, error) {
	order, values, err := c.order()
	if err != nil {
		return nil, err
	}
	direct := len(c.args)
	for i, e := range values {
		c.args = append(c.args, e)
		c.locs = append(c.locs, parse.Location(c.fc.AggOrder[i].GetSortBy().GetNode()))
	}
	switch c.name {
	case "approx_percentile":
		if direct == 1 && len(order) == 1 && !order[0].Desc && c.fc.Over == nil {
			return c.percentileWithinGroup()
		}
	case "rank", "dense_rank", "percent_rank", "cume_dist":
		return nil, c.errorf(codes.FeatureNotSupported, "hypothetical-set aggregate %s is not supported", c.name)
	}
	if err := c.resolve(); err != nil {
		return nil, err
	}
	switch {
	case c.f == nil || c.f.Kind != expr.AggregateFunc:
		return nil, c.errorf(codes.WrongObjectType, "WITHIN GROUP specified, but %s is not an aggregate function", c.name)
	case !c.f.OrderedSet():
		return nil, c.errorf(codes.WrongObjectType, "%s is not an ordered-set aggregate, so it cannot have WITHIN GROUP", c.name)
	case c.fc.Over != nil:
		return nil, c.errorf(codes.FeatureNotSupported, "OVER is not supported for ordered-set aggregate %s", c.name)
	}
	if err := c.a.aggregateAllowed(c.in, "aggregate functions", c.fc.Location); err != nil {
		return nil, err
	}
	for i := range order {
		// A key that no collation has wrapped becomes the argument as resolve has coerced it.
		if order[i].Expr == values[i] {
			order[i].Expr = c.args[direct+i]
		}
	}
	return c.finish(&plan.AggregateCall{Func: c.f, Direct: c.args[:direct:direct], Args: c.args[direct:], OrderBy: order, Typ: c.result})
}

// order checks ORDER BY inside the call's brackets. values are the keys without their collations.
func (c *calling) order() (keys []plan.SortKey, values []expr.Expr, err error) {
	for _, n := range c.fc.AggOrder {
		by := n.GetSortBy()
		e, err := c.a.expression(c.s, by.GetNode(), c.in)
		if err != nil {
			return nil, nil, err
		}
		e = c.a.settle(e)
		k, err := c.a.sortKey(by, e)
		if err != nil {
			return nil, nil, err
		}
		keys, values = append(keys, k), append(values, e)
	}
	return keys, values, nil
}

func (c *calling) finish(call *plan.AggregateCall) (expr.Expr, error) {
	if err := c.notNested(call); err != nil {
		return nil, err
	}
	if call.Distinct {
		if err := c.checkDistinct(call); err != nil {
			return nil, err
		}
	}
	var err error
	if call.Filter, err = c.filter(); err != nil {
		return nil, err
	}
	if err := c.checkTiered(call); err != nil {
		return nil, err
	}
	ref := &aggregateRef{call: call, pos: c.a.pos(c.fc.Location), level: levelOf(call)}
	// The columns of the call must be relative to the query level that computes it.
	for range ref.level {
		mapCall(call, plan.Lower)
	}
	return ref, nil
}

// levelOf returns how many query levels further out an aggregate is computed. It belongs to the innermost query whose columns it reads, or
// to the query in which it is written if it reads none.
func levelOf(call *plan.AggregateCall) int {
	level := -1
	mapCall(call, func(root expr.Expr) expr.Expr {
		plan.WalkExpr(root, 0, func(e expr.Expr, depth int) {
			if c, ok := e.(*expr.Column); ok && c.Depth >= depth && (level < 0 || c.Depth-depth < level) {
				level = c.Depth - depth
			}
		})
		return root
	})
	return max(level, 0)
}

// mapCall puts f's results in the place of a call's expressions.
func mapCall(call *plan.AggregateCall, f func(expr.Expr) expr.Expr) {
	list := func(in []expr.Expr) []expr.Expr {
		out := make([]expr.Expr, len(in))
		for i, e := range in {
			out[i] = f(e)
		}
		return out
	}
	call.Direct, call.Args = list(call.Direct), list(call.Args)
	call.OrderBy = slices.Clone(call.OrderBy)
	for i := range call.OrderBy {
		call.OrderBy[i].Expr = f(call.OrderBy[i].Expr)
	}
	if call.Filter != nil {
		call.Filter = f(call.Filter)
	}
}

func (c *calling) filter() (expr.Expr, error) {
	if c.fc.AggFilter == nil {
		return nil, nil
	}
	return c.a.condition(c.s, c.fc.AggFilter, inFilter, "argument of FILTER")
}

// checkDistinct checks an aggregate with DISTINCT: its arguments need an equality operator, and its ORDER BY may name only them.
func (c *calling) checkDistinct(call *plan.AggregateCall) error {
	for i, e := range call.Args {
		if _, _, err := expr.Equality(e.Type(), e.Type()); err != nil {
			return c.a.at(c.locs[i], errs.SQL(codes.UndefinedFunction, "could not identify an equality operator for type %s", expr.BaseName(e.Type())))
		}
	}
	for i, k := range call.OrderBy {
		// A collation wraps the key in expr.OrderKey, and may cast it for that.
		value := expr.OrderedValue(k.Expr)
		if cast, ok := value.(*expr.Cast); ok && value != k.Expr && !containsExpr(call.Args, value) {
			value = cast.Arg
		}
		if !containsExpr(call.Args, k.Expr) && !containsExpr(call.Args, value) {
			return c.a.at(parse.Location(c.fc.AggOrder[i].GetSortBy().GetNode()),
				errs.SQL(codes.InvalidColumnReference, "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list"))
		}
	}
	return c.orderDistinct(call)
}

// containsExpr reports whether a list has e, or an implicit cast of e.
func containsExpr(list []expr.Expr, e expr.Expr) bool {
	for _, x := range list {
		if expr.Equal(x, e) {
			return true
		}
		if cast, ok := x.(*expr.Cast); ok && cast.Context == expr.Implicit && expr.Equal(cast.Arg, e) {
			return true
		}
	}
	return false
}

// notNested refuses aggregates, windows and sets in an aggregate's arguments.
func (c *calling) notNested(call *plan.AggregateCall) error {
	list := append(append(append([]expr.Expr{}, call.Direct...), call.Args...), plan.SortExprs(call.OrderBy)...)
	for _, root := range list {
		var err error
		expr.Walk(root, func(e expr.Expr) bool {
			switch x := e.(type) {
			case *aggregateRef:
				err = errs.SQL(codes.Grouping, "aggregate function calls cannot be nested").At(x.pos)
			case *groupingRef:
				err = errs.SQL(codes.Grouping, "aggregate function calls cannot be nested").At(x.pos)
			case *windowRef:
				err = errs.SQL(codes.Grouping, "aggregate function calls cannot contain window function calls").At(x.pos)
			case *expr.Call:
				if x.Func.Kind == expr.SetFunc {
					err = errs.SQL(codes.FeatureNotSupported, "aggregate function calls cannot contain set-returning function calls").At(x.Pos).
						WithHint("You might be able to move the set-returning function into a LATERAL FROM item.")
				}
			}
			return err == nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// window makes the resolved call a window function over its window.
func (c *calling) window() (expr.Expr, error) {
	fc := c.fc
	switch {
	case c.f.Kind == expr.WindowFunc && fc.Over == nil:
		return nil, c.errorf(codes.WrongObjectType, "window function %s requires an OVER clause", c.name)
	case c.f.Kind != expr.WindowFunc && c.f.Kind != expr.AggregateFunc:
		return nil, c.errorf(codes.WrongObjectType, "OVER specified, but %s is not a window function nor an aggregate function", c.name)
	case fc.AggDistinct:
		return nil, c.errorf(codes.FeatureNotSupported, "DISTINCT is not implemented for window functions")
	case len(fc.AggOrder) > 0:
		return nil, c.errorf(codes.FeatureNotSupported, "aggregate ORDER BY is not implemented for window functions")
	case c.f.Kind == expr.WindowFunc && fc.AggFilter != nil:
		return nil, c.errorf(codes.FeatureNotSupported, "FILTER is not implemented for non-aggregate window functions")
	case c.f.OrderedSet():
		return nil, c.errorf(codes.WrongObjectType, "WITHIN GROUP is required for ordered-set aggregate %s", c.name)
	case c.f.Kind == expr.AggregateFunc && !fc.AggStar && len(c.args) == 0:
		return nil, c.errorf(codes.WrongObjectType, "%s(*) must be used to call a parameterless aggregate function", c.name)
	}
	if err := c.a.windowAllowed(c.in, fc.Location); err != nil {
		return nil, err
	}
	call := &plan.WindowCall{Func: c.f, Args: c.args, Star: fc.AggStar, Typ: c.result}
	for _, root := range c.args {
		if err := c.noWindowIn(root); err != nil {
			return nil, err
		}
	}
	var err error
	if call.Filter, err = c.filter(); err != nil {
		return nil, err
	}
	if call.PartitionBy, call.OrderBy, call.Frame, err = c.a.window(c.s, fc.Over); err != nil {
		return nil, err
	}
	return &windowRef{call: call, pos: c.a.pos(fc.Location)}, nil
}

func (c *calling) noWindowIn(root expr.Expr) error {
	var err error
	expr.Walk(root, func(e expr.Expr) bool {
		switch x := e.(type) {
		case *windowRef:
			err = errs.SQL(codes.Windowing, "window function calls cannot be nested").At(x.pos)
		case *expr.Call:
			if x.Func.Kind == expr.SetFunc {
				err = errs.SQL(codes.FeatureNotSupported, "window function calls cannot contain set-returning function calls").At(x.Pos).
					WithHint("You might be able to move the set-returning function into a LATERAL FROM item.")
			}
		}
		return err == nil
	})
	return err
}
