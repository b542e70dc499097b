package op

import (
	"fmt"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/processors/state"
)

// CallKind says what an aggregate computes.
type CallKind uint8

// The kinds. All but Count ignore nulls and are null over no value.
const (
	// Count counts all rows if Arg < 0, and otherwise the rows whose argument is not null. The result is an int64.
	Count CallKind = iota
	// SumInt adds int16, int32, int64 or decimal128 values exactly, in 128 bits. For int16 and int32 the result is an int64, and a sum that
	// does not fit is SQLSTATE 22003. Otherwise the result is a decimal128(38, the argument's scale). The sum is NaN for as long as the
	// group has a decimal NaN (row.IsDecimalNaN).
	SumInt
	// SumFloat adds float32 or float64 values, and returns a float64. The sum is exact and rounded once, so it depends neither on the order
	// of rows nor on their division into ticks. It may therefore differ from a sum that rounds after each addition. NaNs and infinities are
	// counted separately, and the sum is NaN or infinite for as long as the group has any. A sum of finite values that overflows is
	// SQLSTATE 22003.
	SumFloat
	// Min and Max are the extremes of fixed-width numbers, times, strings and binaries, by value and by bytes. The result
	// has the argument's type.
	Min
	Max
	// BoolAnd and BoolOr are bool_and and bool_or. The result is a bool.
	BoolAnd
	BoolOr
	// Fold keeps all values of a binary column as an ordered multiset per group, and runs Call.Fold over the values of each touched group.
	// It is the fallback for aggregates that fit no other kind. Without Resume or Ranked, a tick reads every value of the groups that it
	// touches.
	Fold
	// Additive is an aggregate that the caller defines with Call.Sum. It keeps a fixed-size state per group, and no values.
	Additive
)

var callNames = [...]string{"count", "sum", "sum_float", "min", "max", "bool_and", "bool_or", "fold", "additive"}

func (k CallKind) String() string { return callNames[k] }

// FoldFunc appends one value to b. each calls f with every value of the group in the order of their bytes; count is the value's multiplicity.
type FoldFunc func(b array.Builder, each func(f func(value []byte, count int64) bool)) error

// Sum is an aggregate that the caller defines, and whose values can be added and removed. Its state is Words integers, initially 0.
type Sum struct {
	Name  string
	Words int
	// Add adds value i of a column to the state the given number of times. A negative number removes the value.
	Add func(words []int64, col arrow.Array, i int, times int64) error
	// Result appends one value to b.
	Result func(b array.Builder, words []int64) error
}

// Call is one aggregate function call of a GROUP BY, such as sum(x) FILTER (WHERE y).
type Call struct {
	Kind CallKind
	// Arg is the argument's column, -1 for count(*).
	Arg int
	// Filter is the boolean column of the FILTER clause, or -1 if there is none.
	Filter int
	// Distinct counts each value once; DistinctArg is the column of the argument in a form in which equal values have equal bytes (usually
	// Arg).
	Distinct    bool
	DistinctArg int
	// AppendOnly promises that the input has no retractions: Min and Max keep the extreme alone.
	AppendOnly bool
	Fold       FoldFunc
	Sum        *Sum
	// Resume or Ranked, when set, takes the place of Fold.
	Resume ResumeFunc
	Ranked *Ranked
	// InOrder promises that the values of each group arrive in sorted order. Only the state of Resume is then kept, and not the values.
	InOrder bool
	// Elements, when set, splits value i of a column of any type into the elements, each with a count, that a Fold keeps in its place.
	Elements func(col arrow.Array, i int, add func(element []byte, count int64)) error
	// Check, when set, returns an error for a value of a binary column on which Elements would fail. Such a row becomes a fault, and is
	// left out of every aggregate of its group.
	Check func(col arrow.Array, i int) error
	// Result is the output column. The caller sets its Name, and for Fold and Additive its Type. NewAggregate sets the Type of other kinds.
	Result arrow.Field
}

func (c *Call) String() string {
	s := fmt.Sprintf("%s($%d)", c.Kind, c.Arg)
	if c.Arg < 0 {
		s = c.Kind.String() + "(*)"
	}
	if c.Kind == Additive {
		s = fmt.Sprintf("%s($%d)", c.Sum.Name, c.Arg)
	}
	if c.Distinct {
		s += fmt.Sprintf(" distinct $%d", c.DistinctArg)
	}
	if c.Filter >= 0 {
		s += fmt.Sprintf(" filter $%d", c.Filter)
	}
	if c.AppendOnly && (c.Kind == Min || c.Kind == Max) {
		s += " append-only"
	}
	return s
}

// accumulator computes one aggregate call for all groups. Its state for a group is a fixed number of int64s, called words, which ofGroup
// finds.
type accumulator interface {
	// words returns the number of int64s of state per group.
	words() int
	// add adds rows [from, from+len(groups)) of col to the state of their groups. If weights is nil, each row has weight 1. The caller has
	// set the weight of a null value to 0.
	add(s *accumulatorState, groups []uint32, col arrow.Array, from int, weights []int64) error
	// result builds the column for groups.
	result(s *accumulatorState, groups []uint32) (arrow.Array, error)
}

// multisetAccumulator is an accumulator that keeps the values of each group in an ordered multiset. The first int64 of the group's state is
// the root node of that multiset.
type multisetAccumulator interface {
	drop(words []int64)
	set() *state.Ordered
}

// accumulatorState locates one accumulator's state in the array that holds the state of all groups and accumulators. Its state for group g begins at
// words[g*stride+offset].
type accumulatorState struct {
	words          []int64
	stride, offset int
	bytes          *state.Arena
}

func (s *accumulatorState) ofGroup(g uint32) []int64 { return s.words[int(g)*s.stride+s.offset:] }

func newAccumulator(c *Call, arg arrow.DataType) (accumulator, arrow.DataType, error) {
	switch c.Kind {
	case Count:
		return counter{}, arrow.PrimitiveTypes.Int64, nil
	case SumInt:
		switch t := arg.(type) {
		case *arrow.Int16Type, *arrow.Int32Type:
			return &intSum{returnsInt64: true}, arrow.PrimitiveTypes.Int64, nil
		case *arrow.Int64Type:
			out := &arrow.Decimal128Type{Precision: 38}
			return &intSum{out: out}, out, nil
		case *arrow.Decimal128Type:
			out := &arrow.Decimal128Type{Precision: 38, Scale: t.Scale}
			return &intSum{out: out}, out, nil
		}
	case SumFloat:
		switch arg.(type) {
		case *arrow.Float32Type, *arrow.Float64Type:
			return floatSum{}, arrow.PrimitiveTypes.Float64, nil
		}
	case Min, Max:
		if e := newExtreme(c, arg); e != nil {
			return e, arg, nil
		}
	case BoolAnd, BoolOr:
		if _, ok := arg.(*arrow.BooleanType); ok {
			return boolAccumulator{and: c.Kind == BoolAnd}, arrow.FixedWidthTypes.Boolean, nil
		}
	case Additive:
		return &additive{c.Sum, c.Result.Type}, c.Result.Type, nil
	case Fold:
		if c.Ranked != nil {
			return &rankedFold{fold: fold{typ: c.Result.Type}, Ranked: c.Ranked}, c.Result.Type, nil
		}
		if c.Resume != nil {
			return &resumingFold{fold: fold{typ: c.Result.Type}, resume: c.Resume, inOrder: c.InOrder, failing: map[uint32]bool{}}, c.Result.Type, nil
		}
		if _, ok := arg.(*arrow.BinaryType); ok || c.Elements != nil {
			return &fold{f: c.Fold, elements: c.Elements, typ: c.Result.Type}, c.Result.Type, nil
		}
	}
	return nil, nil, errs.New(errs.Unsupported, "aggregate %s over Arrow type %s", c.Kind, arg)
}
