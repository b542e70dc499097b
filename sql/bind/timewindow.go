package bind

import (
	"maps"
	"math"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
)

// timeWindows are the functions of FROM that put rows into windows, with the names of their lengths.
var timeWindows = map[string]struct {
	lengths []string
	usage   string
}{
	"tumble":   {[]string{"size"}, "tumble(relation, time_column, size)"},
	"hop":      {[]string{"slide", "size"}, "hop(relation, time_column, slide, size)"},
	"cumulate": {[]string{"step", "size"}, "cumulate(relation, time_column, step, size)"},
	"session":  {[]string{"gap"}, "session(relation, time_column, gap [, key, ...])"},

	deduplicateFunction: {[]string{"span"}, "deduplicate(relation, time_column, span, id [, ...])"},
}

// deduplicateFunction takes the arguments of a time window, but adds no bounds to its relation.
const deduplicateFunction = "deduplicate"

// RelationFunctions are the table functions that the planner implements itself, because they take a relation.
func RelationFunctions() []string {
	return append(slices.Sorted(maps.Keys(timeWindows)), lookupFunction, lateRowsFunction, plan.ChangesFunc.Name)
}

// maxHops bounds the windows that one row is in: a day that slides by the second fits.
const maxHops = 100_000

// windowCall is the call of a time window or of lookup that an item of FROM is; nil for other functions.
func windowCall(rf *pg.RangeFunction) *pg.FuncCall {
	if len(rf.Functions) != 1 {
		return nil
	}
	fc := rf.Functions[0].GetList().Items[0].GetFuncCall()
	if !isWindowName(builtinName(fc)) {
		return nil
	}
	return fc
}

func isWindowName(name string) bool {
	return name == lookupFunction || name == lateRowsFunction || timeWindows[name].lengths != nil
}

// windowRelation is the relation that a time window names, which the grammar takes for a column; nil when it names none.
func windowRelation(rf *pg.RangeFunction) *pg.RangeVar {
	args := windowCall(rf).GetArgs()
	if len(args) == 0 {
		return nil
	}
	ref := args[0].GetColumnRef()
	path := ref.GetFields()
	if len(path) == 0 || len(path) > 3 || path[len(path)-1].GetString_() == nil {
		return nil
	}
	rv := parse.RangeVar(parse.Names(path))
	rv.Inh, rv.Location = true, ref.Location
	return rv
}

// timeWindow checks tumble, hop, cumulate and session. They offer the relation's columns, window_start and window_end.
func (a *analyzer) timeWindow(rf *pg.RangeFunction, l *queryLevel, around *scope) (*source, error) {
	fc := windowCall(rf)
	name := parse.LastName(fc.Funcname)
	if name == lookupFunction || name == lateRowsFunction {
		return a.markedScan(rf, l, around)
	}
	fixed := 2 + len(timeWindows[name].lengths) // the relation, the time column and the lengths
	misuse := errs.SQL(codes.UndefinedFunction, "function %s does not take these arguments", name).At(a.pos(fc.Location)).
		WithHint("Write %s. The relation is a name or a subquery in parentheses.", timeWindows[name].usage)
	if name == deduplicateFunction {
		fixed++ // It needs at least one id.
	}
	takesKeys := name == "session" || name == deduplicateFunction
	countFits := len(fc.Args) == fixed || takesKeys && len(fc.Args) > fixed
	isNamed := func(n *pg.Node) bool { return n.GetNamedArgExpr() != nil }
	if !countFits || slices.ContainsFunc(fc.Args, isNamed) || rf.Ordinality || len(rf.Coldeflist) > 0 {
		return nil, misuse
	}
	s := newScope(around)
	var src *source
	var err error
	if rv := windowRelation(rf); rv != nil {
		src, err = a.rangeVar(rv, s.level, around)
	} else if sub := fc.Args[0].GetSubLink(); sub.GetSubLinkType() == pg.SubLinkType_EXPR_SUBLINK {
		src, err = a.rangeSubselect(&pg.RangeSubselect{Subquery: sub.Subselect, Alias: &pg.Alias{Aliasname: name}}, s.level, around)
	} else {
		err = misuse
	}
	if err != nil {
		return nil, err
	}
	s.items = src.items
	n, err := a.windowsOver(src.node, s, fc)
	if err != nil {
		return nil, err
	}
	it := &item{alias: src.items[0].alias}
	if rf.Alias != nil {
		it.alias = rf.Alias.Aliasname
	}
	if name == deduplicateFunction {
		it.columns = slices.Clone(src.items[0].columns)
		return a.item(n, it, rf.Alias, l)
	}
	// The bounds of windows that the relation has already give way to the new ones.
	it.columns = slices.DeleteFunc(slices.Clone(src.items[0].columns), func(c itemColumn) bool { return c.Name == "window_start" || c.Name == "window_end" })
	it.columns = append(it.columns, namedColumns(n.Columns())[len(src.node.Columns()):]...)
	return a.item(n, it, rf.Alias, l)
}

// windowsOver checks a time window's arguments over its relation, and adds the columns of the bounds.
func (a *analyzer) windowsOver(n plan.Node, s *scope, fc *pg.FuncCall) (plan.Node, error) {
	name := parse.LastName(fc.Funcname)
	var args []expr.Expr
	var lengths []int64
	for i, arg := range fc.Args[1:] {
		e, err := a.expression(s, arg, inFrom)
		if err != nil {
			return nil, err
		}
		if expr.HasSet(e) || plan.Volatile(e) {
			return nil, a.at(parse.Location(arg), errs.SQL(codes.FeatureNotSupported, "an argument of %s must not be volatile or return a set", name))
		}
		if what := timeWindows[name].lengths; i > 0 && i <= len(what) {
			length, err := a.windowLength(e, parse.Location(arg), what[i-1]+" of "+name)
			if err != nil {
				return nil, err
			}
			lengths = append(lengths, length)
			continue
		}
		e = a.settle(e)
		if _, _, err := expr.Equality(e.Type(), e.Type()); err != nil {
			return nil, a.at(parse.Location(arg), err)
		}
		args = append(args, e)
	}
	ts := args[0]
	switch ts.Type().OID {
	case row.Date:
		ts = expr.Convert(ts, row.T(row.Timestamp))
	case row.Timestamp, row.TimestampTZ:
	default:
		return nil, a.at(parse.Location(fc.Args[1]), errs.SQL(codes.DatatypeMismatch, "the time of %s must be a timestamp or a date, not type %s", name, expr.BaseName(ts.Type())))
	}
	if name != deduplicateFunction || a.o.BeforeExact {
		n = &plan.Filter{Input: n, Cond: finiteTime(ts)}
	}
	switch name {
	case "tumble":
		start := plan.BucketStart(lengths[0], ts)
		return plan.WithBounds(n, len(n.Columns()), start, plan.ShiftedBy(start, lengths[0])), nil
	case deduplicateFunction:
		return a.deduplicated(n, ts, lengths[0], args[1:]), nil
	case "hop":
		if lengths[1]/lengths[0] > maxHops {
			return nil, a.at(fc.Location, errs.SQL(codes.ProgramLimitExceeded, "hop puts each row into more than %d windows", maxHops).WithHint("Give a longer slide."))
		}
		return plan.Hop(n, ts, lengths[0], lengths[1]), nil
	case "cumulate":
		if lengths[1]%lengths[0] != 0 {
			return nil, a.at(fc.Location, errs.SQL(codes.InvalidParameterValue, "the size of cumulate must be a multiple of its step"))
		}
		if lengths[1]/lengths[0] > maxHops {
			return nil, a.at(fc.Location, errs.SQL(codes.ProgramLimitExceeded, "cumulate puts a row into more than %d windows", maxHops).WithHint("Give a longer step."))
		}
		return plan.Cumulate(n, ts, lengths[0], lengths[1]), nil
	}
	return sessions(n, ts, lengths[0], args[1:]), nil
}

// windowLength returns a constant interval in microseconds.
func (a *analyzer) windowLength(e expr.Expr, loc int32, what string) (int64, error) {
	e, err := a.coerce(e, row.T(row.Interval), expr.Implicit, loc, "the "+what)
	if err != nil {
		return 0, err
	}
	v, ok := expr.KnownValue(e)
	if !ok {
		return 0, a.at(loc, errs.SQL(codes.InvalidParameterValue, "the %s must be a constant interval", what))
	}
	if months, _, _ := v.Interval(); months != 0 {
		return 0, a.at(loc, errs.SQL(codes.FeatureNotSupported, "the %s cannot have months or years", what).WithHint("Months differ in length. Group by time_bucket('1 month', ...)."))
	}
	length, ok := plan.Duration(v)
	if !ok || length <= 0 {
		return 0, a.at(loc, errs.SQL(codes.InvalidParameterValue, "the %s must be greater than zero and at most %d years", what, plan.MaxYears))
	}
	return length.Microseconds(), nil
}

// finiteTime is true of times that are in some window: all but NULL and the infinities.
func finiteTime(ts expr.Expr) expr.Expr {
	t := row.T(ts.Type().OID)
	return expr.Conjunction([]expr.Expr{expr.Apply(">", ts, &expr.Const{Value: row.NewTimestamp(math.MinInt64), Typ: t}),
		expr.Apply("<", ts, &expr.Const{Value: row.NewTimestamp(math.MaxInt64), Typ: t})})
}

// sessions finds the start of each row's session, and then the last time among the rows with that start.
func sessions(n plan.Node, ts expr.Expr, gap int64, keys []expr.Expr) plan.Node {
	t, width := row.T(ts.Type().OID), len(n.Columns())
	n = &plan.Window{Output: plan.WithColumn(n, "window_start", t), Input: n, Calls: []plan.WindowCall{{
		Func:        expr.SessionStart,
		Args:        []expr.Expr{ts, expr.Bigint(gap)},
		PartitionBy: keys,
		OrderBy:     []plan.SortKey{{Expr: ts}},
		Frame:       plan.Frame{Mode: plan.Rows, End: plan.Bound{Kind: plan.CurrentRow}},
		Typ:         t,
	}}}
	start := plan.Identity(n)[width]
	n = &plan.Window{Output: plan.WithColumn(n, "max", t), Input: n, Calls: []plan.WindowCall{{
		Func:        expr.Lookup("max", t.OID),
		Args:        []expr.Expr{ts},
		PartitionBy: append(slices.Clone(keys), start),
		Frame:       plan.Frame{End: plan.Bound{Kind: plan.UnboundedFollowing}},
		Typ:         t,
	}}}
	return plan.WithBounds(n, width, start, plan.ShiftedBy(plan.Identity(n)[width+1], gap))
}

// deduplicated keeps the first row of each id, and then the first row that is at least span later than the last row that it has kept.
// A row whose ids are all NULL, or whose time is NULL or infinite, repeats no other.
func (a *analyzer) deduplicated(n plan.Node, ts expr.Expr, span int64, ids []expr.Expr) plan.Node {
	boolean := row.T(row.Bool)
	w := &plan.Window{Output: plan.WithColumn(n, "first", boolean), Input: n, Calls: []plan.WindowCall{{
		Func:        expr.StartsSpan,
		Args:        []expr.Expr{ts, expr.Bigint(span)},
		PartitionBy: ids,
		OrderBy:     []plan.SortKey{{Expr: ts}},
		Frame:       plan.Frame{Mode: plan.Rows, End: plan.Bound{Kind: plan.CurrentRow}},
		Typ:         boolean,
	}}}
	kept := &plan.Filter{Input: w, Cond: plan.ColumnAt(w, len(n.Columns()))}
	if !a.o.BeforeExact {
		reasons := []expr.Expr{kept.Cond, &expr.IsNull{Arg: ts}, &expr.Not{Arg: finiteTime(ts)}}
		var nulls []expr.Expr
		for _, id := range ids {
			nulls = append(nulls, &expr.IsNull{Arg: id})
		}
		if len(ids) > 0 {
			reasons = append(reasons, expr.Conjunction(nulls))
		}
		kept.Cond = &expr.Or{Args: reasons}
	}
	return &plan.Project{Output: plan.Output{Cols: n.Columns()}, Input: kept, Exprs: plan.Identity(n)}
}
