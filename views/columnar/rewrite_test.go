package columnar

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/RoaringBitmap/roaring/v2"
	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/vfs"
)

// timesTen returns a Rewrite that multiplies each value by ten, and leaves out the value 2.
func timesTen(s *Store) *Rewrite {
	schema := streamRows().Rows.Schema()
	return s.NewRewrite(stream, nil, Conversion{From: schema, To: schema, Convert: func(_ context.Context, rec arrow.Record) (arrow.Record, *roaring.Bitmap, error) {
		values, removed := slices.Clone(rec.Column(1).(*array.Int64).Int64Values()), roaring.New()
		for i := range values {
			if values[i] == 2 {
				removed.AddInt(i)
			}
			values[i] *= 10
		}
		return streamRows(values...).Rows, removed, nil
	}})
}

func catchUp(t *testing.T, w *Rewrite, through delta.Position) {
	t.Helper()
	if _, err := w.CatchUp(t.Context(), through); err != nil {
		t.Fatal(err)
	}
}

func countSegmentFiles(t *testing.T, s *Store) (n int) {
	t.Helper()
	names, err := s.fs.List(s.dir)
	if err != nil {
		t.Fatal(err)
	}
	return len(slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".parquet") }))
}

func arrivedAt(time int64, values ...int64) RelationChange {
	c := streamRows(values...)
	c.Time = time
	return c
}

func TestRewrittenRowsKeepTheirOriginsAndTimes(t *testing.T) {
	const hour = 3600e6
	s := openStore(t, Options{FS: vfs.NewMem()})
	before := snapshotOf(t, s, s.Apply(at(1), arrivedAt(hour, 1, 2, 3)), s.Flush(), s.Apply(at(2), arrivedAt(3*hour, 4)))
	w := timesTen(s)
	defer w.Release()
	catchUp(t, w, at(2))
	// The flush merges converted rows with others.
	snapshotOf(t, s, s.Apply(at(3), arrivedAt(3*hour, 2, 5)), s.Flush()).Close()
	catchUp(t, w, at(3))
	s.Replace(at(4), w, []int{1})
	after := snapshotOf(t, s, s.Apply(at(4), arrivedAt(3*hour, 6)))
	wantValues(t, before, 1, 2, 3, 4)

	rel, _ := after.Relation(stream)
	var origins []Origin
	if err := rel.RowsAt(t.Context(), at(4), func(o Origin, _ arrow.Record, _ int) error { origins = append(origins, o); return nil }); err != nil {
		t.Fatal(err)
	}
	if want := []Origin{{at(1), 0}, {at(1), 2}, {at(2), 0}, {at(3), 1}, {at(4), 0}}; !slices.Equal(origins, want) {
		t.Errorf("the origins are %v, want %v", origins, want)
	}
	wantValues(t, after, 10, 30, 40, 50, 6)
	wantValues(t, snapshotOf(t, s, s.Apply(at(5), RelationChange{Relation: stream, Expire: 2 * hour, Time: 3 * hour})), 40, 50, 6)
}

func TestRewriteIsSavedWholeOrNotAtAll(t *testing.T) {
	for _, isSaved := range []bool{false, true} {
		opts := Options{FS: vfs.NewMem()}
		s := openStore(t, opts)
		snapshotOf(t, s, s.Apply(at(1), streamRows(1, 3)), s.Flush()).Close()
		w := timesTen(s)
		catchUp(t, w, at(1))
		s.Replace(at(2), w, nil)
		if isSaved {
			if err := s.Flush(); err != nil {
				t.Fatal(err)
			}
		}
		// The first store is never closed, as after a crash in the middle of the tick.
		s = openStore(t, opts)
		if got := s.IsRewritten(stream, at(2)); got != isSaved || countSegmentFiles(t, s) != 1 {
			t.Fatalf("saved: %v; the store says %v, and has %d files", isSaved, got, countSegmentFiles(t, s))
		}
		if !isSaved {
			wantValues(t, snapshotOf(t, s), 1, 3)
			continue
		}
		if _, err := s.Snapshot(); err == nil {
			t.Error("the rewritten rows can be read before their tick")
		}
		wantValues(t, snapshotOf(t, s, s.Apply(at(2), streamRows(7))), 10, 30, 7)
	}
}

func TestOfferedRewriteNeedsAllRows(t *testing.T) {
	s := openStore(t, Options{FS: vfs.NewMem()})
	snapshotOf(t, s, s.Apply(at(1), streamRows(1))).Close()
	w := timesTen(s)
	catchUp(t, w, at(1))
	w.Offer(1)
	snapshotOf(t, s, s.Apply(at(2), streamRows(3))).Close()
	if s.TakeRewrite(1) != nil {
		t.Error("the store takes a rewrite that lacks a row")
	}
	w.Release()
	if countSegmentFiles(t, s) != 0 {
		t.Error("a released rewrite keeps its files")
	}
}

func TestRewriteOfARewriteSkipsNoAppend(t *testing.T) {
	s := openStore(t, Options{FS: vfs.NewMem()})
	snapshotOf(t, s, s.Apply(at(1), streamRows(1))).Close()
	first := timesTen(s)
	defer first.Release()
	second := s.NewRewrite(stream, first, first.Conversion)
	defer second.Release()
	catchUp(t, first, at(1))
	snapshotOf(t, s, s.Apply(at(2), streamRows(3))).Close()
	catchUp(t, second, at(2))
	catchUp(t, first, at(2))
	catchUp(t, second, at(2))
	s.Replace(at(3), second, nil)
	wantValues(t, snapshotOf(t, s, s.Apply(at(3), streamRows(4))), 100, 300, 4)
}
