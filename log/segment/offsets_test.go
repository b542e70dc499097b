package segment

import (
	"bytes"
	"os"
	"testing"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/record"
)

// Whichever bit of a base offset is flipped, each read returns the right bytes or reports damage.
func TestReadsCheckOffsets(t *testing.T) {
	s := replicaOf(t, nil)
	path := s.Files()[0].Path
	want, _ := os.ReadFile(path)
	size := int64(len(want) / 6)
	for bit := range int64(6 * 64) {
		damaged := bytes.Clone(want)
		damaged[bit/64*size+bit%64/8] ^= 1 << (bit % 8)
		if err := os.WriteFile(path, damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		for offset := range int64(6) {
			for name, read := range map[string]func() ([]byte, error){
				"one batch": func() ([]byte, error) { return s.Read(offset, 1, nil) },
				"the rest":  func() ([]byte, error) { return s.Read(offset, 1<<20, nil) },
				"a place":   func() ([]byte, error) { return s.ReadPlace(offset, uint32(offset*size), size) },
				"a range":   func() ([]byte, error) { return s.ReadRange(offset, 6) },
			} {
				if got, err := read(); !errs.Is(err, errs.Corrupt) && (len(got) == 0 || !bytes.HasPrefix(want[offset*size:], got)) {
					t.Fatalf("bit %d, reading %s at offset %d: %d wrong bytes, %v", bit, name, offset, len(got), err)
				}
			}
		}
	}
}

// An offset that has moved inside a gap is in order. Neither a check after a restart nor the next compaction accepts it.
func TestAnOffsetThatMovedInsideAGap(t *testing.T) {
	before := replicaOf(t, func(offset int64) bool { return offset == 3 })
	s, err := Open(before.opts, before.State())
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	path := s.Files()[0].Path
	data, _ := os.ReadFile(path)
	data[len(data)/5*2+offsetEnd-1] = 3
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := s.Verify(0, func(int) error { return nil }); !errs.Is(err, errs.Corrupt) {
		t.Errorf("Verify: %v", err)
	}
	if _, err := s.Rewrite([]int64{0}, func(b record.Batch) ([]byte, error) { return b.Bytes, nil }); !errs.Is(err, errs.Corrupt) {
		t.Errorf("Rewrite: %v", err)
	}
}
