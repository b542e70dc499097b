package expr

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// maxSeries bounds the rows of a series that is held in memory whole.
const maxSeries = 50_000_000

var (
	errSeries   = errs.SQL(codes.ProgramLimitExceeded, "a series of more than %d rows is not possible", maxSeries)
	errStepZero = errs.SQL(codes.InvalidParameterValue, "step size cannot equal zero")
)

// Series appends the next values of a generate_series to a list, until the list has n or the series ends.
type Series func(list []row.Value, n int) ([]row.Value, error)

// seriesFunc is a set-returning function that can make its rows as they are read.
func seriesFunc(begin func(*Ctx, []row.Value) (Series, error)) setFunc {
	return setFunc{series: begin, set: func(ctx *Ctx, args []row.Value) ([]row.Row, error) {
		n, err := seriesLength(ctx, args, begin)
		if err != nil {
			return nil, err
		}
		next, err := begin(ctx, args)
		if err != nil {
			return nil, err
		}
		values, err := next(make([]row.Value, 0, n), n)
		return rowsOf(values), err
	}}
}

// seriesLength counts a series without keeping it, so that one over maxSeries takes no memory.
func seriesLength(ctx *Ctx, args []row.Value, begin func(*Ctx, []row.Value) (Series, error)) (n int, err error) {
	next, err := begin(ctx, args)
	some := make([]row.Value, 1)
	for err == nil && len(some) > 0 {
		if n > maxSeries {
			return 0, errSeries
		}
		some, err = next(some[:0], 1)
		n += len(some)
	}
	return n, err
}

func seriesInt(_ *Ctx, args []row.Value) (Series, error) {
	at, to, step := args[0].Int(), args[1].Int(), int64(1)
	if len(args) > 2 {
		step = args[2].Int()
	}
	if step == 0 {
		return nil, errStepZero
	}
	inRange := true
	return func(list []row.Value, n int) ([]row.Value, error) {
		for len(list) < n && inRange {
			if isPastEnd := step > 0 && at > to || step < 0 && at < to; isPastEnd {
				break
			}
			list = append(list, row.NewInt(at))
			at, inRange = add64(at, step)
		}
		return list, nil
	}, nil
}

// stepping is the series from at to to, in the direction of sign.
func stepping(at, to row.Value, sign int, next func(row.Value) (row.Value, error)) Series {
	return func(list []row.Value, n int) (_ []row.Value, err error) {
		for err == nil && len(list) < n && row.Compare(at, to)*sign <= 0 {
			list = append(list, at)
			at, err = next(at)
		}
		return list, err
	}
}

func seriesNumeric(_ *Ctx, args []row.Value) (Series, error) {
	at, to, step := args[0], args[1], row.NewNumeric(1, 0)
	if len(args) > 2 {
		step = args[2]
	}
	for _, v := range []row.Value{at, to, step} {
		if !finite(v) {
			return nil, errs.SQL(codes.InvalidParameterValue, "start, stop and step of a series must be finite")
		}
	}
	sign := numericSign(step)
	if sign == 0 {
		return nil, errStepZero
	}
	return stepping(at, to, sign, func(v row.Value) (row.Value, error) { return numericAdd(v, step) }), nil
}

// seriesTime steps by an interval with add.
func seriesTime(add evalFunc) func(*Ctx, []row.Value) (Series, error) {
	return func(ctx *Ctx, args []row.Value) (Series, error) {
		at, to, step := args[0], args[1], args[2]
		sign := intervalSign(step)
		if sign == 0 {
			return nil, errStepZero
		}
		if at.IsInf() != 0 && row.Compare(at, to)*sign <= 0 {
			return nil, errs.SQL(codes.InvalidParameterValue, "the start of a series must be finite")
		}
		return stepping(at, to, sign, func(v row.Value) (row.Value, error) { return add(ctx, []row.Value{v, step}) }), nil
	}
}

// describedRows is a set-returning catalog function that Env answers with an array of records.
func describedRows(name string) func(*Ctx, []row.Value) ([]row.Row, error) {
	return func(ctx *Ctx, args []row.Value) ([]row.Row, error) {
		if ctx.Env == nil {
			return nil, nil
		}
		v, ok, err := ctx.Env.Describe(name, args)
		if err != nil || !ok {
			return nil, err
		}
		var out []row.Row
		for _, r := range v.List() {
			out = append(out, row.Row(r.List()))
		}
		return out, nil
	}
}

// optionRows is pg_options_to_table: "name=value" elements.
func optionRows(_ *Ctx, args []row.Value) ([]row.Row, error) {
	var out []row.Row
	for _, o := range Elements(args[0]) {
		if o.IsNull() {
			return nil, errs.SQL(codes.NullValueNotAllowed, "null array element not allowed in this context")
		}
		r := row.Row{o, row.Null}
		for i := range len(o.Str()) {
			if o.Str()[i] == '=' {
				r = row.Row{row.NewText(o.Str()[:i]), row.NewText(o.Str()[i+1:])}
				break
			}
		}
		out = append(out, r)
	}
	return out, nil
}

// createSlot returns a set of one row, because only a set has named columns.
var createSlot = setFunc{columns: "slot_name name, lsn pg_lsn", set: describedRows("pg_create_logical_replication_slot")}

var slotFuncs = []def{
	{"pg_create_logical_replication_slot(name,name) record", volatile | defaulted, createSlot},
	{"pg_create_logical_replication_slot(name,name,bool) record", volatile | defaulted, createSlot},
	{"pg_create_logical_replication_slot(name,name,bool,bool) record", volatile, createSlot},
}

// series holds the set-returning functions that belong to no other family (PostgreSQL 9.25).
var series = []def{
	{"generate_series(int4,int4) int4", 0, seriesFunc(seriesInt)},
	{"generate_series(int4,int4,int4) int4", 0, seriesFunc(seriesInt)},
	{"generate_series(int8,int8) int8", 0, seriesFunc(seriesInt)},
	{"generate_series(int8,int8,int8) int8", 0, seriesFunc(seriesInt)},
	{"generate_series(numeric,numeric) numeric", 0, seriesFunc(seriesNumeric)},
	{"generate_series(numeric,numeric,numeric) numeric", 0, seriesFunc(seriesNumeric)},
	{"generate_series(timestamp,timestamp,interval) timestamp", 0, seriesFunc(seriesTime(plainAdd))},
	{"generate_series(timestamptz,timestamptz,interval) timestamptz", stable, seriesFunc(seriesTime(zonedAdd))},
	{"pg_get_keywords() record", stable, setFunc{columns: "word text, catcode char, barelabel bool, catdesc text, baredesc text", set: keywordRows}},
	{"pg_options_to_table(_text) record", stable, setFunc{columns: "option_name text, option_value text", set: optionRows}},
	{"aclexplode(aclitem[]) record", stable, setFunc{columns: "grantor oid, grantee oid, privilege_type text, is_grantable bool", set: describedRows("aclexplode")}},
	{"pg_partition_ancestors(regclass) regclass", volatile, setFunc{columns: "relid regclass", set: describedRows("pg_partition_ancestors")}},
	{"pg_get_publication_tables(text) record", stable, setFunc{columns: "relid oid, attrs int2vector, qual pg_node_tree", set: describedRows("pg_get_publication_tables")}},
	{"pg_timezone_abbrevs() record", stable, setFunc{columns: "abbrev text, utc_offset interval, is_dst bool", set: describedRows("pg_timezone_abbrevs")}},
	{"pg_listening_channels() text", stable, setFunc{set: describedRows("pg_listening_channels")}},
	{"pg_show_all_settings() record", stable, setFunc{columns: "name text, setting text, unit text, category text, short_desc text, extra_desc text, context text, " +
		"vartype text, source text, min_val text, max_val text, enumvals text[], boot_val text, reset_val text, sourcefile text, sourceline int4, pending_restart bool",
		set: describedRows("pg_show_all_settings")}},
	{"pg_timezone_names() record", stable, setFunc{columns: "name text, abbrev text, utc_offset interval, is_dst bool", set: describedRows("pg_timezone_names")}},
}
