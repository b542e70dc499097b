package journal

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
)

// tearingDisk loses its power during a write, of which some sectors arrive. left is the number of writes before that one.
type tearingDisk struct {
	vfs.FS
	random *rand.Rand
	left   int
}

var errPowerCut = errors.New("the power is cut")

func (d *tearingDisk) OpenReadWrite(name string, category vfs.DiskWriteCategory, _ ...vfs.OpenOption) (vfs.File, error) {
	file, err := d.FS.OpenReadWrite(name, category)
	return tearingFile{file, d}, err
}

type tearingFile struct {
	vfs.File
	disk *tearingDisk
}

func (f tearingFile) WriteAt(p []byte, at int64) (int, error) {
	if f.disk.left--; f.disk.left >= 0 {
		return f.File.WriteAt(p, at)
	}
	const piece = 4096 // Direct I/O takes no less.
	for block := range slices.Chunk(p, piece) {
		if f.disk.left == -1 && f.disk.random.IntN(2) == 0 {
			f.File.WriteAt(block, at)
		}
		at += piece
	}
	return 0, errPowerCut
}

// Each write repeats the acknowledged bytes of its first block. Entries of all sizes survive that, on the real disk and with direct I/O.
func TestTornWritesKeepAcknowledgedEntries(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	disk := &tearingDisk{FS: vfs.Default, random: random}
	opts := Options{FS: disk, Dir: t.TempDir(), FileSize: 3 * limit.MiB}
	sizes := []int{10, 3000, 20_000, 20_000, 200_000, 1_500_000}
	var want []string
	var torn string
	for range 25 {
		disk.left = 1 << 30
		var got []string
		j, err := Open(opts, Place{}, func(e Entry) error {
			got = append(got, string(e.Payload))
			return nil
		})
		must(t, err)
		if len(got) > len(want) { // All of the torn write has arrived.
			want = append(want, torn)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("%d entries differ from the %d acknowledged ones", len(got), len(want))
		}
		j.BypassCache(true)
		for disk.left = random.IntN(8); ; want = append(want, torn) {
			torn = strings.Repeat(string(rune('a'+len(want)%26)), sizes[random.IntN(len(sizes))]+random.IntN(5000))
			if err = j.Write(1, entry(torn)); errors.Is(err, errPowerCut) {
				break
			}
			must(t, errors.Join(err, j.Sync()))
		}
		must(t, j.Close())
	}
}
