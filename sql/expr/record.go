package expr

import (
	"fmt"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// NewRecord returns an anonymous record of fields without collations.
func NewRecord(names []string, values []Expr) *Record {
	fields := make([]row.Field, len(values))
	for i, e := range values {
		fields[i] = row.Field{Name: names[i], Type: e.Type()}
	}
	return &Record{Fields: values, Typ: row.RecordOf(fields)}
}

// Names are the names of the fields.
func (e *Record) Names() (names []string) {
	fields, _ := e.Typ.Fields()
	for _, f := range fields {
		names = append(names, f.Name)
	}
	return names
}

func compileRecord(e *Record) (Evaluator, error) {
	fields, err := CompileAll(e.Fields)
	if err != nil {
		return nil, err
	}
	return func(ctx *Ctx, r row.Row) (row.Value, error) {
		out := make([]row.Value, len(fields))
		for i, f := range fields {
			var err error
			if out[i], err = f(ctx, r); err != nil {
				return row.Null, err
			}
		}
		return row.NewRecord(out), nil
	}, nil
}

func compileField(e *Field) (Evaluator, error) {
	arg, err := Compile(e.Arg)
	if err != nil {
		return nil, err
	}
	index := e.Index
	return func(ctx *Ctx, r row.Row) (row.Value, error) {
		v, err := arg(ctx, r)
		if err != nil || v.IsNull() {
			return row.Null, err
		}
		if list := v.List(); index < len(list) {
			return list[index], nil
		}
		return row.Null, fmt.Errorf("expr: a record of %d fields has no field %d", len(v.List()), index)
	}, nil
}

// commonRecord is the common type of records, or of arrays of them. Records whose fields differ keep their own, in a type without any.
func commonRecord(oid row.OID, types []row.Type) row.Type {
	types = slices.DeleteFunc(slices.Clone(types), func(t row.Type) bool { return t.OID == row.Unknown })
	common := types[0]
	// A composite type wins over anonymous records, unless another named row type has different fields.
	if i := slices.IndexFunc(types, func(t row.Type) bool { return t.Composite() != 0 }); i >= 0 &&
		!slices.ContainsFunc(types, func(t row.Type) bool { return t.OfRelation() && !alike(t, types[i]) }) {
		return types[i]
	}
	for _, t := range types {
		switch {
		case t.SameFields(common):
		case alike(t, common):
			common = withoutFieldMods(common)
		default:
			return row.T(oid)
		}
	}
	return common
}

// alike reports whether two record types have fields of the same names and types, whatever their modifiers and collations.
func alike(a, b row.Type) bool {
	x, knowsA := a.Fields()
	y, knowsB := b.Fields()
	sameField := func(f, g row.Field) bool { return f.Name == g.Name && f.Type.WithoutMod().Same(g.Type.WithoutMod()) }
	return knowsA && knowsB && slices.EqualFunc(x, y, sameField)
}

func withoutFieldMods(t row.Type) row.Type {
	fields, _ := t.Fields()
	fields = slices.Clone(fields)
	for i := range fields {
		fields[i].Type = fields[i].Type.WithoutMod()
	}
	if t.OID == row.RecordArray {
		return row.RecordOf(fields).Array()
	}
	return row.RecordOf(fields)
}

// recordCast converts a record to one with other fields, or to a type without any.
func recordCast(from, to row.Type) (CastFunc, error) {
	wanted, known := to.Fields()
	if !known {
		return pure(func(v row.Value) (row.Value, error) { return row.WithOwnFields(from, v), nil }), nil
	}
	casts := func(have []row.Field) (list []CastFunc, err error) {
		if len(have) != len(wanted) {
			return nil, errs.SQL(codes.CannotCoerce, "cannot cast a record of %d fields to one of %d", len(have), len(wanted))
		}
		list = make([]CastFunc, len(have))
		for i := 0; i < len(have) && err == nil; i++ {
			list[i], err = NewCast(have[i].Type, wanted[i].Type, Assignment)
		}
		return list, err
	}
	var fixed []CastFunc
	if have, known := from.Fields(); known {
		var err error
		if fixed, err = casts(have); err != nil {
			return nil, err
		}
	}
	return func(ctx *Ctx, v row.Value) (_ row.Value, err error) {
		list := fixed
		if list == nil {
			list, err = casts(row.FieldsOf(from, v))
		}
		out := slices.Clone(v.List())
		for i := 0; i < len(list) && err == nil; i++ {
			if list[i] != nil && !out[i].IsNull() {
				out[i], err = list[i](ctx, out[i])
			}
		}
		return row.NewRecord(out), err
	}, nil
}

// recordBinder compares record values, in which NULL fields are equal. The binder takes two row constructors apart instead.
func recordBinder(r relation) binder {
	return func(types []row.Type, _ row.Type) evalFunc {
		return func(_ *Ctx, args []row.Value) (row.Value, error) {
			a, b := args[0].List(), args[1].List()
			for i, f := range row.FieldsOf(types[0], args[0])[:min(len(a), len(b))] {
				if a[i].Kind() != b[i].Kind() && !a[i].IsNull() && !b[i].IsNull() {
					return row.Null, errs.SQL(codes.DatatypeMismatch, "cannot compare dissimilar column types %s and %s at record column %d",
						BaseName(f.Type), BaseName(row.FieldsOf(types[1], args[1])[i].Type), i+1)
				}
				if c := row.CompareTyped(f.Type, a[i], b[i]); c != 0 {
					return row.NewBool(r.ok(c)), nil
				}
			}
			if len(a) != len(b) {
				return row.Null, errs.SQL(codes.DatatypeMismatch, "cannot compare record types with different numbers of columns")
			}
			return row.NewBool(r.ok(0)), nil
		}
	}
}
