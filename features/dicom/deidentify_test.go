package dicom

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"image"
	"image/jpeg"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/features/dicom/tag"
	"github.com/miracledb/miracledb/internal/errs"
)

const (
	ctClass   = storageClasses + ".2"
	srClass   = storageClasses + ".88.33"
	jpegBased = "1.2.840.10008.1.2.4.50"
)

// build returns a file of elements, which is a CT image unless they name another class.
func build(t *testing.T, syntax string, list ...element) []byte {
	t.Helper()
	b, err := writeFile(syntax, append(list, newElement(tag.SOPClassUID, ctClass), newElement(tag.SOPInstanceUID, "1.2.3")))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func short(t tag.Tag, n uint16) element {
	return newElement(t, binary.LittleEndian.AppendUint16(nil, n))
}

// encapsulated returns pixel data of fragments, without an offset table.
func encapsulated(fragments ...string) element {
	e := element{tag: pixelData, vr: "OB", open: true}
	for _, f := range append([]string{""}, fragments...) {
		e.value = append(binary.LittleEndian.AppendUint32(appendTag(e.value, binary.LittleEndian, item), uint32(len(f))), f...)
	}
	return e
}

func cleaned(t *testing.T, b []byte, o options) ([]byte, map[string]attribute) {
	t.Helper()
	out, _, err := deidentify(b, o, nil)
	if err != nil {
		t.Fatal(err)
	}
	tags, err := header(out, nil)
	if err != nil {
		t.Fatal(err)
	}
	return out, tags
}

func framesOf(t *testing.T, b []byte) [][]byte {
	t.Helper()
	f, err := open(b)
	if err != nil {
		t.Fatal(err)
	}
	list, err := f.frames()
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// No attribute of table E.1-1 keeps its value: at the top or nested, with or without its type in the file, required or not.
func TestWholeProfile(t *testing.T) {
	const secret = "19840229"
	for syntax, f := range syntaxes {
		for attribute, code := range basicProfile() {
			e := element{tag: attribute, vr: "SQ"} // also for those that are newer than the dictionary
			if info, ok := tag.Find(attribute); ok {
				e.vr = info.VRs[0]
			}
			switch e.value = []byte(secret); {
			case attribute.Group < 8:
				continue
			case code == "X/Z/U*":
				e.value = writeItem(nil, f, newElement(tag.Tag{Group: 8, Element: 0x1155}, secret))
			case e.vr == "SQ":
				e.value = writeCode(nil, f, secret, secret)
			}
			nested := newElement(tag.Tag{Group: 0x5200, Element: 0x9229}, writeItem(nil, f, e))
			for _, class := range []string{ctClass, srClass, "1.2.3.4"} {
				if out, _ := cleaned(t, build(t, syntax, e, nested, newElement(tag.SOPClassUID, class)), options{}); bytes.Contains(out, []byte(secret)) {
					t.Errorf("%s, class %s: %v (%s) keeps its value", syntax, class, attribute, code)
				}
			}
		}
	}
}

func TestRequiredAttributesStay(t *testing.T) {
	contentDate, reference := tag.Tag{Group: 8, Element: 0x23}, tag.Tag{Group: 0x20, Element: 0x1040}
	list := []element{newElement(contentDate, "20200202"), newElement(reference, "SN"), newElement(tag.PatientIdentityRemoved, "NO"),
		newElement(tag.ContentSequence, writeItem(nil, explicit, newElement(tag.TextValue, "Erika")))}
	out, ct := cleaned(t, build(t, explicitLittle, list...), options{})
	if a, ok := ct["00201040"]; !ok || a.Value != nil || ct["00080023"].Value != nil || bytes.Count(out, []byte("\x12\x00\x62\x00CS")) != 1 {
		t.Errorf("a CT image: %v", ct)
	}
	_, report := cleaned(t, build(t, explicitLittle, append(list, newElement(tag.SOPClassUID, srClass))...), options{})
	if got := fmt.Sprint(report["00080023"].Value, report["0040A730"].Value); !strings.HasPrefix(got, "[19000101]") || !strings.Contains(got, dummyText) {
		t.Errorf("a report: %s", got)
	}
	out, _ = cleaned(t, build(t, explicitLittle, newElement(tag.EncapsulatedDocument, "Erika"), newElement(tag.MIMETypeOfEncapsulatedDocument, "application/pdf")), options{})
	if !bytes.Contains(out, []byte(emptyPDF)) {
		t.Errorf("a document: %q", out)
	}
	for _, at := range []string{"1 0 obj", "2 0 obj", "3 0 obj"} {
		if !strings.Contains(emptyPDF, fmt.Sprintf("%010d 00000 n", strings.Index(emptyPDF, at))) {
			t.Errorf("the PDF's index lacks %s at %d", at, strings.Index(emptyPDF, at))
		}
	}
	if !strings.Contains(emptyPDF, fmt.Sprintf("startxref\n%d\n", strings.Index(emptyPDF, "xref"))) {
		t.Errorf("the PDF's index is at %d", strings.Index(emptyPDF, "xref"))
	}
}

func TestBurnedInText(t *testing.T) {
	ultrasound, rows := newElement(tag.SOPClassUID, storageClasses+".6.1"), short(tag.Rows, 1)
	for name, c := range map[string]struct {
		list []element
		want string
	}{
		"CT":                    {nil, "YES"},
		"burned in":             {[]element{newElement(tag.BurnedInAnnotation, "YES"), newElement(tag.PatientIdentityRemoved, "YES")}, "NO"},
		"in lower case":         {[]element{newElement(tag.BurnedInAnnotation, " yes")}, "NO"},
		"a face":                {[]element{newElement(tag.RecognizableVisualFeatures, "YES")}, "NO"},
		"an embedded overlay":   {[]element{short(tag.Tag{Group: 0x6000, Element: 0x0100}, 16)}, "NO"},
		"ultrasound":            {[]element{ultrasound}, "NO"},
		"ultrasound that is ok": {[]element{ultrasound, newElement(tag.BurnedInAnnotation, "NO")}, "YES"},
	} {
		b := build(t, explicitLittle, append(c.list, rows, newElement(pixelData, "ab"))...)
		for range 2 { // a second pass must not change the verdict
			var tags map[string]attribute
			if b, tags = cleaned(t, b, options{}); tags["00120062"].Value[0] != c.want {
				t.Errorf("%s: Patient Identity Removed is %v", name, tags["00120062"].Value)
			}
		}
	}
}

func TestPseudonymsAndShiftedDates(t *testing.T) {
	study := func(id, date, secret string) (pseudonym string, day time.Time) {
		_, tags := cleaned(t, build(t, explicitLittle, newElement(tag.PatientID, id), newElement(tag.StudyDate, date), newElement(tag.StudyTime, "1015"),
			newElement(tag.PatientBirthDate, "19840229"), newElement(tag.Tag{Group: 8, Element: 0x2a}, date+"101500.5")), options{secret, true, true})
		moved := tags["00080020"].Value[0].(string)
		if got := fmt.Sprint(tags["00080030"].Value, tags["00100030"].Value, tags["0008002A"].Value); moved >= date || got != "[1015] [] ["+moved+"101500.5]" {
			t.Errorf("%s became %s, with %s", date, moved, got)
		}
		day, _ = time.Parse("20060102", moved)
		return tags["00100020"].Value[0].(string), day
	}
	first, before := study("P1", "20240220", "a")
	again, after := study("P1", "20240305", "a")
	other, _ := study("P2", "20240220", "a")
	rekeyed, _ := study("P1", "20240220", "b")
	if first != again || first == other || first == rekeyed || after.Sub(before) != 14*24*time.Hour {
		t.Errorf("pseudonyms %s %s %s %s, and %v between the studies", first, again, other, rekeyed, after.Sub(before))
	}
	if _, _, err := deidentify(build(t, explicitLittle), options{pseudonyms: true}, nil); !errs.Is(err, errs.Invalid) {
		t.Errorf("without a secret: %v", err)
	}
}

func TestCommentsInFrames(t *testing.T) {
	var picture bytes.Buffer
	if err := jpeg.Encode(&picture, image.NewGray(image.Rect(0, 0, 9, 9)), nil); err != nil {
		t.Fatal(err)
	}
	want, _ := jpeg.Decode(bytes.NewReader(picture.Bytes()))
	body := picture.String()[2 : picture.Len()-2]
	codestream := codestreamStart + "\x00\x04ab\xff\x64\x00\x0a\x00\x01Erika.\xff\x90\x00\x0a\x00\x00\x00\x00\x00\x1c\x00\x01\xff\x64\x00\x0a\x00\x01Erika.\xff\x93cd" + endOfImage
	for name, stream := range map[string]string{
		"JPEG":      "\xff\xd8\xff\xe1\x00\x0eExif\x00\x00Erika.\xff\xfe\x00\x08Erika." + body + "\xff\xfe\x00\x08Erika." + endOfImage + "Erika",
		"JPEG 2000": codestream,
		"JP2":       jp2Start + "\r\n\x87\n\x00\x00\x00\x0exml Erika.\x00\x00\x00\x00jp2c" + codestream,
	} {
		stream += strings.Repeat("\x00", len(stream)%2)
		for cut := 8; cut < len(stream); cut += 2 {
			out, _ := cleaned(t, build(t, jpegBased, encapsulated(stream[:cut], stream[cut:])), options{})
			frame := framesOf(t, out)[0]
			if bytes.Contains(frame, []byte("Erika")) || len(frame) != len(stream) {
				t.Fatalf("%s, split at %d: %q", name, cut, frame)
			}
			if got, err := jpeg.Decode(bytes.NewReader(frame)); name == "JPEG" && (err != nil || !reflect.DeepEqual(got, want)) {
				t.Fatalf("split at %d: the picture has changed: %v", cut, err)
			}
		}
	}
}

func TestFramesOfEveryKind(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		count, rows, columns := 1+random.IntN(9), 1+random.IntN(7), 1+random.IntN(7)
		size := rows * columns
		packed, want := make([]byte, (count*size+7)/8), make([][]byte, count)
		for i := range want {
			want[i] = make([]byte, (size+7)/8)
			for j := range size {
				bit, at := byte(random.IntN(2)), i*size+j
				want[i][j/8] |= bit << (j % 8)
				packed[at/8] |= bit << (at % 8)
			}
		}
		got := framesOf(t, build(t, explicitLittle, newElement(tag.NumberOfFrames, fmt.Sprint(count)), short(tag.Rows, uint16(rows)),
			short(tag.Columns, uint16(columns)), short(tag.BitsAllocated, 1), newElement(pixelData, packed)))
		if !slices.EqualFunc(got, want, bytes.Equal) {
			t.Fatalf("%d masks of %d x %d: %x, want %x", count, rows, columns, got, want)
		}
	}
	shape := []element{newElement(tag.NumberOfFrames, "+2"), short(tag.Rows, 1), short(tag.Columns, 1)}
	for want, list := range map[string][]element{
		`["aaaa" "bbbb"]`:                            {short(tag.BitsAllocated, 32), newElement(tag.FloatPixelData, "aaaabbbb")},
		`["aaaaaaaa" "bbbbbbbb"]`:                    {short(tag.BitsAllocated, 64), newElement(tag.DoubleFloatPixelData, "aaaaaaaabbbbbbbb")},
		`["\xffO\xffQa\xff\xd9\x00" "\xffO\xffQb."]`: {encapsulated(codestreamStart, "a"+endOfImage+"\x00", codestreamStart, "b.")},
	} {
		if got := fmt.Sprintf("%q", framesOf(t, build(t, jpegBased, append(list, shape...)...))); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestFilesWithoutAHeader(t *testing.T) {
	for syntax, f := range syntaxes {
		whole := phantoms[0].file(syntax, f)
		want, _ := cleaned(t, whole, options{})
		dataset := 144 + int(binary.LittleEndian.Uint32(whole[140:]))
		for _, from := range []int{128, 132, dataset} {
			if got, _ := cleaned(t, whole[from:], options{}); !bytes.Equal(got, want) {
				t.Errorf("%s from byte %d differs", syntax, from)
			}
		}
	}
}
