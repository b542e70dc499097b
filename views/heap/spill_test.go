package heap_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/views/heap"
)

// A batch that outgrows memory does the same as one that does not: for its own reads, for those after it, and for the past.
func TestSpilledBatch(t *testing.T) {
	small := open(t, heap.Options{Batch: 2000})
	large := open(t, heap.Options{})
	defer small.Close()
	defer large.Close()
	const dropped = 9
	for seq := uint64(1); seq <= 6; seq++ {
		var both []*heap.Batch
		for _, s := range []*heap.Store{small, large} {
			b, err := s.Begin(at(seq))
			if err != nil {
				t.Fatal(err)
			}
			random := rand.New(rand.NewPCG(7, seq))
			for i := range 400 {
				key := fmt.Appendf(nil, "%03d", random.IntN(300))
				rel := delta.RelationID(7 + random.IntN(2))
				if random.IntN(3) == 0 {
					_, _, err = b.Delete(rel, key)
				} else {
					_, _, err = b.Set(rel, key, fmt.Appendf(nil, "row %d of %d", i, seq))
				}
				if err == nil {
					err = b.SetIndex(20, append([]byte("x"), key...), key)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			if seq == 1 {
				_, _, err = b.Set(dropped, []byte("k"), []byte("v"))
			} else if seq == 3 {
				err = b.Drop(dropped)
			}
			if err != nil {
				t.Fatal(err)
			}
			both = append(both, b)
		}
		for _, reverse := range []bool{false, true} {
			if !equal(contents(t, both[0], 7, reverse), contents(t, both[1], 7, reverse)) {
				t.Fatalf("append %d: the batches read different rows", seq)
			}
		}
		for _, b := range both {
			if err := b.Commit(); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, rel := range []delta.RelationID{7, 8, dropped} {
		if small.Stats(rel) != large.Stats(rel) || !equal(contents(t, small, rel, false), contents(t, large, rel, false)) {
			t.Errorf("relation %d differs", rel)
		}
		for from := uint64(0); from < 6; from++ {
			if rel == dropped && from < 3 {
				continue
			}
			if a, b := changes(t, small, rel, from, 6), changes(t, large, rel, from, 6); a != b {
				t.Errorf("relation %d since %d:\n%s\n%s", rel, from, a, b)
			}
			if a, b := changesAt(t, small, rel, from+1), changesAt(t, large, rel, from+1); a != b {
				t.Errorf("relation %d at %d:\n%s\n%s", rel, from+1, a, b)
			}
		}
	}
}

func changes(t *testing.T, s *heap.Store, rel delta.RelationID, from, to uint64) (text string) {
	t.Helper()
	err := s.Changes(rel, at(from), at(to), func(c heap.Difference) error {
		text += fmt.Sprintf("%s: %q %q\n", c.Key, c.Old, c.New)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// After a power cut a spilled batch is there whole, with its Position, or not at all.
func TestSpilledBatchCrash(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, heap.Options{FS: fs, Batch: 4000})
	commit := func(seq uint64, rows int) {
		b, err := s.Begin(at(seq))
		if err != nil {
			t.Fatal(err)
		}
		for i := range rows {
			if _, _, err := b.Set(7, fmt.Appendf(nil, "%05d", i), fmt.Appendf(nil, "%d", seq)); err != nil {
				t.Fatal(err)
			}
		}
		if err := b.Commit(); err != nil {
			t.Fatal(err)
		}
	}
	for seq := uint64(1); seq <= 8; seq++ {
		rows := 3
		if seq%2 == 0 {
			rows = 2000
		}
		commit(seq, rows)
		if seq == 5 {
			if err := s.Flush(); err != nil {
				t.Fatal(err)
			}
		}
		for n := range 4 {
			after := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 30 * n, RNG: rand.New(rand.NewPCG(seq, uint64(n)))})
			again := open(t, heap.Options{FS: after})
			stands := again.Position().Sequence
			if seq >= 5 && stands < 5 {
				t.Fatalf("after the flush at 5 the store stands at %d", stands)
			}
			got := contents(t, again, 7, false)
			want := map[string]string{}
			for past := uint64(1); past <= stands; past++ {
				rows := 3
				if past%2 == 0 {
					rows = 2000
				}
				for i := range rows {
					want[fmt.Sprintf("%05d", i)] = fmt.Sprint(past)
				}
			}
			if !equal(got, want) {
				t.Fatalf("after append %d the store stands at %d with %d rows, want %d", seq, stands, len(got), len(want))
			}
			if err := again.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

func changesAt(t *testing.T, s *heap.Store, rel delta.RelationID, seq uint64) (text string) {
	snap, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = snap.Close() }()
	err = snap.WritesAt(rel, at(seq), heap.OnlyChanged(func(d heap.Difference) error {
		text += fmt.Sprintf("%s: %q to %q\n", d.Key, d.Old, d.New)
		return nil
	}))
	if err != nil {
		t.Fatal(err)
	}
	return text
}
