package exec

import (
	"cmp"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// sortKeys are the keys of an order.
type sortKeys struct {
	exprs      []expr.Evaluator
	types      []row.Type
	desc       []bool
	nullsFirst []bool
}

func (c *compiler) sortKeys(keys []plan.SortKey) (*sortKeys, error) {
	k := &sortKeys{}
	for _, key := range keys {
		e, err := c.expr(key.Expr)
		if err != nil {
			return nil, err
		}
		k.exprs = append(k.exprs, e)
		k.types = append(k.types, key.Expr.Type())
		k.desc = append(k.desc, key.Desc)
		k.nullsFirst = append(k.nullsFirst, key.NullsFirst)
	}
	return k, nil
}

// compare orders two lists of key values.
func (k *sortKeys) compare(a, b row.Row) int {
	for i := range k.types {
		x, y := a[i], b[i]
		if x.IsNull() || y.IsNull() {
			if x.IsNull() == y.IsNull() {
				continue
			}
			if x.IsNull() == k.nullsFirst[i] {
				return -1
			}
			return 1
		}
		if c := row.CompareTyped(k.types[i], x, y); c != 0 {
			if k.desc[i] {
				return -c
			}
			return c
		}
	}
	return 0
}

// appendKey appends bytes that order lists of key values as compare does.
func (k *sortKeys) appendKey(dst []byte, keys row.Row) []byte {
	for i, t := range k.types {
		dst = row.CurrentSort.AppendOrderKey(dst, t, keys[i], k.desc[i], k.nullsFirst[i])
	}
	return dst
}

// keyed is a row beside its sort keys and place in the input, which keeps the sort stable.
type keyed struct {
	keys row.Row
	row  row.Row
	n    int
}

func (k keyed) bytes() int64 { return k.keys.Bytes() + k.row.Bytes() }

func (k *sortKeys) order(a, b keyed) int {
	if c := k.compare(a.keys, b.keys); c != 0 {
		return c
	}
	return cmp.Compare(a.n, b.n)
}

// sortOp orders its input.
type sortOp struct {
	input operator
	keys  *sortKeys
}

// sort compiles a sort. limit, if not nil, is the one directly above it.
func (c *compiler) sort(n *plan.Sort, limit *limitOp) (operator, error) {
	input, err := c.compile(n.Input)
	if err != nil {
		return nil, err
	}
	keys, err := c.sortKeys(n.Keys)
	if err != nil {
		return nil, err
	}
	return c.inRuns(n, input, func(in operator) operator {
		if limit != nil {
			return &topOp{sortOp{in, keys}, limit}
		}
		return &sortOp{in, keys}
	})
}

func (op *sortOp) open(x *execution) (cursor, error) {
	s, err := sorted(x, op.input, op.keys)
	if err != nil {
		return nil, err
	}
	return s.cursor(), nil
}

// topOp is ORDER BY with LIMIT: it keeps only the first rows.
type topOp struct {
	sortOp
	bounds *limitOp
}

// maxTop is the limit up to which rows are kept in a heap instead of being sorted whole.
const maxTop = 10_000

// leastSpilledTop is the size in bytes below which that heap stays in memory, because a sort of the whole input would take no less.
const leastSpilledTop = 1 << 20

func (op *topOp) open(x *execution) (cursor, error) {
	count, offset, err := op.bounds.limits(x.ectx)
	if err != nil {
		return nil, err
	}
	if count > maxTop || offset > maxTop {
		return op.sortOp.open(x)
	}
	in, err := op.input.open(x)
	if err != nil {
		return nil, err
	}
	mem := &reservation{s: x.shared}
	heap, ended, err := op.keepFirst(x, in, int(count+offset), mem)
	slices.SortFunc(heap, op.keys.order)
	first := make([]row.Row, len(heap))
	for i := range heap {
		first[i] = heap[i].row
	}
	if !ended { // The first rows alone are too large for memory, so they are sorted with the remaining input.
		mem.release()
		return (&sortOp{opened{&prefixed{rows: first, cursor: in}}, op.keys}).open(x)
	}
	in.close()
	if err != nil {
		mem.release()
		return nil, err
	}
	return &listCursor{first, mem}, nil
}

// keepFirst returns the least rows of a cursor as a heap, the greatest first. ended is false if it has stopped because mem is full.
func (op *topOp) keepFirst(x *execution, in cursor, most int, mem *reservation) (heap []keyed, ended bool, _ error) {
	scratch := make(row.Row, len(op.keys.exprs))
	for n := 0; mem.spillable < leastSpilledTop || !mem.full() || !x.canSpill(); {
		rows, err := in.next()
		if err == nil {
			err = x.check()
		}
		if err != nil || len(rows) == 0 {
			return heap, true, err
		}
		for _, r := range rows {
			for i, e := range op.keys.exprs {
				if scratch[i], err = e(x.ectx, r); err != nil {
					return nil, true, err
				}
			}
			n++
			k := keyed{scratch, r, n}
			if len(heap) == most && op.keys.order(k, heap[0]) >= 0 {
				continue
			}
			k.keys = slices.Clone(scratch)
			mem.grow(k.bytes())
			if len(heap) < most {
				heap = append(heap, k)
				op.up(heap)
			} else {
				mem.grow(-heap[0].bytes())
				heap[0] = k
				op.down(heap)
			}
		}
	}
	return heap, false, nil
}

func (op *topOp) up(h []keyed) {
	for i := len(h) - 1; i > 0; {
		parent := (i - 1) / 2
		if op.keys.order(h[i], h[parent]) <= 0 {
			return
		}
		h[i], h[parent] = h[parent], h[i]
		i = parent
	}
}

func (op *topOp) down(h []keyed) {
	for i := 0; ; {
		child := 2*i + 1
		if child >= len(h) {
			return
		}
		if child+1 < len(h) && op.keys.order(h[child+1], h[child]) > 0 {
			child++
		}
		if op.keys.order(h[i], h[child]) >= 0 {
			return
		}
		h[i], h[child] = h[child], h[i]
		i = child
	}
}

func sortKeyed(k *sortKeys, list []keyed) { slices.SortFunc(list, k.order) }
