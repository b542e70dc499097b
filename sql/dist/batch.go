package dist

import (
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
)

// A batch ends at batchBytes of rows in memory or at batchRows rows.
const batchBytes, batchRows = 1 << 20, 8192

// schemaOf gives integers, doubles, timestamps and texts their Arrow types. Other values travel in the row format, which keeps
// each exactly: a computed numeric or array need not fit the Arrow type of a stored column.
func schemaOf(columns []plan.Column) *arrow.Schema {
	fields := make([]arrow.Field, len(columns))
	for i, c := range columns {
		fields[i] = arrow.Field{Name: c.Name, Type: arrow.BinaryTypes.Binary, Nullable: true}
		switch c.Type.OID {
		case row.Int2, row.Int4, row.Int8:
			fields[i].Type = arrow.PrimitiveTypes.Int64
		case row.Float8:
			fields[i].Type = arrow.PrimitiveTypes.Float64
		case row.Timestamp, row.TimestampTZ:
			fields[i].Type = arrow.FixedWidthTypes.Timestamp_us
		case row.Text, row.VarChar:
			fields[i].Type = arrow.BinaryTypes.String
		}
	}
	return arrow.NewSchema(fields, nil)
}

// batcher gathers rows into records.
type batcher struct {
	*array.RecordBuilder
	rows, bytes int64
	scratch     []byte
}

func (b *batcher) add(r row.Row) (full bool) {
	for i, column := range b.Fields() {
		v := r[i]
		if v.IsNull() {
			column.AppendNull()
			continue
		}
		switch column := column.(type) {
		case *array.Int64Builder:
			column.Append(v.Int())
		case *array.Float64Builder:
			column.Append(v.Float())
		case *array.TimestampBuilder:
			column.Append(arrow.Timestamp(v.Int()))
		case *array.StringBuilder:
			column.Append(v.Str())
		case *array.BinaryBuilder:
			b.scratch = row.EncodeRow(b.scratch[:0], r[i:i+1])
			column.Append(b.scratch)
		}
	}
	b.rows, b.bytes = b.rows+1, b.bytes+r.Bytes()
	return b.rows >= batchRows || b.bytes >= batchBytes
}

func (b *batcher) take() arrow.RecordBatch {
	b.rows, b.bytes = 0, 0
	return b.NewRecordBatch()
}

// rowsOf copies a record, so that a row which is kept does not keep its batch.
func rowsOf(rec arrow.RecordBatch) ([]row.Row, error) {
	rows := make([]row.Row, rec.NumRows())
	for i := range rows {
		rows[i] = make(row.Row, rec.NumCols())
	}
	for c, column := range rec.Columns() {
		for i, r := range rows {
			if column.IsNull(i) {
				continue
			}
			switch column := column.(type) {
			case *array.Int64:
				r[c] = row.NewInt(column.Value(i))
			case *array.Float64:
				r[c] = row.NewFloat(column.Value(i))
			case *array.Timestamp:
				r[c] = row.NewTimestamp(int64(column.Value(i)))
			case *array.String:
				r[c] = row.NewText(strings.Clone(column.Value(i)))
			case *array.Binary:
				if _, _, err := row.DecodeRow(column.Value(i), r[c:c+1:c+1], nil); err != nil {
					return nil, err
				}
			default:
				return nil, errs.New(errs.Corrupt, "a worker has sent a column of type %v", column.DataType())
			}
		}
	}
	return rows, nil
}
