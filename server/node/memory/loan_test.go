package memory

import (
	"cmp"
	"fmt"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/malloc"
	"github.com/miracledb/miracledb/views/heap"
)

// The block cache grows into unused memory, keeps its blocks while memory is tight, and returns their pages when memory is short.
func TestTheBlockCacheBorrowsUnusedMemory(t *testing.T) {
	const own, total = 8 * limit.MiB, 1000 * limit.MiB
	store, err := heap.Open(heap.Options{Dir: t.TempDir(), Cache: own, MaxLoan: total / 3, MemTable: 256 * limit.KiB, Block: 4 * limit.KiB})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	b, err := store.Begin(delta.Position{Epoch: 1, Sequence: 1})
	if err != nil {
		t.Fatal(err)
	}
	err = b.Load(1, func(l *heap.Loader) (err error) {
		for i, row := 0, make([]byte, 1000); i < 120_000 && err == nil; i++ {
			_, err = l.Put(fmt.Appendf(nil, "%06d", i), row)
		}
		return err
	})
	if err = cmp.Or(err, b.Commit()); err != nil {
		t.Fatal(err)
	}
	l := lender{store: store, total: total, own: own}
	expect := func(residentMiB, cachedMiB limit.Bytes) {
		t.Helper()
		l.adjust(residentMiB * limit.MiB)
		it := store.Scan(1, nil, nil, false)
		for it.Next() {
		}
		if got := store.Cached() / limit.MiB; it.Close() != nil || got < cachedMiB-3 || got > cachedMiB+3 {
			t.Errorf("with %d MiB resident, a scan leaves %d MiB cached, want %d (%v)", residentMiB, got, cachedMiB, it.Err())
		}
	}
	expect(650, 8)
	expect(570, 38)
	release := store.FreezeCacheSize()
	expect(100, 64)
	release()
	expect(564, 100)
	release = store.FreezeCacheSize()
	expect(100, 100)
	release()
	expect(690, 100)
	before, known := anonymousMemory()
	expect(710, 8)
	if now, _ := anonymousMemory(); known && malloc.CanTrim && before-now < 50*limit.MiB {
		t.Errorf("the process had %v, and has %v after the recall", before, now)
	}
}
