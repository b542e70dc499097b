package bind

import (
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind/rowpattern"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
)

// recognizer checks one MATCH_RECOGNIZE clause.
type recognizer struct {
	a      *analyzer
	clause *parse.Recognize
	node   *plan.Match
	// scope has the input, and a hidden item with the input's columns for each of names.
	scope *scope
	input *item
	// names are the pattern variables and then the subsets. Their indexes are those of node.Sets, whose last set has all variables.
	names []parse.Name
	// defining is true while a condition of DEFINE is checked, and reading while the argument of a navigation or an aggregate is.
	defining, reading bool
}

// recognize checks MATCH_RECOGNIZE. Its expressions see only its input.
func (a *analyzer) recognize(clause *parse.Recognize, l *queryLevel, around *scope) (*source, error) {
	s := newScope(nil)
	src, err := a.entry(clause.Input, s.level, closed(around, l))
	if err != nil {
		return nil, err
	}
	if len(src.items) != 1 {
		return nil, a.at(clause.Location, errs.SQL(codes.Syntax, "a join before MATCH_RECOGNIZE must have an alias").WithHint("Write (a JOIN b ON ...) AS j, or a subquery."))
	}
	s.items = src.items
	r := &recognizer{a: a, clause: clause, scope: s, input: src.items[0]}
	r.node = &plan.Match{Output: plan.Output{Cols: slices.Clone(src.node.Columns())}, Input: src.node,
		AllRows: clause.AllRows, OmitEmpty: clause.OmitEmpty, WithUnmatched: clause.WithUnmatched}
	for _, check := range []func() error{r.checkKeys, r.checkWithin, r.checkPattern, r.checkSubsets, r.checkSkip, r.checkDefinitions, r.checkMeasures} {
		if err := check(); err != nil {
			return nil, err
		}
	}
	r.breakTies()
	it := &item{alias: clause.Alias.GetAliasname()}
	if it.columns, err = r.outputColumns(); err != nil {
		return nil, err
	}
	out, err := a.item(r.node, it, clause.Alias, l)
	a.trace.standsFor(it, r.input)
	return out, err
}

func (r *recognizer) errorf(location int32, state codes.Code, format string, args ...any) *errs.Error {
	return errs.SQL(state, format, args...).At(r.a.pos(location))
}

func (r *recognizer) checkKeys() error {
	for _, n := range r.clause.PartitionBy {
		if r.inputColumn(n) < 0 {
			if _, err := r.a.expression(r.scope, n, inPatternKey); err != nil {
				return err
			}
			return r.errorf(parse.Location(n), codes.Syntax, "PARTITION BY of MATCH_RECOGNIZE takes only columns").WithHint("Compute the expression in a subquery.")
		}
		key, err := r.checkKey(&pg.SortBy{Node: n})
		if err != nil {
			return err
		}
		r.node.PartitionBy = append(r.node.PartitionBy, expr.OrderedValue(key.Expr))
	}
	for _, n := range r.clause.OrderBy {
		key, err := r.checkKey(n.GetSortBy())
		if err != nil {
			return err
		}
		r.node.OrderBy = append(r.node.OrderBy, key)
	}
	return nil
}

func (r *recognizer) checkKey(by *pg.SortBy) (plan.SortKey, error) {
	e, err := r.a.expression(r.scope, by.Node, inPatternKey)
	if err != nil {
		return plan.SortKey{}, err
	}
	return r.a.sortKey(by, e)
}

// inputColumn returns the index of the input's column that an expression names, or -1.
func (r *recognizer) inputColumn(n *pg.Node) int {
	name := parse.LastName(n.GetColumnRef().GetFields())
	return slices.IndexFunc(r.input.columns, func(c itemColumn) bool { return c.Name == name && !c.dropped })
}

func (r *recognizer) checkWithin() error {
	if r.clause.Within == nil {
		return nil
	}
	at := parse.Location(r.clause.Within)
	e, err := r.a.expression(r.scope, r.clause.Within, inPatternKey)
	if err != nil {
		return err
	}
	micros, err := r.a.windowLength(e, at, "interval of WITHIN")
	if err != nil {
		return err
	}
	key := r.node.OrderBy[0]
	t := key.Expr.Type().OID
	isTime := t == row.Timestamp || t == row.TimestampTZ || t == row.Date
	if key.Desc || !isTime {
		return r.errorf(at, codes.DatatypeMismatch, "WITHIN requires that ORDER BY begins with a timestamp or a date in ascending order")
	}
	r.node.Within = time.Duration(micros) * time.Microsecond
	return nil
}

func (r *recognizer) checkPattern() error {
	n := r.node
	steps, variables, fits := rowpattern.Compile(r.clause.Pattern)
	if !fits {
		return r.errorf(r.clause.Location, codes.StatementTooComplex, "the row pattern is too large").
			WithDetail("A pattern has at most %d variables, and at most %d steps once its quantifiers and permutations are written out.", rowpattern.MaxVariables, rowpattern.MaxSteps).
			WithHint("Use + or * with a condition on count(), instead of a large bound.")
	}
	if n.WithUnmatched && slices.ContainsFunc(steps, func(s plan.PatternStep) bool { return s.Excluded }) {
		return r.errorf(r.clause.Location, codes.Syntax, "a pattern cannot exclude rows under ALL ROWS PER MATCH WITH UNMATCHED ROWS")
	}
	r.names = variables
	n.Steps, n.Pattern = steps, r.clause.Pattern.String()
	n.Define = make([]expr.Expr, len(variables))
	for i, v := range variables {
		n.Variables, n.Sets = append(n.Variables, v.Label), append(n.Sets, []int{i})
	}
	return nil
}

// variable returns the index in r.names of a pattern variable. If subsets is true, the name may also be that of a SUBSET.
func (r *recognizer) variable(name parse.Name, subsets bool) (int, error) {
	i := rowpattern.IndexOfName(r.names, name.Text)
	if i < 0 || !subsets && i >= len(r.node.Variables) {
		return 0, r.errorf(name.Location, codes.UndefinedObject, "pattern variable %q does not appear in PATTERN", name.Text)
	}
	return i, nil
}

// checkSubsets completes the sets, and makes each name a qualifier of the input's columns.
func (r *recognizer) checkSubsets() error {
	n := r.node
	for _, subset := range r.clause.Subsets {
		if rowpattern.IndexOfName(r.names, subset.Text) >= 0 {
			return r.errorf(subset.Location, codes.DuplicateAlias, "pattern variable %q is already defined", subset.Text)
		}
		if len(r.names) == rowpattern.MaxVariables {
			return r.errorf(subset.Location, codes.StatementTooComplex, "a row pattern has at most %d variables and subsets", rowpattern.MaxVariables)
		}
		var members []int
		for _, member := range subset.Members {
			i, err := r.variable(member, false)
			if err != nil {
				return err
			}
			members = append(members, i)
		}
		slices.Sort(members)
		r.names, n.Sets = append(r.names, subset.Name), append(n.Sets, slices.Compact(members))
	}
	n.Sets = append(n.Sets, slices.Concat(n.Sets[:len(n.Variables)]...)) // the set of all variables
	input := *r.input
	if rowpattern.IndexOfName(r.names, input.alias) >= 0 { // the variable hides the name of the input
		input.alias = ""
	}
	r.scope.items, r.scope.pattern = []*item{&input}, r
	for _, name := range r.names {
		it := &item{alias: name.Text, columns: slices.Clone(input.columns), hidden: true}
		it.label()
		r.a.trace.item(it)
		r.a.trace.standsFor(it, r.input)
		r.scope.items = append(r.scope.items, it)
	}
	return nil
}

func (r *recognizer) checkSkip() (err error) {
	switch c, n := r.clause, r.node; {
	case c.SkipToNext:
		n.Skip = plan.SkipToNextRow
	case c.SkipTo != nil:
		n.Skip = plan.SkipToLast
		if c.SkipToFirst {
			n.Skip = plan.SkipToFirst
		}
		n.SkipSet, err = r.variable(*c.SkipTo, true)
	}
	return err
}

func (r *recognizer) checkDefinitions() error {
	r.defining = true
	defer func() { r.defining = false }()
	for _, d := range r.clause.Define {
		i, err := r.variable(d.Name, false)
		if err != nil {
			return err
		}
		if r.node.Define[i] != nil {
			return r.errorf(d.Location, codes.DuplicateAlias, "pattern variable %q is already defined", d.Text)
		}
		e, err := r.checkOverReads(d.Expr)
		if err != nil {
			return err
		}
		if r.node.Define[i], err = r.a.coerce(e, row.T(row.Bool), expr.Implicit, parse.Location(d.Expr), "argument of DEFINE"); err != nil {
			return err
		}
	}
	return nil
}

func (r *recognizer) checkMeasures() error {
	for _, m := range r.clause.Measures {
		e, err := r.checkOverReads(m.Expr)
		if err != nil {
			return err
		}
		e = r.a.settle(e)
		r.node.Measures = append(r.node.Measures, e)
		r.node.Cols = append(r.node.Cols, plan.Column{Name: m.Text, Type: e.Type(), Collation: r.a.collationOf(e).ofColumn(e.Type())})
	}
	return nil
}

// breakTies orders rows with equal keys by the columns that the conditions and measures read. The matches then do not depend on the order
// in which an executor happens to get the rows.
func (r *recognizer) breakTies() {
	n := r.node
	read := make([]bool, n.ReadColumn(0))
	for _, each := range n.Reads {
		plan.MarkColumns(read, each.Exprs()...)
	}
	keys := append(plan.SortExprs(n.OrderBy), n.PartitionBy...)
	for i, column := range plan.Identity(n.Input) {
		if !read[i] || containsExpr(keys, column) {
			continue
		}
		if !expr.Ordered(column.Type()) {
			column = &expr.Cast{Arg: column, To: row.T(row.Text), Context: expr.Explicit}
		}
		n.OrderBy, n.TieBreakers = append(n.OrderBy, plan.SortKey{Expr: column}), n.TieBreakers+1
	}
}

// outputColumns lists the columns in the standard's order: those of PARTITION BY and the measures, and for ALL ROWS PER MATCH also those of
// ORDER BY before the measures and the remaining columns behind them.
func (r *recognizer) outputColumns() (out []itemColumn, _ error) {
	shown := map[int]bool{-1: true} // inputColumn returns -1 for a key that is not a column.
	show := func(i int) {
		if !shown[i] {
			shown[i], out = true, append(out, r.input.columns[i])
		}
	}
	for _, n := range r.clause.PartitionBy {
		show(r.inputColumn(n))
	}
	for i := 0; r.clause.AllRows && i < len(r.clause.OrderBy); i++ {
		show(r.inputColumn(r.clause.OrderBy[i].GetSortBy().Node))
	}
	out = append(out, namedColumns(r.node.Cols)[r.node.ClassifierColumn():]...) // the measures, which follow the input's columns
	for i := 0; r.clause.AllRows && i < len(r.input.columns); i++ {
		show(i)
	}
	if len(out) == 0 {
		return nil, r.errorf(r.clause.Location, codes.Syntax, "MATCH_RECOGNIZE with ONE ROW PER MATCH requires PARTITION BY or MEASURES")
	}
	names := map[string]int{}
	for _, c := range out {
		if !c.dropped && !c.yields {
			names[c.Name]++
		}
	}
	for _, m := range r.clause.Measures {
		if names[m.Text] > 1 {
			return nil, r.errorf(m.Location, codes.DuplicateColumn, "column %q appears more than once in the result of MATCH_RECOGNIZE", m.Text)
		}
	}
	return out, nil
}
