package expr

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// Evaluator computes an expression over one row. It may be used by several goroutines at once, each with its own Ctx.
type Evaluator = func(ctx *Ctx, r row.Row) (row.Value, error)

// Predicate computes a condition: NULL is false.
type Predicate = func(ctx *Ctx, r row.Row) (bool, error)

// Compile turns a checked expression into closures. Errors are of expressions that cannot be computed here: 0A000.
func Compile(e Expr) (Evaluator, error) {
	switch e := e.(type) {
	case *Column:
		return compileColumn(e), nil
	case *Const:
		v := e.Value
		return func(*Ctx, row.Row) (row.Value, error) { return v, nil }, nil
	case *Param:
		return compileParam(e), nil
	case *Call:
		f, err := compileCall(e)
		if err != nil || !builds(e.Typ) && !row.IsArray(e.Typ.OID) {
			return f, err
		}
		return checked(f), nil
	case *Cast:
		return compileCast(e)
	case *And:
		return compileLogic(e.Args, false)
	case *Or:
		return compileLogic(e.Args, true)
	case *Not:
		return compileNot(e)
	case *IsNull:
		return compileIsNull(e)
	case *BoolTest:
		return compileBoolTest(e)
	case *Distinct:
		return compileDistinct(e)
	case *Case:
		return compileCase(e)
	case *Coalesce:
		return compileCoalesce(e)
	case *MinMax:
		return compileMinMax(e)
	case *NullIf:
		return compileNullIf(e)
	case *AnyAll:
		return compileAnyAll(e)
	case *Array:
		return compileArray(e)
	case *Record:
		return compileRecord(e)
	case *Field:
		return compileField(e)
	case *Subscript:
		return compileSubscript(e)
	case *Subquery:
		return compileSubquery(e)
	}
	return nil, errs.SQL(codes.FeatureNotSupported, "cannot evaluate an expression of kind %T", e)
}

// CompileAll compiles a list.
func CompileAll(list []Expr) ([]Evaluator, error) {
	out := make([]Evaluator, len(list))
	for i, e := range list {
		var err error
		if out[i], err = Compile(e); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func compileColumn(e *Column) Evaluator {
	index := e.Index
	if e.Depth == 0 {
		return func(_ *Ctx, r row.Row) (row.Value, error) { return r[index], nil }
	}
	depth := e.Depth
	return func(ctx *Ctx, _ row.Row) (row.Value, error) {
		return ctx.Outer[len(ctx.Outer)-depth][index], nil
	}
}

func compileParam(e *Param) Evaluator {
	n := e.N
	return func(ctx *Ctx, _ row.Row) (row.Value, error) {
		if n > len(ctx.Params) {
			return row.Null, errs.SQL(codes.UndefinedParameter, "there is no parameter $%d", n)
		}
		return ctx.Params[n-1], nil
	}
}

// argTypes are the types of a list of expressions.
func argTypes(list []Expr) []row.Type {
	ts := make([]row.Type, len(list))
	for i, e := range list {
		ts[i] = e.Type()
	}
	return ts
}

// largeValue is the size of a text from which checked tests the memory budget and whether the statement is canceled.
const largeValue = 1 << 20

// builds reports whether values of the type can be large.
func builds(t row.Type) bool {
	k := row.KindOf(t.OID)
	return k == row.KindText || k == row.KindBytes
}

// checked wraps a call whose result may be large. It reports the size to a routine's Meter, and after a large text it tests the memory
// budget and for cancellation. Without that, a batch of a thousand rows with huge values could not be interrupted.
func checked(f Evaluator) Evaluator {
	return func(ctx *Ctx, r row.Row) (row.Value, error) {
		v, err := f(ctx, r)
		if size := int64(len(v.Str()) + len(v.List())*row.ValueBytes); size >= MeteredBytes && err == nil && ctx != nil && ctx.Meter != nil {
			err = ctx.Meter.Computed(size)
		}
		if err != nil || v.IsNull() || len(v.Str()) < largeValue {
			return v, err
		}
		if err = ctx.Fits(int64(len(v.Str()))); err == nil && ctx.Check != nil {
			err = ctx.Check()
		}
		return v, err
	}
}

func compileCall(e *Call) (Evaluator, error) {
	f := e.Func
	if f.Kind != ScalarFunc {
		return nil, errs.SQL(codes.FeatureNotSupported, "function %s cannot be called here", f.Name).At(e.Pos)
	}
	args, err := CompileAll(e.Args)
	if err != nil {
		return nil, err
	}
	// A strict call normally stops at its first NULL argument. An eager one computes all arguments first, for their effects.
	eager := f.Strict && outlastsNull(e.Args...)
	if f.Strict && !eager && !e.VariadicArray && resultSize[f.Name] == nil {
		switch {
		case len(args) == 1 && f.eval1 != nil:
			return compileUnary(f, args[0]), nil
		case len(args) == 2 && f.eval2 != nil:
			return compileBinary(f, args, e.Args), nil
		}
	}
	if eval := compileFixedBuckets(e, args); eval != nil {
		return eval, nil
	}
	types := argTypes(e.Args)
	if e.VariadicArray {
		types = append(types[:len(types)-1], types[len(types)-1].Element().WithoutMod())
	}
	eval := f.Bind(types, e.Typ)
	if eval == nil {
		return nil, errs.SQL(codes.FeatureNotSupported, "function %s is not supported", f.Name).At(e.Pos)
	}
	stopsAtNull, spread := f.Strict && !eager, e.VariadicArray
	return func(ctx *Ctx, r row.Row) (row.Value, error) {
		values := make([]row.Value, len(args))
		for i, a := range args {
			v, err := a(ctx, r)
			if err != nil || stopsAtNull && v.IsNull() {
				return row.Null, err
			}
			values[i] = v
		}
		if eager && slices.ContainsFunc(values, row.Value.IsNull) {
			return row.Null, nil
		}
		if spread {
			last := values[len(values)-1]
			if last.IsNull() && f.Name != "format" { // format treats a NULL array as no arguments.
				return row.Null, nil
			}
			values = append(values[:len(values)-1:len(values)-1], Elements(last)...)
		}
		return eval(ctx, values)
	}, nil
}

// outlastsNull reports whether operands must be computed even after one of them was NULL, because they have effects. As in PostgreSQL,
// a constant NULL decides the result beforehand.
func outlastsNull(operands ...Expr) (effects bool) {
	for i, operand := range operands {
		if c, ok := operand.(*Const); ok && c.Value.IsNull() {
			return false
		}
		effects = effects || i > 0 && hasEffects(operand)
	}
	return effects
}

func hasEffects(root Expr) (found bool) {
	Walk(root, func(e Expr) bool {
		switch e := e.(type) {
		case *Call:
			found = found || e.Func.HasEffects()
		case *Subquery:
			found = found || e.Effects
		}
		return !found
	})
	return found
}

// Elements are the values of an array of any number of dimensions, in their order: what VARIADIC passes on.
func Elements(array row.Value) []row.Value {
	list := array.List()
	if len(list) == 0 || list[0].Kind() != row.KindList {
		return list
	}
	var out []row.Value
	for _, inner := range list {
		out = append(out, Elements(inner)...)
	}
	return out
}

func compileUnary(f *Func, arg Evaluator) Evaluator {
	eval := f.eval1
	return func(ctx *Ctx, r row.Row) (row.Value, error) {
		v, err := arg(ctx, r)
		if err != nil || v.IsNull() {
			return row.Null, err
		}
		return eval(v)
	}
}

// compileBinary avoids a closure call for a side that is a column or constant: the usual shape of a condition.
func compileBinary(f *Func, args []Evaluator, exprs []Expr) Evaluator {
	eval, left, right := f.eval2, args[0], args[1]
	lc, leftColumn := exprs[0].(*Column)
	rc, rightConst := exprs[1].(*Const)
	switch {
	case leftColumn && lc.Depth == 0 && rightConst:
		index, b := lc.Index, rc.Value
		if b.IsNull() {
			return func(*Ctx, row.Row) (row.Value, error) { return row.Null, nil }
		}
		return func(_ *Ctx, r row.Row) (row.Value, error) {
			if r[index].IsNull() {
				return row.Null, nil
			}
			return eval(r[index], b)
		}
	case leftColumn && lc.Depth == 0:
		index := lc.Index
		return func(ctx *Ctx, r row.Row) (row.Value, error) {
			b, err := right(ctx, r)
			if err != nil || b.IsNull() || r[index].IsNull() {
				return row.Null, err
			}
			return eval(r[index], b)
		}
	}
	return func(ctx *Ctx, r row.Row) (row.Value, error) {
		a, err := left(ctx, r)
		if err != nil || a.IsNull() {
			return row.Null, err
		}
		b, err := right(ctx, r)
		if err != nil || b.IsNull() {
			return row.Null, err
		}
		return eval(a, b)
	}
}

// CompilePredicate compiles a condition of a Filter or join.
func CompilePredicate(e Expr) (Predicate, error) {
	if and, ok := e.(*And); ok {
		list := make([]Predicate, len(and.Args))
		for i, a := range and.Args {
			var err error
			if list[i], err = CompilePredicate(a); err != nil {
				return nil, err
			}
		}
		return func(ctx *Ctx, r row.Row) (bool, error) {
			for _, p := range list {
				if ok, err := p(ctx, r); !ok || err != nil {
					return false, err
				}
			}
			return true, nil
		}, nil
	}
	eval, err := Compile(e)
	if err != nil {
		return nil, err
	}
	return func(ctx *Ctx, r row.Row) (bool, error) {
		v, err := eval(ctx, r)
		return err == nil && !v.IsNull() && v.Bool(), err
	}, nil
}

// compileLogic is AND (decisive false) or OR (decisive true), three-valued.
func compileLogic(list []Expr, decisive bool) (Evaluator, error) {
	args, err := CompileAll(list)
	if err != nil {
		return nil, err
	}
	return func(ctx *Ctx, r row.Row) (row.Value, error) {
		null := false
		for _, a := range args {
			v, err := a(ctx, r)
			if err != nil {
				return row.Null, err
			}
			switch {
			case v.IsNull():
				null = true
			case v.Bool() == decisive:
				return v, nil
			}
		}
		if null {
			return row.Null, nil
		}
		return row.NewBool(!decisive), nil
	}, nil
}

func compileNot(e *Not) (Evaluator, error) {
	arg, err := Compile(e.Arg)
	if err != nil {
		return nil, err
	}
	return func(ctx *Ctx, r row.Row) (row.Value, error) {
		v, err := arg(ctx, r)
		if err != nil || v.IsNull() {
			return row.Null, err
		}
		return row.NewBool(!v.Bool()), nil
	}, nil
}

func compileIsNull(e *IsNull) (Evaluator, error) {
	arg, err := Compile(e.Arg)
	if err != nil {
		return nil, err
	}
	negated := e.Negated
	if !e.Fields {
		return func(ctx *Ctx, r row.Row) (row.Value, error) {
			v, err := arg(ctx, r)
			return row.NewBool(v.IsNull() != negated), err
		}, nil
	}
	return func(ctx *Ctx, r row.Row) (row.Value, error) {
		v, err := arg(ctx, r)
		if err != nil || v.IsNull() {
			return row.NewBool(!negated), err
		}
		for _, f := range v.List() { // every field must be NULL, or every field not
			if f.IsNull() == negated {
				return row.NewBool(false), nil
			}
		}
		return row.NewBool(true), nil
	}, nil
}

func compileBoolTest(e *BoolTest) (Evaluator, error) {
	arg, err := Compile(e.Arg)
	if err != nil {
		return nil, err
	}
	want, negated := e.Value, e.Negated
	return func(ctx *Ctx, r row.Row) (row.Value, error) {
		v, err := arg(ctx, r)
		is := v.IsNull() == want.IsNull() && (v.IsNull() || v.Bool() == want.Bool())
		return row.NewBool(is != negated), err
	}, nil
}

// equality returns the operator eq as a function of two values, for the types of left and right. ANY and ALL pass other operators than =.
func equality(eq *Func, left, right Expr) func(ctx *Ctx, a, b row.Value) (row.Value, error) {
	if eq.eval2 != nil {
		eval := eq.eval2
		return func(_ *Ctx, a, b row.Value) (row.Value, error) { return eval(a, b) }
	}
	eval := eq.Bind([]row.Type{left.Type(), right.Type()}, row.T(row.Bool))
	return func(ctx *Ctx, a, b row.Value) (row.Value, error) { return eval(ctx, []row.Value{a, b}) }
}

func compileDistinct(e *Distinct) (Evaluator, error) {
	args, err := CompileAll([]Expr{e.Left, e.Right})
	if err != nil {
		return nil, err
	}
	equal, negated := equality(e.Eq, e.Left, e.Right), e.Negated
	return func(ctx *Ctx, r row.Row) (row.Value, error) {
		a, err := args[0](ctx, r)
		if err != nil {
			return row.Null, err
		}
		b, err := args[1](ctx, r)
		if err != nil {
			return row.Null, err
		}
		distinct := a.IsNull() != b.IsNull()
		if !a.IsNull() && !b.IsNull() {
			v, err := equal(ctx, a, b)
			if err != nil {
				return row.Null, err
			}
			distinct = v.IsNull() || !v.Bool()
		}
		return row.NewBool(distinct != negated), nil
	}, nil
}

func compileCase(e *Case) (Evaluator, error) {
	if e.SharesSubject {
		return compileSimpleCase(e)
	}
	conds := make([]Predicate, len(e.Whens))
	thens := make([]Evaluator, len(e.Whens))
	var err error
	for i, w := range e.Whens {
		if conds[i], err = CompilePredicate(w.Cond); err != nil {
			return nil, err
		}
		if thens[i], err = Compile(w.Then); err != nil {
			return nil, err
		}
	}
	otherwise := Evaluator(func(*Ctx, row.Row) (row.Value, error) { return row.Null, nil })
	if e.Else != nil {
		if otherwise, err = Compile(e.Else); err != nil {
			return nil, err
		}
	}
	return func(ctx *Ctx, r row.Row) (row.Value, error) {
		for i, c := range conds {
			ok, err := c(ctx, r)
			if err != nil {
				return row.Null, err
			}
			if ok {
				return thens[i](ctx, r)
			}
		}
		return otherwise(ctx, r)
	}, nil
}

func compileCoalesce(e *Coalesce) (Evaluator, error) {
	args, err := CompileAll(e.Args)
	if err != nil {
		return nil, err
	}
	return func(ctx *Ctx, r row.Row) (row.Value, error) {
		for _, a := range args {
			if v, err := a(ctx, r); err != nil || !v.IsNull() {
				return v, err
			}
		}
		return row.Null, nil
	}, nil
}

func compileMinMax(e *MinMax) (Evaluator, error) {
	args, err := CompileAll(e.Args)
	if err != nil {
		return nil, err
	}
	t, least := e.Typ, e.Least
	return func(ctx *Ctx, r row.Row) (row.Value, error) {
		best := row.Null
		for _, a := range args {
			v, err := a(ctx, r)
			if err != nil {
				return row.Null, err
			}
			if v.IsNull() {
				continue
			}
			if best.IsNull() {
				best = v
			} else if c := row.CompareTyped(t, v, best); c != 0 && (c < 0) == least {
				best = v
			}
		}
		return best, nil
	}, nil
}

func compileNullIf(e *NullIf) (Evaluator, error) {
	args, err := CompileAll([]Expr{e.Left, e.Right})
	if err != nil {
		return nil, err
	}
	equal := equality(e.Eq, e.Left, e.Right)
	eager := outlastsNull(e.Left, e.Right)
	return func(ctx *Ctx, r row.Row) (row.Value, error) {
		a, err := args[0](ctx, r)
		if err != nil || a.IsNull() && !eager {
			return row.Null, err
		}
		b, err := args[1](ctx, r)
		if err != nil || a.IsNull() || b.IsNull() {
			return a, err
		}
		v, err := equal(ctx, a, b)
		if err != nil || !v.IsNull() && v.Bool() {
			return row.Null, err
		}
		return a, nil
	}, nil
}
