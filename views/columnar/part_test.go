package columnar

import (
	"slices"
	"testing"

	"github.com/miracledb/miracledb/internal/vfs"
)

// Parts of a stream's tick that were durable before a restart are there once, however the tick is cut when it is given again.
func TestStreamPartsOverRestarts(t *testing.T) {
	opts := Options{FS: vfs.NewMem()}
	s := openStore(t, opts)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	rows := func(values ...int64) RelationChange {
		return RelationChange{Relation: stream, Rows: record(make([]string, len(values)), values)}
	}
	restart := func() {
		check(s.Flush())
		check(s.Close())
		s = openStore(t, opts)
	}
	check(s.Apply(at(1), rows(1)))
	check(s.ApplyPart(at(2), rows(2, 3)))
	restart()
	check(s.ApplyPart(at(2), rows(2)))
	restart()
	check(s.ApplyPart(at(2), rows(2, 3, 4)))
	restart()
	if got := s.Positions(); got[0] != at(1) || got[len(got)-1] != at(2) {
		t.Errorf("the store stands at %v", got)
	}
	check(s.Apply(at(2), rows(2, 3, 4, 5)))
	restart()
	defer s.Close()
	check(s.Apply(at(3), rows(6)))
	snap, err := s.Snapshot()
	check(err)
	defer snap.Close()
	if _, got := rowsOf(t, snap, stream); !slices.Equal(got, []int64{1, 2, 3, 4, 5, 6}) {
		t.Errorf("the stream has %v", got)
	}
}
