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
	// repeating values get a dictionary.
	repeating distribution = iota
	// diverse values nearly all differ, so a dictionary costs time and saves no space.
	diverse
	// clustered integers lie close to their predecessors, as offsets, times and serial numbers do. They are stored as differences.
	clustered
)

// minClusteredValues is the number of values below which differences save too little to matter.
const minClusteredValues = 256

// dictionaryEntryBits is about the size of an integer in a compressed dictionary.
const dictionaryEntryBits = 20

// distributionOf examines a column of some records.
func distributionOf(records []arrow.Record, column int) distribution {
	var seen sketch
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
	// These are the bits per value with a dictionary: the value's number in it, and its share of the entries.
	dictionaryBits := 1 + math.Log2(distinct) + dictionaryEntryBits*distinct/n
	switch {
	case values >= minClusteredValues && float64(8*packed)/n < min(dictionaryBits, float64(width)*3/4):
		return clustered
	// Very wide values end the sample before sampleRows/2 rows, and so keep their dictionary. Without it, a view over them cannot be
	// backfilled at the lowest memory limit.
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
	packed, _ := encode(nil, values) // the encoding takes all integers
	return len(packed)
}
