package circuit

import (
	"context"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
)

// When an operator fails on a row, the fault should name a row that the user can find. This file traces the failing row back through maps and
// filters, to the primary key of an input's row, or to the result row that entered the circuit's final maps and filters.

// key is the primary key of an input's relation. Its columns are not passed along the wires: a failing row is traced back to the input instead.
type key struct {
	columns  []int
	describe op.Describer
	// rows is the batch that the input has taken in the running step, and indexes has the indexes of the key's columns in that batch.
	rows    arrow.Record
	indexes []int
}

// Key declares the primary key of an input's relation, by which faults name its rows. describe formats the values of those columns.
func (g *Graph) Key(input Wire, columns []int, describe op.Describer) {
	g.nodes[input].key = &key{columns: columns, describe: describe}
}

// Describe says how the faults of an op.Fallible name a row that has no known key.
func (g *Graph) Describe(w Wire, describe op.Describer) {
	g.nodes[w].operator.(op.Fallible).Faults().Describe = describe
}

// tail is the sequence of maps and filters with which a circuit ends. The rows that enter it are called the circuit's results.
type tail struct {
	// first is the first of those operators, or -1 if there is none.
	first Wire
	// filter is the function that SelectResults has set, or nil.
	filter func(processors.Batch) processors.Batch
	// rows is the last batch that has entered these operators in the running step. It is kept for describing faults.
	rows processors.Batch
}

// SelectResults makes the following steps compute their last maps and filters only for the rows that gate returns, or for all if it is nil.
func (c *Circuit) SelectResults(gate func(processors.Batch) processors.Batch) { c.tail.filter = gate }

// enter returns the rows of a batch for which the circuit's last maps and filters run (see SelectResults), and remembers them for
// describing faults. The caller releases the result.
func (t *tail) enter(b processors.Batch) processors.Batch {
	t.rows.Release()
	if t.filter == nil {
		t.rows = b.Retain()
	} else {
		t.rows = t.filter(b)
	}
	return t.rows.Retain()
}

// connectFaults finds the maps and filters with which the circuit ends, and gives each operator that can fail the functions that trace its
// rows.
func (c *Circuit) connectFaults() {
	c.tail.first = -1
	for w, origin := c.output, c.findOrigin(c.output); w != origin; w = c.nodes[w].inputs[0] {
		c.tail.first = w
	}
	for i, n := range c.nodes {
		if o, ok := n.operator.(op.Fallible); ok {
			f := o.Faults()
			f.Step = &c.step
			f.Operator = i
			f.Trace = func(row int) (op.Origin, bool) { return c.trace(n.inputs[0], c.nodes[i].firstRow+row) }
			f.Locate = func(row int) processors.InputRow { return c.locate(i, row) }
		}
	}
}

// fatalFaults collects the faults of a step that has no FaultSink, oldest first. Any fault fails such a step, but normally only at its end,
// because a later piece of the same change may still retract the fault.
type fatalFaults []processors.Fault

// maxFatalFaults is the number of faults at which the step fails without waiting for its end.
const maxFatalFaults = 1024

func (s *fatalFaults) add(f processors.Fault) error {
	i := slices.IndexFunc(*s, func(k processors.Fault) bool { return k.Operator == f.Operator && k.Identity == f.Identity })
	switch {
	case i >= 0 && (*s)[i].Weight+f.Weight <= 0:
		*s = slices.Delete(*s, i, i+1)
	case i >= 0:
		(*s)[i].Weight += f.Weight
	case f.Weight > 0:
		*s = append(*s, f)
	}
	if len(*s) == maxFatalFaults {
		return s.first()
	}
	return nil
}

// first returns the cause of the earliest fault that is left, or nil.
func (s *fatalFaults) first() error {
	if len(*s) == 0 {
		return nil
	}
	return (*s)[0].Err
}

func (c *Circuit) beginStep(ctx context.Context) {
	c.step = op.Reporting{Sink: processors.FaultSinkOf(ctx), Meter: processors.MeterOf(ctx)}
	if c.disk.NewTally != nil {
		c.step.Spilling = spilling{c}
	}
}

func (c *Circuit) endStep() {
	c.step = op.Reporting{}
	c.tail.rows.Release()
	c.tail.rows = processors.Batch{}
	for i := range c.nodes {
		c.nodes[i].hasRightInput, c.nodes[i].inputRows = false, nil
		c.nodes[i].width.updateEstimate()
		if b, ok := c.nodes[i].operator.(op.Buffering); ok {
			b.FreeBuffers()
		}
		if k := c.nodes[i].key; k != nil {
			k.rows = nil
		}
	}
}

// FindResultOperators reports, for each operator by its number (processors.Fault.Operator), whether it computes or reads rows that outlast
// the events from which they came, such as the groups of an aggregate. hasResults reports whether an input relation has such rows.
func (c *Circuit) FindResultOperators(hasResults func(delta.RelationID) bool) map[int]bool {
	found := map[int]bool{}
	for i := range c.nodes {
		switch n := &c.nodes[i]; n.baseOperator().(type) {
		case nil:
			found[i] = hasResults(n.relation)
		case *op.Lookup, *op.Threshold: // They pass on the rows of their first input.
			found[i] = found[int(n.inputs[0])]
		case *op.Constant, *op.Map, *op.Filter, *op.Expand, op.Union, *op.Join, *op.ExpiringJoin, *op.Sequence:
			found[i] = slices.ContainsFunc(n.inputs, func(w Wire) bool { return found[int(w)] })
		default:
			found[i] = true
		}
	}
	return found
}

// findOrigin returns the node whose rows reach a wire through maps and filters alone.
func (c *Circuit) findOrigin(w Wire) Wire {
	for {
		switch c.nodes[w].operator.(type) {
		case *op.Map, *op.Filter:
			w = c.nodes[w].inputs[0]
		default:
			return w
		}
	}
}

// followBack follows a row of a wire's current batch back through maps and filters. It returns the node before them, and the row's index in
// that node's output.
func (c *Circuit) followBack(w Wire, row int) (*node, int) {
	for ; ; w = c.nodes[w].inputs[0] {
		switch o := c.nodes[w].operator.(type) {
		case *op.Map:
			row = o.InputRow(row)
		case *op.Filter:
			row = o.InputRow(row)
		default:
			return &c.nodes[w], row
		}
	}
}

// trace returns the key of the input row from which a row on a wire came, if that is known. It implements op.Faults.Trace.
func (c *Circuit) trace(w Wire, row int) (op.Origin, bool) {
	n, row := c.followBack(w, row)
	if n.key == nil {
		return op.Origin{}, false
	}
	keys := op.Columns(processors.Batch{Rows: n.key.rows}, n.key.indexes)
	return op.Origin{Relation: n.relation, Key: keys.Rows, Index: row, Describe: n.key.describe}, true
}

// locate implements op.Faults.Locate. For one of the circuit's last maps and filters, if an operator of another kind precedes them, it
// returns the row that entered the first of them. Otherwise it returns the row of the input relation. It returns the zero value if the row
// does not come from an input through maps and filters alone, or if an earlier operator of the circuit holds rows back.
func (c *Circuit) locate(operator, row int) processors.InputRow {
	n, row := c.followBack(c.nodes[operator].inputs[0], c.nodes[operator].firstRow+row)
	if n.operator != nil && c.tail.first >= 0 && Wire(operator) >= c.tail.first {
		return processors.InputRow{Rows: c.tail.rows.Rows, Index: row}
	}
	for _, i := range c.order[:max(slices.Index(c.order, operator), 0)] {
		if c.nodes[i].defersOutput() { // It may already have acted on the step's new watermarks.
			return processors.InputRow{}
		}
	}
	if n.inputRows == nil {
		return processors.InputRow{}
	}
	return processors.InputRow{Relation: n.relation, Rows: n.inputRows, Index: row}
}

// readWithKey reads all rows of an input together with its key, and yields the input's own columns.
func (n *node) readWithKey(read Source, yield func(processors.Batch) error) error {
	if n.key == nil {
		return read(n.relation, n.columns, yield)
	}
	all := slices.Compact(slices.Sorted(slices.Values(slices.Concat(n.columns, n.key.columns))))
	placesOf := func(columns []int) []int {
		places := make([]int, len(columns))
		for i, c := range columns {
			places[i] = slices.Index(all, c)
		}
		return places
	}
	own := placesOf(n.columns)
	n.key.indexes = placesOf(n.key.columns)
	return read(n.relation, all, func(b processors.Batch) error {
		if b.Len() == 0 {
			return yield(b)
		}
		n.key.rows = b.Rows
		b = op.Columns(b, own)
		defer b.Release()
		return yield(b)
	})
}
