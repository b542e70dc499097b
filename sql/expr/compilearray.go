package expr

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// hashedList is the length from which a constant IN list is searched by hash.
const hashedList = 9

// compileAnyAll is "left op ANY (array)" and ALL: the first element that decides ends the search.
func compileAnyAll(e *AnyAll) (Evaluator, error) {
	left, err := Compile(e.Left)
	if err != nil {
		return nil, err
	}
	if list := constantElements(e.Array); len(list) >= hashedList {
		if !e.All && e.Op.Hashable() {
			return compileInSet(e, left, list), nil
		}
		if equal := Lookup("=", e.Op.Args...); e.All && e.Op.Name == "<>" && equal != nil && equal.Hashable() {
			return Compile(&Not{Arg: &AnyAll{Op: equal, Left: e.Left, Array: e.Array}})
		}
	}
	array, err := Compile(e.Array)
	if err != nil {
		return nil, err
	}
	elem := e.Array.Type().Element().WithoutMod()
	test := equality(e.Op, e.Left, &Const{Typ: elem})
	all := e.All
	return func(ctx *Ctx, r row.Row) (row.Value, error) {
		a, err := left(ctx, r)
		if err != nil {
			return row.Null, err
		}
		list, err := array(ctx, r)
		if err != nil || list.IsNull() {
			return row.Null, err
		}
		return quantify(ctx, a, Elements(list), test, all)
	}, nil
}

// constantElements returns the elements of an array of constants, or nil. A long IN list is too large for Fold to make it one constant.
func constantElements(array Expr) (list []row.Value) {
	switch e := array.(type) {
	case *Const:
		return Elements(e.Value)
	case *Array:
		if e.Nested || !constants(e.Elems) {
			return nil
		}
		for _, element := range e.Elems {
			list = append(list, element.(*Const).Value)
		}
	}
	return list
}

// quantify is the three-valued ANY or ALL over the elements.
func quantify(ctx *Ctx, a row.Value, list []row.Value, test func(*Ctx, row.Value, row.Value) (row.Value, error), all bool) (row.Value, error) {
	null := false
	for _, b := range list {
		if a.IsNull() || b.IsNull() {
			null = true
			continue
		}
		v, err := test(ctx, a, b)
		if err != nil {
			return row.Null, err
		}
		switch {
		case v.IsNull():
			null = true
		case v.Bool() != all:
			return v, nil
		}
	}
	if null {
		return row.Null, nil
	}
	return row.NewBool(all), nil
}

// compileInSet looks a value up in a long constant list by its hash.
func compileInSet(e *AnyAll, left Evaluator, list []row.Value) Evaluator {
	t := e.Left.Type()
	set := make(map[uint64][]row.Value, len(list))
	null := false
	for _, v := range list {
		if v.IsNull() {
			null = true
			continue
		}
		h := row.HashTyped(t, v)
		set[h] = append(set[h], v)
	}
	return func(ctx *Ctx, r row.Row) (row.Value, error) {
		v, err := left(ctx, r)
		if err != nil || v.IsNull() {
			return row.Null, err
		}
		for _, x := range set[row.HashTyped(t, v)] {
			if row.CompareTyped(t, v, x) == 0 {
				return row.NewBool(true), nil
			}
		}
		if null {
			return row.Null, nil
		}
		return row.NewBool(false), nil
	}
}

func compileArray(e *Array) (Evaluator, error) {
	elems, err := CompileAll(e.Elems)
	if err != nil {
		return nil, err
	}
	nested := e.Nested
	return func(ctx *Ctx, r row.Row) (row.Value, error) {
		out := make([]row.Value, len(elems))
		for i, x := range elems {
			v, err := x(ctx, r)
			if err != nil {
				return row.Null, err
			}
			if nested && i > 0 && !slices.Equal(dimensions(v), dimensions(out[0])) {
				return row.Null, errs.SQL(codes.ArraySubscript, "multidimensional arrays must have array expressions with matching dimensions")
			}
			out[i] = v
		}
		if nested && len(out) > 0 && len(out[0].List()) == 0 {
			return row.NewList(nil), nil
		}
		if nested && len(out) > 0 && len(dimensions(out[0])) >= maxDimensions {
			return row.Null, errDimensions
		}
		return row.NewList(out), nil
	}, nil
}

// compileSubscript is array[i] and array[l:u]; for jsonb a field or element. Out of bounds is NULL or empty.
func compileSubscript(e *Subscript) (Evaluator, error) {
	arg, err := Compile(e.Arg)
	if err != nil {
		return nil, err
	}
	// bounds has the lower and the upper bound of each dimension. An omitted bound is nil, and a plain subscript is a lower bound.
	bounds := make([][2]Evaluator, max(len(e.Lower), len(e.Upper)))
	for i := range bounds {
		for side, list := range [2][]Expr{e.Lower, e.Upper} {
			if i < len(list) && list[i] != nil {
				if bounds[i][side], err = Compile(list[i]); err != nil {
					return nil, err
				}
			}
		}
	}
	if e.Arg.Type().OID == row.JSONB {
		return subscriptJSON(arg, bounds), nil
	}
	// int2vector and oidvector count from 0.
	base := int64(1)
	if oid := e.Arg.Type().OID; oid == row.Int2Vector || oid == row.OidVector {
		base = 0
	}
	slice, eager := e.Slice, slices.ContainsFunc(slices.Concat(e.Lower, e.Upper), hasEffects)
	return func(ctx *Ctx, r row.Row) (row.Value, error) {
		v, err := arg(ctx, r)
		if err != nil || v.IsNull() {
			return row.Null, err
		}
		var lo, hi [8]row.Value
		if len(bounds) > maxDimensions {
			return row.Null, errDimensions
		}
		null := false
		for i, b := range bounds {
			for side, to := range [2]*row.Value{&lo[i], &hi[i]} {
				if b[side] == nil {
					continue
				}
				if *to, err = b[side](ctx, r); err != nil || to.IsNull() && !eager {
					return row.Null, err
				}
				null = null || to.IsNull()
			}
		}
		if null {
			return row.Null, nil
		}
		if slice {
			return sliceArray(v, lo[:len(bounds)], hi[:len(bounds)], bounds, base), nil
		}
		for i := range bounds {
			n := lo[i].Int() - base
			list := v.List()
			if v.Kind() != row.KindList || n < 0 || n >= int64(len(list)) {
				return row.Null, nil
			}
			v = list[n]
		}
		if v.Kind() == row.KindList { // fewer subscripts than dimensions
			return row.Null, nil
		}
		return v, nil
	}, nil
}

func sliceArray(v row.Value, lo, hi []row.Value, bounds [][2]Evaluator, base int64) row.Value {
	if len(lo) == 0 || v.Kind() != row.KindList {
		return v
	}
	list := v.List()
	from, to := int64(0), int64(len(list))
	if bounds[0][0] != nil {
		from = max(lo[0].Int()-base, 0)
	}
	if bounds[0][1] != nil {
		to = min(hi[0].Int()-base+1, to)
	}
	if from >= to {
		return row.NewList(nil)
	}
	if len(lo) == 1 {
		return row.NewList(list[from:to:to])
	}
	out := make([]row.Value, 0, to-from)
	for _, x := range list[from:to] {
		inner := sliceArray(x, lo[1:], hi[1:], bounds[1:], base)
		if len(inner.List()) == 0 {
			return row.NewList(nil)
		}
		out = append(out, inner)
	}
	return row.NewList(out)
}
