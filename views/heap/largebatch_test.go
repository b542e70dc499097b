package heap

import (
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/vfs"
)

// Pebble panics when it meets overlapping range deletions in one file, and does so again after each start.
func TestLargeBatchDropsAnIndexTwice(t *testing.T) {
	const table, index = 1, 2
	s := openWith(t, Options{FS: vfs.NewMem(), Dir: "tables", Batch: 1 << 10})
	b, err := s.Begin(delta.Position{Epoch: 1, Sequence: 1})
	succeed(t, err, b.SetIndex(index, []byte("entry"), nil), b.Commit())
	snapshot, err := s.Snapshot() // It keeps a compaction from removing the deletion.
	succeed(t, err)
	defer snapshot.Close()
	b, err = s.Begin(delta.Position{Epoch: 1, Sequence: 2})
	succeed(t, err, b.DropIndex(index), b.DropIndex(index))
	for i := range 100 {
		_, _, err := b.Set(table, fmt.Append(nil, i), []byte("a row that soon fills the batch"))
		succeed(t, err)
	}
	succeed(t, b.Commit(), s.db.Flush())
	levels, err := s.db.SSTables(pebble.WithProperties())
	succeed(t, err)
	var deletions uint64
	for _, file := range slices.Concat(levels...) {
		deletions += file.Properties.NumRangeDeletions
	}
	if deletions != 1 {
		t.Errorf("the files have %d range deletions", deletions)
	}
}
