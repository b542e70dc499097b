package heap

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
)

// Reads around the highest key equal Pebble's, for the store and for older snapshots, through writes, loads and drops.
func TestCeilingsEqualPebble(t *testing.T) {
	s, commit := cachedStore(t)
	random, snapshots, answered := rand.New(rand.NewPCG(3, 4)), []*Snapshot{nil}, 0
	key := func(i int) []byte { return fmt.Appendf(nil, "%05d", i) }
	for round := range 60 {
		commit(func(b *Batch) (err error) {
			switch k := key(40*round + random.IntN(200)); random.IntN(10) {
			case 0:
				err = b.Drop(7)
			case 1:
				err = b.Load(7, func(l *Loader) error { _, err := l.Put(k, k); return err })
			default:
				_, _, err = b.Set(7, k, k)
			}
			return err
		})
		snap, err := s.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = snap.Close() }()
		for _, snap := range append(snapshots[:1:1], snapshots[max(1, len(snapshots)-2):]...) {
			from := getter(s.db)
			if snap != nil {
				from = snap.s
			}
			for i := 40 * round; i < 40*round+250; i++ {
				pebbleKey := appendKey(nil, spaceRow, 7, key(i))
				if absent, _ := s.rowCache.emptyRanges.check(pebbleKey, newestEpoch); absent {
					answered++
				}
				got, found, err := s.getCached(snap, nil, spaceRow, 7, key(i))
				if want, there, _ := get(from, nil, pebbleKey); err != nil || found != there || !bytes.Equal(got, want) {
					t.Fatalf("round %d: key %d is %q, %v; want %q", round, i, got, err, want)
				}
			}
		}
		snapshots = append(snapshots, snap)
	}
	if answered == 0 {
		t.Error("no key was above a ceiling")
	}
}
