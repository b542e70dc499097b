package exec

import (
	"math"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// peerRow is a row of a window's partition, with its order key and the number of its peer group. Peers are rows with equal order keys.
type peerRow struct {
	in, keys row.Row
	group    int
}

// partition computes one call over the rows of one partition, which are in memory or on disk, in the window's order.
type partition struct {
	x    *execution
	call *windowCall
	rows interface {
		// at gives row i, which is valid until the next call.
		at(i int) (*peerRow, error)
	}
	size int
	// current is the row that is being computed, and peers is its peer group.
	current peerRow
	peers   span
	// edges are the bounds of the previous row's frame. The search for the next frame starts there.
	edges span
	whole [1]span // holds a frame, so that no row allocates one

	// For an aggregate, added is the frame whose rows have been accumulated in state, and value is the result for that frame.
	state   aggState
	added   []span
	value   row.Value
	sliding *sliding
}

// valueOf computes the call for row i. It is called for each row in turn.
func (p *partition) valueOf(i int) (row.Value, error) {
	if err := p.x.tick(); err != nil {
		return row.Null, err
	}
	r, err := p.rows.at(i)
	if err != nil {
		return row.Null, err
	}
	p.current = *r
	if i == p.peers.to {
		p.peers.from = i
		if p.peers.to, err = p.groupStart(i+1, p.current.group+1); err != nil {
			return row.Null, err
		}
	}
	if p.call.agg != nil {
		return p.aggregate(i)
	}
	return p.function(i)
}

// search returns the first row for which reached holds, or else the partition's size. It is an exponential search from the index near, so
// it reads few rows if the result is close to near.
func (p *partition) search(near int, reached func(*peerRow) bool) (int, error) {
	low, high := 0, p.size
	for at, step := min(near, high-1), 1; low < high; step = min(2*step, p.size) {
		if at < low || at >= high {
			at = (low + high) / 2
		}
		r, err := p.rows.at(at)
		if err != nil {
			return 0, err
		}
		if reached(r) {
			high, at = at, at-step
		} else {
			low, at = at+1, at+step
		}
	}
	return low, nil
}

// groupStart finds the first row of a peer group.
func (p *partition) groupStart(near, group int) (int, error) {
	return p.search(near, func(r *peerRow) bool { return r.group >= group })
}

// function computes a window function for row i.
func (p *partition) function(i int) (row.Value, error) {
	n := p.size
	rank := p.peers.from + 1
	switch p.call.fn.Name {
	case "row_number":
		return row.NewInt(int64(i) + 1), nil
	case "rank":
		return row.NewInt(int64(rank)), nil
	case "dense_rank":
		return row.NewInt(int64(p.current.group) + 1), nil
	case "percent_rank":
		if n == 1 {
			return row.NewFloat(0), nil
		}
		return row.NewFloat(float64(rank-1) / float64(n-1)), nil
	case "cume_dist":
		return row.NewFloat(float64(p.peers.to) / float64(n)), nil
	case "ntile":
		return p.ntile(i)
	case "lag", "lead":
		return p.offset(i)
	case "first_value", "last_value", "nth_value":
		return p.nth(i)
	}
	return row.Null, errs.SQL(codes.FeatureNotSupported, "window function %s is not supported", p.call.fn.Name)
}

// arg is argument n over row i.
func (p *partition) arg(n, i int) (row.Value, error) {
	r, err := p.rows.at(i)
	if err != nil {
		return row.Null, err
	}
	return p.call.args[n](p.x.ectx, r.in)
}

func (p *partition) ntile(i int) (row.Value, error) {
	// The argument of the partition's first row counts, as in PostgreSQL.
	v, err := p.arg(0, 0)
	if err != nil || v.IsNull() {
		return row.Null, err
	}
	buckets := v.Int()
	if buckets <= 0 {
		return row.Null, errs.SQL(codes.InvalidArgumentForNtileFunction, "argument of ntile must be greater than zero")
	}
	n := int64(p.size)
	size, larger := n/buckets, n%buckets // the first larger buckets have one row more
	at := int64(i)
	if at < larger*(size+1) {
		return row.NewInt(at/(size+1) + 1), nil
	}
	return row.NewInt((at-larger*(size+1))/max(size, 1) + larger + 1), nil
}

// offset is lag and lead.
func (p *partition) offset(i int) (row.Value, error) {
	by := int64(1)
	if len(p.call.args) > 1 {
		v, err := p.arg(1, i)
		if err != nil || v.IsNull() {
			return row.Null, err
		}
		by = v.Int()
	}
	step := 1
	if (p.call.fn.Name == "lag") != (by < 0) {
		step = -1
	}
	by = max(by, -by)
	if p.call.ignoreNulls {
		for at := i + step; at >= 0 && at < p.size && by > 0; at += step {
			v, err := p.arg(0, at)
			if err != nil {
				return row.Null, err
			}
			if !v.IsNull() {
				by--
				if by == 0 {
					return v, nil
				}
			}
		}
		if by == 0 {
			return p.arg(0, i)
		}
	} else if by <= int64(p.size) {
		if at := i + step*int(by); at >= 0 && at < p.size {
			return p.arg(0, at)
		}
	}
	if len(p.call.args) > 2 {
		return p.arg(2, i)
	}
	return row.Null, nil
}

// nth is first_value, last_value and nth_value over the frame.
func (p *partition) nth(i int) (row.Value, error) {
	want := int64(1)
	if p.call.fn.Name == "nth_value" {
		v, err := p.arg(1, i)
		if err != nil || v.IsNull() {
			return row.Null, err
		}
		if want = v.Int(); want <= 0 {
			return row.Null, errs.SQL(codes.InvalidArgumentForNthValueFunction, "argument of nth_value must be greater than zero")
		}
	}
	spans, err := p.frame(i)
	if err != nil {
		return row.Null, err
	}
	backward := p.call.fn.Name == "last_value"
	if backward {
		slices.Reverse(spans)
	}
	for _, s := range spans {
		k := 0
		if !p.call.ignoreNulls {
			k = int(min(want-1, int64(s.to-s.from)))
			want -= int64(k)
		}
		for ; k < s.to-s.from; k++ {
			at := s.from + k
			if backward {
				at = s.to - 1 - k
			}
			v, err := p.arg(0, at)
			if !v.IsNull() || !p.call.ignoreNulls {
				want--
			}
			if err != nil || want == 0 {
				return v, err
			}
		}
	}
	return row.Null, nil
}

// span is the rows from one index up to, but without, another.
type span struct{ from, to int }

// frame gives the rows of row i's frame, in order.
func (p *partition) frame(i int) ([]span, error) {
	from, to, err := p.bounds(i)
	if err != nil {
		return nil, err
	}
	from, to = max(from, 0), min(to, p.size)
	if from >= to {
		return nil, nil
	}
	whole := append(p.whole[:0], span{from, to})
	peers := p.peers
	switch p.call.frame.Exclude {
	case plan.ExcludeCurrentRow:
		return without(whole, span{i, i + 1}), nil
	case plan.ExcludeGroup:
		return without(whole, peers), nil
	case plan.ExcludeTies:
		return without(without(whole, span{peers.from, i}), span{i + 1, peers.to}), nil
	}
	return whole, nil
}

// without returns the spans of list with the rows of cut removed.
func without(list []span, cut span) []span {
	var out []span
	for _, s := range list {
		if left := (span{s.from, min(s.to, cut.from)}); left.from < left.to {
			out = append(out, left)
		}
		if right := (span{max(s.from, cut.to), s.to}); right.from < right.to && cut.from < cut.to {
			out = append(out, right)
		} else if cut.from >= cut.to {
			return list
		}
	}
	return out
}

// bounds are the frame's first row and the one after its last, before exclusion.
func (p *partition) bounds(i int) (from, to int, err error) {
	if from, err = p.edge(i, p.call.frame.Start, p.call.start, false); err != nil {
		return 0, 0, err
	}
	to, err = p.edge(i, p.call.frame.End, p.call.end, true)
	p.edges = span{from, to}
	return from, to, err
}

// edge is the index of the first row of the frame, or the one after its last (end).
func (p *partition) edge(i int, b plan.Bound, offset expr.Evaluator, end bool) (int, error) {
	switch b.Kind {
	case plan.UnboundedPreceding:
		return 0, nil
	case plan.UnboundedFollowing:
		return p.size, nil
	case plan.CurrentRow:
		switch {
		case p.call.frame.Mode == plan.Rows && end:
			return i + 1, nil
		case p.call.frame.Mode == plan.Rows:
			return i, nil
		case end:
			return p.peers.to, nil
		}
		return p.peers.from, nil
	}
	v, err := offset(p.x.ectx, p.current.in)
	if err != nil {
		return 0, err
	}
	which := "starting"
	if end {
		which = "ending"
	}
	if v.IsNull() {
		return 0, errs.SQL(codes.NullValueNotAllowed, "frame %s offset must not be null", which)
	}
	if p.call.frame.Mode == plan.Range {
		return p.rangeEdge(b.Kind == plan.Preceding, v, end)
	}
	if v.Int() < 0 {
		return 0, errs.SQL(codes.InvalidWindowFrameOffset, "frame %s offset must not be negative", which)
	}
	by := int(min(v.Int(), int64(p.size))) // no further than the partition
	if b.Kind == plan.Preceding {
		by = -by
	}
	if p.call.frame.Mode == plan.Rows {
		if end {
			return i + by + 1, nil
		}
		return i + by, nil
	}
	if end {
		return p.groupStart(p.edges.to, p.current.group+by+1)
	}
	return p.groupStart(p.edges.from, p.current.group+by)
}

// rangeEdge finds the first or last row whose key is within offset of the current row's.
func (p *partition) rangeEdge(preceding bool, offset row.Value, end bool) (int, error) {
	key := p.current.keys[0]
	if key.IsNull() { // NULLs are peers of each other only
		if end {
			return p.peers.to, nil
		}
		return p.peers.from, nil
	}
	if negative(offset) || isNaN(offset) {
		return 0, errs.SQL(codes.InvalidWindowFrameOffset, "invalid preceding or following size in window function")
	}
	// The bound is the key plus the offset, or minus the offset for PRECEDING in ascending order and FOLLOWING in descending order.
	move, near := p.call.more, p.edges.from
	if end {
		move, near = p.call.moreEnd, p.edges.to
	}
	if preceding != p.call.order.desc[0] {
		move = p.call.less
		if end {
			move = p.call.lessEnd
		}
	}
	limit, rounding, err := move(p.x.ectx, key, offset)
	if err != nil {
		if errs.KindOf(err) != errs.Invalid {
			return 0, err
		}
		// The bound overflows the key's type, so the frame includes all keys in that direction, apart from NULLs.
		return p.search(near, func(r *peerRow) bool {
			if r.keys[0].IsNull() {
				return !p.call.order.nullsFirst[0]
			}
			return preceding
		})
	}
	if isNaN(limit) && !isNaN(key) { // infinity minus infinity: every number is in range
		return p.search(near, func(r *peerRow) bool {
			switch {
			case r.keys[0].IsNull():
				return !p.call.order.nullsFirst[0]
			case isNaN(r.keys[0]):
				return !p.call.order.desc[0]
			}
			return !end
		})
	}
	if p.call.order.desc[0] {
		rounding = -rounding
	}
	bound := row.Row{limit}
	return p.search(near, func(r *peerRow) bool {
		c := p.call.order.compare(r.keys, bound)
		if c == 0 { // The row equals the rounded bound, so the rounding tells on which side of the exact bound it is.
			c = rounding
		}
		return c > 0 || c == 0 && !end
	})
}

func isNaN(v row.Value) bool {
	return (v.Kind() == row.KindFloat || v.Kind() == row.KindNumeric) && math.IsNaN(v.AsFloat())
}

func negative(v row.Value) bool {
	switch v.Kind() {
	case row.KindInt:
		return v.Int() < 0
	case row.KindInterval:
		return row.Compare(v, row.NewInterval(0, 0, 0)) < 0
	}
	return v.AsFloat() < 0
}

// aggregate computes an aggregate over row i's frame. Frames that only grow are added to; equal frames share a result.
func (p *partition) aggregate(i int) (row.Value, error) {
	spans, err := p.frame(i)
	if err != nil {
		return row.Null, err
	}
	if i == 0 {
		p.sliding = slidingOf(p)
	}
	if len(spans) > 0 && slices.Equal(spans, p.added) {
		return p.value, nil
	}
	if p.sliding != nil {
		if v, ok, err := p.sliding.moveTo(spans); err != nil || ok {
			return v, err
		}
	}
	from := 0
	if len(spans) == 1 && len(p.added) == 1 && spans[0].from == p.added[0].from && spans[0].to >= p.added[0].to {
		from = p.added[0].to
	} else {
		p.state = p.call.agg.start()
	}
	for _, s := range spans {
		for at := max(s.from, from); at < s.to; at++ {
			r, err := p.rows.at(at)
			if err != nil {
				return row.Null, err
			}
			if _, err := p.call.agg.add(p.x, &p.state, r.in); err != nil {
				return row.Null, err
			}
			if err := p.x.tick(); err != nil {
				return row.Null, err
			}
		}
	}
	p.added = append(p.added[:0], spans...)
	p.value, err = p.call.agg.result(p.x.ectx, &p.state)
	return p.value, err
}
