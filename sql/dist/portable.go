package dist

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// portable reports whether a worker can evaluate e with the same result as the coordinator. in is the placement of the rows that e reads,
// and outer has the placements of the surrounding rows.
func (p *placer) portable(e expr.Expr, in placement, outer []placement) bool {
	ok := true
	expr.Walk(e, func(e expr.Expr) bool {
		switch e := e.(type) {
		case *expr.Column:
			ok = ok && e.Depth <= len(outer)
		case *expr.Subquery:
			ok = ok && p.place(e.Plan.(plan.Node), append(slices.Clip(outer), in)).site == Anywhere
		default:
			ok = ok && (p.values == nil || sessionless(e))
		}
		return ok
	})
	return ok
}

// portableCalls is portable for the aggregates and window functions of an operator.
func (p *placer) portableCalls(n plan.Node) bool {
	var calls []expr.Expr
	switch n := n.(type) {
	case *plan.Aggregate:
		for _, c := range n.Calls {
			calls = append(calls, &expr.Call{Func: c.Func, Args: c.Args, Typ: c.Typ})
		}
	case *plan.Window:
		for _, c := range n.Calls {
			calls = append(calls, &expr.Call{Func: c.Func, Args: c.Args, Typ: c.Typ})
		}
	}
	return p.values == nil || !slices.ContainsFunc(calls, func(e expr.Expr) bool { return !sessionless(e) })
}

// sessionless reports whether the top node of an expression needs no more of the session than the Task that a worker is sent.
func sessionless(e expr.Expr) bool {
	types := []row.Type{e.Type()}
	for _, child := range expr.Children(e) {
		types = append(types, child.Type())
	}
	if slices.ContainsFunc(types, localType) {
		return false
	}
	switch e := e.(type) {
	case *expr.Cast:
		return !slices.ContainsFunc(types, namesObjects)
	case *expr.Call:
		f := e.Func
		isBuiltIn := slices.Contains(expr.Overloads(f.Name), f)
		if !isBuiltIn || f.Volat == expr.Volatile || f.NeedsSession() || f.Name == "format_type" {
			return false
		}
		isComparison := f.IsOperator() && e.Typ.OID == row.Bool
		return isComparison || !slices.ContainsFunc(types, namesObjects)
	}
	return true
}

// localType reports whether values of a type mean something only on this node: records that name their own fields, and enums
// with labels that are not committed.
func localType(t row.Type) bool {
	local := t.Open()
	t.MapEnums(func(t row.Type) row.Type {
		if enum := t.Enum(); enum != nil {
			committed := enum.Committed.Load()
			local = local || committed == nil || committed.Version < enum.Version
		}
		return t
	})
	return local
}

// namesObjects reports whether the text of a type's values comes from the session's catalog.
func namesObjects(t row.Type) bool {
	if fields, _ := t.Fields(); slices.ContainsFunc(fields, func(f row.Field) bool { return namesObjects(f.Type) }) {
		return true
	}
	oid := t.OID
	if row.IsArray(oid) {
		oid = row.ElementOf(oid)
	}
	return slices.Contains([]row.OID{row.RegClass, row.RegType, row.RegProc, row.RegProcedure, row.RegOper, row.RegOperator, row.RegNamespace, row.RegRole, row.AclItem}, oid)
}

// withSessionValues replaces calls such as current_user and current_setting('app.tenant') by their values, so that workers can apply
// the conditions and policies that use them.
func (p *placer) withSessionValues(n plan.Node) plan.Node {
	setsAny := false
	plan.WalkAll(n, func(e expr.Expr, _ int) { setsAny = setsAny || expr.CallOf(e, "set_config") != nil })
	return plan.RewriteExprs(n, func(e expr.Expr, _ int) expr.Expr {
		return expr.Rewrite(e, func(e expr.Expr) expr.Expr {
			switch e.(type) {
			case *expr.Call, *expr.Cast:
				if setsAny || sessionless(e) { // set_config could change a value while the statement runs.
					break
				}
				if v, ok := p.constant(e); ok {
					return &expr.Const{Value: v, Typ: e.Type()}
				}
			}
			return e
		})
	})
}

// harmless reports whether a condition raises no error, so that it may be evaluated before those to its left.
func harmless(cond expr.Expr) bool {
	ok := true
	expr.Walk(cond, func(e expr.Expr) bool {
		switch e := e.(type) {
		case *expr.Column, *expr.Const, *expr.Param, *expr.And, *expr.Or, *expr.Not, *expr.IsNull, *expr.Array:
		case *expr.Cast:
			ok = ok && e.Context == expr.Implicit && withoutWidening(e) != expr.Expr(e)
		case *expr.AnyAll:
			ok = ok && e.Op.Name == "="
		default:
			ok = ok && expr.CallOf(e, "=", "<>", "<", "<=", ">", ">=") != nil
		}
		return ok
	})
	return ok
}
