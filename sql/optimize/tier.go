package optimize

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// A tier is a materialized view that downsamples a stream or a finer tier. It stores the partial state of each such aggregate, such as the
// sum and count of a mean, and the next tier merges those states.

// isTiered reports whether a tier keeps the partial state of an aggregate.
func isTiered(c plan.AggregateCall) bool {
	switch c.Func.Name {
	case "downsample":
		return true
	case "approx_percentile", "approx_count_distinct":
		return !c.Distinct && len(c.OrderBy) == 0
	}
	return false
}

var percentileMethod = regexp.MustCompile(`^p\d\d?(\.\d+)?$`)

// DownsampleType returns the result type of a call of downsample, which depends on its method.
func DownsampleType(c plan.AggregateCall) (row.Type, error) {
	s, err := splitDownsample(c, &expr.Const{Typ: row.T(row.Timestamp)})
	if err != nil {
		return row.Type{}, err
	}
	return s.final(s.addTo(&plan.Aggregate{})).Type(), nil
}

// splitDownsample returns the stages of downsample(value, width, method) over rows whose time is ts. NULL values do not count.
func splitDownsample(c plan.AggregateCall, ts expr.Expr) (*staged, error) {
	given, _ := expr.KnownValue(c.Args[2])
	method, v := strings.ToLower(given.Str()), c.Args[0]
	if method == "median" {
		method = "p50"
	}
	var s *staged
	switch {
	case method == "mean" || method == "avg":
		method = "mean"
		if expr.CanCast(v.Type().OID, row.Float8, expr.Implicit) {
			s = splitIntoStages(AggregateOf("avg", c.Filter, expr.Convert(v, row.T(row.Float8))))
		}
	case method == "sum" || method == "count" || method == "min" || method == "max":
		s = splitIntoStages(AggregateOf(method, c.Filter, v))
	case method == "first" || method == "last":
		present := []expr.Expr{&expr.IsNull{Arg: v, Negated: true}}
		if c.Filter != nil {
			present = append(present, c.Filter)
		}
		s = splitIntoStages(AggregateOf(method, expr.Conjunction(present), v, ts))
	case percentileMethod.MatchString(method):
		fraction, _ := strconv.ParseFloat(method[1:]+"e-2", 64)
		s = splitPercentile(&expr.Const{Value: row.NewFloat(fraction), Typ: row.T(row.Float8)}, AggregateOf("exact_percentile_agg", c.Filter, v))
		method = "percentiles"
	default:
		return nil, errs.SQL(codes.InvalidParameterValue, "unrecognized method of downsample: %q", given.Str()).
			WithHint("Give one of these as a constant: mean, first, last, min, max, sum, count, median, p0 to p99.9.")
	}
	if s == nil {
		return nil, errs.SQL(codes.DatatypeMismatch, "downsample cannot compute %q of type %s", given.Str(), expr.BaseName(v.Type()))
	}
	s.method = method
	return s, nil
}

// computeAsTier computes the tiered aggregates of agg in stages. An aggregate that reads a column with a partial state of the
// same method merges the column's states.
func computeAsTier(agg *plan.Aggregate) (*plan.Project, error) {
	out := beginAggregate(agg.Input, agg.Groups)
	out.Sets = agg.Sets
	stages := make([]*staged, len(agg.Calls))
	for i, c := range agg.Calls {
		if !isTiered(c) {
			stages[i] = newStaged(nil, c)
			continue
		}
		s, err := splitTierCall(out, c)
		if err != nil {
			return nil, err
		}
		s.growing = onlyGrows(agg.Input) && !slices.ContainsFunc(plan.Exprs(agg), changesOverTime)
		stages[i] = s
		col, ok := c.Args[0].(*expr.Column)
		if !ok || col.Depth != 0 {
			continue
		}
		in, p := tracePartial(out.Input, col.Index, findPartial)
		if p == nil || p.Method != s.method {
			continue
		}
		if in == nil {
			return nil, errs.SQL(codes.FeatureNotSupported, "%s cannot reach the partial states of column %s", c.Func.Name, col.Name).
				WithHint("Read the finer tier directly or through a subquery, without WITH, DISTINCT, UNION or window functions between.")
		}
		out.Input = in
		stages[i] = s.mergeStates(p.State, c.Filter, p.Growing && c.Filter == nil && groupsByKey(agg))
	}
	return finishAggregate(out, stages, agg.Cols), nil
}

// splitTierCall splits one tiered aggregate of agg into stages. downsample needs each row's time before bucketing. If a subquery passes on
// only the bucket, splitTierCall adds the time as a column to the input of agg.
func splitTierCall(agg *plan.Aggregate, c plan.AggregateCall) (*staged, error) {
	if c.Func.Name != "downsample" {
		s := splitIntoStages(c)
		s.method = c.Func.Name
		return s, nil
	}
	bucketed := func(e expr.Expr) *plan.Partial { return findBucketTime(e, c.Args[1]) }
	for _, g := range agg.Groups {
		in, p := agg.Input, bucketed(g)
		if col, ok := g.(*expr.Column); ok && col.Depth == 0 {
			in, p = tracePartial(in, col.Index, func(n plan.Node, i int) *plan.Partial {
				if project, ok := n.(*plan.Project); ok {
					return bucketed(project.Exprs[i])
				}
				return nil
			})
		}
		if in != nil && p != nil {
			agg.Input = in
			return splitDownsample(c, p.State[0])
		}
	}
	return nil, errs.SQL(codes.Grouping, "downsample needs a bucket of its own interval in GROUP BY").
		WithHint("Write SELECT time_bucket('1 minute', ts), downsample(v, '1 minute', 'mean') FROM ... GROUP BY 1.")
}

// findBucketTime returns ts, as the only State of a Partial, if e is time_bucket(width, ts) or an equivalent call. Otherwise it returns
// nil. The Partial lets tracePartial pass ts up through a plan.
func findBucketTime(e, width expr.Expr) *plan.Partial {
	call, ok := e.(*expr.Call)
	if !ok {
		return nil
	}
	var own row.Value
	switch call.Func.Name {
	case "+": // window_end
		return findBucketTime(call.Args[0], width)
	case "time_bucket", "time_bucket_gapfill", "date_bin":
		own, _ = expr.KnownValue(call.Args[0])
	case "date_trunc":
		unit, _ := expr.KnownValue(call.Args[0])
		own, _ = row.ParseText(row.T(row.Interval), "1 "+unit.Str())
	default:
		return nil
	}
	want, isKnown := expr.KnownValue(width)
	hasSameWidth := plan.Same(call.Args[0], width) || isKnown && own.Kind() == want.Kind() && row.Equal(own, want)
	if hasSameWidth {
		return &plan.Partial{State: slices.Clone(call.Args[1:2])}
	}
	return nil
}
