package ivm

import (
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// A final view (emit = 'on_window_close') computes window functions, deduplication, as-of joins and row patterns in the same way. An
// op.Sequence keeps rows by partition until the watermark has passed them, and then releases them in time order. Each partition with
// released rows or a due timer gets a turn, in which a state machine emits rows and says which rows it still needs. This file adapts such
// machines, which work on row.Row, to the operator.

// machineSpec describes a state machine that gets the rows of each partition in time order, once the watermark has passed them. All
// expressions are over the columns of input, which must only add rows.
type machineSpec struct {
	// label describes what the machine computes. It is a part of the plan's hash.
	label       string
	input       plan.Node
	partitionBy []expr.Expr
	// time is the event time by which the rows are ordered. Only late events may fall behind its watermark. order sorts rows with equal times.
	time  expr.Expr
	order []plan.SortKey
	// read has the input columns that the machine reads. The other columns of its rows are NULL. checks and early have expressions that are
	// evaluated when a row arrives, only to detect errors. A row on which they fail becomes a fault, and does not reach the machine.
	read   map[int]bool
	checks []expr.Expr
	early  earlyCheck
	// output has the columns of the rows that the machine emits, and need has the indexes of those that the parent node reads.
	output []plan.Column
	need   map[int]bool
	// sessions is the node that forms session windows, if those partition the rows. time is then the start of a session, and needs no
	// watermark.
	sessions plan.Node
	// bound, if set, makes the operator keep only the first rows of each partition, for a filter on a rank. It is left out of the plan's hash,
	// because it changes neither the result nor the checkpoint's format.
	bound *op.RankBound
	// waitsFor describes what else a row waits for after the watermark has passed it, such as the next row. It is empty if there is nothing.
	waitsFor string
	// neighbours describes the other rows that decide when a row is emitted (neighbours.go). It is nil if the watermark alone decides.
	neighbours func() string
	// eventLifetime is how long, in event time, a row may affect other rows after the watermark has passed it. It adds to timedCircuit.eventLifetime.
	eventLifetime int64
	// carryWidth is the number of values that the machine keeps for each partition between calls (partition.carry).
	carryWidth int
	// run processes the rows of one partition that the watermark has passed. If partition.canSkipRow allows it, run reports a failing row as a
	// fault and continues. If run returns an error that depends only on the rows, the whole partition becomes a fault.
	run func(ctx context.Context, p *partition) error
}

// describeInput is the neighbours of a machine whose rows wait for the next ones of their partition.
func (q machineSpec) describeInput() string {
	return neighbourhood{keys: q.partitionBy, values: append(orderExprs(q.order), q.time)}.describe(q.input)
}

// partition is one partition during its turn, which is one call of the state machine. In the embedded op.Turn, Times has each row's event time,
// and Seen is the number of rows kept from earlier calls. The machine sets Drop to the number of leading rows that it no longer needs, and may set
// Wake, a timer that gives the partition another turn once the watermark has passed it.
type partition struct {
	*op.Turn
	// rows has the rows that earlier calls have kept, followed by the new rows. All are earlier than watermark, and no row that is earlier than
	// watermark will follow.
	rows      []row.Row
	watermark int64
	// carry has the values that the machine keeps for the partition between calls. They are all NULL at first. A partition without rows whose
	// carry is all NULL takes no memory.
	carry row.Row
	// emit puts out a row with the columns of machineSpec.output and its event time. It does not keep the row.
	emit func(time int64, r row.Row) error
	// skipsFailingRows says that a failing row becomes a fault by itself, instead of failing its whole partition. It is set for a view defined
	// under catalog.WatermarkSemantics or later.
	skipsFailingRows bool
	// originalIndexes maps each index in rows to the index that the row had before any rows were removed, which is what op.Turn refers to. An extra
	// last entry has the original number of rows. It is nil until a row has failed.
	originalIndexes []int
}

// canSkipRow reports whether err is caused by a row's data, and the state machine may record that row as a fault and continue.
func (p *partition) canSkipRow(err error) bool {
	return p.skipsFailingRows && err != nil && processors.DataError(stopOnRunaway(err)) != nil
}

func (p *partition) trackIndexes() {
	if p.originalIndexes == nil {
		p.originalIndexes = indexes(len(p.rows) + 1)
	}
}

// reportFault reports a fault for row i, and keeps the row in the partition.
func (p *partition) reportFault(i int, cause error) {
	p.trackIndexes()
	p.Faults = append(p.Faults, op.RowFault{Row: p.originalIndexes[i], Err: cause, Stays: true})
}

// reject reports a fault for row i, and removes the row from the partition. Its cost is proportional to i.
func (p *partition) reject(i int, cause error) {
	p.trackIndexes()
	p.Faults = append(p.Faults, op.RowFault{Row: p.originalIndexes[i], Err: cause})
	// The rows before i move up by one place, over the removed row, and the first place is then dropped.
	copy(p.rows[1:], p.rows[:i])
	copy(p.Times[1:], p.Times[:i])
	copy(p.originalIndexes[1:], p.originalIndexes[:i])
	p.dropFirst(1)
}

// dropFirst removes the first n rows from p.rows, so that the operator does not keep them after this call of the state machine.
func (p *partition) dropFirst(n int) {
	p.trackIndexes()
	p.rows, p.Times, p.originalIndexes = p.rows[n:], p.Times[n:], p.originalIndexes[n:]
}

// sequence compiles the input of a state machine and adds the machine.
func (c *compiler) sequence(q machineSpec) (*nodeOutput, error) {
	s, err := c.compile(q.input, columnsOf(q.read, slices.Concat(q.partitionBy, []expr.Expr{q.time}, orderExprs(q.order), q.checks)...))
	if err != nil {
		return nil, err
	}
	// A session arrives whole when it closes, and its start is behind the watermark by then. KeepLate releases such rows at once.
	if q.sessions != nil {
		return c.addSequence(s, q, op.SequenceSpec{KeepLate: true}, c.derived.frontierOfSessions(q.sessions))
	}
	in := c.derived.propertiesOf(q.input)
	return c.addSequence(s, q, op.SequenceSpec{ByArrival: in.ordered}, in.frontierOf(q.input, q.time))
}

// addSequence adds a state machine over a compiled input. The machine gets each row once the watermark f has passed it.
func (c *compiler) addSequence(s *nodeOutput, q machineSpec, spec op.SequenceSpec, f *frontier) (*nodeOutput, error) {
	// The event time is computed together with the partition keys, as the last of them.
	s, keys, err := c.addGroupKeys(s, append(slices.Clip(q.partitionBy), q.time))
	if err != nil {
		return nil, err
	}
	read, last := sortedColumns(q.read), len(keys)-1
	g, err := c.timed.watermarks.trackFrontier(f)
	if err != nil {
		return nil, err
	}
	if s, err = c.checkEarly(s, q.early, keys[last], &g.Watermark); err != nil {
		return nil, err
	}
	if s, spec.Input, err = c.addSortKey(s, keys[:last], q.order, read, q.checks...); err != nil {
		return nil, err
	}
	m := &machine{machineSpec: q, in: subplanInput{types: q.input.OutputTypes(), read: read}, outputColumns: sortedColumns(q.need), schema: &row.Schema{},
		skipsFailingRows: c.derived.watermarkSemantics}
	out := &nodeOutput{columnIndex: map[int]int{}}
	for i, column := range m.outputColumns {
		out.columnIndex[column], out.types = i, append(out.types, q.output[column].Type)
		m.schema.Columns = append(m.schema.Columns, row.Column{Name: q.output[column].Name, Type: q.output[column].Type})
	}
	spec.Time, spec.Watermark, spec.Machine = keys[last], &g.Watermark, m.run
	spec.Bound = q.bound
	operator, err := op.NewSequence(spec)
	if err != nil {
		return nil, err
	}
	c.timed.watermarks.addDueCheck(g, operator.Due)
	c.timed.hasSequence = true
	c.timed.eventLifetime = addSaturating(c.timed.eventLifetime, q.eventLifetime)
	// The waits let CREATE OR REPLACE check that a new query emits at the same watermarks (waits.go). Session windows register their own.
	w := watermarkWait{kind: "in order", frontier: g}
	if q.waitsFor != "" {
		w.kind = q.waitsFor + " by " + describeByName(q.input, q.partitionBy)
	}
	if q.sessions == nil {
		c.timed.watermarks.waits = append(c.timed.watermarks.waits, w)
		if q.neighbours != nil {
			c.timed.neighbours = append(c.timed.neighbours, q.neighbours)
		}
	}
	label := fmt.Sprintf("in time order of $%d by %v: %s; %s show %v arrival %v", spec.Time, spec.Input.Keys, q.label, describeInputs(spec.Input), m.outputColumns, spec.ByArrival)
	out.schema = row.ArrowSchema(m.schema)
	out.wire = c.addFallible(operator, label, namingOf(q.input.Columns(), read), s.wire)
	return out, nil
}

// machine runs the state machine of a machineSpec as an op.Machine. It converts between the operator's Arrow records and row.Rows.
type machine struct {
	machineSpec
	in            subplanInput
	outputColumns []int
	schema        *row.Schema
	// skipsFailingRows says that a failing row does not fail its whole partition: see partition.skipsFailingRows.
	skipsFailingRows bool
}

func (m *machine) run(ctx context.Context, groups op.Groups, turns []op.Turn, watermark int64) (arrow.Record, []int64, error) {
	meter := processors.MeterOf(ctx)
	if err := meter.Take(int(groups.Rows.NumRows()) * len(m.in.types) * row.ValueBytes); err != nil {
		return nil, nil, err
	}
	b := row.NewBuilder(nil, m.schema)
	defer b.Release()
	var times []int64
	shown := make(row.Row, len(m.outputColumns))
	p := &partition{watermark: watermark, skipsFailingRows: m.skipsFailingRows, carry: make(row.Row, m.carryWidth), emit: func(time int64, r row.Row) error {
		for i, column := range m.outputColumns {
			shown[i] = r[column]
		}
		if err := meter.Take(int(shown.Bytes())); err != nil {
			return err
		}
		b.AppendRow(shown)
		times = append(times, time)
		return op.CheckJoinRows(b.Len())
	}}
	rows := m.in.rowsOf(groups.Rows)
	for i := range turns {
		count := len(turns[i].Times)
		p.Turn = &turns[i]
		p.rows = rows[:count:count]
		p.originalIndexes = nil
		rows = rows[count:]
		// A data error stays in p.Err, and fails only this partition. Any other error fails the step.
		if p.Err = stopOnRunaway(m.takeTurn(ctx, p)); p.Err != nil && processors.DataError(p.Err) == nil {
			return nil, nil, p.Err
		}
	}
	return b.NewRecord(), times, nil
}

func (m *machine) takeTurn(ctx context.Context, p *partition) (err error) {
	clear(p.carry)
	if p.Carry != nil {
		if _, _, err := row.DecodeRow(p.Carry, p.carry, nil); err != nil {
			return err
		}
	}
	// The machine shortens p.Times when it removes rows. The operator needs the original length, and a p.Drop that counts the original rows.
	times := p.Times
	err = m.machineSpec.run(ctx, p)
	p.Times = times
	if err != nil {
		return err
	}
	if p.originalIndexes != nil {
		p.Drop = p.originalIndexes[p.Drop]
	}
	p.Carry = nil
	if slices.ContainsFunc(p.carry, func(v row.Value) bool { return !v.IsNull() }) {
		p.Carry = row.EncodeRow(nil, p.carry)
	}
	return nil
}

// emitAll is the state machine that emits every row unchanged. It serves to delay rows until the watermark has passed them.
func emitAll(_ context.Context, p *partition) error {
	for i, r := range p.rows {
		if err := p.emit(p.Times[i], r); err != nil {
			return err
		}
	}
	p.Drop = len(p.rows)
	return nil
}
