package mapping

import (
	"bytes"
	"math"
	"math/bits"
	"unicode/utf8"

	"github.com/miracledb/miracledb/internal/row"
)

// JSON has no schema, so a Block learns its steps from the records. A step's label has all bytes between the previous value and its own,
// such as `, "price": `. Each order of fields and each spacing thus becomes a path through the steps.
//
// This file tests eight bytes at once as a little-endian word. ones has the lowest bit of each byte set, and highs the highest.
const (
	ones  = 0x0101010101010101
	highs = 0x8080808080808080
)

const jsonSpace = " \t\r\n"

func (b *Block) readJSON(records uint64) (accepted uint64) {
	if p := &b.json; p.labels == nil || len(p.labels) >= maxSteps {
		*p = plan{labels: map[string]*step{}}
	}
	b.routeJSON(&b.json.start, records, '{')
	for s, waiting := b.takeReady(); s != nil; s, waiting = b.takeReady() {
		if s.reads == readsEnd {
			accepted |= b.endJSON(waiting)
		} else {
			b.routeJSON(s, b.readJSONValues(s, waiting), ',')
		}
	}
	return accepted
}

// routeJSON sends records that have passed the step s to their next steps. Their labels begin with the separator.
func (b *Block) routeJSON(s *step, records uint64, separator byte) {
	records = b.predict(s, records, ' ')
	for records != 0 {
		i := firstOf(records)
		if next := b.findJSONStep(b.rest(i), separator); next != nil {
			records = b.follow(s, next, records, ' ')
		}
		records &^= bit(i)
	}
}

// findJSONStep returns the step of the label with which text begins. It returns nil if the record must be declined.
func (b *Block) findJSONStep(text []byte, separator byte) *step {
	text = text[:min(len(text), maxLabel-1)]
	name, size := cutLabel(text, separator)
	s, isKnown := b.json.labels[view(text[:size])]
	if isKnown || size == 0 || len(b.json.labels) >= maxSteps {
		return s
	}
	if text[size-1] == '}' {
		s = &step{reads: readsEnd, column: -1}
	} else {
		s = b.m.compileJSONStep(string(name))
	}
	own := string(text[:size])
	if s != nil {
		s.label = newLabel(own)
	}
	b.json.labels[own] = s
	return s
}

// cutLabel returns the size of the label with which text begins, and the field's name in it. The label is a separator, a name without
// escapes and a colon, or else the brace after the last field. The size is 0 if there is neither.
func cutLabel(text []byte, separator byte) (name []byte, size int) {
	rest := text
	take := func(c byte) bool {
		if rest = bytes.TrimLeft(rest, jsonSpace); len(rest) == 0 || rest[0] != c {
			return false
		}
		rest = rest[1:]
		return true
	}
	if separator == ',' && take('}') {
		return nil, len(text) - len(rest)
	}
	if !take(separator) || !take('"') {
		return nil, 0
	}
	name, rest, _ = bytes.Cut(rest, []byte{'"'})
	if !take(':') {
		return nil, 0
	}
	return name, len(text) - len(bytes.TrimLeft(rest, jsonSpace))
}

// compileJSONStep returns the step for a name as a record spells it, or nil if such a record must be declined.
func (m *Mapper) compileJSONStep(name string) *step {
	for i := range len(name) {
		if name[i] < ' ' || name[i] == '\\' {
			return nil
		}
	}
	if !utf8.ValidString(name) {
		return nil
	}
	bound := m.lookup(name)
	if !m.isPlainField(name, bound) {
		return nil
	}
	s := newStep(bound)
	if s.column < 0 {
		return &s
	}
	switch c := &m.columns[s.column]; {
	case c.typ.OID == row.Float8:
		s.reads = readsFloats
	case c.typ.OID == row.Bool:
		s.reads = readsBooleans
	case isDated(c.kind) && c.unit == 0 && c.typ.Mod == 0:
		s.reads = readsISOTimes
	default:
		s.readIntegers(c, c.unit)
		s.readTexts(c)
	}
	return &s
}

// endJSON returns the records that have nothing but space after their closing brace.
func (b *Block) endJSON(records uint64) uint64 {
	for set := records; set != 0; set &= set - 1 {
		if i := firstOf(set); b.cursors[i] != b.ends[i] && len(bytes.TrimLeft(b.rest(i), jsonSpace)) > 0 {
			records &^= bit(i)
		}
	}
	return records
}

// readJSONValues reads a step's value of each record, and returns the records that go on.
func (b *Block) readJSONValues(s *step, records uint64) uint64 {
	others := records
	switch s.reads {
	case readsIntegers:
		others = b.readJSONIntegers(s, records)
	case readsFloats:
		others = b.readJSONFloats(s, records)
	case readsBooleans:
		others = b.readJSONBooleans(s, records)
	case readsTexts:
		others = b.readJSONTexts(s, records)
	case readsISOTimes:
		others = b.readJSONTimes(s, records)
	}
	for ; others != 0; others &= others - 1 {
		if i := firstOf(others); !b.readJSONValue(s, i) {
			records &^= bit(i)
		}
	}
	return records
}

// readJSONValue reads any value, by the same code as Mapper.JSON. It reports whether that has succeeded.
func (b *Block) readJSONValue(s *step, i int) bool {
	m, text := b.m, b.rest(i)
	if s.column >= 0 && bytes.HasPrefix(text, []byte("null")) {
		b.Columns[s.column].Nulls |= bit(i)
		b.cursors[i] += 4
		return true
	}
	if b.isFull() {
		return false
	}
	var size int
	var err error
	b.enter(i)
	ok := true
	if s.column >= 0 && m.flat != nil {
		if size, err = m.flat.ReadField(&b.value, s.column, text, 0, &m.arena); err == nil {
			b.store(s, i)
		}
	} else if size, err = b.skipper.SkipField(text, 0); err == nil && s.column >= 0 {
		b.datum = jsonDatum(text[:size], formatJSON, nil)
		ok = utf8.Valid(text[:size]) && b.convert(s, i)
	}
	b.leave(i)
	b.cursors[i] += uint16(size)
	return ok && err == nil && utf8.Valid(text[:size])
}

// leadingDigits returns the value and the number of the digits with which a word begins. It has no branch, because the lengths of numbers
// cannot be predicted.
func leadingDigits(w uint64) (value int64, n uint16) {
	w ^= ones * '0'
	size := uint(bits.TrailingZeros64(((w+ones*(0x80-10))|w)&highs)) / 8
	w <<= 64 - 8*size
	w = (w*10 + w>>8) & 0x00ff00ff00ff00ff
	w = (w*100 + w>>16) & 0x0000ffff0000ffff
	return int64(uint32(w*10_000 + w>>32)), uint16(size)
}

var powersOfTen = [...]int64{1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15}

// moreDigits adds up to eight digits to the value of the first eight at a cursor, and returns the number of all.
func (t *blockText) moreDigits(at uint16, first int64) (value int64, n uint16) {
	low, more := leadingDigits(t.word(at, 8))
	return first*powersOfTen[more%16] + low, 8 + more
}

// digits returns the value and the number of the digits at a cursor, of which it reads up to 16.
func (t *blockText) digits(at uint16) (value int64, n uint16) {
	value, n = leadingDigits(t.word(at, 0))
	if n == 8 {
		return t.moreDigits(at, value)
	}
	return value, n
}

// sign returns 1 if there is a minus at a cursor, and otherwise 0. The compiler makes no branch of it.
func (t *blockText) sign(at uint16) (minus uint16) {
	if t[at] == '-' {
		minus = 1
	}
	return minus
}

// continuesNumber marks the bytes that may follow a digit within a number.
var continuesNumber = func() (is [256]bool) {
	for _, c := range "0123456789.eE" {
		is[c] = true
	}
	return is
}()

// The functions below read the commonest forms of a value, and return the records that have another.

func (b *Block) readJSONIntegers(s *step, records uint64) (others uint64) {
	t, out := b.text, b.Columns[s.column].Numbers
	for ; records != 0; records &= records - 1 {
		i := firstOf(records)
		minus := t.sign(b.cursors[i])
		at := b.cursors[i] + minus
		v, n := leadingDigits(t.word(at, 0)) // This is digits, which is too large to be inlined.
		if n == 8 {
			v, n = t.moreDigits(at, v)
		}
		v *= 1 - 2*int64(minus)
		if n == 0 || t[at] == '0' && n > 1 || continuesNumber[t[at+n]] || v < s.least || v > s.most {
			others |= bit(i)
			continue
		}
		out[i], b.cursors[i] = v*s.factor, at+n
	}
	return others
}

// readJSONFloats reads up to 15 digits. A float64 holds those and their power of ten exactly, so their quotient is rounded correctly.
func (b *Block) readJSONFloats(s *step, records uint64) (others uint64) {
	t, out := b.text, b.Columns[s.column].Numbers
	for ; records != 0; records &= records - 1 {
		i := firstOf(records)
		minus := t.sign(b.cursors[i])
		at := b.cursors[i] + minus
		whole, n := t.digits(at)
		end, fraction, scale := at+n, int64(0), uint16(0)
		if t[end] == '.' {
			if fraction, scale = t.digits(end + 1); scale > 0 {
				end += 1 + scale
			}
		}
		if n == 0 || t[at] == '0' && n > 1 || n+scale > 15 || continuesNumber[t[end]] {
			others |= bit(i)
			continue
		}
		x := float64(whole*powersOfTen[scale]+fraction) / float64(powersOfTen[scale])
		out[i], b.cursors[i] = int64(math.Float64bits(x)|uint64(minus)<<63), end
	}
	return others
}

func (b *Block) readJSONBooleans(s *step, records uint64) (others uint64) {
	t, out := b.text, b.Columns[s.column].Numbers
	for ; records != 0; records &= records - 1 {
		i := firstOf(records)
		switch at := int(b.cursors[i]); {
		case string(t[at:at+4]) == "true":
			out[i], b.cursors[i] = 1, uint16(at+4)
		case string(t[at:at+5]) == "false":
			out[i], b.cursors[i] = 0, uint16(at+5)
		default:
			others |= bit(i)
		}
	}
	return others
}

// unusual sets the high bit of a word's first quote, backslash, control character or byte beyond ASCII, and perhaps of later bytes.
func unusual(w uint64) uint64 {
	// Flipping one bit turns the quote into the only byte that lies between the control characters and 0x21.
	return (((w ^ ones*0x02) - ones*0x21) | ((w ^ ones*'\\') - ones) | w) & highs
}

// plainEnd returns the place of the first unusual byte from a cursor on.
func (t *blockText) plainEnd(at uint16) uint16 {
	for ; ; at += 16 {
		if low, high := unusual(t.word(at, 0)), unusual(t.word(at, 8)); low|high != 0 {
			n := bits.TrailingZeros64(low)
			return at + uint16((n+bits.TrailingZeros64(high)&-(n/64))/8) // high counts only if low is 0, which makes n 64
		}
	}
}

func (b *Block) readJSONTexts(s *step, records uint64) (others uint64) {
	t, out := b.text, b.Columns[s.column].Texts
	for ; records != 0; records &= records - 1 {
		i := firstOf(records)
		if at := b.cursors[i]; t[at] == '"' {
			if end := t.plainEnd(at + 1); t[end] == '"' && int64(end-at-1) <= s.most {
				out[i], b.cursors[i] = view(t[at+1:end]), end+1
				continue
			}
		}
		others |= bit(i)
	}
	return others
}

func (b *Block) readJSONTimes(s *step, records uint64) (others uint64) {
	t, out := b.text, b.Columns[s.column].Numbers
	format, oid := b.m.format(), b.m.columns[s.column].typ.OID
	for ; records != 0; records &= records - 1 {
		i := firstOf(records)
		if at := b.cursors[i]; t[at] == '"' {
			end := t.plainEnd(at + 1)
			if n, ok := format.ISONumber(oid, view(t[at+1:end])); ok && t[end] == '"' {
				out[i], b.cursors[i] = n, end+1
				continue
			}
		}
		others |= bit(i)
	}
	return others
}
