package jsonrow

import (
	"bytes"
	"encoding/binary"
	"math/bits"

	"github.com/miracledb/miracledb/internal/row"
)

// This file is the Decoder's fast path for plain records. It tests eight bytes at once as a little-endian uint64, here called a word. ones
// has the lowest bit of each byte set, and highs the highest.

// isPlain reports whether a record is ASCII without control characters and escapes, so that each of its strings ends at the next quote.
func isPlain(record []byte) bool {
	if len(record) < 16 {
		return false
	}
	outside := func(b []byte) uint64 {
		first, second := binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[8:16])
		return first | (first - ones*' ') | second | (second - ones*' ')
	}
	found := outside(record[len(record)-16:])
	for b := record; len(b) > 16; b = b[16:] {
		found |= outside(b)
	}
	return found&highs == 0 && bytes.IndexByte(record, '\\') < 0
}

// label is a field's quoted name and colon as two words, with a mask of the bytes that count. If that exceeds 16 bytes, the label matches
// nothing, and the caller compares the text.
type label struct{ words, masks [2]uint64 }

func labelOf(quoted string) (l label) {
	if len(quoted) >= 16 {
		return label{words: [2]uint64{1}}
	}
	for i, b := range []byte(quoted + ":") {
		l.words[i/8] |= uint64(b) << (i % 8 * 8)
		l.masks[i/8] |= 0xff << (i % 8 * 8)
	}
	return l
}

// begins reports whether b has at least 16 bytes, and begins with the label.
func (l *label) begins(b []byte) bool {
	return len(b) >= 16 && binary.LittleEndian.Uint64(b)&l.masks[0] == l.words[0] && binary.LittleEndian.Uint64(b[8:])&l.masks[1] == l.words[1]
}

// wordAt returns the 8 bytes from an index of a record that has at least as many. Zeros stand for those behind its end.
func wordAt(b []byte, i int) uint64 {
	first := min(i, len(b)-8)
	return binary.LittleEndian.Uint64(b[first:]) >> uint(8*(i-first))
}

// nearQuote returns the index of the first quote in a word of ASCII text, or 8 if there is none.
func nearQuote(w uint64) int {
	return bits.TrailingZeros64((w^ones*'"'-ones)&highs) / 8
}

// leadingDigits returns the value and the number of the digits with which a word of ASCII text begins. It has no branch, because
// the lengths of numbers cannot be predicted.
func leadingDigits(w uint64) (value int64, n int) {
	w ^= ones * '0'
	n = bits.TrailingZeros64((w+ones*(0x80-10))&highs) / 8
	w <<= uint(64 - 8*n)
	w = (w*10 + w>>8) & 0x00ff00ff00ff00ff
	w = (w*100 + w>>16) & 0x0000ffff0000ffff
	return int64(uint32(w*10_000 + w>>32)), n
}

// expectedFields reads fields of a plain record while they come in the order of the last record and have a text, a small integer or an ISO
// time. It stops before any other field, or sets ended after the closing brace. expect points to the column that is predicted next, and
// given counts the columns that were read. It returns both, updated.
func (d *Decoder) expectedFields(expect *int, given int) (_ *int, _ int, ended bool) {
	b, at := d.b, d.i
	for !ended && *expect < len(d.fields) {
		col := *expect
		f := &d.fields[col]
		if at < len(b) && b[at] == ' ' {
			at++
		}
		i := at + len(f.quoted) + 1
		if i+1 >= len(b) || d.seen[col] == d.record {
			break
		}
		if !f.label.begins(b[at:]) && (b[i-1] != ':' || view(b[at:i-1]) != f.quoted) {
			break
		}
		if b[i] == ' ' {
			i++
		}
		number, ok := int64(0), false
		switch v := &d.values[col]; {
		case b[i] != '"':
			if f.kind != row.KindInt {
				break
			}
			minus := 0 // Signs cannot be predicted either, and the compiler makes no branch of this.
			if b[i] == '-' {
				minus = 1
			}
			size, n := leadingDigits(wordAt(b, i+minus))
			number = size * int64(1-2*minus)
			end := i + minus + n
			hasAllDigits := n > 0 && end < len(b) && b[end]-'0' > 9
			// JSON allows no leading zero.
			ok = hasAllDigits && (b[i+minus] != '0' || n == 1) && f.min <= number && number <= f.max
			if ok {
				i = end
			} else {
				d.i = i
				number, ok = d.smallInt(&f.column)
				i = d.i
			}
			v.SetNumber(row.KindInt, number)
		case f.plainText || f.isoTime:
			n := nearQuote(wordAt(b, i+1))
			if n == 8 {
				n = bytes.IndexByte(b[i+1:], '"')
			}
			if ok = n >= 0; ok && f.plainText {
				v.SetText(view(b[i+1:][:n]))
			} else if ok {
				number, ok = d.format.ISONumber(f.typ.OID, view(b[i+1:][:n]))
				v.SetNumber(f.kind, number)
			}
			i += n + 2
		}
		if !ok || i >= len(b) || b[i] != ',' && b[i] != '}' {
			break
		}
		d.seen[col] = d.record
		expect, given, at, ended = &f.next, given+1, i+1, b[i] == '}'
	}
	d.i = at
	return expect, given, ended
}
