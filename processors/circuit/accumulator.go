package circuit

import (
	"bytes"
	"encoding/binary"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/processors/state"
)

// Tally sums weights by entry, on disk if they are many.
type Tally = op.Tally

const (
	// accumulatedRows is how many rows an accumulator encodes or decodes at a time.
	accumulatedRows = 4096
	// chunkRowBytes is about what a row of a chunk takes beside its values.
	chunkRowBytes = 16
	// regroupFactor is how many times larger than usual a batch of input may be, if the operator would otherwise compute a group again for
	// each batch.
	regroupFactor = 8
)

// accumulator adds up the weights of equal rows across batches, so that only their net change is left. It can spill to a Tally on disk, and
// returns its rows in chunks. If an operator needs sorted input, each row also has a sort key.
type accumulator struct {
	schema *arrow.Schema
	codec  *state.Codec
	// The net change is the sum of the rows in memory and of spilled, which may be nil. The id of a row in rows is its index in weights.
	rows    state.Table
	weights []int64
	spilled Tally
	encoded state.Rows
	// encodeSortKeys computes the sort keys of rows, and is nil unless the rows must come out in order. An entry then consists of the key, the row, and
	// the key's length in 4 bytes.
	encodeSortKeys func(rec arrow.Record, from, to int, into *state.Rows)
	// sorting is the zero value unless encodeSortKeys is set.
	sorting op.Sorting
	// maxUnits bounds the number of units in the next chunk, and 0 means no bound. lastUnits is the number of units in the latest chunk.
	// A unit is one row or, if sorting.Together is set, all rows with one sort key. Only a very large unit is divided between chunks.
	maxUnits, lastUnits int
	// unitFactor is how many times larger than usual a chunk may become before it divides a unit.
	unitFactor limit.Bytes
	// splitsSortKey says that the latest chunk has ended among rows with the same sort key.
	splitsSortKey bool
}

func newAccumulator(schema *arrow.Schema) (*accumulator, error) {
	codec, err := state.NewCodec(schema, 0)
	return &accumulator{schema: schema, codec: codec, unitFactor: regroupFactor}, err
}

func (a *accumulator) add(b processors.Batch) {
	for from := 0; from < b.Len(); from += accumulatedRows {
		ids := make([]uint32, min(accumulatedRows, b.Len()-from))
		a.codec.Encode(b.Rows.Columns(), from, from+len(ids), &a.encoded)
		if a.encodeSortKeys != nil {
			a.addSortKeys(b.Rows, from)
		}
		a.rows.Upsert(&a.encoded, ids)
		a.weights = append(a.weights, make([]int64, max(0, a.rows.IDs()-len(a.weights)))...)
		for i, id := range ids {
			a.weights[id] += b.Weight(from + i)
		}
		for _, id := range ids {
			if a.weights[id] == 0 && a.rows.Has(id) {
				a.rows.Delete(id)
			}
		}
	}
}

// addSortKeys adds its sort key to each row in a.encoded. Those are the rows of rec from the index from on.
func (a *accumulator) addSortKeys(rec arrow.Record, from int) {
	var places, entries state.Rows
	var entry []byte
	a.encodeSortKeys(rec, from, from+a.encoded.Len(), &places)
	entries.Reset(0)
	for i := range places.Len() {
		entry = append(append(entry[:0], places.Row(i)...), a.encoded.Row(i)...)
		entry = binary.BigEndian.AppendUint32(entry, uint32(len(places.Row(i))))
		entries.Append(entry)
	}
	entries.Hash()
	a.encoded = entries
}

func (a *accumulator) split(entry []byte) (sortKey, row []byte) {
	if a.encodeSortKeys == nil {
		return nil, entry
	}
	end := len(entry) - 4
	length := binary.BigEndian.Uint32(entry[end:])
	return entry[:length], entry[length:end]
}

func (a *accumulator) memory() limit.Bytes {
	return limit.Bytes(a.rows.Memory()) + limit.Bytes(8*cap(a.weights))
}

func (a *accumulator) eachInMemory(fn func(entry []byte, weight int64) error) error {
	ids := a.rows.Used()
	if a.encodeSortKeys != nil {
		a.rows.SortIDs(ids)
	}
	for _, id := range ids {
		if err := fn(a.rows.Key(id), a.weights[id]); err != nil {
			return err
		}
	}
	return nil
}

// digest returns a hash of the rows in memory and of their weights, which does not depend on their order. It is 0 without rows.
func (a *accumulator) digest() (sum uint64) {
	for _, id := range a.rows.Used() {
		sum += xxh3.HashSeed(a.rows.Key(id), uint64(a.weights[id]))
	}
	return sum
}

// spill moves the rows in memory to a Tally, which open returns.
func (a *accumulator) spill(open func() Tally) error {
	if a.spilled == nil {
		a.spilled = open()
	}
	err := a.eachInMemory(a.spilled.Add)
	a.rows, a.weights = state.Table{}, nil
	return err
}

// anySign makes accumulator.each yield both insertions and retractions.
const anySign = 0

// each passes the net change to yield in chunks, which are valid only during the call. It selects the rows whose weight has the given sign,
// or all rows for anySign. A chunk has about size bytes, or accumulatedRows rows if size is 0. Without sort keys, the rows of an
// accumulator that has never spilled or lost a row are in the order of their arrival.
func (a *accumulator) each(sign int64, size limit.Bytes, yield func(processors.Batch) error) error {
	var c chunk
	flush := func(splitsSortKey bool) error {
		b := c.decode(a)
		defer b.Release()
		a.lastUnits, a.splitsSortKey = c.units, splitsSortKey
		c = chunk{ends: c.ends[:0]}
		return yield(b)
	}
	take := func(entry []byte, weight int64) error {
		if weight*sign < 0 {
			return nil
		}
		sortKey, row := a.split(entry)
		hasSameKey := len(c.ends) > 0 && bytes.Equal(sortKey, c.lastSortKey)
		joinsUnit := a.sorting.Together && hasSameKey
		if len(c.ends) > 0 && c.isFull(a, joinsUnit, size) {
			if err := flush(hasSameKey); err != nil {
				return err
			}
		}
		if !joinsUnit || c.units == 0 {
			c.lastSortKey = append(c.lastSortKey[:0], sortKey...)
			c.units++
		}
		c.values = append(c.values, row...)
		c.ends, c.weights = append(c.ends, len(c.values)), append(c.weights, weight)
		return nil
	}
	var err error
	if a.spilled == nil {
		err = a.eachInMemory(take)
	} else if err = a.spill(nil); err == nil { // The Tally is already open, and takes the rest of the rows.
		err = a.spilled.Each(take)
	}
	if err != nil || len(c.ends) == 0 {
		return err
	}
	return flush(false)
}

// chunk is rows of an accumulator before they are decoded.
type chunk struct {
	values  []byte
	ends    []int
	weights []int64
	units   int
	// lastSortKey is the sort key of the last row.
	lastSortKey []byte
}

// isFull reports whether the next row should begin another chunk. joinsUnit says that the row should stay with the previous row, which has
// the same sort key.
func (c *chunk) isFull(a *accumulator, joinsUnit bool, size limit.Bytes) bool {
	footprint := limit.Bytes(len(c.values) + chunkRowBytes*len(c.ends))
	switch {
	case joinsUnit:
		return size > 0 && footprint >= a.unitFactor*size
	case size == 0:
		return len(c.ends) >= accumulatedRows
	}
	return footprint >= size || c.units == a.maxUnits
}

func (c *chunk) decode(a *accumulator) processors.Batch {
	rows := make([][]byte, len(c.ends))
	start := 0
	for i, end := range c.ends {
		rows[i], start = c.values[start:end], end
	}
	return processors.Batch{Rows: array.NewRecord(a.schema, a.codec.DecodeRows(rows), int64(len(rows))), Weights: c.weights}
}

// close frees the accumulator, which may be nil.
func (a *accumulator) close() {
	if a != nil && a.spilled != nil {
		a.spilled.Close()
	}
}
