package bind

import (
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
)

// The gap-filling functions are checked as scalar calls with all their arguments, NULL standing for an absent one. When the
// query's groups are known, gapFilled replaces the calls by a GapFill.

// marker returns the scalar call that stands for a gap-filling function until gapFilled replaces it.
func (c *calling) marker(args ...expr.Expr) (expr.Expr, error) {
	if !c.in.allowsAggregates() && c.in != inGroupBy {
		return nil, c.errorf(codes.FeatureNotSupported, "%s is not allowed in %s", c.name, placeNames[c.in])
	}
	c.a.fillsGaps = true
	return c.as(c.name, args...)
}

func orNull(e expr.Expr, typ row.OID) expr.Expr {
	if e == nil {
		return &expr.Const{Typ: row.T(typ)}
	}
	return e
}

func unlessNull(e expr.Expr) expr.Expr {
	if k, ok := e.(*expr.Const); ok && k.Value.IsNull() {
		return nil
	}
	return e
}

func (c *calling) gapFillBucket(given map[string]expr.Expr) (expr.Expr, error) {
	if err := c.bucketTypes(given); err != nil {
		return nil, err
	}
	if err := c.fixed(given, "bucket_width", "timezone", "start", "finish"); err != nil {
		return nil, err
	}
	e, err := c.marker(given["bucket_width"], given["ts"], given["timezone"], orNull(given["start"], row.Unknown), orNull(given["finish"], row.Unknown))
	if err != nil {
		return nil, err
	}
	return e, c.checkBuckets(given["bucket_width"], given["timezone"])
}

func (c *calling) locf(given map[string]expr.Expr) (expr.Expr, error) {
	v := c.a.settle(given["value"])
	prev, err := c.a.coerce(orNull(given["prev"], row.Unknown), v.Type().WithoutMod(), expr.Assignment, c.fc.Location, "argument prev of locf")
	if err != nil {
		return nil, err
	}
	missing, ok := expr.Fold(orNull(given["treat_null_as_missing"], row.Bool)).(*expr.Const)
	if !ok {
		return nil, c.errorf(codes.FeatureNotSupported, "argument treat_null_as_missing of locf must be a literal")
	}
	return c.marker(v, prev, missing)
}

func (c *calling) interpolate(given map[string]expr.Expr) (expr.Expr, error) {
	return c.marker(given["value"], orNull(given["prev"], row.Record), orNull(given["next"], row.Record))
}

// gapFill leaves the name of a method untyped, and gives a constant the type of the value.
func (c *calling) gapFill(given map[string]expr.Expr) (expr.Expr, error) {
	if err := c.typed(given, row.Interval, "max_gap"); err != nil {
		return nil, err
	}
	if err := c.fixed(given, "method", "max_gap"); err != nil {
		return nil, err
	}
	v, method := c.a.settle(given["value"]), given["method"]
	if methodOf(method) == plan.FillConstant {
		var err error
		if method, err = c.a.coerce(method, v.Type().WithoutMod(), expr.Assignment, c.fc.Location, ""); err != nil {
			return nil, c.errorf(codes.InvalidParameterValue, "gap_fill takes 'linear', 'forward', 'backward', 'nearest' or a constant of type %s", expr.BaseName(v.Type()))
		}
	}
	return c.marker(v, method, orNull(given["max_gap"], row.Interval))
}

func methodOf(e expr.Expr) plan.FillMethod {
	if k, ok := e.(*expr.Const); ok && untyped(e) {
		switch m := plan.FillMethod(strings.ToLower(k.Value.Str())); m {
		case plan.FillLinear, plan.FillForward, plan.FillBackward, plan.FillNearest:
			return m
		}
	}
	return plan.FillConstant
}

// strayMarker is the error for a gap-filling function that no GapFill has taken.
func strayMarker(exprs ...expr.Expr) (err error) {
	for _, e := range exprs {
		mapOutsideSubqueries(e, func(e expr.Expr) (expr.Expr, bool) {
			if c := expr.CallOf(e, "time_bucket_gapfill", "gap_fill", "locf", "interpolate"); c != nil {
				placed := *expr.ErrNoGapFill
				err = placed.At(c.Pos)
			}
			return nil, false
		})
	}
	return err
}

// mapOutsideSubqueries is expr.RewriteDown that also enters window calls.
func mapOutsideSubqueries(e expr.Expr, f func(expr.Expr) (expr.Expr, bool)) expr.Expr {
	return expr.RewriteDown(e, func(e expr.Expr) (expr.Expr, bool) {
		if w, ok := e.(*windowRef); ok {
			return &windowRef{pos: w.pos, call: plan.MapWindow(w.call, func(x expr.Expr) expr.Expr { return mapOutsideSubqueries(x, f) })}, true
		}
		return f(e)
	})
}

// takeGapFill begins the query's GapFill when one of its groups is time_bucket_gapfill.
func (q *selection) takeGapFill(agg *plan.Aggregate) error {
	if !q.a.fillsGaps {
		return nil
	}
	if at := slices.IndexFunc(agg.Groups, func(e expr.Expr) bool { return expr.CallOf(e, "time_bucket_gapfill") != nil }); at >= 0 {
		q.gaps = &plan.GapFill{Output: plan.Output{Cols: slices.Clone(agg.Cols)}, Bucket: at}
		if err := takeBuckets(q.gaps, agg); err != nil {
			return err
		}
	}
	return strayMarker(plan.Exprs(agg)...)
}

// gapFilled puts the GapFill above the groups and their HAVING, and gives the expressions over it.
func (q *selection) gapFilled(n plan.Node, exprs []expr.Expr) (_ plan.Node, _ []expr.Expr, err error) {
	if !q.a.fillsGaps {
		return n, exprs, nil
	}
	g := q.gaps
	if g == nil {
		return n, exprs, strayMarker(slices.Concat(exprs, plan.Exprs(n))...)
	}
	g.Input = n
	out := make([]expr.Expr, len(exprs))
	for i, e := range exprs {
		out[i] = mapOutsideSubqueries(e, func(e expr.Expr) (expr.Expr, bool) {
			call := expr.CallOf(e, "gap_fill", "locf", "interpolate")
			if call == nil || err != nil {
				return nil, false
			}
			err = takeFill(g, call)
			return plan.ColumnAt(g, len(g.Cols)-1), true
		})
	}
	if err != nil {
		return g, out, err
	}
	return g, out, strayMarker(slices.Concat(out, plan.Exprs(g), plan.Exprs(n))...)
}

// takeBuckets reads the call of time_bucket_gapfill, and leaves time_bucket in its place.
func takeBuckets(g *plan.GapFill, agg *plan.Aggregate) error {
	call := agg.Groups[g.Bucket].(*expr.Call)
	for i, e := range agg.Groups {
		if agg.Sets != nil || i > g.Bucket && expr.CallOf(e, call.Func.Name) != nil {
			return errs.SQL(codes.FeatureNotSupported, "a query takes one time_bucket_gapfill, and no grouping sets with it").At(call.Pos)
		}
		if i != g.Bucket {
			g.Series = append(g.Series, i)
		}
	}
	// The arguments are those of time_bucket (the width, the time and perhaps a zone), and then start and finish.
	plain := len(call.Args) - 2
	agg.Groups = slices.Clone(agg.Groups)
	agg.Groups[g.Bucket] = &expr.Call{Func: expr.Lookup("time_bucket", call.Func.Args[:plain]...), Args: call.Args[:plain], Typ: call.Typ, Pos: call.Pos}
	g.Width = call.Args[0]
	if plain > 2 {
		g.Zone = call.Args[2]
	}
	for i, end := range []struct{ name, op string }{{"start", ">="}, {"finish", "<"}} {
		bounds := []plan.TimeBound{{Op: end.op, Value: call.Args[plain+i]}}
		if unlessNull(call.Args[plain+i]) == nil {
			bounds = timeBounds(agg.Input, call.Args[1], end.op[0])
		}
		if len(bounds) == 0 {
			return errs.SQL(codes.InvalidParameterValue, "time_bucket_gapfill could not infer %s from the WHERE clause", end.name).At(call.Pos).
				WithHint("Specify start and finish as arguments or in the WHERE clause.")
		}
		g.Bounds = append(g.Bounds, bounds...)
	}
	return nil
}

// timeBounds are the conditions of WHERE that compare a time with a fixed value from one side, '<' or '>'.
func timeBounds(from plan.Node, ts expr.Expr, side byte) (bounds []plan.TimeBound) {
	where, ok := from.(*plan.Filter)
	if !ok {
		return nil
	}
	line := row.T(row.Timestamp) // the type to which the bounds are cast
	if isInteger(ts) {
		line = row.T(row.Int8)
	} else if ts.Type().OID == row.TimestampTZ {
		line = row.T(row.TimestampTZ)
	}
	for _, cond := range expr.Conjuncts(where.Cond) {
		op, other := optimize.ComparedWith(cond, ts)
		if cast, ok := ts.(*expr.Cast); ok && other == nil && cast.Context == expr.Implicit {
			op, other = optimize.ComparedWith(cond, cast.Arg)
		}
		if other == nil || op[0] != side || !sameForAllRows(other) {
			continue
		}
		if other.Type().OID != line.OID {
			other = &expr.Cast{Arg: other, To: line, Context: expr.Explicit}
		}
		bounds = append(bounds, plan.TimeBound{Op: op, Value: other})
	}
	return bounds
}

// takeFill adds the column of a call of gap_fill, locf or interpolate.
func takeFill(g *plan.GapFill, call *expr.Call) error {
	f := plan.Fill{Value: call.Args[0]}
	second, third := unlessNull(call.Args[1]), unlessNull(call.Args[2])
	switch call.Func.Name {
	case "locf":
		f.Method, f.Prev, f.KeepNulls = plan.FillForward, second, !expr.FoldedValue(third).Bool()
	case "interpolate":
		f.Method, f.Prev, f.Next, f.KeepNulls = plan.FillLinear, second, third, true
	default:
		if f.Method, f.MaxGap = methodOf(second), third; f.Method == plan.FillConstant {
			f.Constant = second
		}
	}
	g.Fills, g.Cols = append(g.Fills, f), append(g.Cols, plan.Column{Name: call.Func.Name, Type: call.Typ})
	switch {
	case hasWindowCall(call) || expr.HasSet(call):
		return errs.SQL(codes.FeatureNotSupported, "%s cannot contain window functions or set-returning functions", call.Func.Name).At(call.Pos)
	case f.Method == plan.FillLinear && !expr.CanCast(call.Typ.OID, row.Float8, expr.Implicit):
		return errs.SQL(codes.DatatypeMismatch, "values of type %s cannot be interpolated", expr.BaseName(call.Typ)).At(call.Pos)
	case f.MaxGap != nil && row.KindOf(f.MaxGap.Type().OID) != row.KindOf(g.Width.Type().OID):
		return errs.SQL(codes.DatatypeMismatch, "max_gap must be of type %s, as the bucket width is", expr.BaseName(g.Width.Type())).At(call.Pos)
	}
	return nil
}
