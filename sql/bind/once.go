package bind

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// callsVolatileRoutine reports whether computing an expression twice may repeat the effects of a user's function.
func callsVolatileRoutine(e expr.Expr) (found bool) {
	plan.WalkExpr(e, 0, func(e expr.Expr, _ int) {
		c, ok := e.(*expr.Call)
		found = found || ok && c.Func.Routine != nil && c.Func.Volat == expr.Volatile
	})
	return found
}

// withEachOnce returns the expression that build makes of some operands, and computes each operand once however often build uses it.
func (a *analyzer) withEachOnce(operands []expr.Expr, build func([]expr.Expr) (expr.Expr, error)) (expr.Expr, error) {
	// The operands become the arguments of a call, and the built expression reads them as the columns of a row.
	call, columns := &expr.Call{}, slices.Clone(operands)
	for i, e := range operands {
		if !untyped(e) {
			columns[i] = &expr.Column{Index: len(call.Args), Typ: e.Type()}
			a.collations[columns[i]], call.Args = a.collationOf(e), append(call.Args, e)
		}
	}
	body, err := build(columns)
	if err == nil {
		body, err = a.collated(body)
	}
	if err != nil {
		return nil, err
	}
	eval, err := expr.Compile(body)
	call.Typ, call.Func = body.Type(), &expr.Func{Name: "once", Ret: body.Type().OID, Volat: expr.Volatile,
		Eval: func(ctx *expr.Ctx, args []row.Value) (row.Value, error) { return eval(ctx, args) }}
	return call, err
}

// volatileRow returns the one row of a query as a record if the query is volatile, and else nil.
func volatileRow(query plan.Node) expr.Expr {
	t := recordOf(query.Columns())
	whole := &plan.Project{Output: plan.Output{Cols: []plan.Column{{Name: "row", Type: t}}}, Input: query, Exprs: []expr.Expr{&expr.Record{Fields: plan.Identity(query), Typ: t}}}
	if e := (&expr.Subquery{Kind: expr.Scalar, Plan: whole, Correlated: plan.Outer(whole), Typ: t}); plan.Volatile(e) {
		return e
	}
	return nil
}

// refuseRepeatedRow refuses SET (a, b) = (SELECT f()) where the subquery would run for each column, which is anywhere but in UPDATE.
func refuseRepeatedRow(set []plan.SetColumn) error {
	if slices.ContainsFunc(plan.SharedRows(set), callsVolatileRoutine) {
		return errs.SQL(codes.FeatureNotSupported, "a subquery that assigns several columns in ON CONFLICT or MERGE cannot call a volatile function").
			WithHint("Declare the function STABLE or IMMUTABLE, or assign each column by itself.")
	}
	return nil
}
