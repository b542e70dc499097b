package bind

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
)

// checkTiered checks the constant arguments of approx_percentile and downsample. The method of downsample decides its type.
func (c *calling) checkTiered(call *plan.AggregateCall) error {
	switch call.Func.Name {
	case "approx_percentile":
		if plan.ReadsFrom(0, call.Args[1:]) {
			return c.a.at(c.locs[1], errs.SQL(codes.InvalidParameterValue, "the percentile must be the same for all rows").WithHint("Write approx_percentile(value, 0.95)."))
		}
		if v, ok := expr.KnownValue(call.Args[1]); ok {
			return c.a.at(c.locs[1], expr.CheckFraction(v.Float()))
		}
	case "downsample": // Its third argument is the method.
		if call.Distinct || len(call.OrderBy) > 0 {
			return c.errorf(codes.FeatureNotSupported, "downsample takes neither DISTINCT nor ORDER BY")
		}
		var err error
		call.Typ, err = optimize.DownsampleType(*call)
		return c.a.at(c.locs[2], err)
	}
	return nil
}

// percentileWithinGroup is approx_percentile(fraction) WITHIN GROUP (ORDER BY value), RisingWave's spelling of
// approx_percentile(value, fraction).
func (c *calling) percentileWithinGroup() (expr.Expr, error) {
	slices.Reverse(c.args)
	slices.Reverse(c.locs)
	for i, e := range c.args {
		var err error
		if c.args[i], err = c.a.coerce(e, row.T(row.Float8), expr.Implicit, c.locs[i], "argument of "+c.name); err != nil {
			return nil, err
		}
	}
	if err := c.a.aggregateAllowed(c.in, "aggregate functions", c.fc.Location); err != nil {
		return nil, err
	}
	call := optimize.AggregateOf(c.name, nil, c.args...)
	return c.finish(&call)
}
