package exec

import (
	"cmp"
	"slices"
	"sort"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/physical"
)

// seekOp speeds up a correlated ORDER BY ... LIMIT that no index serves, such as the right side of an as-of join. For the first outer rows it
// runs the query as it is written. If more follow, it reads and sorts the rows once, and each outer row then finds its rows by binary search.
type seekOp struct {
	written operator
	// patience is the number of outer rows for which the original query (written) runs, before the rows are sorted for searching.
	patience int
	// rows is the query without the conditions on the outer row. A row belongs to an outer row if its keys equal that row's probes.
	rows         operator
	keys, probes []expr.Evaluator
	keyTypes     []row.Type
	order        *sortKeys
	// In that order, from holds from some row on, and until holds up to some row. rest has the other conditions.
	from, until, rest expr.Predicate
	outputs           []expr.Evaluator
}

// seekIndex is what one execution keeps for a seekOp: the sorted rows of each key.
type seekIndex struct {
	opened int
	keys   *table // nil: not built, or on disk
	runs   [][]row.Row
	disk   *seekFile
}

// seek compiles the alternative to the input of a limit.
func (c *compiler) seek(written operator, s *physical.Seek) (_ operator, err error) {
	op := &seekOp{written: written, patience: s.Patience}
	if op.rows, err = c.compile(s.Rows); err != nil {
		return nil, err
	}
	for _, k := range s.Keys {
		op.keyTypes = append(op.keyTypes, k.Type())
	}
	list, err := c.exprs(slices.Concat(s.Keys, s.Probes, s.Outputs))
	if err != nil {
		return nil, err
	}
	n := len(s.Keys)
	op.keys, op.probes, op.outputs = list[:n], list[n:2*n], list[2*n:]
	for to, conds := range map[*expr.Predicate][]expr.Expr{&op.from: s.From, &op.until: s.Until, &op.rest: s.Rest} {
		if *to, err = c.predicate(&expr.And{Args: conds}); err != nil {
			return nil, err
		}
	}
	op.order, err = c.sortKeys(s.Order)
	return op, err
}

func (op *seekOp) open(x *execution) (cursor, error) {
	index := x.seeks[op]
	if index == nil {
		index = new(seekIndex)
		if x.seeks == nil {
			x.seeks = map[*seekOp]*seekIndex{}
		}
		x.seeks[op] = index
	}
	index.opened++
	if index.opened == op.patience+1 {
		mem := &reservation{s: x.shared}
		if err := op.build(x, index, mem); err != nil {
			if x.canSpill() && errs.KindOf(err) == errs.Limit {
				return nil, err
			}
			// The query as written needs little memory, and may never meet the row on which building fails.
			mem.release()
			*index = seekIndex{opened: index.opened}
		}
	}
	if index.keys == nil && index.disk == nil {
		return op.written.open(x)
	}
	key, err := evalRow(x.ectx, op.probes, nil)
	if err != nil {
		return nil, err
	}
	if index.disk != nil {
		return index.disk.seek(op, x, key)
	}
	var run []row.Row
	if entry := index.keys.find(key); entry >= 0 && !anyNull(key) {
		run = index.runs[entry]
	}
	first := sort.Search(len(run), func(i int) bool {
		holds, failed := op.from(x.ectx, run[i])
		err = cmp.Or(err, failed)
		return holds
	})
	return &seekCursor{op, x, run[first:]}, err
}

func (op *seekOp) build(x *execution, index *seekIndex, mem *reservation) error {
	in, err := op.rows.open(x)
	if err != nil {
		return err
	}
	rows, ended, err := readWhileRoom(in, mem, 0)
	mem.release() // the sort counts these rows again
	if !ended {
		index.disk, err = newSeekFile(op, x, &prefixed{rows: rows, cursor: in})
		return err
	}
	in.close()
	if err != nil {
		return err
	}
	index.keys = newTable(op.keyTypes)
	return eachRow(x, &sortOp{opened{&listCursor{rows: rows}}, op.order}, func(r row.Row) error {
		key, err := evalRow(x.ectx, op.keys, r)
		if err != nil {
			return err
		}
		entry, fresh := index.keys.put(key)
		if fresh {
			index.runs = append(index.runs, nil)
		}
		index.runs[entry] = append(index.runs[entry], r)
		mem.grow(r.Bytes())
		return nil
	})
}

// seekCursor gives one row at a time: the limit above it usually wants no more.
type seekCursor struct {
	op   *seekOp
	x    *execution
	rows []row.Row
}

func (c *seekCursor) next() ([]row.Row, error) {
	for i, r := range c.rows {
		if out, done, err := c.op.try(c.x, r); done {
			c.rows = c.rows[i+1:]
			return out, err
		}
	}
	return nil, c.x.check()
}

func (c *seekCursor) close() {}

// try gives what a cursor returns for r: its outputs, or the end. done is false when the cursor skips r.
func (op *seekOp) try(x *execution, r row.Row) (_ []row.Row, done bool, _ error) {
	if within, err := op.until(x.ectx, r); err != nil || !within {
		return nil, true, err
	}
	if wanted, err := op.rest(x.ectx, r); err != nil || !wanted {
		return nil, err != nil, err
	}
	out, err := evalRow(x.ectx, op.outputs, r)
	return []row.Row{out}, true, err
}
