package heap

import (
	"bytes"
	"fmt"
	"math/rand/v2"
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
		b, err := s.Begin(after(s.Position()))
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
