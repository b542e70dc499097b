package question

import "slices"

// multiplies reports whether a row of the base may be joined with several others.
func (r *resolver) multiplies() bool { return len(r.branches()) > 0 }

// branches returns the first steps down of all joined paths.
func (r *resolver) branches() (out []step) {
	add := func(p path) {
		if i := slices.IndexFunc(p, func(s step) bool { return !s.up }); i >= 0 && !slices.Contains(out, p[i]) {
			out = append(out, p[i])
		}
	}
	for _, f := range r.filters {
		add(f.path)
	}
	for _, o := range slices.Concat(r.shown, r.groups) {
		add(o.path)
	}
	return out
}

// scales name the columns whose texts have an order that is not the alphabet's: low, medium, high.
const scales = "priority,severity,urgency,importance,difficulty,level,size,rank,risk"

// check refuses what SQL would answer differently from what was asked.
func (r *resolver) check() {
	if b := r.branches(); len(b) > 1 {
		r.fail(b[1].to().bare)
	}
	for _, o := range r.shown {
		switch {
		case o.op == "count" && o.column != nil && !r.filters[r.q.main].rows.admits(condition{field: o.field, test: test{op: "="}}):
			r.fail(o.column.bare) // it has one value
		case o.op == "count" && o.column == nil && len(o.path) > 0, o.op != "" && !o.path.toOne():
			r.fail(o.table(r.base).bare)
		case (o.op == "sum" || o.op == "avg") && len(o.path) > 0 && !o.path.extends():
			r.fail(o.column.bare) // it would count once for each row of the base
		case o.op != "" && o.op != "min" && o.op != "max" && r.multiplies():
			r.doubt(guess)
		}
	}
	for _, k := range r.order {
		grouped := k.op != "" || slices.ContainsFunc(r.groups, func(g output) bool { return g.equal(k.output) })
		if k.column != nil && (r.aggregates() && !grouped || !k.path.toOne() && !r.multiplies()) {
			r.fail(k.column.bare)
		}
		if c := k.column; c != nil && k.op == "" && c.Kind == Text && !c.enum && c.called(scales) && !r.alphabetical() {
			r.fail(c.bare)
		}
		if r.distinct && !slices.ContainsFunc(r.shown, k.equal) {
			r.distinct = false
			r.doubt(guess)
		}
	}
	for i, f := range r.filters {
		r.checkRows(f.rows, i == r.q.main)
		if f.rows.rank != nil && slices.ContainsFunc(r.groups, func(g output) bool { return len(f.path) == 0 || !slices.Equal(g.path, f.path) }) { // the oldest order of each customer
			r.fail(f.rows.table.bare)
		}
	}
	main, one := r.filters[r.q.main].rows, len(r.shown) == 1 && r.shown[0].column != nil
	if main.distinct || main.implied && one && len(r.order) == 0 && r.shown[0].column.Kind == Text && !r.base.identifies(r.shown[0].column) {
		r.distinct = len(r.order) == 0 && r.shown[0].column != nil || r.distinct
	}
	if main.distinct && r.shown[0].op == "count" && r.shown[0].column == nil && len(r.base.Key) != 1 {
		r.doubt(guess) // rows may repeat
	}
}

// checkRows checks a set and those in its conditions.
func (r *resolver) checkRows(set rows, main bool) {
	if set.rank != nil && len(set.table.Key) != 1 || set.rank == nil && set.limit != "" || set.groupMeasure() != nil {
		r.fail(set.table.bare)
	}
	if set.rank != nil && set.plural && set.limit == "" {
		r.doubt(guess)
	}
	for _, c := range set.where {
		for _, c := range append(c.any[:len(c.any):len(c.any)], c) {
			switch {
			case c.related != nil:
				r.checkRows(*c.related, false)
			case c.measure != nil && len(c.measure.path) == 0:
				r.fail(set.table.bare)
			case c.measure != nil:
				r.checkRows(c.measure.of, false)
			case c.average && len(set.where) > 1:
				r.doubt(guess) // the average of all rows, or of these?
			}
			// "Cities without orders" asks about all rows of each city.
			if o := r.shown[0]; main && set.implied && c.not && !c.path.toOne() && o.op == "" && !set.table.identifies(o.column) {
				r.fail(c.table(set.table).bare)
			}
		}
	}
}
