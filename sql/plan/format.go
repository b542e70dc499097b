package plan

import (
	"fmt"
	"strings"

	"github.com/miracledb/miracledb/sql/expr"
)

// Step is an operator as EXPLAIN shows it.
type Step struct {
	// Node is nil for the statement of a data-modifying WITH, which is Modify.
	Node   Node
	Modify Statement
	// Filter is the operator above Node if it is shown as a detail of it.
	Filter *Filter
	// Replaces are the leaves that Node is shown in place of, the outermost first.
	Replaces []Node
	Title    string
	Details  []Detail
	// Subplan names the subquery or the common table expression of the parent that the step computes. It is "" for an input.
	Subplan  string
	Children []*Step
}

// Detail is a property of a Step, with a list of values or a single one.
type Detail struct {
	Name   string
	Values []string
}

// Display holds what a plan alone does not say about its steps. Each field may be nil.
type Display struct {
	// Indexes names the indexes that scans use.
	Indexes map[*Scan]string
	// Replace returns the plan to show in place of a leaf, or nil.
	Replace func(Node) Node
	// Split divides the condition over an index scan into the part that the index answers and the rest. Either may be nil.
	Split func(*Filter) (bounds, rest expr.Expr)
}

// Describe returns the steps of a plan.
func Describe(n Node, d Display) *Step { return (&planPrinter{Display: d}).node(n) }

// Format writes a plan as EXPLAIN shows it. by names the indexes that scans use.
func Format(n Node, by map[*Scan]string) string { return Describe(n, Display{Indexes: by}).String() }

// String has one operator on each line, its details below it, and its inputs indented.
func (s *Step) String() string {
	var b strings.Builder
	s.write(&b, 0)
	return b.String()
}

func (s *Step) write(b *strings.Builder, depth int) {
	in := strings.Repeat(" ", 6*depth+2)
	if depth > 0 {
		b.WriteString(in[6:] + "->  ")
	}
	b.WriteString(s.Title + "\n")
	for _, d := range s.Details {
		fmt.Fprintf(b, "%s%s: %s\n", in, d.Name, strings.Join(d.Values, ", "))
	}
	for i, child := range s.Children {
		if child.Subplan != "" && (i == 0 || s.Children[i-1].Subplan != child.Subplan) {
			b.WriteString(in + child.Subplan + "\n")
		}
		child.write(b, depth+1)
	}
}

// Add appends a detail, unless it has no values.
func (s *Step) Add(name string, values ...string) {
	if len(values) > 0 {
		s.Details = append(s.Details, Detail{name, values})
	}
}

// planPrinter describes a plan. The subqueries of an operator's expressions are numbered and come before its inputs.
type planPrinter struct {
	Display
	plans   int              // how many subqueries have a number
	waiting []*expr.Subquery // those of the current operator, whose plans are still to be described
	first   int              // the number of waiting[0]
}

// node describes an operator with what is below it.
func (p *planPrinter) node(n Node) *Step {
	if p.Replace != nil {
		if shown := p.Replace(n); shown != nil {
			s := p.node(shown)
			s.Replaces = append([]Node{n}, s.Replaces...)
			return s
		}
	}
	if f, ok := n.(*Filter); ok && shownWithFilter(f.Input) {
		return p.operator(f.Input, f)
	}
	return p.operator(n, nil)
}

// shownWithFilter reports whether a filter above an operator is shown as a line of it.
func shownWithFilter(n Node) bool {
	switch n.(type) {
	case *Scan, *Function, *Values, *CTEScan, *Aggregate, *Join:
		return true
	}
	return false
}

// operator describes an operator; filter may be nil.
func (p *planPrinter) operator(n Node, filter *Filter) *Step {
	s := &Step{Node: n, Filter: filter, Title: p.title(n)}
	outer, first := p.waiting, p.first
	p.waiting, p.first = nil, p.plans+1
	p.details(n, s.Add)
	if filter != nil {
		p.condition(s)
	}
	if w, ok := n.(*With); ok {
		p.bindings(w, s)
	}
	for i := 0; i < len(p.waiting); i++ {
		kind := "InitPlan"
		if p.waiting[i].Correlated {
			kind = "SubPlan"
		}
		s.addSubplan(fmt.Sprintf("%s %d", kind, p.first+i), p.node(p.waiting[i].Plan.(Node)))
	}
	p.waiting, p.first = outer, first
	inputs := n.Inputs()
	if locks, ok := n.(*LockRows); ok { // the plan that rechecks a changed row is not shown
		inputs = []Node{locks.Input}
	}
	for _, in := range inputs {
		s.Children = append(s.Children, p.node(in))
	}
	return s
}

func (p *planPrinter) condition(s *Step) {
	rest := s.Filter.Cond
	if scan, ok := s.Node.(*Scan); ok && p.Split != nil && p.Indexes[scan] != "" {
		var bounds expr.Expr
		if bounds, rest = p.Split(s.Filter); bounds != nil {
			s.Add("Index Cond", p.expr(bounds))
		}
	}
	if rest != nil {
		s.Add("Filter", p.expr(rest))
	}
}

func (s *Step) addSubplan(name string, child *Step) {
	child.Subplan, s.Children = name, append(s.Children, child)
}

func (p *planPrinter) bindings(w *With, s *Step) {
	for _, b := range w.Bindings {
		name := "CTE " + b.Name
		if b.Recursive != nil {
			name = "Recursive " + name
		}
		if b.Modify != nil {
			s.addSubplan(name, &Step{Modify: b.Modify, Title: b.Modify.Tag()})
		}
		for _, query := range []Node{b.Query, b.Recursive} {
			if query != nil {
				s.addSubplan(name, p.node(query))
			}
		}
	}
}

// title names an operator as PostgreSQL does.
func (p *planPrinter) title(n Node) string {
	switch n := n.(type) {
	case *Scan:
		s := "Scan on " + n.Relation.Name
		if index := p.Indexes[n]; index != "" {
			s = "Index Scan using " + index + " on " + n.Relation.Name
		}
		if n.Alias != "" && n.Alias != n.Relation.Name {
			s += " " + n.Alias
		}
		return s
	case *Values:
		if len(n.Cols) == 0 {
			return "Result"
		}
		return fmt.Sprintf("Values Scan (%d rows)", len(n.Rows))
	case *Function:
		return "Function Scan"
	case *ProjectSet:
		return "ProjectSet"
	case *Filter:
		return "Filter"
	case *Project:
		return "Project"
	case *Join:
		return joinTitle(n)
	case *Aggregate:
		if len(n.Groups) == 0 {
			return "Aggregate"
		}
		return "HashAggregate"
	case *GapFill:
		return "GapFill"
	case *Match:
		return "MatchRecognize"
	case *Window:
		return "WindowAgg"
	case *Sort:
		return "Sort"
	case *LockRows:
		return "LockRows"
	case *Limit:
		if n.WithTies {
			return "Limit with Ties"
		}
		return "Limit"
	case *Distinct:
		return "Unique"
	case *SetOperation:
		if n.Kind == Union && n.All {
			return "Append"
		}
		s := "HashSetOp " + [...]string{"Union", "Intersect", "Except"}[n.Kind]
		if n.All {
			s += " All"
		}
		return s
	case *With:
		return "With"
	case *Secured:
		return "Row Security"
	case *CTEScan:
		return "CTE Scan on " + n.Binding.Name
	}
	return fmt.Sprintf("%T", n)
}

func joinTitle(j *Join) string {
	kind := [...]string{"", " Left", " Right", " Full", " Semi", " Anti"}[j.Kind]
	if len(j.LeftKeys) > 0 {
		return "Hash" + kind + " Join"
	}
	s := "Nested Loop" + kind
	if kind != "" {
		s += " Join"
	}
	if j.Lateral {
		s += " (lateral)"
	}
	return s
}

// details writes what an operator does.
func (p *planPrinter) details(n Node, detail func(name string, values ...string)) {
	switch n := n.(type) {
	case *Scan:
		if n.Lock != NoLock {
			detail("Lock", [...]string{"", "FOR KEY SHARE", "FOR SHARE", "FOR NO KEY UPDATE", "FOR UPDATE"}[n.Lock])
		}
	case *Function:
		detail("Function Call", p.texts(n.Calls)...)
	case *ProjectSet:
		detail("Output", p.texts(n.Exprs)...)
	case *Filter:
		detail("Filter", p.expr(n.Cond))
	case *Project:
		detail("Output", p.texts(n.Exprs)...)
	case *Join:
		var keys []string
		for i := range n.LeftKeys {
			keys = append(keys, fmt.Sprintf("(%s %s %s)", p.expr(n.LeftKeys[i]), n.Eq[i].Name, p.expr(n.RightKeys[i])))
		}
		if len(keys) > 0 {
			detail("Hash Cond", strings.Join(keys, " AND "))
		}
		if n.Cond != nil {
			detail("Join Filter", p.expr(n.Cond))
		}
	case *Aggregate:
		p.aggregate(n, detail)
	case *GapFill:
		p.gapFill(n, detail)
	case *Match:
		p.match(n, detail)
	case *Window:
		for i := range n.Calls {
			detail("Call", p.window(&n.Calls[i]))
		}
	case *Sort:
		detail("Sort Key", p.keyTexts(n.Keys)...)
	case *Limit:
		if n.Count != nil {
			detail("Count", p.expr(n.Count))
		}
		if n.Offset != nil {
			detail("Offset", p.expr(n.Offset))
		}
	case *Distinct:
		detail("Distinct Key", p.texts(n.On)...)
	}
}

func (p *planPrinter) aggregate(n *Aggregate, detail func(name string, values ...string)) {
	if n.Sets == nil {
		detail("Group Key", p.texts(n.Groups)...)
	}
	for _, set := range n.Sets {
		var list []expr.Expr
		for _, i := range set {
			list = append(list, n.Groups[i])
		}
		texts := p.texts(list)
		if len(texts) == 0 {
			texts = []string{"()"}
		}
		detail("Group Key", texts...)
	}
	var calls []string
	for i := range n.Calls {
		calls = append(calls, p.aggregateCall(&n.Calls[i]))
	}
	detail("Aggregates", calls...)
}

func (p *planPrinter) keys(keys []SortKey) string { return strings.Join(p.keyTexts(keys), ", ") }

func (p *planPrinter) keyTexts(keys []SortKey) []string {
	out := make([]string, len(keys))
	for i, k := range keys {
		out[i] = p.expr(k.Expr)
		if k.Desc {
			out[i] += " DESC"
		}
		if k.NullsFirst != k.Desc {
			out[i] += map[bool]string{true: " NULLS FIRST", false: " NULLS LAST"}[k.NullsFirst]
		}
	}
	return out
}
