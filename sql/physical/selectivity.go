package physical

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/statistics"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file estimates selectivity, which it calls a share: the fraction of a relation's rows that pass a condition. A place is a column
// number, or a negative number for an indexed expression. A term is a conjunct that compares a place with a value, so that statistics apply
// to it.

// manyValues is the length from which the values of a list are not looked up one by one.
const manyValues = 32

// manyBranches is the same for the alternatives of an OR.
const manyBranches = 300

func measureSize(env Environment, rel *catalog.Relation) float64 {
	if rows, ok := env.Rows(rel); ok {
		return max(1, rows)
	}
	return defaultRows
}

// estimateSize returns the number of rows of a relation.
func (p *planner) estimateSize(rel *catalog.Relation) float64 {
	return p.assume(question{rel: rel, kind: "size"}, defaultRows, func(env Environment) float64 { return measureSize(env, rel) })
}

// estimateShare estimates a fraction of a relation's rows from the statistics of one place, or returns otherwise if there are none. It
// records the estimate as a number of rows, which is what Plan.Holds compares.
func (p *planner) estimateShare(q question, otherwise float64, of func(Environment, *statistics.Column) float64) float64 {
	size := p.estimateSize(q.rel)
	return p.assume(q, size*otherwise, func(env Environment) float64 {
		share := otherwise
		if c := env.Column(q.rel, q.place); c != nil {
			share = of(env, c)
		}
		return share * measureSize(env, q.rel)
	}) / size
}

// estimateDistinct returns the number of different values at a place of a relation.
func (p *planner) estimateDistinct(rel *catalog.Relation, place int) float64 {
	if _, _, unique := rel.UniqueKey([]int{place}); unique {
		return p.estimateSize(rel)
	}
	otherwise := float64(defaultDistinct)
	if rel.TypeOf(place).OID == row.Bool {
		otherwise = 2
	}
	return p.assume(question{rel: rel, place: place, kind: "distinct"}, otherwise, func(env Environment) float64 {
		if c := env.Column(rel, place); c != nil {
			return c.Distinct
		}
		return otherwise
	})
}

// compileKnown compiles a value so that the planner can look it up in statistics. It returns nil if the value is not known before the
// statement runs, is a long list, or must be ignored because the planner is blind.
func (p *planner) compileKnown(e expr.Expr) early {
	if array, ok := e.(*expr.Array); p.blind || p.env == nil || ok && len(array.Elems) > manyValues {
		return nil
	}
	if _, compiled := p.values[e]; !compiled {
		p.values[e] = compileEarlyValue(e, expr.Stable)
	}
	return p.values[e]
}

// estimateListLength returns the number of values of an array or a subquery.
func (p *planner) estimateListLength(list expr.Expr) float64 {
	switch e := list.(type) {
	case *expr.Array:
		return float64(len(e.Elems))
	case *expr.Subquery:
		return p.estimateRows(e.Plan.(plan.Node))
	}
	value := compileEarlyValue(list, expr.Stable)
	if value == nil {
		return defaultList
	}
	return p.assume(question{kind: "length", a: list}, defaultList, func(env Environment) float64 {
		v, _ := value(env)
		if v.Kind() != row.KindList {
			return 1
		}
		return float64(max(1, len(v.List())))
	})
}

// estimateMatchShare returns the fraction of a relation's rows that an equality or a list selects.
func (p *planner) estimateMatchShare(rel *catalog.Relation, t *term) float64 {
	q := question{rel: rel, place: t.place, kind: "match", a: t.Value}
	if t.Value == nil {
		return p.estimateShare(q, 1.0/defaultDistinct, func(_ Environment, c *statistics.Column) float64 { return c.Equal(row.Null) })
	}
	count := 1.0
	if t.kind == among {
		count = p.estimateListLength(t.Value)
	}
	typical, value := count/p.estimateDistinct(rel, t.place), p.compileKnown(t.Value)
	if _, _, unique := rel.UniqueKey([]int{t.place}); unique {
		return min(1, typical)
	}
	if value == nil {
		q.a = nil
		q.kind = "typical"
		return min(1, count*p.estimateShare(q, typical/count, func(_ Environment, c *statistics.Column) float64 { return c.Typical() }))
	}
	list := t.kind == among
	return min(1, p.estimateShare(q, typical, func(env Environment, c *statistics.Column) (share float64) {
		v, ok := value(env)
		values := []row.Value{v}
		if list && v.Kind() == row.KindList {
			values = v.List()
		}
		if !ok || len(values) > manyValues {
			return float64(len(values)) * c.Typical()
		}
		for _, v := range values {
			if !v.IsNull() && v.Kind() != row.KindList {
				share += c.Equal(v)
			}
		}
		return share
	}))
}

// estimateRangeShare returns the fraction of a relation's rows between two bounds, of which one may be nil.
func (p *planner) estimateRangeShare(rel *catalog.Relation, place int, low, high *term) float64 {
	var bounds [2]Bound
	var values [2]early
	otherwise, known := 1.0, true
	for i, t := range []*term{low, high} {
		if t != nil && t.Value != nil {
			bounds[i], values[i], otherwise = t.Bound, p.compileKnown(t.Value), otherwise*halfOpenShare
			known = known && values[i] != nil
		}
	}
	if otherwise < halfOpenShare { // There are two bounds.
		otherwise = betweenShare
	}
	if !known && otherwise == betweenShare {
		return p.estimateBandShare(rel, place, low.Value, high.Value)
	} else if !known {
		return otherwise
	}
	q := question{rel: rel, place: place, kind: "range", a: bounds[0].Value, b: bounds[1].Value}
	return p.estimateShare(q, otherwise, func(env Environment, c *statistics.Column) float64 {
		var limits [2]statistics.Limit
		for i, value := range values {
			if value == nil {
				continue
			}
			v, ok := value(env)
			if !ok || v.IsNull() {
				return otherwise
			}
			if bounds[i].Derive != nil {
				v = bounds[i].Derive(v)
			}
			limits[i] = statistics.Limit{Value: v, Exclusive: bounds[i].Exclusive}
		}
		return c.Between(limits[0], limits[1])
	})
}

// findTightestBounds returns the most selective lower and upper bound on a place. Either may be nil.
func (p *planner) findTightestBounds(rel *catalog.Relation, terms []term, place int) (low, high *term) {
	share := func(from, to *term) float64 { return p.estimateRangeShare(rel, place, from, to) }
	for i := range terms {
		switch t := &terms[i]; {
		case t.place != place:
		case t.kind == above && (low == nil || share(t, nil) < share(low, nil)):
			low = t
		case t.kind == below && (high == nil || high.Value == nil || share(nil, t) < share(nil, high)):
			high = t
		}
	}
	return low, high
}

// estimateSelectivity returns the fraction of an operator's rows that pass all conjuncts. Different columns count as independent.
func (p *planner) estimateSelectivity(in plan.Node, conjuncts []expr.Expr) float64 {
	share := 1.0
	var terms []term
	if s, ok := in.(*plan.Scan); ok {
		terms = collectTerms(s.Relation, conjuncts)
		for i, t := range terms {
			if slices.ContainsFunc(terms[:i], func(earlier term) bool { return earlier.place == t.place }) {
				continue
			}
			if match := findMatch(terms, t.place); match != nil {
				share *= p.estimateMatchShare(s.Relation, match)
			} else {
				low, high := p.findTightestBounds(s.Relation, terms, t.place)
				share *= p.estimateRangeShare(s.Relation, t.place, low, high)
			}
		}
	}
	for _, c := range conjuncts {
		if !slices.ContainsFunc(terms, func(t term) bool { return t.of == c }) {
			share *= p.estimateOtherShare(in, c)
		}
	}
	return min(1, max(share, 1e-12))
}

// findMatch returns an equality on a place, else a list, else nil.
func findMatch(terms []term, place int) *term {
	if t := find(terms, place, equals); t != nil {
		return t
	}
	return find(terms, place, among)
}

// estimateOtherShare returns the selectivity of a condition that is no term. in may be nil.
func (p *planner) estimateOtherShare(in plan.Node, cond expr.Expr) float64 {
	if c, ok := cond.(*expr.Const); ok {
		return number(!c.Value.IsNull() && c.Value.Bool())
	} else if isFixed(cond) {
		return 1
	}
	if s, ok := in.(*plan.Scan); ok {
		if places := findPlaces(s.Relation, cond); places != nil {
			return min(1, p.estimatePlaces(places)/p.estimateSize(s.Relation))
		}
	}
	switch e := cond.(type) {
	case *expr.Or:
		defer p.blindIf(len(e.Args) > manyBranches)()
		none := 1.0
		for _, arg := range e.Args {
			none *= 1 - p.estimateSelectivity(in, expr.Conjuncts(arg))
		}
		return 1 - none
	case *expr.Not:
		return max(1-p.estimateSelectivity(in, expr.Conjuncts(e.Arg)), 1.0/defaultDistinct)
	case *expr.AnyAll:
		if !e.All && e.Op.Name == "=" {
			return min(1, p.estimateListLength(e.Array)/defaultDistinct)
		}
		return 0.9
	case *expr.Call:
		return p.estimateCallShare(in, e)
	}
	return 0.5
}

func (p *planner) estimateCallShare(in plan.Node, call *expr.Call) float64 {
	switch call.Func.Name {
	case "=":
		return 1.0 / defaultDistinct
	case "<>":
		equal := &expr.Call{Func: expr.Lookup("=", call.Func.Args...), Args: call.Args, Typ: call.Typ}
		if equal.Func == nil {
			return 0.9
		}
		return max(1-p.estimateSelectivity(in, []expr.Expr{equal}), rareShare)
	case "<", "<=", ">", ">=":
		return halfOpenShare
	case "~~", "~~*", "~", "~*":
		return 0.05
	case "!~~", "!~~*", "!~", "!~*":
		return 0.95
	case "@>", "<@", "&&", "?", "?|", "?&", "@@":
		return p.estimateSearchShare(in, call)
	}
	return 0.5
}

// blindIf makes estimates ignore the values in conditions, until the result is called.
func (p *planner) blindIf(blind bool) (restore func()) {
	was := p.blind
	p.blind = was || blind
	return func() { p.blind = was }
}
