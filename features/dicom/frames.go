package dicom

import (
	"bytes"
	"compress/flate"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/features/dicom/tag"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

const (
	// maxPixels bounds what is inflated of a deflated file: a few bytes can expand to any number of zeros.
	maxPixels = 512 * limit.MiB
	// maxFrames bounds the rows of dicom_frames, since a frame can be a single bit.
	maxFrames = 1 << 20
)

// frameRows is dicom_frames: each frame as it is stored, raw pixels or a JPEG, JPEG 2000, JPEG-LS or RLE stream.
func frameRows(_ *expr.Ctx, args []row.Value) ([]row.Row, error) {
	f, err := open([]byte(args[0].Str()))
	if err != nil {
		return nil, err
	}
	list, err := f.frames()
	if err != nil {
		return nil, err
	}
	out := make([]row.Row, len(list))
	for i, b := range list {
		out[i] = row.Row{row.NewInt(int64(i) + 1), row.NewBytes(b)}
	}
	return out, nil
}

// pixels returns the element of the pixel data, of integers or floats; ok is false in a file without.
func (f *file) pixels() (e element, ok bool, err error) {
	data := f.data
	if f.deflated {
		z := io.LimitReader(flate.NewReader(bytes.NewReader(f.packed)), int64(maxPixels)+1)
		if data, err = io.ReadAll(z); err != nil {
			return e, false, errs.SQL(codes.InvalidBinaryRepresentation, "invalid DICOM file: its deflated data is damaged")
		}
		if len(data) > int(maxPixels) {
			return e, false, errs.SQL(codes.ProgramLimitExceeded, "a deflated DICOM file can inflate to at most %s", maxPixels)
		}
	}
	c := &cursor{form: f.form, data: data}
	for {
		e, ok, err = c.next()
		if err != nil || !ok || e.tag == pixelData || e.tag == tag.FloatPixelData || e.tag == tag.DoubleFloatPixelData {
			return e, ok, err
		}
	}
}

// shape is what the attributes say about the frames.
type shape struct {
	count int
	// bits is the size of a frame that is not compressed; 0: unknown.
	bits uint64
	// offsets is the Extended Offset Table.
	offsets []byte
}

func (f *file) shape() (s shape, err error) {
	factors, subsampled := map[tag.Tag]uint64{tag.SamplesPerPixel: 1}, false
	err = f.walk(func(_ *cursor, e element) (err error) {
		switch e.tag {
		case tag.NumberOfFrames:
			if text := strings.TrimSpace(trimUID(e.value)); text != "" {
				if s.count, err = strconv.Atoi(text); err != nil || s.count < 0 {
					return errs.SQL(codes.InvalidBinaryRepresentation, "invalid DICOM file: its number of frames is not a number")
				}
			}
		case tag.Rows, tag.Columns, tag.SamplesPerPixel, tag.BitsAllocated:
			if len(e.value) == 2 {
				factors[e.tag] = uint64(f.order.Uint16(e.value))
			}
		case tag.PhotometricInterpretation:
			subsampled = strings.HasSuffix(trimUID(e.value), "_422")
		case tag.ExtendedOffsetTable:
			s.offsets = e.value
		}
		return nil
	})
	s.count, s.bits = max(s.count, 1), factors[tag.Rows]*factors[tag.Columns]*factors[tag.SamplesPerPixel]*factors[tag.BitsAllocated]
	if subsampled { // two pixels share their colour
		s.bits = s.bits / 3 * 2
	}
	if err == nil && s.count > maxFrames {
		err = errs.SQL(codes.ProgramLimitExceeded, "a DICOM file can have at most %d frames", maxFrames)
	}
	return s, err
}

func (f *file) frames() ([][]byte, error) {
	s, err := f.shape()
	if err != nil {
		return nil, err
	}
	e, ok, err := f.pixels()
	switch {
	case err != nil || !ok:
		return nil, err
	case !e.open:
		return s.native(e.value)
	case isVideo(f.syntax) && s.count > 1:
		return nil, errs.SQL(codes.FeatureNotSupported, "the frames of a video are one stream, which is not decoded")
	}
	frames, err := s.fragments(e)
	out := make([][]byte, len(frames))
	for i, parts := range frames {
		out[i] = bytes.Join(parts, nil)
	}
	return out, err
}

// native cuts pixel data that is not compressed. Frames of one bit a pixel follow each other without padding (PS3.5, 8.1.1); each is
// returned from bit 0 on.
func (s shape) native(data []byte) ([][]byte, error) {
	if s.bits == 0 {
		return [][]byte{data}, nil
	}
	size := (s.bits-1)/8 + 1
	if uint64(s.count) > 8*uint64(len(data))/s.bits {
		return nil, errs.SQL(codes.InvalidBinaryRepresentation, "invalid DICOM file: it states %d frames of %d bytes and has %d bytes of pixel data", s.count, size, len(data))
	}
	out := make([][]byte, s.count)
	for i := range out {
		first, shift := uint64(i)*s.bits/8, uint64(i)*s.bits%8
		out[i] = data[first : first+size]
		if s.bits%8 == 0 {
			continue
		}
		out[i] = make([]byte, size)
		for j := range size {
			out[i][j] = data[first+j] >> shift
			if first+j+1 < uint64(len(data)) {
				out[i][j] |= data[first+j+1] << (8 - shift)
			}
		}
		out[i][size-1] &= 1<<(s.bits%8) - 1
	}
	return out, nil
}

// fragments returns the fragments of each frame of compressed pixel data (PS3.5, A.4). They are parts of e's value.
func (s shape) fragments(e element) ([][][]byte, error) {
	seq := &cursor{form: e.inner, data: e.value}
	var list [][]byte
	var items []int // the offset of each one's item
	for seq.at < len(seq.data) {
		items = append(items, seq.at)
		_, length, err := seq.item(e.inner)
		if err != nil {
			return nil, err
		}
		list = append(list, seq.data[seq.at:seq.at+int(length)]) // checked when the element was read
		seq.at += int(length)
	}
	if len(list) < 2 {
		return nil, errs.SQL(codes.InvalidBinaryRepresentation, "invalid DICOM file: its compressed pixel data has no fragment")
	}
	table, list, items := list[0], list[1:], items[1:]
	listed := map[uint64]bool{}
	for b := s.offsets; len(b) >= 8; b = b[8:] {
		listed[e.inner.order.Uint64(b)] = true
	}
	for ; len(table) >= 4; table = table[4:] {
		listed[uint64(e.inner.order.Uint32(table))] = true
	}
	hasStart := func(i int) bool {
		return hasPrefix(list[i], jpegStart, codestreamStart, jp2Start, jpegXLStart, jpegXLBoxStart)
	}
	followsEnd := func(i int) bool { return bytes.HasSuffix(bytes.TrimRight(list[i-1], "\x00\xff"), []byte(endOfImage)) }
	// The first way to find the frames' first fragments that results in the stated number is taken.
	for _, begins := range []func(i int) bool{
		func(int) bool { return true },
		func(int) bool { return false },
		func(i int) bool { return listed[uint64(items[i]-items[0])] },
		func(i int) bool { return hasStart(i) && followsEnd(i) },
		hasStart,
		followsEnd,
	} {
		frames := [][][]byte{slices.Clone(list[:1])}
		for i := 1; i < len(list); i++ {
			if begins(i) {
				frames = append(frames, nil)
			}
			frames[len(frames)-1] = append(frames[len(frames)-1], list[i])
		}
		if len(frames) == s.count {
			return frames, nil
		}
	}
	return nil, errs.SQL(codes.FeatureNotSupported, "the file has %d frames in %d fragments and does not say which belong together", s.count, len(list))
}
