package dicom

import (
	"bytes"
	"compress/flate"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/features/dicom/tag"
)

// ending describes how a file ends. A file truncated between two elements cannot be distinguished from a shorter complete one.
type ending uint8

const (
	withPixels      ending = iota
	withoutPixels          // its class needs none, or is unknown
	strippedOfImage        // it describes an image and has no pixel data
)

// imageClasses are common SOP classes, below storageClasses, that have pixel data. Other images are recognized by their Rows.
var imageClasses = []string{".1", ".1.1", ".1.2", ".2", ".2.1", ".3.1", ".4", ".4.1", ".6.1", ".7", ".12.1", ".20", ".128"}

var errTruncated = errors.New("it is truncated: it ends within its pixel data")

// endingOf checks that a file has all of its pixel data. b is the beginning of the file r, or all of it.
func endingOf(b []byte, r io.ReaderAt, size int64) (ending, error) {
	f, err := open(b)
	if err != nil {
		return 0, err
	}
	c, end := &cursor{form: f.form, data: f.data}, withoutPixels
	err = f.walk(func(read *cursor, e element) error {
		c.at = read.at
		switch {
		case e.tag == tag.FloatPixelData, e.tag == tag.DoubleFloatPixelData:
			end = withPixels
		case e.tag == tag.Rows, e.tag == tag.SOPClassUID && slices.Contains(imageClasses, strings.TrimPrefix(trimUID(e.value), storageClasses)):
			end = strippedOfImage
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	if t, ok := c.peek(); !ok || t != pixelData {
		return end, nil
	}
	if f.deflated {
		z := flate.NewReader(io.NewSectionReader(r, int64(len(b)-len(f.packed)), size))
		if _, err := io.CopyN(io.Discard, z, int64(maxPixels)); err != nil && err != io.EOF {
			return 0, errors.New("its deflated data is truncated or damaged")
		}
		return withPixels, nil
	}
	length, err := c.head(&element{tag: pixelData})
	if err != nil {
		return 0, err
	}
	at := int64(len(b) - len(f.data) + c.at)
	switch {
	case length != undefined && at+int64(length) > size:
		return 0, errTruncated
	case length != undefined:
		return withPixels, nil
	case int64(len(b)) == size:
		r = bytes.NewReader(b)
	}
	return withPixels, passFragments(r, at, f.form)
}

// passFragments reads the heads of the fragments of compressed pixel data, up to their delimiter.
func passFragments(r io.ReaderAt, at int64, f form) error {
	for head := make([]byte, 8); ; {
		if n, err := r.ReadAt(head, at); n < len(head) && err == io.EOF {
			return errTruncated
		} else if n < len(head) {
			return err
		}
		t, length, err := (&cursor{data: head}).item(f)
		if err != nil || t == sequenceEnd {
			return err
		}
		at += int64(len(head)) + int64(length)
	}
}
