package dist

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// Part is a sub-plan that runs in each shard.
type Part struct {
	Plan plan.Node
	// Order is that of each shard's rows, by columns. The merged rows keep it.
	Order []plan.SortKey
	// Partitions are those that may have rows; nil: all.
	Partitions []int32
	// Repeated says that the rest of the plan may read the part many times.
	Repeated bool
	// Spread says how the shards keep the part of a view; nil: every node has all its rows.
	Spread *catalog.Spread

	small smallResults
	// partial says that the rows are partial aggregates, which the coordinator merges. ownSet prefers this node's set of shards to a larger
	// set.
	partial, ownSet bool
}

// Splitter finds the largest sub-plans that run in the shards. An operator that it does not know stays with the coordinator.
type Splitter struct {
	// Site says where a scan's rows are.
	Site func(*plan.Scan) Site
	// Keyed reports whether the rows of one shard key of a relation are in one partition.
	Keyed func(*catalog.Relation) bool
	// Values is the statement's context, for its parameters and constants.
	Values *expr.Ctx
	// Leaf gives the operator that stands for a part.
	Leaf func(*Part) plan.Node
}

// Split returns a copy of an optimized plan in which no scan of Shards is left.
func (s *Splitter) Split(n plan.Node) plan.Node {
	c := splitting{placer: &placer{site: s.Site, keyed: s.Keyed, values: s.Values}, leaf: s.Leaf, small: smallResults{}}
	return c.splitAll(c.cheapest(c.withSessionValues(n))) // withSessionValues copies the bindings, which split changes in place
}

// splitting is the state of one Split, or of the division of a view. It is passed by value, so that a sub-plan can change repeated.
type splitting struct {
	*placer
	leaf     func(*Part) plan.Node
	repeated bool
	small    smallResults
	// stuck, if set, is told each operator that the shards cannot run.
	stuck func(plan.Node)
}

func (c splitting) splitAll(n plan.Node) plan.Node { return c.splitQuery(n, plan.AllColumns(n)) }

// splitQuery is split for a plan whose small results have not been looked for.
func (c splitting) splitQuery(n plan.Node, need []bool) plan.Node {
	if !c.staging {
		n = c.withoutSmall(n, false)
	}
	return c.split(n, need)
}

// delegate returns the operators that stand for n if the shards compute it, or its lower half; nil: its inputs are to be split.
func (c splitting) delegate(n plan.Node, need []bool) plan.Node {
	if v, ok := n.(*plan.Values); ok && c.small[v] != nil {
		return c.splitQuery(c.small[v], need)
	}
	c.byKey = false
	at := c.whole(n)
	_, sorts := n.(*plan.Sort)
	wouldBeStored := c.staging && at.site != Coordinator && len(n.Inputs()) > 0
	switch {
	case at.site == Anywhere && c.small.within(n):
		return nil
	case at.site == Anywhere && !(c.staging && has[*plan.Scan](n, nil)):
		return n
	case c.staging && sorts, wouldBeStored && mayBeSorted(n):
		return nil // Stored rows have no order.
	case wouldBeStored && holdsRecords(n, need):
		return nil
	case at.site != Coordinator:
		if c.staging && c.byKey && len(at.keys) > 0 { // the rows can then follow their keys into new shards
			need = slices.Clone(need)
			need[slices.Min(at.keys)] = true
		}
		return c.gather(&division{lower: n, of: at}, need)
	}
	if d := c.divide(n, c.whole); d != nil {
		return c.finish(d, need)
	}
	if reduced := c.reduce(n); reduced != nil {
		return c.split(reduced, need)
	}
	if c.stuck != nil {
		c.stuck(n)
	}
	return nil
}

// whole returns where a sub-plan that reads no surrounding row can run.
func (c splitting) whole(n plan.Node) placement { return c.place(n, nil) }

// again returns a copy of c for a sub-plan, which may run many times if repeated is set.
func (c splitting) again(repeated bool) splitting {
	c.repeated = c.repeated || repeated
	return c
}

// split returns n with a leaf in the place of each part. need marks the columns of n that are read, and the others may be NULL in the
// result.
func (c splitting) split(n plan.Node, need []bool) plan.Node {
	if delegated := c.delegate(n, need); delegated != nil {
		return delegated
	}
	if f, ok := n.(*plan.Filter); ok {
		n = c.withPortableBelow(f)
	}
	if w, ok := n.(*plan.With); ok {
		for _, b := range w.Bindings {
			if b.Query != nil {
				b.Query = c.splitAll(b.Query)
			}
			if b.Recursive != nil {
				b.Recursive = c.again(true).split(b.Recursive, plan.AllColumns(b.Recursive))
			}
		}
	}
	inputs := slices.Clone(n.Inputs())
	_, relocks := n.(*plan.LockRows)
	for i, needed := range inputNeeds(n, need) {
		inputs[i] = c.again(plan.InputLevel(n, i) > 0 || relocks && i > 0).split(inputs[i], needed)
	}
	return mapSubqueries(n.WithInputs(inputs), c.subquery)
}

// finish puts the upper half of a division over the gathered rows of the lower.
func (c splitting) finish(d *division, need []bool) plan.Node {
	if order, upper := d.order, d.upper; c.staging && order != nil { // Stored rows have no order, so the second stage sorts them.
		d.order, d.upper = nil, func(rows plan.Node) plan.Node { return upper(&plan.Sort{Input: rows, Keys: order}) }
	}
	var above []plan.Node
	for n := d.upper(d.lower); n != d.lower; n = n.Inputs()[0] {
		above, need = append(above, n), inputNeeds(n, need)[0]
	}
	rows := c.gather(d, need)
	for _, n := range slices.Backward(above) {
		rows = mapSubqueries(over(n)(rows), c.subquery)
	}
	return rows
}

func (c splitting) subquery(s *expr.Subquery) plan.Node {
	n := c.reduceSubquery(s)
	return c.again(s.Correlated).split(n, slices.Repeat([]bool{s.Kind != expr.Exists}, len(n.Columns())))
}

// withPortableBelow divides a filter into the terms that the shards can apply, and the others above them.
func (c splitting) withPortableBelow(f *plan.Filter) plan.Node {
	in := c.whole(f.Input)
	var below, above []expr.Expr
	for _, term := range expr.Conjuncts(f.Cond) {
		isPortable := in.site == Shards && c.portable(term, in, nil)
		// A term that can fail must not overtake an earlier term, which may guard it.
		if isPortable && (above == nil || harmless(term)) {
			below = append(below, term)
		} else {
			above = append(above, term)
		}
	}
	if below == nil || above == nil {
		return f
	}
	return &plan.Filter{Input: &plan.Filter{Input: f.Input, Cond: expr.Conjunction(below)}, Cond: expr.Conjunction(above)}
}

// gather makes a part that sends the needed columns and the sort keys, and gives its rows with the columns of the lower half.
func (c splitting) gather(d *division, need []bool) plan.Node {
	sent := &plan.Project{Input: d.lower}
	send := func(e expr.Expr, name string) expr.Expr {
		at := slices.IndexFunc(sent.Exprs, func(have expr.Expr) bool { return expr.Equal(have, e) })
		if at < 0 {
			at, sent.Exprs, sent.Cols = len(sent.Exprs), append(sent.Exprs, e), append(sent.Cols, plan.Column{Name: name, Type: e.Type()})
		}
		return plan.ColumnAt(sent, at)
	}
	wide := &plan.Project{Output: plan.Output{Cols: d.lower.Columns()}}
	for i, column := range wide.Cols {
		if need[i] {
			wide.Exprs = append(wide.Exprs, send(plan.ColumnAt(d.lower, i), column.Name))
		} else {
			wide.Exprs = append(wide.Exprs, &expr.Const{Value: row.Null, Typ: column.Type})
		}
	}
	part := &Part{Plan: sent, Partitions: d.of.only, Repeated: c.repeated, small: c.small, partial: d.partial}
	for _, key := range d.order {
		key.Expr = send(key.Expr, "sort key")
		part.Order = append(part.Order, key)
	}
	if len(sent.Exprs) == 0 {
		send(expr.Bigint(1), "row")
	}
	if c.staging && d.of.site == Shards {
		byKey := c.byKey // c.whole may set it
		part.Spread = c.whole(sent).spread(byKey)
	}
	if len(sent.Exprs) == len(need) && !slices.Contains(need, false) {
		part.Plan = d.lower
		return c.leaf(part)
	}
	wide.Input = c.leaf(part)
	return wide
}
