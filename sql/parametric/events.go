package parametric

import (
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// The rows of a keyed stream are events, which have an order within each key. This file carries that order through a plan, and finds the
// conditions that select one key.

// CarriesEvents reports whether a relation is a keyed stream, or an append-only view of one.
func CarriesEvents(snap *catalog.Snapshot, rel *catalog.Relation) bool {
	return rel.OnlyAdds() && slices.ContainsFunc(snap.WithSources(rel), func(r *catalog.Relation) bool { return r.Events != nil })
}

// SelectsEvents reports whether each row of a plan comes from one event of a keyed stream, directly or through an append-only view.
func SelectsEvents(snap *catalog.Snapshot, n plan.Node) bool {
	switch n := n.(type) {
	case *plan.Project, *plan.Filter, *plan.Secured:
		return SelectsEvents(snap, n.Inputs()[0])
	case *plan.Scan:
		return CarriesEvents(snap, n.Relation)
	}
	_, order := withEventOrder(n)
	return order != nil
}

// withEventOrder returns the expressions that order the events of each key, over a copy of the plan that passes on the columns which they
// need. order is nil if the rows of the plan do not each come from one event of a keyed stream.
func withEventOrder(n plan.Node) (_ plan.Node, order []expr.Expr) {
	switch n := n.(type) {
	case *plan.Scan:
		if n.Relation.Events != nil {
			return n, eventOrder(n)
		}
	case *plan.Secured:
		in, order := withEventOrder(n.Input)
		return &plan.Secured{Input: in}, order
	case *plan.Filter:
		filter := *n
		filter.Input, order = withEventOrder(n.Input)
		return &filter, order
	case *plan.Project:
		if in, order := withEventOrder(n.Input); order != nil {
			wider := project(in, slices.Concat(n.Exprs, order)...)
			copy(wider.Cols, n.Cols)
			return wider, plan.Identity(wider)[len(n.Exprs):]
		}
	case *plan.ProjectSet:
		if wider, order := withEventOrder(&plan.Project{Output: n.Output, Input: n.Input, Exprs: n.Exprs}); order != nil {
			p := wider.(*plan.Project)
			return &plan.ProjectSet{Output: p.Output, Input: p.Input, Exprs: p.Exprs}, order
		}
	case *plan.Join: // a wider left side would move the columns of the right side
		if left, order := withEventOrder(n.Left); len(left.Columns()) == len(n.Left.Columns()) {
			return n, order
		}
	case *plan.SetOperation:
		left, first := withEventOrder(n.Left)
		right, second := withEventOrder(n.Right)
		if n.Kind == plan.Union && n.All && first != nil && second != nil {
			union := *n
			union.Left, union.Right = project(left, append(plan.Identity(n.Left), first...)...), project(right, append(plan.Identity(n.Right), second...)...)
			union.Cols = slices.Concat(n.Cols, union.Left.Columns()[len(n.Cols):])
			return &union, plan.Identity(&union)[len(n.Cols):]
		}
	}
	return n, nil
}

// eventOrder returns the sort keys of a keyed stream's scan.
func eventOrder(n *plan.Scan) []expr.Expr {
	columns, e := plan.Identity(n), n.Relation.Events
	partition, offset := n.Relation.SystemColumn(catalog.SystemPartition), n.Relation.SystemColumn(catalog.SystemOffset)
	if partition < 0 || offset < 0 { // The user's own columns have taken these names.
		return []expr.Expr{columns[e.Position], columns[e.Revision]}
	}
	return []expr.Expr{columns[e.Position], columns[partition], columns[offset]} // an append has a key's events in one partition
}

// EventKey returns the one key of a keyed stream whose events can pass some conjuncts, or NULL if several keys may pass.
func EventKey(stream *catalog.Relation, terms []expr.Expr) row.Value {
	if key := findKey(stream, terms); key != nil {
		return expr.FoldedValue(key)
	}
	return row.Null
}

// findKey returns the parameter or constant with which one of some conjuncts equates the key of a keyed stream, or nil.
func findKey(stream *catalog.Relation, terms []expr.Expr) expr.Expr {
	return findEqual(stream.Events.Key, terms)
}

// findEqual returns the parameter or constant with which one of some conjuncts equates a column, or nil.
func findEqual(column int, terms []expr.Expr) expr.Expr {
	for _, term := range terms {
		call := expr.CallOf(term, "=")
		for side := 0; call != nil && side < len(call.Args); side++ {
			operand, other := withoutKeyCast(call.Args[side]), withoutKeyCast(call.Args[1-side])
			c, ok := operand.(*expr.Column)
			if !ok || c.Depth != 0 || c.Index != column || !shareKeys(c.Typ, other.Type()) {
				continue
			}
			if isParam(other) || !expr.FoldedValue(other).IsNull() {
				return other
			}
		}
	}
	return nil
}

// withoutKeyCast removes a cast that leaves a value's key in an index as it is.
func withoutKeyCast(e expr.Expr) expr.Expr {
	if cast, ok := e.(*expr.Cast); ok && cast.Type().Mod == 0 && shareKeys(cast.Type(), cast.Arg.Type()) {
		return cast.Arg
	}
	return e
}

// EventKeys are the parameters and constants that name all keys of a keyed stream whose events a query reads.
type EventKeys []expr.Expr

// For returns the keys for one set of arguments, without NULLs.
func (keys EventKeys) For(arguments row.Row) (values []row.Value) {
	for _, key := range keys {
		var value row.Value
		if p, ok := key.(*expr.Param); ok {
			value = arguments[p.N-1]
		} else {
			value = expr.FoldedValue(key)
		}
		if !value.IsNull() {
			values = append(values, value)
		}
	}
	return values
}

// EventKeys returns the keyed streams of which each of the query's scans selects one key. The events of other keys cannot affect its result.
func (q *Query) EventKeys() map[delta.RelationID]EventKeys {
	keys, scans := map[delta.RelationID]EventKeys{}, map[delta.RelationID]int{}
	plan.EachNode(withinPolicies(optimize.Optimize(q.Plan)), func(n plan.Node) {
		if scan, ok := n.(*plan.Scan); ok {
			scans[scan.Relation.ID]++
			return
		}
		f, ok := n.(*plan.Filter)
		if !ok {
			return
		}
		stream, below := filteredStream(f.Input)
		if stream == nil || findKey(stream, below) != nil { // A lower filter has been counted for this scan.
			return
		}
		if key := findKey(stream, expr.Conjuncts(f.Cond)); key != nil {
			keys[stream.ID] = append(keys[stream.ID], key)
		}
	})
	maps.DeleteFunc(keys, func(id delta.RelationID, of EventKeys) bool { return len(of) != scans[id] })
	return keys
}

// filteredStream returns the keyed stream that a plan only filters, or nil, and the conjuncts of those filters.
func filteredStream(n plan.Node) (stream *catalog.Relation, terms []expr.Expr) {
	switch n := n.(type) {
	case *plan.Scan:
		if n.Relation.Events != nil {
			return n.Relation, nil
		}
	case *plan.Secured:
		return filteredStream(n.Input)
	case *plan.Filter:
		stream, terms = filteredStream(n.Input)
		return stream, append(terms, expr.Conjuncts(n.Cond)...)
	}
	return nil, nil
}

// shareKeys reports whether equal values of two types have the same key in an index.
func shareKeys(a, b row.Type) bool {
	both := func(oids ...row.OID) bool { return slices.Contains(oids, a.OID) && slices.Contains(oids, b.OID) }
	return a.OID == b.OID || both(row.Int2, row.Int4, row.Int8) || both(row.Text, row.VarChar)
}
