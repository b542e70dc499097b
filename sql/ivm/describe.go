package ivm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file writes expressions and plans as text. The texts become the labels of operators, whose hash decides whether a checkpoint fits a
// view, so a changed text invalidates existing checkpoints. The file also has functions that walk a plan, and the check that a plan's
// result depends only on its inputs.

// describe returns the text of an expression for the labels of operators, and so for the plan's hash. Compare expressions with identify.
func describe(e expr.Expr) string {
	args := func(name string, xs ...expr.Expr) string { return name + "(" + describeAll(xs) + ")" }
	switch e := e.(type) {
	case nil:
		return "nothing"
	case *expr.Column:
		return fmt.Sprintf("%s$%d", strings.Repeat("outer ", e.Depth), e.Index)
	case *expr.Subquery: // The subquery's plan is left out here, because describeNode includes it.
		name := fmt.Sprintf("subquery %d", e.Kind)
		for _, f := range e.Ops {
			name += " " + f.Name
		}
		return args(name, e.Left...)
	case *expr.Const:
		if e.Value.IsNull() {
			return "null::" + e.Typ.StoredName()
		}
		return fmt.Sprintf("%q::%s", e.Value.StoredText(e.Typ), e.Typ.StoredName())
	case *expr.Call:
		if e.Func.IsOperator() && len(e.Args) == 2 {
			return "(" + describe(e.Args[0]) + " " + e.Func.Name + " " + describe(e.Args[1]) + ")"
		}
		if e.Func.Name == "time_bucket" && len(e.Args) > 2 {
			// Earlier releases ignored the origin for buckets of months. The different name changes the plan's hash, so that their checkpoints
			// do not load.
			return args("time_bucket aligned", e.Args...)
		}
		if strings.Contains(e.Func.Name, "_to_record") { // The names of the result columns decide which JSON fields are read.
			name := e.Func.Name
			for _, c := range e.Func.SetColumns {
				name += fmt.Sprintf(" %q", c.Name)
			}
			return args(name, e.Args...)
		}
		if e.VariadicArray {
			return args(e.Func.Name+" variadic", e.Args...)
		}
		return args(e.Func.Name, e.Args...)
	case *expr.Cast:
		return args("cast "+e.To.StoredName(), e.Arg)
	case *expr.And:
		return args("and", e.Args...)
	case *expr.Or:
		return args("or", e.Args...)
	case *expr.IsNull:
		return args(fmt.Sprintf("is null %v", !e.Negated), e.Arg)
	case *expr.BoolTest:
		return args(fmt.Sprintf("is %s %v", e.Value.Text(row.T(row.Bool)), !e.Negated), e.Arg)
	case *expr.Distinct:
		return args(fmt.Sprintf("distinct %v", !e.Negated), e.Left, e.Right)
	case *expr.MinMax:
		return args(fmt.Sprintf("greatest %v", !e.Least), e.Args...)
	case *expr.AnyAll:
		return args(fmt.Sprintf("%s any %v", e.Op.Name, !e.All), e.Left, e.Array)
	case *expr.Record:
		return args(fmt.Sprintf("record %q", e.Names()), e.Fields...)
	case *expr.Subscript:
		return args(fmt.Sprintf("subscript [%s : %s] slice %v", describeAll(e.Lower), describeAll(e.Upper), e.Slice), e.Arg)
	case *expr.Field:
		return args(fmt.Sprintf("field %d", e.Index), e.Arg)
	}
	return args(strings.ToLower(strings.TrimPrefix(fmt.Sprintf("%T", e), "*expr.")), expr.Children(e)...)
}

func describeTypes(types []row.Type) []string {
	names := make([]string, len(types))
	for i, t := range types {
		names[i] = t.StoredName()
	}
	return names
}

func describeAll(es []expr.Expr) string {
	texts := make([]string, len(es))
	for i, e := range es {
		texts[i] = describe(e)
	}
	return strings.Join(texts, ", ")
}

// describeNode returns a complete text of a plan, for the label of an operator that has the row executor run that plan.
func describeNode(n plan.Node) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s", strings.TrimPrefix(fmt.Sprintf("%T", n), "*plan."))
	switch n := n.(type) {
	case *plan.Scan:
		fmt.Fprintf(&b, " %s#%d", n.Relation.Name, n.Relation.ID)
	case *plan.CTEScan:
		fmt.Fprintf(&b, " %s", n.Binding.Name)
	case *plan.Join:
		fmt.Fprintf(&b, " %d lateral %v", n.Kind, n.Lateral)
	case *plan.SetOperation:
		fmt.Fprintf(&b, " %d all %v", n.Kind, n.All)
	case *plan.Aggregate:
		fmt.Fprintf(&b, " %v", n.Sets)
		for _, c := range n.Calls {
			fmt.Fprintf(&b, " %s/%d distinct %v filter %v%s", c.Func.Name, len(c.Args), c.Distinct, c.Filter != nil, describeDirections(c.OrderBy))
		}
	case *plan.Sort:
		b.WriteString(describeDirections(n.Keys))
	case *plan.Limit:
		fmt.Fprintf(&b, " offset %v ties %v", n.Offset != nil, n.WithTies)
	case *plan.Function:
		fmt.Fprintf(&b, " %v", describeTypes(n.OutputTypes()))
	case *plan.GapFill:
		b.WriteString(describeGapFill(n))
	case *plan.Match:
		b.WriteString(describeMatch(n))
	case *plan.Window:
		for _, c := range n.Calls {
			fmt.Fprintf(&b, " %s frame %d %d %d %d", c.Func.Name, c.Frame.Mode, c.Frame.Start.Kind, c.Frame.End.Kind, c.Frame.Exclude)
			fmt.Fprintf(&b, " arguments %d ignore nulls %v%s", len(c.Args), c.IgnoreNulls, describeDirections(c.OrderBy))
		}
	}
	if es := plan.Exprs(n); len(es) > 0 {
		fmt.Fprintf(&b, " [%s]", describeAll(es))
	}
	var parts []string
	for _, in := range inputsOf(n) {
		parts = append(parts, describeNode(in))
	}
	if len(parts) > 0 {
		fmt.Fprintf(&b, "(%s)", strings.Join(parts, "; "))
	}
	return b.String()
}

func describeDirections(keys []plan.SortKey) (text string) {
	for _, k := range keys {
		text += map[bool]string{false: " asc", true: " desc"}[k.Desc]
		if k.NullsFirst {
			text += " nulls first"
		}
	}
	return text
}

// inputsOf returns the nodes below n, including the queries of its common table expressions and subqueries.
func inputsOf(n plan.Node) []plan.Node {
	in := slices.Clone(n.Inputs())
	if w, ok := n.(*plan.With); ok {
		for _, b := range w.Bindings {
			for _, q := range []plan.Node{b.Query, b.Recursive} {
				if q != nil {
					in = append(in, q)
				}
			}
		}
	}
	for _, e := range plan.Exprs(n) {
		expr.Walk(e, func(x expr.Expr) bool {
			if s, ok := x.(*expr.Subquery); ok {
				if p, ok := s.Plan.(plan.Node); ok {
					in = append(in, p)
				}
			}
			return true
		})
	}
	return in
}

func visitNodes(n plan.Node, f func(plan.Node)) {
	f(n)
	for _, in := range inputsOf(n) {
		visitNodes(in, f)
	}
}

// rewrite applies f to e from the top down. f returns a replacement, or nil to descend into the children.
func rewrite(e expr.Expr, f func(expr.Expr) expr.Expr) expr.Expr {
	return expr.RewriteDown(e, func(x expr.Expr) (expr.Expr, bool) {
		r := f(x)
		return r, r != nil
	})
}

// timeZoneFunctions are the stable functions that depend on the time zone alone, which is fixed in a view.
var timeZoneFunctions = map[string]bool{"date_trunc": true, "date_part": true, "extract": true, "to_char": true, "timezone": true,
	"to_timestamp": true, "date": true, "time_bucket": true, "date_bin": true}

// formattingFunctions are the stable functions that depend on the time zone and on output settings such as DateStyle, which are all fixed
// in a view. A view from before catalog.StreamSemantics that calls one of them is not incremental, and keeps the class Recompute.
var formattingFunctions = []string{"generate_series", "make_timestamptz", "timestamptz", "overlaps", "to_date", "to_number", "format_date",
	"concat", "concat_ws", "format", "quote_literal", "quote_nullable", "array_to_string", "convert_from", "convert_to",
	"to_json", "to_jsonb", "row_to_json", "array_to_json", "json_build_array", "jsonb_build_array", "json_build_object", "jsonb_build_object",
	"json_to_record", "jsonb_to_record", "json_to_recordset", "jsonb_to_recordset"}

// checkFunctions returns a notIncremental error if a plan calls a function that depends on the time, the session or randomness. It also does
// so if the plan reads a relation that has no log of changes, such as a system table.
func checkFunctions(node plan.Node, semantics catalog.Semantics) (err error) {
	visitNodes(node, func(n plan.Node) {
		for _, e := range plan.Exprs(n) {
			expr.Walk(e, func(x expr.Expr) bool {
				c, ok := x.(*expr.Call)
				if !ok || err != nil {
					return err == nil
				}
				f := c.Func
				onlyFormats := semantics >= catalog.StreamSemantics && slices.Contains(formattingFunctions, f.Name)
				isFixedInView := timeZoneFunctions[f.Name] || onlyFormats
				readsSession := f.Volat == expr.Stable && !isFixedInView && !f.IsOperator()
				if f.Volat == expr.Volatile || readsSession {
					err = unsupported("function %s, which depends on more than its arguments", f.Name)
				}
				return err == nil
			})
		}
		if s, ok := n.(*plan.Scan); ok && (s.Relation.Kind == "system" || s.Relation.Kind == "view") {
			err = unsupported("relation %s, which has no log of changes", s.Relation.Name)
		}
	})
	return err
}
