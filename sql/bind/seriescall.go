package bind

import (
	"regexp"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// series checks a call of a time-series function that has optional arguments or stands for other calls. It gives nil, nil for
// any other function.
func (c *calling) series() (expr.Expr, error) {
	var check func(c *calling, given map[string]expr.Expr) (expr.Expr, error)
	var required, optional string
	switch c.name {
	case "time_bucket":
		check, required, optional = (*calling).timeBucket, "bucket_width ts", "timezone origin offset"
	case "time_bucket_gapfill":
		check, required, optional = (*calling).gapFillBucket, "bucket_width ts", "timezone start finish"
	case "locf":
		check, required, optional = (*calling).locf, "value", "prev treat_null_as_missing"
	case "interpolate":
		check, required, optional = (*calling).interpolate, "value", "prev next"
	case "gap_fill":
		check, required, optional = (*calling).gapFill, "value method", "max_gap"
	case "moving_avg":
		check, required, optional = (*calling).movingAverage, "value n", "strict"
	case "delta":
		check, required = (*calling).delta, "value ts"
	case "candlestick":
		check, required, optional = (*calling).candlestick, "ts price", "volume"
	case "time_weight":
		check, required = (*calling).timeWeight, "method ts value"
	case "lttb":
		check, required = (*calling).lttb, "ts value resolution"
	default:
		return nil, nil
	}
	given, err := c.byName(strings.Fields(required), strings.Fields(optional))
	if err != nil {
		return nil, err
	}
	return check(c, given)
}

// byName checks the call's arguments and gives them under the names of their parameters.
func (c *calling) byName(required, optional []string) (map[string]expr.Expr, error) {
	given := map[string]expr.Expr{}
	all := slices.Concat(required, optional)
	rest := all
	for _, n := range c.fc.Args {
		e, err := c.a.expression(c.s, n, c.in)
		if err != nil {
			return nil, err
		}
		for len(rest) > 0 && passesOver(rest[0], e) {
			rest = rest[1:]
		}
		name := ""
		if named := n.GetNamedArgExpr(); named != nil {
			name, rest = named.Name, nil
		} else if len(rest) > 0 {
			name, rest = rest[0], rest[1:]
		}
		if given[name] != nil || !slices.Contains(all, name) {
			return nil, c.a.noSuchCall(c.s, c.name, c.fc, c.in)
		}
		given[name] = e
	}
	if c.fc.AggWithinGroup || slices.ContainsFunc(required, func(name string) bool { return given[name] == nil }) {
		return nil, c.a.noSuchCall(c.s, c.name, c.fc, c.in)
	}
	return given, nil
}

// passesOver reports whether a positional argument skips an optional parameter, because its type fits only a later one. The third argument
// of time_bucket may be a time zone, an origin or an offset. A literal without a type is judged by its text.
func passesOver(parameter string, e expr.Expr) bool {
	parsesAs := func(as row.OID) bool {
		k, ok := e.(*expr.Const)
		if !ok || !untyped(e) || k.Value.IsNull() {
			return false
		}
		_, _, err := parseLiteral(k.Value, row.T(as))
		return err == nil
	}
	switch parameter {
	case "timezone":
		if k, ok := e.(*expr.Const); ok && untyped(e) && !k.Value.IsNull() {
			_, err := expr.Zone(k.Value.Str())
			isZone := err == nil && !numberAndUnit.MatchString(k.Value.Str())
			return !isZone && (parsesAs(row.TimestampTZ) || parsesAs(row.Interval))
		}
		return untyped(e) || row.KindOf(e.Type().OID) != row.KindText
	case "origin":
		if e.Type().OID == row.Interval || isInteger(e) { // These are the types of an offset.
			return true
		}
		return parsesAs(row.Interval) && !parsesAs(row.TimestampTZ)
	}
	return false
}

// numberAndUnit matches a length such as '15 minutes', which is also a POSIX time zone without a name.
var numberAndUnit = regexp.MustCompile(`^\s*[-+@]?\s*[\d.:]+\s*\pL`)

func isInteger(e expr.Expr) bool { return row.KindOf(e.Type().OID) == row.KindInt }

// as resolves another function with the FILTER and OVER of this call. Arguments that are nil are left out.
func (c *calling) as(name string, args ...expr.Expr) (expr.Expr, error) {
	other := *c
	other.name, other.args = name, slices.DeleteFunc(slices.Clone(args), func(e expr.Expr) bool { return e == nil })
	other.locs = slices.Repeat([]int32{c.fc.Location}, len(other.args))
	return other.checked()
}

// typed gives a type to those of the named arguments that have none.
func (c *calling) typed(given map[string]expr.Expr, to row.OID, names ...string) (err error) {
	for _, name := range names {
		if e := given[name]; e != nil && untyped(e) && err == nil {
			given[name], err = c.a.coerce(e, row.T(to), expr.Implicit, c.fc.Location, "")
		}
	}
	return err
}

// bucketTypes gives types to the untyped arguments of time_bucket and time_bucket_gapfill.
func (c *calling) bucketTypes(given map[string]expr.Expr) error {
	// point is the type of a time, and length is the type of a distance between two times.
	point, length := given["ts"].Type().OID, row.Interval
	switch {
	case isInteger(given["ts"]):
		length = point
	case isInteger(given["bucket_width"]) && point == row.Unknown:
		point, length = row.Int8, row.Int8
	case point == row.Unknown && given["origin"] != nil && given["origin"].Type().OID == row.Timestamp:
		point = row.Timestamp
	case point == row.Unknown || given["timezone"] != nil:
		point = row.TimestampTZ
	}
	if err := c.typed(given, point, "ts", "origin", "start", "finish"); err != nil {
		return err
	}
	if err := c.typed(given, length, "bucket_width", "offset"); err != nil {
		return err
	}
	return c.typed(given, row.Text, "timezone")
}

func (c *calling) timeBucket(given map[string]expr.Expr) (expr.Expr, error) {
	// time_bucket(width, date, origin) gives timestamptz, which stored views rely on. With a named origin it gives a date.
	origin := given["origin"]
	hasPositionalOrigin := origin != nil && len(c.fc.Args) == 3 && c.fc.Args[2].GetNamedArgExpr() == nil
	if hasPositionalOrigin && given["ts"].Type().OID == row.Date && origin.Type().OID != row.Timestamp {
		given["ts"] = &expr.Cast{Arg: given["ts"], To: row.T(row.TimestampTZ)}
	}
	if err := c.bucketTypes(given); err != nil {
		return nil, err
	}
	e, err := c.as(c.name, given["bucket_width"], given["ts"], given["timezone"], given["origin"], given["offset"])
	if err != nil {
		return nil, err
	}
	args := e.(*expr.Call).Args
	return e, c.checkBuckets(args[0], args[2:]...)
}

// checkBuckets refuses constant arguments on which every row would fail, so that no view can be created with them.
func (c *calling) checkBuckets(width expr.Expr, options ...expr.Expr) error {
	w := expr.FoldedValue(width)
	if w.IsNull() {
		return nil
	}
	values := make([]row.Value, len(options))
	for i, o := range options {
		values[i] = expr.FoldedValue(o)
	}
	if _, err := expr.NewBuckets(row.Int8, w, values...); err != nil {
		return c.a.at(c.fc.Location, err)
	}
	return nil
}

// sameForAllRows reports whether e has one value in one run of its query.
func sameForAllRows(e expr.Expr) bool {
	fixed := !plan.Volatile(e) && !hasAggregate(e) && !expr.HasSet(e) && !hasWindowCall(e)
	plan.EachColumn(e, func(*expr.Column) { fixed = false })
	return fixed
}

func hasWindowCall(e expr.Expr) bool {
	_, found := e.(*windowRef)
	return found || slices.ContainsFunc(expr.Children(e), hasWindowCall)
}

// fixed refuses named arguments that differ from row to row.
func (c *calling) fixed(given map[string]expr.Expr, names ...string) error {
	for _, name := range names {
		if e := given[name]; e != nil && !sameForAllRows(e) {
			return c.errorf(codes.FeatureNotSupported, "argument %s of %s must be the same for all rows", name, c.name)
		}
	}
	return nil
}
