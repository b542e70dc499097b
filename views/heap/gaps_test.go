package heap

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/internal/vfs"
)

// queue is a store whose relation 1 and index 1 have the same keys.
type queue struct {
	*Store
	t    *testing.T
	live map[string]bool
}

func openQueue(t *testing.T, o Options) *queue {
	o.FS, o.Dir = vfs.NewMem(), "heap"
	s, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return &queue{s, t, map[string]bool{}}
}

func jobKey(i int) []byte { return []byte{byte(i >> 8), byte(i)} }

// write sets or deletes the keys in [from, to) in one batch.
func (q *queue) write(from, to int, set bool) {
	b, err := q.Begin(delta.Position{Sequence: q.Position().Sequence + 1})
	for i := from; i < to && err == nil; i++ {
		if key := jobKey(i); set {
			q.live[string(key)] = true
			if _, _, err = b.Set(1, key, key); err == nil {
				err = b.SetIndex(1, key, key)
			}
		} else {
			delete(q.live, string(key))
			if _, _, err = b.Delete(1, key); err == nil {
				err = b.DeleteIndex(1, key)
			}
		}
	}
	if err == nil {
		err = b.Commit()
	}
	if err != nil {
		q.t.Error(err)
	}
}

// read returns the first n keys of a scan, and the steps and seeks of Pebble for them.
func (q *queue) read(it *Iterator, n int) (keys []string, steps int) {
	for len(keys) < n && it.Next() {
		keys = append(keys, string(it.Key()))
	}
	stats := it.base.Stats()
	steps = it.base.stepsTaken() + stats.ForwardSeekCount[0] + stats.ReverseSeekCount[0]
	if err := it.Close(); err != nil {
		q.t.Error(err)
	}
	return keys, steps
}

// After one scan has paid for them, neither deleted keys nor old versions cost the next ones, while the queue moves on.
func TestQueueHeadStaysCheap(t *testing.T) {
	for _, reverse := range []bool{false, true} {
		for name, scan := range map[string]func(Reader, delta.RelationID, []byte, []byte, bool) *Iterator{"key": Reader.Scan, "index": Reader.IndexScan} {
			t.Run(fmt.Sprint(name, " reverse=", reverse), func(t *testing.T) {
				q := openQueue(t, Options{})
				const jobs, churned = 6000, 4000
				job := func(i int) int {
					if reverse {
						return jobs - 1 - i
					}
					return i
				}
				q.write(0, jobs, true)
				q.write(min(job(0), job(churned-1)), max(job(0), job(churned-1))+1, false)
				hot := job(churned / 2)
				for range 1000 {
					q.write(hot, hot+1, true)
				}
				if _, steps := q.read(scan(q, 1, nil, nil, reverse), 2); steps < churned {
					t.Fatalf("the first scan takes only %d steps", steps)
				}
				for i := churned; i < jobs-1; i++ {
					before, _ := q.Snapshot() // as a statement that runs beside the writer has
					q.write(hot, hot+1, true)
					q.write(job(i), job(i)+1, false)
					for behind, r := range []Reader{q, before} {
						keys, steps := q.read(scan(r, 1, nil, nil, reverse), 2)
						if want := []string{string(jobKey(hot)), string(jobKey(job(i + 1 - behind)))}; !slices.Equal(keys, want) || steps > 2*minGapSteps {
							t.Fatalf("job %d, %d behind: keys %x in %d steps, want %x", i, behind, keys, steps, want)
						}
					}
					_ = before.Close()
				}
			})
		}
	}
}

// Scans of the present and of snapshots, beside a writer, return every key whatever gaps they know.
func TestGapsHideNoKey(t *testing.T) {
	for seed := range testenv.Repeats(1, 2, 3) {
		r := rand.New(rand.NewPCG(seed, 0))
		q := openQueue(t, Options{Batch: 20_000}) // the longest writes are ingested
		type moment struct {
			reader Reader
			keys   []string
		}
		var past []moment
		check := func(m moment) {
			from, reverse := r.IntN(2)*r.IntN(900), r.IntN(2) == 0
			lower, upper := jobKey(from), jobKey(from+r.IntN(1200))
			want := slices.DeleteFunc(slices.Clone(m.keys), func(k string) bool { return k < string(lower) || k >= string(upper) })
			if reverse {
				slices.Reverse(want)
			}
			if got, _ := q.read(m.reader.Scan(1, lower, upper, reverse), len(want)+1); !slices.Equal(got, want) {
				t.Fatalf("seed %d: [%x, %x) reverse=%v has %x, want %x", seed, lower, upper, reverse, got, want)
			}
		}
		withGaps := 0
		for round := range 400 {
			set, from := r.IntN(2) == 0, r.IntN(900)
			n := []int{1, 1, 3, 150, 200 + 400*(round%9/8)}[r.IntN(5)]
			written := make(chan struct{})
			go func() {
				defer close(written)
				q.write(from, from+n, set)
			}()
			for _, m := range past {
				check(m)
			}
			<-written
			keys := slices.Sorted(maps.Keys(q.live))
			check(moment{q, keys})
			if round%7 == 0 {
				snap, _ := q.Snapshot()
				t.Cleanup(func() { _ = snap.Close() })
				past = append(past[max(0, len(past)-4):], moment{snap, keys})
			}
			if round%150 == 149 {
				_ = q.Flush()
			}
			withGaps += min(1, len(q.gaps.all()))
		}
		if withGaps < 100 {
			t.Errorf("seed %d: only %d rounds had gaps", seed, withGaps)
		}
	}
}
