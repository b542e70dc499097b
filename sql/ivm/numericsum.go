package ivm

import (
	"bytes"
	"encoding/binary"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/cockroachdb/apd/v3"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
)

// A sum of numerics of any size is stored as terms with counts. A term has three bytes: a kind and a number. Each value adds 1 to the count
// of the term for its scale. Its digits are split into limbs of limbDigits digits, and each limb is added to the count of the term for that
// sign and place. So a group's state does not grow with its rows, a retraction is exact, and the sum has the largest scale among the current
// values, as in PostgreSQL.
const (
	scaleTerm = iota
	positiveTerm
	negativeTerm
	specialTerm // the number is 0 for -Infinity, 1 for NaN, 2 for Infinity

	// limbDigits is the number of decimal digits that are summed together in one int64. Six digits leave room for 9 * 10^12 rows.
	limbDigits = 6
	// unitsPlace is the number of the group of digits (limb) just before the decimal point. The limbs after the point have lower numbers,
	// and all numbers fit into 16 bits, because a numeric has at most 16,383 digits after the point and 131,072 before it.
	unitsPlace = 1 << 12
)

// numericSum compiles sum or avg of numerics that may not fit into 128 bits, such as any product.
func (g *aggregateCompiler) numericSum(call op.Call, arg row.Type, average bool) {
	sum := call
	sum.Kind = op.Fold
	sum.Elements = numericTerms(arg)
	sum.Fold = addTerms
	sum.Result = row.ArrowField(row.Column{Type: row.T(row.Numeric)})
	g.folds = append(g.folds, "; sum of numerics by limbs")
	r := aggregateResult{[]int{g.addCall(sum)}, firstColumn}
	call.Kind = op.Count
	if average {
		r = aggregateResult{append(r.calls, g.addCall(call)), quotient(row.Numeric)}
	}
	g.results = append(g.results, r)
}

// numericTerms returns the function that splits one numeric of type t into terms, and calls add with each term and the amount to add to it.
func numericTerms(t row.Type) func(arrow.Array, int, func([]byte, int64)) error {
	var text, term []byte
	return func(col arrow.Array, i int, add func([]byte, int64)) error {
		put := func(kind byte, number int, times int64) {
			term = binary.BigEndian.AppendUint16(append(term[:0], kind), uint16(number))
			add(term, times)
		}
		v := row.PeekArrow(col, i, t)
		if v.IsNaN() || v.IsInf() != 0 {
			put(specialTerm, 1+v.IsInf(), 1)
			return nil
		}
		text = v.AppendNumeric(text[:0])
		kind, digits := byte(positiveTerm), text
		if digits[0] == '-' {
			kind, digits = negativeTerm, digits[1:]
		}
		whole, fraction, _ := bytes.Cut(digits, []byte("."))
		put(scaleTerm, len(fraction), 1)
		// power is the decimal exponent of the current digit, offset so that it is never negative. A limb ends at each multiple of limbDigits.
		power, limb := unitsPlace*limbDigits+len(whole), int64(0)
		for _, part := range [][]byte{whole, fraction, []byte("00000")} { // The zeros pad the last group of digits to its full length.
			for _, digit := range part {
				power--
				limb = limb*10 + int64(digit-'0')
				if power%limbDigits == 0 && limb != 0 {
					put(kind, power/limbDigits, limb)
					limb = 0
				}
			}
		}
		return nil
	}
}

// addTerms computes a group's sum from the terms that numericTerms has produced, and appends it to b. The terms come in the order of their
// bytes, so the largest scale is known before the first digits are added.
func addTerms(b array.Builder, each func(func([]byte, int64) bool)) (err error) {
	var sum, limb, unit apd.BigInt
	var special [3]bool
	scale := -1
	each(func(term []byte, count int64) bool {
		switch number := int(binary.BigEndian.Uint16(term[1:])); term[0] {
		case scaleTerm:
			scale = number
		case specialTerm:
			special[number] = true
		case negativeTerm:
			count = -count
			fallthrough
		default:
			// sum is in units of 10^-scale, and power is the limb's exponent in those units. If it is negative, the division removes only padding zeros.
			power := (number-unitsPlace)*limbDigits + scale
			for ; power < 0; power++ {
				count /= 10
			}
			sum.Add(&sum, limb.Mul(apd.NewBigInt(count), unit.Exp(apd.NewBigInt(10), apd.NewBigInt(int64(power)), nil)))
		}
		return true
	})
	v := row.Null
	// special[0], [1] and [2] stand for -Infinity, NaN and Infinity. A scale of -1 means that the group has no finite value.
	switch {
	case special[1] || special[0] && special[2]:
		v = row.NumericNaN
	case special[0]:
		v = row.NumericNegInf
	case special[2]:
		v = row.NumericInf
	case scale >= 0:
		v, err = row.NumericFromDecimal(apd.NewWithBigInt(&sum, int32(-scale)))
	}
	row.Append(b, row.T(row.Numeric), v)
	return err
}
