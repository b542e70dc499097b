package heap

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/miracledb/miracledb/internal/vfs"
)

// randomKey gives keys that share long prefixes, are prefixes of each other, and end in zero bytes.
func randomKey(random *rand.Rand) []byte {
	key := bytes.Repeat([]byte{byte(random.IntN(3))}, 1+35*random.IntN(3))
	for range random.IntN(12) {
		key = append(key, []byte{0, 1, 255}[random.IntN(3)])
	}
	return key
}

// A Sorter equals a map, in memory and over three levels of runs, though some of its writes fail.
func TestSorterEqualsMap(t *testing.T) {
	for _, limit := range []int{2000, 100_000, 1 << 30} {
		random, model := rand.New(rand.NewPCG(19, uint64(limit))), map[string][]byte{}
		failing := false
		fs := vfs.WithErrors(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if failing && op.Kind == errorfs.OpFileWriteAt {
				return errorfs.ErrInjected
			}
			return nil
		}))
		s := (&Scratch{fs: fs}).NewSorter("run", limit)
		for range 20_000 {
			key := randomKey(random)
			want, known := model[string(key)]
			if got, found, err := s.Get(key); err != nil || found != known || !bytes.Equal(got, want) {
				t.Fatalf("limit %d: key %x has %x, %v, %v; want %x, %v", limit, key, got, found, err, want, known)
			}
			if known {
				continue
			}
			model[string(key)] = randomKey(random)[1:]
			s.Add(key, model[string(key)])
			failing = random.IntN(3) == 0
			if err := s.Spill(); err != nil && !failing {
				t.Fatal(err)
			}
		}
		for _, prefix := range []string{"", "\x00", "\x01\xff", "\x02", "\x03"} {
			var got []string
			err := Merge(s.Cursors([]byte(prefix)), func(_ int, key, value []byte) error {
				if got = append(got, prefix+string(key)); !bytes.Equal(value, model[prefix+string(key)]) {
					t.Fatalf("limit %d: key %x%x has %x", limit, prefix, key, value)
				}
				return nil
			})
			want := slices.DeleteFunc(slices.Sorted(maps.Keys(model)), func(key string) bool { return !strings.HasPrefix(key, prefix) })
			if err != nil || !slices.Equal(got, want) {
				t.Fatalf("limit %d, prefix %x: %d keys differ from the %d wanted: %v", limit, prefix, len(got), len(want), err)
			}
		}
		if files, err := fs.List(""); err != nil || len(files) != len(s.mu.runs) || len(files) > 3*mergeWidth {
			t.Errorf("limit %d: %d files for %d runs: %v", limit, len(files), len(s.mu.runs), err)
		}
		s.Close()
	}
}
