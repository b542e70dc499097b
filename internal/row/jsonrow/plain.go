package jsonrow

import (
	"bytes"
	"encoding/binary"

	"github.com/miracledb/miracledb/internal/row"
)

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

// expectedFields is a short way through a record for which isPlain holds. It reads fields while they come in the order of the last record
// and have a text, a small integer or an ISO time. It stops before any other field, or with ended after the object. It returns the new
// values of object's variables.
func (d *Decoder) expectedFields(expect *int, given int) (_ *int, _ int, ended bool) {
	b, at := d.b, d.i
	for !ended && *expect < len(d.fields) {
		col := *expect
		f := &d.fields[col]
		if at < len(b) && b[at] == ' ' {
			at++
		}
		i := at + len(f.quoted) + 1
		if i+1 >= len(b) || b[i-1] != ':' || view(b[at:i-1]) != f.quoted || d.seen[col] == d.record {
			break
		}
		if b[i] == ' ' {
			i++
		}
		number, ok := int64(0), false
		switch v := &d.values[col]; {
		case b[i] != '"':
			if d.i = i; f.kind == row.KindInt {
				number, ok = d.smallInt(&f.column)
				v.SetNumber(row.KindInt, number)
				i = d.i
			}
		case f.plainText || f.isoTime:
			n := bytes.IndexByte(b[i+1:], '"')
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
