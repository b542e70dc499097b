// Package varint reads messages that consist of varints and counted bytes, as encoding/binary appends them.
package varint

import (
	"encoding/binary"

	"github.com/miracledb/miracledb/internal/errs"
)

// Decoder reads the fields of a message in order. After the first fault it returns zeros, so the caller checks Err once, at the end.
type Decoder struct {
	rest []byte
	err  error
}

// NewDecoder returns a Decoder whose results share the memory of p.
func NewDecoder(p []byte) Decoder { return Decoder{rest: p} }

// Rest returns the bytes that have not been read.
func (d *Decoder) Rest() []byte { return d.rest }

// Err returns errs.Corrupt after a fault.
func (d *Decoder) Err() error { return d.err }

// Done reports whether the whole message was read without a fault.
func (d *Decoder) Done() bool { return d.err == nil && len(d.rest) == 0 }

// Fail records a fault.
func (d *Decoder) Fail() {
	d.rest = nil
	if d.err == nil {
		d.err = errs.New(errs.Corrupt, "truncated or malformed")
	}
}

// Uint reads an unsigned varint.
func (d *Decoder) Uint() uint64 {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 {
		d.Fail()
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

// Int reads a signed varint.
func (d *Decoder) Int() int64 {
	v := d.Uint()
	return int64(v>>1) ^ -int64(v&1)
}

// Count reads the length of a list whose elements take at least one byte each.
func (d *Decoder) Count() int { return d.CountOf(1) }

// CountOf reads the length of a list whose elements take at least size bytes each, so that the message's size bounds an allocation.
func (d *Decoder) CountOf(size int) int {
	n := d.Uint()
	if n > uint64(len(d.rest)/size) {
		d.Fail()
		return 0
	}
	return int(n)
}

// Take reads n bytes.
func (d *Decoder) Take(n int) []byte {
	if n > len(d.rest) {
		d.Fail()
		return nil
	}
	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}

// Bytes reads a length and that many bytes.
func (d *Decoder) Bytes() []byte { return d.Take(d.Count()) }

// Text is Bytes as a string.
func (d *Decoder) Text() string { return string(d.Bytes()) }
