package columnar

import (
	"errors"
	"slices"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/vfs"
)

// A stream was behind at the last flush, so its large append is replayed while another relation is ahead. Each replay but the last is cut
// short.
func TestReplayFlushesWhileOthersAreAhead(t *testing.T) {
	const other, parts, partRows = stream + 1, 40, 500
	o := Options{FS: vfs.NewMem(), RelationTail: 8 << 10, AllTails: 8 << 10}
	var want []int64
	for i := range int64(parts * partRows) {
		want = append(want, i)
	}
	ofOther := streamRows(7)
	ofOther.Relation = other
	s := openStore(t, o)
	err := s.Apply(at(1))
	background := s.BeginBackground(at(2), nil, map[delta.RelationID]*arrow.Schema{stream: ofOther.Rows.Schema()})
	err = errors.Join(err, s.Apply(at(2)), s.Apply(at(3), ofOther), s.Flush())
	background.End(errors.New("crashed"))
	for _, replayed := range []int{15, 5, parts} {
		if err = errors.Join(err, s.Close()); err != nil {
			t.Fatal(err)
		}
		s = openStore(t, o)
		for part := range slices.Chunk(want[:replayed*partRows], partRows) {
			err = errors.Join(err, s.ApplyPart(at(2), streamRows(part...)))
			if s.apply.memory > 4*int64(o.AllTails) {
				t.Fatalf("%d bytes of rows are in memory", s.apply.memory)
			}
		}
	}
	snap := snapshotOf(t, s, err, s.Apply(at(2)), s.Apply(at(3), ofOther))
	defer snap.Close()
	for id, want := range map[delta.RelationID][]int64{stream: want, other: {7}} {
		var got []int64
		r, _ := snap.Relation(id)
		err := r.Read(t.Context(), []int{1}, func(rec arrow.Record) error {
			got = append(got, rec.Column(0).(*array.Int64).Int64Values()...)
			return nil
		})
		slices.Sort(got)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("relation %d has %d rows, want %d (%v)", id, len(got), len(want), err)
		}
	}
}
