package exec

import (
	"cmp"
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/sql/expr"
)

// groupOverflow is what a grouping writes to disk once memory is full. The existing groups stay in memory. The rows of new groups are
// written out, and so are the arguments that would make the existing groups much larger.
type groupOverflow struct {
	file *spill.File
	// rows has the input rows of new groups, each prefixed with the values of its group expressions. Each partition is aggregated
	// separately later.
	rows *partitions
	both row.Row
	// deferred has, for each call, the arguments that are set aside until the results are computed, or nil if the call still accumulates in
	// memory. A call is deferred if it keeps its arguments, or if its state grows while the groups take more than mostBytes.
	deferred  []*deferredArgs
	mostBytes int64
}

// deferredArgs are arguments of one call, sorted by group, by the call's ORDER BY and, with DISTINCT, by themselves.
type deferredArgs struct {
	call   *aggCall
	sorter *sorter
	head   keyed
	more   bool // head is a row
}

// startOverflow makes a grouping spill from now on. The arguments that calls with ORDER BY have buffered move to sorters, which can spill.
func (op *aggregateOp) startOverflow(x *execution, g *grouping) error {
	o := &groupOverflow{file: x.newFile(), deferred: make([]*deferredArgs, len(op.calls)), mostBytes: g.mem.spillable * 5 / 4}
	o.rows, g.overflow = x.newPartitions(o.file, g.level), o
	for i, call := range op.calls {
		if !call.distinct && call.order == nil && !call.collects() {
			continue
		}
		o.deferCall(x, i, call)
		for entry, states := range g.states {
			for _, k := range states[i].list {
				if err := o.deferred[i].put(entry, k.keys, k.row); err != nil {
					return err
				}
			}
			states[i].list = nil
		}
	}
	return nil
}

// deferCall makes the later arguments of the call with an index wait until the result of their group is computed.
func (o *groupOverflow) deferCall(x *execution, index int, call *aggCall) {
	keys := ascending(row.T(row.Int8))
	if call.order != nil {
		keys = keys.then(call.order)
	}
	if call.distinct {
		keys = keys.then(ascending(call.types...))
	}
	o.deferred[index] = &deferredArgs{call: call, sorter: newSorter(x, keys)}
}

// addRow keeps a row of a group that is not in memory.
func (o *groupOverflow) addRow(hash uint64, groups, r row.Row) error {
	o.both = append(append(o.both[:0], groups...), r...)
	return o.rows.add(hash, o.both)
}

// sort ends the input.
func (o *groupOverflow) sort() (err error) {
	for _, d := range o.deferred {
		if d == nil {
			continue
		}
		d.sorter.sort()
		if d.head, d.more, err = d.sorter.next(); err != nil {
			return err
		}
	}
	return nil
}

func (o *groupOverflow) closeDeferred() {
	for _, d := range o.deferred {
		if d != nil {
			d.sorter.close()
		}
	}
}

// add takes one input row of the group in entry, whose state is s.
func (d *deferredArgs) add(x *execution, entry int, s *aggState, r row.Row) error {
	args, ok, err := d.call.arguments(x.ectx, r)
	if !ok || s.seen != nil && s.seen.find(args) >= 0 {
		return err
	}
	var order row.Row
	if d.call.order != nil {
		if order, err = evalRow(x.ectx, d.call.order.exprs, r); err != nil {
			return err
		}
	}
	return d.put(entry, order, args)
}

func (d *deferredArgs) put(entry int, order, args row.Row) error {
	keys := slices.Concat(row.Row{row.NewInt(int64(entry))}, order)
	if d.call.distinct {
		keys = append(keys, args...)
	}
	return d.sorter.add(keys, args)
}

// result gives a group's accumulator its deferred arguments, and finishes it. Groups come in the order of their entries.
func (d *deferredArgs) result(x *execution, entry int, acc expr.Accumulator) (_ row.Value, err error) {
	if c, ok := acc.(expr.Collector); ok {
		spilling := &spillingCollector{Collector: c, x: x}
		defer spilling.close()
		acc = spilling
	}
	var previous row.Row
	for d.more && d.head.keys[0].Int() == int64(entry) {
		if !d.call.distinct || previous == nil || d.sorter.keys.compare(previous, d.head.keys) != 0 {
			if err := acc.Add(x.ectx, d.head.row); err != nil {
				return row.Null, err
			}
		}
		previous = d.head.keys
		if d.head, d.more, err = d.sorter.next(); err != nil {
			return row.Null, err
		}
	}
	return acc.Result(x.ectx)
}

// spillingCollector moves a collector's items to a spool or a sorter, which can spill, whenever they exceed 1/leastShare of the budget. Its
// Result is called once.
type spillingCollector struct {
	expr.Collector
	x      *execution
	bytes  int64
	items  *spool  // nil: the collector has all items
	sorter *sorter // takes the items first when they need sorting
}

// SpillItems returns an accumulator that moves the items of c to disk. Its Result may be called once, and done frees its files.
func SpillItems(ctx context.Context, c expr.Collector, ectx *expr.Ctx, o Options) (_ expr.Accumulator, done func()) {
	x := newExecution(ctx, &Prepared{}, nil, ectx, o)
	return &spillingCollector{Collector: c, x: x}, x.closeAll
}

func (c *spillingCollector) Add(ctx *expr.Ctx, args []row.Value) error {
	if c.bytes += row.Row(args).Bytes(); c.bytes > c.x.budget/leastShare && c.x.canSpill() {
		if err := c.spill(); err != nil {
			return err
		}
	}
	return c.Collector.Add(ctx, args)
}

func (c *spillingCollector) spill() error {
	c.bytes = 0
	if c.items == nil {
		c.items = newSpool(c.x.shared)
		if types := c.SortTypes(); types != nil {
			c.sorter = newSorter(c.x, ascending(types...))
		}
	}
	if c.sorter == nil {
		return c.Take(c.items.add)
	}
	return c.Take(func(item row.Row) error { return c.sorter.add(item, item) })
}

func (c *spillingCollector) Result(ctx *expr.Ctx) (row.Value, error) {
	if c.items == nil {
		return c.Collector.Result(ctx)
	}
	err := c.spill()
	if err == nil && c.sorter != nil {
		c.sorter.sort()
		err = eachRow(c.x, opened{c.sorter.cursor()}, c.items.add)
	}
	if err != nil {
		return row.Null, err
	}
	v, failed := c.ResultOf(ctx, c.items.count, func(i, column int) row.Value {
		var item row.Row
		if err == nil {
			item, err = c.items.at(i)
		}
		if err != nil {
			return row.Null
		}
		return item[column]
	})
	return v, cmp.Or(err, failed)
}

func (c *spillingCollector) close() {
	if c.items != nil {
		c.items.close()
	}
	if c.sorter != nil {
		c.sorter.close()
	}
}

// withOverflow yields the groups in memory, and then those of each part on disk.
func (op *aggregateOp) withOverflow(x *execution, g *grouping, inMemory cursor) cursor {
	parts := g.overflow.rows.runs[:]
	return &sequenceCursor{current: inMemory, release: func() { x.discard(g.overflow.file) }, following: func() (cursor, error) {
		for len(parts) > 0 && parts[0].empty() {
			parts = parts[1:]
		}
		if len(parts) == 0 {
			return nil, nil
		}
		part, n := op.newGrouping(x, g.set), len(op.groups)
		part.level = g.level + 1
		if err := eachRow(x, &parts[0], func(both row.Row) error { return op.addRow(x, part, both[:n], both[n:]) }); err != nil {
			return nil, err
		}
		parts = parts[1:]
		return op.results(x, part)
	}}
}
