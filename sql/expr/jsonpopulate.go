package expr

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// populator returns a record with the fields that a JSON object names, and otherwise those of base, which may be NULL.
type populator func(ctx *Ctx, base row.Value, object string) (row.Value, error)

func newPopulator(t row.Type) (populator, error) {
	fields, known := t.Fields()
	if !known || t.OID != row.Record {
		return nil, errs.SQL(codes.DatatypeMismatch, "first argument of json_populate_record must be a row type")
	}
	readers, nested := make([]jsonReader, len(fields)), make([]populator, len(fields))
	for i, f := range fields {
		var err error
		if f.Type.OID != row.Record {
			readers[i], err = newJSONReader(f.Type)
		} else if nested[i], err = newPopulator(f.Type); err == nil {
			readers[i], err = textReader(f.Type)
		}
		if err != nil {
			return nil, err
		}
	}
	return func(ctx *Ctx, base row.Value, object string) (row.Value, error) {
		if jsonbKind(object) != "object" {
			return row.Null, errs.SQL(codes.InvalidParameterValue, "cannot populate a record from a JSON %s", jsonbKind(object))
		}
		values, err := make([]row.Value, len(fields)), checkEscapes(ctx, object)
		copy(values, base.List())
		for i := 0; i < len(fields) && err == nil; i++ {
			switch part, ok := jsonField(object, fields[i].Name); {
			case !ok:
			case jsonbKind(part) == "null":
				values[i] = row.Null
			case nested[i] != nil && jsonbKind(part) != "string":
				values[i], err = nested[i](ctx, values[i], part)
			default:
				values[i], err = readers[i](ctx, part)
			}
		}
		return row.NewRecord(values), err
	}, nil
}

// recordReader reads an object, or the text form in a string, as a record.
func recordReader(t row.Type) (jsonReader, error) {
	populate, err := newPopulator(t)
	if err != nil {
		return nil, err
	}
	text, err := textReader(t)
	return func(ctx *Ctx, part string) (row.Value, error) {
		if kind := jsonbKind(part); kind == "null" || kind == "string" {
			return text(ctx, part)
		}
		return populate(ctx, row.Null, part)
	}, err
}

func populateRecord(types []row.Type, _ row.Type) evalFunc {
	populate, err := newPopulator(types[0])
	return func(ctx *Ctx, args []row.Value) (row.Value, error) {
		if err != nil || args[1].IsNull() {
			return args[0], err
		}
		return populate(ctx, args[0], args[1].Str())
	}
}

func populateRecordset(types []row.Type, _ row.Type) func(*Ctx, []row.Value) ([]row.Row, error) {
	populate, err := newPopulator(types[0])
	fields, _ := types[0].Fields()
	return func(ctx *Ctx, args []row.Value) ([]row.Row, error) {
		if err != nil || args[1].IsNull() {
			return nil, err
		}
		size := int64(0)
		return recordsetFromJSON("json_populate_recordset", func(ctx *Ctx, object string) (row.Row, error) {
			v, err := populate(ctx, args[0], object)
			size += int64(len(fields)+1) * row.ValueBytes
			if err != nil {
				return row.Row{v}, err
			}
			return row.Row{v}, ctx.Fits(size)
		})(ctx, args[1:])
	}
}
