package exec

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/physical"
	"github.com/miracledb/miracledb/views/rows"
)

// rangeOp is a compiled physical.Range: a part of the primary key or of an index. Equal has values for the leading columns, and Low and High
// bound the next column. For an inverted index Contains takes their place, and for a search by ctid Places does.
type rangeOp struct {
	*physical.Range
	// equal has nil for IS NULL and for a subquery.
	equal     []expr.Evaluator
	low, high expr.Evaluator
	contains  []expr.Evaluator
	cond      expr.Predicate
	// places and placeTest are the Value and the Test of Places.
	places    expr.Evaluator
	placeTest expr.Predicate
}

func (c *compiler) scanRange(r *physical.Range) (op *rangeOp, err error) {
	op = &rangeOp{Range: r, equal: make([]expr.Evaluator, len(r.Equal))}
	if op.cond, err = c.predicate(r.Rest); err != nil {
		return nil, err
	}
	for i, m := range r.Equal {
		if op.equal[i], err = c.match(m); err != nil {
			return nil, err
		}
	}
	if r.Places != nil {
		if op.places, err = c.match(r.Places.Match); err != nil {
			return nil, err
		}
		if op.placeTest, err = c.predicate(r.Places.Test); err != nil {
			return nil, err
		}
	}
	for _, m := range r.Contains {
		value, err := c.expr(m.Value)
		if err != nil {
			return nil, err
		}
		op.contains = append(op.contains, value)
	}
	if op.low, err = c.bound(r.Low); err == nil {
		op.high, err = c.bound(r.High)
	}
	return op, err
}

// match compiles the value of a Match. The result is nil for IS NULL and for the subquery of an IN.
func (c *compiler) match(m physical.Match) (expr.Evaluator, error) {
	if query, ok := m.Value.(*expr.Subquery); m.Value == nil || ok && m.List && query.Kind == expr.AnyOf {
		return nil, c.subqueries(m.Value)
	}
	return c.expr(m.Value)
}

func (c *compiler) bound(b *physical.Bound) (expr.Evaluator, error) {
	if b == nil || b.Value == nil {
		return nil, nil
	}
	return c.expr(b.Value)
}

// passes turns an index range into ScanRequests, one at a time and in the range's order. An IN list, for example, needs a request for each
// value.
type passes struct {
	x    *execution
	op   *rangeOp
	base ScanRequest
	// cond is what the rows of the requests must pass; nil: nothing.
	cond expr.Predicate
	// lists has the sorted values to look up for each column of Equal.
	// at has an index into each list, which together select the next combination of values. It is nil after the last combination.
	lists [][]row.Value
	at    []int
	// parts is what remains of the current combination, last first. Only an order with mixed directions, or a list of ctids, has several.
	parts []ScanRequest
	mem   reservation
}

// start evaluates the range's bounds. A comparison with NULL matches no row, so such a range yields no request.
func (p *passes) start(x *execution, op *rangeOp, base ScanRequest) error {
	p.x, p.op, p.base, p.lists, p.at, p.mem.s = x, op, base, nil, nil, x.shared
	p.base.Index, p.base.Ordered = op.Index, op.Order != nil
	p.cond = op.cond
	if op.Places != nil {
		return p.startPlaces()
	}
	var empty bool
	var err error
	if p.base.Low, empty, err = p.limit(op.Low, op.low); empty || err != nil {
		return err
	}
	if p.base.High, empty, err = p.limit(op.High, op.high); empty || err != nil {
		return err
	}
	for i, m := range op.Contains {
		v, err := op.contains[i](x.ectx, nil)
		if err != nil {
			return err
		}
		p.base.Matches = append(p.base.Matches, rows.Match{Column: m.Column, Operator: m.Operator, Value: v})
	}
	for i, m := range op.Equal {
		values := []row.Value{row.Null}
		if m.List {
			values, err = p.list(i)
		} else if m.Value != nil {
			values[0], err = op.equal[i](x.ectx, nil)
		}
		if err != nil || len(values) == 0 || m.Value != nil && values[0].IsNull() {
			return err
		}
		p.lists = append(p.lists, values)
	}
	p.at = make([]int, len(p.lists))
	return nil
}

// limit evaluates one bound of the range. empty says that no row can match. A Loose bound is left out if it cannot be computed, because the
// exact condition is checked for each row anyway.
func (p *passes) limit(b *physical.Bound, value expr.Evaluator) (_ *Bound, empty bool, _ error) {
	if b == nil {
		return nil, false, nil
	} else if value == nil {
		return belowNull, false, nil
	}
	v, err := value(p.x.ectx, nil)
	if err != nil && b.Loose {
		return nil, false, p.x.check()
	} else if err != nil || v.IsNull() {
		return nil, true, err
	}
	if b.Derive != nil {
		v = b.Derive(v)
	}
	return &Bound{v, b.Exclusive}, false, nil
}

// belowNull is the upper bound that excludes only NULLs.
var belowNull = &Bound{row.Null, true}

// valuesOf returns the values of a Match, without NULL. value is its compiled Value.
func (p *passes) valuesOf(m physical.Match, value expr.Evaluator) (values []row.Value, err error) {
	if value == nil {
		err = p.x.runSubplan(p.x.ectx, m.Value.(*expr.Subquery).Plan, func(r row.Row) (bool, error) {
			values = append(values, r[m.Column])
			return true, p.mem.hold(r.Bytes())
		})
	} else {
		values = make([]row.Value, 1)
		values[0], err = value(p.x.ectx, nil)
		if m.List {
			values = flatList(nil, values[0])
		}
	}
	return slices.DeleteFunc(values, row.Value.IsNull), err
}

// list returns the distinct values of a column's array or subquery, in the range's order.
func (p *passes) list(column int) ([]row.Value, error) {
	values, err := p.valuesOf(p.op.Equal[column], p.op.equal[column])
	t := p.base.Relation.TypeOf(p.base.Key()[column])
	slices.SortFunc(values, func(a, b row.Value) int { return row.CompareTyped(t, a, b) })
	values = slices.CompactFunc(values, func(a, b row.Value) bool { return row.CompareTyped(t, a, b) == 0 })
	if column < len(p.op.Order) && p.op.Order[column].Desc {
		slices.Reverse(values)
	}
	return values, err
}

func flatList(out []row.Value, v row.Value) []row.Value {
	for _, e := range v.List() {
		if e.Kind() == row.KindList {
			out = flatList(out, e)
		} else {
			out = append(out, e)
		}
	}
	return out
}

// next returns the next request; ok is false after the last.
func (p *passes) next() (q ScanRequest, ok bool, err error) {
	for !ok && err == nil {
		if last := len(p.parts) - 1; last >= 0 {
			q, p.parts = p.parts[last], p.parts[:last]
		} else if p.at == nil {
			return q, false, nil
		} else {
			q = p.combination()
		}
		ok, err = p.direct(&q)
	}
	return q, ok, err
}

// combination returns the request for the next values of Equal.
func (p *passes) combination() ScanRequest {
	q := p.base
	q.Equal = slices.Grow(q.Equal, len(p.lists))
	for i, values := range p.lists {
		q.Equal = append(q.Equal, values[p.at[i]])
	}
	for i := len(p.at) - 1; i >= 0; i-- {
		p.at[i]++
		if p.at[i] < len(p.lists[i]) {
			return q
		}
		p.at[i] = 0
	}
	p.at = nil
	return q
}

// direct sets a request's direction and reports true, if a single forward or backward scan returns its rows in the range's order. Otherwise
// it splits the request in two, which it adds to p.parts: the rows with NULL in the next column, or with that column's first value, and the
// remaining rows.
func (p *passes) direct(q *ScanRequest) (ok bool, err error) {
	order := p.op.Order[min(len(q.Equal), len(p.op.Order)):]
	if len(order) == 0 {
		return true, nil
	}
	bounded := q.Low != nil || q.High != nil
	if q.Reverse = order[0].Desc; physical.Uniform(order[1:], q.Reverse) && (bounded || order[0].NullsFirst == q.Reverse) {
		return true, nil
	}
	group, rest := *q, *q
	group.Low, group.High, group.Equal = nil, nil, append(slices.Clip(q.Equal), row.Null)
	if !bounded {
		rest.High = belowNull
		if order[0].NullsFirst {
			p.parts = append(p.parts, rest, group)
		} else {
			p.parts = append(p.parts, group, rest)
		}
		return false, nil
	}
	first, err := p.first(*q)
	if first == nil {
		return false, err
	}
	value := q.Relation.Value(q.Key()[len(q.Equal)], first)
	group.Equal[len(q.Equal)] = value
	if q.Reverse {
		rest.High = &Bound{value, true}
	} else {
		rest.Low = &Bound{value, true}
	}
	p.parts = append(p.parts, rest, group)
	return false, p.x.check()
}

// first returns the first row of a request, or nil.
func (p *passes) first(q ScanRequest) (row.Row, error) {
	q.Few, q.Columns = true, nil
	if q.Key()[len(q.Equal)] >= 0 {
		q.Columns = []int{q.Key()[len(q.Equal)]}
	}
	it, err := p.x.src.Scan(p.x.ctx, &q)
	if err != nil {
		return nil, err
	}
	defer it.Close()
	rows, err := it.Next()
	if len(rows) == 0 {
		return nil, err
	}
	return rows[0], err
}
