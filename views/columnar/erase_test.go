package columnar

import (
	"context"
	"slices"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/vfs"
)

func streamRows(values ...int64) RelationChange {
	return RelationChange{Relation: stream, Rows: record(make([]string, len(values)), values)}
}

// selectValues selects the rows with some values. It calls before with each value that it examines.
func selectValues(before func(int64), values ...int64) Selection {
	return Selection{Column: 1, Has: func(column arrow.Record, i int) bool {
		value := column.Column(0).(*array.Int64).Value(i)
		before(value)
		return slices.Contains(values, value)
	}}
}

func leaveStream(s *Store, to delta.Position) *Background {
	return s.BeginBackground(to, nil, map[delta.RelationID]*arrow.Schema{stream: streamRows().Rows.Schema()})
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

// A tick and a flush run in the middle of the search of a segment, which has 1, and of a tail, which has 10.
func TestTicksGoOnDuringAnErasure(t *testing.T) {
	for _, interrupted := range []int64{1, 10} {
		opts := Options{FS: vfs.NewMem()}
		s := openStore(t, opts)
		before := snapshotOf(t, s, s.Apply(at(1), streamRows(1, 2, 3, 4, 5, 6, 7, 8, 9)), s.Flush(),
			s.Erase(t.Context(), at(2), stream, selectValues(func(int64) {}, 9)), s.Apply(at(2), streamRows(10, 11)))
		g := leaveStream(s, at(3))
		var erased *Snapshot
		interrupt := func(value int64) {
			if value == interrupted && erased == nil {
				erased = snapshotOf(t, s, s.Apply(at(3)), s.Flush())
			}
		}
		err := s.Erase(t.Context(), at(3), stream, selectValues(interrupt, 2, 4, 9, 10))
		wantValues(t, before, 1, 2, 3, 4, 5, 6, 7, 8, 10, 11)
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if erased.Await(canceled, stream) == nil {
			t.Error("the stream can be read before the erasure has ended")
		}
		if size := erased.SizeOf(stream); size.Rows != 10 || size.Bytes == 0 {
			t.Errorf("during the erasure the stream has %+v", size)
		}
		g.End(err)
		if size := erased.SizeOf(stream); size.Rows != 7 {
			t.Errorf("after the erasure the stream has %+v", size)
		}
		wantValues(t, erased, 1, 3, 5, 6, 7, 8, 11)
		wantValues(t, snapshotOf(t, s, s.Apply(at(4), streamRows(2)), s.Flush()), 1, 3, 5, 6, 7, 8, 11, 2)
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		s = openStore(t, opts)
		defer s.Close()
		replayed := s.Erase(t.Context(), at(3), stream, selectValues(func(int64) {}, 2))
		wantValues(t, snapshotOf(t, s, replayed, s.Apply(at(5))), 1, 3, 5, 6, 7, 8, 11, 2)
	}
}

func TestFailedErasureShowsNoRow(t *testing.T) {
	s := openStore(t, Options{})
	defer s.Close()
	wantValues(t, snapshotOf(t, s, s.Apply(at(1), streamRows(1, 2)), s.Flush()), 1, 2)
	g := leaveStream(s, at(2))
	snap := snapshotOf(t, s, s.Apply(at(2)))
	g.End(s.Erase(t.Context(), at(2), stream, selectValues(func(int64) { panic("in Has") }, 1)))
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
	if err := s.Flush(); err != nil || s.savedPosition(stream) != at(1) {
		t.Errorf("the stream is saved at %v without the erasure: %v", s.savedPosition(stream), err)
	}
}
