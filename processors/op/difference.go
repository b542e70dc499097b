package op

import (
	"bytes"
	"context"
	"encoding/binary"
	"iter"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// Regroup, Running and Recompute compute a result again as a whole, and emit how it differs from the old result. If the rows are too many
// for memory, they stream through the computation, and both results meet in a Tally on disk.

// Tally sums weights by entry, on disk if they are many.
type Tally interface {
	// Add adds a weight to an entry. It does not keep the slice.
	Add(entry []byte, weight int64) error
	// Each calls a function for each entry whose sum is not zero, in sorted order. The entry is valid only during the call.
	Each(func(entry []byte, sum int64) error) error
	Close()
}

// Spilling is what a circuit offers its operators for computations that are larger than memory.
type Spilling interface {
	// LargeFrom returns the size of rows from which a computation should use a Tally, or 0 if none should.
	LargeFrom() int
	NewTally() Tally
	// EvictOperator calls Attach and Evict of the operator that is stepping.
	EvictOperator(index int) error
}

// spillThreshold returns the size in bytes from which a computation of this step should spill to disk, or 0 for never. Spilling would save
// nothing in a step without an Overflow, which must keep its whole output in memory anyway.
func (r *Reporting) spillThreshold(ctx context.Context) int {
	if r == nil || r.Spilling == nil || processors.OverflowOf(ctx).Take == nil {
		return 0
	}
	return r.Spilling.LargeFrom()
}

// difference sums old result rows with negative weights and new result rows with positive weights, on disk if they are many.
//
// Each computation that adds rows is a numbered attempt. An attempt may fail after it has added some rows, which must then be ignored, so
// each entry of the tally ends with its attempt's number. The entry begins with the row's length and bytes, which keeps the entries of one
// row adjacent in sorted order.
type difference struct {
	tally    Tally
	codec    *state.Codec
	attempts uint32
	failed   map[uint32]bool

	encoded state.Rows
	entry   []byte
}

func newDifference(s Spilling, codec *state.Codec) *difference {
	return &difference{tally: s.NewTally(), codec: codec, failed: map[uint32]bool{}}
}

// close frees the difference, which may be nil.
func (d *difference) close() {
	if d != nil {
		d.tally.Close()
	}
}

func (d *difference) add(row []byte, weight int64) error {
	d.entry = binary.BigEndian.AppendUint32(appendBytes(d.entry[:0], row), d.attempts)
	return d.tally.Add(d.entry, weight)
}

func (d *difference) addRecord(rec arrow.Record, weight int64) error {
	for from, n := 0, int(rec.NumRows()); from < n; from += chunkRows {
		d.codec.Encode(rec.Columns(), from, min(from+chunkRows, n), &d.encoded)
		for i := range d.encoded.Len() {
			if err := d.add(d.encoded.Row(i), weight); err != nil {
				return err
			}
		}
	}
	return nil
}

// endAttempt ends one computation. If failure is not nil, the rows that were added since the previous call are ignored.
func (d *difference) endAttempt(failure error) {
	if failure != nil {
		d.failed[d.attempts] = true
	}
	d.attempts++
}

// eachChanged calls fn with each row whose old and new counts differ. The row is valid only during the call.
func (d *difference) eachChanged(fn func(row []byte, old, now int64) error) error {
	var row []byte
	var old, now int64
	endRow := func() error {
		if old == now {
			return nil
		}
		return fn(row, old, now)
	}
	err := d.tally.Each(func(entry []byte, sum int64) error {
		fields := recordReader{entry}
		if next := fields.bytes(); !bytes.Equal(next, row) {
			if err := endRow(); err != nil {
				return err
			}
			row, old, now = append(row[:0], next...), 0, 0
		}
		if !d.failed[binary.BigEndian.Uint32(fields.rest)] {
			old -= min(sum, 0)
			now += max(sum, 0)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return endRow()
}

// emit passes the net change to an Overflow in pieces. note, unless it is nil, is called with each changed row and its new count.
func (d *difference) emit(to processors.Overflow, note func(row []byte, count int64)) error {
	var piece weightedRows
	var copies scratch
	err := d.eachChanged(func(row []byte, old, now int64) error {
		if note != nil {
			note(row, now)
		}
		piece.add(append(copies.take(len(row)), row...), now-old)
		if piece.bytes < min(to.Bytes, chunkBytes) {
			return nil
		}
		full := piece.batch(d.codec)
		piece = weightedRows{}
		copies.reset()
		return yieldAndRelease(full, to.Take)
	})
	if err != nil || len(piece.rows) == 0 {
		return err
	}
	return yieldAndRelease(piece.batch(d.codec), to.Take)
}

// streamedBytes bounds the batches in which rows stream through a computation.
const streamedBytes = 128 << 10

// inBatches takes entries (rows with their sort keys) and their counts. It returns the rows, each as often as it occurs, in batches of about
// size bytes. A batch is valid until the next one.
func inBatches(entries iter.Seq2[[]byte, int64], size int) iter.Seq[[][]byte] {
	return func(yield func([][]byte) bool) {
		var rows [][]byte
		var copies scratch
		taken := 0
		for entry, count := range entries {
			for range count {
				rows = append(rows, append(copies.take(len(rowOf(entry))), rowOf(entry)...))
				taken += len(entry) + rowOverheadBytes
				if taken < min(size, streamedBytes) {
					continue
				}
				if !yield(rows) {
					return
				}
				rows, taken = rows[:0], 0
				copies.reset()
			}
		}
		if len(rows) > 0 {
			yield(rows)
		}
	}
}
