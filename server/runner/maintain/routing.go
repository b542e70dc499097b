package maintain

import (
	"slices"

	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
)

// route divides the changes of a relation among the views of one level that select rows by the same column: see ivm.Selection. A row
// then costs one lookup instead of a comparison in each view, and a view that gets no row is not stepped.
type route struct {
	relation delta.RelationID
	column   int
	// integers and texts map a value to the indexes of the targets that select it.
	integers map[int64][]int
	texts    map[string][]int
	targets  []routeTarget
}

type routeTarget struct {
	view *view
	// flow is that of the view when the route was made. A view that has been compiled again since has another, and gets all rows.
	flow *flow
	rows []int32
}

// routesOf returns the routes of a level. A lone view applies its filter as fast itself.
func routesOf(level []*view) (routes []*route) {
	for _, v := range level {
		if v.broken != nil {
			continue
		}
		for _, s := range v.program.Selections {
			i := slices.IndexFunc(routes, func(r *route) bool { return r.relation == s.Relation && r.column == s.Column })
			if i < 0 {
				i, routes = len(routes), append(routes, &route{relation: s.Relation, column: s.Column, integers: map[int64][]int{}, texts: map[string][]int{}})
			}
			r := routes[i]
			for _, n := range s.Integers {
				r.integers[n] = append(r.integers[n], len(r.targets))
			}
			for _, text := range s.Texts {
				r.texts[text] = append(r.texts[text], len(r.targets))
			}
			r.targets = append(r.targets, routeTarget{view: v, flow: v.flow})
		}
	}
	return slices.DeleteFunc(routes, func(r *route) bool { return len(r.targets) < 2 })
}

// selectedRows are the rows of a relation's delta that a view must see.
type selectedRows struct {
	relation delta.RelationID
	rows     []int32
}

// divide adds to view.selected of each target. A NULL may reach the views of the value that stands in its place, whose filters drop it.
func (r *route) divide(d delta.Delta) {
	if d.Len() == 0 || r.column >= int(d.Rows.NumCols()) {
		return
	}
	switch column := d.Rows.Column(r.column).(type) {
	case *array.Int16:
		divideIntegers(r, column.Int16Values())
	case *array.Int32:
		divideIntegers(r, column.Int32Values())
	case *array.Int64:
		divideIntegers(r, column.Int64Values())
	case *array.String:
		for i := range column.Len() {
			r.send(i, r.texts[column.Value(i)])
		}
	default:
		return
	}
	for i := range r.targets {
		t := &r.targets[i]
		if t.view.flow == t.flow && len(t.rows) <= d.Len()/2 { // more rows are not worth a copy
			t.view.selected = append(t.view.selected, selectedRows{r.relation, t.rows})
		}
		t.rows = nil
	}
}

func divideIntegers[T int16 | int32 | int64](r *route, values []T) {
	for i, n := range values {
		r.send(i, r.integers[int64(n)])
	}
}

func (r *route) send(row int, targets []int) {
	for _, i := range targets {
		r.targets[i].rows = append(r.targets[i].rows, int32(row))
	}
}

// countSelectedRows is countInputRows without the rows that routes keep from the view.
func (v *view) countSelectedRows(deltas map[delta.RelationID]delta.Delta) int {
	n := v.countInputRows(deltas)
	for _, s := range v.selected {
		n -= deltas[s.relation].Len() - len(s.rows)
	}
	return n
}

// selectInputs returns the deltas without those rows.
func (v *view) selectInputs(deltas map[delta.RelationID]delta.Delta) map[delta.RelationID]delta.Delta {
	if len(v.selected) == 0 {
		return deltas
	}
	own := make(map[delta.RelationID]delta.Delta, len(v.inputs))
	for _, id := range v.inputs {
		own[id] = deltas[id]
	}
	for _, s := range v.selected {
		d := own[s.relation]
		b := op.Select(processors.Batch{Rows: d.Rows, Weights: d.Weights}, s.rows)
		d.Rows, d.Weights = b.Rows, b.Weights
		own[s.relation] = d
	}
	return own
}
