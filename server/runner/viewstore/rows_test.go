package viewstore

import (
	"errors"
	"slices"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// fixture has the rows of a view with one column.
type fixture struct {
	*testing.T
	o    *tick.Options
	rel  *catalog.Relation
	rows Rows
	at   log.Position
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// forEachKind runs a test of the contract of Rows on each implementation.
func forEachKind(t *testing.T, test func(*fixture)) {
	for name, rel := range map[string]catalog.Relation{"keyed": {Key: []int{0}}, "weighted": {}, "appended": {AppendOnly: true}} {
		t.Run(name, func(t *testing.T) {
			rel.ID, rel.Kind = 7, catalog.MaterializedView
			rel.Columns = []catalog.Column{{Name: "n", Type: row.T(row.Int8)}}
			f := &fixture{T: t, rel: &rel, o: &tick.Options{LargeTick: 2, Clock: clock.System{}}, at: log.Position{Sequence: 1}}
			var err error
			f.o.Views, err = heap.Open(heap.Options{FS: vfs.NewMem(), Dir: "views"})
			f.must(err)
			f.o.Columnar, err = columnar.Open(columnar.Options{FS: vfs.NewMem(), Dir: "columnar"})
			f.must(err)
			f.o.Mirrors, err = columnar.Open(columnar.Options{FS: vfs.NewMem(), Dir: "mirrors"})
			f.must(err)
			f.open()
			test(f)
			f.must(errors.Join(f.o.Mirrors.Close(), f.o.Columnar.Close(), f.o.Views.Close()))
		})
	}
}

func (f *fixture) open() {
	store, err := Open(f.o)
	f.must(err)
	f.rows = store.Rows(f.rel)
}

func (f *fixture) commit(write func(*Batch) error) {
	f.Helper()
	f.at.Sequence++
	b, err := f.o.Views.Begin(f.at)
	f.must(err)
	f.must(write(&Batch{Batch: b, At: f.at, Arrival: 1}))
	f.must(b.Commit())
	f.must(f.o.Columnar.Apply(f.at))
	_, err = f.rows.Publish(f.Context())
	f.must(err)
}

func (f *fixture) define(before *catalog.Relation, indexes ...catalog.Index) {
	after := *f.rel
	after.Indexes = indexes
	f.commit(func(b *Batch) error { return f.rows.Define(f.Context(), b, before, &after) })
	f.rel = &after
}

func (f *fixture) insertions(values ...int64) delta.Delta {
	c := tick.NewChanges(f.rel)
	for _, n := range values {
		c.Add(row.Row{row.NewInt(n)}, 1)
	}
	return c.Delta(f.at, f.at)
}

func (f *fixture) write(values ...int64) {
	f.commit(func(b *Batch) error { return f.rows.Write(f.Context(), b, f.insertions(values...)) })
}

var byValue = catalog.Index{ID: 8, Columns: []int{0}}

func (f *fixture) expect(entries int, want ...int64) {
	f.Helper()
	var got []int64
	f.must(ReadViews(f.o, f.o.Views, func(from *Reading) error {
		return from.EachStored(f.Context(), f.rel, func(r row.Row, weight int64) error {
			got = append(got, weight*r[0].Int())
			return nil
		})
	}))
	it, found := f.o.Views.IndexScan(byValue.ID, nil, nil, false), 0
	for it.Next() {
		found++
	}
	f.must(it.Close())
	if !slices.Equal(got, want) || found != entries {
		f.Errorf("rows %v with %d index entries, want %v with %d", got, found, want, entries)
	}
}

func TestIndexesFollowTheRows(t *testing.T) {
	forEachKind(t, func(f *fixture) {
		f.define(nil)
		f.write(1, 2, 3)
		f.define(f.rel, byValue)
		f.write(4, 5)
		f.expect(5, 1, 2, 3, 4, 5)
		isOdd := func(rec arrow.Record, i int) bool {
			return row.PeekArrow(rec.Column(0), i, row.T(row.Int8)).Int()%2 == 1
		}
		f.commit(func(b *Batch) error {
			return f.rows.Filter(f.Context(), b, isOdd, func(delta.Delta) error { return nil })
		})
		f.expect(3, 1, 3, 5)
		f.commit(func(b *Batch) error { return f.rows.Restart(f.Context(), b, false) })
		f.write(6)
		f.expect(1, 6)
		f.define(f.rel)
		f.expect(0, 6)
		f.define(f.rel, byValue)
		before := f.at
		f.commit(f.rows.Drop)
		for _, through := range []log.Position{before, f.at} {
			f.expect(0, 6) // A replay from before the drop may still read the rows.
			store, err := Open(f.o)
			f.must(err)
			f.must(store.RemoveDropped(through))
		}
		f.expect(0)
	})
}

func TestOnlyAdoptedRowsOutliveAStart(t *testing.T) {
	forEachKind(t, func(f *fixture) {
		f.must(f.rows.Stage(f.Context(), f.at, f.insertions(1)))
		f.open()
		f.must(f.rows.Stage(f.Context(), f.at, f.insertions(2, 3)))
		f.commit(func(b *Batch) error { return f.rows.Adopt(f.Context(), b) })
		f.define(nil, byValue)
		f.open()
		f.write(4)
		f.expect(3, 2, 3, 4)
	})
}

func TestChangesOfARange(t *testing.T) {
	forEachKind(t, func(f *fixture) {
		f.define(nil)
		f.write(1)
		from := f.at
		f.write(10, 100, 1000)
		f.write(10000)
		to := f.at
		f.write(100000)
		sum := int64(0)
		f.must(f.rows.Changes(from, to, func(d delta.Delta) error {
			for i, r := range row.AppendRecord(nil, d.Rows, f.rel.RowSchema()) {
				sum += d.Weight(i) * r[0].Int()
			}
			return nil
		}))
		if sum != 11110 {
			f.Errorf("the changes add up to %d", sum)
		}
	})
}
