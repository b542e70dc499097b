package dicom

import (
	"bytes"
	"compress/flate"
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	"github.com/miracledb/miracledb/features/dicom/tag"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
)

const (
	// maxDepth bounds sequences within sequences; real files have about five.
	maxDepth = 32
	// maxHeader bounds what is inflated of a deflated file before its pixel data.
	maxHeader = 16 * limit.MiB
	undefined = 0xffffffff
)

var (
	pixelData     = tag.Tag{Group: 0x7fe0, Element: 0x0010}
	item          = tag.Tag{Group: 0xfffe, Element: 0xe000}
	itemEnd       = tag.Tag{Group: 0xfffe, Element: 0xe00d}
	sequenceEnd   = tag.Tag{Group: 0xfffe, Element: 0xe0dd}
	syntaxElement = tag.Tag{Group: 0x0002, Element: 0x0010}
)

// form is how elements are written.
type form struct {
	order    binary.ByteOrder
	implicit bool
}

// element is one element; value is a part of the file's bytes.
type element struct {
	tag   tag.Tag
	vr    string
	value []byte
	// open is set where the file states no length: value ends before the delimiter.
	open bool
	// inner is how the items of a sequence are written.
	inner form
}

// cursor reads elements one after the other.
type cursor struct {
	form
	data  []byte
	at    int
	depth int
	// signed is set if the pixels are signed. Elements of type "US or SS" are then signed too.
	signed bool
}

// errShort is in the chain of errors of files that end too early.
var errShort = errors.New("the file ends too early")

func fault(at int, format string, args ...any) error {
	e := errs.SQL(codes.InvalidBinaryRepresentation, "invalid DICOM file: "+format, args...)
	return e.WithDetail("The fault is at byte %d.", at)
}

func (c *cursor) short(what string) error {
	e := errs.SQL(codes.InvalidBinaryRepresentation, "invalid DICOM file: it ends within %s", what)
	e.Err = errShort
	return e
}

func (c *cursor) peek() (t tag.Tag, ok bool) {
	if len(c.data)-c.at < 8 {
		return t, false
	}
	return tag.Tag{Group: c.order.Uint16(c.data[c.at:]), Element: c.order.Uint16(c.data[c.at+2:])}, true
}

// next reads the next element; ok is false at the end of the data or of an item without a length.
func (c *cursor) next() (e element, ok bool, err error) {
	if c.at == len(c.data) {
		return e, false, nil
	}
	if e.tag, ok = c.peek(); !ok {
		return e, false, c.short("an element")
	}
	start := c.at
	if e.tag.Group == 0xfffe {
		if e.tag == itemEnd {
			c.at += 8
			return e, false, nil
		}
		return e, false, fault(start, "an item outside a sequence")
	}
	length, err := c.head(&e)
	if err != nil {
		return e, false, err
	}
	e.inner = c.form
	if length == undefined {
		if e.vr != "SQ" && e.vr != "UN" && e.tag != pixelData {
			return e, false, fault(start, "element %v of type %s has no length", e.tag, e.vr)
		}
		if e.vr == "UN" { // PS3.5, 6.2.2, note 2
			e.vr, e.inner = "SQ", form{binary.LittleEndian, true}
		}
		e.open = true
		e.value, err = c.open(e.inner, e.tag == pixelData)
		return e, err == nil, err
	}
	if uint64(length) > uint64(len(c.data)-c.at) {
		return e, false, c.short("element " + e.tag.String())
	}
	e.value = c.data[c.at : c.at+int(length)]
	c.at += int(length)
	if e.tag == tag.PixelRepresentation && length == 2 {
		c.signed = c.order.Uint16(e.value) == 1
	}
	if e.vr == "UN" && !c.implicit && c.order == binary.LittleEndian {
		// A writer that did not know the type has passed the value on in implicit little endian (PS3.5, 6.2.2, note 2).
		if e.vr = c.dictionaryVR(e.tag); e.vr == "SQ" {
			e.inner = form{binary.LittleEndian, true}
		}
	}
	return e, true, nil
}

// head reads an element's type and length.
func (c *cursor) head(e *element) (length uint32, err error) {
	if c.implicit {
		e.vr = c.dictionaryVR(e.tag)
		length = c.order.Uint32(c.data[c.at+4:])
		c.at += 8
		return length, nil
	}
	switch e.vr = string(c.data[c.at+4 : c.at+6]); {
	case hasShortLength(e.vr):
		length = uint32(c.order.Uint16(c.data[c.at+6:]))
		c.at += 8
	case hasLongLength(e.vr):
		if len(c.data)-c.at < 12 {
			return 0, c.short("an element")
		}
		length = c.order.Uint32(c.data[c.at+8:])
		c.at += 12
	default:
		return 0, fault(c.at, "element %v has the type %q", e.tag, e.vr)
	}
	return length, nil
}

// hasShortLength and hasLongLength report whether a value representation has a length of 16 or of 32 bits.
func hasShortLength(vr string) bool {
	switch vr {
	case "AE", "AS", "AT", "CS", "DA", "DS", "DT", "FD", "FL", "IS", "LO", "LT", "PN", "SH", "SL", "SS", "ST", "TM", "UI", "UL", "US":
		return true
	}
	return false
}

func hasLongLength(vr string) bool {
	switch vr {
	case "OB", "OD", "OF", "OL", "OV", "OW", "SQ", "SV", "UC", "UN", "UR", "UT", "UV":
		return true
	}
	return false
}

// open passes over the items of a sequence without a length, or over the fragments of compressed pixel data, and returns
// their bytes.
func (c *cursor) open(inner form, fragments bool) ([]byte, error) {
	start := c.at
	for {
		t, length, err := c.item(inner)
		if err != nil {
			return nil, err
		}
		if t == sequenceEnd {
			return c.data[start : c.at-8], nil
		}
		if length != undefined {
			if uint64(length) > uint64(len(c.data)-c.at) {
				return nil, c.short("an item")
			}
			c.at += int(length)
			continue
		}
		if fragments {
			return nil, fault(c.at, "a fragment of pixel data has no length")
		}
		in, err := c.within(c.data[:len(c.data):len(c.data)], inner)
		if err != nil {
			return nil, err
		}
		in.at = c.at
		for ok := true; ok; {
			if in.at == len(in.data) {
				return nil, c.short("an item")
			}
			if _, ok, err = in.next(); err != nil {
				return nil, err
			}
		}
		c.at = in.at
	}
}

func (c *cursor) within(data []byte, f form) (*cursor, error) {
	if c.depth >= maxDepth {
		return nil, errs.SQL(codes.ProgramLimitExceeded, "a DICOM file can have at most %d nested sequences", maxDepth)
	}
	return &cursor{form: f, data: data, depth: c.depth + 1, signed: c.signed}, nil
}

// item reads the head of an item or the end of the sequence.
func (c *cursor) item(inner form) (t tag.Tag, length uint32, err error) {
	if len(c.data)-c.at < 8 {
		return t, 0, c.short("a sequence")
	}
	t = tag.Tag{Group: inner.order.Uint16(c.data[c.at:]), Element: inner.order.Uint16(c.data[c.at+2:])}
	if t != item && t != sequenceEnd {
		return t, 0, fault(c.at, "element %v where an item of a sequence is expected", t)
	}
	length = inner.order.Uint32(c.data[c.at+4:])
	c.at += 8
	return t, length, nil
}

// items calls f with a cursor for each item of a sequence.
func (c *cursor) items(e element, f func(*cursor) error) error {
	seq, err := c.within(e.value, e.inner)
	if err != nil {
		return err
	}
	for seq.at < len(seq.data) {
		t, length, err := seq.item(e.inner)
		if err != nil {
			return err
		}
		if t == sequenceEnd {
			return nil
		}
		in := *seq
		switch {
		case length == undefined:
		case uint64(length) > uint64(len(seq.data)-seq.at):
			return c.short("an item")
		default:
			in.data = seq.data[:seq.at+int(length)]
		}
		if err := f(&in); err != nil {
			return err
		}
		if length != undefined {
			seq.at += int(length)
			continue
		}
		for ok := true; ok; { // f may have stopped early
			if _, ok, err = seq.next(); err != nil {
				return err
			}
		}
	}
	return nil
}

// file is a file's parts.
type file struct {
	syntax string
	// guessed is set if the file names no transfer syntax.
	guessed bool
	form
	deflated bool
	// data is the dataset. For a deflated file it is the part inflated so far, which includes everything before the pixel data.
	data []byte
	// packed is the deflated dataset.
	packed []byte
}

// start returns where the elements of a file begin; ok is false if it is not DICOM. A file may lack the preamble, the letters DICM or the
// file meta information. It then begins with a known element of group 2 or 8.
func start(b []byte) (at int, ok bool) {
	switch {
	case len(b) >= 132 && string(b[128:132]) == "DICM":
		return 132, true
	case bytes.HasPrefix(b, []byte("DICM\x02\x00")):
		return 4, true
	}
	f := guessForm(b)
	t, ok := (&cursor{form: f, data: b}).peek()
	_, known := tag.Find(t)
	if !ok || !known || t.Group != 2 && t.Group != 8 {
		return 0, false
	}
	const longestFirst = 1024 // the attributes that can come first are short
	if !f.implicit {
		return 0, true
	}
	length := f.order.Uint32(b[4:])
	return 0, f.order == binary.LittleEndian && length <= longestFirst && (t.Element != 0 || length == 4)
}

// guessForm returns the form of a dataset by its first element.
func guessForm(b []byte) form {
	if len(b) < 6 {
		return metaForm
	}
	f := form{binary.LittleEndian, !hasShortLength(string(b[4:6])) && !hasLongLength(string(b[4:6]))}
	if b[0] == 0 && b[1] != 0 && !f.implicit {
		f.order = binary.BigEndian
	}
	return f
}

// open finds the parts of a file and validates the elements before its pixel data.
func open(b []byte) (*file, error) {
	at, ok := start(b)
	if !ok {
		return nil, errs.SQL(codes.InvalidBinaryRepresentation, "not a DICOM file: it has no DICM at byte 128, and does not begin with an element")
	}
	f := &file{}
	c := &cursor{form: form{binary.LittleEndian, guessForm(b[at:]).implicit}, data: b, at: at}
	for {
		t, ok := c.peek()
		if !ok || t.Group != 2 {
			break
		}
		e, _, err := c.next()
		if err != nil {
			return nil, err
		}
		if e.tag == syntaxElement {
			f.syntax = trimUID(e.value)
		}
	}
	f.choose(b[c.at:])
	if f.deflated {
		return f, f.inflate()
	}
	return f, f.walk(func(*cursor, element) error { return nil })
}

// The transfer syntaxes that only say how elements are written.
const (
	implicitLittle = "1.2.840.10008.1.2"
	explicitLittle = "1.2.840.10008.1.2.1"
	explicitBig    = "1.2.840.10008.1.2.2"
)

// formOf returns how a transfer syntax writes a dataset (PS3.5, Annex A).
func formOf(syntax string) (f form, deflated bool) {
	if syntax == explicitBig {
		return form{binary.BigEndian, false}, false
	}
	return form{binary.LittleEndian, syntax == implicitLittle},
		syntax == "1.2.840.10008.1.2.1.99" || syntax == "1.2.840.10008.1.2.4.95" || syntax == "1.2.840.10008.1.2.4.205"
}

// choose sets how the dataset is read.
func (f *file) choose(data []byte) {
	seen := guessForm(data)
	if f.guessed = f.syntax == ""; f.guessed {
		f.syntax = map[form]string{{binary.LittleEndian, true}: implicitLittle, metaForm: explicitLittle, {binary.BigEndian, false}: explicitBig}[seen]
	}
	if f.form, f.deflated = formOf(f.syntax); f.deflated {
		f.packed = data
	} else {
		f.data = data
		if len(data) >= 6 {
			f.implicit = seen.implicit // some programs name the wrong syntax
		}
	}
}

// inflate gets as much of a deflated dataset as holds the elements before the pixel data.
func (f *file) inflate() error {
	z := flate.NewReader(bytes.NewReader(f.packed))
	var buf bytes.Buffer
	for size := int64(64 * limit.KiB); ; size *= 4 {
		n, err := io.CopyN(&buf, z, size)
		if err != nil && err != io.EOF {
			return errs.SQL(codes.InvalidBinaryRepresentation, "invalid DICOM file: its deflated data is damaged")
		}
		f.data = buf.Bytes()
		end := 0
		err = f.walk(func(c *cursor, _ element) error { end = c.at; return nil })
		if more := errors.Is(err, errShort) || err == nil && end == len(f.data); n < size || !more {
			return err
		}
		if int64(buf.Len()) > int64(maxHeader) {
			return errs.SQL(codes.ProgramLimitExceeded, "a deflated DICOM file can have at most %s before its pixel data", maxHeader)
		}
	}
}

// walk calls f for the elements of the dataset that come before the pixel data.
func (f *file) walk(visit func(c *cursor, e element) error) error {
	c := &cursor{form: f.form, data: f.data}
	for {
		if t, ok := c.peek(); ok && t == pixelData {
			return nil
		}
		e, ok, err := c.next()
		if err != nil || !ok {
			return err
		}
		if err := visit(c, e); err != nil {
			return err
		}
	}
}

// dictionaryVR is the type of an element that is written without one.
func (c *cursor) dictionaryVR(t tag.Tag) string {
	switch {
	case t.Element == 0:
		return "UL"
	case tag.IsPrivate(t.Group):
		if t.Element >= 0x10 && t.Element <= 0xff {
			return "LO" // a private creator
		}
		return "UN"
	}
	info, ok := tag.Find(t)
	if !ok {
		return "UN"
	}
	if c.signed && slices.Contains(info.VRs, "SS") {
		return "SS"
	}
	return info.VRs[0]
}

func trimUID(b []byte) string { return string(bytes.TrimRight(b, "\x00 ")) }
