package expr

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// enumOf makes a function over the numbers of an enum's labels, which are in their order.
func enumOf(f func(numbers []row.Value, args []row.Value) (row.Value, error)) binder {
	return func(types []row.Type, _ row.Type) evalFunc {
		e := types[0].Enum()
		return func(ctx *Ctx, args []row.Value) (row.Value, error) {
			if e == nil {
				return row.Null, errs.SQL(codes.DatatypeMismatch, "could not determine actual enum type")
			}
			labels := e.Newest().Labels // a view's circuit outlives the version that it was compiled with
			numbers := make([]row.Value, len(labels))
			for i, l := range labels {
				numbers[i] = row.NewInt(l.Number)
			}
			v, err := f(numbers, args)
			if err != nil || ctx == nil || ctx.Env == nil { // Only a session has a transaction.
				return v, err
			}
			return v, checkCommitted(e, v)
		}
	}
}

// checkCommitted fails if a label, or an array of labels, has one that the open transaction has added. Errors: 55P04.
func checkCommitted(e *row.Enum, v row.Value) error {
	labels := []row.Value{v}
	if v.Kind() == row.KindList {
		labels = v.List()
	}
	for _, label := range labels {
		if err := e.CheckCommitted(label.Int()); err != nil {
			return err
		}
	}
	return nil
}

func enumRange(numbers, args []row.Value) (row.Value, error) {
	out := []row.Value{}
	hasLower := len(args) == 2 && !args[0].IsNull()
	hasUpper := len(args) == 2 && !args[1].IsNull()
	for _, n := range numbers {
		if hasLower && n.Int() < args[0].Int() {
			continue
		}
		if hasUpper && n.Int() > args[1].Int() {
			continue
		}
		out = append(out, n)
	}
	return row.NewList(out), nil
}

// enumEnd returns the first or last value of an enum.
func enumEnd(last bool) binder {
	return enumOf(func(numbers, _ []row.Value) (row.Value, error) {
		switch {
		case len(numbers) == 0:
			return row.Null, errs.SQL(codes.ObjectNotInPrerequisiteState, "the enum contains no values")
		case last:
			return numbers[len(numbers)-1], nil
		}
		return numbers[0], nil
	})
}

// enumFuncs are the functions of enums (PostgreSQL 9.10).
var enumFuncs = []def{
	{"enum_first(anyenum) anyenum", nullable | stable, enumEnd(false)},
	{"enum_last(anyenum) anyenum", nullable | stable, enumEnd(true)},
	{"enum_range(anyenum) anyarray", nullable | stable, enumOf(enumRange)},
	{"enum_range(anyenum,anyenum) anyarray", nullable | stable, enumOf(enumRange)},
}
