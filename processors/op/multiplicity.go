package op

import (
	"context"
	"io"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// MultiplicitySpec describes a Multiplicity.
type MultiplicitySpec struct {
	// Inputs is the number of inputs; all have the same columns.
	Inputs int
	// Keys are the columns that make rows equal, in a form in which equal values have equal bytes. Show are the output's columns.
	Keys, Show []int
	// Spelling decides which form is shown of equal rows that are written differently, such as 1.0 and 1.00: the least form among the rows
	// of the first Spelling inputs. With 0, the first form seen is kept.
	Spelling int
	// F returns a row's multiplicity in the output, given its multiplicity in each input.
	F func(counts []int64) int64
}

// The multiplicities of SQL's set operations.
var (
	Distinct     = func(n []int64) int64 { return b2i(n[0] > 0) }
	UnionOnce    = func(n []int64) int64 { return b2i(n[0]+n[1] > 0) }
	IntersectAll = func(n []int64) int64 { return min(n[0], n[1]) }
	Intersect    = func(n []int64) int64 { return b2i(n[0] > 0 && n[1] > 0) }
	ExceptAll    = func(n []int64) int64 { return max(n[0]-n[1], 0) }
	Except       = func(n []int64) int64 { return b2i(n[0] > 0 && n[1] <= 0) }
)

func b2i(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

// Multiplicity implements DISTINCT and the set operations. It counts how often each row occurs in each input, and computes from those
// counts how often the row occurs in the output. A step emits the change of that number for the rows that it has touched.
type Multiplicity struct {
	spec          MultiplicitySpec
	input, schema *arrow.Schema
	keyCodec      *state.Codec
	outputCodec   *state.Codec

	rows       state.Table
	counts     []int64     // by row: one per input, then the count that was put out
	outputRows []arenaSpan // by row: where bytes has the row as the output shows it
	bytes      state.Arena

	spellings spellings // counts the other forms in which the inputs write a row
	store     store     // moves rows to disk when memory is short, and back when they are needed

	// touched lists the rows that the current step has changed, and marks keeps a row from being listed twice.
	touched []uint32
	marks   marks

	keys, encodedOutput state.Rows
	ids                 []uint32
}

// NewMultiplicity makes a Multiplicity over inputs of the given columns.
func NewMultiplicity(schema *arrow.Schema, spec MultiplicitySpec) (*Multiplicity, error) {
	m := &Multiplicity{spec: spec, input: schema, schema: pick(schema, spec.Show)}
	m.store.operator = m
	var err error
	if m.keyCodec, err = state.NewKeyCodec(pick(schema, spec.Keys), 0); err != nil {
		return nil, err
	}
	m.outputCodec, err = state.NewCodec(m.schema, 0)
	return m, err
}

// Schema is the output's columns.
func (m *Multiplicity) Schema() *arrow.Schema { return m.schema }

// Step implements processors.Operator.
func (m *Multiplicity) Step(_ context.Context, _ delta.Position, in []processors.Batch) (processors.Batch, error) {
	err := m.Load(in)
	return m.emit(), err
}

// Load implements processors.Loader.
func (m *Multiplicity) Load(in []processors.Batch) error {
	m.marks.beginPass()
	m.touched = m.touched[:0]
	for i, b := range in {
		for from := 0; from < b.Len(); from += chunkRows {
			m.add(i, b, from, min(chunkRows, b.Len()-from))
		}
	}
	return nil
}

func (m *Multiplicity) add(input int, b processors.Batch, from, n int) {
	m.keyCodec.Encode(columns(b.Rows, m.spec.Keys), from, from+n, &m.keys)
	m.outputCodec.Encode(columns(b.Rows, m.spec.Show), from, from+n, &m.encodedOutput)
	m.ids = extend(m.ids[:0], n)
	m.store.fetch(&m.keys, m.ids)
	m.rows.Upsert(&m.keys, m.ids)
	m.extendRows()
	stride := m.spec.Inputs + 1
	for i, id := range m.ids {
		if row, p := m.encodedOutput.Row(i), m.outputRows[id]; p.ref == 0 {
			m.outputRows[id] = arenaSpan{m.bytes.Add(row), uint32(len(row))}
		} else if input < m.spec.Spelling && string(row) != string(m.bytes.At(p.ref, int(p.length))) {
			m.spellings.add(id, string(row), b.Weight(from+i))
		}
		m.counts[int(id)*stride+input] += b.Weight(from + i)
		if m.marks.mark(id) {
			m.touched = append(m.touched, id)
		}
	}
}

// extendRows makes room for the rows that were added to the table.
func (m *Multiplicity) extendRows() {
	n := m.rows.IDs()
	m.counts = extend(m.counts, n*(m.spec.Inputs+1))
	m.outputRows = extend(m.outputRows, n)
	m.marks.extendTo(n)
}

// emit returns the change of the touched rows' multiplicities, retractions first, and removes the rows whose counts are all 0.
func (m *Multiplicity) emit() processors.Batch {
	stride := m.spec.Inputs + 1
	m.rows.Touch(m.touched...)
	var retracted, inserted []uint32
	var weights, insertedWeights []int64
	oldSpellings := m.spellings.choose(m.touched, m.outputRows, &m.bytes, func(id uint32) (rows int64) {
		for _, count := range m.counts[int(id)*stride:][:m.spec.Spelling] {
			rows += count
		}
		return rows
	})
	for _, id := range m.touched {
		counts := m.counts[int(id)*stride:][:stride]
		now, emitted := m.spec.F(counts[:m.spec.Inputs]), counts[m.spec.Inputs]
		if oldSpellings[id] != nil && emitted > 0 { // The row is now shown in another form, so all its copies are replaced.
			retracted = append(retracted, id)
			weights = append(weights, -emitted)
			emitted = 0
		}
		if d := now - emitted; d < 0 {
			retracted, weights = append(retracted, id), append(weights, d)
		} else if d > 0 {
			inserted, insertedWeights = append(inserted, id), append(insertedWeights, d)
		}
		counts[m.spec.Inputs] = now
	}
	ids := append(retracted, inserted...)
	var out processors.Batch
	if len(ids) > 0 {
		cols := m.outputCodec.Decode(len(ids), func(i int) []byte {
			if before := oldSpellings[ids[i]]; before != nil && i < len(retracted) {
				return before
			}
			p := m.outputRows[ids[i]]
			return m.bytes.At(p.ref, int(p.length))
		})
		out = processors.Batch{Rows: newRecord(m.schema, cols, len(ids)), Weights: append(weights, insertedWeights...)}
	}
	for _, id := range m.touched {
		counts := m.counts[int(id)*stride:][:stride]
		any := int64(0)
		for _, c := range counts {
			any |= c
		}
		if any == 0 {
			m.freeGroup(id)
			m.rows.Delete(id)
		}
	}
	return out
}

// Size implements processors.Stateful.
func (m *Multiplicity) Size() (int, limit.Bytes) {
	return m.rows.Len(), limit.Bytes(m.rows.Memory() + m.bytes.Memory() + m.spellings.bytes + int64(cap(m.counts)+cap(m.outputRows))*8 + m.marks.memory())
}

// Checkpoint implements processors.Stateful.
func (m *Multiplicity) Checkpoint(out io.Writer) error {
	w := state.NewWriter(out)
	m.rows.Checkpoint(w)
	state.WriteWords(w, m.counts)
	m.spellings.checkpoint(w, m.outputRows)
	m.bytes.Checkpoint(w)
	return w.Close()
}

// Restore implements processors.Stateful.
func (m *Multiplicity) Restore(in io.Reader) error {
	r := state.NewReader(in)
	m.rows.Restore(r)
	m.counts = state.ReadWords[int64](r, maxWords)
	m.outputRows = m.spellings.restore(r)
	m.bytes.Restore(r)
	n := m.rows.IDs()
	if len(m.counts) != n*(m.spec.Inputs+1) || len(m.outputRows) != n {
		r.Fail("a set operation's parts have different lengths")
	}
	for _, p := range m.outputRows {
		if p.ref != 0 && !m.bytes.Valid(p.ref, int(p.length)) {
			r.Fail("a set operation's row is outside its arena")
		}
	}
	m.marks = marks{lastPass: make([]uint32, n)}
	return r.Close()
}
