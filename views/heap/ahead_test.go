package heap_test

import (
	"fmt"
	"maps"
	"sync"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/views/heap"
)

func sequence(n uint64) delta.Position { return delta.Position{Epoch: 1, Sequence: n} }

// Batches of different relations are open at once, also on disk. A restart finds each relation's Position, and what it has skipped.
func TestRelationsAdvanceSeparately(t *testing.T) {
	check := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	o := heap.Options{FS: vfs.NewMem(), Dir: "views", Batch: 2 << 10}
	s, err := heap.Open(o)
	check(err)
	for n := range uint64(9) {
		b, err := s.Begin(sequence(n + 1))
		check(err)
		b.SetComplete(sequence(min(n, 2)))
		check(b.Mark(heap.Mark{}))
		check(b.Commit())
	}
	var writers sync.WaitGroup
	for rel, at := range map[delta.RelationID]uint64{1: 9, 2: 5, 3: 2} {
		b, err := s.BeginFor(sequence(at), rel)
		check(err)
		writers.Go(func() {
			for i := range 100 * rel {
				_, _, _ = b.Set(rel, fmt.Append(nil, i), []byte("a row that soon fills the batch"))
			}
			_, _, _ = b.Set(8, []byte{byte(rel)}, nil)
			if rel == 1 {
				_ = b.NoteUnknown(1, heap.Unknown{After: sequence(6), Cause: heap.Passed})
			} else if rel == 2 {
				_ = b.BeginUnknown(2, heap.Unknown{After: sequence(4), Cause: heap.Lost})
			}
			if err := b.Commit(); err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()
	check(s.Close())
	s, err = heap.Open(o)
	check(err)
	defer s.Close()
	ahead := map[delta.RelationID]delta.Position{1: sequence(9), 2: sequence(5)}
	if s.Position() != sequence(9) || s.Complete() != sequence(2) || s.DurablePosition() != sequence(2) || !maps.Equal(s.Ahead(), ahead) || s.PositionOf(4) != sequence(2) {
		t.Errorf("the store is at %v and complete at %v, with %v ahead", s.Position(), s.Complete(), s.Ahead())
	}
	got := ""
	for rel := delta.RelationID(1); rel <= 3; rel++ {
		lost, err := s.WasLost(rel, sequence(2))
		check(err)
		got += fmt.Sprint(s.Stats(rel).Rows, lost, " ")
		for n := uint64(1); n <= 9; n++ {
			u, err := s.FindUnknown(rel, sequence(n), heap.Mark{})
			if check(err); u != nil {
				got += fmt.Sprint(n)
			}
		}
		got += ";"
	}
	marks, err := s.MarksAfter(sequence(7))
	check(err)
	if got += fmt.Sprint(marks); got != "100 false 78;200 true 56789;300 false ;[1/8 1/9]" {
		t.Error(got)
	}
}
