package heap

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
)

// Keys rise within several groups, while others are written and deleted anywhere. Reads equal Pebble's, also for an older snapshot.
func TestCeilingsBetweenKeysEqualPebble(t *testing.T) {
	s, commit := cachedStore(t)
	random, answered := rand.New(rand.NewPCG(5, 6)), 0
	key := func(group, i int) []byte { return fmt.Appendf(nil, "%d-%05d", group, i) }
	for round := range 80 {
		older, err := s.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		commit(func(b *Batch) (err error) {
			for i := 0; i < 12 && err == nil; i++ {
				if k := key(i%4, 30*round+random.IntN([]int{10, 10, 10, 150}[random.IntN(4)])); random.IntN(3) == 0 {
					_, _, err = b.Delete(7, k)
				} else {
					_, _, err = b.Set(7, k, k)
				}
			}
			return err
		})
		for range 400 {
			group := random.IntN(4)
			k := key(group, 30*round+random.IntN(200))
			pebbleKey := appendKey(nil, spaceRow, 7, k)
			if absent, _ := s.rowCache.emptyRanges.check(pebbleKey, newestEpoch); absent && group < 3 {
				answered++
			}
			for i, from := range []getter{s.db, older.s} {
				got, found, err := s.getCached([]*Snapshot{nil, older}[i], nil, spaceRow, 7, k)
				if want, there, _ := get(from, nil, pebbleKey); err != nil || found != there || !bytes.Equal(got, want) {
					t.Fatalf("round %d: key %s is %q, %v; want %q", round, k, got, err, want)
				}
			}
		}
		_ = older.Close()
	}
	if answered < 5000 {
		t.Errorf("only %d keys below the last group were above a ceiling", answered)
	}
}

func TestCeilingsAreBounded(t *testing.T) {
	var c emptyRangeCache
	for i := range 3 * maxEmptyRanges {
		key := appendKey(nil, spaceRow, 7, fmt.Appendf(nil, "%05d", i))
		c.add(&emptyRange{key: key, end: append(bytes.Clone(key), 'z')})
		if list, _, above := c.find(append(bytes.Clone(key), 'a')); !above || len(list) > maxEmptyRanges {
			t.Fatalf("ceiling %d of %d is found: %v", i, len(list), above)
		}
	}
}
