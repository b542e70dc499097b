package plan

import (
	"slices"
	"time"

	"github.com/miracledb/miracledb/sql/expr"
)

// Match is MATCH_RECOGNIZE: it searches the ordered rows of each partition for a pattern. Its output columns are the input's, and then one
// for each measure. With one row per match, the input's columns are those of the row at which the match starts.
//
// Its expressions are over one row that has the input's columns, then ClassifierColumn and NumberColumn, then one column for each of Reads.
// The keys use only the input's columns, Define and Measures only the reads, and the arguments of a read everything but the reads.
type Match struct {
	Output
	Input       Node
	PartitionBy []expr.Expr
	// The last TieBreakers keys of OrderBy are the columns that the clause reads, so that all executors order rows with equal keys alike.
	OrderBy     []SortKey
	TieBreakers int
	// Within, unless it is 0, is more than the time from the first row of a match to its last. The first key of OrderBy is that time.
	Within time.Duration

	// Pattern is the text of the pattern, and Steps is its program.
	Pattern string
	Steps   []PatternStep
	// Variables are the labels of the pattern variables. Define has the condition of each, or nil for a variable that accepts any row.
	Variables []string
	Define    []expr.Expr
	// Sets are the sets of variables that Reads and Skip refer to.
	Sets     [][]int
	Reads    []PatternRead
	Measures []expr.Expr

	// AllRows is ALL ROWS PER MATCH, and the other two are its options.
	AllRows, OmitEmpty, WithUnmatched bool
	Skip                              Skip
	SkipSet                           int
}

// Skip says where the search continues after a match.
type Skip uint8

// The forms of AFTER MATCH SKIP. The last two name a row of Match.SkipSet.
const (
	SkipPastLastRow Skip = iota
	SkipToNextRow
	SkipToFirst
	SkipToLast
)

// StepKind is the kind of a PatternStep.
type StepKind uint8

// The kinds. Unless a step says otherwise, the next step follows it. The pattern has matched when the program ends.
const (
	// StepRow maps the next row to Variable, if the row meets the variable's condition.
	StepRow StepKind = iota
	// StepSplit continues at To. If that finds no match, it continues at Else.
	StepSplit
	// StepJump continues at To.
	StepJump
	// StepEnter begins an iteration of a loop whose body can match no rows. StepLeave ends the iteration that the step Else has begun: after an
	// empty iteration it continues at To, which is behind the loop.
	StepEnter
	StepLeave
	// StepStart and StepEnd require the start and the end of the partition.
	StepStart
	StepEnd
)

// PatternStep is an instruction of a backtracking matcher.
type PatternStep struct {
	Kind     StepKind
	Variable int
	// Excluded leaves the row out of the output of ALL ROWS PER MATCH.
	Excluded bool
	To, Else int
}

// PatternRead is a value that a condition or a measure takes from the rows that are mapped to a set of variables.
type PatternRead struct {
	Set int
	// Final reads the whole match, and not only its rows up to the current row.
	Final bool
	// Aggregate, if it is not nil, is computed over the rows.
	Aggregate *AggregateCall
	// Otherwise Value is computed over one row: Offset rows of the set away from its First or last row, and from there Shift rows further in
	// the partition. It is NULL if there is no such row. A Value that is NumberColumn alone needs no row.
	Value         expr.Expr
	First         bool
	Offset, Shift int
}

// ClassifierColumn is the column that has the label of the variable to which a row is mapped.
func (n *Match) ClassifierColumn() int { return len(n.Input.Columns()) }

// NumberColumn is the column that has the number of the match in its partition.
func (n *Match) NumberColumn() int { return n.ClassifierColumn() + 1 }

// ReadColumn is the column that has the value of one of Reads.
func (n *Match) ReadColumn(read int) int { return n.NumberColumn() + 1 + read }

// Uses reports whether an expression of the operator reads a column.
func (n *Match) Uses(column int) (found bool) {
	for _, e := range Exprs(n) {
		EachColumn(e, func(c *expr.Column) { found = found || c.Index == column })
	}
	return found
}

// HasStep reports whether the pattern has a step of a kind.
func (n *Match) HasStep(kind StepKind) bool {
	return slices.ContainsFunc(n.Steps, func(s PatternStep) bool { return s.Kind == kind })
}

// Aggregates returns the aggregate calls among the reads.
func (n *Match) Aggregates() (calls []AggregateCall) {
	for _, r := range n.Reads {
		if r.Aggregate != nil {
			calls = append(calls, *r.Aggregate)
		}
	}
	return calls
}

// Exprs returns the expressions that a read computes over rows.
func (r PatternRead) Exprs() []expr.Expr { return Exprs(&Match{Reads: []PatternRead{r}}) }

// Inputs implements Node.
func (n *Match) Inputs() []Node { return []Node{n.Input} }

// WithInputs implements Node.
func (n *Match) WithInputs(in []Node) Node {
	c := *n
	c.Input = in[0]
	return &c
}

// MapExprs implements Node.
func (n *Match) MapExprs(f func(expr.Expr) expr.Expr) Node {
	c, m := *n, &exprMapper{f: f}
	c.PartitionBy, c.OrderBy, c.Reads = m.list(n.PartitionBy), m.keys(n.OrderBy), slices.Clone(n.Reads)
	for i := range c.Reads {
		r := &c.Reads[i]
		r.Value = m.one(r.Value)
		if r.Aggregate != nil {
			a := *r.Aggregate
			a.Args, a.Filter, a.OrderBy, a.Direct = m.list(a.Args), m.one(a.Filter), m.keys(a.OrderBy), m.list(a.Direct)
			r.Aggregate = &a
		}
	}
	c.Define, c.Measures = m.list(n.Define), m.list(n.Measures)
	return changedTo(m, n, &c)
}

func (p *planPrinter) match(n *Match, detail func(name string, values ...string)) {
	detail("Partition Key", p.texts(n.PartitionBy)...)
	detail("Sort Key", p.keyTexts(n.OrderBy[:len(n.OrderBy)-n.TieBreakers])...)
	detail("Pattern", n.Pattern)
	if n.Within != 0 {
		detail("Within", n.Within.String())
	}
	for i, condition := range n.Define {
		if condition != nil {
			detail("Define", n.Variables[i]+" AS "+p.expr(condition))
		}
	}
	detail("Measures", p.texts(n.Measures)...)
}
