package tabular

import (
	"cmp"
	endian "encoding/binary"

	"github.com/parquet-go/parquet-go"

	"github.com/miracledb/miracledb/connectors/nested"
	"github.com/miracledb/miracledb/internal/row"
)

// This file gives the types of an export their Parquet schema, and splits rows into the values of its leaves.

var parquetPrimitives = map[nested.Kind]parquet.Node{
	nested.Text: parquet.String(), nested.JSON: parquet.JSON(), nested.Bool: parquet.Leaf(parquet.BooleanType), nested.Int32: parquet.Int(32),
	nested.Int64: parquet.Int(64), nested.Float32: parquet.Leaf(parquet.FloatType), nested.Float64: parquet.Leaf(parquet.DoubleType),
	nested.Binary: parquet.Leaf(parquet.ByteArrayType), nested.Date: parquet.Date(), nested.Time: parquet.TimeAdjusted(parquet.Microsecond, false),
	nested.Timestamp: parquet.TimestampAdjusted(parquet.Microsecond, false), nested.TimestampTZ: parquet.TimestampAdjusted(parquet.Microsecond, true),
	nested.UUID: parquet.Encoded(parquet.UUID(), &parquet.RLEDictionary), // with AVX-512, parquet-go gives a plain page wrong bounds
}

// orderedGroup is a parquet.Group whose fields keep their order; Group sorts them by name.
type orderedGroup struct {
	parquet.Group
	fields []parquet.Field
}

func (g orderedGroup) Fields() []parquet.Field { return g.fields }

func parquetNode(t *nested.Type) parquet.Node {
	switch t.Kind {
	case nested.Decimal, nested.Numeric:
		return parquet.Decimal(int(t.Scale), int(cmp.Or(t.Precision, nested.MaxPrecision)), parquet.FixedLenByteArrayType(16))
	case nested.List:
		return parquet.List(parquet.Optional(parquetNode(t.Element)))
	case nested.Struct:
		g := orderedGroup{Group: parquet.Group{}}
		for _, f := range t.Fields {
			g.Group[f.Name] = parquet.Optional(parquetNode(f.Type))
			g.fields = append(g.fields, parquet.Group{f.Name: g.Group[f.Name]}.Fields()...)
		}
		return g
	}
	return parquetPrimitives[t.Kind]
}

// shredder splits rows of a parquetNode's type.
type shredder struct {
	format row.Format
	// columns has the current row's values for each leaf.
	columns [][]parquet.Value
	row     parquet.Row
}

// levels are Parquet's repetition and definition levels of a place in a row. lists counts the lists around it.
type levels struct{ repetition, definition, lists int }

// shredRow returns a row that is valid until the next call.
func (s *shredder) shredRow(all *nested.Type, r row.Row) parquet.Row {
	column := 0
	for i, f := range all.Fields {
		column = s.shred(column, f.Type, r[i], levels{})
	}
	s.row = s.row[:0]
	for i, values := range s.columns {
		s.row, s.columns[i] = append(s.row, values...), values[:0]
	}
	return s.row
}

// shred adds an optional value to the leaves from column on, and returns the column after them. Each leaf under a NULL or an empty list gets
// a null with the definition level that was reached.
func (s *shredder) shred(column int, t *nested.Type, v row.Value, at levels) (next int) {
	if !v.IsNull() {
		at.definition++
	}
	switch {
	case t.Kind == nested.Struct:
		for i, f := range t.Fields {
			column = s.shred(column, f.Type, nested.Attribute(v, i), at)
		}
		return column
	case t.Kind == nested.List && len(v.List()) == 0:
		return s.shred(column, t.Element, row.Null, at)
	case t.Kind == nested.List:
		at.definition++
		at.lists++
		for _, element := range v.List() {
			next = s.shred(column, t.Element, element, at)
			at.repetition = at.lists
		}
		return next
	}
	s.columns[column] = append(s.columns[column], s.convert(t, v).Level(at.repetition, at.definition, column))
	return column + 1
}

func (s *shredder) convert(t *nested.Type, v row.Value) parquet.Value {
	if v.IsNull() {
		return parquet.Value{}
	}
	switch t.Kind {
	case nested.Bool:
		return parquet.BooleanValue(v.Bool())
	case nested.Int32, nested.Date:
		return parquet.Int32Value(int32(v.Int()))
	case nested.Int64, nested.Time, nested.Timestamp, nested.TimestampTZ:
		return parquet.Int64Value(v.Int())
	case nested.Float32:
		return parquet.FloatValue(float32(v.Float()))
	case nested.Float64:
		return parquet.DoubleValue(v.Float())
	case nested.Decimal, nested.Numeric:
		high, low := t.Unscaled(v)
		return parquet.FixedLenByteArrayValue(endian.BigEndian.AppendUint64(endian.BigEndian.AppendUint64(nil, uint64(high)), low))
	case nested.UUID:
		id := v.UUID()
		return parquet.FixedLenByteArrayValue(id[:])
	case nested.Binary:
		return parquet.ByteArrayValue([]byte(v.Str()))
	}
	return parquet.ByteArrayValue(s.format.AppendText(nil, t.SQL, v))
}
