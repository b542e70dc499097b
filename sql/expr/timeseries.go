package expr

import (
	"math"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// timeSeries holds the functions of docs/reference/timeseries-functions.md. The plain forms of time_bucket are in dateTime: a function's
// place gives its OID, and grants are stored by OID.
var timeSeries = timeSeriesDefs()

func timeSeriesDefs() []def {
	var defs []def
	// add defines each signature for each type, which T stands for.
	add := func(types string, traits traits, eval any, sigs ...string) {
		for _, t := range strings.Fields(types) {
			for _, sig := range sigs {
				defs = append(defs, def{strings.ReplaceAll(sig, "T", t), traits, eval})
			}
		}
	}
	const integers, times, stamps = "int2 int4 int8", "date timestamp timestamptz", "timestamp timestamptz"
	add(integers, 0, timeBucket, "time_bucket(T,T) T", "time_bucket(T,T,T) T")
	add("date", 0, timeBucket, "time_bucket(interval,T,T) T")
	add(times, 0, timeBucket, "time_bucket(interval,T,interval) T", "time_bucket(interval,T,T,interval) T")
	add("timestamptz", nullable, timeBucket, "time_bucket(interval,T,text) T", "time_bucket(interval,T,text,T) T",
		"time_bucket(interval,T,text,interval) T", "time_bucket(interval,T,text,T,interval) T")

	add(integers, nullable, planned, "time_bucket_gapfill(T,T,T,T) T")
	add(times, nullable, planned, "time_bucket_gapfill(interval,T,T,T) T")
	add("timestamptz", nullable, planned, "time_bucket_gapfill(interval,T,text,T,T) T")
	add("anyelement", nullable, planned, "locf(T,T,bool) T", "interpolate(T,record,record) T", "gap_fill(T,any,any) T")

	// The planner writes these in terms of avg, first, last, min, max and sum.
	add("float8 numeric interval", nullable, window{}, "moving_avg(T,int8,bool) T")
	add(stamps, nullable, plannedAggregate, "delta(anyelement,T) anyelement", "candlestick(T,anyelement) record", "candlestick(T,anyelement,any) record")

	add(stamps, nullable, aggregate(newRate), "rate(float8,T) float8")
	add(stamps, nullable, aggregate(newTimeWeight), "time_weight(text,T,float8) float8")
	add(stamps, nullable, aggregate(newLTTB), "lttb(T,float8,int4) jsonb")
	return defs
}

// ErrNoGapFill is the error of a gap-filling function that is used where no gaps are filled.
var ErrNoGapFill = errs.SQL(codes.FeatureNotSupported,
	"time_bucket_gapfill must be a GROUP BY expression, and gap_fill, locf and interpolate must be applied to the aggregates of such a query")

// planned stands for the functions that become a plan.GapFill.
func planned([]row.Value) (row.Value, error) { return row.Null, ErrNoGapFill }

// plannedAggregate lists an aggregate in the catalog that no plan calls.
var plannedAggregate aggregate = func([]row.Type, row.Type) Accumulator { return nil }

// Interpolate is the value of a numeric type on the line from y0 to y1, at the distances from0 and to1 from its ends. Integers
// are rounded.
func Interpolate(typ row.OID, y0, y1 row.Value, from0, to1 int64) (row.Value, error) {
	if row.Compare(y0, y1) == 0 {
		return y0, nil
	}
	if y0.Kind() == row.KindFloat {
		a, b := float64(from0), float64(to1)
		y := (float64(y0.Float()*b) + float64(y1.Float()*a)) / (a + b)
		if math.IsInf(y, 0) || math.IsNaN(y) { // the products may overflow where the result does not
			y = y0.Float()*(b/(a+b)) + y1.Float()*(a/(a+b))
		}
		if typ == row.Float4 {
			y = float64(float32(y))
		}
		return row.NewFloat(y), nil
	}
	var err error
	apply := func(f binaryFunc, a, b row.Value) (v row.Value) {
		if err == nil {
			v, err = f(a, b)
		}
		return v
	}
	if typ != row.Numeric {
		y0, y1 = row.NumericFromInt(y0.Int()), row.NumericFromInt(y1.Int())
	}
	a, b := row.NumericFromInt(from0), row.NumericFromInt(to1)
	y := apply(numericDiv, apply(numericAdd, apply(numericMul, y0, b), apply(numericMul, y1, a)), apply(numericAdd, a, b))
	if err != nil || typ == row.Numeric {
		return y, err
	}
	round, err := NewCast(row.T(row.Numeric), row.T(typ), Explicit)
	if err != nil {
		return row.Null, err
	}
	return round(nil, y)
}
