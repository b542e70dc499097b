package heap

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
)

// cachedStore gives a store with a small row cache, and a function that commits one batch to it.
func cachedStore(t *testing.T) (*Store, func(func(*Batch) error)) {
	s, err := Open(Options{Dir: t.TempDir(), Rows: 32 * limit.KiB})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s, func(fill func(*Batch) error) {
		t.Helper()
		b, err := s.Begin(nextPosition(s.Position()))
		if err == nil {
			err = fill(b)
		}
		if err == nil {
			err = b.Commit()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// Cached reads and statistics follow single writes, loads and the drop of the relation.
func TestCacheFollowsWrites(t *testing.T) {
	s, commit := cachedStore(t)
	const rel delta.RelationID = 7
	random, model := rand.New(rand.NewPCG(1, 2)), make([][]byte, 500)
	key := func(i int) []byte { return fmt.Appendf(nil, "%03d", i) }
	change := func(put func(key, row []byte) ([]byte, error)) error {
		for i := random.IntN(5); i < len(model); i += 1 + random.IntN(5) {
			was := model[i]
			if model[i] = bytes.Repeat([]byte{byte(random.Int())}, random.IntN(12)); random.IntN(5) == 0 {
				model[i] = nil
			}
			if old, err := put(key(i), model[i]); err != nil || !bytes.Equal(old, was) {
				return fmt.Errorf("row %d was %x, want %x: %v", i, old, was, err)
			}
		}
		return nil
	}
	for round := range 30 {
		commit(func(b *Batch) error {
			switch {
			case round == 29:
				clear(model)
				return b.Drop(rel)
			case round%7 == 3:
				return b.Load(rel, func(l *Loader) error { return change(l.Put) })
			}
			return change(func(key, row []byte) (old []byte, err error) {
				if row == nil {
					old, _, err = b.Delete(rel, key)
				} else {
					old, _, err = b.Set(rel, key, row)
				}
				return old, err
			})
		})
		var stats Stats
		for i, want := range model {
			got, found, err := s.Get(rel, key(i))
			if err != nil || found != (want != nil) || !bytes.Equal(got, want) {
				t.Fatalf("round %d: row %d is %x, %v, %v; want %x", round, i, got, found, err, want)
			}
			if found {
				stats = Stats{stats.Rows + 1, stats.Bytes + int64(3+len(got))}
			}
		}
		if s.Stats(rel) != stats {
			t.Fatalf("round %d: %+v, want %+v", round, s.Stats(rel), stats)
		}
	}
}

// A reader that has seen one row of a batch sees the others too, cached or not.
func TestCacheShowsWholeBatches(t *testing.T) {
	s, commit := cachedStore(t)
	const rows = 200
	var done atomic.Bool
	var readers sync.WaitGroup
	defer readers.Wait()
	defer done.Store(true)
	readers.Go(func() {
		for i, seen := 0, 0; !done.Load(); i++ {
			v, _, err := s.Get(7, []byte{byte(i % rows)})
			n, _ := strconv.Atoi(string(v))
			if err != nil || n < seen {
				t.Errorf("read %d after %d: %v", n, seen, err)
				return
			}
			seen = n
		}
	})
	for n := range 500 {
		commit(func(b *Batch) (err error) {
			for i := 0; i < rows && err == nil; i++ {
				_, _, err = b.Set(7, []byte{byte(i)}, []byte(strconv.Itoa(n)))
			}
			return err
		})
	}
}

// A snapshot reads its own rows, entries and absent keys, whatever newer and older readers have put into the cache.
func TestCacheServesSnapshots(t *testing.T) {
	s, commit := cachedStore(t)
	type held struct {
		Reader
		rows [40]string
	}
	random, readers := rand.New(rand.NewPCG(8, 1)), []held{{Reader: s}}
	for range 300 {
		commit(func(b *Batch) (err error) {
			for range 5 {
				key, value := []byte{byte(random.IntN(40))}, bytes.Repeat([]byte{byte(random.Int())}, 1+random.IntN(50))
				if err = b.SetIndex(8, key, value); random.IntN(3) == 0 {
					value, err = nil, b.DeleteIndex(8, key)
				}
				_, failed := setOrDelete(b, Edit{Key: key, Row: value})
				readers[0].rows[key[0]], err = string(value), cmp.Or(err, failed)
			}
			return err
		})
		snap, err := s.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		defer snap.Close()
		readers = slices.Insert(readers[:min(len(readers), 4)], 1, held{snap, readers[0].rows})
		for range 60 {
			r, key := readers[random.IntN(len(readers))], []byte{byte(random.IntN(40))}
			row, found, err1 := r.Get(7, key)
			entry, _, err2 := r.GetIndex(8, key)
			if want := r.rows[key[0]]; string(row) != want || string(entry) != want || found != (want != "") {
				t.Fatalf("key %d at %v: row %q and entry %q, want %q (%v, %v)", key, r.Position(), row, entry, want, err1, err2)
			}
		}
	}
}

// Keys that are read often stay while many other keys pass through a cache of bounded size.
func TestCacheEvictsSingleEntries(t *testing.T) {
	c, key := &rowCache{limit: 4 * cacheChunk}, func(i int) []byte { return fmt.Append(nil, i) }
	const hot = 1000
	for i := range 200_000 {
		c.add(0, key(i), bytes.Repeat(key(i), 20))
		if row, _ := c.get(nil, key(i%hot), newestEpoch); !bytes.Equal(row, bytes.Repeat(key(i%hot), 20)) {
			t.Fatalf("after %d rows, row %d is %q", i, i%hot, row)
		}
	}
	if _, known := c.get(nil, key(199_999), newestEpoch); !known || len(c.shards[0].chunks) > 4 {
		t.Errorf("the newest row is cached: %v; a shard has %d chunks", known, len(c.shards[0].chunks))
	}
}

// The cache remembers that a key is absent, until a purge removes the key's bytes.
func TestPurgeForgetsAbsentKeys(t *testing.T) {
	s, _ := cachedStore(t)
	_, _, err := s.Get(7, []byte("erased"))
	for _, want := range []bool{true, false} {
		if _, known := s.rowCache.get(nil, appendKey(nil, spaceRow, 7, []byte("erased")), newestEpoch); known != want || err != nil {
			t.Errorf("the key is cached: %v, want %v (%v)", known, want, err)
		}
		err = s.Purge(t.Context())
	}
}

// A cache with room warms by ranges, and the rows that it has read ahead follow later writes.
func TestCacheReadsAhead(t *testing.T) {
	s, commit := cachedStore(t)
	s.rowCache.limit = 8 * cacheChunk
	for _, value := range []string{"old", "new"} {
		commit(func(b *Batch) error {
			return b.Edit(7, []Edit{{Key: []byte("a"), Row: []byte(value)}, {Key: []byte("b"), Row: []byte(value)}})
		})
		_, _, err := s.Get(7, []byte("a"))
		if next, _ := s.rowCache.get(nil, appendKey(nil, spaceRow, 7, []byte("b")), newestEpoch); string(next) != value || err != nil {
			t.Errorf("the next row is cached as %q, want %q (%v)", next, value, err)
		}
	}
}
