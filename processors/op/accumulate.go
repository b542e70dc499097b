package op

import (
	"math"
	"math/bits"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/decimal128"
	"github.com/apache/arrow/go/v17/arrow/memory"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// This file computes count, integer sums, bool_and, bool_or and caller-defined sums for GROUP BY (see accumulator in call.go). Each
// accumulator keeps a few int64 counters per group, called its words: ofGroup(g) returns those of group g. It adds every value times its
// weight (+1 for an insertion, -1 for a retraction), so a retraction undoes an insertion without the group's rows being stored.

// counter is the accumulator of count. Its state for a group is one int64, the count.
type counter struct{}

func (counter) words() int { return 1 }

func (counter) add(s *accumulatorState, groups []uint32, _ arrow.Array, _ int, weights []int64) error {
	words, stride, at := s.words, s.stride, s.offset
	if weights == nil {
		for _, g := range groups {
			words[int(g)*stride+at]++
		}
		return nil
	}
	for i, g := range groups {
		words[int(g)*stride+at] += weights[i]
	}
	return nil
}

func (counter) result(s *accumulatorState, groups []uint32) (arrow.Array, error) {
	b := array.NewInt64Builder(memory.DefaultAllocator)
	defer b.Release()
	b.Reserve(len(groups))
	for _, g := range groups {
		b.UnsafeAppend(s.ofGroup(g)[0])
	}
	return b.NewArray(), nil
}

// intSum is the accumulator of SumInt. Its state for a group is four int64s: the low and the high half of the 128-bit sum, the number of
// values, and the number of NaNs. returnsInt64 is set if the result is an int64 rather than a decimal.
type intSum struct {
	returnsInt64 bool
	out          *arrow.Decimal128Type
}

// These are the words of an intSum.
const (
	lowWord = iota
	highWord
	valuesWord
	decimalNaNsWord
	intSumWords
)

func (*intSum) words() int { return intSumWords }

func (a *intSum) add(s *accumulatorState, groups []uint32, col arrow.Array, from int, weights []int64) error {
	switch c := col.(type) {
	case *array.Int16:
		addInts(s, groups, c.Int16Values()[from:], weights)
	case *array.Int32:
		addInts(s, groups, c.Int32Values()[from:], weights)
	case *array.Int64:
		addInts(s, groups, c.Int64Values()[from:], weights)
	case *array.Decimal128:
		for i, g := range groups {
			w := int64(1)
			if weights != nil {
				w = weights[i]
			}
			v := c.Value(from + i)
			if w == 0 {
				continue
			}
			words := s.ofGroup(g)
			words[valuesWord] += w
			if row.IsDecimalNaN(v) {
				words[decimalNaNsWord] += w
				continue
			}
			hi, lo := bits.Mul64(v.LowBits(), uint64(w))
			hi += uint64(v.HighBits()) * uint64(w)
			if w < 0 { // uint64(w) is then too large by 2^64.
				hi -= v.LowBits()
			}
			add128(words, hi, lo)
		}
	}
	return nil
}

func addInts[T int16 | int32 | int64](s *accumulatorState, groups []uint32, values []T, weights []int64) {
	words, stride, at := s.words, s.stride, s.offset
	values = values[:len(groups)]
	if weights == nil {
		for i, g := range groups {
			p := words[int(g)*stride+at:][:valuesWord+1]
			v := int64(values[i])
			lo, carry := bits.Add64(uint64(p[lowWord]), uint64(v), 0)
			p[lowWord] = int64(lo)
			p[highWord] += v>>63 + int64(carry) // v>>63 is the high half of v as a 128-bit number.
			p[valuesWord]++
		}
		return
	}
	for i, g := range groups {
		w := weights[i]
		if w == 0 {
			continue
		}
		p := words[int(g)*stride+at:][:valuesWord+1]
		v := int64(values[i])
		hi, lo := bits.Mul64(uint64(v), uint64(w))
		hi -= uint64(v>>63)&uint64(w) + uint64(w>>63)&uint64(v) // This turns the unsigned product into the signed product.
		add128(p, hi, lo)
		p[valuesWord] += w
	}
}

func add128(words []int64, hi, lo uint64) {
	sum, carry := bits.Add64(uint64(words[lowWord]), lo, 0)
	words[lowWord], words[highWord] = int64(sum), int64(uint64(words[highWord])+hi+carry)
}

func (a *intSum) result(s *accumulatorState, groups []uint32) (arrow.Array, error) {
	if a.returnsInt64 {
		b := array.NewInt64Builder(memory.DefaultAllocator)
		defer b.Release()
		for _, g := range groups {
			switch w := s.ofGroup(g); {
			case w[valuesWord] == 0:
				b.AppendNull()
			case w[highWord] != w[lowWord]>>63:
				return nil, errs.SQL(codes.NumericValueOutOfRange, "bigint out of range")
			default:
				b.Append(w[lowWord])
			}
		}
		return b.NewArray(), nil
	}
	b := array.NewDecimal128Builder(memory.DefaultAllocator, a.out)
	defer b.Release()
	for _, g := range groups {
		switch w := s.ofGroup(g); {
		case w[valuesWord] == 0:
			b.AppendNull()
		case w[decimalNaNsWord] != 0:
			b.Append(decimal128.New(math.MinInt64, 0)) // This value stands for NaN.
		default:
			b.Append(decimal128.New(w[highWord], uint64(w[lowWord])))
		}
	}
	return b.NewArray(), nil
}

// boolAccumulator is the accumulator of BoolAnd and BoolOr. Its state for a group is two int64s: the numbers of true and of false values.
type boolAccumulator struct{ and bool }

func (boolAccumulator) words() int { return 2 }

func (boolAccumulator) add(s *accumulatorState, groups []uint32, col arrow.Array, from int, weights []int64) error {
	c := col.(*array.Boolean)
	for i, g := range groups {
		w := int64(1)
		if weights != nil {
			w = weights[i]
		}
		if c.Value(from + i) {
			s.ofGroup(g)[0] += w
		} else {
			s.ofGroup(g)[1] += w
		}
	}
	return nil
}

func (t boolAccumulator) result(s *accumulatorState, groups []uint32) (arrow.Array, error) {
	b := array.NewBooleanBuilder(memory.DefaultAllocator)
	defer b.Release()
	for _, g := range groups {
		switch w := s.ofGroup(g); {
		case w[0] == 0 && w[1] == 0:
			b.AppendNull()
		case t.and:
			b.Append(w[1] == 0)
		default:
			b.Append(w[0] != 0)
		}
	}
	return b.NewArray(), nil
}

// additive computes an aggregate that the caller defines with a Sum. It keeps sum.Words int64s per group, which only sum.Add and sum.Result
// interpret.
type additive struct {
	sum *Sum
	typ arrow.DataType
}

func (a *additive) words() int { return a.sum.Words }

func (a *additive) add(s *accumulatorState, groups []uint32, col arrow.Array, from int, weights []int64) error {
	for i, g := range groups {
		w := int64(1)
		if weights != nil {
			w = weights[i]
		}
		if w == 0 {
			continue
		}
		if err := a.sum.Add(s.ofGroup(g)[:a.sum.Words], col, from+i, w); err != nil {
			return err
		}
	}
	return nil
}

func (a *additive) result(s *accumulatorState, groups []uint32) (arrow.Array, error) {
	b := array.NewBuilder(memory.DefaultAllocator, a.typ)
	defer b.Release()
	for _, g := range groups {
		if err := a.sum.Result(b, s.ofGroup(g)[:a.sum.Words]); err != nil {
			return nil, err
		}
	}
	return b.NewArray(), nil
}
