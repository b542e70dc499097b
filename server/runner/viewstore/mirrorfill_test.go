package viewstore

import (
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// A mirror equals its view when ticks change rows before, at and after the place where it is being filled.
func TestMirrorFillsBetweenTicks(t *testing.T) {
	must := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	for seed := range uint64(40) {
		r, o := rand.New(rand.NewPCG(seed, 0)), &tick.Options{LargeTick: 3}
		var err error
		o.Views, err = heap.Open(heap.Options{FS: vfs.NewMem(), Dir: "views"})
		must(err)
		o.Mirrors, err = columnar.Open(columnar.Options{FS: vfs.NewMem(), Dir: "mirrors"})
		must(err)
		rel := &catalog.Relation{ID: 7, Key: []int{0}[:seed%2], Columns: []catalog.Column{{Name: "k", Type: row.T(row.Int8)}, {Name: "n", Type: row.T(row.Int8)}}}
		store := &Store{o: o, mirrors: mirrors{o: o}}
		stored, m := store.Rows(rel), store.mirrors.begin(rel)
		want := map[int64]int64{} // the sum of n by k: one row with a key, else so many rows of 1
		for at := (log.Position{Sequence: 1}); !m.complete.Load(); at.Sequence++ {
			c := tick.NewChanges(rel)
			add := func(k, sign int64) {
				n, weight := int64(1), want[k]
				if rel.Keyed() {
					n, weight = weight, min(weight, 1)
				}
				c.Add(row.Row{row.NewInt(k), row.NewInt(n)}, sign*weight)
			}
			for _, k := range r.Perm(12)[:4] {
				add(int64(k), -1)
				want[int64(k)] = r.Int64N(6)
				add(int64(k), 1)
			}
			d := c.Delta(at, at)
			b, err := o.Views.Begin(at)
			must(err)
			m.wasRead.Store(true)
			must(stored.Write(t.Context(), &Batch{Batch: b}, d))
			must(b.Commit())
			if at.Sequence > 5 {
				must(m.fill(o.Views))
			}
		}
		snap, err := o.Mirrors.Snapshot()
		must(err)
		columns, _ := snap.Relation(rel.ID)
		got := map[int64]int64{}
		must(columns.Read(t.Context(), nil, func(rec arrow.Record) error {
			for _, values := range row.AppendRecord(nil, rec, rel.RowSchema()) {
				got[values[0].Int()] += values[1].Int()
			}
			return nil
		}))
		if maps.DeleteFunc(want, func(_, n int64) bool { return n == 0 }); !maps.Equal(got, want) {
			t.Errorf("seed %d: %v, want %v", seed, got, want)
		}
		must(snap.Close())
		must(o.Mirrors.Close())
		must(o.Views.Close())
	}
}
