package state

import (
	"bytes"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/miracledb/miracledb/internal/lsm"
	"github.com/miracledb/miracledb/internal/vfs"
)

// pagedSet is a multiset with pages of a few entries.
type pagedSet struct {
	Ordered
	t    *testing.T
	cold Cold
	root uint32
	read int
}

func newPagedSet(t *testing.T) *pagedSet {
	m, err := lsm.OpenMap(vfs.NewMem(), "map", 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	s := &pagedSet{t: t}
	s.cold = NewCold(m, 1, 256, func(bytes int) error {
		s.read += bytes
		return nil
	})
	s.Attach(NewPages(s.cold.Part(0)))
	return s
}

func (s *pagedSet) evict() {
	record := s.AppendSet(nil, s.root)
	s.cold.Commit()
	s.Reset()
	s.root, _ = s.ReadSet(record)
}

func (s *pagedSet) restart() {
	var saved bytes.Buffer
	w := NewWriter(&saved)
	s.Checkpoint(w)
	s.cold.Commit()
	if err := w.Close(); err != nil {
		s.t.Fatal(err)
	}
	s.Ordered = Ordered{}
	r := NewReader(&saved)
	s.Restore(r)
	if err := r.Close(); err != nil {
		s.t.Fatal(err)
	}
	s.Attach(NewPages(s.cold.Part(0)))
}

func TestScanLeavesPagesOnDisk(t *testing.T) {
	s := newPagedSet(t)
	var all []string
	for i := range 5000 {
		all = append(all, fmt.Sprintf("%012d", 2*i))
		s.root = s.Add(s.root, []byte(all[i]), 3)
	}
	s.evict()
	collect := func(entries iter.Seq2[[]byte, int64]) (keys []string) {
		for key, count := range entries {
			keys = append(keys, string(key))
			if count != 3 {
				t.Fatalf("%s has the count %d", key, count)
			}
		}
		return keys
	}
	for _, n := range []int{0, 1, 4000, 7777, 9998, 9999} {
		key := fmt.Appendf(nil, "%012d", n)
		below, above := collect(s.ScanBelow(s.root, key)), collect(s.Scan(s.root, key))
		slices.Reverse(below)
		if !slices.Equal(below, all[:(n+1)/2]) || !slices.Equal(above, all[(n+1)/2:]) {
			t.Errorf("%d keys are below %d, and %d from there on", len(below), n, len(above))
		}
	}
	if !slices.Equal(collect(s.Scan(s.root, nil)), all) || s.Len() > len(all)/10 {
		t.Errorf("a scan of all keys is wrong, or %d of them are in memory", s.Len())
	}
}

func TestPagedSetEqualsModel(t *testing.T) {
	for seed := range uint64(6) {
		rng, s, model := rand.New(rand.NewPCG(seed, 1)), newPagedSet(t), map[string]int64{}
		randomKey := func() string { return fmt.Sprintf("%0*d", 4+3*seed, rng.IntN(3000)) }
		for step := range 6000 {
			key, got := randomKey(), []string{}
			collect := func(n uint32, count int64) bool {
				if got = append(got, string(s.AppendKey(nil, n))); count != model[got[len(got)-1]] {
					t.Fatalf("seed %d, step %d: %s has the count %d", seed, step, got[len(got)-1], count)
				}
				return len(got) < 20
			}
			var want []string
			switch n := rng.IntN(100); {
			case n < 88:
				weight := int64(1)
				if n < 30 {
					weight = -model[key]
				}
				s.root = s.Add(s.root, []byte(key), weight)
				if model[key] += weight; model[key] == 0 {
					delete(model, key)
				}
			case n < 91:
				s.AscendFrom(s.root, []byte(key), collect)
				want = slices.DeleteFunc(slices.Sorted(maps.Keys(model)), func(k string) bool { return k < key })
			case n < 94:
				s.DescendBelow(s.root, []byte(key), collect)
				want = slices.DeleteFunc(slices.Sorted(maps.Keys(model)), func(k string) bool { return k >= key })
				slices.Reverse(want)
			case n < 95:
				s.restart()
			default:
				s.evict()
			}
			if want = want[:min(len(want), 20)]; !slices.Equal(got, want) {
				t.Fatalf("seed %d, step %d, at %s: %v, want %v", seed, step, key, got, want)
			}
		}
		s.evict()
		if s.Len() > len(model)/10 {
			t.Errorf("%d of %d entries stay in memory", s.Len(), len(model))
		}
		s.Clear(s.root)
		s.cold.Commit()
		if s.cold.Any(nil, nil) {
			t.Error("a cleared set has left pages")
		}
	}
}

// A set that grows at its end between evictions must not become a list of pages.
func TestPagesStayBalanced(t *testing.T) {
	s := newPagedSet(t)
	for i := range 20_000 {
		if s.root = s.Add(s.root, fmt.Appendf(nil, "%08d", i), 1); i%7 == 0 {
			s.evict()
		}
	}
	for _, key := range []string{"00000000", "00010000", "00019999"} {
		s.evict()
		s.read = 0
		if count := s.Count(s.root, []byte(key)); count != 1 || s.read > 8<<10 {
			t.Errorf("%s has the count %d, after %d bytes were read", key, count, s.read)
		}
	}
}

// Ascending keys enter the Backing as whole files. No key may recur, in a later block of serial numbers or after a restart.
func TestKeysOfNewPagesAscend(t *testing.T) {
	cold, seen := newPagedSet(t).cold, map[string]bool{}
	entries := append(appendEntryHead(nil, 1, 1), 'a')
	for range 2 {
		pages := NewPages(cold.Part(9))
		for range 2 {
			last := ""
			for range 3 {
				stub, _, _ := decodeEntry(pages.appendPage(nil, entries, 2, 1))
				key := string(pageKey(stub))
				if key <= last || seen[key] {
					t.Fatalf("the key %x follows %x, and was used before: %t", key, last, seen[key])
				}
				last, seen[key] = key, true
			}
			pages.unused = 0
		}
		pages.cold.Commit()
	}
}
