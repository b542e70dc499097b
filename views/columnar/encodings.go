package columnar

import (
	"math"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/parquet-go/parquet-go"
)

// distribution describes the values of a column in the first rows of a file, and decides the column's encoding.
type distribution uint8

const (
	// repeating means that many values recur. Such a column gets dictionary encoding.
	repeating distribution = iota
	// diverse means that nearly all values differ, so a dictionary would cost time and save no space.
	diverse
	// clustered means that the values are integers close to their predecessors, as offsets, times and serial numbers are. Such a column gets
	// delta encoding.
	clustered
)

// minClusteredValues is the number of values below which delta encoding saves too little to matter.
const minClusteredValues = 256

// dictionaryEntryBits is the approximate number of bits that an integer takes in a compressed Parquet dictionary.
const dictionaryEntryBits = 20

// distributionOf classifies the values of one column in records, which are the first rows of a new file, to choose the column's encoding.
func distributionOf(records []arrow.Record, column int) distribution {
	var seen sketch
	// packed is the size in bytes of the sample under delta encoding, and width is the size of one value in bits. Both stay 0 for a type that
	// has no delta encoding, so such a column never counts as clustered.
	values, packed, width := 0, 0, 0
	for _, rec := range records {
		a := array.NewSlice(rec.Column(column), 0, min(rec.NumRows(), sampleRows))
		if a.NullN() < a.Len() {
			seen.add(a)
			switch a.DataType().ID() {
			case arrow.INT32, arrow.DATE32:
				packed, width = packed+packedBytes(a, parquet.DeltaBinaryPacked.EncodeInt32), 32
			case arrow.INT64, arrow.TIMESTAMP, arrow.TIME64:
				packed, width = packed+packedBytes(a, parquet.DeltaBinaryPacked.EncodeInt64), 64
			}
		}
		values += a.Len() - a.NullN()
		a.Release()
	}
	distinct, n := float64(seen.count()), float64(values)
	// dictionaryBits estimates the bits per value under dictionary encoding: the value's index, plus its share of the dictionary's entries.
	dictionaryBits := 1 + math.Log2(distinct) + dictionaryEntryBits*distinct/n
	switch {
	// Delta encoding must take fewer bits per value than a dictionary, and must save at least a quarter of the unencoded size.
	case values >= minClusteredValues && float64(8*packed)/n < min(dictionaryBits, float64(width)*3/4):
		return clustered
	// A column gives up its dictionary only if the sample has at least sampleRows/2 values. Very wide values reach the sample's byte limit
	// sooner, and so keep their dictionary. Without the dictionary, a view over such values cannot be backfilled at the lowest memory limit.
	case values >= sampleRows/2 && distinct >= n*4/5:
		return diverse
	}
	return repeating
}

// packedBytes returns the encoded size of an array's values that are not null.
func packedBytes[T int32 | int64](a arrow.Array, encode func([]byte, []T) ([]byte, error)) int {
	values := arrow.GetValues[T](a.Data(), 1)
	if all := values; a.NullN() > 0 {
		values = make([]T, 0, len(all))
		for i, v := range all {
			if a.IsValid(i) {
				values = append(values, v)
			}
		}
	}
	packed, _ := encode(nil, values) // Delta encoding accepts all integers, so it cannot fail.
	return len(packed)
}
