package op

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"io"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// Query computes a whole relation at a Position, calling yield with parts of it; yield borrows them.
type Query func(ctx context.Context, at delta.Position, yield func(arrow.Record) error) error

// Recompute runs a whole query again in each tick in which an input has changed, and emits the difference from the last result, which it
// stores. It does not read the inputs' deltas. A query that fails has no rows, and one fault.
//
// The last result is either in memory or on disk as a whole.
type Recompute struct {
	faults
	query Query
	// always makes the query run in every tick, because its result may change although no input does.
	always  bool
	schema  *arrow.Schema
	codec   *state.Codec
	rows    state.Table
	counts  []int64 // two for each row: its counts in the last result and in the new result
	started bool    // the query has run
	failing bool    // its last run has failed
	encoded state.Rows
	ids     []uint32
	cold    state.Cold // the last result, if it is on disk
	// spilled has the new result during a step in which the last result is on disk. It is nil otherwise.
	spilled *difference
}

// NewRecompute makes a Recompute of a query with the given columns.
func NewRecompute(schema *arrow.Schema, query Query, always bool) (*Recompute, error) {
	codec, err := state.NewCodec(schema, 0)
	return &Recompute{query: query, always: always, schema: schema, codec: codec}, err
}

// Schema is the output's columns.
func (q *Recompute) Schema() *arrow.Schema { return q.schema }

// Step implements processors.Operator.
func (q *Recompute) Step(ctx context.Context, to delta.Position, in []processors.Batch) (processors.Batch, error) {
	changed := q.always || !q.started
	for _, b := range in {
		changed = changed || b.Len() > 0
	}
	if !changed {
		return processors.Batch{}, nil
	}
	q.started = true
	defer func() {
		q.spilled.close()
		q.spilled = nil
	}()
	if q.cold.Used() {
		q.spilled = newDifference(q.faults.Step.Spilling, q.codec)
	}
	memory, before := &processors.Portion{Meter: processors.MeterOf(ctx)}, q.rows.Memory()
	most := int64(slowSpillFactor * q.faults.Step.spillThreshold(ctx))
	failure := q.query(ctx, to, func(rec arrow.Record) error {
		if q.spilled != nil {
			return q.spilled.addRecord(rec, 1)
		}
		q.addInMemory(rec)
		if most > 0 && q.rows.Memory() > most {
			memory.SetWork(0)
			return q.moveToDisk()
		}
		memory.SetWork(2 * limit.Bytes(q.rows.Memory()-before)) // Each new row is in memory twice: stored, and in the output.
		return memory.Err
	})
	if err := q.noteFailure(failure); err != nil {
		return processors.Batch{}, err
	}
	if q.spilled == nil {
		return q.difference(), nil
	}
	q.spilled.endAttempt(failure)
	return q.replaceOnDisk(processors.OverflowOf(ctx))
}

func (q *Recompute) addInMemory(rec arrow.Record) {
	for from := 0; from < int(rec.NumRows()); from += chunkRows {
		n := min(chunkRows, int(rec.NumRows())-from)
		q.codec.Encode(rec.Columns(), from, from+n, &q.encoded)
		q.ids = extend(q.ids[:0], n)
		q.rows.Upsert(&q.encoded, q.ids)
		q.counts = extend(q.counts, 2*q.rows.IDs())
		for _, id := range q.ids {
			q.counts[2*id+1]++
		}
	}
}

// moveToDisk moves the new result so far to q.spilled, and evicts the last result.
func (q *Recompute) moveToDisk() error {
	q.spilled = newDifference(q.faults.Step.Spilling, q.codec)
	for _, id := range q.rows.Used() {
		if err := q.spilled.add(q.rows.Key(id), q.counts[2*id+1]); err != nil {
			return err
		}
	}
	return q.faults.Step.Spilling.EvictOperator(q.Operator)
}

// replaceOnDisk replaces the result on disk by that in q.spilled, and emits the difference.
func (q *Recompute) replaceOnDisk(overflow processors.Overflow) (_ processors.Batch, err error) {
	var row []byte
	q.cold.Peek(nil, nil, func(key, value []byte) bool {
		head, tail := recordReader{key}, recordReader{value}
		length, count := head.int(), tail.int() // The key has the row's length and first bytes, and the value its count and the rest.
		row = append(append(row[:0], head.next(min(length, keyedRowBytes))...), tail.rest...)
		err = q.spilled.add(row, -count)
		return err == nil
	})
	if err != nil {
		return processors.Batch{}, err
	}
	var held []processors.Batch
	defer func() { releaseAll(held) }()
	if overflow.Take == nil {
		overflow = processors.Overflow{Bytes: chunkBytes, Take: func(b processors.Batch) error {
			held = append(held, b.Retain())
			return nil
		}}
	}
	if err := q.spilled.emit(overflow, q.storeCount); err != nil {
		return processors.Batch{}, err
	}
	q.cold.Commit()
	return concat(held)
}

// keyedRowBytes is how much of a row is in its key on disk. A digest stands for the rest, because the store keeps two keys of each file in
// memory.
const keyedRowBytes = 128

// storeCount writes a row and its count to disk, or deletes the row if count is 0. The key begins with the row's length and first bytes. A
// difference yields its rows in that order, so most keys are written in ascending order.
func (q *Recompute) storeCount(row []byte, count int64) {
	head := row[:min(len(row), keyedRowBytes)]
	key, tail := append(binary.AppendVarint(nil, int64(len(row))), head...), row[len(head):]
	if len(tail) > 0 {
		digest := sha256.Sum256(tail)
		key = append(key, digest[:]...)
	}
	if count == 0 {
		q.cold.Delete(key)
	} else {
		q.cold.Put(key, append(binary.AppendVarint(nil, count), tail...))
	}
}

// Attach implements Evictor.
func (q *Recompute) Attach(d Disk) { q.cold = d.Part(groupsPart) }

// Evict implements Evictor.
func (q *Recompute) Evict() {
	for _, id := range q.rows.Used() {
		if count := q.counts[2*id]; count != 0 {
			q.storeCount(q.rows.Key(id), count)
		}
	}
	q.cold.Commit()
	q.rows, q.counts = state.Table{}, nil
}

// noteFailure retracts the reported failure of the query's previous run, if any. If this run has failed, it reports cause and drops the
// run's rows.
func (q *Recompute) noteFailure(cause error) error {
	if cause != nil && !q.isFault(cause) {
		return cause
	}
	if q.failing {
		if err := q.report(processors.Fault{Whole: true, Weight: -1}, nil, nil); err != nil {
			return err
		}
	}
	q.failing = cause != nil
	if !q.failing {
		return nil
	}
	for id := range uint32(q.rows.IDs()) {
		q.counts[2*id+1] = 0
		if q.counts[2*id] == 0 && q.rows.Has(id) {
			q.rows.Delete(id)
		}
	}
	return q.report(processors.Fault{Whole: true, Weight: 1}, nil, cause)
}

// difference returns the change from the last result to the new result, both in memory, and makes the new result the last.
func (q *Recompute) difference() processors.Batch {
	var retracted, inserted []uint32
	var weights, insertedWeights []int64
	for id := range uint32(q.rows.IDs()) {
		c := q.counts[2*id : 2*id+2]
		if d := c[1] - c[0]; d < 0 {
			retracted, weights = append(retracted, id), append(weights, d)
		} else if d > 0 {
			inserted, insertedWeights = append(inserted, id), append(insertedWeights, d)
		}
		c[0], c[1] = c[1], 0
	}
	ids := append(retracted, inserted...)
	if len(ids) == 0 {
		return processors.Batch{}
	}
	cols := q.codec.Decode(len(ids), func(i int) []byte { return q.rows.Key(ids[i]) })
	for _, id := range retracted {
		if q.counts[2*id] == 0 {
			q.rows.Delete(id)
		}
	}
	return processors.Batch{Rows: newRecord(q.schema, cols, len(ids)), Weights: append(weights, insertedWeights...)}
}

// Size implements processors.Stateful.
func (q *Recompute) Size() (int, limit.Bytes) {
	return q.rows.Len(), limit.Bytes(q.rows.Memory() + int64(cap(q.counts))*8)
}

// Checkpoint implements processors.Stateful.
func (q *Recompute) Checkpoint(out io.Writer) error {
	w := state.NewWriter(out)
	w.Uint(uint64(b2i(q.started) + b2i(q.failing))) // 0 before the first run, 1 after a success, 2 after a failure
	q.rows.Checkpoint(w)
	state.WriteWords(w, q.counts)
	return w.Close()
}

// Restore implements processors.Stateful.
func (q *Recompute) Restore(in io.Reader) error {
	r := state.NewReader(in)
	run := r.Uint(2)
	q.started, q.failing = run > 0, run == 2
	q.rows.Restore(r)
	q.counts = state.ReadWords[int64](r, maxWords)
	if len(q.counts) != 2*q.rows.IDs() {
		r.Fail("a result's rows have no counts")
	}
	return r.Close()
}
