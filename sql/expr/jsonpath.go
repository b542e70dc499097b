package expr

import (
	"strings"
	"sync/atomic"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// pathFuncs are the functions and operators that evaluate a jsonpath (PostgreSQL 9.16.2).
var pathFuncs = pathDefs()

func pathDefs() []def {
	defs := []def{
		{"@?(jsonb,jsonpath) bool", 0, bindPath(pathOptions{silent: true}, pathExists)},
		{"@@(jsonb,jsonpath) bool", 0, bindPath(pathOptions{silent: true}, pathMatch)},
	}
	for _, suffix := range []string{"", "_tz"} {
		for _, optional := range []string{"", ",jsonb", ",jsonb,bool"} {
			o, args := pathOptions{zoned: suffix != ""}, suffix+"(jsonb,jsonpath"+optional+")"
			var t traits
			if o.zoned {
				t |= stable | zoneReading
			}
			if !strings.HasSuffix(optional, "bool") {
				t |= defaulted
			}
			defs = append(defs, []def{
				{"jsonb_path_exists" + args + " bool", t, bindPath(o, pathExists)},
				{"jsonb_path_match" + args + " bool", t, bindPath(o, pathMatch)},
				{"jsonb_path_query" + args + " jsonb", t, setFunc{bind: bindPath(o, pathRows)}},
				{"jsonb_path_query_array" + args + " jsonb", t, bindPath(o, pathArray)},
				{"jsonb_path_query_first" + args + " jsonb", t, bindPath(o, pathFirst)},
			}...)
		}
	}
	return defs
}

type pathOptions struct {
	// silent suppresses every pathError. zoned allows comparisons that depend on the session's time zone.
	silent, zoned bool
}

// bindPath makes a function of the arguments target, path, vars and silent. Each call site remembers its last parsed path.
func bindPath[T any](o pathOptions, answer func(*pathRun) (T, error)) func([]row.Type, row.Type) func(*Ctx, []row.Value) (T, error) {
	type parsed struct {
		row.Path
		text string
	}
	return func([]row.Type, row.Type) func(*Ctx, []row.Value) (T, error) {
		var last atomic.Pointer[parsed]
		return func(ctx *Ctx, args []row.Value) (none T, err error) {
			path := last.Load()
			if path == nil || path.text != args[1].Str() {
				path = &parsed{text: strings.Clone(args[1].Str())}
				if path.Path, err = row.ParsePath(row.NewText(path.text)); err != nil {
					return none, err
				}
				last.Store(path)
			}
			r := &pathRun{Path: path.Path, pathOptions: o, ctx: ctx, target: args[0].Str(), variables: "{}", lenient: !path.Strict}
			r.operator = o.silent
			if len(args) > 2 {
				if r.variables = args[2].Str(); jsonbKind(r.variables) != "object" {
					return none, errs.SQL(codes.InvalidParameterValue, `"vars" argument is not an object`)
				}
			}
			r.silent = o.silent || len(args) > 3 && args[3].Bool()
			return answer(r)
		}
	}
}

// reported returns the error that the statement gets for an error of the evaluation.
func (r *pathRun) reported(err error) error {
	e, suppressible := err.(pathError)
	switch {
	case !suppressible:
		return err
	case r.silent:
		return nil
	}
	return e.error
}

func pathExists(r *pathRun) (row.Value, error) {
	found, err := r.exists(r.Root, pathScope{})
	if err != nil {
		return row.Null, r.reported(err)
	}
	return row.NewBool(found), nil
}

// result returns the items of the whole path. After a suppressed error they are the items found so far.
func (r *pathRun) result() ([]pathItem, error) {
	items, err := r.collect(r.Root, pathScope{}, false)
	return items, r.reported(err)
}

func pathMatch(r *pathRun) (row.Value, error) {
	items, err := r.result()
	switch {
	case err != nil, len(items) == 1 && items[0].kind() == "null":
		return row.Null, err
	case len(items) == 1 && items[0].kind() == "boolean":
		return row.NewBool(items[0].json == "true"), nil
	}
	return row.Null, r.reported(pathErrorf(singletonRequired, "single boolean result is expected"))
}

func pathRows(r *pathRun) ([]row.Row, error) {
	items, err := r.result()
	rows := make([]row.Row, len(items))
	for i, item := range items {
		rows[i] = row.Row{row.NewText(item.json)}
	}
	return rows, err
}

func pathArray(r *pathRun) (row.Value, error) {
	items, err := r.result()
	if err != nil {
		return row.Null, err
	}
	texts := make([]string, len(items))
	for i, item := range items {
		texts[i] = item.json
	}
	return jsonb("[" + strings.Join(texts, ", ") + "]")
}

func pathFirst(r *pathRun) (row.Value, error) {
	items, err := r.result()
	if err != nil || len(items) == 0 {
		return row.Null, err
	}
	return row.NewText(items[0].json), nil
}
