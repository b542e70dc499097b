package tick

import (
	"strconv"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
)

// Builders reuse the buffers of a tick's pieces, while the rows that the tick has joined must stay as they are.
func TestJoinedRowsOutliveLentBuffers(t *testing.T) {
	schema := &row.Schema{Columns: []row.Column{{Name: "n", Type: row.T(row.Int8)}, {Name: "s", Type: row.T(row.Text)},
		{Name: "some_n", Type: row.T(row.Int4)}, {Name: "some_s", Type: row.T(row.Text)}, {Name: "b", Type: row.T(row.Bool)}}}
	filled := func(from, to int) *row.Builder {
		b := row.NewBuilder(nil, schema)
		for i := from; i < to; i++ {
			n, s := row.NewInt(int64(i)), row.NewText(strconv.Itoa(i))
			b.AppendRow(row.Row{n, s, n, s, row.NewBool(i%3 == 0)})
			b.AppendRow(row.Row{n, s, row.Null, row.Null, row.Null})
		}
		return b
	}
	for _, pieces := range []int{1, 3} {
		whole := &Tick{Deltas: map[delta.RelationID]delta.Delta{}, Streams: map[delta.RelationID][]arrow.Record{}}
		for i := range pieces {
			whole.Streams[1] = append(whole.Streams[1], filled(100*i, 100*i+100).Lend())
		}
		if err := whole.JoinStreams(); err != nil {
			t.Fatal(err)
		}
		for range 20 {
			filled(900, 1000).Lend()
		}
		if !array.RecordEqual(whole.Deltas[1].Rows, filled(0, 100*pieces).NewRecord()) {
			t.Errorf("%d pieces: the rows have changed", pieces)
		}
	}
}
