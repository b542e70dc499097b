package columnar

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/vfs"
)

// numbers returns a record whose values are the numbers in [from, to).
func numbers(from, to int64) arrow.Record {
	var values []int64
	for n := from; n < to; n++ {
		values = append(values, n)
	}
	return record(make([]string, len(values)), values)
}

// readInOrder returns the values of a relation by ReadInOrder.
func readInOrder(t *testing.T, r *Relation) (values []int64) {
	t.Helper()
	err := r.ReadInOrder(context.Background(), []int{1}, func(rec arrow.Record) error {
		values = append(values, rec.Column(0).(*array.Int64).Int64Values()...)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return values
}

// Rows keep their order and their ordinals through repeated extensions, trims within a run, folded segments and restarts.
func TestDerivedRelationsKeepOrdinals(t *testing.T) {
	opts, random := Options{FS: vfs.NewMem(), SmallRows: 40}, rand.New(rand.NewPCG(3, 4))
	s, first, next := openStore(t, opts), int64(0), int64(0)
	for step := range uint64(200) {
		again, end := max(next-random.Int64N(3), 0), next+1+random.Int64N(70)
		err := s.Extend(Extension{Relation: 1, Rows: numbers(again, end), First: again, At: delta.Position{Sequence: step + 1}, Time: int64(step + 1)})
		switch next = end; random.IntN(6) {
		case 0:
			first += random.Int64N((next-first)/2 + 1)
			s.Trim(1, first, delta.Position{}, delta.Position{}, delta.Position{})
		case 1, 2:
			err = errors.Join(err, s.Flush())
		case 3:
			err = errors.Join(err, s.Close())
			s = openStore(t, opts)
		}
		snap, failed := s.DerivedSnapshot()
		if err != nil || failed != nil {
			t.Fatal(err, failed)
		}
		r, _ := snap.Relation(1)
		if got := readInOrder(t, r); !slices.Equal(got, numbers(first, next).Column(1).(*array.Int64).Int64Values()) {
			t.Fatalf("step %d: want the rows in [%d, %d), got %v", step, first, next, got)
		}
		err = r.RowsAt(context.Background(), endOfLog, func(o Origin, rec arrow.Record, i int) error {
			if value := rec.Column(1).(*array.Int64).Value(i); value != o.Index {
				t.Fatalf("step %d: row %d has the ordinal %d", step, value, o.Index)
			}
			return nil
		})
		if err = errors.Join(err, snap.Close()); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

// A flush that cannot make the source durable leaves the derived relation as it was on disk.
func TestDerivedRelationsAreNeverAheadOfTheirSource(t *testing.T) {
	opts := Options{FS: vfs.NewMem()}
	s := openStore(t, opts)
	s.DeriveFrom(func() error { return errors.New("the disk is full") })
	if err := s.Extend(Extension{Relation: 1, Rows: numbers(0, 5), At: delta.Position{Sequence: 1}}); err != nil {
		t.Fatal(err)
	}
	if s.Close() == nil {
		t.Error("the flush has succeeded without its source")
	}
	s = openStore(t, opts)
	if n := len(s.apply.relations); n != 0 || s.Close() != nil {
		t.Errorf("%d relations are durable", n)
	}
}

// A flush writes a segment of a stream that has many dead rows again, behind a newer segment.
func TestReadInOrderUndoesFolding(t *testing.T) {
	s, next := openStore(t, Options{SmallRows: 10}), int64(0)
	for i, n := range []int64{50, 50, 5} {
		change := RelationChange{Relation: 1, Rows: numbers(next, next+n)}
		if err := errors.Join(s.Apply(delta.Position{Sequence: uint64(i + 1)}, change), s.Flush()); err != nil {
			t.Fatal(err)
		}
		if next += n; i == 1 {
			r := s.apply.relations[1]
			r.expireArrival(&r.segments[0].dead, 0, arrival{End: 20})
		}
	}
	snap, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	r, _ := snap.Relation(1)
	if got := readInOrder(t, r); len(got) != 85 || !slices.IsSorted(got) {
		t.Errorf("got %v", got)
	}
	if err := errors.Join(snap.Close(), s.Close()); err != nil {
		t.Fatal(err)
	}
}
