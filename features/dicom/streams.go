package dicom

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// Compressed frames can carry comments and Exif data. They are overwritten in place, so that no offset changes.

// The first bytes of a frame in each format.
const (
	jpegStart       = "\xff\xd8\xff" // JPEG-LS too
	codestreamStart = "\xff\x4f\xff\x51"
	jp2Start        = "\x00\x00\x00\x0cjP  "
	jpegXLStart     = "\xff\x0a"
	jpegXLBoxStart  = "\x00\x00\x00\x0cJXL "
	// endOfImage ends a frame of JPEG, JPEG-LS and JPEG 2000.
	endOfImage = "\xff\xd9"
)

func hasPrefix(b []byte, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(p string) bool { return bytes.HasPrefix(b, []byte(p)) })
}

// isVideo reports whether a transfer syntax is MPEG-2, H.264 or HEVC.
func isVideo(syntax string) bool {
	n, ok := strings.CutPrefix(strings.TrimSuffix(syntax, ".1"), "1.2.840.10008.1.2.4.10")
	return ok && len(n) == 1
}

// isOpaque reports whether the pixel data of a transfer syntax can hold metadata that is not cleaned: video, JPEG XL and private syntaxes.
func isOpaque(syntax string) bool {
	return isVideo(syntax) || strings.HasPrefix(syntax, "1.2.840.10008.1.2.4.11") || !strings.HasPrefix(syntax, "1.2.840.10008.")
}

// cleanPixels returns the pixel data without the comments in its frames; ok is false in a file without.
func (f *file) cleanPixels() (e element, ok bool, err error) {
	if e, ok, err = f.pixels(); err != nil || !ok || !e.open || isVideo(f.syntax) {
		return e, ok, err
	}
	if f.guessed {
		return e, false, errs.SQL(codes.FeatureNotSupported, "the DICOM file has compressed pixel data and does not name its transfer syntax")
	}
	e.vr, e.value = "OB", bytes.Clone(e.value)
	shape, err := f.shape()
	if err != nil {
		return e, false, err
	}
	frames, err := shape.fragments(e)
	for _, parts := range frames {
		stream := bytes.Join(parts, nil)
		if !blankMetadata(stream) {
			return e, false, errs.SQL(codes.InvalidBinaryRepresentation, "invalid DICOM file: a compressed frame is damaged, so its comments cannot be removed")
		}
		for _, part := range parts {
			stream = stream[copy(part, stream):]
		}
	}
	return e, true, err
}

// blankMetadata overwrites the metadata of a frame, and reports whether its structure is valid.
func blankMetadata(b []byte) bool {
	switch {
	case hasPrefix(b, jpegStart):
		return blankJPEG(b)
	case hasPrefix(b, codestreamStart):
		return blankCodestream(b)
	case hasPrefix(b, jp2Start):
		return blankBoxes(b)
	}
	return true
}

func fillSpaces(b []byte) {
	for i := range b {
		b[i] = ' '
	}
}

// segment returns the contents of the marker segment at the start of b.
func segment(b []byte) (contents []byte, ok bool) {
	if len(b) < 4 {
		return nil, false
	}
	end := 2 + int(binary.BigEndian.Uint16(b[2:]))
	if end < 4 || end > len(b) {
		return nil, false
	}
	return b[4:end], true
}

// blankJPEG turns comments and application segments into blank comments, except those that decoders need for colours.
func blankJPEG(b []byte) bool {
	for {
		at := bytes.IndexByte(b, 0xff)
		if at < 0 || at == len(b)-1 {
			return true
		}
		b = b[at:]
		marker := b[1]
		switch {
		case marker == endOfImage[1]:
			clear(b[2:])
			return true
		case marker < 0xc0 || marker >= 0xd0 && marker <= 0xd8 || marker == 0xff: // coded data, a marker without a segment, or fill
			b = b[1:]
			continue
		}
		contents, ok := segment(b)
		if !ok {
			return false
		}
		switch {
		case marker == 0xe0 && hasPrefix(contents, "JFIF\x00") && len(contents) >= 14:
			clear(contents[14:]) // a thumbnail
		case marker == 0xe2 && hasPrefix(contents, "ICC_PROFILE\x00"), marker == 0xee && hasPrefix(contents, "Adobe") && len(contents) == 12,
			marker == 0xe8 && hasPrefix(contents, "mrfx") && len(contents) == 5:
		case marker >= 0xe0 && marker <= 0xef || marker == 0xfe:
			b[1] = 0xfe
			fillSpaces(contents)
		}
		b = b[4+len(contents):]
	}
}

// blankCodestream blanks the comments in the main header and the tile-part headers of JPEG 2000 (ITU-T T.800, Annex A).
func blankCodestream(b []byte) bool {
	const comment, startOfTile, startOfData = 0x64, 0x90, 0x93
	tileEnd := 0
	for at := 2; at+1 < len(b); {
		switch marker := b[at+1]; {
		case b[at] != 0xff:
			return false
		case marker == endOfImage[1]:
			clear(b[at+2:])
			return true
		case marker == startOfData && tileEnd <= at: // the last tile-part need not state its length
			return true
		case marker == startOfData:
			at = tileEnd
			continue
		}
		contents, ok := segment(b[at:])
		switch {
		case !ok:
			return false
		case b[at+1] == comment && len(contents) > 2:
			fillSpaces(contents[2:])
		case b[at+1] == startOfTile && len(contents) >= 6:
			tileEnd = at + int(binary.BigEndian.Uint32(contents[2:]))
		}
		at += 4 + len(contents)
	}
	return true
}

// blankBoxes frees the boxes of a JP2 file that a decoder does not need.
func blankBoxes(b []byte) bool {
	for len(b) >= 8 {
		size, header := uint64(binary.BigEndian.Uint32(b)), uint64(8)
		if size == 1 && len(b) >= 16 {
			size, header = binary.BigEndian.Uint64(b[8:]), 16
		} else if size == 0 {
			size = uint64(len(b))
		}
		if size < header || size > uint64(len(b)) {
			return false
		}
		switch contents := b[header:size]; string(b[4:8]) {
		case "jP  ", "ftyp", "jp2h":
		case "jp2c":
			if !blankCodestream(contents) {
				return false
			}
		default:
			copy(b[4:], "free")
			clear(contents)
		}
		b = b[size:]
	}
	return true
}
