package state

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/errs"
)

// contentsOf returns the weight and the degree of each entry that the chains of the keys lead to.
func contentsOf(a *Arrangement) map[string][2]int64 {
	all := map[string][2]int64{}
	var key Rows
	var id [1]uint32
	for _, k := range a.keys.Used() {
		a.Lookup(key.Set(a.keys.Key(k)), id[:])
		for e := a.First(id[0]); e != None; e = a.Next(e) {
			all[fmt.Sprintf("%q %q", a.Key(e), a.Row(e)[RowPrefix:])] = [2]int64{a.Weight(e), a.Degree(e)}
		}
	}
	return all
}

// changeRandomly adds, removes or changes a few entries. Keys and rows come and go so often that their ids are used again.
func changeRandomly(rng *rand.Rand, a *Arrangement) {
	var key, row Rows
	var e [1]uint32
	for range rng.IntN(20) {
		key.Set([]byte(strings.Repeat("k", rng.IntN(24))))
		row.Set(appendPrefixed(nil, []byte(strings.Repeat("r", 6*rng.IntN(4)))))
		a.Update(&key, &row, nil, e[:])
		if rng.IntN(2) == 0 {
			a.Drop(e[0])
		}
		a.Sweep()
	}
	for _, e := range a.rows.Used() {
		if rng.IntN(10) == 0 {
			a.SetDegree(e, rng.Int64N(100))
		}
	}
}

func sectionOf(t *testing.T, write func(*Writer)) []byte {
	var b bytes.Buffer
	w := NewWriter(&b)
	write(w)
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func restoreArrangement(t *testing.T, image []byte) *Arrangement {
	a, r := &Arrangement{}, NewReader(bytes.NewReader(image))
	a.Restore(r)
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	return a
}

func TestImageAndJournalEqualTheState(t *testing.T) {
	for seed := range uint64(50) {
		rng, a := rand.New(rand.NewPCG(seed, 1)), &Arrangement{}
		for range seed % 5 {
			changeRandomly(rng, a)
		}
		a.Journals().Begin()
		image := sectionOf(t, a.Checkpoint)
		for round := range 20 {
			changeRandomly(rng, a)
			if !a.Journals().Update(math.MaxInt) {
				t.Fatalf("seed %d, round %d: a new image is needed", seed, round)
			}
			restored := restoreArrangement(t, image)
			if err := restored.Journals().Restore(NewReader(bytes.NewReader(sectionOf(t, a.Journals().Checkpoint)))); err != nil {
				t.Fatal(err)
			}
			restored = restoreArrangement(t, sectionOf(t, restored.Checkpoint)) // This checks the slots, the free ids and the chains.
			if got, want := contentsOf(restored), contentsOf(a); !maps.Equal(got, want) || restored.Len() != a.Len() {
				t.Fatalf("seed %d, round %d:\n%v\nwant\n%v", seed, round, got, want)
			}
		}
	}
}

func TestJournalAsksForANewImage(t *testing.T) {
	rng, a := rand.New(rand.NewPCG(1, 1)), &Arrangement{}
	if a.Journals().Update(math.MaxInt) {
		t.Error("a journal that has not begun is usable")
	}
	a.Journals().Begin()
	for a.Len() < 10 {
		changeRandomly(rng, a)
	}
	if a.Journals().Update(100) {
		t.Error("ten entries cost at most 100 bytes")
	}
}

func TestMalformedJournalIsCorrupt(t *testing.T) {
	for _, entries := range []string{"\x80", "\x00", "\x00\x05ab", "\x00\x02a\x09", "\xff\xff\xff\x7f\x00"} {
		section := sectionOf(t, func(w *Writer) {
			w.Bytes([]byte(entries))
			w.Bytes(nil)
		})
		if err := new(Arrangement).Journals().Restore(NewReader(bytes.NewReader(section))); !errs.Is(err, errs.Corrupt) {
			t.Errorf("%q: %v", entries, err)
		}
	}
}
