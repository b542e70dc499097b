package ivm

import (
	"context"
	"fmt"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file compiles an as-of join of two streams in a final view (emit = 'on_window_close'). The rows of both sides are merged, held until
// the watermark has passed them, and given in time order to a state machine for each join key (sequence.go). A join that looks back
// remembers only the latest right row. A join that looks ahead keeps each left row until the next right row comes.

// joinsAtEventTime reports whether an as-of join compares the event times of two streams, so that each row can wait for its partner.
func (d *deriver) joinsAtEventTime(n *optimize.NearestJoin) bool {
	if !d.mayAwaitWatermark() {
		return false
	}
	l, r := d.propertiesOf(n.Left), d.propertiesOf(n.Right)
	return l.appendOnly() && r.appendOnly() && l.hasStrictFrontier(n.Left, n.Time) && r.hasStrictFrontier(n.Right, n.Order[0].Expr)
}

// lookahead is for an as-of join that matches each left row with a later right row. It returns how many microseconds later that row may be,
// or op.Never if the join's condition sets no bound.
func (d *deriver) lookahead(n *optimize.NearestJoin) int64 {
	least := op.Never
	for _, cond := range n.Tolerance {
		low, high, slack := timeComparison(cond)
		if !d.watermarkSemantics || low == nil {
			continue
		}
		// The condition must say that the partner's time is at most the left row's time plus slack.
		if expr.Equal(high, n.Time) && expr.Equal(shiftColumns(low, -len(n.Left.Columns())), n.Order[0].Expr) {
			least = min(least, max(slack, 0))
		}
	}
	return least
}

// mergedSides is the UNION ALL of the sides of an as-of join.
type mergedSides struct {
	cols  []plan.Column
	exprs [2][]expr.Expr
}

// add adds a column to the UNION ALL, and returns a reference to it. left and right compute the column on the two sides, and a nil expression
// gives NULL.
func (m *mergedSides) add(name string, typ row.Type, left, right expr.Expr) *expr.Column {
	for side, e := range []expr.Expr{left, right} {
		if e == nil {
			e = &expr.Const{Typ: typ}
		}
		m.exprs[side] = append(m.exprs[side], e)
	}
	m.cols = append(m.cols, plan.Column{Name: name, Type: typ})
	return &expr.Column{Index: len(m.cols) - 1, Typ: typ}
}

func (m *mergedSides) union(n plan.Node) plan.Node {
	out, in := plan.Output{Cols: m.cols}, n.Inputs()
	return &plan.SetOperation{Output: out, Kind: plan.Union, All: true,
		Left: &plan.Project{Output: out, Input: in[0], Exprs: m.exprs[0]}, Right: &plan.Project{Output: out, Input: in[1], Exprs: m.exprs[1]}}
}

// finalAsOf compiles an as-of join as a state machine over the rows of both sides in time order.
func (c *compiler) finalAsOf(n *optimize.NearestJoin, keys joinParts, need map[int]bool) (*nodeOutput, error) {
	var both mergedSides
	// If n.Order[0] is descending, the join matches a left row with an earlier right row, and otherwise with a later one.
	j := &asOfMachine{width: len(n.Left.Columns()), places: map[int]int{}, columns: len(n.Cols), lookahead: c.derived.lookahead(n)}
	q := machineSpec{
		label:         fmt.Sprintf("as-of join; earlier %v strict %v", n.Order[0].Desc, n.Strict),
		read:          map[int]bool{},
		output:        n.Cols,
		need:          need,
		run:           j.joinNext,
		eventLifetime: op.Never,
	}
	// Each needed output column gets a column in the merged rows, which is NULL in the rows of the other side.
	for _, column := range sortedColumns(need) {
		name, typ := n.Cols[column].Name, n.Cols[column].Type
		if column < j.width {
			j.places[column] = both.add(name, typ, plan.ColumnAt(n.Left, column), nil).Index
		} else {
			j.places[column] = both.add(name, typ, nil, plan.ColumnAt(n.Right, column-j.width)).Index
		}
		q.read[j.places[column]] = true
	}
	// Both sides share one column for each join key, and one for the time.
	for i, left := range keys.left {
		typ, _ := keyType(left.Type(), keys.right[i].Type())
		q.partitionBy = append(q.partitionBy, both.add("", row.T(typ.OID), left, keys.right[i]))
	}
	q.time = both.add("", n.Time.Type(), n.Time, n.Order[0].Expr)
	truth := func(b bool) expr.Expr { return &expr.Const{Value: row.NewBool(b), Typ: row.T(row.Bool)} }
	isRight := both.add("", row.T(row.Bool), truth(false), truth(true))
	j.isRight, q.read[isRight.Index] = isRight.Index, true
	// The rows of both sides are merged into one sequence, in which a left-side row matches the nearest right-side row before it (when the join
	// looks back) or after it (when the join looks ahead). Rows with equal times must match only if the comparison is not strict. At equal
	// times, the right side therefore sorts first in a non-strict join that looks back, and in a strict join that looks ahead.
	q.order = []plan.SortKey{{Expr: isRight, Desc: n.Order[0].Desc != n.Strict}}
	// The join's remaining sort keys choose among right-side rows with equal times.
	for _, k := range n.Order[1:] {
		k.Expr = both.add("", k.Expr.Type(), nil, k.Expr)
		q.order = append(q.order, k)
	}
	q.input = both.union(n)
	// A join that looks back replaces joinNext by joinLatest, and keeps one whole merged row for each join key between calls.
	if n.Order[0].Desc {
		q.run, q.carryWidth = j.joinLatest, len(both.cols)
	} else {
		q.waitsFor, q.neighbours = fmt.Sprint("the next row within ", j.lookahead), q.describeInput
	}
	return c.sequence(q)
}

// asOfMachine computes an as-of join for one join key. It gets the rows of both sides together, in time order.
type asOfMachine struct {
	// columns is the number of the join's output columns, of which the first width come from the left side. places maps an output column to
	// its index in the merged input rows. isRight is the index of the Boolean that marks a row of the right side.
	columns, width int
	places         map[int]int
	isRight        int
	// lookahead is how many microseconds after a left row its partner may come, or op.Never if there is no bound.
	lookahead int64
}

// emit emits the join of the left-side row p.rows[i] with the right-side row right. It uses out as its buffer.
func (j *asOfMachine) emit(p *partition, out row.Row, i int, right row.Row) error {
	for column, place := range j.places {
		if column < j.width {
			out[column] = p.rows[i][place]
		} else {
			out[column] = right[place]
		}
	}
	return p.emit(p.Times[i], out)
}

// joinLatest joins each left row with the latest right row before it, which p.carry keeps between calls.
func (j *asOfMachine) joinLatest(_ context.Context, p *partition) error {
	out, latest := make(row.Row, j.columns), op.Never
	for i, r := range p.rows {
		switch {
		case !r[j.isRight].Bool():
			if err := j.emit(p, out, i, p.carry); err != nil {
				return err
			}
		case p.Times[i] != latest: // Among right rows with the same time, the first one is the match.
			latest = p.Times[i]
			copy(p.carry, r)
		}
	}
	p.Drop = len(p.rows)
	return nil
}

// joinNext joins each left row with the next right row in time order. The left row waits until that row arrives, or until the watermark is
// more than j.lookahead past it.
func (j *asOfMachine) joinNext(_ context.Context, p *partition) error {
	out := make(row.Row, j.columns)
	for {
		// The first p.Drop rows are finished. waiting counts the left-side rows between them and the next right-side row, which is their match.
		waiting := slices.IndexFunc(p.rows[p.Drop:], func(r row.Row) bool { return r[j.isRight].Bool() })
		if waiting < 0 {
			return j.emitUnmatched(p, out)
		}
		for i := range waiting {
			if err := j.emit(p, out, p.Drop+i, p.rows[p.Drop+waiting]); err != nil {
				return err
			}
		}
		p.Drop += waiting + 1
	}
}

// emitUnmatched emits the waiting left rows for which no partner can come any more.
func (j *asOfMachine) emitUnmatched(p *partition, out row.Row) error {
	for ; j.lookahead != op.Never && p.Drop < len(p.rows); p.Drop++ {
		// last is the latest time that a match can have. Setting p.Wake asks for another call once the watermark has passed that time.
		if last := addSaturating(p.Times[p.Drop], j.lookahead); last >= p.watermark {
			p.Wake = last
			break
		}
		// The left row also serves as its own partner, because its right columns are NULL.
		if err := j.emit(p, out, p.Drop, p.rows[p.Drop]); err != nil {
			return err
		}
	}
	return nil
}
