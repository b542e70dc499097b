package ivm

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sort"
	"strings"
	"sync"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file compiles the window functions (OVER) of a final view (emit = 'on_window_close'), which emits each row once. deriver.finalWindow
// decides what the rows wait for, and compileFinalWindow builds the operator. That op.Sequence holds the rows until the watermark has passed
// them, and then gives each partition a turn with its rows in time order (sequence.go).
//
// A turn is one call of windowMachine.run. It finds the rows whose frames are complete (countReady), computes their results, and emits them.
// Running functions, such as a running total, keep their state in the carry, which is a few values that a partition keeps between turns
// (computeRunning). The row executor computes the other, "framed" functions (computeFramed). Last, forget sets partition.Drop, the number of
// leading rows that no later frame reaches, and partition.Wake, the watermark after which the partition needs a turn even without new rows.

// finalWindow describes how the window functions with one OVER clause wait for the watermark, so that each result is emitted once.
type finalWindow struct {
	// time is the expression whose watermark the rows wait for, normally the first key of ORDER BY. If awaitsWholePartition is set, it is a
	// time window in PARTITION BY instead, and all functions are computed when that window closes.
	time                 expr.Expr
	awaitsWholePartition bool
	// sessions is the plan node that forms session windows, if PARTITION BY has such a window. Otherwise it is nil.
	sessions plan.Node
	// partitionWindow is set if PARTITION BY has a time window, and computes that window from the event time. A partition's state is dropped when
	// its window closes.
	partitionWindow expr.Expr
	// preceding and following are how many microseconds the frames reach before and after the current row. precedingRows and followingRows
	// are the same distances in rows.
	preceding, following         int64
	precedingRows, followingRows int64
	// unboundedFunc names a function that reads all earlier rows of its partition; "" if there is none.
	unboundedFunc string
}

// finalWindow returns how the window functions of n can wait for the watermark, so that their results never change. It returns nil if they
// cannot, or if they have different OVER clauses. It prefers to emit each row as soon as its frame is complete. Where that is not possible,
// all rows of a partition wait until a time window in PARTITION BY has closed.
func (d *deriver) finalWindow(n *plan.Window) *finalWindow {
	if !d.mayAwaitWatermark() || sessionsOf(n) != nil || plan.HasSubquery(n) || inInputOrder(n) {
		return nil
	}
	in, call := d.propertiesOf(n.Input), &n.Calls[0]
	if !in.appendOnly() || slices.ContainsFunc(n.Calls, func(c plan.WindowCall) bool { return identifyWindow(&c) != identifyWindow(call) }) {
		return nil
	}
	if s := d.findSessions(n.Input, call.PartitionBy); s != nil {
		return &finalWindow{time: call.PartitionBy[s.start], awaitsWholePartition: true, sessions: s.sessions}
	}
	// whole is the fallback, in which the rows wait for a time window in PARTITION BY. It stays nil if there is no such window.
	var whole *finalWindow
	if i := slices.IndexFunc(call.PartitionBy, func(e expr.Expr) bool { return in.hasStrictFrontier(n.Input, e) }); i >= 0 {
		whole = &finalWindow{time: call.PartitionBy[i], awaitsWholePartition: true}
	}
	if len(call.OrderBy) == 0 || call.OrderBy[0].Desc || !in.hasStrictFrontier(n.Input, call.OrderBy[0].Expr) {
		return whole
	}
	w := &finalWindow{time: call.OrderBy[0].Expr}
	for i := range n.Calls {
		if runningOf(&n.Calls[i]) == nil && !w.includeFrame(&n.Calls[i], d.hasTimeZone) {
			return whole
		}
	}
	if whole == nil {
		return w
	}
	// Both ways are possible here. Rows are emitted one by one only if no frame reads later rows or keeps all earlier rows, and if the
	// partition's window can be computed from the time in ORDER BY, so that the partition's state can be dropped when it closes.
	time, _ := in.find(n.Input, w.time)
	window, _ := in.find(n.Input, whole.time)
	looksAhead := w.following > 0 || w.followingRows > 0
	if looksAhead || w.unboundedFunc != "" || window.base != time.base {
		return whole
	}
	if w.partitionWindow = d.windowOfOrderTime(window, time); w.partitionWindow == nil {
		return whole
	}
	return w
}

// windowOfOrderTime returns an expression that computes the time window in PARTITION BY (window) from the time in ORDER BY (order), or nil if
// there is no such expression. In a view with catalog.WatermarkSemantics, the time in ORDER BY may itself be computed, as window_end is.
func (d *deriver) windowOfOrderTime(window, order eventTime) expr.Expr {
	if columnOf(order.lowerBound) == 0 {
		return window.lowerBound
	}
	if !d.watermarkSemantics || order.lowerBound.Type().OID == row.Date || !computedFrom(window.lowerBound, order.lowerBound) {
		return nil
	}
	return rewrite(window.lowerBound, func(e expr.Expr) expr.Expr {
		if expr.Equal(e, order.lowerBound) {
			return &expr.Column{Typ: e.Type()}
		}
		return nil
	})
}

// includeFrame extends the distances in w, by time and by rows, so that they cover the frame of a call. It reports false if the call reads later
// rows without a bound.
func (w *finalWindow) includeFrame(call *plan.WindowCall, zoned bool) bool {
	name, frame := call.Func.Name, call.Frame
	bounds := []plan.Bound{frame.Start, frame.End}
	switch {
	case name == "lag" || name == "lead":
		b := shiftOf(call)
		frame.Mode, bounds = plan.Rows, []plan.Bound{b}
		// With IGNORE NULLS the row that is read may be any distance away. That is accepted for earlier rows, but not for later ones.
		if rows, ok := rowOffset(b); !ok || call.IgnoreNulls && rows > 0 {
			return false
		} else if call.IgnoreNulls {
			bounds[0] = plan.Bound{Kind: plan.UnboundedPreceding}
		}
	case !readsFrame(call):
		return false
	}
	for _, b := range bounds {
		micros, slack, timed := rangeOffset(b, zoned)
		rows, fixed := int64(0), false
		if frame.Mode == plan.Rows {
			rows, fixed = rowOffset(b)
		}
		switch {
		case b.Kind == plan.CurrentRow:
		case fixed:
			w.precedingRows, w.followingRows = max(w.precedingRows, -rows), max(w.followingRows, rows)
		case frame.Mode == plan.Range && timed && w.time.Type().OID != row.Date:
			w.preceding, w.following = max(w.preceding, slack-micros), max(w.following, micros+slack)
		// Any other bound before the current row is treated as UNBOUNDED PRECEDING.
		case b.Kind < plan.CurrentRow:
			w.unboundedFunc = name
		default:
			return false
		}
	}
	return true
}

// rangeOffset returns how many microseconds after the current row a bound of a RANGE frame lies. slack is the greatest error of that number,
// because months differ in length, and so do days if zoned is set. ok is false unless the bound is a constant interval.
func rangeOffset(b plan.Bound, zoned bool) (micros, slack int64, ok bool) {
	if b.Offset == nil || b.Offset.Type().OID != row.Interval {
		return 0, 0, false
	}
	v, err := constantOf(b.Offset, expr.Settings{})
	if err != nil || v.IsNull() {
		return 0, 0, false
	}
	length, ok := plan.Duration(v)
	months, days, _ := v.Interval()
	if months != 0 {
		slack = int64(max(months, -months)+1) * microsPerDay
	} else if days != 0 && zoned {
		slack = maxClockChange.Microseconds()
	}
	if b.Kind == plan.Preceding {
		length = -length
	}
	return length.Microseconds(), slack, ok
}

const microsPerDay = 24 * 60 * 60 * 1_000_000

// hasFiniteTime fails for a time that the watermark never passes, or has always passed. Such a row would be lost without a trace.
var hasFiniteTime = &expr.Func{Name: "has_finite_time", Args: []row.OID{row.TimestampTZ}, Ret: row.Bool, Volat: expr.Immutable,
	Eval: func(_ *expr.Ctx, args []row.Value) (row.Value, error) {
		if t := args[0]; t.IsNull() || t.Int() == math.MinInt64 || t.Int() == math.MaxInt64 {
			return row.Null, errs.SQL(codes.NullValueNotAllowed, "deduplicate in a final view got an event whose time is NULL or infinite").
				WithHint("Deduplicate a view that filters such events out, or set on_fault = 'skip'.")
		}
		return row.NewBool(true), nil
	}}

// compileFinalWindow compiles window functions that wait for the watermark as a state machine. A function such as a running total keeps a few
// values of state. The row executor computes the other functions over the rows that their frames reach.
func (c *compiler) compileFinalWindow(n *plan.Window, w *finalWindow, need map[int]bool) (*nodeOutput, error) {
	width := len(n.Input.Columns())
	m := &windowMachine{finalWindow: w, width: width, columns: len(n.Cols), framed: &subplan{timed: c.timed}, timed: c.timed}
	read, _ := sidesOf(need, width)
	// part collects the calls that the row executor computes. The carry begins with one value, which counts the emitted rows that are kept.
	part := &plan.Window{Output: plan.Output{Cols: slices.Clone(n.Input.Columns())}}
	q := machineSpec{input: n.Input, partitionBy: n.Calls[0].PartitionBy, time: w.time, order: n.Calls[0].OrderBy, checks: windowArguments(n.Calls),
		output: n.Cols, need: need, carryWidth: 1, run: m.run, sessions: w.sessions}
	// Under a filter such as WHERE row_number() <= 10, the operator needs to keep only the first rows of each partition.
	if b := c.rankBound; b != nil && b.window == n && w.awaitsWholePartition {
		q.bound = &op.RankBound{Ranking: b.spec.Ranking, Limit: b.spec.Limit}
	}
	if c.derived.watermarkSemantics {
		q.checks = rowArguments(n.Calls)
	}
	if c.derived.checksTimes && n.Calls[0].Func == expr.StartsSpan {
		q.checks = append(q.checks, &expr.Call{Func: hasFiniteTime, Args: n.Calls[0].Args[:1], Typ: row.T(row.Bool)})
	}
	if w.following > 0 || w.followingRows > 0 {
		q.waitsFor = fmt.Sprint("following ", w.following, w.followingRows)
	}
	if w.followingRows > 0 || !w.awaitsWholePartition && tellsFirstEvents(n, need) {
		q.neighbours = q.describeInput
	}
	// eventLifetime is how long, in event time, a row can affect other rows. A frame that is unbounded or counted in rows sets no limit to that.
	q.eventLifetime = addSaturating(w.preceding, w.following)
	if w.precedingRows > 0 || w.followingRows > 0 || w.unboundedFunc != "" {
		q.eventLifetime = op.Never
	}
	var names []string
	for i, call := range n.Calls {
		// The operator does the partitioning, so the calls see one partition at a time.
		call.PartitionBy = nil
		names = append(names, call.Func.Name)
		read = columnsOf(read, plan.Exprs(&plan.Window{Calls: []plan.WindowCall{call}})...)
		r := runningOf(&call)
		if r == nil || w.awaitsWholePartition {
			part.Calls = append(part.Calls, call)
			part.Cols = append(part.Cols, n.Cols[width+i])
			m.framedColumns = append(m.framedColumns, width+i)
			continue
		}
		if err := r.compile(width+i, q.carryWidth); err != nil {
			return nil, err
		}
		// A running function, such as a running total, depends on earlier rows of any age. That does not matter if its result is never read,
		// as with the row_number() that inTimeOrder adds only to sort the rows.
		if need[width+i] {
			q.eventLifetime = op.Never
		}
		m.running = append(m.running, r)
		q.carryWidth += len(r.updates)
	}
	part.Input = m.framed.addInput(n.Input.Columns(), read)
	q.read = read
	if len(part.Calls) > 0 {
		if _, err := m.framed.prepare(part, nil); err != nil {
			return nil, err
		}
	}
	if err := m.compileOrder(q.order); err != nil {
		return nil, err
	}
	q.label = strings.Join(names, ", ") + " over a window; " + describeNode(n.WithInputs([]plan.Node{part.Input}))
	return c.sequence(q)
}

// windowMachine computes window functions for one partition at a time. Between calls, a partition keeps some of its rows and a few values
// (partition.carry). carry[0] counts the kept rows that have already been emitted. The remaining values are the states of the running
// functions, such as running totals.
type windowMachine struct {
	*finalWindow
	width, columns int
	running        []*runningFunction
	framed         *subplan
	framedColumns  []int
	order          []orderKey
	// windowMu guards window and last, because partitions are computed in parallel.
	windowMu sync.Mutex
	// window maps an event time to the time window in PARTITION BY. It is nil if finalWindow.partitionWindow is nil.
	window func(int64) int64
	// last caches the latest result of lastOfWindow.
	last  int64
	timed *timedCircuit
}

type orderKey struct {
	value expr.Evaluator
	typ   row.Type
}

func (m *windowMachine) compileOrder(order []plan.SortKey) (err error) {
	for _, k := range order {
		value, err := expr.Compile(k.Expr)
		if err != nil {
			return err
		}
		m.order = append(m.order, orderKey{value, k.Expr.Type()})
	}
	if m.partitionWindow != nil {
		m.window, err = compileMonotonic(m.partitionWindow, m.timed.settings)
	}
	return err
}

// run emits the rows of a partition whose frames are complete, and then drops the rows that no later frame needs.
func (m *windowMachine) run(ctx context.Context, p *partition) error {
	done := int(countIn(p.carry[0]))
	for ready := m.countReady(p); ready > done; ready = m.countReady(p) {
		out, err := m.computeFramed(ctx, p.rows, done, ready)
		if p.canSkipRow(err) {
			done, err = m.rejectFramed(ctx, p, done)
		} else if err == nil {
			done, err = m.emit(p, done, out)
		}
		if err != nil {
			return err
		}
	}
	m.forget(p, done)
	return nil
}

// rejectFramed finds the rows that make computeFramed fail, by running it over ever longer prefixes of the partition. It removes each such
// row and reports it as a fault. done is the number of leading rows that have been emitted, and the result is that number after the
// removals.
func (m *windowMachine) rejectFramed(ctx context.Context, p *partition, done int) (int, error) {
	// The variable good counts the leading rows that are known not to fail, and more is the number of further rows to try. The empty range
	// [0, 0) is passed to computeFramed, because only its error is needed.
	for good, more := 0, 1; good < len(p.rows); {
		more = min(more, len(p.rows)-good)
		_, err := m.computeFramed(ctx, p.rows[:good+more], 0, 0)
		switch {
		case err == nil:
			good, more = good+more, 2*more
		case !p.canSkipRow(err):
			return 0, err
		case more > 1:
			more /= 2
		default:
			p.reject(good, err)
			if good < done {
				done--
			}
		}
	}
	return done, nil
}

// countReady returns the number of leading rows whose frames are complete. If there are running functions, such as running totals, it does not
// separate rows with the same event time.
func (m *windowMachine) countReady(p *partition) int {
	// A frame is complete once followingRows later rows have come, and the watermark is more than m.following past the row's time.
	ready := max(len(p.rows)-int(m.followingRows), 0)
	ready = sort.Search(ready, func(i int) bool { return p.Times[i] >= subSaturating(p.watermark, m.following) })
	for len(m.running) > 0 && ready > 0 && ready < len(p.rows) && p.Times[ready-1] == p.Times[ready] {
		ready--
	}
	return ready
}

// emit adds the results of the running functions, such as running totals, to the rows in out, and emits those rows. out[0] corresponds to
// p.rows[first]. emit returns the index in p.rows of the next row to emit.
func (m *windowMachine) emit(p *partition, first int, out []row.Row) (next int, err error) {
	complete, err := m.computeRunning(p, first, out)
	for i := 0; i < complete && err == nil; i++ {
		err = p.emit(p.Times[first+i], out[i])
	}
	return first + complete, err
}

// computeRunning writes the results of the running functions, such as running totals, into out, and returns the number of leading rows that it
// has completed. If a row fails, it reports the row as a fault and removes it from p. It then stops before the rows with the same sort key.
func (m *windowMachine) computeRunning(p *partition, first int, out []row.Row) (complete int, _ error) {
	if len(m.running) == 0 {
		return len(out), nil
	}
	env, before := m.timed.exprContext(), make(row.Row, len(p.carry))
	for complete < len(out) {
		end, err := m.endOfPeers(env, out, complete)
		if err != nil {
			return 0, err
		}
		copy(before, p.carry)
		for _, r := range m.running {
			failed, err := r.add(env, p.carry, out[complete:end])
			if p.canSkipRow(err) {
				copy(p.carry, before)
				p.reject(first+complete+failed, err)
				return complete, nil
			}
			if err != nil {
				return 0, err
			}
		}
		complete = end
	}
	return complete, nil
}

// computeFramed returns copies of rows[from:to], extended by the results of the window functions that the row executor computes. The frames of
// those functions may read all of rows.
func (m *windowMachine) computeFramed(ctx context.Context, rows []row.Row, from, to int) ([]row.Row, error) {
	out, values := make([]row.Row, to-from), make(row.Row, (to-from)*m.columns)
	for i := range out {
		out[i], values = values[:m.columns], values[m.columns:]
		copy(out[i], rows[from+i])
	}
	if len(m.framedColumns) == 0 {
		return out, nil
	}
	next := -from // This is the index in out of the next result. The executor returns results for the rows before from too.
	return out, m.framed.each(ctx, &groupSource{[][]row.Row{rows}}, exec.Spill{}, func(results []row.Row) error {
		for _, r := range results { // The executor keeps the order of the rows, because they are already sorted for the window.
			if next >= 0 && next < len(out) {
				for k, column := range m.framedColumns {
					out[next][column] = r[m.width+k]
				}
			}
			next++
		}
		return nil
	})
}

// endOfPeers returns the index of the first row after start whose ORDER BY keys differ from those of rows[start], or len(rows) if there is none.
func (m *windowMachine) endOfPeers(env *expr.Ctx, rows []row.Row, start int) (int, error) {
	for end := start + 1; end < len(rows); end++ {
		for _, k := range m.order {
			a, err := k.value(env, rows[start])
			if err != nil {
				return 0, err
			}
			b, err := k.value(env, rows[end])
			if err != nil || a.IsNull() != b.IsNull() {
				return end, err
			}
			if !a.IsNull() && row.CompareTyped(k.typ, a, b) != 0 {
				return end, nil
			}
		}
	}
	return len(rows), nil
}

// forget drops the rows that are in no frame of p.rows[next] or of any later row. next is the first row that has not been emitted. forget also
// sets p.Wake to the next watermark at which more rows can be emitted or dropped.
func (m *windowMachine) forget(p *partition, next int) {
	// from is the earliest time of any row that is still to be emitted.
	count, from := len(p.rows), p.watermark
	if next < count {
		from = p.Times[next]
	}
	if m.unboundedFunc == "" {
		p.Drop = sort.Search(count, func(i int) bool { return p.Times[i] >= subSaturating(from, m.preceding) })
		p.Drop = max(min(p.Drop, next-int(m.precedingRows)), 0)
	}
	// The partition is woken when the frame of its next row is complete. If no row waits, it is woken when its last row is in no frame any more.
	switch {
	case next < count && addSaturating(from, m.following) >= p.watermark:
		p.Wake = addSaturating(from, m.following)
	case next == count && count > 0 && addSaturating(p.Times[count-1], m.preceding) >= p.watermark:
		p.Wake = addSaturating(p.Times[count-1], m.preceding)
	}
	for _, r := range m.running {
		p.Wake = min(p.Wake, r.expire(p.carry, p.watermark))
	}
	// carry[0] counts the kept rows that have been emitted. Zero is stored as NULL, because a carry of NULLs takes no memory.
	p.carry[0] = row.Null
	if next > p.Drop {
		p.carry[0] = row.NewInt(int64(next - p.Drop))
	}
	if m.window != nil {
		m.forgetClosed(p)
	}
}

// forgetClosed drops all state of a partition if the watermark has closed the time window in its PARTITION BY. Otherwise it asks for another
// call at the end of that window.
func (m *windowMachine) forgetClosed(p *partition) {
	m.windowMu.Lock()
	defer m.windowMu.Unlock()
	if len(p.rows) == 0 || m.window(p.Times[0]) < m.window(p.watermark) {
		p.Drop, p.Wake = len(p.rows), op.Never
		clear(p.carry)
		return
	}
	// At least one row is kept, because the next call computes the partition's time window from that row's time.
	p.Drop = min(p.Drop, len(p.rows)-1)
	p.carry[0] = row.NewInt(int64(len(p.rows) - p.Drop))
	p.Wake = m.lastOfWindow(p.watermark)
}

// lastOfWindow returns the last instant of the time window that contains time. That takes a binary search, so the result is cached in m.last.
// The callers pass the watermark, which usually stays within one window for many calls.
func (m *windowMachine) lastOfWindow(time int64) int64 {
	if window := m.window(time); m.window(m.last) != window || m.window(m.last+1) == window {
		const longest = plan.MaxYears * 366 * microsPerDay
		m.last = time + int64(sort.Search(longest, func(i int) bool { return m.window(time+int64(i)+1) != window }))
	}
	return m.last
}

// subSaturating and addSaturating move a time by some microseconds, and stay within the range of times.
func subSaturating(t, micros int64) int64 { return max(t, op.Before+micros) - micros }

func addSaturating(t, micros int64) int64 { return min(t, op.Never-micros) + micros }
