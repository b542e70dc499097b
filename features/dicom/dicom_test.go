package dicom

import (
	"bytes"
	"compress/flate"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"runtime"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/features/dicom/tag"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

var explicit = form{binary.LittleEndian, false}

// syntaxes are the ways in which a dataset can be written.
var syntaxes = map[string]form{"1.2.840.10008.1.2": {binary.LittleEndian, true}, "1.2.840.10008.1.2.1": explicit,
	"1.2.840.10008.1.2.2": {binary.BigEndian, false}}

func text(t *testing.T, f func(*expr.Ctx, []row.Value) (row.Value, error), args ...row.Value) string {
	t.Helper()
	v, err := f(&expr.Ctx{}, args)
	if err != nil {
		t.Fatal(err)
	}
	return v.Str()
}

func TestDICOMHeaderTags(t *testing.T) {
	for syntax, f := range syntaxes {
		got := text(t, tags, row.NewBytes(phantoms[0].file(syntax, f)))
		for _, want := range []string{`"00100010": {"vr": "PN", "Value": [{"Alphabetic": "Phantom^Ada"}]}`, `"00280010": {"vr": "US", "Value": [32]}`,
			`"00080060": {"vr": "CS", "Value": ["CT"]}`, `"00100030": {"vr": "DA"}`, `"00200013": {"vr": "IS", "Value": [1]}`} {
			if !strings.Contains(got, want) {
				t.Errorf("%s: %s is not in %s", syntax, want, got)
			}
		}
		if strings.Contains(got, "7FE00010") {
			t.Errorf("%s: pixels stand in the tags", syntax)
		}
	}
}

func TestDICOMStudyMetadata(t *testing.T) {
	file := row.NewBytes(phantoms[3].file("1.2.840.10008.1.2.1", explicit))
	patient, study := text(t, summary(patientTags), file), text(t, summary(studyTags), file)
	for got, wants := range map[string][]string{
		patient:                            {`"PatientID": "P2"`, `"PatientName": "Phantom^Bea"`, `"PatientBirthDate": null`},
		study:                              {`"StudyDate": "2026-03-02"`, `"StudyTime": "10:15:00"`, `"StudyInstanceUID": "1.2.826.0.1.3680043.10.1.1.2"`},
		text(t, summary(seriesTags), file): {`"Modality": "MR"`, `"SeriesNumber": 1`},
	} {
		for _, want := range wants {
			if !strings.Contains(got, want) {
				t.Errorf("%s is not in %s", want, got)
			}
		}
	}
}

// deflated is the phantom in the deflated transfer syntax.
func deflated(t testing.TB, p phantom) []byte {
	plain := p.file("1.2.840.10008.1.2.1.99", explicit)
	at := bytes.Index(plain, []byte{8, 0, 5, 0, 'C', 'S'})
	var out bytes.Buffer
	z, err := flate.NewWriter(&out, 9)
	if err != nil {
		t.Fatal(err)
	}
	if _, err = z.Write(plain[at:]); err != nil {
		t.Fatal(err)
	}
	if err = z.Close(); err != nil {
		t.Fatal(err)
	}
	return append(plain[:at:at], out.Bytes()...)
}

func TestFrames(t *testing.T) {
	files := [][]byte{deflated(t, phantoms[0])}
	for syntax, f := range syntaxes {
		files = append(files, phantoms[0].file(syntax, f))
	}
	for _, b := range files {
		f, err := open(b)
		if err != nil {
			t.Fatal(err)
		}
		list, err := f.frames()
		if err != nil || len(list) != 1 || len(list[0]) != side*side || list[0][side*side/2+side/2] != 255 {
			t.Errorf("%s: %d frames, %v", f.syntax, len(list), err)
		}
	}
}

// compressed is a file whose pixel data are fragments: 1 and 2 make the first frame, 3 the second.
func compressed(offsets ...uint32) []byte {
	b := phantoms[0].file("1.2.840.10008.1.2.4.50", explicit)
	b = b[:bytes.LastIndex(b, []byte{0xe0, 0x7f, 0x10, 0, 'O', 'W'})]
	b = write(b, explicit, element{tag: tag.NumberOfFrames, vr: "IS"}, []byte("2"))
	b = append(appendTag(b, explicit.order, pixelData), 'O', 'B', 0, 0, 0xff, 0xff, 0xff, 0xff)
	fragment := func(data []byte) {
		b = binary.LittleEndian.AppendUint32(appendTag(b, explicit.order, item), uint32(len(data)))
		b = append(b, data...)
	}
	var table []byte
	for _, o := range offsets {
		table = binary.LittleEndian.AppendUint32(table, o)
	}
	fragment(table)
	fragment([]byte("aa"))
	fragment([]byte("bb"))
	fragment([]byte("cc"))
	return append(appendTag(b, explicit.order, sequenceEnd), 0, 0, 0, 0)
}

func TestFragments(t *testing.T) {
	f, err := open(compressed(0, 20))
	if err != nil {
		t.Fatal(err)
	}
	list, err := f.frames()
	if err != nil || len(list) != 2 || string(list[0]) != "aabb" || string(list[1]) != "cc" {
		t.Errorf("%q, %v", list, err)
	}
	if f, err = open(compressed()); err == nil {
		_, err = f.frames()
	}
	if !errs.Is(err, errs.Unsupported) {
		t.Errorf("frames without borders: %v", err)
	}
}

// Views store the result, but compress/flate does not promise the same bytes in each release of Go.
func TestDeflatedResultIsUnchanged(t *testing.T) {
	out, _, err := deidentify(deflated(t, phantoms[0]), options{secret: "secret"}, nil)
	if sum := crc32.ChecksumIEEE(out); err != nil || sum != 0x2fbe00d3 {
		t.Errorf("the checksum is %#x (%v): stored results need an upgrade step", sum, err)
	}
}

func TestDeidentify(t *testing.T) {
	files := [][]byte{deflated(t, phantoms[0]), compressed(0, 20)}
	for syntax, f := range syntaxes {
		files = append(files, phantoms[0].file(syntax, f))
	}
	for _, b := range files {
		out, _, err := deidentify(b, options{secret: "secret"}, nil)
		if err != nil {
			t.Fatal(err)
		}
		f, err := open(out)
		if err != nil {
			t.Fatal(err)
		}
		got := text(t, tags, row.NewBytes(out))
		for _, gone := range []string{"Phantom^Ada", "P1", "20260302", "Test object", "1.2.826.0"} {
			if strings.Contains(got, gone) || bytes.Contains(f.data, []byte(gone)) || bytes.Contains(out, []byte(gone)) {
				t.Errorf("%s: %q is still there: %s", f.syntax, gone, got)
			}
		}
		for _, there := range []string{`"00120062": {"vr": "CS", "Value": ["YES"]}`, `"00080060": {"vr": "CS", "Value": ["CT"]}`, `"00100010": {"vr": "PN"}`} {
			if !strings.Contains(got, there) {
				t.Errorf("%s: %s is not in %s", f.syntax, there, got)
			}
		}
		before, err := open(b)
		if err != nil {
			t.Fatal(err)
		}
		was, _ := before.frames()
		is, err := f.frames()
		if err != nil || len(was) != len(is) || !bytes.Equal(was[0], is[0]) {
			t.Errorf("%s: the pixels are others: %v", f.syntax, err)
		}
	}
	// The same study stays one study, and another secret makes another.
	study := func(p phantom, key string) string {
		b, _, err := deidentify(p.file("1.2.840.10008.1.2.1", explicit), options{secret: key}, nil)
		if err != nil {
			t.Fatal(err)
		}
		m, err := summarize(b, studyTags)
		if err != nil {
			t.Fatal(err)
		}
		return m["StudyInstanceUID"].(string)
	}
	if study(phantoms[0], "a") != study(phantoms[1], "a") || study(phantoms[0], "a") == study(phantoms[0], "b") {
		t.Error("UIDs do not follow the secret")
	}
}

// head is a file that goes on with data.
func head(syntax string, data ...byte) []byte {
	b := write(append(make([]byte, 128), "DICM"...), explicit, element{tag: syntaxElement, vr: "UI"}, []byte(syntax))
	return append(b, data...)
}

// A file that lies costs what is there of it.
func TestHostileFiles(t *testing.T) {
	nested := bytes.Repeat([]byte{8, 0, 0x40, 0x11, 'S', 'Q', 0, 0, 0xff, 0xff, 0xff, 0xff, 0xfe, 0xff, 0, 0xe0, 0xff, 0xff, 0xff, 0xff}, 200_000)
	var bomb bytes.Buffer
	z, _ := flate.NewWriter(&bomb, 9)
	_, _ = z.Write(append([]byte{8, 0, 0x18, 0, 'U', 'T', 0, 0, 0, 0, 0, 0x10}, make([]byte, 200<<20)...))
	_ = z.Close()
	for name, b := range map[string][]byte{
		"text":              []byte(strings.Repeat("hello world ", 100)),
		"empty":             nil,
		"a length of 4 GB":  head("1.2.840.10008.1.2.1", 8, 0, 5, 0, 'U', 'N', 0, 0, 0xfe, 0xff, 0xff, 0xff),
		"nested sequences":  head("1.2.840.10008.1.2.1", nested...),
		"an item alone":     head("1.2.840.10008.1.2.1", 0xfe, 0xff, 0, 0xe0, 0, 0, 0, 0),
		"an unknown type":   head("1.2.840.10008.1.2.1", 8, 0, 5, 0, 'Z', 'Z', 0, 0),
		"half an element":   head("1.2.840.10008.1.2.1", 8, 0, 5),
		"damaged deflation": head("1.2.840.10008.1.2.1.99", 0xff, 0xff, 0xff),
		"a bomb":            head("1.2.840.10008.1.2.1.99", bomb.Bytes()...),
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := tags(&expr.Ctx{}, []row.Value{row.NewBytes(b)})
		runtime.ReadMemStats(&after)
		var e *errs.Error
		if !errors.As(err, &e) || e.State != "22P03" && e.State != "54000" {
			t.Errorf("%s: %v", name, err)
		}
		most := 3*uint64(len(b)) + 64<<10 // the value is copied once
		if name == "a bomb" {
			most = 6 * uint64(maxHeader) // its header is as large as one may be
		}
		if used := after.TotalAlloc - before.TotalAlloc; used > most {
			t.Errorf("%s: %d bytes for %d bytes", name, used, len(b))
		}
	}
}

func FuzzOpen(f *testing.F) {
	for syntax, form := range syntaxes {
		f.Add(phantoms[0].file(syntax, form))
	}
	f.Add(deflated(f, phantoms[0]))
	f.Add(compressed(0, 20))
	f.Fuzz(func(t *testing.T, b []byte) {
		// A file that can be read can be cleaned, and what comes out can be read.
		if _, err := header(b, nil); err != nil {
			return
		}
		out, _, err := deidentify(b, options{secret: "s", pseudonyms: true, shiftDates: true}, nil)
		if err != nil {
			return // its pixel data are damaged
		}
		if _, err := header(out, nil); err != nil {
			t.Fatalf("%v after cleaning", err)
		}
		if file, err := open(out); err == nil {
			_, _ = file.frames()
		}
	})
}
