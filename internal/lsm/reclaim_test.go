package lsm

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/vfs"
)

const reclaimedKeys = 20_000

// fillTwice puts keys with values that do not compress. The last level is small beside the keys that wait to be merged into it.
func fillTwice(t *testing.T, sections string) *Map {
	m, err := openRuns(vfs.NewMem(), "map", 0)
	must(t, err)
	t.Cleanup(func() { must(t, m.Close()) })
	random, value := rand.NewChaCha8([32]byte{}), make([]byte, 400)
	for _, section := range []byte(sections) {
		for _, step := range []int{5, 1} {
			for i := 0; i < reclaimedKeys; i += step {
				_, _ = random.Read(value)
				must(t, m.Put(keyIn(section, i), value))
			}
		}
	}
	must(t, m.Commit())
	return m
}

// deleteShare deletes one of every hundred keys in the section "a".
func deleteShare(t *testing.T, m *Map, first int) {
	for i := first; i < reclaimedKeys; i += 100 {
		must(t, m.Delete(keyIn('a', i)))
	}
}

func TestFewDeletionsRewriteNothing(t *testing.T) {
	t.Parallel()
	m := fillTwice(t, "a")
	for first := range 5 {
		deleteShare(t, m, first)
		must(t, m.flush())
	}
	must(t, m.reclaimer.reclaim(t.Context()))
	if merges := m.db.Metrics().Compact.Count; merges > 0 {
		t.Errorf("the deletion of a twentieth of the keys has caused %d merges", merges)
	}
}

func TestSmallChangesRewriteLittleOnAverage(t *testing.T) {
	t.Parallel()
	const rounds = 100
	m := fillTwice(t, "a")
	random, value := rand.NewChaCha8([32]byte{1}), make([]byte, 400)
	for first := range rounds {
		for i := first; i < reclaimedKeys; i += rounds {
			_, _ = random.Read(value)
			must(t, m.Put(keyIn('a', i), value))
		}
		must(t, m.flush())
		for m.db.Metrics().Compact.NumInProgress > 0 {
			time.Sleep(time.Millisecond)
		}
	}
	if rewrites := float64(m.db.Metrics().Total().TableBytesCompacted) / float64(reclaimedKeys*len(value)); rewrites > 4 {
		t.Errorf("one change of each key has rewritten all keys %.1f times", rewrites)
	}
}

func TestDeletedKeysFreeTheirSpace(t *testing.T) {
	t.Parallel()
	m := fillTwice(t, "ab")
	full := m.Bytes()
	for first := range 95 {
		deleteShare(t, m, first)
	}
	must(t, m.flush()) // A flush for each share would pile up files, and ordinary merges might then free the space first.
	for deadline := time.Now().Add(time.Minute); m.Bytes() > full*11/20 || m.Reclaims() == 0; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%d of %d bytes are left after %d merges", m.Bytes(), full, m.Reclaims())
		}
	}
	left := map[byte]int{}
	must(t, m.Scan([][2][]byte{{[]byte("a"), []byte("c")}}, func(_ int, key, _ []byte) bool {
		left[key[0]]++
		return true
	}))
	if left['a'] != reclaimedKeys/20 || left['b'] != reclaimedKeys {
		t.Errorf("the sections have %v keys", left)
	}
}
