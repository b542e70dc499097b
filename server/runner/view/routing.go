package view

import (
	"sync"

	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/server/runner/changes"
	"github.com/miracledb/miracledb/sql/ivm"
)

// routes divides the changes of a relation among the views that filter it by the same column, such as one view for each WHERE tenant = N
// (ivm.Selection). A row then costs one lookup instead of a comparison in each view, and a view that gets no row is not stepped.
type routes struct {
	mu struct {
		sync.Mutex
		byColumn map[routeKey]*routeGroup
	}
}

type routeKey struct {
	relation delta.RelationID
	column   int
}

// routeGroup has the programs of the views that filter one relation by the same column. route is built on first use, and reset to nil
// whenever a program is added or removed.
type routeGroup struct {
	selections map[*ivm.Program]*ivm.Selection
	route      *route
}

// route maps each value of a filter column to the views that select it. The field indexes numbers the views' programs, and the other two
// maps list those numbers. A route is immutable.
type route struct {
	indexes  map[*ivm.Program]int
	integers map[int64][]int
	texts    map[string][]int
}

func (r *routes) add(p *ivm.Program) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, s := range p.Selections {
		key := routeKey{s.Relation, s.Column}
		if r.mu.byColumn == nil {
			r.mu.byColumn = map[routeKey]*routeGroup{}
		}
		if r.mu.byColumn[key] == nil {
			r.mu.byColumn[key] = &routeGroup{selections: map[*ivm.Program]*ivm.Selection{}}
		}
		g := r.mu.byColumn[key]
		g.selections[p], g.route = &p.Selections[i], nil
	}
}

// remove unregisters a program that add has registered. It does nothing if p is nil or is not registered.
func (r *routes) remove(p *ivm.Program) {
	if p == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range p.Selections {
		key := routeKey{s.Relation, s.Column}
		if g := r.mu.byColumn[key]; g != nil {
			delete(g.selections, p)
			g.route = nil
			if len(g.selections) == 0 {
				delete(r.mu.byColumn, key)
			}
		}
	}
}

// find returns the route, a map from values to views, for the column by which s filters. It returns nil if fewer than two views filter by
// that column, because a single view is just as fast with its own filter.
func (r *routes) find(s *ivm.Selection) *route {
	r.mu.Lock()
	defer r.mu.Unlock()
	g := r.mu.byColumn[routeKey{s.Relation, s.Column}]
	if g == nil || len(g.selections) < 2 {
		return nil
	}
	if g.route != nil {
		return g.route
	}
	g.route = &route{indexes: map[*ivm.Program]int{}, integers: map[int64][]int{}, texts: map[string][]int{}}
	for p, selection := range g.selections {
		index := len(g.route.indexes)
		g.route.indexes[p] = index
		for _, n := range selection.Integers {
			g.route.integers[n] = append(g.route.integers[n], index)
		}
		for _, text := range selection.Texts {
			g.route.texts[text] = append(g.route.texts[text], index)
		}
	}
	return g.route
}

// selectRows returns the indexes of the rows of a change that a program must see. routed is false if the program should take all rows.
func (r *routes) selectRows(j *changes.Joined, p *ivm.Program, s *ivm.Selection) (rows []int32, routed bool) {
	route, d := r.find(s), j.Deltas[s.Relation]
	if route == nil {
		return nil, false
	}
	index, known := route.indexes[p]
	if !known {
		return nil, false
	}
	divided := changes.Derive(j, route, func() [][]int32 { return route.divide(d, s.Column) })
	// If the view selects more than half of the rows, copying them costs more than it saves.
	if divided == nil || len(divided[index]) > d.Len()/2 {
		return nil, false
	}
	return divided[index], true
}

// divide returns, for each program of the route, the indexes of the rows of d that its filter selects. It returns nil if d is empty or
// the column cannot be routed. NULLs are not checked: a NULL is routed by whatever value its slot in the Arrow array holds, and the
// view's own filter then drops it.
func (r *route) divide(d delta.Delta, column int) [][]int32 {
	if d.Len() == 0 || column >= int(d.Rows.NumCols()) {
		return nil
	}
	divided := make([][]int32, len(r.indexes))
	switch values := d.Rows.Column(column).(type) {
	case *array.Int16:
		divideIntegers(r, divided, values.Int16Values())
	case *array.Int32:
		divideIntegers(r, divided, values.Int32Values())
	case *array.Int64:
		divideIntegers(r, divided, values.Int64Values())
	case *array.String:
		for i := range values.Len() {
			sendRow(divided, i, r.texts[values.Value(i)])
		}
	default:
		return nil
	}
	return divided
}

func divideIntegers[T int16 | int32 | int64](r *route, divided [][]int32, values []T) {
	for i, n := range values {
		sendRow(divided, i, r.integers[int64(n)])
	}
}

func sendRow(divided [][]int32, row int, targets []int) {
	for _, i := range targets {
		divided[i] = append(divided[i], int32(row))
	}
}

// selectionOf returns the values of one column by which the view filters the relation id, as in WHERE tenant = 7, or nil if it has no
// such filter.
func (v *view) selectionOf(id delta.RelationID) *ivm.Selection {
	for i := range v.program.Selections {
		if s := &v.program.Selections[i]; s.Relation == id {
			return s
		}
	}
	return nil
}

func pickRows(d delta.Delta, rows []int32) delta.Delta {
	b := op.Select(processors.Batch{Rows: d.Rows, Weights: d.Weights}, rows)
	d.Rows, d.Weights = b.Rows, b.Weights
	return d
}
