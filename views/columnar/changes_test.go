package columnar_test

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/views/columnar"
)

// streamModel appends numbered rows to relation 1 of a store, and knows their origins.
type streamModel struct {
	t       *testing.T
	store   *columnar.Store
	at      delta.Position
	origins []columnar.Origin // by row number
}

// rows makes the next rows of the current append.
func (m *streamModel) rows(b *array.Int64Builder, n int) {
	for range n {
		o := columnar.Origin{At: m.at}
		if last := len(m.origins) - 1; last >= 0 && m.origins[last].At == m.at {
			o.Index = m.origins[last].Index + 1
		}
		b.Append(int64(len(m.origins)))
		m.origins = append(m.origins, o)
	}
}

func (m *streamModel) change(b *array.Int64Builder, appends []columnar.Append) columnar.RelationChange {
	schema, column := arrow.NewSchema([]arrow.Field{{Name: "n", Type: arrow.PrimitiveTypes.Int64}}, nil), b.NewArray()
	return columnar.RelationChange{Relation: 1, Rows: array.NewRecord(schema, []arrow.Array{column}, int64(column.Len())), Appends: appends, Time: timeOf(m.at)}
}

func (m *streamModel) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// check compares the changes in (after, through] with the model.
func (m *streamModel) check(after, through delta.Position) {
	m.t.Helper()
	snap, err := m.store.Snapshot()
	m.must(err)
	defer snap.Close()
	rel, _ := snap.Relation(1)
	var got, want []string
	visit := func(o columnar.Origin, rec arrow.Record, i int) error {
		got = append(got, fmt.Sprint(o, rec.Column(0).(*array.Int64).Value(i)))
		return nil
	}
	if err = rel.Appended(m.t.Context(), after, through, visit); after.Less(rel.History.Expired) && after.Less(through) {
		if !errs.Is(err, errs.NotFound) {
			m.t.Fatalf("after %v, with rows up to %v expired: %v", after, rel.History.Expired, err)
		}
		after, err = rel.History.Expired, rel.RowsAt(m.t.Context(), through, visit)
	}
	m.must(err)
	for n, o := range m.origins {
		if after.Less(o.At) && !through.Less(o.At) {
			want = append(want, fmt.Sprint(o, n))
		}
	}
	if !slices.Equal(got, want) {
		m.t.Fatalf("(%v, %v]:\n got %v\nwant %v", after, through, got, want)
	}
}

// A stream's rows come back with their appends and in their order, across flushes that fold segments, parts, expiry, links and restarts.
func TestAppendedRows(t *testing.T) {
	for seed := range testenv.Repeats(1, 3, 5) {
		random, o := rand.New(rand.NewPCG(seed, 0)), columnar.Options{Dir: t.TempDir(), SmallRows: 12}
		m := &streamModel{t: t, at: delta.Position{Epoch: 1}}
		open := func() {
			var err error
			m.store, err = columnar.Open(o)
			m.must(err)
		}
		open()
		b := array.NewInt64Builder(memory.DefaultAllocator)
		for step := range 120 {
			switch n := random.IntN(12); {
			case n < 6 || step == 0:
				var appends []columnar.Append
				for range 1 + random.IntN(3) {
					m.at.Sequence += 1 + random.Uint64N(2)
					m.rows(b, 1+random.IntN(4))
					appends = append(appends, columnar.Append{At: m.at, End: b.Len(), Time: timeOf(m.at)})
				}
				m.at.Sequence += random.Uint64N(2)
				m.must(m.store.Apply(m.at, m.change(b, appends)))
			case n == 6:
				m.at.Sequence++
				m.rows(b, 1+random.IntN(20))
				m.must(m.store.ApplyPart(m.at, m.change(b, nil)))
				m.must(m.store.Flush())
				m.rows(b, 2)
				m.must(m.store.Apply(m.at, m.change(b, nil)))
			case n == 7:
				m.at.Sequence++
				m.must(m.store.Apply(m.at, columnar.RelationChange{Relation: 1, Expire: timeOf(m.at) / 3, Time: timeOf(m.at)}))
			case n == 8:
				m.must(m.store.Flush())
				o.Dir = filepath.Join(t.TempDir(), "linked")
				m.must(m.store.Link(o.Dir, func() error { return nil }))
				m.must(m.store.Close())
				open()
			default:
				m.must(m.store.Flush())
			}
			after := delta.Position{Epoch: 1, Sequence: random.Uint64N(m.at.Sequence)}
			m.check(after, m.at)
			m.check(after, delta.Position{Epoch: 1, Sequence: min(m.at.Sequence, after.Sequence+random.Uint64N(20))})
		}
		m.must(m.store.Close())
	}
}

// timeOf puts a second between two appends, which is more than the finest cell of expiry.
func timeOf(at delta.Position) int64 { return int64(at.Sequence) * 1e6 }
