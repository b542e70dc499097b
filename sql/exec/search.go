package exec

import (
	"errors"
	"math"
	"sort"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// The search for a row pattern backtracks, which can take exponential time, so it has a budget of steps. The budget starts at searchSteps.
// An attempt to match adds stepsPerRow for each new row that it reaches. After the attempt, each of those rows adds refillPerRow, up to a
// total of searchSteps. So an attempt that reads its rows a few times never runs out, and one that tries every assignment of rows to pattern
// variables fails within a second.
const (
	searchSteps  = 10_000_000
	stepsPerRow  = 50
	refillPerRow = 1000
	// maxChoices bounds the alternatives that an attempt has yet to try, and maxFailures the words of remembered failures.
	maxChoices  = 10_000_000
	maxFailures = 1 << 20
	// searchBytesPerRow is about what an attempt keeps for each row that it has mapped.
	searchBytesPerRow = 64
)

// The SQLSTATEs of ISO/IEC 9075-2:2016 for AFTER MATCH SKIP.
const (
	skipToMissingRow codes.Code = "2202K"
	skipToFirstRow   codes.Code = "2202L"
)

// errNeedsRows ends an attempt whose result depends on rows that have not arrived.
var errNeedsRows = errors.New("the match needs more rows")

// MatchProgress is how far the search of a partition has come.
type MatchProgress struct {
	// Start is the row at which the next match may start. Rows before Covered belong to an earlier match.
	Start, Covered int
	// Matches counts the matches so far.
	Matches int64
	// Mapped is, after an error, the number of rows that the failing attempt had mapped.
	Mapped int
}

// search finds the matches of MATCH_RECOGNIZE in one partition. An attempt runs the pattern's program from one row, and maps each row that
// it takes to a pattern variable. A position is an index in rows. The search backtracks and tries alternatives in the order of preference,
// so the first match that it finds from a row is the right one. A match is undecided exactly when the search first needs a row that has not
// arrived.
type search struct {
	*Matcher
	MatchProgress
	x    *execution
	rows []row.Row
	// open says that more rows may follow. None of them has a time before watermark.
	open      bool
	watermark int64
	steps     int // that the search may still take

	// mapped has the step that took each row of the attempt, and sets has the positions of each set's rows.
	mapped []int32
	sets   [][]int
	// reach is how many rows the attempt has mapped at most, and expired says that WITHIN has refused it a row.
	reach   int
	expired bool
	choices []choice
	entered map[int]int // by StepEnter: the position at which the iteration began
	// failed has a bit for each memoized step and position from which the pattern cannot be completed.
	failed     map[[2]int]uint64
	aggregates []runningAggregate // by read
	scratch    row.Row            // the row that the operator's expressions are over
}

// choice is an entry of the backtracking stack.
type choice struct {
	step     int32
	position int32
	// exhausted says that the second alternative of a StepSplit is being tried.
	exhausted bool
}

// runningAggregate is an aggregate over the first rows of its set. It is extended for as long as the search keeps those rows.
type runningAggregate struct {
	aggState
	rows int
}

func newSearch(m *Matcher, x *execution) *search {
	return &search{Matcher: m, x: x, watermark: math.MinInt64, steps: searchSteps, sets: make([][]int, len(m.node.Sets)), entered: map[int]int{},
		aggregates: make([]runningAggregate, len(m.reads)), scratch: make(row.Row, m.node.ReadColumn(len(m.reads)))}
}

// advance decides whether a match starts at Start, appends the resulting rows to out, and moves Start. decided is false if there is no such row,
// or if the answer needs more rows.
func (s *search) advance(out []row.Row) (_ []row.Row, decided bool, _ error) {
	if s.Start >= len(s.rows) {
		return out, false, nil
	}
	all, next := out, s.Start+1
	found, err := s.attempt()
	s.steps = min(s.steps+refillPerRow*(s.reach+1), searchSteps)
	if s.expired {
		s.failed = nil // Failures that WITHIN has caused may not recur from a later start, which has a later deadline.
	}
	switch {
	case err == nil && found:
		if all, err = s.appendMatch(out); err == nil && len(s.mapped) > 0 {
			next, err = s.skipTarget()
		}
	case err == nil && s.node.WithUnmatched && s.Start >= s.Covered:
		all = append(out, s.outputRow(s.Start))
	}
	if errors.Is(err, errNeedsRows) {
		return out, false, nil
	}
	if found {
		s.Matches, s.Covered = s.Matches+1, max(s.Covered, s.position())
	}
	s.Start = next
	return all, true, err
}

// dropPassedRows returns how many leading rows the search will never read again. It shifts its positions, so the caller must drop the rows.
func (s *search) dropPassedRows() int {
	n := max(s.Start-s.lookback, 0)
	s.Start, s.Covered = s.Start-n, max(s.Covered-n, 0)
	return n
}

// position is the row that the attempt would map next.
func (s *search) position() int { return s.Start + len(s.mapped) }

// attempt reports whether the pattern matches from Start. If it does, mapped describes the match.
func (s *search) attempt() (found bool, err error) {
	s.unmap(0)
	s.choices, s.reach, s.expired = s.choices[:0], 0, false
	for at, steps := 0, s.node.Steps; at < len(steps); {
		if err := s.spendStep(); err != nil {
			return false, err
		}
		step, position, next, ok := &steps[at], s.position(), at+1, true
		switch step.Kind {
		case plan.StepRow:
			ok, err = s.mapRow(at)
		case plan.StepSplit:
			hasFailedBefore := s.memoized[at] && s.failed[[2]int{at, position / 64}]&(1<<(position%64)) != 0
			ok = !hasFailedBefore
			if ok {
				s.choices, next = append(s.choices, choice{step: int32(at), position: int32(position)}), step.To
			}
		case plan.StepJump:
			next = step.To
		case plan.StepEnter: // This entry is no alternative: it lets backtrack restore s.entered.
			s.choices = append(s.choices, choice{step: int32(at), position: int32(s.entered[at])})
			s.entered[at] = position
		case plan.StepLeave:
			if s.entered[step.Else] == position { // The iteration has matched no row, so the loop ends.
				next = step.To
			}
		case plan.StepStart:
			ok = position == 0
		case plan.StepEnd:
			if ok = position == len(s.rows); ok && s.open {
				err = errNeedsRows
			}
		}
		if !ok && err == nil {
			next, ok = s.backtrack()
		}
		at = next
		if !ok || err != nil {
			return false, err
		}
	}
	return true, nil
}

func (s *search) spendStep() error {
	s.steps--
	if s.steps < 0 || len(s.choices) > maxChoices {
		return errs.SQL(codes.StatementTooComplex, "the row pattern backtracks too much").
			WithDetail("The search for (%s) has tried too many ways to match the same rows.", s.node.Pattern).
			WithHint("Make the conditions of adjacent variables exclude each other, avoid nested quantifiers, or bound the match with WITHIN.")
	}
	return s.x.tick()
}

// backtrack returns to the latest alternative that has not been tried. ok is false if there is none.
func (s *search) backtrack() (step int, ok bool) {
	for ; len(s.choices) > 0; s.choices = s.choices[:len(s.choices)-1] {
		c := &s.choices[len(s.choices)-1]
		at, position := int(c.step), int(c.position)
		switch {
		case s.node.Steps[at].Kind == plan.StepEnter:
			s.entered[at] = position
		case !c.exhausted:
			c.exhausted = true
			s.unmap(position - s.Start)
			return s.node.Steps[at].Else, true
		case s.memoized[at]:
			if s.failed == nil || len(s.failed) > maxFailures {
				s.failed = map[[2]int]uint64{}
			}
			s.failed[[2]int{at, position / 64}] |= 1 << (position % 64)
		}
	}
	return 0, false
}

// mapRow maps the next row to the variable of a step, and reports whether the row meets the variable's condition.
func (s *search) mapRow(step int) (bool, error) {
	position, variable := s.position(), s.node.Steps[step].Variable
	if ok, err := s.admits(position); !ok {
		return false, err
	}
	s.mapped = append(s.mapped, int32(step))
	for _, set := range s.setsOf[variable] {
		s.sets[set] = append(s.sets[set], position)
	}
	if len(s.mapped) > s.reach {
		s.reach, s.steps = len(s.mapped), s.steps+stepsPerRow
	}
	if s.define[variable].eval == nil {
		return true, nil
	}
	v, err := s.evaluate(&s.define[variable], position)
	return err == nil && !v.IsNull() && v.Bool(), err
}

// unmap keeps only the first rows of the attempt.
func (s *search) unmap(keep int) {
	if len(s.mapped) == keep {
		return
	}
	for _, step := range s.mapped[keep:] {
		for _, set := range s.setsOf[s.node.Steps[step].Variable] {
			s.sets[set] = s.sets[set][:len(s.sets[set])-1]
		}
	}
	s.mapped = s.mapped[:keep]
	for i := range s.aggregates {
		if a := &s.aggregates[i]; a.rows > len(s.sets[s.reads[i].Set]) {
			*a = runningAggregate{}
		}
	}
}

// admits reports whether the partition has a row at a position, and WITHIN allows the match to include it.
func (s *search) admits(position int) (bool, error) {
	arrived := position < len(s.rows)
	if !arrived && !s.open {
		return false, nil
	}
	if s.node.Within != 0 {
		deadline, err := s.deadline()
		time := s.watermark
		if arrived && err == nil {
			time, err = s.timeOf(s.rows[position])
		}
		if err != nil || time >= deadline {
			s.expired = true
			return false, err
		}
	}
	if !arrived {
		return false, errNeedsRows
	}
	return true, nil
}

// deadline is the earliest time that WITHIN refuses to the match at Start.
func (s *search) deadline() (int64, error) {
	first, err := s.timeOf(s.rows[s.Start])
	within := s.node.Within.Microseconds()
	if first > math.MaxInt64-within {
		return math.MinInt64, err
	}
	return first + within, err
}

// timeOf returns the time of a row in microseconds. NULL and the infinities are later than every deadline.
func (s *search) timeOf(r row.Row) (int64, error) {
	v, err := s.order.exprs[0](s.x.ectx, r)
	if err != nil || !onTimeLine(v) {
		return math.MaxInt64, err
	}
	return expr.Point(v), nil
}

// evaluate computes a condition or a measure at the row current.
func (s *search) evaluate(e *matchExpr, current int) (_ row.Value, err error) {
	for _, read := range e.reads {
		if s.scratch[s.node.ReadColumn(read)], err = s.read(read, current); err != nil {
			return row.Null, err
		}
	}
	return e.eval(s.x.ectx, s.scratch)
}

func (s *search) read(i, current int) (row.Value, error) {
	r := &s.reads[i]
	positions := s.sets[r.Set]
	if n := len(positions); !r.Final && n > 0 && positions[n-1] > current {
		positions = positions[:sort.SearchInts(positions, current+1)]
	}
	switch {
	case r.number:
		return row.NewInt(s.Matches + 1), nil
	case r.aggregate != nil:
		return s.aggregate(r, &s.aggregates[i], positions)
	case r.Offset >= len(positions):
		return row.Null, nil
	}
	position := positions[len(positions)-1-r.Offset] + r.Shift
	if r.First {
		position = positions[r.Offset] + r.Shift
	}
	if position >= len(s.rows) && s.open {
		return row.Null, errNeedsRows
	}
	if position < 0 || position >= len(s.rows) {
		return row.Null, nil
	}
	return r.value(s.x.ectx, s.rowFor(r, position))
}

func (s *search) aggregate(r *matchRead, a *runningAggregate, positions []int) (row.Value, error) {
	if a.acc == nil || a.rows > len(positions) || r.aggregate.order != nil {
		*a = runningAggregate{aggState: r.aggregate.start()}
	}
	for ; a.rows < len(positions); a.rows++ {
		s.steps--
		if _, err := r.aggregate.add(s.x, &a.aggState, s.rowFor(r, positions[a.rows])); err != nil {
			return row.Null, err
		}
	}
	return r.aggregate.result(s.x.ectx, &a.aggState)
}

// rowFor returns the row that the argument of a read is computed over.
func (s *search) rowFor(r *matchRead, position int) row.Row {
	if !r.labelled {
		return s.rows[position]
	}
	label, n := row.Null, s.node
	if position >= s.Start && position < s.position() {
		label = row.NewText(n.Variables[n.Steps[s.mapped[position-s.Start]].Variable])
	}
	copy(s.scratch, s.rows[position][:n.ClassifierColumn()])
	s.scratch[n.ClassifierColumn()], s.scratch[n.NumberColumn()] = label, row.NewInt(s.Matches+1)
	return s.scratch
}

// outputRow returns an input row with a NULL for each measure.
func (s *search) outputRow(position int) row.Row {
	out := make(row.Row, len(s.node.Cols))
	copy(out, s.rows[position][:s.node.ClassifierColumn()])
	return out
}

// appendMatch appends the rows of the match that the attempt has found.
func (s *search) appendMatch(out []row.Row) (_ []row.Row, err error) {
	defer func(steps int) { s.steps = steps }(s.steps) // computing measures does not count towards the budget of steps
	if len(s.mapped) == 0 && s.node.OmitEmpty {
		return out, nil
	}
	if len(s.mapped) == 0 || !s.node.AllRows {
		return s.appendMeasured(out, s.Start, s.position()-1)
	}
	for i := 0; i < len(s.mapped) && err == nil; i++ {
		if !s.node.Steps[s.mapped[i]].Excluded {
			out, err = s.appendMeasured(out, s.Start+i, s.Start+i)
		}
	}
	return out, err
}

func (s *search) appendMeasured(out []row.Row, shown, current int) (_ []row.Row, err error) {
	r := s.outputRow(shown)
	for i := range s.measures {
		if r[s.node.ClassifierColumn()+i], err = s.evaluate(&s.measures[i], current); err != nil {
			return nil, err
		}
	}
	return append(out, r), s.x.tick()
}

// skipTarget returns the row at which the search continues after a match that has rows.
func (s *search) skipTarget() (int, error) {
	switch s.node.Skip {
	case plan.SkipPastLastRow:
		return s.position(), nil
	case plan.SkipToNextRow:
		return s.Start + 1, nil
	}
	positions := s.sets[s.node.SkipSet]
	if len(positions) == 0 {
		return 0, errs.SQL(skipToMissingRow, "AFTER MATCH SKIP names a pattern variable that has no row in the match")
	}
	target := positions[len(positions)-1]
	if s.node.Skip == plan.SkipToFirst {
		target = positions[0]
	}
	if target == s.Start {
		return 0, errs.SQL(skipToFirstRow, "AFTER MATCH SKIP cannot continue at the first row of the match").WithHint("Use AFTER MATCH SKIP TO NEXT ROW.")
	}
	return target, nil
}
