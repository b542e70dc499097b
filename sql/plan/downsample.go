package plan

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// tiered reports whether a tier keeps the partial state of an aggregate.
func tiered(c AggregateCall) bool {
	name := c.Func.Name
	return name == "downsample" || (name == "approx_percentile" || name == "approx_count_distinct") && !c.Distinct && len(c.OrderBy) == 0
}

// checkTiered checks the constant arguments of approx_percentile and downsample. The method of downsample decides its type.
func (c *calling) checkTiered(call *AggregateCall) error {
	switch call.Func.Name {
	case "approx_percentile":
		if readsFrom(0, call.Args[1:]) {
			return c.a.at(c.locs[1], errs.SQL(codes.InvalidParameterValue, "the percentile must be the same for all rows").WithHint("Write approx_percentile(value, 0.95)."))
		}
		if v, ok := knownValue(call.Args[1]); ok {
			return c.a.at(c.locs[1], expr.CheckFraction(v.Float()))
		}
	case "downsample":
		if call.Distinct || len(call.OrderBy) > 0 {
			return c.errorf(codes.FeatureNotSupported, "downsample takes neither DISTINCT nor ORDER BY")
		}
		s, err := downsampled(*call, &expr.Const{Typ: row.T(row.Timestamp)})
		if err != nil {
			return c.a.at(c.locs[2], err)
		}
		call.Typ = s.final(s.addTo(&Aggregate{})).Type()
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
	call := aggregateOf(c.name, nil, c.args...)
	return c.finish(&call)
}

var percentileMethod = regexp.MustCompile(`^p\d\d?(\.\d+)?$`)

// downsampled gives the stages of downsample(value, width, method) over rows whose time is ts. NULL values do not count.
func downsampled(c AggregateCall, ts expr.Expr) (*staged, error) {
	given, _ := knownValue(c.Args[2])
	method, v := strings.ToLower(given.Str()), c.Args[0]
	if method == "median" {
		method = "p50"
	}
	var s *staged
	switch {
	case method == "mean" || method == "avg":
		if method = "mean"; expr.CanCast(v.Type().OID, row.Float8, expr.Implicit) {
			s = stagesOf(aggregateOf("avg", c.Filter, converted(v, row.T(row.Float8))))
		}
	case method == "sum" || method == "count" || method == "min" || method == "max":
		s = stagesOf(aggregateOf(method, c.Filter, v))
	case method == "first" || method == "last":
		present := []expr.Expr{&expr.IsNull{Arg: v, Negated: true}}
		if c.Filter != nil {
			present = append(present, c.Filter)
		}
		s = stagesOf(aggregateOf(method, conjunction(present), v, ts))
	case percentileMethod.MatchString(method):
		fraction, _ := strconv.ParseFloat(method[1:]+"e-2", 64)
		s = percentileStages(&expr.Const{Value: row.NewFloat(fraction), Typ: row.T(row.Float8)}, aggregateOf("exact_percentile_agg", c.Filter, v))
		method = "percentiles"
	default:
		return nil, errs.SQL(codes.InvalidParameterValue, "unrecognized method of downsample: %q", given.Str()).
			WithHint("Give one of these as a constant: mean, first, last, min, max, sum, count, median, p0 to p99.9.")
	}
	if s == nil {
		return nil, errs.SQL(codes.DatatypeMismatch, "downsample cannot compute %q of type %s", given.Str(), baseName(v.Type()))
	}
	s.method = method
	return s, nil
}

// asTier computes the tiered aggregates of agg in stages. Where one reads a column that has a partial state of its own method,
// it merges those states.
func asTier(agg *Aggregate) (*Project, error) {
	out := groupedBy(agg.Input, agg.Groups)
	out.Sets = agg.Sets
	stages := make([]*staged, len(agg.Calls))
	for i, c := range agg.Calls {
		if !tiered(c) {
			stages[i] = newStaged(nil, c)
			continue
		}
		s, err := tierStages(out, c)
		if err != nil {
			return nil, err
		}
		s.growing = onlyGrows(agg.Input) && !slices.ContainsFunc(Exprs(agg), changing)
		stages[i] = s
		col, ok := c.Args[0].(*expr.Column)
		if !ok || col.Depth != 0 {
			continue
		}
		in, p := traced(out.Input, col.Index, partialOf)
		if p == nil || p.method != s.method {
			continue
		}
		if in == nil {
			return nil, errs.SQL(codes.FeatureNotSupported, "%s cannot reach the partial states of column %s", c.Func.Name, col.Name).
				WithHint("Read the finer tier directly or through a subquery, without WITH, DISTINCT, UNION or window functions between.")
		}
		out.Input = in
		stages[i] = s.merging(p.state, c.Filter, p.growing && c.Filter == nil && groupsByKey(agg))
	}
	return finished(out, stages, agg.Cols), nil
}

// tierStages splits one tiered aggregate of agg. It widens the input of agg where that hides the time of downsample.
func tierStages(agg *Aggregate, c AggregateCall) (*staged, error) {
	if c.Func.Name != "downsample" {
		s := stagesOf(c)
		s.method = c.Func.Name
		return s, nil
	}
	bucketed := func(e expr.Expr) *partial { return bucketTime(e, c.Args[1]) }
	for _, g := range agg.Groups {
		in, p := agg.Input, bucketed(g)
		if col, ok := g.(*expr.Column); ok && col.Depth == 0 {
			in, p = traced(in, col.Index, func(n Node, i int) *partial {
				if project, ok := n.(*Project); ok {
					return bucketed(project.Exprs[i])
				}
				return nil
			})
		}
		if in != nil && p != nil {
			agg.Input = in
			return downsampled(c, p.state[0])
		}
	}
	return nil, errs.SQL(codes.Grouping, "downsample needs a bucket of its own interval in GROUP BY").
		WithHint("Write SELECT time_bucket('1 minute', ts), downsample(v, '1 minute', 'mean') FROM ... GROUP BY 1.")
}

// bucketTime gives the time that e puts into buckets of a width; nil when e is no such bucket.
func bucketTime(e, width expr.Expr) *partial {
	call, ok := e.(*expr.Call)
	if !ok {
		return nil
	}
	var own row.Value
	switch call.Func.Name {
	case "+": // window_end
		return bucketTime(call.Args[0], width)
	case "time_bucket", "time_bucket_gapfill", "date_bin":
		own, _ = knownValue(call.Args[0])
	case "date_trunc":
		unit, _ := knownValue(call.Args[0])
		own, _ = row.ParseText(row.T(row.Interval), "1 "+unit.Str())
	default:
		return nil
	}
	if want, ok := knownValue(width); same(call.Args[0], width) || ok && own.Kind() == want.Kind() && row.Equal(own, want) {
		return &partial{state: slices.Clone(call.Args[1:2])}
	}
	return nil
}
