package columnar

import (
	"context"
	"slices"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/vfs"
)

func streamRows(values ...int64) RelationChange {
	return RelationChange{Relation: stream, Rows: record(make([]string, len(values)), values)}
}

// eraseValues erases the rows with some values. It calls before with each value that it examines.
func eraseValues(before func(int64), values ...int64) RelationChange {
	return RelationChange{Relation: stream, Erase: &Selection{Column: 1, Has: func(column arrow.Record, i int) bool {
		value := column.Column(0).(*array.Int64).Value(i)
		before(value)
		return slices.Contains(values, value)
	}}}
}

func snapshotOf(t *testing.T, s *Store, errs ...error) *Snapshot {
	t.Helper()
	snap, err := s.Snapshot()
	for _, err := range append(errs, err) {
		if err != nil {
			t.Fatal(err)
		}
	}
	return snap
}

func wantValues(t *testing.T, snap *Snapshot, want ...int64) {
	t.Helper()
	defer snap.Close()
	if _, got := rowsOf(t, snap, stream); !slices.Equal(got, want) {
		t.Errorf("at %v the stream has %v, want %v", snap.Position(), got, want)
	}
}

func TestTicksGoOnDuringAnErasure(t *testing.T) {
	opts := Options{FS: vfs.NewMem()}
	s := openStore(t, opts)
	before := snapshotOf(t, s, s.Apply(at(1), streamRows(1, 2, 3, 4, 5, 6, 7, 8, 9)), s.Flush(),
		s.Apply(at(2), eraseValues(func(int64) {}, 9), streamRows(10, 11)))
	resume := make(chan struct{})
	pause := func(value int64) {
		if value == 1 {
			<-resume
		}
	}
	erased := snapshotOf(t, s, s.Apply(at(3), eraseValues(pause, 2, 9, 10), eraseValues(pause, 4)))
	flushed := make(chan error)
	go func() { flushed <- s.Flush() }()
	later := snapshotOf(t, s, s.Apply(at(4), streamRows(2)))
	wantValues(t, before, 1, 2, 3, 4, 5, 6, 7, 8, 10, 11)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := later.Await(canceled, stream); err == nil {
		t.Error("the stream can be read before the erasure has ended")
	}
	if size := later.SizeOf(stream); size.Rows != 10 || size.Bytes == 0 {
		t.Errorf("during the erasure the stream has %+v", size)
	}
	close(resume)
	wantValues(t, erased, 1, 3, 5, 6, 7, 8, 11)
	wantValues(t, later, 1, 3, 5, 6, 7, 8, 11, 2)
	if err := <-flushed; err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = openStore(t, opts)
	defer s.Close()
	wantValues(t, snapshotOf(t, s), 1, 3, 5, 6, 7, 8, 11, 2)
}

func TestFailedErasureShowsNoRow(t *testing.T) {
	s := openStore(t, Options{})
	defer s.Close()
	snap := snapshotOf(t, s, s.Apply(at(1), streamRows(1, 2)), s.Flush(), s.Apply(at(2), eraseValues(func(int64) { panic("in Has") }, 1)))
	defer snap.Close()
	if err := snap.Await(t.Context(), stream); err == nil {
		t.Error("the erasure has not failed")
	}
	r, _ := snap.Relation(stream)
	if _, err := r.Open(); err == nil || len(r.Segments) > 0 {
		t.Errorf("the stream has %d segments, and the error %v", len(r.Segments), err)
	}
	skip := func(Origin, arrow.Record, int) error { return nil }
	if r.Appended(t.Context(), at(0), at(2), skip) == nil || r.RowsAt(t.Context(), at(2), skip) == nil {
		t.Error("a follower takes the stream for empty")
	}
	if s.Stopped() == nil || s.Flush() == nil {
		t.Error("the store goes on without the erasure")
	}
}
