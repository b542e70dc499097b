package expr

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// downsampling holds the aggregates that summarize a time series at a coarser resolution, and the functions that read their results.
var downsampling = []def{
	{"downsample(anyelement,interval,text) anyelement", 0, aggregate(func([]row.Type, row.Type) Accumulator { return ungrouped{} })},
	{"first(anyelement,any) anyelement", nullable, newEndpoint(-1)},
	{"last(anyelement,any) anyelement", nullable, newEndpoint(1)},
	{"approx_percentile(float8,float8) float8", 0, estimated(binned(roundedBin))},
	{"approx_count_distinct(any) int8", 0, estimated(binned(registerBin))},
	{"percentile_agg(float8) bytea", 0, binned(roundedBin)},
	{"exact_percentile_agg(float8) bytea", 0, binned(exactBin)},
	{"hyperloglog(any) bytea", 0, binned(registerBin)},
	{"rollup(bytea) bytea", 0, aggregate(newRollup)},
	{"approx_percentile(float8,bytea) float8", 0, storedPercentile},
	{"distinct_count(bytea) int8", nullable, distinctCount},
}

// ungrouped is downsample with OVER. With GROUP BY the planner puts other aggregates in its place.
type ungrouped struct{}

func (ungrouped) Add(*Ctx, []row.Value) error { return nil }

func (ungrouped) Result(*Ctx) (row.Value, error) {
	return row.Null, errs.SQL(codes.FeatureNotSupported, "OVER is not supported for downsample").WithHint("Group by time_bucket.")
}

// endpoint is first or last: the value of the row with the least or greatest time. Rows without a time do not count. Of rows with
// one time first takes the least value and last the greatest, NULL being greatest, so the order of arrival leaves no trace.
type endpoint struct {
	types     []row.Type
	sign      int
	value, at row.Value
}

func newEndpoint(sign int) aggregate {
	return func(args []row.Type, _ row.Type) Accumulator { return &endpoint{types: args, sign: sign} }
}

func (e *endpoint) Add(_ *Ctx, args []row.Value) error {
	if args[1].IsNull() {
		return nil
	}
	order := e.sign
	if !e.at.IsNull() {
		if order = row.CompareTyped(e.types[1], args[1], e.at); order == 0 {
			order = row.CompareTyped(e.types[0], args[0], e.value)
		}
	}
	if order*e.sign > 0 {
		e.value, e.at = row.Own(args[0]), row.Own(args[1])
	}
	return nil
}

func (e *endpoint) Result(*Ctx) (row.Value, error) { return e.value, nil }
func (e *endpoint) Bytes() int64                   { return e.value.ContentBytes() + e.at.ContentBytes() }
