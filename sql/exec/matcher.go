package exec

import (
	"context"
	"math"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file compiles MATCH_RECOGNIZE and runs it as an operator; search.go does the matching. The pattern is a program of steps, like that of
// a backtracking regular expression. A match maps each of its rows to a pattern variable. A read is a value that a condition (DEFINE) or a
// measure takes from the rows mapped to a set of variables, such as LAST(A.price) or sum(B.amount).

// Matcher is a compiled MATCH_RECOGNIZE. Queries and all kinds of materialized views find their matches with it. It is immutable.
type Matcher struct {
	node  *plan.Match
	order *sortKeys
	// setsOf lists the sets that each variable belongs to.
	setsOf   [][]int
	reads    []matchRead
	define   []matchExpr // by variable
	measures []matchExpr
	// memoized says of each step whether a failure there depends only on the position in the partition, and not on the rows mapped so far.
	memoized []bool
	// lookback is how many rows before the start of a match the search may read.
	lookback int
}

// matchRead is a compiled plan.PatternRead.
type matchRead struct {
	plan.PatternRead
	value     expr.Evaluator
	aggregate *aggCall
	// labelled says that the read needs CLASSIFIER() or MATCH_NUMBER() beside the input's columns, and number that it is MATCH_NUMBER().
	labelled, number bool
}

// matchExpr is a condition or a measure, with the reads that it uses.
type matchExpr struct {
	eval  expr.Evaluator
	reads []int
}

// NewMatcher compiles an operator for Continue.
func NewMatcher(n *plan.Match) (*Matcher, error) { return new(compiler).matcher(n) }

// Continue searches the ordered rows of a partition whose further rows will have times from watermark on. It emits each match that no further
// row can change, with its time, and updates progress. The caller removes the first drop rows, and calls again when it has more rows or the
// watermark has passed wake, which is math.MaxInt64 if no watermark can decide a match. If an attempt fails, progress and drop are those before it.
func (m *Matcher) Continue(ctx context.Context, ectx *expr.Ctx, rows []row.Row, progress *MatchProgress, watermark int64,
	emit func(time int64, r row.Row) error) (drop int, wake int64, err error) {
	s := newSearch(m, newExecution(ctx, &Prepared{}, nil, ectx, Options{}))
	s.rows, s.open, s.watermark, s.MatchProgress = rows, true, watermark, *progress
	var out []row.Row
	for decided := true; decided; {
		before := s.MatchProgress
		if out, decided, err = s.advance(out[:0]); err != nil {
			s.MatchProgress, s.Mapped = before, len(s.mapped)
			drop = s.dropPassedRows()
			*progress = s.MatchProgress
			return drop, 0, err
		}
		for _, r := range out {
			time, err := s.timeOf(r)
			if err == nil {
				err = emit(time, r)
			}
			if err != nil {
				return 0, 0, err
			}
		}
	}
	wake = math.MaxInt64
	if m.node.Within != 0 && s.Start < len(rows) {
		var deadline int64
		if deadline, err = s.deadline(); deadline > watermark {
			wake = deadline - 1
		}
	}
	drop = s.dropPassedRows()
	*progress = s.MatchProgress
	return drop, wake, err
}

func (c *compiler) matcher(n *plan.Match) (_ *Matcher, err error) {
	m := &Matcher{node: n, setsOf: make([][]int, len(n.Variables))}
	for set, variables := range n.Sets {
		for _, v := range variables {
			m.setsOf[v] = append(m.setsOf[v], set)
		}
	}
	for _, read := range n.Reads {
		r := matchRead{PatternRead: read, labelled: plan.ReadsFrom(n.ClassifierColumn(), read.Exprs())}
		if read.Aggregate != nil {
			r.aggregate, err = c.aggregateCall(read.Aggregate)
		} else {
			column, plain := read.Value.(*expr.Column)
			r.number = plain && column.Index == n.NumberColumn()
			r.value, err = c.expr(read.Value)
		}
		if err != nil {
			return nil, err
		}
		m.reads = append(m.reads, r)
	}
	if m.order, err = c.sortKeys(n.OrderBy); err != nil {
		return nil, err
	}
	if m.define, err = c.matchExprs(n, n.Define); err != nil {
		return nil, err
	}
	if m.measures, err = c.matchExprs(n, n.Measures); err != nil {
		return nil, err
	}
	m.memoized, m.lookback = m.findMemoizedSteps(), m.findLookback()
	return m, nil
}

func (c *compiler) matchExprs(n *plan.Match, list []expr.Expr) (_ []matchExpr, err error) {
	out := make([]matchExpr, len(list))
	for i, e := range list {
		if e == nil {
			continue
		}
		if out[i].eval, err = c.expr(e); err != nil {
			return nil, err
		}
		plan.EachColumn(e, func(column *expr.Column) { out[i].reads = append(out[i].reads, column.Index-n.ReadColumn(0)) })
	}
	return out, nil
}

// successors returns the steps that may follow step i.
func successors(steps []plan.PatternStep, i int) []int {
	switch s := steps[i]; s.Kind {
	case plan.StepSplit:
		return []int{s.To, s.Else}
	case plan.StepJump:
		return []int{s.To}
	case plan.StepLeave:
		return []int{i + 1, s.To}
	}
	return []int{i + 1}
}

// readsCurrentRow reports whether a read in the condition of a variable starts from the row that is being tested.
func (m *Matcher) readsCurrentRow(read, variable int) bool {
	r := &m.reads[read]
	return r.aggregate == nil && !r.First && r.Offset == 0 && slices.Contains(m.setsOf[variable], r.Set)
}

// findMemoizedSteps computes Matcher.memoized. A step depends on the rows mapped so far if its condition reads any of them, and so does
// every step from which such a step can be reached.
func (m *Matcher) findMemoizedSteps() []bool {
	steps := m.node.Steps
	memoized, before := slices.Repeat([]bool{true}, len(steps)), make([][]int, len(steps)+1)
	var dependent []int
	for i, s := range steps {
		for _, next := range successors(steps, i) {
			before[next] = append(before[next], i)
		}
		if s.Kind == plan.StepRow && slices.ContainsFunc(m.define[s.Variable].reads, func(read int) bool {
			return m.reads[read].labelled || !m.readsCurrentRow(read, s.Variable)
		}) {
			dependent = append(dependent, i)
		}
	}
	for len(dependent) > 0 {
		i := dependent[0]
		dependent = dependent[1:]
		if memoized[i] {
			memoized[i], dependent = false, append(dependent, before[i]...)
		}
	}
	for i, s := range steps {
		if s.Kind == plan.StepLeave { // what follows inside the loop depends on where the iteration began
			clear(memoized[s.Else : i+1])
		}
	}
	return memoized
}

// earliestRows returns for each variable the least number of rows that a match has before a row of the variable.
func (m *Matcher) earliestRows() []int {
	steps := m.node.Steps
	earliest, reached := slices.Repeat([]int{math.MaxInt32}, len(m.define)), slices.Repeat([]int{math.MaxInt32}, len(steps)+1)
	reached[0] = 0
	for i, s := range steps { // a jump backwards repeats steps, and never shortens the way to a step
		rows := reached[i]
		if s.Kind == plan.StepRow {
			earliest[s.Variable] = min(earliest[s.Variable], rows)
			rows++
		}
		for _, next := range successors(steps, i) {
			reached[next] = min(reached[next], rows)
		}
	}
	return earliest
}

// findLookback returns how many rows before the start of a match the search may read. It allows for the rows that must precede a variable
// within the match, so PATTERN (START DOWN+) with PREV in the condition of DOWN needs none.
func (m *Matcher) findLookback() (lookback int) {
	if m.node.HasStep(plan.StepStart) {
		lookback = 1 // so that the anchor ^ does not match the first kept row after earlier rows were dropped
	}
	earliest := m.earliestRows()
	for owner, e := range slices.Concat(m.define, m.measures) {
		for _, read := range e.reads {
			variables := m.node.Sets[m.reads[read].Set]
			if owner < len(m.define) && m.readsCurrentRow(read, owner) {
				variables = []int{owner}
			}
			for _, v := range variables {
				lookback = max(lookback, -m.reads[read].Shift-earliest[v])
			}
		}
	}
	return lookback
}

// matchOp sorts its input by partition and order, and searches one partition after the other. It holds only the rows that the search has not
// passed yet.
type matchOp struct {
	*Matcher
	input     operator
	partition *sortKeys
}

func (c *compiler) matchRecognize(n *plan.Match) (_ operator, err error) {
	op := &matchOp{}
	var keys []plan.SortKey
	for _, e := range n.PartitionBy {
		keys = append(keys, plan.SortKey{Expr: e})
	}
	if op.input, err = c.compile(&plan.Sort{Input: n.Input, Keys: slices.Concat(keys, n.OrderBy)}); err != nil {
		return nil, err
	}
	if op.partition, err = c.sortKeys(keys); err != nil {
		return nil, err
	}
	op.Matcher, err = c.matcher(n)
	return op, err
}

type matchCursor struct {
	op      *matchOp
	search  *search
	waiting lookahead
	key     row.Row // of the partition that is being searched
	mem     reservation
}

func (op *matchOp) open(x *execution) (cursor, error) {
	in, err := op.input.open(x)
	return &matchCursor{op: op, search: newSearch(op.Matcher, x), waiting: lookahead{in: in}, mem: reservation{s: x.shared}}, err
}

func (c *matchCursor) next() (out []row.Row, err error) {
	for s := c.search; len(out) < batchRows; {
		var decided bool
		if out, decided, err = s.advance(out); err != nil {
			return nil, err
		}
		if decided {
			continue
		}
		if err := c.readRows(); err != nil || len(s.rows) == 0 {
			return out, err
		}
	}
	return out, nil
}

// readRows gives the search more rows of its partition, or else the first rows of the next partition. It doubles the rows of an undecided match,
// which is searched again from its start.
func (c *matchCursor) readRows() error {
	s := c.search
	if s.open {
		s.rows = s.rows[s.dropPassedRows():]
	} else {
		s.rows, s.MatchProgress = s.rows[:0], MatchProgress{}
	}
	for want := 2*len(s.rows) + batchRows; len(s.rows) < want; {
		r, ok, err := c.waiting.peek()
		if err != nil {
			return err
		}
		var key row.Row
		if ok {
			if key, err = evalRow(s.x.ectx, c.op.partition.exprs, r); err != nil {
				return err
			}
		}
		// The first row of a partition opens it. The end of the input, or a row with another key, closes it.
		s.open = ok && (!s.open || c.op.partition.compare(c.key, key) == 0)
		if !s.open {
			break
		}
		s.rows, c.key = append(s.rows, r), key
		c.waiting.take()
	}
	s.failed = nil
	bytes := int64(0)
	for _, r := range s.rows {
		bytes += r.Bytes() + searchBytesPerRow
	}
	return c.mem.hold(bytes - c.mem.n)
}

func (c *matchCursor) close() {
	c.waiting.in.close()
	c.mem.release()
}
