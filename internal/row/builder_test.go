package row

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"
)

// sameAsArrow compares a record with what Arrow's own builders make of rows.
func sameAsArrow(t *testing.T, s *Schema, rec arrow.Record, rows []Row) {
	t.Helper()
	for c, column := range s.Columns {
		b := array.NewBuilder(memory.DefaultAllocator, ArrowType(column.Type))
		for _, r := range rows {
			Append(b, column.Type, r[c])
		}
		got, want := rec.Column(c), b.NewArray()
		if got.NullN() != want.NullN() || !array.ApproxEqual(got, want, array.WithNaNsEqual(true), array.WithAbsTolerance(0)) && !array.Equal(got, want) {
			t.Fatalf("%d rows of %s differ", len(rows), column.Type)
		}
	}
}

// Two builders pass their buffers to each other, and no record that is finished changes.
func TestBuilderEqualsArrow(t *testing.T) {
	s, samples := everyType(t)
	rng := rand.New(rand.NewPCG(1, 2))
	direct, copying := NewBuilder(nil, s), NewBuilder(nil, s)
	var records []arrow.Record
	var contents [][]Row
	for _, n := range []int{0, 1, 63, 64, 65, 700, 0, 9, 300} {
		rows := make([]Row, n)
		for i := range rows {
			for c := range s.Columns {
				rows[i] = append(rows[i], samples[rng.IntN(len(samples))][c])
			}
			direct.AppendRow(rows[i])
		}
		rec := direct.NewRecord()
		for i := range rows {
			copying.AppendFrom(rec, i)
		}
		records, contents = append(records, rec, copying.NewRecord()), append(contents, rows, rows)
	}
	for i, rec := range records {
		sameAsArrow(t, s, rec, contents[i])
	}
}

func TestVectorsEqualRows(t *testing.T) {
	s, samples := everyType(t)
	rng, b := rand.New(rand.NewPCG(1, 2)), NewBuilder(nil, s)
	var vectors []Vector
	for _, c := range s.Columns {
		vectors = append(vectors, NewVector(c.Type))
	}
	var want []Row
	for _, r := range [][2]int{{0, 0}, {0, VectorRows}, {63, 64}, {5, 40}, {7, 7}, {1, VectorRows}} {
		rows := make([]Row, VectorRows)
		for i := range rows {
			for c := range vectors {
				rows[i] = append(rows[i], samples[rng.IntN(len(samples))][c])
				vectors[c].Set(i, &rows[i][c])
			}
		}
		b.AppendVectors(vectors, r[0], r[1])
		b.AppendRow(rows[0])
		want = append(append(want, rows[r[0]:r[1]]...), rows[0])
	}
	sameAsArrow(t, s, b.NewRecord(), want)
}

func TestBuilderBeyondReusedBuffers(t *testing.T) {
	s := &Schema{Columns: []Column{{Name: "t", Type: T(Text)}}}
	b := NewBuilder(nil, s)
	large := []Row{{NewText("a")}, {Null}, {NewText(strings.Repeat("b", 1<<mostClass))}, {NewText(strings.Repeat("c", 1<<mostClass))}}
	contents := [][]Row{large, large[:2], large[2:3], large[3:]}
	var records []arrow.Record
	for _, rows := range contents {
		for _, r := range rows {
			b.AppendRow(r)
		}
		records = append(records, b.NewRecord())
	}
	for i, rec := range records {
		sameAsArrow(t, s, rec, contents[i])
	}
}
