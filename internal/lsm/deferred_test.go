package lsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
)

// counters is a Map with the first sums that its keys must have.
type counters struct {
	*Map
	t      *testing.T
	random *rand.Rand
	model  map[string]int64
}

const counterKeys = 300

// change deletes some keys, writes some, or does both in any order. It then commits.
func (c *counters) change() {
	deleted := []int{0, 50, 100, 100}[c.random.IntN(4)]
	for range c.random.IntN(40) {
		k := keyIn("ag"[c.random.IntN(2)], c.random.IntN(counterKeys))
		switch value := c.random.Int64N(1000); {
		case c.random.IntN(100) < deleted:
			must(c.t, c.Delete(k))
			delete(c.model, string(k))
		case value%2 == 0:
			must(c.t, c.Put(k, binary.AppendVarint(binary.AppendVarint(nil, value), 0)))
			c.model[string(k)] = value
		default:
			must(c.t, c.Add(k, value, 0))
			c.model[string(k)] += value
		}
	}
	must(c.t, c.Commit())
}

// check reads all keys in each way, and calls meanwhile now and then during the scan.
func (c *counters) check(meanwhile func()) {
	var keys [][]byte
	for i := range 2 * counterKeys {
		keys = append(keys, keyIn("ag"[i/counterKeys], i%counterKeys))
	}
	want, got, found, scanned := maps.Clone(c.model), map[string]int64{}, map[string]int64{}, map[string]int64{}
	for _, k := range keys {
		value, err := c.Get(k)
		must(c.t, err)
		if value != nil {
			got[string(k)], _ = binary.Varint(value)
		}
	}
	must(c.t, c.Find(nil, keys, func(i int, value []byte) { found[string(keys[i])], _ = binary.Varint(value) }))
	must(c.t, c.Scan([][2][]byte{{[]byte("a"), []byte("h")}}, func(_ int, k, value []byte) bool {
		scanned[string(k)], _ = binary.Varint(value)
		if c.random.IntN(100) == 0 {
			meanwhile()
		}
		return true
	}))
	if !maps.Equal(got, want) || !maps.Equal(found, want) || !maps.Equal(scanned, want) {
		c.t.Fatalf("Get is right: %t, Find: %t, Scan: %t", maps.Equal(got, want), maps.Equal(found, want), maps.Equal(scanned, want))
	}
}

func TestDeferredDeletionsAgainstAModel(t *testing.T) {
	t.Parallel()
	fs := vfs.NewMem()
	m, err := openRuns(fs, "map", 0)
	must(t, err)
	c := &counters{m, t, rand.New(rand.NewPCG(7, 8)), map[string]int64{}}
	for round := range 200 {
		c.change()
		c.check(c.change)
		if round%10 != 9 {
			continue
		}
		dir := fmt.Sprint("checkpoint", round)
		must(t, c.Checkpoint(dir))
		must(t, c.Close())
		files, err := vfs.Matching(fs, dir, "*")
		must(t, err)
		c.Map, err = openRuns(fs, "map", 0, files...)
		must(t, err)
	}
	must(t, c.Close())
}

// putFirst writes the first keys in the section "a".
func putFirst(t *testing.T, m *Map, keys int) {
	for i := range keys {
		must(t, m.Put(keyIn('a', i), bytes.Repeat([]byte("v"), 100)))
	}
	must(t, m.Commit())
}

func TestKeysThatAreTakenAndPutBackNeedNoTombstone(t *testing.T) {
	t.Parallel()
	const keys, batches = 20_000, 20
	m, err := openRuns(vfs.NewMem(), "map", 0)
	must(t, err)
	defer func() { must(t, m.Close()) }()
	putFirst(t, m, keys)
	written := func() uint64 {
		must(t, m.flush())
		total := m.db.Metrics().Total()
		return total.TableBytesIngested + total.TableBytesFlushed
	}
	first := written()
	for batch := range batches {
		for i := batch; i < keys; i += batches {
			must(t, m.Delete(keyIn('a', i)))
		}
		must(t, m.Commit())
	}
	putFirst(t, m, keys)
	if m.Deferred() != 0 {
		t.Errorf("%v of deletions remain", m.Deferred())
	}
	if again := written() - first; again > first+first/20 {
		t.Errorf("the keys took %d bytes at first, and %d bytes to be deleted and put back", first, again)
	}
}

func TestDeferredDeletionsAreBounded(t *testing.T) {
	t.Parallel()
	m, err := openRuns(vfs.NewMem(), "map", 0)
	must(t, err)
	defer func() { must(t, m.Close()) }()
	for i := range 200_000 {
		must(t, m.Delete(keyIn('a', i)))
		if m.Deferred() > 4*limit.MiB {
			t.Fatalf("%d deletions take %v", i, m.Deferred())
		}
	}
}

// The disk fills up among the tombstones that precede a key which is put back.
func TestDeferredDeletionsOnAFullDisk(t *testing.T) {
	t.Parallel()
	const keys = 50_000
	d := newDisk(syscall.ENOSPC, writesTo("run"))
	m, err := openRuns(d, "map", 0)
	must(t, err)
	defer func() { must(t, m.Close()) }()
	putFirst(t, m, keys)
	for i := range keys {
		must(t, m.Delete(keyIn('a', i)))
	}
	d.broken.Store(true)
	kept := keyIn('a', keys-10)
	if err := m.Put(kept, []byte("new")); !vfs.Scarce(err) {
		t.Fatalf("the write on a full disk: %v", err)
	}
	d.broken.Store(false)
	must(t, m.Commit())
	got := map[string]string{}
	must(t, m.Scan([][2][]byte{{[]byte("a"), []byte("b")}}, func(_ int, k, value []byte) bool {
		got[string(k)] = string(value)
		return true
	}))
	if len(got) != 1 || got[string(kept)] != "new" {
		t.Errorf("%d keys remain, and the one that was put back has %q", len(got), got[string(kept)])
	}
}
