package columnar

import (
	"encoding/base64"
	"math"
	"math/bits"
	"strconv"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/zeebo/xxh3"
)

// The planner needs the number of distinct values of a column. Each segment stores a HyperLogLog sketch of each column in its Parquet footer.
// This file computes those sketches, and merges them into an estimate for several segments.

// sketchBits gives a HyperLogLog sketch 256 registers and a standard error of 6.5 %, which is accurate enough to plan a join.
const sketchBits = 8

// sketch is a HyperLogLog of a column's values. Unlike counts, the sketches of several segments can be merged.
type sketch [1 << sketchBits]byte

// sketchKey names a column's sketch in the metadata of a Parquet footer.
func sketchKey(column int) string { return "miracledb.distinct.1." + strconv.Itoa(column) }

func (s *sketch) encode() string { return base64.StdEncoding.EncodeToString(s[:]) }

// sketches returns the HyperLogLog sketch of each column from the file's footer. The entry of a column without a sketch is nil.
func (r *segmentReader) sketches() []*sketch {
	all := make([]*sketch, r.schema.NumFields())
	for c := range all {
		text, _ := r.pq.Lookup(sketchKey(c))
		if b, err := base64.StdEncoding.DecodeString(text); err == nil && len(b) == len(sketch{}) {
			all[c] = (*sketch)(b)
		}
	}
	return all
}

// add adds an array's values to the sketch, unless they are booleans or lists. Nulls are not skipped: each counts as whatever value its slot
// in the Arrow buffer holds.
func (s *sketch) add(a arrow.Array) {
	switch a := a.(type) {
	case *array.String:
		s.addStrings(a.ValueOffsets(), a.Data().Buffers()[2].Bytes())
	case *array.Binary:
		s.addStrings(a.ValueOffsets(), a.Data().Buffers()[2].Bytes())
	default:
		if t, ok := a.DataType().(arrow.FixedWidthDataType); ok && t.BitWidth() >= 8 {
			width := t.BitWidth() / 8
			s.addFixed(a.Data().Buffers()[1].Bytes()[a.Data().Offset()*width:][:a.Len()*width], width)
		}
	}
}

func (s *sketch) addStrings(offsets []int32, data []byte) {
	for i, end := range offsets[1:] {
		s.addHash(xxh3.Hash(data[offsets[i]:end]))
	}
}

func (s *sketch) addFixed(data []byte, width int) {
	switch width {
	case 4:
		addRuns[uint32](s, data, width)
	case 8:
		addRuns[uint64](s, data, width)
	default:
		for ; len(data) > 0; data = data[width:] {
			s.addHash(xxh3.Hash(data[:width]))
		}
	}
}

// addRuns adds numbers of a fixed width to a sketch. It skips a number that equals its predecessor, which saves computing the hash.
func addRuns[T uint32 | uint64](s *sketch, data []byte, width int) {
	values := arrow.GetData[T](data)
	for i, v := range values {
		if i == 0 || v != values[i-1] {
			s.addHash(xxh3.Hash(data[i*width:][:width]))
		}
	}
}

func (s *sketch) addHash(hash uint64) {
	// The top bits of the hash select a register, which keeps the greatest position of the first 1 among the remaining bits.
	if register, rank := &s[hash>>(64-sketchBits)], byte(bits.LeadingZeros64(hash<<sketchBits|1)+1); rank > *register {
		*register = rank
	}
}

// count returns the estimated number of distinct values. It uses the HyperLogLog formula of Flajolet and others, with linear counting if
// there are few values.
func (s *sketch) count() int64 {
	const m = 1 << sketchBits
	sum, empty := 0.0, 0.0
	for _, rank := range s {
		sum += math.Ldexp(1, -int(rank))
		if rank == 0 {
			empty++
		}
	}
	n := 0.7213 / (1 + 1.079/m) * m * m / sum
	if n <= 2.5*m && empty > 0 {
		n = m * math.Log(m/empty)
	}
	return int64(math.Round(n))
}

// Distinct estimates how many distinct values a column has in the given segments, including their deleted rows. A segment whose footer has no
// statistics of distinct values for the column adds nothing, so a result of 0 means unknown.
func (r *Relation) Distinct(segments []Segment, column int) int64 {
	var union sketch
	for _, g := range segments {
		if sketches := r.statistics(g).sketches; column < len(sketches) && sketches[column] != nil {
			for i, rank := range sketches[column] {
				union[i] = max(union[i], rank)
			}
		}
	}
	return union.count()
}
