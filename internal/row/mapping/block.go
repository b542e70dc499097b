package mapping

import (
	"encoding/binary"
	"math"
	"math/bits"
	"slices"
	"sync"

	"github.com/miracledb/miracledb/internal/poison"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
)

// This file is the frame in which all formats are read a block at a time. Each record of a block has a cursor. A step (step.go) reads one
// field of many records in one loop, and advances their cursors. A set of records is a uint64, with bit i for record i.
//
// A step reads the commonest values itself, and has the Mapper convert each other value. A record is declined by leaving it out of the
// step's result. No step reports a fault, and a record is accepted only if the Mapper would return the same row for it.

const (
	// BlockRecords is the most records that a Block holds.
	BlockRecords = row.VectorRows
	// blockBytes bounds their payloads. A cursor is thus a uint16, and the compiler needs no bounds check for a load near it.
	blockBytes = math.MaxUint16
	// blockPadding is how far beyond a cursor a step may read.
	blockPadding = 2 * maxLabel
	// maxValueBytes is the size of converted values beyond which a block converts no more. A few bytes can become a huge character(n).
	maxValueBytes = 1 << 20
)

// blockText has the payloads of a block. A zero byte follows each, which ends any JSON token. The bytes after it are undefined.
type blockText [blockBytes + blockPadding]byte

var blockTexts = sync.Pool{New: func() any { return new(blockText) }}

// word returns the eight bytes that begin at an offset from a cursor.
func (t *blockText) word(at uint16, offset int) uint64 {
	return binary.LittleEndian.Uint64(t[int(at)+offset:])
}

// Block reads several records of a Mapper at once. Its values are valid until Reset or Release, whatever the Mapper reads meanwhile.
type Block struct {
	// Columns has the values of the accepted records. Those of columns without a field are undefined until FillDefaults.
	Columns []row.Vector

	m *Mapper
	// given has, for each column, the records that have a field for it.
	given []uint64
	json  plan

	text    *blockText
	size    int // of the used part of text
	records int
	// offered are the records with a payload, and writers their schemas, or nil for JSON. unmatched are those with Record.Unmatched.
	offered, unmatched uint64
	writers            [BlockRecords]*Writer
	starts, ends       [BlockRecords]uint16
	cursors            [BlockRecords]uint16

	// allowances has what is left of the Mapper's limits for each record in the set limited.
	allowances [BlockRecords]allowance
	limited    uint64
	// valueBytes is the size of the values that the Mapper has converted.
	valueBytes int64
	// ready are the steps for which records wait.
	ready []*step
	// arena has the bytes of the values that are not in text.
	arena   []byte
	skipper jsonrow.Decoder
	value   row.Value
	datum   datum
}

type allowance struct {
	growth row.Growth
	budget int
}

// NewBlock returns an empty block, or nil if the relation's records have an envelope.
func (m *Mapper) NewBlock() *Block {
	if m.envelope != "auto" && m.envelope != "none" {
		return nil
	}
	b := &Block{m: m, given: make([]uint64, len(m.columns))}
	for i := range m.columns {
		b.Columns = append(b.Columns, row.NewVector(m.columns[i].typ))
	}
	return b
}

// Reset removes all records.
func (b *Block) Reset() {
	for i := 0; i < len(b.Columns) && b.valueBytes > blockBytes; i++ {
		if values := b.Columns[i].Values; values != nil {
			clear(values[:])
		}
	}
	if b.text != nil {
		poison.Bytes(b.text[:b.size])
	}
	b.size, b.records, b.offered, b.valueBytes = 0, 0, 0, 0
}

// Release is Reset for a block that may not be used again soon.
func (b *Block) Release() {
	b.Reset()
	clear(b.writers[:])
	for _, s := range b.ready { // Only a panic leaves records waiting.
		s.waiting = 0
	}
	b.ready = b.ready[:0]
	if b.text != nil {
		blockTexts.Put(b.text)
	}
	b.text = nil
}

// HasRoom reports whether a record with a payload of this size may be added. An empty block has room for any.
func (b *Block) HasRoom(size int) bool {
	return b.records == 0 || b.records < BlockRecords && b.size+size < blockBytes
}

// Add adds a record, and copies its payload. w is its schema, or nil for JSON.
func (b *Block) Add(w *Writer, payload []byte) {
	if i, end := b.records, b.size+len(payload); end < blockBytes {
		if b.text == nil {
			b.text = blockTexts.Get().(*blockText)
		}
		copy(b.text[b.size:], payload)
		b.text[end] = 0
		b.writers[i], b.starts[i], b.ends[i] = w, uint16(b.size), uint16(end)
		b.size, b.offered = end+1, b.offered|bit(i)
	}
	b.records++
}

// AddDeclined adds a record that is not to be read.
func (b *Block) AddDeclined() { b.records++ }

// Decode reads the records, and returns the set of those that it accepts.
func (b *Block) Decode() (accepted uint64) {
	clear(b.given)
	for i := range b.Columns {
		b.Columns[i].Nulls = 0
	}
	b.cursors, b.limited, b.unmatched = b.starts, 0, 0
	m := b.m
	own := m.arena
	m.arena, m.occurrences, m.conventions = b.arena[:0], m.occurrences[:0], false
	for left := b.offered; left != 0; {
		w, alike := b.writers[firstOf(left)], uint64(0)
		for set := left; set != 0; set &= set - 1 {
			if i := firstOf(set); b.writers[i] == w {
				alike |= bit(i)
			}
		}
		accepted |= b.read(w, alike)
		left &^= alike
	}
	b.arena, m.arena = m.arena, own
	// The Mapper decides what a record means in which no field has a column.
	filling := uint64(0)
	for _, set := range b.given {
		filling |= set
	}
	return accepted & filling
}

// read reads records of one schema.
func (b *Block) read(w *Writer, records uint64) (accepted uint64) {
	if w == nil {
		return b.readJSON(records)
	}
	if w.plan == nil {
		w.plan = b.m.compilePlan(w)
	}
	switch p := w.plan; {
	case p.steps == nil:
		return 0
	case p.mayBeUnmatched:
		b.unmatched |= records
	}
	if w.format == formatAvro {
		return b.readAvro(w.plan, records)
	}
	return b.readProtobuf(w.plan, records)
}

// Record returns an accepted record as the Mapper does, with the defaults that the Mapper has now.
func (b *Block) Record(i int) Record {
	m := b.m
	for c := range b.Columns {
		if b.given[c]&bit(i) != 0 {
			b.Columns[c].Get(i, &m.values[c])
		} else {
			m.values[c] = m.defaults[c]
		}
	}
	return Record{Row: m.values, Unmatched: b.unmatched&bit(i) != 0}
}

// FillDefaults completes the given records in Columns. Each default must be a value of its column's type.
func (b *Block) FillDefaults(records uint64) {
	for c := range b.Columns {
		v, missing := &b.Columns[c], records&^b.given[c]
		if b.m.defaults[c].IsNull() {
			v.Nulls |= missing
			continue
		}
		for ; missing != 0; missing &= missing - 1 {
			v.Set(firstOf(missing), &b.m.defaults[c])
		}
	}
}

// firstOf returns the first record of a set that is not empty.
func firstOf(set uint64) int { return bits.TrailingZeros64(set) & (BlockRecords - 1) }

func sizeOf(set uint64) int { return bits.OnesCount64(set) }

func bit(i int) uint64 { return 1 << (uint(i) % BlockRecords) }

// rest returns what follows the cursor of a record.
func (b *Block) rest(i int) []byte { return b.text[b.cursors[i]:b.ends[i]] }

// enter gives the Mapper what is left of a record's limits. The caller ends with leave.
func (b *Block) enter(i int) {
	if size := int(b.ends[i] - b.starts[i]); b.limited&bit(i) == 0 {
		b.limited |= bit(i)
		// Steps read a record's own fields without counting them, so the most that it can have are taken off in advance.
		b.allowances[i] = allowance{row.RecordGrowth(size), avroBudget(size) - maxSteps}
	}
	b.m.growth, b.m.budget, b.m.depth = b.allowances[i].growth, b.allowances[i].budget, 0
}

func (b *Block) leave(i int) { b.allowances[i] = allowance{b.m.growth, b.m.budget} }

// convert has the Mapper convert b.datum for a step's column, if it has one. It reports whether that has succeeded.
func (b *Block) convert(s *step, i int) bool {
	if s.column < 0 {
		return true
	}
	if b.isFull() {
		return false
	}
	var err error
	b.value, err = b.m.convert(&b.m.columns[s.column], &b.datum)
	if err == nil {
		b.store(s, i)
	}
	return err == nil
}

func (b *Block) isFull() bool { return b.valueBytes > maxValueBytes }

// store puts b.value into a step's column.
func (b *Block) store(s *step, i int) {
	v := &b.Columns[s.column]
	v.Set(i, &b.value)
	if v.Values != nil {
		b.valueBytes += row.Row(v.Values[i : i+1]).Bytes()
	}
}

// send makes records wait for a step.
func (b *Block) send(s *step, records uint64) {
	if s.waiting == 0 && records != 0 {
		b.ready = append(b.ready, s)
	}
	s.waiting |= records
}

// takeReady returns the step for which most records wait, and those among them that have no value for its column yet. The step is nil if no
// record waits. Records that have skipped a field thus wait for the others to catch up.
func (b *Block) takeReady() (_ *step, records uint64) {
	if len(b.ready) == 0 {
		return nil, 0
	}
	best := 0
	for i, s := range b.ready {
		if sizeOf(s.waiting) > sizeOf(b.ready[best].waiting) {
			best = i
		}
	}
	s := b.ready[best]
	b.ready = slices.Delete(b.ready, best, best+1)
	records, s.waiting = s.waiting, 0
	if s.column >= 0 {
		records &^= b.given[s.column]
		b.given[s.column] |= records
	}
	return s, records
}
