package iceberg

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/decimal128"
	"github.com/apache/arrow-go/v18/arrow/extensions"
	ice "github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/table"

	"github.com/miracledb/miracledb/connectors/nested"
	"github.com/miracledb/miracledb/internal/row"
)

var primitives = map[nested.Kind]ice.Type{
	nested.Text: ice.PrimitiveTypes.String, nested.Bool: ice.PrimitiveTypes.Bool, nested.Int32: ice.PrimitiveTypes.Int32, nested.Int64: ice.PrimitiveTypes.Int64,
	nested.Float32: ice.PrimitiveTypes.Float32, nested.Float64: ice.PrimitiveTypes.Float64, nested.Binary: ice.PrimitiveTypes.Binary, nested.Date: ice.PrimitiveTypes.Date,
	nested.Timestamp: ice.PrimitiveTypes.Timestamp, nested.TimestampTZ: ice.PrimitiveTypes.TimestampTz, nested.UUID: ice.PrimitiveTypes.UUID,
}

// logicalType returns what a column is written as. Iceberg has a type time, but Spark refuses a table with it.
func logicalType(t row.Type, hasStructs bool) *nested.Type {
	logical := nested.Of(t).WithTexts(nested.JSON, nested.Numeric, nested.Time)
	if !hasStructs {
		return logical.WithTexts(nested.Struct)
	}
	return logical
}

// typeOf returns the Iceberg type of t. It keeps the ids within old, which is nil or a type that holds t, and takes new ids after lastID.
func typeOf(t *nested.Type, old ice.Type, lastID *int) ice.Type {
	switch t.Kind {
	case nested.Decimal:
		return ice.DecimalTypeOf(int(t.Precision), int(t.Scale))
	case nested.List:
		var element ice.NestedField
		if list, ok := old.(*ice.ListType); ok {
			element = list.ElementField()
		}
		element = fieldOf("", t.Element, element, lastID)
		return &ice.ListType{ElementID: element.ID, Element: element.Type}
	case nested.Struct:
		var fields, oldFields []ice.NestedField
		if record, ok := old.(*ice.StructType); ok {
			oldFields = record.FieldList
		}
		for _, f := range t.Fields {
			fields = append(fields, fieldOf(f.Name, f.Type, findField(oldFields, f.Name), lastID))
		}
		return &ice.StructType{FieldList: fields}
	}
	return primitives[t.Kind]
}

// fieldOf is typeOf for a field. The zero field stands for none.
func fieldOf(name string, t *nested.Type, old ice.NestedField, lastID *int) ice.NestedField {
	id := old.ID
	if old.Type == nil {
		*lastID++
		id = *lastID
	}
	return ice.NestedField{ID: id, Name: name, Type: typeOf(t, old.Type, lastID)}
}

func findField(fields []ice.NestedField, name string) ice.NestedField {
	if i := slices.IndexFunc(fields, func(f ice.NestedField) bool { return f.Name == name }); i >= 0 {
		return fields[i]
	}
	return ice.NestedField{}
}

// holds reports whether a field's files stay readable when it gets the type next. A struct may gain and lose fields.
func holds(field ice.Type, next *nested.Type) bool {
	switch field := field.(type) {
	case *ice.ListType:
		return next.Kind == nested.List && holds(field.Element, next.Element)
	case *ice.StructType:
		differs := func(f ice.NestedField) bool { return next.Field(f.Name) != nil && !holds(f.Type, next.Field(f.Name)) }
		return next.Kind == nested.Struct && !slices.ContainsFunc(field.FieldList, differs)
	case ice.DecimalType:
		return next.Kind == nested.Decimal && field.Scale() == int(next.Scale) && field.Precision() <= int(next.Precision)
	}
	return primitives[next.Kind] != nil && field.Equals(primitives[next.Kind])
}

// appendValue appends a value that the type does not lack, and returns about how many bytes it takes.
func appendValue(b array.Builder, t *nested.Type, v row.Value) (size int) {
	if v.IsNull() {
		b.AppendNull()
		return 8
	}
	switch b := b.(type) {
	case *array.BooleanBuilder:
		b.Append(v.Bool())
	case *array.Int32Builder:
		b.Append(int32(v.Int()))
	case *array.Int64Builder:
		b.Append(v.Int())
	case *array.Float32Builder:
		b.Append(float32(v.Float()))
	case *array.Float64Builder:
		b.Append(v.Float())
	case *array.Date32Builder:
		b.Append(arrow.Date32(v.Int()))
	case *array.TimestampBuilder:
		b.Append(arrow.Timestamp(v.Int()))
	case *array.Decimal128Builder:
		b.Append(decimal128.New(t.Unscaled(v)))
	case *extensions.UUIDBuilder:
		b.AppendBytes(v.UUID())
	case *array.BinaryBuilder:
		b.AppendString(v.Str())
		size = len(v.Str())
	case *array.StringBuilder:
		text := v.Str()
		if t.SQL.OID != row.Text {
			text = v.Text(t.SQL)
		}
		b.Append(text)
		size = len(text)
	case *array.ListBuilder:
		b.Append(true)
		for _, e := range v.List() {
			size += appendValue(b.ValueBuilder(), t.Element, e)
		}
	case *array.StructBuilder:
		b.Append(true)
		for i, f := range t.Fields {
			size += appendValue(b.FieldBuilder(i), f.Type, nested.Attribute(v, i))
		}
	default:
		panic(fmt.Sprintf("iceberg: no conversion to %T", b))
	}
	return size + 8
}

// origin says where a data file has a field.
type origin struct {
	// index is the field's place among its siblings in the file, or -1 if the file lacks it.
	index int
	// parts are the origins of a struct's fields, or of a list's element.
	parts []origin
}

// locate finds a field by its id among the fields of a file, or of one of its structs.
func locate(f ice.NestedField, among []arrow.Field) origin {
	o := origin{index: slices.IndexFunc(among, func(stored arrow.Field) bool {
		id, _ := stored.Metadata.GetValue(table.ArrowParquetFieldIDKey)
		return id == strconv.Itoa(f.ID)
	})}
	if o.index >= 0 {
		o.parts = locateParts(f.Type, among[o.index].Type)
	}
	return o
}

func locateParts(t ice.Type, stored arrow.DataType) (parts []origin) {
	switch t := t.(type) {
	case *ice.ListType:
		parts = []origin{{parts: locateParts(t.Element, stored.(*arrow.ListType).Elem())}}
	case *ice.StructType:
		for _, part := range t.FieldList {
			parts = append(parts, locate(part, stored.(*arrow.StructType).Fields()))
		}
	}
	return parts
}

// copyValue is appendValue for a value that was read back from a data file.
func copyValue(b array.Builder, o origin, from arrow.Array, i int) (size int) {
	if from.IsNull(i) {
		b.AppendNull()
		return 8
	}
	switch b := b.(type) {
	case *array.BooleanBuilder:
		b.Append(from.(*array.Boolean).Value(i))
	case *array.Int32Builder:
		b.Append(from.(*array.Int32).Value(i))
	case *array.Int64Builder:
		b.Append(from.(*array.Int64).Value(i))
	case *array.Float32Builder:
		b.Append(from.(*array.Float32).Value(i))
	case *array.Float64Builder:
		b.Append(from.(*array.Float64).Value(i))
	case *array.Date32Builder:
		b.Append(from.(*array.Date32).Value(i))
	case *array.TimestampBuilder:
		b.Append(from.(*array.Timestamp).Value(i))
	case *array.Decimal128Builder:
		b.Append(from.(*array.Decimal128).Value(i))
	case *extensions.UUIDBuilder:
		if extension, ok := from.(array.ExtensionArray); ok {
			from = extension.Storage()
		}
		b.AppendBytes([16]byte(from.(*array.FixedSizeBinary).Value(i)))
	case *array.BinaryBuilder:
		b.Append(from.(*array.Binary).Value(i))
		size = from.(*array.Binary).ValueLen(i)
	case *array.StringBuilder:
		b.Append(from.(*array.String).Value(i))
		size = from.(*array.String).ValueLen(i)
	case *array.ListBuilder:
		b.Append(true)
		list := from.(*array.List)
		for e, end := list.ValueOffsets(i); e < end; e++ {
			size += copyValue(b.ValueBuilder(), o.parts[0], list.ListValues(), int(e))
		}
	case *array.StructBuilder:
		b.Append(true)
		for n, part := range o.parts {
			if part.index < 0 {
				b.FieldBuilder(n).AppendNull()
			} else {
				size += copyValue(b.FieldBuilder(n), part, from.(*array.Struct).Field(part.index), i)
			}
		}
	default:
		panic(fmt.Sprintf("iceberg: no conversion to %T", b))
	}
	return size + 8
}
