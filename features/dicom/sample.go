package dicom

import (
	"encoding/binary"
	"fmt"
	"math"
	"os"
	"path/filepath"

	"github.com/miracledb/miracledb/features/dicom/tag"
	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/features"
)

// phantom is an invented examination, which `dicom sample` writes and tests read.
type phantom struct {
	patient, name, modality, date string
	study, instance               int
}

var phantoms = []phantom{
	{"P1", "Phantom^Ada", "CT", "20260302", 1, 1}, {"P1", "Phantom^Ada", "CT", "20260302", 1, 2}, {"P1", "Phantom^Ada", "CT", "20260302", 1, 3},
	{"P2", "Phantom^Bea", "MR", "20260302", 2, 1}, {"P2", "Phantom^Bea", "MR", "20260302", 2, 2}, {"P3", "Phantom^Cy", "CT", "20260303", 3, 1},
}

const side = 32

// file writes the phantom in a transfer syntax that leaves pixels as they are.
func (p phantom) file(syntax string, f form) []byte {
	uid := func(kind string, n int) string { return fmt.Sprintf("1.2.826.0.1.3680043.10.1.%s.%d", kind, n) }
	var out []byte
	add := func(t tag.Tag, value string) {
		info, _ := tag.Find(t)
		out = write(out, f, element{tag: t, vr: info.VRs[0]}, []byte(value))
	}
	number := func(t tag.Tag, n uint16) {
		out = write(out, f, element{tag: t, vr: "US"}, f.order.(binary.AppendByteOrder).AppendUint16(nil, n))
	}
	instance := uid("3", 100*p.study+p.instance)
	add(tag.SpecificCharacterSet, "ISO_IR 192")
	add(tag.SOPClassUID, "1.2.840.10008.5.1.4.1.1.7")
	add(tag.SOPInstanceUID, instance)
	add(tag.StudyDate, p.date)
	add(tag.StudyTime, "101500")
	add(tag.AccessionNumber, "")
	add(tag.Modality, p.modality)
	add(tag.Manufacturer, "Phantom")
	add(tag.ReferringPhysicianName, "")
	add(tag.StudyDescription, "Test object")
	add(tag.PatientName, p.name)
	add(tag.PatientID, p.patient)
	add(tag.PatientBirthDate, "")
	add(tag.PatientSex, "O")
	add(tag.StudyInstanceUID, uid("1", p.study))
	add(tag.SeriesInstanceUID, uid("2", p.study))
	add(tag.SeriesNumber, "1")
	add(tag.InstanceNumber, fmt.Sprint(p.instance))
	number(tag.SamplesPerPixel, 1)
	add(tag.PhotometricInterpretation, "MONOCHROME2")
	number(tag.Rows, side)
	number(tag.Columns, side)
	number(tag.BitsAllocated, 8)
	number(tag.BitsStored, 8)
	number(tag.HighBit, 7)
	number(tag.PixelRepresentation, 0)
	add(tag.BurnedInAnnotation, "NO")
	pixels := make([]byte, side*side)
	for i := range pixels { // a ball
		x, y := float64(i%side)-side/2, float64(i/side)-side/2
		pixels[i] = byte(255 * math.Max(0, 1-math.Hypot(x, y)/(side/2)))
	}
	out = write(out, f, element{tag: pixelData, vr: "OW"}, pixels)

	little := form{binary.LittleEndian, false}
	meta := write(nil, little, element{tag: tag.MediaStorageSOPClassUID, vr: "UI"}, []byte("1.2.840.10008.5.1.4.1.1.7"))
	meta = write(meta, little, element{tag: tag.MediaStorageSOPInstanceUID, vr: "UI"}, []byte(instance))
	meta = write(meta, little, element{tag: syntaxElement, vr: "UI"}, []byte(syntax))
	head := append(make([]byte, 128), "DICM"...)
	head = write(head, little, element{tag: tag.FileMetaInformationGroupLength, vr: "UL"}, binary.LittleEndian.AppendUint32(nil, uint32(len(meta))))
	return append(append(head, meta...), out...)
}

func newSample(t features.Tools) *cobra.Command {
	return &cobra.Command{
		Use:     "sample DIR",
		Short:   "Write a few small images of a test object",
		Example: "  miracledb dicom sample scans",
		Args: func(c *cobra.Command, args []string) error {
			if len(args) != 1 {
				return t.Usage(fmt.Errorf("%s takes one folder\nhint: see %s --help", c.CommandPath(), c.CommandPath()))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return err
			}
			for _, p := range phantoms {
				name := filepath.Join(args[0], fmt.Sprintf("%s-%d-%d.dcm", p.modality, p.study, p.instance))
				if err := os.WriteFile(name, p.file("1.2.840.10008.1.2.1", form{binary.LittleEndian, false}), 0o644); err != nil {
					return err
				}
			}
			fmt.Fprintf(cmd.OutOrStdout(), "%d files in %s\n", len(phantoms), args[0])
			return nil
		},
	}
}
