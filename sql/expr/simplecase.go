package expr

import (
	"cmp"

	"github.com/miracledb/miracledb/internal/row"
)

// comparedValue is one WHEN of CASE subject WHEN value THEN .... equal compares the two, which it reads as columns 0 and 1 of a row. If the
// condition was folded, equal is nil and value is the whole condition.
type comparedValue struct {
	value, equal, then Evaluator
}

// compileSimpleCase compiles a Case that SharesSubject, so that the subject is computed once.
func compileSimpleCase(e *Case) (Evaluator, error) {
	var subject Expr = &Const{}
	var whens []comparedValue
	for _, w := range e.Whens {
		parts := []Expr{w.Cond, w.Then}
		if call, ok := w.Cond.(*Call); ok && len(call.Args) == 2 { // or else it was folded
			equal := *call
			equal.Args = []Expr{castsOverColumn(call.Args[0], &subject), &Column{Index: 1, Typ: call.Args[1].Type()}}
			parts = []Expr{call.Args[1], w.Then, &equal}
		}
		compiled, err := CompileAll(parts)
		if err != nil {
			return nil, err
		}
		compiled = append(compiled, nil)
		whens = append(whens, comparedValue{value: compiled[0], then: compiled[1], equal: compiled[2]})
	}
	ends, err := CompileAll([]Expr{subject, cmp.Or[Expr](e.Else, &Const{})})
	return func(ctx *Ctx, r row.Row) (row.Value, error) {
		left, err := ends[0](ctx, r)
		for i := 0; i < len(whens) && err == nil; i++ {
			var v row.Value
			if v, err = whens[i].value(ctx, r); err == nil && whens[i].equal != nil {
				v, err = whens[i].equal(ctx, row.Row{left, v})
			}
			if err == nil && !v.IsNull() && v.Bool() {
				return whens[i].then(ctx, r)
			}
		}
		if err != nil {
			return row.Null, err
		}
		return ends[1](ctx, r)
	}, err
}

// castsOverColumn returns e with column 0 in place of the expression under its casts, and stores that expression in inner. Each WHEN may
// cast the subject differently.
func castsOverColumn(e Expr, inner *Expr) Expr {
	if _, ok := e.(*Cast); ok {
		return MapChildren(e, func(arg Expr) Expr { return castsOverColumn(arg, inner) })
	}
	*inner = e
	return &Column{Typ: e.Type()}
}
