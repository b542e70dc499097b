package mapping

import (
	"math"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/row"
)

// maxSteps bounds the fields of a schema that a Block reads, and the labels that it learns of JSON. It exceeds a table's columns.
const maxSteps = 4096

// plan has the steps of one schema, or of JSON.
type plan struct {
	// steps has one step for each field of a schema, and is nil if a Block cannot read its records.
	steps []step
	// numbers finds the step of a Protobuf field.
	numbers map[protowire.Number]int
	// mayBeUnmatched is set if Record.Unmatched may be true for one of them.
	mayBeUnmatched bool
	// start precedes the first field, where fields come in any order. labels has the steps of JSON.
	start  step
	labels map[string]*step
}

// reading is the kind of values that a step reads without the Mapper.
type reading uint8

const (
	readsNone reading = iota
	readsIntegers
	readsFloats
	readsBooleans
	readsTexts
	readsISOTimes      // of JSON
	readsProtobufTimes // google.protobuf.Timestamp
	readsEnd           // JSON's closing brace
)

// step reads one field of a block's records.
type step struct {
	reads reading
	// column is -1 for a field that is only checked.
	column int
	// An integer from least to most is stored after multiplying it by factor. A text has up to most bytes.
	least, most, factor int64

	// field is the field of a schema, and shape its type. If that is an Avro union of null and one type, shape is that type, and isOptional
	// is set. nullBranch is then the byte that stands for null.
	field      *field
	shape      *shape
	isOptional bool
	nullBranch byte

	// label has the bytes that precede the value, in JSON and Protobuf. next are the steps that have followed this one, the likelier first.
	label   label
	next    [2]*step
	waiting uint64
	// seen are the records that have had this field of Protobuf.
	seen uint64
}

// maxLabel bounds the bytes of a label.
const maxLabel = 256

// label is a text whose first 16 bytes are compared as two words.
type label struct {
	words, masks [2]uint64
	size         uint8
	rest         string
}

func newLabel(text string) label {
	l := label{size: uint8(len(text)), rest: text[min(len(text), 16):]}
	for i := range min(len(text), 16) {
		l.words[i/8] |= uint64(text[i]) << (i % 8 * 8)
		l.masks[i/8] |= 0xff << (i % 8 * 8)
	}
	return l
}

// pass advances the cursors of those records that go on with the label, and returns them. Another label may consist of this one and a space,
// so a record in which the byte unwanted follows is left out. No label has a zero byte, so none matches beyond a record's end.
func (b *Block) pass(l *label, records uint64, unwanted int) uint64 {
	t, size := b.text, int(l.size)
	for set := records; set != 0 && l.rest != ""; set &= set - 1 {
		if i := firstOf(set); view(t[int(b.cursors[i])+16:][:len(l.rest)]) != l.rest {
			records &^= bit(i)
		}
	}
	for set := records; set != 0; set &= set - 1 {
		i := firstOf(set)
		at := b.cursors[i]
		if (t.word(at, 0)&l.masks[0]^l.words[0])|(t.word(at, 8)&l.masks[1]^l.words[1]) != 0 || int(t[int(at)+size]) == unwanted {
			records &^= bit(i)
			continue
		}
		b.cursors[i] = at + uint16(size)
	}
	return records
}

// predict sends the records that go on with one of a step's usual successors to that successor, and returns the others.
func (b *Block) predict(s *step, records uint64, unwanted int) (others uint64) {
	var passed [2]uint64
	for k, next := range s.next {
		if next != nil && records != 0 {
			passed[k] = b.pass(&next.label, records, unwanted)
			b.send(next, passed[k])
			records &^= passed[k]
		}
	}
	if sizeOf(passed[1]) > sizeOf(passed[0]) {
		s.next[0], s.next[1] = s.next[1], s.next[0]
	}
	return records
}

// follow sends records whose cursors are at the label of next to that step, and predicts it from now on. It returns the other records.
func (b *Block) follow(s, next *step, records uint64, unwanted int) (others uint64) {
	passed := b.pass(&next.label, records, unwanted)
	b.send(next, passed)
	if s.next[0] == nil {
		s.next[0] = next
	} else {
		s.next[1] = next
	}
	return records &^ passed
}

// isPlainField reports whether a field leaves no doubt that its record is the row, and not an envelope around it.
func (m *Mapper) isPlainField(name string, b binding) bool {
	switch b.mark {
	case markData, markPayload, markBefore, markAfter, markDeleted:
		return m.hasColumn(name)
	}
	return true
}

// newStep returns a step that has the Mapper convert each value of a field.
func newStep(b binding) step {
	if b.rank == rankNone {
		return step{column: -1}
	}
	return step{column: int(b.column)}
}

// readIntegers makes a step read integers that count the given unit, or nothing if that is 0, provided that its column takes them as they are.
func (s *step) readIntegers(c *column, u unit) {
	// The Mapper has rules for times outside of the years 1 to 9999.
	const firstMicro, lastMicro = -62135596800e6, 253402300799e6
	switch oid := c.typ.OID; {
	case (oid == row.Int2 || oid == row.Int4 || oid == row.Int8) && u == 0:
		s.reads, s.least, s.most, s.factor = readsIntegers, c.min, c.max, 1
	case oid == row.Date && u == days:
		s.reads, s.least, s.most, s.factor = readsIntegers, firstDay, lastDay, 1
	case (oid == row.Timestamp || oid == row.TimestampTZ) && c.typ.Mod == 0 && u >= microseconds:
		s.factor = int64(u / microseconds)
		s.reads, s.least, s.most = readsIntegers, firstMicro/s.factor, lastMicro/s.factor
	}
}

// readTexts makes a step read the texts that its column takes as they are.
func (s *step) readTexts(c *column) {
	if c.typ.OID != row.Text && c.typ.OID != row.VarChar {
		return
	}
	s.reads, s.most = readsTexts, math.MaxInt64
	if characters, isBounded := c.typ.Length(); isBounded {
		s.most = int64(characters)
	}
}

// compilePlan returns the plan of a schema. It has no steps unless the schema is a plain record, in which no two fields compete for a column.
func (m *Mapper) compilePlan(w *Writer) *plan {
	if w.top.kind != kindRecord || len(w.top.fields) > maxSteps {
		return &plan{}
	}
	p, isFilled := &plan{numbers: w.top.numbers}, make([]bool, len(m.columns))
	alwaysFilled, hasUnmatched := 0, false
	for i := range w.top.fields {
		f := &w.top.fields[i]
		bound := m.bind(f, f.name)
		s := newStep(bound)
		if !m.isPlainField(f.name, bound) || s.column >= 0 && isFilled[s.column] {
			return &plan{}
		}
		s.field, s.shape = f, f.shape
		if w.format == formatAvro {
			s.unwrapOptional()
		} else {
			s.label = newLabel(string(protowire.AppendTag(nil, f.number, f.wire)))
		}
		if s.column < 0 {
			hasUnmatched = true
		} else {
			isFilled[s.column] = true
			s.readScalars(&m.columns[s.column])
			if w.format == formatAvro || f.absent.kind != kindAbsent {
				alwaysFilled++
			}
		}
		p.steps = append(p.steps, s)
	}
	p.mayBeUnmatched = hasUnmatched && alwaysFilled < m.visible
	return p
}

// readScalars chooses what the step of a schema's field reads without the Mapper.
func (s *step) readScalars(c *column) {
	t := s.shape
	isInteger := t.kind == kindScalar && (t.oid == row.Int4 || t.oid == row.Int8)
	switch {
	case t.meaning == secondsAndNanos && t.as == row.TimestampTZ && s.field.wire == protowire.BytesType && isTimestampMessage(t):
		s.readIntegers(c, seconds)
		if s.reads == readsIntegers {
			s.reads = readsProtobufTimes
		}
	case isInteger && t.meaning == moment && row.KindOf(t.as) == c.kind:
		s.readIntegers(c, t.unit)
	case t.kind != kindScalar || t.meaning != plain:
	case isInteger:
		s.readIntegers(c, c.unit)
	case t.oid == row.Text && t.avro != avroEnum:
		s.readTexts(c)
	case t.oid == row.Float8 && c.typ.OID == row.Float8:
		s.reads = readsFloats
	case t.oid == row.Bool && c.typ.OID == row.Bool:
		s.reads = readsBooleans
	}
	if s.reads == readsIntegers && t.oid == row.Int4 {
		s.least, s.most = max(s.least, math.MinInt32), min(s.most, math.MaxInt32)
	}
	if s.reads == readsIntegers && t.proto == protoreflect.Uint32Kind {
		s.most = min(s.most, math.MaxUint32)
	}
}
