package op

import (
	"math"
	"math/big"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/processors/state"
)

// floatSum keeps the exact sum of the finite values, and rounds it once. Its state for a group is seven int64 words: three floats that add
// up to that sum, and the numbers of finite values, NaNs, infinities and negative infinities.
//
// A sum that three floats cannot hold is a wide integer in the arena: the first word is then wideSum, the second locates the integer, and
// the third is its sign.
type floatSum struct{}

const (
	// wideSum is a NaN that no arithmetic produces.
	wideSum = 0x7ff0_0000_0000_0001
	// leastExponent makes every finite float an integer multiple of 2^leastExponent, the unit of a wide sum.
	leastExponent = -1074
)

// These are the words that follow the three words of the sum.
const (
	finitesWord = 3 + iota
	nansWord
	infinitiesWord
	negativeInfinitiesWord
	floatSumWords
)

func (floatSum) words() int { return floatSumWords }

// wideSpanOf reports whether a sum is a wide integer and, if so, where that integer is in the arena.
func wideSpanOf(words []int64) (_ arenaSpan, isWide bool) {
	return spanOf(uint64(words[1])), words[0] == wideSum
}

func (floatSum) add(s *accumulatorState, groups []uint32, col arrow.Array, from int, weights []int64) error {
	var values []float64
	if c, ok := col.(*array.Float64); ok {
		values = c.Float64Values()[from:]
	} else {
		for _, f := range col.(*array.Float32).Float32Values()[from : from+len(groups)] {
			values = append(values, float64(f))
		}
	}
	for i, g := range groups {
		w := int64(1)
		if weights != nil {
			w = weights[i]
		}
		if w != 0 {
			addFloat(s.bytes, s.ofGroup(g), values[i], w)
		}
	}
	return nil
}

// addFloat adds v to a sum w times. It uses floats if they give the exact result, and big integers otherwise.
func addFloat(arena *state.Arena, words []int64, v float64, w int64) {
	switch {
	case math.IsNaN(v):
		words[nansWord] += w
		return
	case math.IsInf(v, 1):
		words[infinitiesWord] += w
		return
	case math.IsInf(v, -1):
		words[negativeInfinitiesWord] += w
		return
	}
	words[finitesWord] += w
	product := float64(v * float64(w)) // the conversion forbids a fused operation
	parts, exact := addPart(partsOf(words), product)
	if exact && w != 1 && w != -1 { // The product may have been rounded, and FMA computes what it has lost.
		parts, exact = addPart(parts, math.FMA(v, float64(w), -product))
		exact = exact && int64(float64(w)) == w
	}
	if exact {
		setParts(words, parts)
		return
	}
	term := unitsOf(v)
	storeSum(arena, words, term.Add(term.Mul(term, big.NewInt(w)), exactSum(arena, words)))
}

func partsOf(words []int64) [3]float64 {
	return [3]float64{math.Float64frombits(uint64(words[0])), math.Float64frombits(uint64(words[1])), math.Float64frombits(uint64(words[2]))}
}

func setParts(words []int64, parts [3]float64) {
	words[0], words[1], words[2] = int64(math.Float64bits(parts[0])), int64(math.Float64bits(parts[1])), int64(math.Float64bits(parts[2]))
}

// addPart adds x to a sum that is held as three floats: x to the first part, and the rounding error of each addition to the next part.
// exact is false if an error is left over, after an overflow, and if the sum is held as a big integer (wideSum).
func addPart(parts [3]float64, x float64) (_ [3]float64, exact bool) {
	parts[0], x = twoSum(parts[0], x)
	parts[1], x = twoSum(parts[1], x)
	parts[2], x = twoSum(parts[2], x)
	return parts, x == 0
}

// twoSum returns a+b and the rounding error of that addition (Knuth's TwoSum).
func twoSum(a, b float64) (sum, rounded float64) {
	sum = a + b
	c := sum - a
	return sum, (a - (sum - c)) + (b - c)
}

// unitsOf returns f as an integer multiple of 2^leastExponent. A partial sum that overflowed in an earlier release counts as a sum beyond
// the range.
func unitsOf(f float64) *big.Int {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return new(big.Int).Lsh(big.NewInt(1), 1100-leastExponent)
	}
	x := big.NewFloat(f)
	units, _ := x.SetMantExp(x, -leastExponent).Int(nil)
	return units
}

func nearestFloat(units *big.Int) float64 {
	x := new(big.Float).SetInt(units)
	f, _ := x.SetMantExp(x, leastExponent).Float64()
	return f
}

func exactSum(arena *state.Arena, words []int64) *big.Int {
	sum := new(big.Int)
	if words[0] != wideSum {
		for _, part := range partsOf(words) {
			sum.Add(sum, unitsOf(part))
		}
		return sum
	}
	p := spanOf(uint64(words[1]))
	sum.SetBytes(arena.At(p.ref, int(p.length)))
	if words[2] < 0 {
		sum.Neg(sum)
	}
	return sum
}

// storeSum keeps a sum in three floats if it fits them, and else in the arena.
func storeSum(arena *state.Arena, words []int64, sum *big.Int) {
	clearSum(arena, words)
	var parts [3]float64
	rest := new(big.Int).Set(sum)
	for i := 0; i < len(parts) && rest.Sign() != 0; i++ {
		if parts[i] = nearestFloat(rest); math.IsInf(parts[i], 0) {
			break
		}
		rest.Sub(rest, unitsOf(parts[i]))
	}
	if rest.Sign() == 0 {
		setParts(words, parts)
		return
	}
	b := sum.Bytes()
	words[0] = wideSum
	words[1] = int64(arenaSpan{arena.Add(b), uint32(len(b))}.word())
	words[2] = int64(sum.Sign())
}

func clearSum(arena *state.Arena, words []int64) {
	if p, isWide := wideSpanOf(words); isWide {
		arena.Remove(p.ref, int(p.length))
	}
	clear(words[:3])
}

func (floatSum) result(s *accumulatorState, groups []uint32) (arrow.Array, error) {
	b := array.NewFloat64Builder(memory.DefaultAllocator)
	defer b.Release()
	for _, g := range groups {
		w := s.ofGroup(g)
		if w[finitesWord] == 0 { // A sum that an earlier release has saved may be inexact, and leave a remainder although no finite value is left.
			clearSum(s.bytes, w)
		}
		parts := partsOf(w)
		f := parts[0] + parts[1]
		if w[0] == wideSum || parts[2] != 0 {
			f = nearestFloat(exactSum(s.bytes, w))
		}
		switch {
		case w[finitesWord]|w[nansWord]|w[infinitiesWord]|w[negativeInfinitiesWord] == 0:
			b.AppendNull()
		case w[nansWord] != 0 || w[infinitiesWord] != 0 && w[negativeInfinitiesWord] != 0:
			b.Append(math.NaN())
		case w[infinitiesWord] != 0:
			b.Append(math.Inf(1))
		case w[negativeInfinitiesWord] != 0:
			b.Append(math.Inf(-1))
		case math.IsInf(f, 0) || math.IsNaN(f):
			return nil, errs.SQL(codes.NumericValueOutOfRange, "value out of range: overflow")
		default:
			b.Append(f)
		}
	}
	return b.NewArray(), nil
}
