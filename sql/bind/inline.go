package bind

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/routine"
	"github.com/miracledb/miracledb/views/catalog"
)

// Bounds of inlining: the calls of one statement, and the length of a body.
const (
	maxInlined     = 200
	maxInlinedBody = 4096
)

// inline returns the body of a function in SQL in the place of its call, or nil if that could change a result.
func (a *analyzer) inline(call *expr.Call, fn *routine.Function, in *catalog.Snapshot) expr.Expr {
	r, calls := fn.Def, a.o.Calls
	if a.keepsCalls || a.collating || !inlinable(fn) {
		return nil
	}
	isRecursive := slices.Contains(calls.inlining, r)
	if isRecursive || calls.inlined >= maxInlined {
		return nil
	}
	o := a.o
	if call.Func.Routine.Sealed {
		o = sealedOptions(in, r)
	} else if a.o.Stored || a.view != nil || a.defining { // its names are resolved by the role and the search path of the reader
		return nil
	}
	p, err := routine.Program(r)
	if err != nil || len(p.SQL) != 1 {
		return nil
	}
	if sel := p.SQL[0].Statement.Tree.GetSelectStmt(); sel == nil || len(sel.FromClause) > 0 {
		return nil
	}
	o.Variables, o.Calls, o.ParamTypes, o.newBody = fn.Variables(p, p.SQL[0]), calls, nil, false
	calls.inlining, calls.inlined = append(calls.inlining, r), calls.inlined+1
	st, _, err := Analyze(p.SQL[0].Statement, o)
	calls.inlining = calls.inlining[:len(calls.inlining)-1]
	if err != nil {
		return nil
	}
	body := plan.SoleExpression(st)
	if body == nil || !expr.CanCast(body.Type().OID, call.Typ.OID, expr.Assignment) || !substitutable(body, call) {
		return nil
	}
	if body.Type() != call.Typ {
		body = &expr.Cast{Arg: body, To: call.Typ, Context: expr.Assignment}
	}
	return expr.RewriteDown(body, func(e expr.Expr) (expr.Expr, bool) {
		if p, ok := e.(*expr.Param); ok {
			return call.Args[p.N-1], true
		}
		return e, false
	})
}

// inlinable reports whether a function's declaration allows its body to replace a call.
func inlinable(fn *routine.Function) bool {
	r := fn.Def
	changesSession := r.SecurityDefiner || len(r.Settings) > 0
	if r.Language != "sql" || changesSession || len(r.Body) > maxInlinedBody {
		return false
	}
	returnsScalar := !r.Set && len(r.Outputs()) == 0 && r.Result != row.Void && fn.Result.OID != row.Record
	isCheckedOrOpen := func(t routine.Type) bool { return t.Check != nil || t.Open() }
	return returnsScalar && !isCheckedOrOpen(fn.Result) && !slices.ContainsFunc(fn.Params, isCheckedOrOpen)
}

// substitutable reports whether a body with the arguments of a call in it has the call's volatility and strictness, and computes each
// argument once.
func substitutable(body expr.Expr, call *expr.Call) bool {
	_, bare := body.(*expr.Param) // the call would be taken for a column
	uses, ok := make([]int, len(call.Args)), !bare
	expr.Walk(body, func(e expr.Expr) bool {
		switch e := e.(type) {
		case *expr.Param:
			uses[e.N-1]++
		case *expr.Call:
			ok = ok && e.Func.Volat <= call.Func.Volat
		}
		return ok
	})
	for i, arg := range call.Args {
		switch arg.(type) {
		case *expr.Column, *expr.Const, *expr.Param:
		default:
			ok = ok && uses[i] == 1 && !plan.Volatile(arg) && !expr.HasSet(arg)
		}
		if ok && call.Func.Strict { // The body must be NULL whenever this argument is.
			ok = expr.NullWith(body, func(e expr.Expr) bool {
				p, isParam := e.(*expr.Param)
				return isParam && p.N == i+1
			})
		}
	}
	return ok
}
