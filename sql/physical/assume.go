package physical

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/statistics"
	"github.com/miracledb/miracledb/views/catalog"
)

// A plan is cached and run again with other parameters and newer statistics. So the planner records each measurement that it relies on as
// an assumption, and Plan.Holds repeats those measurements before the plan is reused.

// Environment is what is known when a statement is about to run.
type Environment interface {
	// Rows returns the size of a relation; ok is false if it is not known.
	Rows(rel *catalog.Relation) (rows float64, ok bool)
	// Column returns the statistics of a column or an indexed expression, or nil.
	Column(rel *catalog.Relation, place int) *statistics.Column
	// Indexed reports whether the statement can read an index's entries.
	Indexed(rel *catalog.Relation, index *catalog.Index) bool
	// Context has the statement's parameters.
	Context() *expr.Ctx
}

// assumption is a measurement, and the value that it had when the plan was chosen. The value is an estimated number of rows, which may
// drift. With exact it is the outcome of a test, which must not change.
type assumption struct {
	measure func(Environment) float64
	was     float64
	exact   bool
}

// An estimate holds while it stays within a factor of its first value. Differences of a few rows do not count.
const tolerance, fewRows = 3, 8

// Holds reports whether the plan suits an environment. A plan that does not hold may return wrong rows: it may have left out
// conditions that the parameters decided.
func (p *Plan) Holds(env Environment) bool {
	for _, a := range p.assumptions {
		now := a.measure(env)
		hasGrown := now+fewRows > tolerance*(a.was+fewRows)
		hasShrunk := a.was+fewRows > tolerance*(now+fewRows)
		if hasGrown || hasShrunk || a.exact && now != a.was {
			return false
		}
	}
	return true
}

// forgetEstimates removes the estimates from a plan that only reads one row by its primary key. No statistics lead to a better plan.
func (p *Plan) forgetEstimates() {
	byKey := true
	plan.EachNode(p.Root, func(n plan.Node) {
		switch n.(type) {
		case *plan.Project, *plan.Filter, *plan.LockRows:
			byKey = byKey && !plan.HasSubquery(n)
		default:
			byKey = byKey && p.Step(n).Path != nil && p.Step(n).Path.Point()
		}
	})
	if byKey {
		p.assumptions = slices.DeleteFunc(p.assumptions, func(a assumption) bool { return !a.exact })
	}
}

// question identifies a measurement, so that it is recorded once.
type question struct {
	rel   *catalog.Relation
	place int
	kind  string
	a, b  expr.Expr
}

// assume takes a measurement, or returns otherwise if there is no environment.
func (p *planner) assume(q question, otherwise float64, measure func(Environment) float64) float64 {
	if p.env == nil {
		return otherwise
	}
	was, asked := p.answers[q]
	if !asked {
		was = measure(p.env)
		p.answers[q], p.assumptions = was, append(p.assumptions, assumption{measure: measure, was: was})
	}
	return was
}

// require takes a measurement as assume does, and records that the plan holds only while its outcome is exactly the same.
func (p *planner) require(q question, otherwise float64, test func(Environment) float64) float64 {
	before := len(p.assumptions)
	was := p.assume(q, otherwise, test)
	if len(p.assumptions) > before {
		p.assumptions[before].exact = true
	}
	return was
}

func number(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// early computes a value before the statement runs; ok is false if that fails.
type early func(Environment) (v row.Value, ok bool)

// compileEarlyValue compiles an expression of constants and parameters, so that the planner can compute it. It returns nil if the
// expression reads a row, runs a query, or calls a function that is more volatile than most.
func compileEarlyValue(e expr.Expr, most expr.Volatility) early {
	if c, ok := e.(*expr.Const); ok {
		return func(Environment) (row.Value, bool) { return c.Value, true }
	}
	possible := e != nil && (most != expr.Immutable || !expr.ReadsSettings(e))
	expr.Walk(e, func(e expr.Expr) bool {
		switch e := e.(type) {
		case *expr.Column, *expr.Subquery:
			possible = false
		case *expr.Call:
			isVolatilityAllowed := e.Func.Volat == expr.Immutable || e.Func.Volat == most
			isBuiltInScalar := e.Func.Kind == expr.ScalarFunc && e.Func.Routine == nil
			possible = possible && isVolatilityAllowed && isBuiltInScalar && !e.Func.Queries
		}
		return possible
	})
	if !possible {
		return nil
	}
	eval, err := expr.Compile(e)
	if err != nil {
		return nil
	}
	return func(env Environment) (row.Value, bool) {
		v, err := eval(env.Context(), nil)
		return v, err == nil
	}
}

// settle removes the alternatives of a condition that the parameters decide, as in "$1 IS NULL OR id > $1". NULL counts as false.
// It also moves NOT into comparisons.
func (p *planner) settle(cond expr.Expr) expr.Expr {
	switch e := cond.(type) {
	case *expr.And:
		return expr.MapChildren(e, p.settle)
	case *expr.Or:
		settled := expr.MapChildren(e, func(arg expr.Expr) expr.Expr {
			if holds, known := p.isDecided(arg); known {
				return &expr.Const{Value: row.NewBool(holds), Typ: row.T(row.Bool)}
			}
			return p.settle(arg)
		})
		if settled != cond {
			return expr.Fold(settled)
		}
	case *expr.Not:
		if opposite := negate(e.Arg); opposite != nil {
			return p.settle(opposite)
		}
	case *expr.Case:
		if holds, known := p.isDecided(e.Whens[0].Cond); known && holds {
			return p.settle(e.Whens[0].Then)
		} else if known && len(e.Whens) == 1 && e.Else != nil {
			return p.settle(e.Else)
		}
	}
	return cond
}

// isDecided reports whether the parameters alone decide a condition, and whether it is true then. The recorded outcome is 1 for true, 0 for
// false or NULL, and -1 for unknown.
func (p *planner) isDecided(cond expr.Expr) (holds, known bool) {
	value := compileEarlyValue(cond, expr.Immutable)
	if value == nil {
		return false, false
	}
	outcome := p.require(question{kind: "truth", a: cond}, -1, func(env Environment) float64 {
		v, ok := value(env)
		if !ok {
			return -1
		}
		return number(!v.IsNull() && v.Bool())
	})
	return outcome == 1, outcome >= 0
}
