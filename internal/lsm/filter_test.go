package lsm

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
)

// filtered is a Map with the numbers of its keys, which are the same in the sections "a" and "g".
type filtered struct {
	*Map
	model map[int]bool
}

func (m *filtered) change(t *testing.T, random *rand.Rand, keys int) {
	for range random.IntN(300) {
		i := random.IntN(keys)
		if random.IntN(2) == 0 {
			i = random.IntN(keys/50) * 50 // Most groups stay empty.
		}
		m.model[i] = random.IntN(3) > 0
		for _, section := range []byte("ag") {
			if m.model[i] {
				must(t, m.Put(keyIn(section, i), []byte("v")))
			} else {
				must(t, m.Delete(keyIn(section, i)))
			}
		}
	}
	maps.DeleteFunc(m.model, func(_ int, exists bool) bool { return !exists })
	must(t, m.Commit())
}

// search looks for a range of numbers by key, by group and one by one.
func (m *filtered) search(t *testing.T, from, to int) {
	var keys [][]byte
	var groups [][2][]byte
	var want, found, scanned, got []int
	for i := from; i < to; i++ {
		keys = append(keys, keyIn('a', i))
		if prefix := keyIn('g', i)[:groupBytes]; i%10 == 0 {
			groups = append(groups, [2][]byte{prefix, appendEnd(nil, prefix)})
		}
		if m.model[i] {
			want = append(want, i)
		}
		value, err := m.Get(keyIn('g', i))
		must(t, err)
		if value != nil {
			got = append(got, i)
		}
	}
	must(t, m.Find(nil, keys, func(i int, _ []byte) { found = append(found, from+i) }))
	must(t, m.Scan(groups, func(i int, key, _ []byte) bool {
		scanned = append(scanned, from+10*i+int(key[len(key)-1]-'0'))
		return true
	}))
	if !slices.Equal(found, want) || !slices.Equal(scanned, want) || !slices.Equal(got, want) {
		t.Fatalf("Find has %v, Scan %v and Get %v, want %v", found, scanned, got, want)
	}
}

// Two Maps share a filter that is replaced many times, and are suspended or opened from their checkpoints in between.
func TestFilterHidesNoKey(t *testing.T) {
	t.Parallel()
	const keys = 5000
	fs, random := vfs.NewMem(), rand.New(rand.NewPCG(5, 6))
	cache := NewCache(CacheSizes{Blocks: limit.MiB, Filter: limit.KiB}, testLayout)
	defer cache.Close()
	var both [2]filtered
	for round := range 120 {
		m := &both[round%2]
		var files []string
		if m.Map != nil && random.IntN(20) == 0 {
			dir := fmt.Sprint("checkpoint", round)
			must(t, m.Checkpoint(dir))
			must(t, m.Close())
			files, _ = vfs.Matching(fs, dir, "*")
			m.Map = nil
		}
		if m.Map == nil {
			var err error
			m.Map, err = cache.OpenMap(fs, fmt.Sprint("map", round), 0, files...)
			must(t, err)
		}
		if m.model == nil {
			m.model = map[int]bool{}
		}
		m.change(t, random, keys)
		if random.IntN(10) == 0 {
			must(t, m.Suspend())
			must(t, m.Checkpoint("suspended"))
			must(t, m.Resume())
		}
		from := 10 * random.IntN(keys/10-50)
		m.search(t, from, from+500)
	}
	if generation := cache.filter.Load().generation; generation < 2 {
		t.Errorf("the filter was replaced %d times", generation)
	}
	for _, m := range both {
		must(t, m.Close())
	}
}

func TestMissingKeysReadNoFile(t *testing.T) {
	t.Parallel()
	const keys = 20_000
	m, err := openRuns(vfs.NewMem(), "map", 0)
	must(t, err)
	defer func() { must(t, m.Close()) }()
	var missing [][]byte
	for i := range keys {
		must(t, m.Put(keyIn('a', 2*i), []byte("value")))
		missing = append(missing, keyIn('a', 2*i+1))
	}
	must(t, m.Checkpoint("flushed"))
	var reads int64
	for range 2 {
		before := m.db.Metrics().Filter
		must(t, m.Find(nil, missing, func(int, []byte) { t.Error("a missing key is found") }))
		after := m.db.Metrics().Filter
		reads = after.Hits + after.Misses - before.Hits - before.Misses
	}
	if reads > keys/20 {
		t.Errorf("the second search for %d missing keys has read %d filters of files", keys, reads)
	}
}
