package dicom

import (
	"bytes"
	"compress/flate"
	"encoding/binary"
	"math"
	"slices"

	"github.com/miracledb/miracledb/features/dicom/tag"
)

// implementationUID names this program in the files that it writes.
const implementationUID = "2.25.195163708223470521908325176437581063417"

// metaForm is how the file meta information is written.
var metaForm = form{binary.LittleEndian, false}

func appendTag(out []byte, o binary.ByteOrder, t tag.Tag) []byte {
	a := o.(binary.AppendByteOrder)
	return a.AppendUint16(a.AppendUint16(out, t.Group), t.Element)
}

// write appends an element with a value, padded to an even length. An open element is encapsulated pixel data.
func write(out []byte, f form, e element, value []byte) []byte {
	out = appendTag(out, f.order, e.tag)
	a := f.order.(binary.AppendByteOrder)
	pad := len(value) % 2
	n := uint32(len(value) + pad)
	if e.open {
		n, pad = undefined, 0
	}
	switch {
	case f.implicit:
		out = a.AppendUint32(out, n)
	case hasLongLength(e.vr):
		out = a.AppendUint32(append(out, e.vr[0], e.vr[1], 0, 0), n)
	case n > math.MaxUint16: // PS3.5, 6.2.2
		out = a.AppendUint32(append(out, 'U', 'N', 0, 0), n)
	default:
		out = a.AppendUint16(append(out, e.vr...), uint16(n))
	}
	out = append(out, value...)
	switch {
	case e.open:
		return a.AppendUint32(appendTag(out, f.order, sequenceEnd), 0)
	case pad == 0:
		return out
	case e.vr == "UI" || e.vr == "UN" || e.vr[0] == 'O':
		return append(out, 0)
	}
	return append(out, ' ')
}

// writeDataset appends elements in the order of their tags. Of two with one tag it takes the first.
func writeDataset(out []byte, f form, list []element) []byte {
	slices.SortStableFunc(list, func(a, b element) int { return a.tag.Compare(b.tag) })
	for i, e := range list {
		if i == 0 || e.tag != list[i-1].tag {
			out = write(out, f, e, e.value)
		}
	}
	return out
}

// writeItem appends an item of a sequence.
func writeItem(out []byte, f form, list ...element) []byte {
	data := writeDataset(nil, f, list)
	out = f.order.(binary.AppendByteOrder).AppendUint32(appendTag(out, f.order, item), uint32(len(data)))
	return append(out, data...)
}

// newElement returns an element of the dictionary.
func newElement[V string | []byte](t tag.Tag, value V) element {
	info, _ := tag.Find(t)
	return element{tag: t, vr: info.VRs[0], value: []byte(value)}
}

// writeCode appends an item with a code of the standard's own scheme.
func writeCode(out []byte, f form, value, meaning string) []byte {
	return writeItem(out, f, newElement(tag.CodeValue, value), newElement(tag.CodingSchemeDesignator, "DCM"), newElement(tag.CodeMeaning, meaning))
}

// writeFile returns a file of PS3.10: an empty preamble, the file meta information and a dataset.
func writeFile(syntax string, list []element) ([]byte, error) {
	meta := []element{newElement(tag.FileMetaInformationVersion, "\x00\x01"), newElement(syntaxElement, syntax),
		newElement(tag.ImplementationClassUID, implementationUID)}
	for _, e := range list {
		switch e.tag {
		case tag.SOPClassUID:
			meta = append(meta, newElement(tag.MediaStorageSOPClassUID, e.value))
		case tag.SOPInstanceUID:
			meta = append(meta, newElement(tag.MediaStorageSOPInstanceUID, e.value))
		}
	}
	header := writeDataset(nil, metaForm, meta)
	out := append(make([]byte, 128), "DICM"...)
	out = write(out, metaForm, element{tag: tag.FileMetaInformationGroupLength, vr: "UL"}, binary.LittleEndian.AppendUint32(nil, uint32(len(header))))
	out = append(out, header...)
	f, deflated := formOf(syntax)
	if !deflated {
		return writeDataset(out, f, list), nil
	}
	packed := bytes.NewBuffer(out)
	z, err := flate.NewWriter(packed, flate.DefaultCompression)
	if err == nil {
		_, err = z.Write(writeDataset(nil, f, list))
	}
	if err == nil {
		err = z.Close()
	}
	packed.Write(make([]byte, packed.Len()%2))
	return packed.Bytes(), err
}
