package segment

import (
	"bytes"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/miracledb/miracledb/internal/vfs"
)

// On the real disk, large flushes go past the page cache. Readers, and a backup that has linked the file, see exactly its batches all the same.
func TestFileHasOnlyItsBatches(t *testing.T) {
	s, err := Open(Options{FS: vfs.Default, Dir: t.TempDir()}, State{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	random := rand.New(rand.NewPCG(1, 1))
	var want []byte
	for _, n := range []int{1, 100, 3, 600, 90, 1} {
		from := len(want)
		added := fill(t, s, random, s.End(), n)
		for _, w := range added {
			want = append(want, w.bytes...)
		}
		if waits := s.FlushWaits(); waits != (n >= 90) {
			t.Errorf("a flush of %d batches waits for the disk: %v", n, waits)
		}
		if err := s.Flush(); err != nil {
			t.Fatal(err)
		}
		if p, err := s.ReadPlace(added[0].base, uint32(from), int64(len(want)-from)); err != nil || !bytes.Equal(p, want[from:]) {
			t.Fatalf("other bytes are read after %d batches: %v", n, err)
		}
		if p, err := os.ReadFile(s.current().name()); err != nil || !bytes.Equal(p, want) {
			t.Fatalf("the file has %d bytes that differ from the %d of its batches: %v", len(p), len(want), err)
		}
	}
	if _, err := s.Read(0, 1, nil); err != nil {
		t.Fatal(err)
	}
	if fill(t, s, random, s.End(), 100); s.FlushWaits() {
		t.Error("the batches that a lagging consumer will read go past the page cache")
	}
}
