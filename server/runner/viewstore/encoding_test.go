package viewstore

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/miracledb/miracledb/internal/row"
)

func TestRowReaderEqualsPeek(t *testing.T) {
	schema := &row.Schema{}
	for _, oid := range []row.OID{row.Int8, row.TimestampTZ, row.Text, row.Numeric} {
		schema.Columns = append(schema.Columns, row.Column{Type: row.T(oid)})
	}
	for nulls := range 2 {
		b := row.NewBuilder(nil, schema)
		for i := range int64(9) {
			r := row.Row{row.NewInt(i), row.NewTimestamp(i), row.NewText(fmt.Sprint(i)), row.NewNumeric(i, 1)}
			clear(r[i%4:][:nulls])
			b.AppendRow(r)
		}
		rec := b.NewRecord().NewSlice(2, 9)
		reader := newRowReader(rec, schema)
		for i := range 7 {
			if got, want := reader.peek(i), Peek(rec, i, schema, make(row.Row, 4)); !reflect.DeepEqual(got, want) {
				t.Errorf("%v, want %v", got, want)
			}
		}
	}
}
