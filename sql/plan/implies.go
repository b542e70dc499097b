package plan

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// maxProofSteps bounds the search for a proof, which can take exponential time when AND and OR alternate in both conditions.
const maxProofSteps = 100_000

// mergeDistance is how many earlier terms of an AND or OR are searched for the same subject. It keeps long lists linear.
const mergeDistance = 32

// Implies reports whether where is true for every row for which all given conditions are true. It decides whether a partial index has all
// rows of a query, so it may miss an implication, but must never report one that does not hold.
func Implies(given []expr.Expr, where expr.Expr) bool {
	p := prover{steps: maxProofSteps}
	return p.implies(formulaOf(expr.Fold(expr.Unguarded(&expr.And{Args: given})), true), formulaOf(expr.Fold(where), true))
}

// formula is a condition without NOT and without a third truth value. It is either the test "the value of subject is in set", or the
// AND or OR of its terms. A condition that has no other reading is the subject of a test for true.
type formula struct {
	subject expr.Expr // nil for AND and OR
	set     valueSet

	or    bool
	terms []formula
}

// never is the formula that no row passes: an OR of nothing.
var never = formula{or: true}

// formulaOf returns the formula that holds exactly where a condition has a truth value. Where the condition is NULL, neither formula holds.
func formulaOf(cond expr.Expr, truth bool) formula {
	switch e := cond.(type) {
	case *expr.Const:
		return formula{or: e.Value.IsNull() || e.Value.Bool() != truth} // An OR of nothing never holds, and an AND of nothing always does.
	case *expr.Not:
		return formulaOf(e.Arg, !truth)
	case *expr.And:
		return connect(!truth, formulasOf(e.Args, truth))
	case *expr.Or:
		return connect(truth, formulasOf(e.Args, truth))
	case *expr.IsNull:
		if !e.Fields {
			return membership(e.Arg, valueSet{null: true}, truth != e.Negated)
		}
	case *expr.BoolTest:
		switch {
		case e.Value.IsNull():
			return membership(e.Arg, valueSet{null: true}, truth != e.Negated)
		case truth != e.Negated:
			return formulaOf(e.Arg, e.Value.Bool())
		}
		return membership(e.Arg, comparisonSet("=", e.Value), false)
	case *expr.Distinct:
		if f, ok := comparison(e.Eq, e.Left, e.Right, true); ok && f.subject != nil {
			return membership(f.subject, f.set, truth == e.Negated)
		}
	case *expr.Call:
		if len(e.Args) == 2 {
			if f, ok := comparison(e.Func, e.Args[0], e.Args[1], truth); ok {
				return f
			}
		}
	case *expr.AnyAll:
		return quantified(e, truth)
	}
	return opaque(cond, truth)
}

func formulasOf(conds []expr.Expr, truth bool) []formula {
	out := make([]formula, len(conds))
	for i, c := range conds {
		out[i] = formulaOf(c, truth)
	}
	return out
}

// opaque returns the test that a condition, which is not taken apart, has a truth value.
func opaque(cond expr.Expr, truth bool) formula {
	return formula{subject: cond, set: comparisonSet("=", row.NewBool(truth))}
}

// membership tests that a subject is in a set, or with inside false that it is not.
func membership(subject expr.Expr, set valueSet, inside bool) formula {
	if !inside {
		set = set.complement()
	}
	return formula{subject: WithoutRelabeling(subject), set: set}
}

var exchanged = map[string]string{"=": "=", "<>": "<>", "<": ">", "<=": ">=", ">": "<", ">=": "<="}

// comparison reads a comparison with a constant on either side. ok is false for anything else.
func comparison(op *expr.Func, left, right expr.Expr, truth bool) (_ formula, ok bool) {
	name := op.Name
	if _, constant := right.(*expr.Const); !constant {
		name, left, right = exchanged[name], right, left
	}
	k, constant := right.(*expr.Const)
	switch {
	case exchanged[name] == "" || !constant || !op.Strict || !canCut(left.Type(), k.Typ):
		return formula{}, false
	case k.Value.IsNull():
		return never, true
	}
	f := membership(left, comparisonSet(name, k.Value), truth)
	f.set.null = false
	return f, true
}

// quantified reads ANY and ALL, and so IN and NOT IN.
func quantified(e *expr.AnyAll, truth bool) formula {
	elements, known := elementsOf(e.Array)
	terms := make([]formula, len(elements))
	for i := 0; known && i < len(elements); i++ {
		terms[i], known = comparison(e.Op, e.Left, elements[i], truth)
	}
	some := truth != e.All
	switch {
	case known:
		return connect(some, terms)
	case some && e.Op.Strict: // one comparison has a truth value, which a NULL on the left would prevent
		return formula{terms: []formula{opaque(e, truth), membership(e.Left, valueSet{null: true}, false)}}
	}
	return opaque(e, truth)
}

// elementsOf returns the elements of a one-dimensional array that is written out or constant.
func elementsOf(array expr.Expr) (elements []expr.Expr, ok bool) {
	switch e := array.(type) {
	case *expr.Array:
		return e.Elems, !e.Nested
	case *expr.Const:
		if e.Value.Kind() != row.KindList {
			return nil, false
		}
		t := e.Typ.Element()
		for _, v := range e.Value.List() {
			if v.Kind() == row.KindList {
				return nil, false
			}
			elements = append(elements, &expr.Const{Value: v, Typ: t})
		}
		return elements, true
	}
	return nil, false
}

// connect returns the OR or the AND of some terms. Tests of one subject become one test.
func connect(or bool, terms []formula) formula {
	var flat []formula
	for _, t := range terms {
		if t.subject == nil && t.or == or {
			flat = append(flat, t.terms...)
		} else {
			flat = append(flat, t)
		}
	}
	out := formula{or: or}
	var sets [][]valueSet // for each term of out
	for _, t := range flat {
		from := max(0, len(out.terms)-mergeDistance)
		i := slices.IndexFunc(out.terms[from:], func(other formula) bool { return t.subject != nil && expr.Equal(t.subject, other.subject) })
		if i >= 0 {
			sets[from+i] = append(sets[from+i], t.set)
		} else {
			out.terms, sets = append(out.terms, t), append(sets, []valueSet{t.set})
		}
	}
	for i, list := range sets {
		if quorum := len(list); quorum > 1 {
			if or {
				quorum = 1
			}
			out.terms[i].set = combineSets(out.terms[i].subject.Type(), quorum, list...)
		}
	}
	if len(out.terms) == 1 {
		return out.terms[0]
	}
	return out
}

// prover searches for a proof within a number of steps.
type prover struct{ steps int }

func (p *prover) implies(given, goal formula) bool {
	p.steps--
	if p.steps < 0 {
		return false
	}
	follows := func(term formula) bool { return p.implies(given, term) }
	suffices := func(term formula) bool { return p.implies(term, goal) }
	switch {
	case given.subject == nil && given.or:
		return every(given.terms, suffices)
	case goal.subject == nil && !goal.or:
		return every(goal.terms, follows)
	case given.subject == nil || goal.subject == nil: // an AND is given, or an OR is the goal
		return slices.ContainsFunc(goal.terms, follows) || slices.ContainsFunc(given.terms, suffices)
	}
	t := goal.subject.Type()
	if expr.Equal(given.subject, goal.subject) {
		p.steps -= len(given.set.cuts) / 16 // A long IN list counts as several steps.
		return given.set.within(t, goal.set)
	}
	// "lower(name) = 'a'" says of name only that it is not NULL.
	isGoalSubject := func(e expr.Expr) bool { return expr.Equal(e, goal.subject) }
	if given.set.null || !expr.NullWith(given.subject, isGoalSubject) {
		return false
	}
	notNull := valueSet{fromStart: true}
	return notNull.within(t, goal.set)
}

func every(terms []formula, holds func(formula) bool) bool {
	return !slices.ContainsFunc(terms, func(f formula) bool { return !holds(f) })
}
