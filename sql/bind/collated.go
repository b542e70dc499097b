package bind

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// comparison names an operation in the error of a missing collation.
const comparison = "string comparison"

// needCollation are the functions and operators that fail without a collation, although most give one result in all of them.
var needCollation = func() map[string]string {
	needs := map[string]string{"upper": "upper() function", "lower": "lower() function", "initcap": "initcap() function"}
	for operation, names := range map[string]string{
		comparison:           "= <> < <= > >= strpos position replace split_part starts_with string_to_array array_position array_positions array_remove array_replace width_bucket",
		"ILIKE":              "~~* !~~*",
		"regular expression": "~ !~ ~* !~* regexp_replace regexp_match regexp_matches regexp_split_to_array regexp_split_to_table",
	} {
		for _, name := range strings.Fields(names) {
			needs[name] = operation
		}
	}
	return needs
}()

// orders reports whether an operator compares by order, and not by equality.
func orders(op *expr.Func) bool { return slices.Contains([]string{"<", "<=", ">", ">="}, op.Name) }

// collated derives the collation of each part of an expression that has none noted yet. It rewrites a part whose result depends on the
// collation: a comparison then compares sort keys, and upper, lower and ILIKE map case by the collation's locale.
func (a *analyzer) collated(e expr.Expr) (_ expr.Expr, err error) {
	if _, done := a.collations[e]; done || !a.collating {
		return e, nil
	}
	e = expr.MapChildren(e, func(child expr.Expr) expr.Expr {
		if err != nil {
			return child
		}
		var done expr.Expr
		if done, err = a.collated(child); err != nil {
			return child
		}
		return done
	})
	parts := operands(e)
	if err != nil || len(parts) == 0 {
		return e, err
	}
	input, err := a.collationAmong(parts...)
	if err != nil {
		return nil, err
	}
	result := a.collationOf(e)
	if e, err = a.applied(e, input); err != nil {
		return nil, err
	}
	a.collations[e] = result
	return e, nil
}

// applied rewrites one expression for the collation of its operands.
func (a *analyzer) applied(e expr.Expr, input collation) (expr.Expr, error) {
	switch e := e.(type) {
	case *expr.Call:
		return a.collatedCall(e, input)
	case *expr.AnyAll:
		return a.collatedAnyAll(e, input)
	case *expr.MinMax:
		name, err := a.required(input, e.Typ, comparison)
		if err != nil || !expr.Reorders(e.Typ, name) || a.comparisonsOnly {
			return e, err
		}
		return expr.CollatedMinMax(e, name), nil
	case *expr.Distinct, *expr.NullIf:
		_, err := a.required(input, expr.Children(e)[0].Type(), comparison)
		return e, err
	}
	return e, nil
}

func (a *analyzer) collatedCall(e *expr.Call, input collation) (expr.Expr, error) {
	operation, needs := needCollation[e.Func.Name]
	if !needs {
		return e, nil
	}
	t := e.Args[0].Type()
	name, err := a.required(input, t, operation)
	name = a.ascii.collation(e.Func, name)
	switch {
	case err != nil:
		return nil, err
	case a.comparisonsOnly && (!orders(e.Func) || row.KindOf(t.OID) != row.KindText):
	case orders(e.Func) && len(e.Args) == 2:
		if left, right, reordered := orderKeys(e.Args[0], e.Args[1], name); reordered {
			return expr.Apply(e.Func.Name, left, right), nil
		}
	case e.Func.Name == "width_bucket" && expr.Reorders(t, name):
		return &expr.Call{Func: e.Func, Args: []expr.Expr{expr.OrderKey(e.Args[0], name), expr.OrderKeys(e.Args[1], name)}, Typ: e.Typ}, nil
	case !expr.MapsCaseDifferently(name):
	case strings.HasSuffix(operation, "function"): // upper, lower and initcap
		return expr.CollatedCase(e.Func.Name, e.Args[0], name), nil
	case strings.HasSuffix(e.Func.Name, "~~*"): // ILIKE becomes LIKE of both operands in lower case.
		return expr.Apply(strings.TrimSuffix(e.Func.Name, "*"), expr.CollatedCase("lower", e.Args[0], name), expr.CollatedCase("lower", e.Args[1], name)), nil
	}
	return e, nil
}

// orderKeys returns what to compare in the place of two values. Two records are compared in the collations of one of them.
func orderKeys(left, right expr.Expr, collation string) (l, r expr.Expr, reordered bool) {
	t := left.Type()
	if !expr.Reorders(t, collation) {
		if t = right.Type(); !expr.Reorders(t, collation) {
			return left, right, false
		}
	}
	return expr.OrderKey(withFieldsOf(left, t), collation), expr.OrderKey(withFieldsOf(right, t), collation), true
}

func (a *analyzer) collatedAnyAll(e *expr.AnyAll, input collation) (expr.Expr, error) {
	operation, needs := needCollation[e.Op.Name]
	if !needs {
		return e, nil
	}
	t := e.Left.Type()
	name, err := a.required(input, t, operation)
	name = a.ascii.collation(e.Op, name)
	switch {
	case err != nil || a.comparisonsOnly:
	case orders(e.Op) && expr.Reorders(t, name):
		keys := expr.OrderKeys(withFieldsOf(e.Array, t.Array()), name)
		return &expr.AnyAll{Op: expr.Lookup(e.Op.Name, row.Bytea, row.Bytea), Left: expr.OrderKey(e.Left, name), Array: keys, All: e.All}, nil
	case strings.HasSuffix(e.Op.Name, "~~*") && expr.MapsCaseDifferently(name):
		return &expr.AnyAll{Op: expr.Lookup(strings.TrimSuffix(e.Op.Name, "*"), row.Text, row.Text), Left: expr.CollatedCase("lower", e.Left, name),
			Array: expr.CollatedLowerEach(e.Array, name), All: e.All}, nil
	}
	return e, err
}

// collatedPair is the comparison of a value with a column of a subquery.
func (a *analyzer) collatedPair(op *expr.Func, left, right expr.Expr, column plan.Column) (*expr.Func, expr.Expr, expr.Expr, error) {
	input, err := a.combined(a.collationOf(left), columnCollation(column.Collation))
	if err != nil {
		return nil, nil, nil, err
	}
	e, err := a.collatedCall(&expr.Call{Func: op, Args: []expr.Expr{left, right}, Typ: row.T(row.Bool)}, input)
	if err != nil {
		return nil, nil, nil, err
	}
	c := e.(*expr.Call)
	return c.Func, c.Args[0], c.Args[1], nil
}

// orderedBy returns what orders e as the collation does.
func orderedBy(e expr.Expr, collation string) expr.Expr {
	if !expr.Reorders(e.Type(), collation) {
		return e
	}
	return expr.OrderKey(e, collation)
}

// collatedExtreme makes a resolved min or max follow the collation of its argument, and returns what converts its result back.
func (c *calling) collatedExtreme() (back func(expr.Expr) expr.Expr, err error) {
	back = func(e expr.Expr) expr.Expr { return e }
	isExtreme := c.name == "min" || c.name == "max"
	if !isExtreme || c.f == nil || c.f.Kind != expr.AggregateFunc {
		return back, nil
	}
	arg := c.args[0]
	name, err := c.a.required(c.a.collationOf(arg), arg.Type(), comparison)
	if err != nil || !expr.Reorders(arg.Type(), name) {
		return back, err
	}
	c.f, c.args, c.result = expr.CollatedExtreme(c.name, arg, name)
	if arg.Type().OID == row.BPChar {
		back = func(e expr.Expr) expr.Expr { return expr.Convert(e, arg.Type()) }
	}
	return back, nil
}

// orderDistinct sorts the input of an aggregate with DISTINCT by the collation of its first argument, as PostgreSQL does to find duplicates.
func (c *calling) orderDistinct(call *plan.AggregateCall) error {
	name, err := c.a.keyCollation(call.Args[0], c.locs[0])
	if err == nil && len(call.OrderBy) == 0 && strings.HasSuffix(call.Func.Name, "_agg") && expr.Reorders(call.Args[0].Type(), name) {
		call.OrderBy = []plan.SortKey{{Expr: expr.OrderKey(call.Args[0], name)}}
	}
	return err
}
