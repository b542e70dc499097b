package physical

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// Plan is a query with the decisions on how to run it. It is immutable, and must not be rewritten.
type Plan struct {
	Root plan.Node
	// Cost is the estimated CPU time, in microseconds.
	Cost        float64
	steps       map[plan.Node]*Step
	assumptions []assumption
}

// Step says how one operator runs.
type Step struct {
	// Rows is the estimated number of rows that the operator returns each time that it is read to its end.
	Rows float64
	// Path is set for a Scan. It covers the Filter directly above the Scan.
	Path *Path
	// Runs, for a Sort, an Aggregate or a Distinct, is an order that the input has. Each run of equal keys is processed by itself.
	Runs []plan.SortKey
	// Adaptive is set for a Join that may change its method while it runs.
	Adaptive *Adaptive
	// Seek is set for a Sort below a correlated Limit.
	Seek *Seek
}

// Step returns the decisions for an operator of the plan.
func (p *Plan) Step(n plan.Node) Step {
	if s := p.steps[n]; s != nil {
		return *s
	}
	return Step{}
}

// Paths returns the paths of the scans that are expected to run.
func (p *Plan) Paths() (paths []*Path) {
	plan.EachNode(p.Root, func(n plan.Node) {
		if path := p.Step(n).Path; path != nil {
			paths = append(paths, path)
		}
	})
	return paths
}

// IndexNames names the indexes of each scan.
func (p *Plan) IndexNames() map[*plan.Scan]string {
	names := map[*plan.Scan]string{}
	for n, s := range p.steps {
		if s.Path != nil {
			names[n.(*plan.Scan)] = strings.Join(s.Path.listIndexNames(), ", ")
		}
	}
	return names
}

// Adaptive is a join in two forms with the same left input. The plan shows the form that is expected to do most of the
// work.
type Adaptive struct {
	// Lookups is lateral, and runs first. Hash takes the remaining left rows once the lookups have cost Patience.
	Lookups, Hash *plan.Join
	Patience      float64
	// Ordered says that the left rows must keep their order, so Hash may run only if its table fits in memory.
	Ordered bool
}

// LookupCost returns the cost of a number of lookups, which together have read a number of rows.
func LookupCost(lookups, rows int) float64 {
	return float64(lookups)*seekCost + float64(rows)*fetchCost
}

// Seek replaces a Sort after it has run Patience times: its rows are then sorted once, and each surrounding row searches them.
type Seek struct {
	optimize.Seek
	Patience int
}

// Path is how a scan finds its rows: it reads its ranges one after the other.
type Path struct {
	// Of is the scan of the optimized plan.
	Of     *plan.Scan
	Ranges []*Range
	// Overlap says that a row may be in several ranges. It is returned once.
	Overlap bool
	// Columns lists the columns that are read, in rising order; nil: all.
	Columns []int
	// Few says that reading may stop after few rows.
	Few bool
	// Skip says that only the first row for each value of the index's first column is needed.
	Skip bool
	// Cost is the estimated cost of one scan.
	Cost float64
}

// Range is a part of the primary key or an index. Its expressions do not depend on the row.
type Range struct {
	Index *catalog.Index // nil: the primary key
	// Equal has the values of the leading columns. Low and High bound the next column, and exclude its NULLs.
	Equal     []Match
	Low, High *Bound
	// Contains is set instead of Equal, Low and High if Index is a gin index.
	Contains []plan.Inverted
	// Places is set instead of them if the rows are found by their ctid.
	Places *Places
	// Order has the directions of the leading columns, including the columns of Equal; nil: any order.
	Order []Direction
	// Rest is the condition that the bounds do not cover; nil: none.
	Rest expr.Expr
}

// Match says which values a column has.
type Match struct {
	// Value is nil for IS NULL.
	Value expr.Expr
	// List says that Value is an array of values, or the subquery of an IN with the values in its Column.
	List   bool
	Column int
}

// Bound is one end of a range.
type Bound struct {
	// Value is nil for the upper bound that excludes only NULLs.
	Value     expr.Expr
	Exclusive bool
	// Derive, if not nil, computes the bound from Value.
	Derive func(row.Value) row.Value
	// Loose says that Rest has the exact condition, so the bound is left out if it cannot be computed.
	Loose bool
}

// Direction is the order of one column.
type Direction struct{ Desc, NullsFirst bool }

// Uniform reports whether columns are in the order of one pass over an index, forwards or backwards.
func Uniform(order []Direction, desc bool) bool {
	return !slices.ContainsFunc(order, func(d Direction) bool { return d != Direction{desc, desc} })
}

// Key returns the places of the range's index or primary key. A place is a column number, or a negative number for an indexed expression.
func (r *Range) Key(rel *catalog.Relation) []int {
	if r.Index != nil {
		return r.Index.Columns
	}
	if rel.OnlyAdds() { // its rows are stored in the order of their arrival
		return nil
	}
	return rel.Key
}

// Bounded reports whether the range leaves out rows without reading them.
func (r *Range) Bounded() bool {
	hasBounds := len(r.Equal) > 0 || r.Low != nil || r.High != nil
	isPartialIndex := r.Index != nil && r.Index.Where != 0
	return hasBounds || isPartialIndex || len(r.Contains) > 0 || r.Places != nil
}

// listIndexNames returns the names of the indexes that the path reads, the primary key among them. A plain scan has none.
func (p *Path) listIndexNames() (names []string) {
	for _, r := range p.Ranges {
		name := p.Of.Relation.KeyName
		if r.Index != nil {
			name = r.Index.Name
		}
		if (r.Bounded() || r.Order != nil) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// Whole reports whether the scan is expected to read all rows of its relation.
func (p *Path) Whole() bool { return !p.Few && !p.Skip && !p.Ranges[0].Bounded() }

// OneRequest reports whether the path is one pass over one stretch of an index.
func (p *Path) OneRequest() bool {
	r := p.Ranges[0]
	hasList := slices.ContainsFunc(r.Equal, func(m Match) bool { return m.List })
	if len(p.Ranges) > 1 || p.Skip || r.Places != nil || hasList {
		return false
	}
	order := r.Order[min(len(r.Equal), len(r.Order)):]
	return len(order) == 0 || Uniform(order, order[0].Desc)
}

// Point reports whether the path reads one row by its primary key.
func (p *Path) Point() bool {
	r := p.Ranges[0]
	return len(p.Ranges) == 1 && r.Index == nil && r.isUnique(p.Of.Relation)
}

// isUnique reports whether the range has at most one row.
func (r *Range) isUnique(rel *catalog.Relation) bool {
	matchesWholeKey := len(r.Equal) > 0 && len(r.Equal) == len(r.Key(rel))
	isListOrNull := func(m Match) bool { return m.List || m.Value == nil } // A unique index may have many NULLs.
	return matchesWholeKey && r.hasUniqueKey() && !slices.ContainsFunc(r.Equal, isListOrNull)
}

// hasUniqueKey reports whether the range reads the primary key or an index that is unique at all times. A deferrable index may have
// duplicates within a transaction.
func (r *Range) hasUniqueKey() bool { return r.Index == nil || r.Index.Unique && !r.Index.Deferrable }
