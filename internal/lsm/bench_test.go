package lsm

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
)

// BenchmarkEvictions uses a Map as an aggregate does on a server with 128 MiB: it searches for the keys of each step, and writes those of
// several steps as one run. Some percentage of the keys is on disk already.
func BenchmarkEvictions(b *testing.B) {
	for _, returning := range []int{0, 20} {
		b.Run(fmt.Sprint("returning=", returning), func(b *testing.B) {
			cache := NewCache(CacheSizes{Blocks: 6 * limit.MiB, Filter: 4 * limit.MiB, Files: 2000}, testLayout)
			defer cache.Close()
			m, err := cache.OpenMap(vfs.Default, b.TempDir(), 1500*limit.KiB)
			must(b, err)
			defer func() { must(b, m.Close()) }()
			random, known := rand.New(rand.NewPCG(1, 2)), 0
			for b.Loop() {
				evictOnce(b, m, func() int {
					if known > 0 && random.IntN(100) < returning {
						return random.IntN(known)
					}
					known++
					return known
				})
			}
			b.ReportMetric(float64(m.db.Metrics().Total().TableBytesCompacted)/float64(m.Bytes()), "merged/stored")
		})
	}
}

func evictOnce(b *testing.B, m *Map, nextNumber func() int) {
	const steps, keysPerStep, keyBytes = 8, 4000, 400
	var all [][]byte
	for range steps {
		keys := make([][]byte, keysPerStep)
		for i := range keys {
			var seed [32]byte
			copy(seed[:], key(nextNumber()))
			keys[i] = make([]byte, keyBytes)
			_, _ = rand.NewChaCha8(seed).Read(keys[i])
			keys[i][0] = 'a'
		}
		slices.SortFunc(keys, bytes.Compare)
		must(b, m.Find(nil, keys, func(i int, _ []byte) { must(b, m.Delete(keys[i])) }))
		all = append(all, keys...)
	}
	slices.SortFunc(all, bytes.Compare)
	for _, k := range slices.CompactFunc(all, bytes.Equal) {
		must(b, m.Put(k, k[:16]))
	}
	must(b, m.Commit())
}
