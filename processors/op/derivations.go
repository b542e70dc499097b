package op

import (
	"context"
	"encoding/binary"
	"io"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// Derivations removes the duplicates of a recursive UNION: it emits each row once. The rows are in normal form (equal values have equal
// bytes).
//
// The first input has the rows of the non-recursive term, and the second the derived rows. Deletion follows the delete-and-rederive method.
// A derived row that loses a derivation is retracted, since its other derivations may depend on the row itself. Once everything that
// depends on the row is gone too, the row arrives on the third input, and is emitted again if a derivation is left.
type Derivations struct {
	codec *state.Codec
	rows  state.Table
	// words has three numbers for each row: its counts in the first two inputs, and 1 while the row is in the output.
	words []int64
	store store

	encoded state.Rows
	ids     []uint32
}

// These are the words of a row. The first two have the same numbers as the inputs that they count.
const (
	baseWord = iota
	derivedWord
	emittedWord
	derivationWords
)

// NewDerivations makes a Derivations of rows with a schema.
func NewDerivations(schema *arrow.Schema) (*Derivations, error) {
	codec, err := state.NewCodec(schema, 0)
	d := &Derivations{codec: codec}
	d.store.operator = d
	return d, err
}

func (d *Derivations) wordsOf(id uint32) []int64 {
	return d.words[int(id)*derivationWords:][:derivationWords]
}

// Step implements processors.Operator.
func (d *Derivations) Step(_ context.Context, _ delta.Position, in []processors.Batch) (processors.Batch, error) {
	var out []processors.Batch
	defer func() { releaseAll(out) }()
	for input, b := range in {
		for from := 0; from < b.Len(); from += chunkRows {
			chunk := b.Slice(from, min(from+chunkRows, b.Len()))
			out = append(out, d.take(input, chunk))
			chunk.Release()
		}
	}
	return Union{}.Step(context.Background(), delta.Position{}, out)
}

// take counts a chunk of one input, and returns the rows that enter or leave the output. The third input changes no count.
func (d *Derivations) take(input int, b processors.Batch) processors.Batch {
	d.codec.Encode(b.Rows.Columns(), 0, b.Len(), &d.encoded)
	d.ids = extend(d.ids[:0], b.Len())
	d.store.fetch(&d.encoded, d.ids)
	d.rows.Upsert(&d.encoded, d.ids)
	d.words = extend(d.words, d.rows.IDs()*derivationWords)
	var out weightedRows
	for i, id := range d.ids {
		words, weight := d.wordsOf(id), int64(0)
		if input == baseWord || input == derivedWord {
			weight = b.Weight(i)
			words[input] += weight
		}
		// A retraction removes a derived row even if derivations remain, because they may depend on the row itself.
		hasBaseRow := words[baseWord] > 0
		isDerived := words[derivedWord] > 0 && weight >= 0
		shown := b2i(hasBaseRow || isDerived)
		if shown != words[emittedWord] {
			out.add(d.encoded.Row(i), shown-words[emittedWord])
			words[emittedWord] = shown
		}
	}
	for _, id := range d.ids {
		if [derivationWords]int64(d.wordsOf(id)) == [derivationWords]int64{} && d.rows.Has(id) {
			d.rows.Delete(id)
		}
	}
	return out.batch(d.codec)
}

// Monotone implements processors.Monotone.
func (d *Derivations) Monotone(int) bool { return true }

// Attach implements Evictor.
func (d *Derivations) Attach(disk Disk) { d.store.attach(disk) }

// Evict implements Evictor.
func (d *Derivations) Evict() { d.store.evict() }

func (d *Derivations) table() *state.Table { return &d.rows }

func (d *Derivations) appendGroup(dst []byte, id uint32) []byte {
	for _, w := range d.wordsOf(id) {
		dst = binary.AppendVarint(dst, w)
	}
	return dst
}

func (d *Derivations) readGroup(id uint32, r *recordReader) {
	d.words = extend(d.words, d.rows.IDs()*derivationWords)
	for i := range derivationWords {
		d.wordsOf(id)[i] = r.int()
	}
}

func (d *Derivations) freeGroup(id uint32) { clear(d.wordsOf(id)) }

func (d *Derivations) clearGroups() { d.rows, d.words = state.Table{}, nil }

// Size implements processors.Stateful.
func (d *Derivations) Size() (int, limit.Bytes) {
	return d.rows.Len(), limit.Bytes(d.rows.Memory() + int64(cap(d.words))*8)
}

// Checkpoint implements processors.Stateful.
func (d *Derivations) Checkpoint(out io.Writer) error {
	w := state.NewWriter(out)
	d.rows.Checkpoint(w)
	state.WriteWords(w, d.words)
	return w.Close()
}

// Restore implements processors.Stateful.
func (d *Derivations) Restore(in io.Reader) error {
	r := state.NewReader(in)
	d.rows.Restore(r)
	d.words = state.ReadWords[int64](r, maxWords)
	if len(d.words) != d.rows.IDs()*derivationWords {
		r.Fail("a recursion's rows have no counts")
	}
	return r.Close()
}
