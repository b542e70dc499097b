package columnar

import (
	"errors"
	"slices"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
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

// The manifest is ahead of a relation that a replay drops and fills again. Its rows are not skipped, also after a second crash.
func TestRelationFilledAgainInAReplay(t *testing.T) {
	fs := vfs.NewMem()
	other := RelationChange{Relation: stream + 1, Rows: record(make([]string, 5000), make([]int64, 5000))}
	for seq := range uint64(3) {
		s := openStore(t, Options{FS: fs, RelationTail: 10_000})
		var refill []error
		if seq > 0 {
			refill = append(refill, s.ApplyPart(at(1), RelationChange{Relation: stream, Drop: true}))
		}
		refill = append(refill, s.Apply(at(1), streamRows(1, 2)))
		for later := range seq + 1 {
			refill = append(refill, s.Apply(at(later+2), other))
		}
		snap := snapshotOf(t, s, append(refill, s.flush(false))...)
		wantValues(t, snap, 1, 2)
		fs = fs.CrashClone(vfs.CrashCloneCfg{})
	}
}

func TestSizeOfAStreamThatIsBehind(t *testing.T) {
	s := openStore(t, Options{FS: vfs.NewMem()})
	rows := streamRows(1, 2, 3)
	schema := rows.Rows.Schema()
	before := snapshotOf(t, s, s.Apply(at(1), rows), s.Flush())
	defer before.Close()
	background := s.BeginBackground(at(2), nil, map[delta.RelationID]*arrow.Schema{stream: schema})
	behind := snapshotOf(t, s, s.Apply(at(2)))
	defer behind.Close()
	if got, want := behind.SizeOf(stream), before.SizeOf(stream); got != want || want.Bytes == 0 {
		t.Errorf("the stream has %+v while it is behind, and had %+v", got, want)
	}
	background.End(background.Finish(streamRows(4, 5)))
	if got := behind.SizeOf(stream); got.Rows != 5 { // On an idle server no later snapshot follows.
		t.Errorf("the stream has %+v once it has caught up", got)
	}
}

func TestSourceIsFlushedBeforeAPart(t *testing.T) {
	s, flushes := openStore(t, Options{FS: vfs.NewMem()}), 0
	s.DeriveFrom(func() error {
		flushes++
		return nil
	})
	if err := errors.Join(s.Apply(at(1), streamRows(1)), s.Flush()); err != nil || flushes != 0 {
		t.Fatalf("a whole tick flushed the source %d times (%v)", flushes, err)
	}
	if err := errors.Join(s.ApplyPart(at(2), streamRows(2)), s.Flush()); err != nil || flushes != 1 {
		t.Errorf("a part flushed the source %d times (%v)", flushes, err)
	}
}
