package spill

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
)

// randomKey gives keys that share long prefixes, are prefixes of each other, and end in zero bytes.
func randomKey(random *rand.Rand) []byte {
	key := bytes.Repeat([]byte{byte(random.IntN(3))}, 35*random.IntN(3))
	for range random.IntN(8) {
		key = append(key, []byte{0, 1, 255}[random.IntN(3)])
	}
	return key
}

// bufferSizes keep the entries of a test in three levels of runs, in a few runs, and in memory.
var bufferSizes = []limit.Bytes{1000, 100_000, limit.GiB}

type entry struct{ key, value string }

func collect(t *testing.T, s *Sorter, prefix string) (all []entry) {
	t.Helper()
	must(t, s.Sorted([]byte(prefix)).Each(func(key, value []byte) error {
		all = append(all, entry{prefix + string(key), string(value)})
		return nil
	}))
	return all
}

// A Sorter equals a stable sort whenever it is read, though a third of its writes find the disk full.
func TestSorterEqualsStableSort(t *testing.T) {
	for _, seekable := range []bool{false, true} {
		for _, size := range bufferSizes {
			d, random := newDisk(t, Options{}), rand.New(rand.NewPCG(19, uint64(size)))
			s := d.space.NewSorter(SorterOptions{Memory: size, Seekable: seekable})
			var model []entry
			for i := range 8000 {
				key, value := randomKey(random), fmt.Sprint(i)
				model = append(model, entry{string(key), value})
				d.full.Store(random.IntN(3) == 0)
				if err := s.Add(key, []byte(value)); err != nil {
					wantState(t, err, "53100")
				}
				if random.IntN(1500) == 0 {
					compareSorted(t, s, model)
				}
			}
			compareSorted(t, s, model)
			if files := d.files(); len(files) != len(s.mu.runs) || len(files) > 3*mergeWidth || s.Spilled() == (size == limit.GiB) {
				t.Errorf("buffer %v: %d files for %d runs", size, len(files), len(s.mu.runs))
			}
			s.Close()
		}
	}
}

func compareSorted(t *testing.T, s *Sorter, model []entry) {
	t.Helper()
	slices.SortStableFunc(model, func(a, b entry) int { return strings.Compare(a.key, b.key) })
	for _, prefix := range []string{"", "\x00", "\x01\xff", "\x02", "\x03"} {
		want := slices.DeleteFunc(slices.Clone(model), func(e entry) bool { return !strings.HasPrefix(e.key, prefix) })
		if got := collect(t, s, prefix); !slices.Equal(got, want) {
			t.Fatalf("%+v, prefix %x: %d entries differ from the %d wanted", s.o, prefix, len(got), len(want))
		}
	}
}

// A Tally equals a map of sums. Its owner waits for space, so no call fails.
func TestTallyEqualsMap(t *testing.T) {
	for _, size := range bufferSizes {
		d, random := newDisk(t, Options{Buffer: size}), rand.New(rand.NewPCG(23, uint64(size)))
		tally, model := d.waiting().NewTally(), map[string]int64{}
		for i := range 20_000 {
			key, weight := randomKey(random), random.Int64N(5)-2
			d.full.Store(random.IntN(3) == 0)
			must(t, tally.Add(key, weight))
			model[string(key)] += weight
			if i%4000 != 3999 {
				continue
			}
			maps.DeleteFunc(model, func(_ string, sum int64) bool { return sum == 0 })
			var keys []string
			must(t, tally.Each(func(key []byte, sum int64) error {
				if sum != model[string(key)] {
					return fmt.Errorf("buffer %v: %x has the sum %d, want %d", size, key, sum, model[string(key)])
				}
				keys = append(keys, string(key))
				return nil
			}))
			if !slices.Equal(keys, slices.Sorted(maps.Keys(model))) {
				t.Fatalf("buffer %v: %d entries differ from the %d wanted", size, len(keys), len(model))
			}
		}
		tally.Close()
	}
}

func TestTallyOfFewEntriesStaysInMemory(t *testing.T) {
	tally := newDisk(t, Options{Buffer: 4 * limit.KiB}).space.NewTally()
	defer tally.Close()
	for i := range 10_000 {
		must(t, tally.Add([]byte{byte(i % 20)}, 1))
	}
	if tally.Spilled() {
		t.Error("the sums of 20 entries went to disk")
	}
}

// A buffer that the pool refuses must not be allocated first.
func TestSorterAsksThePoolBeforeItGrows(t *testing.T) {
	const pool = 6 * limit.MiB
	s := newDisk(t, Options{Memory: pool, Buffer: limit.GiB}).space.NewSorter(SorterOptions{})
	defer s.Close()
	for i := range 10_000 {
		s.Stage(fmt.Append(nil, i), make([]byte, 2000))
		if held := s.mu.buffer.held(); held > pool {
			t.Fatalf("the sorter holds %v of a pool of %v", held, pool)
		}
		must(t, s.MakeRoom())
	}
}

// Sorters whose own limits exceed the pool spill instead of taking that memory.
func TestSortersShareMemory(t *testing.T) {
	const pool, entries = 4 * limit.MiB, 3000
	d := newDisk(t, Options{Memory: pool, Buffer: limit.GiB})
	sorters := []*Sorter{d.space.NewSorter(SorterOptions{}), d.space.NewSorter(SorterOptions{}), d.space.NewSorter(SorterOptions{})}
	value := make([]byte, 2000)
	for i := range entries {
		var held limit.Bytes
		for _, s := range sorters {
			must(t, s.Add(fmt.Append(nil, i), value))
			held += s.mu.buffer.held()
		}
		if held > pool*3/2 {
			t.Fatalf("the sorters hold %v of a pool of %v", held, pool)
		}
	}
	for _, s := range sorters {
		if got := len(collect(t, s, "")); got != entries {
			t.Errorf("%d entries, want %d", got, entries)
		}
		s.Close()
	}
}

func TestDamagedRunIsReported(t *testing.T) {
	d := newDisk(t, Options{Buffer: 100_000})
	tally := d.space.NewTally()
	defer tally.Close()
	for i := range 10_000 {
		must(t, tally.Add(fmt.Append(nil, i), 1))
	}
	d.flip(d.files()[0], 20_000)
	wantState(t, tally.Each(func([]byte, int64) error { return nil }), "58030")
}

func TestMergeTakesEachKeyFromItsFirstCursor(t *testing.T) {
	space := newDisk(t, Options{}).space
	var cursors []Cursor
	for _, keys := range []string{"bd", "", "abe", "bcde"} {
		s := space.NewSorter(SorterOptions{})
		for _, key := range []byte(keys) {
			must(t, s.Add([]byte{key}, nil))
		}
		cursors = append(cursors, s.Sorted(nil))
	}
	got := ""
	must(t, Merge(cursors, func(source int, key, _ []byte) error {
		got += fmt.Sprint(string(key), source)
		return nil
	}))
	if want := "a2b0c3d0e2"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// An Index equals a map, though a third of its writes find the disk full.
func TestIndexEqualsMap(t *testing.T) {
	for _, size := range bufferSizes {
		d, random := newDisk(t, Options{}), rand.New(rand.NewPCG(29, uint64(size)))
		x, model := d.space.NewIndex(size), map[string]uint64{}
		for i := range 12_000 {
			group, key := random.Uint32N(3), randomKey(random)
			if group == 0 { // These keys mostly rise.
				key = fmt.Appendf(nil, "%05d", i/3+random.IntN(4))
			}
			name := fmt.Sprint(group, key)
			if got, err := x.Get(group, key); err != nil || got != model[name] {
				t.Fatalf("buffer %v: %s has %d, %v; want %d", size, name, got, err, model[name])
			}
			model[name] = random.Uint64N(20)
			x.Set(group, key, model[name])
			d.full.Store(random.IntN(3) == 0)
			if err := x.MakeRoom(); err != nil {
				wantState(t, err, "53100")
			}
		}
		if inMemory := len(d.files()) == 0; inMemory != (size == limit.GiB) {
			t.Errorf("buffer %v: the files are %v", size, d.files())
		}
		x.Close()
	}
}

func TestFinishedSortersShareThePool(t *testing.T) {
	const pool, entries = 8 * limit.MiB, 6000
	d, value := newDisk(t, Options{Memory: pool}), make([]byte, 1000)
	var cursors []Cursor
	for range 12 {
		s := d.space.NewSorter(SorterOptions{Memory: 2 * limit.MiB})
		defer s.Close()
		for i := range entries {
			must(t, s.Add(fmt.Appendf(nil, "%04d", entries-i), value))
		}
		sorted, err := s.Finish()
		must(t, err)
		if held := s.mu.buffer.held(); held > 0 {
			t.Fatalf("a finished Sorter keeps a buffer of %v", held)
		}
		cursors = append(cursors, sorted)
	}
	if used := d.space.volume.pool.Used(); used == 0 || used > pool {
		t.Errorf("the open cursors count %v", used)
	}
	for _, sorted := range cursors {
		count := 0
		must(t, sorted.Each(func(key, _ []byte) error {
			count++
			if string(key) != fmt.Sprintf("%04d", count) {
				return fmt.Errorf("entry %d has the key %s", count, key)
			}
			return nil
		}))
		if count != entries {
			t.Errorf("a cursor has %d entries", count)
		}
	}
}
