package he

import (
	"crypto/sha256"
	"sync"

	"github.com/jeroenrinzema/psql-wire/codes"
	"github.com/tuneinsight/lattigo/v5/core/rlwe"
	"github.com/tuneinsight/lattigo/v5/ring"
	"github.com/tuneinsight/lattigo/v5/schemes/bgv"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// MaxPacked is how many integers a ciphertext for comparisons holds. Behind them is a slot for their number; what is left of the
// slots is 0, in results too: a wrong key shows there.
const MaxPacked = 60

// An integer takes these slots, for the halves high and low of its ordinal:
//
//	0..31   high>>0 ... high>>31
//	32..63  low>>0 ... low>>31
//	64      high again: whether the halves are equal must be known beside whether they differ by 1
const (
	halfBits     = 32
	highSlot     = 2 * halfBits
	packedStride = highSlot + 1
	countSlot    = MaxPacked * packedStride
)

// columnSlots packs integers. A single one is repeated in every position, so that it can be compared with any number of others.
func columnSlots(values []int64) []uint64 {
	slots := make([]uint64, countSlot+1)
	slots[countSlot] = uint64(len(values))
	for i := range MaxPacked {
		if len(values) > 1 && i >= len(values) {
			break
		}
		v := ordinal(values[i%len(values)])
		at := slots[i*packedStride:]
		for k := range halfBits {
			at[k], at[halfBits+k] = v>>halfBits>>k, v&(1<<halfBits-1)>>k
		}
		at[highSlot] = v >> halfBits
	}
	return slots
}

// columnOf is the inverse of columnSlots; ok is false when slots are not what a client can have encrypted.
func columnOf(slots []uint64, count uint32) (values []int64, ok bool) {
	values = make([]int64, count)
	for i := range values {
		at := slots[i*packedStride:]
		values[i] = int64((at[0]<<halfBits | at[halfBits]) ^ 1<<63)
	}
	want := append(columnSlots(values), make([]uint64, len(slots)-countSlot-1)...)
	for i := range slots {
		if slots[i] != want[i] {
			return nil, false
		}
	}
	return values, true
}

// resultOf reads the result of a comparison: a slot is 0 where its condition holds.
func resultOf(k kind, slots []uint64, count uint32) (values []bool, ok bool) {
	for i, s := range slots {
		if i == countSlot && s != uint64(count) || i != countSlot && s != 0 && !used(k, i, count) {
			return nil, false
		}
	}
	values = make([]bool, count)
	for i := range values {
		at := slots[i*packedStride:][:packedStride]
		if k == equalKind {
			values[i] = at[0] == 0 && at[halfBits] == 0
			continue
		}
		high, low := false, false
		for j := range halfBits {
			high, low = high || at[j] == 0, low || at[halfBits+j] == 0
		}
		if high && at[highSlot] == 0 { // A half cannot be both less and equal. The zeros of a result of he_eq would say so.
			return nil, false
		}
		values[i] = high || at[highSlot] == 0 && low
	}
	return values, true
}

// used reports whether a slot is significant in the result of a comparison of count pairs.
func used(k kind, slot int, count uint32) bool {
	if slot >= int(count)*packedStride {
		return false
	}
	return k == lessKind || slot%packedStride == 0 || slot%packedStride == halfBits
}

// encoders are lattigo's encoders of packed values, which have buffers: one is used by one goroutine at a time.
var encoders = sync.Pool{New: func() any { return bgv.NewEncoder(comparisons.params()) }}

// compare returns a function that compares two ciphertexts pair by pair.
func compare(result kind, name string) func(*expr.Ctx, []row.Value) (row.Value, error) {
	return func(ctx *expr.Ctx, args []row.Value) (row.Value, error) {
		if err := check(ctx); err != nil {
			return row.Null, err
		}
		a, err := operand(name, args[0].Str())
		if err != nil {
			return row.Null, err
		}
		b, err := operand(name, args[1].Str())
		if err != nil {
			return row.Null, err
		}
		if a.key != b.key {
			return row.Null, errKeys
		}
		if a.count != b.count && a.count != 1 && b.count != 1 {
			return row.Null, errs.SQL(codes.InvalidParameterValue, "%s cannot compare %d values with %d", name, a.count, b.count).
				WithHint("Both arguments have as many values, or one has a single value, which is compared with all.")
		}
		out, err := masked(result, a, b, max(a.count, b.count))
		return row.NewBytes(out), err
	}
}

func operand(name, b string) (ciphertext, error) {
	c, err := parse(b)
	if err == nil && c.kind != columnKind {
		err = errs.SQL(codes.WrongObjectType, "%s cannot compare %s", name, c.kind).
			WithHint("Encrypt what is to be compared with `miracledb he encrypt --for compare`.")
	}
	return c, err
}

// masked computes mask * (b - a - 1), or mask * (b - a) where slots test equality.
//
// The mask is derived from the arguments, so that the function is immutable and live views may call it. Whoever could compute the mask
// has the arguments and the key already, and with them the values.
func masked(result kind, a, b ciphertext, count uint32) ([]byte, error) {
	s, params := comparisons, comparisons.params()
	first, err := latticeOf(a)
	if err != nil {
		return nil, err
	}
	second, err := latticeOf(b)
	if err != nil {
		return nil, err
	}
	mask, offset := make([]uint64, 1<<s.logN), make([]uint64, 1<<s.logN)
	newStream(maskSeed(result, a, b)).uniform(s.t-1, mask)
	for i := range mask {
		mask[i]++
		if !used(result, i, count) {
			mask[i] = 0
		} else if result == lessKind && i%packedStride != highSlot {
			offset[i] = mask[i]
		}
	}
	offset[countSlot] = s.t - uint64(count) // what is taken away leaves the count
	encoder := encoders.Get().(*bgv.Encoder)
	defer encoders.Put(encoder)
	ringQ := params.RingQ()
	factor, taken := ringQ.NewPoly(), ringQ.NewPoly()
	// The factor is not divided by t, as plaintexts that are added are.
	form := rlwe.MetaData{PlaintextMetaData: rlwe.PlaintextMetaData{Scale: params.DefaultScale()}, CiphertextMetaData: rlwe.CiphertextMetaData{IsNTT: true}}
	if err := encoder.Embed(offset, true, &form, taken); err != nil {
		return nil, err
	}
	form.IsMontgomery = true
	if err := encoder.Embed(mask, false, &form, factor); err != nil {
		return nil, err
	}
	for i := range first.Value {
		ringQ.Sub(second.Value[i], first.Value[i], first.Value[i])
		ringQ.MulCoeffsMontgomery(first.Value[i], factor, first.Value[i])
	}
	ringQ.Sub(first.Value[0], taken, first.Value[0])
	return encode(result, a.key, count, seed{}, s.flat(first.Value[0]), s.flat(first.Value[1])), nil
}

func maskSeed(result kind, a, b ciphertext) (out seed) {
	h := sha256.New()
	h.Write([]byte{byte(result)})
	h.Write([]byte(a.bytes))
	h.Write([]byte(b.bytes))
	h.Sum(out[:0])
	return out
}

func latticeOf(c ciphertext) (*rlwe.Ciphertext, error) {
	c0, c1, err := c.polynomials()
	if err != nil {
		return nil, err
	}
	return c.kind.scheme().lattice(c0, c1), nil
}

// flat returns lattigo's polynomial as ours.
func (s *scheme) flat(p ring.Poly) polynomial {
	out := make(polynomial, 0, s.coefficients())
	for _, c := range p.Coeffs {
		out = append(out, c...)
	}
	return out
}
