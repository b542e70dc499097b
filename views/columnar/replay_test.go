package columnar

import (
	"errors"
	"slices"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"
	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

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

// The flush of the stream lists the other relation, which has no rows on disk, with the schema that it has by then.
func TestReplayBringsAnEarlierSchema(t *testing.T) {
	const other = stream + 1
	wide := arrow.NewSchema(append(narrow.Fields(), arrow.Field{Name: "added", Type: arrow.PrimitiveTypes.Int64, Nullable: true}), nil)
	retyped := arrow.NewSchema([]arrow.Field{narrow.Field(1), narrow.Field(0)}, nil)
	noRows := func(schema *arrow.Schema) RelationChange {
		return RelationChange{Relation: other, Rows: array.NewRecordBuilder(memory.DefaultAllocator, schema).NewRecord()}
	}
	first := streamRows(7)
	first.Relation = other
	for name, c := range map[string]struct {
		changes []RelationChange
		schema  *arrow.Schema
		rows    int64
	}{
		"a new column": {[]RelationChange{first, noRows(wide)}, wide, 1},
		"a new type":   {[]RelationChange{first, {Relation: other, Drop: true}, noRows(retyped)}, retyped, 0},
	} {
		t.Run(name, func(t *testing.T) {
			disk := pebblevfs.NewCrashableMem()
			applyAll := func(s *Store) (err error) {
				for i, change := range append(c.changes, streamRows(make([]int64, 1000)...)) {
					err = errors.Join(err, s.Apply(at(uint64(i+1)), change))
				}
				return err
			}
			s := openStore(t, Options{FS: disk, RelationTail: 4 << 10})
			defer s.Close()
			if err := errors.Join(applyAll(s), s.flush(overBudgetOnly)); err != nil {
				t.Fatal(err)
			}
			recovered := openStore(t, Options{FS: disk.CrashClone(pebblevfs.CrashCloneCfg{})})
			defer recovered.Close()
			snap := snapshotOf(t, recovered, applyAll(recovered))
			defer snap.Close()
			if r, _ := snap.Relation(other); !r.Schema.Equal(c.schema) || r.Rows != c.rows {
				t.Errorf("%d rows of %v", r.Rows, r.Schema)
			}
		})
	}
}
