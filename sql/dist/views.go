package dist

import (
	"fmt"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file divides views as earlier releases did, without a second stage. In such a merged view each shard stores its partial results
// in hidden columns, and every read merges them.
//
// The queries here are those of materialized views as the binder has made them, with optimize.WithPartials. They are divided
// before they are optimized, so the stored columns do not depend on the optimizer.

// DefineView sets the Spread of a view, and adds the hidden columns if it is merged. It returns the query that each shard stores. A view
// over no sharded relation stays as it is. Errors: 0A000.
func DefineView(view *catalog.Relation, query plan.Node, snap *catalog.Snapshot) (plan.Node, error) {
	view.Spread = nil
	if !snap.ReadsSharded(view) {
		return query, nil
	}
	spread, d, err := divideView(view, query, snap, func(rel *catalog.Relation) bool { return snap.PlacedByKey(rel.ID) })
	if err != nil {
		return nil, err
	}
	view.Spread = spread
	if d == nil {
		return query, nil
	}
	for i, c := range d.lower.Columns() {
		if c.Type.HoldsRecords() {
			return nil, ErrNotSplit(view, "Its partial results have a column of type record.")
		}
		view.Columns = append(view.Columns, catalog.Column{Name: fmt.Sprintf("shard state %d", i), Type: c.Type, Hidden: true})
	}
	return stored(query, d), nil
}

// StoredQuery returns the query that each shard stores of a materialized view.
func StoredQuery(view *catalog.Relation, query plan.Node, snap *catalog.Snapshot) (plan.Node, error) {
	if view.Spread == nil || view.Stage != nil {
		return query, nil
	}
	d, err := definedDivision(view, query, snap)
	if d == nil {
		return query, err
	}
	return stored(query, d), nil
}

// MergedQuery returns the query that gives a merged view's rows from the partial results that scan reads.
func MergedQuery(scan *plan.Scan, query plan.Node, snap *catalog.Snapshot) (plan.Node, error) {
	d, err := definedDivision(scan.Relation, query, snap)
	if err != nil {
		return nil, err
	}
	var rows plan.Node = &plan.Project{Output: plan.Output{Cols: d.lower.Columns()}, Input: scan, Exprs: plan.Identity(scan)[len(query.Columns()):]}
	if d.order != nil {
		rows = &plan.Sort{Input: rows, Keys: d.order}
	}
	return d.upper(rows), nil
}

// Padded appends NULLs to the columns of a query until it has those of a view.
func Padded(query plan.Node, view *catalog.Relation) plan.Node {
	p := &plan.Project{Output: plan.Output{Cols: slices.Clone(query.Columns())}, Input: query, Exprs: plan.Identity(query)}
	for _, c := range view.Columns[min(len(p.Cols), len(view.Columns)):] {
		p.Cols, p.Exprs = append(p.Cols, plan.Column{Name: c.Name, Type: c.Type}), append(p.Exprs, &expr.Const{Value: row.Null, Typ: c.Type})
	}
	return p
}

// stored returns the rows of the lower half behind a NULL for each column of the query.
func stored(query plan.Node, d *division) plan.Node {
	p := &plan.Project{Output: plan.Output{Cols: slices.Concat(query.Columns(), d.lower.Columns())}, Input: d.lower}
	for _, c := range query.Columns() {
		p.Exprs = append(p.Exprs, &expr.Const{Value: row.Null, Typ: c.Type})
	}
	p.Exprs = append(p.Exprs, plan.Identity(d.lower)...)
	return p
}

// definedDivision divides a view as its definition did. It fails if a relation that the view reads has changed so that this is wrong.
func definedDivision(view *catalog.Relation, query plan.Node, snap *catalog.Snapshot) (*division, error) {
	was := view.Spread
	now, d, err := divideView(view, query, snap, func(*catalog.Relation) bool { return was.ByKey || was.Partitions > 0 })
	if err != nil {
		return nil, err
	}
	if *now != *was || d != nil && len(query.Columns())+len(d.lower.Columns()) != len(view.Columns) {
		return nil, ErrRedivided(view)
	}
	return d, nil
}

// ErrRedivided is the error of a view whose query no longer divides as its definition says.
func ErrRedivided(view *catalog.Relation) error {
	return errs.SQL(codes.ObjectNotInPrerequisiteState, "the relations that materialized view %q reads are sharded differently than when it was created", view.Name).
		WithHint("Drop the view and create it again.")
}

// divideView returns no division for a view whose rows are those of all shards together.
func divideView(view *catalog.Relation, query plan.Node, snap *catalog.Snapshot, keyed func(*catalog.Relation) bool) (*catalog.Spread, *division, error) {
	var merged *catalog.Relation
	plan.EachNode(query, func(n plan.Node) {
		if s, ok := n.(*plan.Scan); ok && s.Relation.Merged() {
			merged = s.Relation
		}
	})
	if merged != nil {
		return nil, nil, ErrNotSplit(view, fmt.Sprintf("It reads materialized view %q, whose rows are merged from all shards when they are read.", merged.Name))
	}
	v := viewDivider{placer: viewPlacer(snap, keyed)}
	v.released = true
	if at := v.optimized(query); at.site == Shards {
		return at.spread(v.byKey), nil, nil
	}
	if view.Final {
		return nil, nil, ErrNotSplit(view, "Each shard has its own watermark, so a window that spans shards has no single moment at which it closes.")
	}
	d := v.below(query)
	if d == nil {
		return nil, nil, ErrNotSplit(view, "Its joins, subqueries, aggregates or window functions need rows of several shards at once. "+
			"Aggregates that cannot be merged do, such as a median.")
	}
	return &catalog.Spread{Merged: true, ByKey: v.byKey}, d, nil
}

// spread describes stored rows that have this placement.
func (p placement) spread(byKey bool) *catalog.Spread {
	s := &catalog.Spread{ByKey: byKey}
	if len(p.keys) > 0 {
		s.Key, s.Partitions, s.Partitioner = slices.Min(p.keys), p.partitions.Partitions, p.partitions.Partitioner
	}
	return s
}

// ErrNotSplit refuses a view.
func ErrNotSplit(view *catalog.Relation, why string) *errs.Error {
	return errs.SQL(codes.FeatureNotSupported, "materialized view %q cannot be maintained by the shards", view.Name).WithDetail("%s", why).
		WithHint("Group by the shard key and join sharded streams on it, or use a plain view.")
}

type viewDivider struct {
	*placer
	// with are the common table expressions around the operator that is looked at.
	with []*plan.Binding
}

func (v *viewDivider) within(n plan.Node) plan.Node {
	if v.with == nil {
		return n
	}
	return &plan.With{Bindings: v.with, Body: n}
}

func (v *viewDivider) optimized(n plan.Node) placement {
	return v.place(optimize.Optimize(v.within(n)), nil)
}

// below finds the highest operator whose lower half reduces the rows, under operators that read no other relation.
func (v *viewDivider) below(n plan.Node) *division {
	if w, ok := n.(*plan.With); ok {
		v.with = append(slices.Clip(v.with), w.Bindings...)
		return v.below(w.Body)
	}
	if s, ok := n.(*plan.CTEScan); ok && s.Binding.Recursive == nil {
		return v.below(s.Binding.Query)
	}
	if len(n.Inputs()) != 1 {
		return nil
	}
	var d *division
	if agg, ok := n.(*plan.Aggregate); ok && v.optimized(n).site == Shards {
		d = &division{lower: agg, upper: unchanged}
	} else if _, sorts := n.(*plan.Sort); !sorts {
		d = v.divide(n, v.optimized)
	}
	if d != nil && !readsOthers(d) {
		d.lower = v.within(d.lower)
		return d
	}
	if plan.HasSubquery(n) {
		return nil
	}
	if d = v.below(n.Inputs()[0]); d != nil {
		inner := d.upper
		d.upper = func(rows plan.Node) plan.Node { return over(n)(inner(rows)) }
	}
	return d
}

// readsOthers reports whether the upper half has a subquery.
func readsOthers(d *division) bool {
	for n := d.upper(d.lower); n != d.lower; n = n.Inputs()[0] {
		if plan.HasSubquery(n) {
			return true
		}
	}
	return slices.ContainsFunc(plan.SortExprs(d.order), expr.HasSubquery)
}
