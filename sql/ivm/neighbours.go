package ivm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// In a session, a match, a lead(), a join or a deduplication, the events around one, its neighbours, decide when it is emitted. If a replacement
// gives it other neighbours, the old query may have emitted what the new one still holds, or hold what the new one counts as emitted. This
// file describes the neighbours, so that two queries can be compared. Different texts may still mean the same rows.

// MovesOpenRows reports whether the view, if it went on from the closed rows of old, could emit an event a second time or never.
// replacesRoutine says that a routine which the view calls has another body, which no plan shows.
func (p *Program) MovesOpenRows(old *Program, replacesRoutine bool) bool {
	texts := p.describeNeighbours()
	callsRoutine := func(text string) bool { return strings.Contains(text, routineMark) }
	return !slices.Equal(texts, old.describeNeighbours()) || replacesRoutine && slices.ContainsFunc(texts, callsRoutine)
}

func (p *Program) describeNeighbours() (texts []string) {
	for _, describe := range p.timed.neighbours {
		if text := describe(); text != "" {
			texts = append(texts, text)
		}
	}
	slices.Sort(texts)
	return slices.Compact(texts)
}

// notePartners notes a join of events that emits a row as soon as it has its partners. The conditions of an inner join do not count, because a
// row then stands for one event of each side, and comes with the last of them.
func (c *compiler) notePartners(n *plan.Join) {
	derived, timed := c.derived, c.timed
	timed.neighbours = append(timed.neighbours, func() string {
		joinsEvents := func(n plan.Node) bool {
			j, isJoin := n.(*plan.Join)
			return isJoin && !isTemporalJoin(j) && derived.propertiesOf(j).appendOnly()
		}
		switch {
		case !joinsEvents(n) || timed.delaysAllEvents:
			return ""
		case n.Kind == plan.Semi:
			return describePartners(n)
		}
		joins := 0
		visitNodes(n, func(n plan.Node) {
			if joinsEvents(n) {
				joins++
			}
		})
		return fmt.Sprint(joins, " joins")
	})
}

// tellsFirstEvents reports whether one of the needed columns of a node tells the first events of a partition from the later ones.
func tellsFirstEvents(n *plan.Window, need map[int]bool) bool {
	for i, call := range n.Calls {
		isRank := call.Func == expr.StartsSpan || slices.Contains([]string{"row_number", "rank", "dense_rank"}, call.Func.Name)
		if isRank && need[len(n.Input.Columns())+i] {
			return true
		}
	}
	return false
}

// neighbourhood is what an operator needs to know of a node's rows to decide when it emits them.
type neighbourhood struct {
	// keys divide the rows into partitions that do not affect each other, so a filter that reads only keys does not count.
	keys, values []expr.Expr
	// hasAnyRows says that the rows do not affect each other at all, so no filter counts.
	hasAnyRows bool
}

func (h neighbourhood) substitute(exprs []expr.Expr) neighbourhood {
	over := func(list []expr.Expr) (out []expr.Expr) {
		for _, e := range list {
			out = append(out, plan.Substitute(e, func(c *expr.Column) expr.Expr { return exprs[c.Index] }))
		}
		return out
	}
	return neighbourhood{over(h.keys), over(h.values), h.hasAnyRows}
}

func (h neighbourhood) dependsOn(condition expr.Expr) bool {
	for column := range columnsOf(nil, condition) {
		if !h.hasAnyRows && !slices.ContainsFunc(h.keys, func(key expr.Expr) bool { return columnOf(key) == column }) {
			return true
		}
	}
	return false
}

// describe follows the expressions, which are over the columns of n, down to the relations. Columns that they do not read leave no trace.
func (h neighbourhood) describe(n plan.Node) string {
	all := slices.Concat(h.keys, h.values)
	switch n := n.(type) {
	case *plan.Scan:
		texts := make([]string, len(h.values))
		for i, e := range h.values {
			texts[i] = identify(e)
		}
		slices.Sort(texts)
		return fmt.Sprint(n.Relation.Schema, ".", n.Relation.Name, n.Lookup, n.Late, identify(h.keys...), texts)
	case *plan.Project:
		return h.substitute(n.Exprs).describe(n.Input)
	case *plan.Filter:
		h.values = slices.Clip(h.values)
		for _, condition := range expr.Conjuncts(n.Cond) {
			if h.dependsOn(condition) {
				h.values = append(h.values, condition)
			}
		}
		return h.describe(n.Input)
	case *plan.Sort:
		return h.describe(n.Input)
	case *plan.With:
		return h.describe(n.Body)
	case *plan.CTEScan:
		if n.Binding.Recursive == nil {
			return h.describe(n.Binding.Query)
		}
	case *plan.Window:
		if !plan.ReadsFrom(len(n.Input.Columns()), all) {
			return h.describe(n.Input)
		}
	case *plan.SetOperation:
		if n.Kind == plan.Union && n.All {
			return fmt.Sprintf("(%s, %s)", h.describe(n.Left), h.describe(n.Right))
		}
	case *plan.Join:
		return describeJoin(n, all, [2]neighbourhood{})
	}
	text := describeNode(n) + identify(all...)
	for _, in := range n.Inputs() {
		text += neighbourhood{values: plan.Identity(in)}.describe(in)
	}
	return text
}

// describeJoin describes the rows of a join and some values over its columns. sides has what else is known of its inputs.
func describeJoin(n *plan.Join, values []expr.Expr, sides [2]neighbourhood) string {
	values = slices.Concat(values, n.Conditions())
	text, columns := fmt.Sprint(n.Kind), slices.Concat(n.Left.Columns(), n.Right.Columns())
	for _, e := range values {
		text += identify(plan.Substitute(e, func(c *expr.Column) expr.Expr { return textConstant(columns[c.Index].Name) }))
	}
	left, right := sidesOf(columnsOf(nil, values...), len(n.Left.Columns()))
	for side, read := range []map[int]bool{left, right} {
		in := n.Inputs()[side]
		for _, column := range sortedColumns(read) {
			sides[side].values = append(sides[side].values, plan.ColumnAt(in, column))
		}
		text += sides[side].describe(in)
	}
	return text
}

// describePartners describes what decides whether a row of an outer, semi or anti join has a partner.
func describePartners(n *plan.Join) string {
	return describeJoin(n, nil, [2]neighbourhood{
		{keys: n.LeftKeys, hasAnyRows: n.Kind != plan.Right && n.Kind != plan.Full},
		{keys: n.RightKeys, hasAnyRows: n.Kind == plan.Right},
	})
}

// describeMatches describes what decides where the matches of a pattern begin and end, which its measures do not.
func describeMatches(n *plan.Match) string {
	text := fmt.Sprint(n.Steps, n.Skip)
	if n.Skip == plan.SkipToFirst || n.Skip == plan.SkipToLast {
		text += fmt.Sprint(n.Sets[n.SkipSet])
	}
	// Each condition becomes a text that names its columns by their place in values, because a measure may shift the operator's own.
	values := plan.SortExprs(n.OrderBy[:len(n.OrderBy)-n.TieBreakers])
	var name func(c *expr.Column) expr.Expr
	name = func(c *expr.Column) expr.Expr {
		label := fmt.Sprint("column ", c.Index-n.ClassifierColumn())
		if c.Index < n.ClassifierColumn() {
			values = append(values, c)
			label = n.Input.Columns()[c.Index].Name
		} else if c.Index >= n.ReadColumn(0) {
			read := n.Reads[c.Index-n.ReadColumn(0)]
			label = fmt.Sprint(n.Sets[read.Set], read.Final, read.First, read.Offset, read.Shift)
			arguments := []expr.Expr{read.Value}
			if call := read.Aggregate; call != nil {
				label, arguments = fmt.Sprint(label, call.Func.Name, call.Distinct), call.Args
			}
			for _, e := range arguments {
				label += identify(plan.Substitute(e, name))
			}
		}
		return textConstant(label)
	}
	for _, condition := range n.Define {
		text += ";"
		if condition != nil {
			text += identify(plan.Substitute(condition, name))
		}
	}
	return text + neighbourhood{keys: n.PartitionBy, values: values}.describe(n.Input)
}
