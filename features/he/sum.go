package he

import (
	"math/big"
	"math/bits"
	"sync"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// MaxAddends bounds how many values a sum is made of: no slot reaches the modulus t, and noise stays under its bound whatever
// the values are.
const MaxAddends = 1 << 24

// The words of a sum. Each adds up one term per value, so a value can also be subtracted, and the order does not matter. The bits of the key
// ids are counted to detect values encrypted with different keys.
const (
	countWord   = 0                            // of values
	keyWords    = 1                            // how many of them have the bit set, for each bit of a key's id
	latticeWord = keyWords + 8*len(keyID{})    // the coefficients of both polynomials, modulo q
	sumWords    = latticeWord + 2<<sumsLogSize // of a sum
)

// sum adds ciphertexts.
type sum struct{ words []int64 }

var _ expr.Additive = &sum{}

// scratch holds the coefficients of one ciphertext for sums.
var scratch = sync.Pool{New: func() any { return new([2 << sumsLogSize]uint64) }}

// Words implements expr.Additive.
func (s *sum) Words() int { return sumWords }

// AddTo implements expr.Additive.
func (s *sum) AddTo(words []int64, args []row.Value, times int64) error {
	c, err := parse(args[0].Str())
	if err != nil {
		return err
	}
	if c.kind != valueKind && c.kind != sumKind {
		return errs.SQL(codes.WrongObjectType, "cannot add %s", c.kind).
			WithHint("Encrypt what is to be added with `miracledb he encrypt --for sum`.")
	}
	read := scratch.Get().(*[2 << sumsLogSize]uint64)
	defer scratch.Put(read)
	if err := c.read(read[:1<<sumsLogSize], read[1<<sumsLogSize:]); err != nil {
		return err
	}
	n := int64(c.count) * times
	words[countWord] += n
	for i := range 8 * len(c.key) {
		words[keyWords+i] += n * int64(c.key[i/8]>>(i%8)&1)
	}
	addTimes(words[latticeWord:], read[:], times)
	return nil
}

// addTimes adds v to words so many times, modulo q.
func addTimes(words []int64, v []uint64, times int64) {
	q := sums.q[0]
	factor := uint64(times) % q
	if times < 0 {
		factor = q - uint64(-times)%q
	}
	words = words[:len(v)]
	for i, x := range v {
		switch times {
		case 1:
		case -1:
			x = q - x
		default:
			hi, lo := bits.Mul64(x, factor)
			x = bits.Rem64(hi, lo, q)
		}
		if x += uint64(words[i]); x >= q {
			x -= q
		}
		words[i] = int64(x)
	}
}

// ResultOf implements expr.Additive: NULL for no value.
func (s *sum) ResultOf(words []int64) (row.Value, error) {
	n := words[countWord]
	if n == 0 {
		return row.Null, nil
	}
	if n > MaxAddends {
		return row.Null, errs.SQL(codes.ProgramLimitExceeded, "an encrypted sum has at most %d values, not %d", MaxAddends, n).
			WithHint("Sum in groups, decrypt the groups' sums and add them.")
	}
	var key keyID
	for i := range 8 * len(key) {
		switch words[keyWords+i] {
		case 0:
		case n:
			key[i/8] |= 1 << (i % 8)
		default:
			return row.Null, errKeys
		}
	}
	c := make(polynomial, 2<<sumsLogSize)
	for i := range c {
		c[i] = uint64(words[latticeWord+i])
	}
	return row.NewBytes(encode(sumKind, key, uint32(n), seed{}, c[:1<<sumsLogSize], c[1<<sumsLogSize:])), nil
}

// errKeys: values of several keys were to be combined.
var errKeys = errs.SQL(codes.InvalidParameterValue, "values that are encrypted with different keys cannot be combined").
	WithHint("he_key(value) returns the key of a value.")

// Add implements expr.Accumulator.
func (s *sum) Add(ctx *expr.Ctx, args []row.Value) error {
	if s.words == nil {
		s.words = make([]int64, sumWords)
	}
	if err := check(ctx); err != nil {
		return err
	}
	return s.AddTo(s.words, args, 1)
}

// Result implements expr.Accumulator.
func (s *sum) Result(*expr.Ctx) (row.Value, error) {
	if s.words == nil {
		return row.Null, nil
	}
	return s.ResultOf(s.words)
}

// check reports whether the statement is to end. Each ciphertext takes long enough to ask.
func check(ctx *expr.Ctx) error {
	if ctx == nil || ctx.Check == nil {
		return nil
	}
	return ctx.Check()
}

func add(ctx *expr.Ctx, args []row.Value) (row.Value, error) {
	var s sum
	for i := range args {
		if err := s.Add(ctx, args[i:]); err != nil {
			return row.Null, err
		}
	}
	return s.Result(ctx)
}

// digits is how many slots an integer takes in a sum; the next one counts, and those after it are 0.
const digits = 64

// sumSlots returns the slots of an integer.
func sumSlots(v int64) []uint64 {
	slots := make([]uint64, digits+1)
	for i := range digits {
		slots[i] = ordinal(v) >> i & 1
	}
	slots[digits] = 1
	return slots
}

// ordinal maps the order of signed integers on that of unsigned ones: v + 2^63.
func ordinal(v int64) uint64 { return uint64(v) ^ 1<<63 }

// sumOf puts a sum of count values together; ok is false when slots are not what a client can have encrypted.
func sumOf(slots []uint64, count uint32) (sum *big.Int, ok bool) {
	ok = slots[digits] == uint64(count)
	for _, s := range slots[digits+1:] {
		ok = ok && s == 0
	}
	sum = new(big.Int)
	for i := digits - 1; i >= 0; i-- {
		ok = ok && slots[i] <= uint64(count)
		sum.Lsh(sum, 1).Add(sum, new(big.Int).SetUint64(slots[i]))
	}
	offset := new(big.Int).Lsh(big.NewInt(int64(count)), 63)
	return sum.Sub(sum, offset), ok
}
