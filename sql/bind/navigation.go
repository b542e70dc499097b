package bind

import (
	"fmt"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind/rowpattern"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file checks the expressions of DEFINE and MEASURES in MATCH_RECOGNIZE. A navigation picks one row of a match: FIRST and LAST are
// logical, and count the rows of a pattern variable, while PREV and NEXT are physical, and count the rows of the partition. Each column
// reference, navigation and aggregate becomes a read (plan.PatternRead), whose value the expression gets as a column. A set is a pattern
// variable or a SUBSET, by its index in r.names. The index len(r.names) is the set of all variables.

// checkOverReads checks a condition or a measure.
func (r *recognizer) checkOverReads(n *pg.Node) (expr.Expr, error) {
	e, err := r.a.expression(r.scope, n, inPattern)
	if err != nil {
		return nil, err
	}
	if plan.Volatile(e) {
		return nil, r.errorf(parse.Location(n), codes.FeatureNotSupported, "a volatile function in MATCH_RECOGNIZE is not supported")
	}
	if hasAggregate(e) {
		return nil, r.errorf(parse.Location(n), codes.FeatureNotSupported, "this aggregate is not supported in MATCH_RECOGNIZE")
	}
	plan.EachColumn(e, func(c *expr.Column) {
		if c.Index < r.node.ReadColumn(0) { // Only a * reaches a column of the input without a read.
			err = r.errorf(parse.Location(n), codes.FeatureNotSupported, "row expansion via \"*\" is not supported in MATCH_RECOGNIZE")
		}
	})
	return e, err
}

// checkNode checks the nodes that have another meaning in MATCH_RECOGNIZE. It returns nil for any other node.
func (r *recognizer) checkNode(n *pg.Node) (expr.Expr, error) {
	if n.GetColumnRef() != nil && !r.reading {
		return r.checkValue(n, plan.PatternRead{})
	}
	if sub := n.GetSubLink(); sub != nil { // FILTER of an aggregate would allow it
		return nil, r.errorf(sub.Location, codes.FeatureNotSupported, "cannot use subquery in MATCH_RECOGNIZE")
	}
	fc := n.GetFuncCall()
	if g := n.GetGroupingFunc(); g != nil {
		return nil, r.errorf(g.Location, codes.Grouping, "grouping operations are not allowed in MATCH_RECOGNIZE")
	}
	if fc == nil || fc.Over != nil {
		return nil, nil
	}
	name := parse.LastName(fc.Funcname)
	aggregate := slices.ContainsFunc(expr.Overloads(name), func(f *expr.Func) bool { return f.Kind == expr.AggregateFunc })
	if _, marked := r.clause.Final[fc.Location]; marked && !aggregate && !isLogicalNavigation(fc) {
		return nil, r.errorf(fc.Location, codes.Syntax, "RUNNING and FINAL apply only to FIRST, LAST and aggregates")
	}
	if r.defining && r.clause.Final[fc.Location] {
		return nil, r.errorf(fc.Location, codes.Syntax, "FINAL is not allowed in DEFINE")
	}
	physical := isPlainCall(fc, "prev", "next")
	switch {
	case isPlainCall(fc, "classifier", "match_number") && r.reading:
		return r.checkMatchFunction(fc)
	case isPlainCall(fc, "classifier", "match_number"):
		return r.checkValue(n, plan.PatternRead{})
	case (physical || aggregate || isLogicalNavigation(fc)) && r.reading:
		return nil, r.errorf(fc.Location, codes.Syntax, "%s cannot be nested in a navigation or an aggregate", name).
			WithHint("Only FIRST or LAST can be nested, as the whole first argument of PREV or NEXT.")
	case physical || isLogicalNavigation(fc):
		return r.checkNavigation(fc, plan.PatternRead{})
	case aggregate:
		return r.checkAggregate(n)
	}
	return nil, nil
}

// isPlainCall reports whether fc, which may be nil, calls one of the names without a schema and without the syntax of an aggregate or a window.
func isPlainCall(fc *pg.FuncCall, names ...string) bool {
	if len(fc.GetFuncname()) != 1 || !slices.Contains(names, parse.LastName(fc.Funcname)) {
		return false
	}
	hasAggregateSyntax := fc.AggStar || fc.AggDistinct || fc.AggOrder != nil || fc.AggFilter != nil
	return !hasAggregateSyntax && fc.Over == nil
}

// isLogicalNavigation tells FIRST(value [, offset]) and LAST(value [, offset]) from the aggregates first(value, time) and last(value, time).
func isLogicalNavigation(fc *pg.FuncCall) bool {
	if !isPlainCall(fc, "first", "last") {
		return false
	}
	timed := false
	if len(fc.Args) == 2 {
		parse.Walk(fc.Args[1].ProtoReflect(), func(m protoreflect.Message) {
			_, column := m.Interface().(*pg.ColumnRef)
			timed = timed || column
		})
	}
	return !timed
}

// checkMatchFunction checks CLASSIFIER([variable]) and MATCH_NUMBER().
func (r *recognizer) checkMatchFunction(fc *pg.FuncCall) (expr.Expr, error) {
	name := parse.LastName(fc.Funcname)
	switch {
	case name == "match_number" && len(fc.Args) == 0:
		return &expr.Column{Index: r.node.NumberColumn(), Typ: row.T(row.Int8), Name: "match_number()"}, nil
	case name == "classifier" && (len(fc.Args) == 0 || r.classified(fc) >= 0):
		return &expr.Column{Index: r.node.ClassifierColumn(), Typ: row.T(row.Text), Name: "classifier()"}, nil
	}
	return nil, r.errorf(fc.Location, codes.UndefinedFunction, "function %s does not take these arguments", name).
		WithHint("Write MATCH_NUMBER(), CLASSIFIER() or CLASSIFIER(pattern_variable).")
}

// classified returns the set that CLASSIFIER(variable) names, or -1 for any other call.
func (r *recognizer) classified(fc *pg.FuncCall) int {
	if !isPlainCall(fc, "classifier") || len(fc.Args) != 1 || len(fc.Args[0].GetColumnRef().GetFields()) != 1 {
		return -1
	}
	return rowpattern.IndexOfName(r.names, parse.LastName(fc.Args[0].GetColumnRef().Fields))
}

// checkNavigation checks FIRST, LAST, PREV or NEXT. read has the shift of a PREV or NEXT around the call.
func (r *recognizer) checkNavigation(fc *pg.FuncCall, read plan.PatternRead) (expr.Expr, error) {
	name, logical := parse.LastName(fc.Funcname), isLogicalNavigation(fc)
	if len(fc.Args) == 0 || len(fc.Args) > 2 {
		return nil, r.errorf(fc.Location, codes.UndefinedFunction, "function %s does not take these arguments", name).WithHint("Write %s(value [, offset]).", name)
	}
	offset := 1
	if logical {
		offset = 0
	}
	if len(fc.Args) == 2 {
		given := fc.Args[1].GetAConst().GetIval()
		if offset = int(given.GetIval()); given == nil || offset < 0 {
			return nil, r.errorf(parse.Location(fc.Args[1]), codes.InvalidParameterValue, "the offset of %s must be an integer constant that is not negative", name)
		}
	}
	if logical {
		read.First, read.Offset, read.Final = name == "first", offset, r.clause.Final[fc.Location]
		if read.Final && r.defining {
			return nil, r.errorf(fc.Location, codes.Syntax, "FINAL is not allowed in DEFINE")
		}
		return r.checkValue(fc.Args[0], read)
	}
	read.Shift = offset
	if name == "prev" {
		read.Shift = -offset
	}
	if inner := fc.Args[0].GetFuncCall(); isLogicalNavigation(inner) {
		return r.checkNavigation(inner, read)
	}
	return r.checkValue(fc.Args[0], read)
}

// checkValue checks the expression that a navigation computes over one row.
func (r *recognizer) checkValue(n *pg.Node, read plan.PatternRead) (_ expr.Expr, err error) {
	if read.Value, read.Set, err = r.checkArgument(n, func() (expr.Expr, error) { return r.a.expression(r.scope, n, inPattern) }); err != nil {
		return nil, err
	}
	read.Value = r.a.settle(read.Value)
	return r.addRead(read, read.Value, parse.Location(n))
}

// checkAggregate checks an aggregate. count(A.*) counts the rows of a variable.
func (r *recognizer) checkAggregate(n *pg.Node) (expr.Expr, error) {
	fc := n.GetFuncCall()
	if parse.LastName(fc.Funcname) == "count" && len(fc.Args) == 1 && endsInStar(fc.Args[0]) && !fc.AggDistinct {
		fields := fc.Args[0].GetColumnRef().GetFields()
		if len(fields) == 2 && rowpattern.IndexOfName(r.names, parse.LastName(fields[:1])) >= 0 {
			fc = &pg.FuncCall{Funcname: fc.Funcname, AggStar: true, AggFilter: fc.AggFilter, Location: fc.Location}
		}
	}
	e, set, err := r.checkArgument(n, func() (expr.Expr, error) {
		e, err := r.a.call(r.scope, fc, inPattern)
		if err != nil {
			return nil, err
		}
		return r.a.collated(e)
	})
	if err != nil {
		return nil, err
	}
	// The binder may have put a function around the aggregate, or made several of it.
	out := expr.RewriteDown(e, func(e expr.Expr) (read expr.Expr, replaced bool) {
		if ref, ok := e.(*aggregateRef); ok && err == nil {
			read, err = r.addRead(plan.PatternRead{Set: set, Final: r.clause.Final[fc.Location], Aggregate: ref.call}, ref, fc.Location)
		}
		return read, read != nil
	})
	r.a.collations[out] = r.a.collationOf(e)
	return out, err
}

// checkArgument runs the check of a tree that is computed over single rows, and finds the one set that those rows belong to.
func (r *recognizer) checkArgument(written *pg.Node, check func() (expr.Expr, error)) (e expr.Expr, set int, err error) {
	r.reading = true
	defer func() { r.reading = false }()
	if e, err = check(); err != nil {
		return nil, 0, err
	}
	sets := r.setsNamed(written, nil)
	if len(sets) > 1 {
		return nil, 0, r.errorf(parse.Location(written), codes.Syntax, "all columns in a navigation or an aggregate must have the same pattern variable")
	}
	if len(sets) == 0 {
		return e, len(r.names), nil
	}
	return e, sets[0], nil
}

// setsNamed adds the sets whose rows a tree reads to a list. A column without a pattern variable reads the set of all variables.
func (r *recognizer) setsNamed(n *pg.Node, sets []int) []int {
	set := r.classified(n.GetFuncCall())
	if fields := n.GetColumnRef().GetFields(); len(fields) > 0 {
		if set = rowpattern.IndexOfName(r.names, parse.LastName(fields[:1])); set < 0 || len(fields) == 1 && r.inputColumn(n) >= 0 {
			set = len(r.names)
		}
	}
	if set < 0 {
		_ = parse.EachChild(n.ProtoReflect(), func(child *pg.Node) error {
			sets = r.setsNamed(child, sets)
			return nil
		})
	} else if !slices.Contains(sets, set) {
		sets = append(sets, set)
	}
	return sets
}

// addRead returns the column that has the value of a read. value has the read's type and collation.
func (r *recognizer) addRead(read plan.PatternRead, value expr.Expr, location int32) (expr.Expr, error) {
	if slices.ContainsFunc(read.Exprs(), plan.Volatile) {
		return nil, r.errorf(location, codes.FeatureNotSupported, "a volatile function in MATCH_RECOGNIZE is not supported")
	}
	r.node.Reads = append(r.node.Reads, read)
	column := &expr.Column{Index: r.node.ReadColumn(len(r.node.Reads) - 1), Typ: value.Type(), Name: r.describeRead(read)}
	r.a.collations[column] = r.a.collationOf(value)
	return column, nil
}

// describeRead names a read for EXPLAIN.
func (r *recognizer) describeRead(read plan.PatternRead) string {
	text := "*"
	if args := read.Exprs(); len(args) > 0 {
		text = plan.FormatExpr(args[0])
	} else if read.Set < len(r.names) {
		text = r.names[read.Set].Text + ".*"
	}
	switch {
	case read.Aggregate != nil:
		text = fmt.Sprintf("%s(%s)", read.Aggregate.Func.Name, text)
	case read.First:
		text = fmt.Sprintf("FIRST(%s, %d)", text, read.Offset)
	case read.Offset > 0 || read.Final:
		text = fmt.Sprintf("LAST(%s, %d)", text, read.Offset)
	}
	if read.Final {
		text = "FINAL " + text
	}
	if read.Shift < 0 {
		return fmt.Sprintf("PREV(%s, %d)", text, -read.Shift)
	}
	if read.Shift > 0 {
		return fmt.Sprintf("NEXT(%s, %d)", text, read.Shift)
	}
	return text
}
