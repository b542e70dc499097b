package dicom

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/features/dicom/tag"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/cli"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

func TestImport(t *testing.T) {
	s, dir := nodetest.Start(t), t.TempDir()
	c := s.Connect(t)
	put := func(name string, b []byte) {
		if err := os.WriteFile(filepath.Join(dir, name), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	image := func(uid string, list ...element) []byte {
		return build(t, explicitLittle, append(list, newElement(tag.SOPInstanceUID, uid))...)
	}
	run := func(status int, flags ...string) string {
		t.Helper()
		var out bytes.Buffer
		if got := cli.Main(t.Context(), append([]string{"dicom", "import", "--pg", s.PG, dir}, flags...), &out, &out); got != status {
			t.Fatalf("status %d: %s", got, &out)
		}
		return out.String()
	}
	expect := func(query, want string) {
		t.Helper()
		if got := nodetest.Text(t, c, query); got != want {
			t.Errorf("%s: got %s, want %s", query, got, want)
		}
	}
	put("1", image("2.1", newElement(tag.PatientID, "P-17")))
	put("2\xff", image("2.2", newElement(tag.StudyDate, "20230230")))
	put("3", image("2.3", newElement(tag.BurnedInAnnotation, "YES"))[132:])
	put("4.txt", []byte("not an image"))
	run(0, "--content")
	run(0)
	run(0, "--content")
	expect("SELECT count(content) || ' ' || count(study_date) FROM dicom", "3 0")
	if topic, _ := s.Log.Topic("dicom"); nodetest.Text(t, c, "SELECT count(*) FROM dicom") != "3" || endOf(t, s, topic.ID) != 3 {
		t.Error("an import of the same files has written records")
	}

	put("1", image("2.1", newElement(tag.PatientID, "P-71")))
	run(0)
	expect("SELECT concat(patient, tags->'00100020'->'Value'->>0, dicom_patient(content)->>'PatientID') FROM dicom WHERE instance = '2.1'", "P-71P-71P-71")

	if out := run(1, "--deidentify", "--content", "--table", "clean"); !strings.Contains(out, "3: its pixels identify") {
		t.Errorf("burned-in text: %s", out)
	}
	run(2, "--deidentify", "--pseudonyms")

	// Each of these fails alone, and the largest file that can be stored follows them.
	nodetest.Exec(t, c, "ALTER TABLE dicom ADD CHECK (modality <> 'XX')")
	pixels := make([]byte, maxContent)
	_, _ = rand.NewChaCha8([32]byte{}).Read(pixels)
	put("5a", image("2.1"))
	put("5b", image("2.5", newElement(tag.Modality, "XX")))
	put("5c", image("2.6", newElement(tag.SeriesNumber, "1e999999")))
	put("5d", image("2.7", newElement(tag.PatientID, "long enough"))[:250])
	put("5e", image("2.8", newElement(pixelData, pixels)))
	put("6", image("2.9", newElement(pixelData, pixels[1000:])))
	out := run(1, "--content")
	for _, name := range "abcde" {
		if !strings.Contains(out, fmt.Sprintf("5%c: ", name)) {
			t.Errorf("5%c is not reported: %s", name, out)
		}
	}
	expect("SELECT string_agg(instance, ' ' ORDER BY instance) FROM dicom WHERE length(content) = bytes", "2.1 2.2 2.3 2.9")
}

func endOf(t *testing.T, s *nodetest.Server, topic log.TopicID) int64 {
	b, err := s.Log.Bounds(log.Partition{Topic: topic})
	if err != nil {
		t.Fatal(err)
	}
	return b.End
}

// No beginning of a file replaces the row of the whole one, wherever it is cut.
func TestImportKeepsTheRowOfATruncatedFile(t *testing.T) {
	s, dir := nodetest.Start(t), t.TempDir()
	c := s.Connect(t)
	run := func(table string, b []byte, flags ...string) (int, string) {
		if err := os.WriteFile(filepath.Join(dir, "file"), b, 0o600); err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		return cli.Main(t.Context(), append([]string{"dicom", "import", "--pg", s.PG, "--table", table, dir}, flags...), &out, &out), out.String()
	}
	image := phantoms[0].file(explicitLittle, explicit)
	header := image[:len(image)-side*side-12]
	compressed := append(bytes.Clone(header), "\xe0\x7f\x10\x00OB\x00\x00\xff\xff\xff\xff"+"\xfe\xff\x00\xe0\x00\x00\x00\x00"+
		"\xfe\xff\x00\xe0\x04\x00\x00\x00abcd"+"\xfe\xff\xdd\xe0\x00\x00\x00\x00"...)
	report := build(t, explicitLittle, newElement(tag.SOPClassUID, storageClasses+".88.11"), newElement(tag.SOPInstanceUID, "2.1"), newElement(tag.PatientID, "P-17"))
	beforePatient := bytes.Index(image, []byte("\x10\x00\x10\x00PN"))
	for table, test := range map[string]struct {
		file []byte
		cuts []int
	}{
		"native":     {image, []int{len(image) - 1, len(image) - 300, len(header) + 12, len(header) + 9, len(header), beforePatient}},
		"compressed": {compressed, []int{len(compressed) - 1, len(compressed) - 8, len(compressed) - 10}},
		"report":     {report, []int{len(report) - 12}},
	} {
		if status, out := run(table, test.file, "--content"); status != 0 {
			t.Fatalf("%s: %s", table, out)
		}
		for _, n := range test.cuts {
			status, out := run(table, test.file[:n])
			if got := nodetest.Text(t, c, "SELECT length(content) FROM "+table); status != 1 || got != fmt.Sprint(len(test.file)) {
				t.Errorf("%s cut at %d: status %d, %s bytes stored: %s", table, n, status, got, out)
			}
		}
	}
	for n, want := range map[int]int{len(image) - 300: 1, beforePatient: 0, len(header): 0} {
		if status, out := run(fmt.Sprint("first", n), image[:n]); status != want || !strings.Contains(out, "file: ") {
			t.Errorf("first import of %d bytes: status %d: %s", n, status, out)
		}
	}
}
