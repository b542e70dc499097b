package lsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
)

// groupBytes is the length of a group's prefix in the section "g", so that ten consecutive keys form a group.
const groupBytes = 1 + 7

var testLayout = Layout{Section: 1, Group: func(key []byte) int {
	if len(key) >= groupBytes && key[0] == 'g' {
		return groupBytes
	}
	return 0
}}

func openRuns(fs vfs.FS, dir string, memory limit.Bytes, checkpoint ...string) (*Map, error) {
	cache := NewCache(CacheSizes{Blocks: 4 * limit.MiB, Filter: 32 * limit.KiB}, testLayout)
	defer cache.Close()
	return cache.OpenMap(fs, dir, memory, checkpoint...)
}

func keyIn(section byte, i int) []byte { return append([]byte{section}, key(i)...) }

func TestKeysThatAscendInEachSectionAreWrittenOnce(t *testing.T) {
	t.Parallel()
	m, err := openRuns(vfs.NewMem(), "map", 0)
	must(t, err)
	defer func() { must(t, m.Close()) }()
	for round := range 30 {
		for _, section := range []byte("ab") {
			for i := range 1000 {
				must(t, m.Put(keyIn(section, 1000*round+i), bytes.Repeat([]byte("v"), 100)))
			}
		}
		must(t, m.Commit())
	}
	if got := m.db.Metrics(); got.Flush.Count != 0 || got.Levels[6].TablesIngested != 60 {
		t.Errorf("%d flushes, and %d of 60 runs went to the last level", got.Flush.Count, got.Levels[6].TablesIngested)
	}
}

func TestRepetitiveValuesAreCompressedAfterRandomOnes(t *testing.T) {
	t.Parallel()
	const keys, valueBytes = 4000, 500
	m, err := openRuns(vfs.NewMem(), "map", 8*limit.MiB)
	must(t, err)
	defer func() { must(t, m.Close()) }()
	random, value := rand.NewChaCha8([32]byte{}), make([]byte, valueBytes)
	for i := range 2 * keys {
		clear(value)
		if i < keys {
			_, _ = random.Read(value)
		}
		must(t, m.Put(keyIn('a', i), value))
	}
	must(t, m.Commit())
	if got := m.Bytes(); got < keys*valueBytes || got > keys*valueBytes*3/2 {
		t.Errorf("the files have %d bytes, and the random values %d", got, keys*valueBytes)
	}
}

// The checkpoints of earlier releases have Pebble's own filters.
func TestFilesWithEitherFilterAreSearchedByIt(t *testing.T) {
	t.Parallel()
	const keys = 2000
	for _, policy := range []pebble.FilterPolicy{plainBloom, digestBloom{}} {
		m, err := openRuns(vfs.NewMem(), "map", 0)
		must(t, err)
		m.run.writer.FilterPolicy = policy
		var wanted [][]byte
		for i := range keys {
			must(t, m.Put(keyIn('a', 2*i), bytes.Repeat([]byte("v"), 100)))
			wanted = append(wanted, key(2*i), key(2*i+1))
		}
		must(t, m.Commit())
		found := 0
		must(t, m.Find([]byte("a"), wanted, func(int, []byte) { found++ }))
		if saved := m.db.Metrics().Filter.Hits; found != keys || saved < keys*9/10 {
			t.Errorf("%s: %d of %d keys are found, and the filter has ruled out %d of as many others", policy.Name(), found, keys, saved)
		}
		must(t, m.Close())
	}
}

// Long and short runs of all kinds of writes overlap each other and the memtable.
func TestRunsAgainstAModel(t *testing.T) {
	t.Parallel()
	const keys = 40_000
	random, model := rand.New(rand.NewPCG(3, 4)), map[string]int64{}
	m, err := openRuns(vfs.NewMem(), "map", 0)
	must(t, err)
	defer func() { must(t, m.Close()) }()
	var groups [][2][]byte
	for i := 0; i < keys; i += 10 {
		prefix := keyIn('g', i)[:groupBytes]
		groups = append(groups, [2][]byte{prefix, appendEnd(nil, prefix)})
	}
	for round := range 24 {
		gap := []int{3, 6, 300}[random.IntN(3)]
		for i := 0; i < keys; i += 1 + random.IntN(gap) {
			switch k := keyIn('g', i); {
			case i%100 < 30: // These groups stay empty.
			case random.IntN(10_000) == 0:
				must(t, m.DeleteRange(keyIn('g', i-25), k))
				for gone := i - 25; gone < i; gone++ {
					delete(model, string(keyIn('g', gone)))
				}
			case random.IntN(4) == 0:
				must(t, m.Delete(k))
				delete(model, string(k))
			default:
				must(t, m.Add(k, int64(round), 0))
				model[string(k)] += int64(round)
			}
		}
		if round%3 != 2 {
			continue
		}
		must(t, m.Commit())
		for _, ranges := range [][][2][]byte{groups, {{groups[0][0], []byte("h")}}} {
			got := map[string]int64{}
			must(t, m.Scan(ranges, func(_ int, k, value []byte) bool {
				sum, _ := binary.Varint(value)
				got[string(k)] += sum
				return true
			}))
			if !maps.Equal(got, model) {
				t.Fatalf("round %d: %d ranges have %d keys, which differ from the model's %d", round, len(ranges), len(got), len(model))
			}
		}
	}
	if got := m.db.Metrics(); got.Ingest.Count == 0 || got.Filter.Hits == 0 {
		t.Errorf("%d runs were ingested, and Bloom filters saved %d reads", got.Ingest.Count, got.Filter.Hits)
	}
}

func TestManyMapsLeaveRoomInTheirCache(t *testing.T) {
	t.Parallel()
	fs, cache := vfs.NewMem(), NewCache(CacheSizes{Blocks: limit.MiB, Filter: limit.KiB}, testLayout)
	defer cache.Close()
	var m *Map
	for i := range 8 {
		opened, err := cache.OpenMap(fs, fmt.Sprint("map", i), 0)
		must(t, err)
		defer func() { must(t, opened.Close()) }()
		m = opened
	}
	putFirst(t, m, 2000)
	var misses int64
	for range 2 {
		before := cache.blocks.Metrics().Misses
		_, err := m.Get(keyIn('a', 7))
		must(t, err)
		misses = cache.blocks.Metrics().Misses - before
	}
	if misses > 0 {
		t.Errorf("the second read of a key has missed %d blocks", misses)
	}
}

// putSpread writes one run of about the given number of files. Its keys lie between those of the runs with other numbers.
func putSpread(t *testing.T, m *Map, run, files int) {
	t.Helper()
	value := make([]byte, m.runSize()/4)
	for i := range 4 * files {
		must(t, m.Put(keyIn('a', 100*i+run), value))
	}
	must(t, m.Commit())
}

// An eviction adds many files to one sublevel, and a search visits them all in turn.
func TestManySmallFilesAreNeitherMergedEarlyNorOpenedAgain(t *testing.T) {
	t.Parallel()
	const runs, files = 30, 20
	cache := NewCache(CacheSizes{Blocks: 4 * limit.MiB, Filter: limit.KiB, Files: 2 * runs * files}, testLayout)
	defer cache.Close()
	m, err := cache.OpenMap(vfs.NewMem(), "map", 0)
	must(t, err)
	defer func() { must(t, m.Close()) }()
	for run := range runs {
		putSpread(t, m, run, files)
	}
	var wanted [][]byte
	for i := range 4 * files {
		wanted = append(wanted, key(100*i))
	}
	for range 3 {
		must(t, m.Find([]byte("a"), wanted, func(int, []byte) {}))
	}
	got := m.db.Metrics()
	if merges := got.Compact.Count + got.Compact.NumInProgress; merges > 0 || got.FileCache.Misses > runs*files {
		t.Errorf("%d merges, and %d files were opened %d times", merges, runs*files, got.FileCache.Misses)
	}
}
