package expr

import (
	"encoding/binary"
	"iter"
	"maps"
	"math"
	"math/bits"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// Mergeable is an Accumulator whose state is a histogram: a count for each bin. Adding a value raises the counts of its bins,
// retracting it lowers them, and two states merge by adding their counts. The result is the stored form (docs/internals/format/histogram.md).
type Mergeable interface {
	Accumulator
	// Bins calls add for each bin that a value counts in. A stored form that is being merged counts in all of its bins.
	Bins(v row.Value, add func(bin uint64, count int64)) error
}

const (
	histogramVersion = 1
	// sketchBits is how many bits of a value's fraction an approximate percentile keeps: the value is within 0.4 %.
	sketchBits = 7
	// A HyperLogLog has 2^registerBits registers, for a standard error of 1.6 %. Its bins are register<<rankBits | rank.
	registerBits = 12
	rankBits     = 6
	// firstValueBin separates the two kinds of bins. The bins below it would be negative NaNs, which no value has.
	firstValueBin = 1 << (registerBits + rankBits)
	// maxHistogramCount keeps the sums of counts from overflowing.
	maxHistogramCount = 1 << 53
)

// IsRegisterBin reports whether a bin belongs to a HyperLogLog. Its stored form has no counts, so nothing can be retracted from it.
func IsRegisterBin(bin uint64) bool { return bin < firstValueBin }

// histogram is the Mergeable of all aggregates of this file.
type histogram struct {
	bins   func(v row.Value, add func(bin uint64, count int64)) error
	counts map[uint64]int64
}

func (h *histogram) Bins(v row.Value, add func(uint64, int64)) error { return h.bins(v, add) }

func (h *histogram) Add(_ *Ctx, args []row.Value) error {
	if h.counts == nil {
		h.counts = map[uint64]int64{}
	}
	return h.bins(args[0], func(bin uint64, count int64) { h.counts[bin] += count })
}

func (h *histogram) Bytes() int64 {
	const binBytes = 32 // A map has spare room beside each bin and its count.
	return binBytes * int64(len(h.counts))
}

func (h *histogram) Result(*Ctx) (row.Value, error) {
	return StoreHistogram(func(yield func(uint64, int64) bool) {
		for _, bin := range slices.Sorted(maps.Keys(h.counts)) {
			if !yield(bin, h.counts[bin]) {
				return
			}
		}
	}), nil
}

// binned makes the aggregate that counts each value in one bin.
func binned(bin func(row.Type, row.Value) uint64) aggregate {
	return func(args []row.Type, _ row.Type) Accumulator {
		return &histogram{bins: func(v row.Value, add func(uint64, int64)) error {
			add(bin(args[0], v), 1)
			return nil
		}}
	}
}

func newRollup([]row.Type, row.Type) Accumulator { return &histogram{bins: storedBins} }

// exactBin maps floats to bins of the same order, NaN last.
func exactBin(_ row.Type, v row.Value) uint64 {
	switch f := v.Float(); {
	case math.IsNaN(f):
		return math.MaxUint64
	case f < 0:
		return ^math.Float64bits(f)
	default:
		return math.Float64bits(f) | 1<<63
	}
}

func valueOfBin(bin uint64) float64 {
	if bin>>63 == 0 {
		return math.Float64frombits(^bin)
	}
	return math.Float64frombits(bin &^ (1 << 63))
}

// roundedBin is the bin of a float that is rounded to sketchBits.
func roundedBin(t row.Type, v row.Value) uint64 {
	fraction, exponent := math.Frexp(v.Float())
	if f := math.Ldexp(math.Round(fraction*(2<<sketchBits)), exponent-sketchBits-1); !math.IsInf(f, 0) {
		v = row.NewFloat(f)
	}
	return exactBin(t, v)
}

// registerBin is the register and rank of a value in a HyperLogLog.
func registerBin(t row.Type, v row.Value) uint64 {
	var key [32]byte
	hash := xxh3.Hash(row.AppendKey(key[:0], t, v, false))
	rank := min(bits.LeadingZeros64(hash<<registerBits), 64-registerBits) + 1
	return hash>>(64-registerBits)<<rankBits | uint64(rank)
}

// StoreHistogram returns the stored form of bins in rising order; NULL when there is none. Of a HyperLogLog's register it keeps
// the highest rank alone.
func StoreHistogram(bins iter.Seq2[uint64, int64]) row.Value {
	b := []byte{histogramVersion}
	var last, beforeLast uint64
	lastAt := 0
	for bin, count := range bins {
		if IsRegisterBin(bin) {
			count = 1
			if lastAt > 0 && bin>>rankBits == last>>rankBits {
				b, last = b[:lastAt], beforeLast
			}
		}
		lastAt, beforeLast = len(b), last
		b = binary.AppendUvarint(binary.AppendUvarint(b, bin-last), uint64(count))
		last = bin
	}
	if lastAt == 0 {
		return row.Null
	}
	return row.NewBytes(b)
}

// storedBins reads a stored form, which may be any bytes that a user gave.
func storedBins(v row.Value, add func(bin uint64, count int64)) error {
	b := []byte(v.Str())
	if len(b) < 2 || b[0] != histogramVersion {
		return notHistogram("percentile_agg or hyperloglog")
	}
	var bin, total uint64
	for b = b[1:]; len(b) > 0; {
		step, n := binary.Uvarint(b)
		count, m := binary.Uvarint(b[max(n, 0):])
		if n <= 0 || m <= 0 || bin+step <= bin || count == 0 || count > maxHistogramCount-total {
			return notHistogram("percentile_agg or hyperloglog")
		}
		bin, total, b = bin+step, total+count, b[n+m:]
		add(bin, int64(count))
	}
	return nil
}

func notHistogram(of string) error {
	return errs.SQL(codes.InvalidParameterValue, "the value is not a result of %s", of)
}

// storedPercentile is percentile_cont over the values of a stored form.
func storedPercentile(fraction, stored row.Value) (row.Value, error) {
	if err := CheckFraction(fraction.Float()); err != nil {
		return row.Null, err
	}
	total, values := int64(0), true
	err := storedBins(stored, func(bin uint64, count int64) { total, values = total+count, values && !IsRegisterBin(bin) })
	if err != nil || !values {
		return row.Null, notHistogram("percentile_agg")
	}
	below, part := math.Modf(fraction.Float() * float64(total-1))
	var lo, hi, seen float64
	err = storedBins(stored, func(bin uint64, count int64) {
		if seen <= below {
			lo = valueOfBin(bin)
		}
		if seen <= below+1 {
			hi = valueOfBin(bin)
		}
		seen += float64(count)
	})
	if part == 0 {
		return row.NewFloat(lo), err
	}
	return row.NewFloat(lo + (hi-lo)*part), err
}

// CheckFraction refuses a percentile outside [0, 1].
func CheckFraction(f float64) error {
	if f >= 0 && f <= 1 {
		return nil
	}
	return errs.SQL(codes.NumericValueOutOfRange, "percentile value %g is not between 0 and 1", f)
}

// distinctCount estimates a HyperLogLog's number of values, by the improved estimator of Ertl (arXiv:1702.01284), which needs no
// table of biases. The term for saturated registers is left out: it matters near 2^64 values.
func distinctCount(stored row.Value) (row.Value, error) {
	if stored.IsNull() {
		return row.NewInt(0), nil
	}
	const m = 1 << registerBits
	empty, sum, registers := float64(m), 0.0, true
	err := storedBins(stored, func(bin uint64, _ int64) {
		empty, registers = empty-1, registers && IsRegisterBin(bin)
		sum += math.Ldexp(1, -int(bin%(1<<rankBits)))
	})
	if err != nil || !registers || empty < 0 {
		return row.Null, notHistogram("hyperloglog")
	}
	// This is the paper's σ(x) = x + Σ x^(2^k) · 2^(k-1), for the share of empty registers.
	sigma := empty / m
	for x, weight := sigma*sigma, 1.0; x > 0; x, weight = x*x, 2*weight {
		sigma += x * weight
	}
	return row.NewInt(int64(min(math.Round(m*m/(2*math.Ln2)/(sum+m*sigma)), 1<<62))), nil
}

// estimate is a histogram whose result is read at once. A second argument of the aggregate is the percentile.
type estimate struct {
	Sized
	fraction row.Value
	distinct bool
}

func (e *estimate) Add(ctx *Ctx, args []row.Value) error {
	e.fraction = args[len(args)-1]
	return e.Sized.Add(ctx, args)
}

func (e *estimate) Result(ctx *Ctx) (row.Value, error) {
	stored, err := e.Sized.Result(ctx)
	switch {
	case err == nil && e.distinct:
		return distinctCount(stored)
	case err != nil || stored.IsNull():
		return row.Null, err
	}
	return storedPercentile(e.fraction, stored)
}

func estimated(state aggregate) aggregate {
	return func(args []row.Type, result row.Type) Accumulator {
		return &estimate{Sized: state(args, result).(Sized), distinct: len(args) == 1}
	}
}
