package exec

import (
	"cmp"
	"errors"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// windowOp adds one column per call; its rows come out in the order of the last call's window.
type windowOp struct {
	input operator
	calls []*windowCall
	width int
}

// windowCall is a compiled call over a window.
type windowCall struct {
	fn        *expr.Func
	args      []expr.Evaluator
	agg       *aggCall // an aggregate; nil: a window function
	filter    expr.Predicate
	partition *sortKeys
	order     *sortKeys
	frame     plan.Frame
	// sameWindow says that partition and order are those of the call before.
	sameWindow bool
	// start and end are the frame's offsets. In RANGE mode, less and more apply start to the order key, and lessEnd and moreEnd apply end.
	start, end                   expr.Evaluator
	ignoreNulls                  bool
	repeatable                   bool // the arguments have the same values each time that they are computed
	less, more, lessEnd, moreEnd keyShift
}

func (c *compiler) window(n *plan.Window) (operator, error) {
	input, err := c.compile(n.Input)
	if err != nil {
		return nil, err
	}
	op := &windowOp{input: input, width: len(n.Input.Columns())}
	for i := range n.Calls {
		call, err := c.windowCall(&n.Calls[i])
		if err != nil {
			return nil, err
		}
		call.sameWindow = i > 0 && sameOrder(&n.Calls[i-1], &n.Calls[i])
		op.calls = append(op.calls, call)
	}
	return op, nil
}

func sameOrder(a, b *plan.WindowCall) bool {
	return slices.EqualFunc(a.PartitionBy, b.PartitionBy, expr.Equal) && slices.EqualFunc(a.OrderBy, b.OrderBy, func(a, b plan.SortKey) bool {
		return a.Desc == b.Desc && a.NullsFirst == b.NullsFirst && expr.Equal(a.Expr, b.Expr)
	})
}

func (c *compiler) windowCall(p *plan.WindowCall) (*windowCall, error) {
	call := &windowCall{fn: p.Func, frame: p.Frame, ignoreNulls: p.IgnoreNulls}
	partition := make([]plan.SortKey, len(p.PartitionBy))
	for i, e := range p.PartitionBy {
		partition[i] = plan.SortKey{Expr: e}
	}
	var err error
	if call.partition, err = c.sortKeys(partition); err != nil {
		return nil, err
	}
	if call.order, err = c.sortKeys(p.OrderBy); err != nil {
		return nil, err
	}
	if call.filter, err = c.predicate(p.Filter); err != nil {
		return nil, err
	}
	if p.Func.Kind == expr.AggregateFunc {
		if call.agg, err = c.aggCall(p.Func, nil, p.Args, p.Star, p.Typ); err != nil {
			return nil, err
		}
		call.agg.filter, call.repeatable = call.filter, !slices.ContainsFunc(p.Args, plan.Volatile) && (p.Filter == nil || !plan.Volatile(p.Filter))
	} else if call.args, err = c.exprs(p.Args); err != nil {
		return nil, err
	}
	if p.Frame.Start.Offset != nil {
		if call.start, err = c.expr(p.Frame.Start.Offset); err != nil {
			return nil, err
		}
	}
	if p.Frame.End.Offset != nil {
		if call.end, err = c.expr(p.Frame.End.Offset); err != nil {
			return nil, err
		}
	}
	if p.Frame.Mode == plan.Range && (call.start != nil || call.end != nil) {
		err = call.rangeOffsets(p)
	}
	return call, err
}

func (op *windowOp) open(x *execution) (cursor, error) {
	in, err := op.input.open(x)
	if err != nil {
		return nil, err
	}
	mem := &reservation{s: x.shared}
	rows, ended, err := readWhileRoom(in, mem, op.outputBytes())
	if !ended {
		mem.release() // the first sort counts these rows again
		return op.onDisk(x, &prefixed{rows: rows, cursor: in})
	}
	in.close()
	if err == nil {
		err = op.compute(x, rows, mem)
	}
	if err == errWideResults {
		mem.release()
		return op.onDisk(x, &listCursor{rows: rows})
	}
	return &listCursor{rows, mem}, err
}

func (op *windowOp) outputBytes() int { return row.ValueBytes * (op.width + len(op.calls)) }

// windowRow is a row on its way through the calls.
type windowRow struct {
	peerRow
	out      row.Row
	part     row.Row // partition key of the current call
	original int
}

// windowRows is a partition in memory.
type windowRows []*windowRow

func (list *windowRows) at(i int) (*peerRow, error) { return &(*list)[i].peerRow, nil }

// errWideResults says that the rows fit in memory, but not with the results of an aggregate such as string_agg.
var errWideResults = errors.New("the results of a window do not fit in memory")

// compute replaces each row by one with its results, unless it fails.
func (op *windowOp) compute(x *execution, rows []row.Row, mem *reservation) (err error) {
	mayRepeat := x.canSpill() && !x.singly // Starting again on disk would repeat the side effects of a plan that has any.
	list := make(windowRows, len(rows))
	for i, r := range rows {
		out := make(row.Row, op.width+len(op.calls))
		copy(out, r)
		list[i] = &windowRow{peerRow: peerRow{in: r}, out: out, original: i}
	}
	var part windowRows
	var p partition
	for n, call := range op.calls {
		if !call.sameWindow {
			if err := call.sort(x, list); err != nil {
				return err
			}
		}
		for rest := list; len(rest) > 0; rest = rest[len(part):] {
			part = call.firstPartition(rest)
			p = partition{x: x, call: call, rows: &part, size: len(part)}
			for i, w := range part {
				if w.out[op.width+n], err = p.valueOf(i); err != nil {
					return err
				}
				if size := w.out[op.width+n].ContentBytes(); size > 0 && mayRepeat && call.agg != nil {
					mem.grow(size)
					if mem.full() {
						return errWideResults
					}
				}
			}
		}
	}
	for i, w := range list {
		rows[i] = w.out
	}
	return nil
}

func (call *windowCall) sort(x *execution, list windowRows) (err error) {
	for _, w := range list {
		if w.part, err = evalRow(x.ectx, call.partition.exprs, w.in); err != nil {
			return err
		}
		if w.keys, err = evalRow(x.ectx, call.order.exprs, w.in); err != nil {
			return err
		}
	}
	slices.SortFunc(list, func(a, b *windowRow) int {
		if c := call.partition.compare(a.part, b.part); c != 0 {
			return c
		}
		if c := call.order.compare(a.keys, b.keys); c != 0 {
			return c
		}
		return cmp.Compare(a.original, b.original)
	})
	return nil
}

// firstPartition cuts the first partition from sorted rows, and numbers its peer groups.
func (call *windowCall) firstPartition(list windowRows) windowRows {
	list[0].group = 0
	end := 1
	for ; end < len(list) && call.partition.compare(list[0].part, list[end].part) == 0; end++ {
		list[end].group = list[end-1].group
		if call.order.compare(list[end-1].keys, list[end].keys) != 0 {
			list[end].group++
		}
	}
	return list[:end]
}
