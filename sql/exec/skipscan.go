package exec

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// skipScanOp reads the first row of each value of an index's first column, and jumps over the others. It answers
// DISTINCT ON (k) … ORDER BY k, ts DESC over a key (k, ts) in time proportional to the number of values of k.
type skipScanOp struct {
	request ScanRequest
	column  int
}

// skipScan compiles a DISTINCT ON over a whole relation as a skip scan; nil when no index has its order.
func (c *compiler) skipScan(n *plan.Distinct) (operator, error) {
	sort, ok := n.Input.(*plan.Sort)
	if !ok || len(n.On) != 1 || len(sort.Keys) < 2 {
		return nil, nil
	}
	in, keys := sort.Input, slices.Clone(sort.Keys)
	project, _ := in.(*plan.Project)
	if project != nil {
		columns := columnsOnly(sortExprs(keys))
		if in = project.Input; columns == nil {
			return nil, nil
		}
		for i, column := range columns {
			keys[i].Expr = project.Exprs[column]
		}
	}
	scan, ok := in.(*plan.Scan)
	if !ok || !bounded(scan.Relation) || scan.Lock != plan.NoLock {
		return nil, nil
	}
	skip := skipScanOf(scan.Relation, keys)
	if skip == nil {
		return nil, nil
	}
	// Each jump is a scan of its own. A plan with several reads gets one snapshot for all of them.
	read := &Read{Scan: scan, Few: true, Index: (&access{index: skip.request.Index}).name(scan.Relation)}
	c.reads = append(c.reads, read, read)
	op := &sortOp{input: skip}
	if project != nil {
		exprs, err := c.exprs(project.Exprs)
		if err != nil {
			return nil, err
		}
		op.input = &projectOp{skip, exprs}
	}
	var err error
	op.keys, err = c.sortKeys(sort.Keys)
	return op, err
}

// skipScanOf finds an index for an order whose first key may go in either direction. That column must be NOT NULL: a jump is a
// bound, and bounds exclude NULLs.
func skipScanOf(rel *catalog.Relation, keys []plan.SortKey) *skipScanOp {
	first, ok := keys[0].Expr.(*expr.Column)
	if !ok || first.Depth != 0 || !rel.Columns[first.Index].NotNull {
		return nil
	}
	keys[0].Desc = keys[1].Desc
	for _, index := range slices.AppendSeq([]*catalog.Index{nil}, rel.HeapIndexes()) {
		if reverse, ok := (&access{index: index}).ordered(rel, keys); ok && (index == nil || index.Where == 0) {
			if q := (ScanRequest{Relation: rel, Index: index, Ordered: true, Reverse: reverse, Few: true}); len(q.Key()) > 1 {
				return &skipScanOp{q, first.Index}
			}
		}
	}
	return nil
}

func (op *skipScanOp) open(x *execution) (cursor, error) {
	return &skipScanCursor{op: op, scan: scanCursor{op: &scanOp{}, x: x, requests: []ScanRequest{op.request}}}, nil
}

type skipScanCursor struct {
	op   *skipScanOp
	scan scanCursor
	last row.Value // the column's value in the last row that was given
}

// skipAfter is the number of rows of one value after which a jump costs less than reading on.
const skipAfter = 8

func (c *skipScanCursor) next() (out []row.Row, _ error) {
	typ := c.op.request.Relation.TypeOf(c.op.column)
	for len(out) == 0 {
		rows, err := c.scan.next()
		if err != nil || len(rows) == 0 {
			return nil, err
		}
		passed := 0
		for _, r := range rows {
			if passed++; c.last.IsNull() || row.CompareTyped(typ, r[c.op.column], c.last) != 0 {
				out, c.last, passed = append(out, r), r[c.op.column], 0
			}
		}
		if passed >= skipAfter {
			q, beyond := c.op.request, &Bound{c.last, true}
			if q.Reverse {
				q.High = beyond
			} else {
				q.Low = beyond
			}
			c.scan.close()
			c.scan.requests = []ScanRequest{q}
		}
	}
	return out, nil
}

func (c *skipScanCursor) close() { c.scan.close() }
