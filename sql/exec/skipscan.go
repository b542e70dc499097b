package exec

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/physical"
)

// skipScanOp reads the first row of each value of an index's first column, and jumps over the others. It answers
// DISTINCT ON (k) … ORDER BY k, ts DESC over a key (k, ts) in time proportional to the number of values of k.
type skipScanOp struct {
	request ScanRequest
	column  int
}

func skipScanOf(path *physical.Path) *skipScanOp {
	r := path.Ranges[0]
	q := ScanRequest{Relation: path.Of.Relation, Index: r.Index, Ordered: true, Reverse: r.Order[0].Desc, Few: true}
	return &skipScanOp{q, q.Key()[0]}
}

func (op *skipScanOp) open(x *execution) (cursor, error) {
	it, err := x.src.Scan(x.ctx, &op.request)
	return &skipScanCursor{op: op, x: x, it: it}, err
}

type skipScanCursor struct {
	op   *skipScanOp
	x    *execution
	it   Iterator
	last row.Value // the column's value in the last row that was given
	// passed counts the rows with that value since then.
	passed int
}

// skipAfter is the number of rows of one value after which a jump costs less than reading on.
const skipAfter = 8

func (c *skipScanCursor) next() (out []row.Row, _ error) {
	typ := c.op.request.Relation.TypeOf(c.op.column)
	for len(out) == 0 {
		rows, err := c.it.Next()
		if err == nil {
			err = c.x.check()
		}
		if err != nil || len(rows) == 0 {
			return nil, err
		}
		c.x.noteScanned(len(rows))
		for _, r := range rows {
			c.passed++
			if c.last.IsNull() || row.CompareTyped(typ, r[c.op.column], c.last) != 0 {
				out, c.last, c.passed = append(out, r), r[c.op.column], 0
			}
		}
		if c.passed >= skipAfter {
			if err := c.jump(); err != nil {
				return nil, err
			}
		}
	}
	return out, nil
}

func (c *skipScanCursor) jump() error {
	q, beyond := c.op.request, &Bound{c.last, true}
	if q.Reverse {
		q.High = beyond
	} else {
		q.Low = beyond
	}
	it, err := c.x.src.Scan(c.x.ctx, &q)
	if err == nil {
		c.it.Close()
		c.it = it
	}
	return err
}

func (c *skipScanCursor) close() { c.it.Close() }
