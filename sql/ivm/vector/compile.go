package vector

import (
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// This file compiles an expression into a tree of nodes, each of which computes a vector for a whole batch. A node gets a mask of the active
// rows. AND, OR, CASE and COALESCE narrow that mask for their later arguments, so that an expression cannot fail on a row for which SQL would
// not evaluate it.

// compile returns the function (a node) that computes e for a whole batch. It uses a specialized loop if there is one, and otherwise computes
// e row by row.
func (p *Program) compile(e expr.Expr) (node, error) {
	switch e := e.(type) {
	case *expr.Column:
		if e.Depth != 0 || e.Index >= len(p.types) {
			return nil, errs.New(errs.Unsupported, "a column of an outer query")
		}
		return func(b *batch, _ []bool) (*vec, error) { return b.column(e.Index, e.Typ), nil }, nil
	case *expr.Const:
		v := constant(e.Value, e.Typ)
		return func(*batch, []bool) (*vec, error) { return v, nil }, nil
	case *expr.Param, *expr.Subquery:
		return nil, errs.New(errs.Unsupported, "a parameter or a subquery in an expression")
	case *expr.And:
		return p.compileLogic(e.Args, false)
	case *expr.Or:
		return p.compileLogic(e.Args, true)
	case *expr.Not:
		return p.compileNot(e)
	case *expr.IsNull:
		// IS NULL of a composite value may have to test its fields, so it is computed row by row.
		if e.Arg.Type().OID != row.Record {
			return p.compileIsNull(e)
		}
	case *expr.Case:
		return p.compileCase(e)
	case *expr.Coalesce:
		return p.compileCoalesce(e)
	case *expr.NullIf:
		// The loop handles NULLIF(x, integer constant) with the built-in equality. Eq.Routine is set if a user has defined the equality.
		c, ok := e.Right.(*expr.Const)
		isIntConstant := ok && !c.Value.IsNull() && formOf(c.Typ) == ints
		if isIntConstant && e.Eq.Routine == nil && comparable(e.Left.Type(), c.Typ) {
			return p.compileNullIf(e.Left, c.Value.Int())
		}
	case *expr.Call, *expr.Cast, *expr.AnyAll:
		n, err := p.compileFast(e)
		if n != nil || err != nil {
			return n, err
		}
	}
	return p.compileRows(e)
}

// constant returns a vector that has the value v in every row. It stores the value once, and its mask of 0 maps every index to that entry.
func constant(v row.Value, t row.Type) *vec {
	c := &vec{form: formOf(t)}
	if v.IsNull() {
		c.null = []bool{true}
	}
	switch c.form {
	case ints:
		c.ints = []int64{v.Int()}
	case floats:
		c.floats = []float64{v.Float()}
	case bools:
		c.bools = []bool{v.Bool()}
	case texts:
		c.texts = []string{v.Str()}
	case numerics:
		c.decimals = make([]decimal, 1)
		c.setNumeric(0, v)
	default:
		c.values = []row.Value{v}
	}
	return c
}

// newVec returns a vector of n zero entries in the representation f, for the caller to fill.
func newVec(f form, n int) *vec {
	v := &vec{form: f, mask: -1}
	switch f {
	case ints:
		v.ints = make([]int64, n)
	case floats:
		v.floats = make([]float64, n)
	case bools:
		v.bools = make([]bool, n)
	case texts:
		v.texts = make([]string, n)
	case numerics:
		v.decimals = make([]decimal, n)
	default:
		v.values = make([]row.Value, n)
	}
	return v
}

// set stores x, which may be NULL, in entry i of the vector.
func (v *vec) set(i int, x row.Value) {
	if x.IsNull() {
		if v.null == nil {
			v.null = make([]bool, max(len(v.ints), len(v.floats), len(v.bools), len(v.texts), len(v.decimals), len(v.values)))
		}
		v.null[i] = true
		return
	}
	switch v.form {
	case ints:
		v.ints[i] = x.Int()
	case floats:
		v.floats[i] = x.Float()
	case bools:
		v.bools[i] = x.Bool()
	case texts:
		v.texts[i] = x.Str()
	case numerics:
		v.setNumeric(i, x)
	default:
		v.values[i] = x
	}
}

// compileRows compiles e into a node that evaluates it one row at a time, with the ordinary evaluator of package expr. It is the fallback for
// expressions without a specialized loop.
func (p *Program) compileRows(e expr.Expr) (node, error) {
	var bad error
	expr.Walk(e, func(x expr.Expr) bool {
		switch x := x.(type) {
		case *expr.Subquery, *expr.Param:
			bad = errs.New(errs.Unsupported, "a parameter or a subquery in an expression")
		case *expr.Column:
			if x.Depth != 0 {
				bad = errs.New(errs.Unsupported, "a column of an outer query")
			}
		}
		return bad == nil
	})
	if bad != nil {
		return nil, bad
	}
	eval, err := expr.Compile(e)
	if err != nil {
		return nil, err
	}
	// This flag affects only the hash of the plan, and not the evaluation (see Program.Fast).
	p.fast = false
	used := map[int]bool{}
	Columns(e, used)
	cols := make([]int, 0, len(used))
	for c := range used {
		cols = append(cols, c)
	}
	slices.Sort(cols)
	types, f := p.types, formOf(e.Type())
	compute := func(b *batch, i int) (row.Value, error) { return eval(b.ctx, b.rowAt(types, cols, i)) }
	// An expression of a single column may get a cache of its results, keyed by the value of that column.
	if len(cols) == 1 {
		compute = remembering(compute, e, cols[0], types[cols[0]])
	}
	return func(b *batch, active []bool) (*vec, error) {
		out := newVec(f, b.n)
		for i := range b.n {
			if active != nil && !active[i] {
				continue
			}
			x, err := compute(b, i)
			if err == nil {
				err = b.count(x)
			}
			if err != nil {
				return nil, err
			}
			out.set(i, x)
		}
		return out, nil
	}, nil
}

// compileLogic compiles AND or OR. decisive is the value of an argument that decides the result: false for AND, and true for OR. Each
// argument is computed only for the rows in which no earlier argument had that value.
func (p *Program) compileLogic(args []expr.Expr, decisive bool) (node, error) {
	nodes := make([]node, len(args))
	for i, a := range args {
		n, err := p.compile(a)
		if err != nil {
			return nil, err
		}
		nodes[i] = n
	}
	return func(b *batch, active []bool) (*vec, error) {
		out := newVec(bools, b.n)
		// open marks the rows whose result is still undecided.
		open := make([]bool, b.n)
		for i := range open {
			open[i] = active == nil || active[i]
			out.bools[i] = !decisive
		}
		for _, n := range nodes {
			v, err := n(b, open)
			if err != nil {
				return nil, err
			}
			// Without NULLs the loop needs no branch. For booleans != is XOR, so it flips open and the result in exactly the rows that this
			// argument decides.
			if v.null == nil && out.null == nil {
				for i, undecided := range open {
					decides := bit(undecided)&bit(v.bools[i&v.mask] == decisive) != 0
					open[i], out.bools[i] = undecided != decides, out.bools[i] != decides
				}
				continue
			}
			// A NULL argument makes the result NULL but leaves the row open, because a later argument may still decide it.
			for i := range open {
				switch {
				case !open[i]:
				case v.isNull(i):
					if out.null == nil {
						out.null = make([]bool, b.n)
					}
					out.null[i] = true
				case v.bools[i&v.mask] == decisive:
					open[i], out.bools[i] = false, decisive
					if out.null != nil {
						out.null[i] = false
					}
				}
			}
		}
		return out, nil
	}, nil
}

// compileCondition compiles the condition of a filter, in which NULL counts as false. Unlike in compileLogic, a NULL therefore ends the
// evaluation of an AND. Each conjunct is computed only for the rows in which all earlier conjuncts are true, as in evaluation row by row.
func (p *Program) compileCondition(e expr.Expr) (_ node, err error) {
	and, ok := e.(*expr.And)
	if !ok {
		return p.compile(e)
	}
	nodes := make([]node, len(and.Args))
	for i, a := range and.Args {
		if nodes[i], err = p.compileCondition(a); err != nil {
			return nil, err
		}
	}
	return func(b *batch, active []bool) (*vec, error) {
		out := newVec(bools, b.n)
		for i := range out.bools {
			out.bools[i] = active == nil || active[i]
		}
		for _, n := range nodes {
			v, err := n(b, out.bools)
			if err != nil {
				return nil, err
			}
			for i, open := range out.bools {
				out.bools[i] = bit(open)&bit(!v.isNull(i))&bit(v.bools[i&v.mask]) != 0
			}
		}
		return out, nil
	}, nil
}

func (p *Program) compileNot(e *expr.Not) (node, error) {
	arg, err := p.compile(e.Arg)
	if err != nil {
		return nil, err
	}
	return func(b *batch, active []bool) (*vec, error) {
		v, err := arg(b, active)
		if err != nil {
			return nil, err
		}
		out := &vec{form: bools, mask: v.mask, null: v.null, bools: make([]bool, len(v.bools))}
		for i, x := range v.bools {
			out.bools[i] = !x
		}
		return out, nil
	}, nil
}

func (p *Program) compileIsNull(e *expr.IsNull) (node, error) {
	arg, err := p.compile(e.Arg)
	if err != nil {
		return nil, err
	}
	return func(b *batch, active []bool) (*vec, error) {
		v, err := arg(b, active)
		if err != nil {
			return nil, err
		}
		out := newVec(bools, b.n)
		for i := range out.bools {
			out.bools[i] = v.isNull(i) != e.Negated
		}
		return out, nil
	}, nil
}

// compileCase compiles CASE. Each branch is computed only for the rows in which its condition is the first to be true.
func (p *Program) compileCase(e *expr.Case) (node, error) {
	var conds, thens []node
	for _, w := range e.Whens {
		c, err := p.compile(w.Cond)
		if err != nil {
			return nil, err
		}
		t, err := p.compile(w.Then)
		if err != nil {
			return nil, err
		}
		conds, thens = append(conds, c), append(thens, t)
	}
	otherwise := func(*batch, []bool) (*vec, error) { return constant(row.Null, e.Typ), nil }
	if e.Else != nil {
		n, err := p.compile(e.Else)
		if err != nil {
			return nil, err
		}
		otherwise = n
	}
	return func(b *batch, active []bool) (*vec, error) {
		out := newVec(formOf(e.Typ), b.n)
		open := make([]bool, b.n)
		for i := range open {
			open[i] = active == nil || active[i]
		}
		for k, cond := range conds {
			c, err := cond(b, open)
			if err != nil {
				return nil, err
			}
			taken := make([]bool, b.n)
			for i := range open {
				if open[i] && !c.isNull(i) && c.bools[i&c.mask] {
					taken[i], open[i] = true, false
				}
			}
			if err := out.fill(b, thens[k], taken, e.Typ); err != nil {
				return nil, err
			}
		}
		return out, out.fill(b, otherwise, open, e.Typ)
	}, nil
}

// fill evaluates n for each row i for which where[i] is true, and copies the results into the same entries of v.
func (v *vec) fill(b *batch, n node, where []bool, t row.Type) error {
	if !slices.Contains(where, true) {
		return nil
	}
	from, err := n(b, where)
	if err != nil {
		return err
	}
	for i, w := range where {
		if w {
			v.set(i, from.value(i, t))
		}
	}
	return nil
}

// compileNullIf compiles NULLIF(e, excluded) for an integer expression and a constant, which is the usual guard against division by zero.
func (p *Program) compileNullIf(e expr.Expr, excluded int64) (node, error) {
	// Earlier releases computed NULLIF row by row. The flag is part of the plan's hash, which must match existing checkpoints, so it stays
	// false.
	p.fast = false
	arg, err := p.compile(e)
	if err != nil {
		return nil, err
	}
	return func(b *batch, active []bool) (*vec, error) {
		v, err := arg(b, active)
		if err != nil || !slices.Contains(v.ints, excluded) {
			return v, err
		}
		out := &vec{form: ints, mask: v.mask, ints: v.ints, null: make([]bool, len(v.ints))}
		for i, x := range v.ints {
			out.null[i] = x == excluded || v.isNull(i)
		}
		return out, nil
	}, nil
}

func (p *Program) compileCoalesce(e *expr.Coalesce) (node, error) {
	nodes := make([]node, len(e.Args))
	for i, a := range e.Args {
		n, err := p.compile(a)
		if err != nil {
			return nil, err
		}
		nodes[i] = n
	}
	return func(b *batch, active []bool) (*vec, error) {
		v, err := nodes[0](b, active)
		// If the first argument has no NULL and already has the result's type, it is the result.
		if err != nil || v.null == nil && e.Args[0].Type() == e.Typ {
			return v, err
		}
		out := newVec(formOf(e.Typ), b.n)
		open := make([]bool, b.n)
		for i := range open {
			open[i] = active == nil || active[i]
		}
		for k := 0; k < len(nodes) && slices.Contains(open, true); k++ {
			if k > 0 {
				if v, err = nodes[k](b, open); err != nil {
					return nil, err
				}
			}
			for i := range open {
				if open[i] && !v.isNull(i) {
					out.set(i, v.value(i, e.Typ))
					open[i] = false
				}
			}
		}
		for i := range open {
			if open[i] {
				out.set(i, row.Null)
			}
		}
		return out, nil
	}, nil
}

// Columns adds to set the index of each input column that e reads. It ignores references to the columns of an outer query.
func Columns(e expr.Expr, set map[int]bool) {
	expr.Walk(e, func(x expr.Expr) bool {
		if c, ok := x.(*expr.Column); ok && c.Depth == 0 {
			set[c.Index] = true
		}
		return true
	})
}
