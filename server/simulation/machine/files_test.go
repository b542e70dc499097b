package machine

import (
	"bytes"
	"slices"
	"testing"

	"github.com/miracledb/miracledb/internal/vfs"
)

func TestPowerCutTearsABlockThatIsWrittenAgain(t *testing.T) {
	m := NewNetwork().NewMachine()
	fs := m.Start().FS()
	if err := vfs.Replace(fs, "/file", bytes.Repeat([]byte("o"), 4096)); err != nil {
		t.Fatal(err)
	}
	file, err := fs.OpenReadWrite("/file", vfs.WriteCategory)
	if err != nil {
		t.Fatal(err)
	}
	m.PlanCrash(0, Crash{PowerCut: true, KeptPercent: 100, Seed: 1})
	file.WriteAt(bytes.Repeat([]byte("n"), 4096), 0)
	left, err := vfs.ReadFile(m.Files(), "/file")
	if err != nil || !bytes.Contains(left, []byte("o")) || !bytes.Contains(left, []byte("n")) {
		t.Fatalf("the block is not torn: %v", err)
	}
	for sector := range slices.Chunk(left, sectorSize) {
		if bytes.Count(sector, sector[:1]) != sectorSize {
			t.Errorf("a sector is torn: %s", sector)
		}
	}
}
