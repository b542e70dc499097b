package pgcatalog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/views/catalog"
)

// orElse returns a function that calls first, and then second if the result is NULL. second may be nil.
func orElse(first, second function) function {
	return func(d *describer, args []row.Value) (row.Value, error) {
		if v, err := first(d, args); err != nil || !v.IsNull() || second == nil {
			return v, err
		}
		return second(d, args)
	}
}

func aboutRoutine(f func(*describer, *catalog.Routine) row.Value) function {
	return func(d *describer, args []row.Value) (row.Value, error) {
		if r := d.snapshot.Routine(id(args[0])); r != nil {
			return f(d, r), nil
		}
		return row.Null, nil
	}
}

// routineFunctions answer for the routines and triggers of users, before the functions of the same names answer for anything else.
var routineFunctions = map[string]function{
	"regprocin":               routineIn,
	"regprocedurein":          routineIn,
	"regprocout":              aboutRoutine(func(d *describer, r *catalog.Routine) row.Value { return text(d.routineName(r)) }),
	"regprocedureout":         aboutRoutine(func(d *describer, r *catalog.Routine) row.Value { return text(d.signature(r)) }),
	"pg_function_is_visible":  aboutRoutine(func(d *describer, r *catalog.Routine) row.Value { return boolean(d.routineVisible(r)) }),
	"pg_get_function_result":  aboutRoutine(func(d *describer, r *catalog.Routine) row.Value { return some(d.routineResult(r)) }),
	"pg_get_function_sqlbody": aboutRoutine(func(d *describer, r *catalog.Routine) row.Value { return some(d.standardBody(r)) }),
	"pg_get_functiondef":      aboutRoutine((*describer).routineDefinition),

	"pg_get_function_arguments":          aboutRoutine(func(d *describer, r *catalog.Routine) row.Value { return text(d.params(r, true)) }),
	"pg_get_function_identity_arguments": aboutRoutine(func(d *describer, r *catalog.Routine) row.Value { return text(d.params(r, false)) }),

	"pg_get_function_arg_default": func(d *describer, args []row.Value) (row.Value, error) {
		if r, n := d.snapshot.Routine(id(args[0])), int(args[1].Int()); r != nil && n >= 1 && n <= len(r.Params) && r.Params[n-1].Default != "" {
			return text(d.paramDefault(r.Params[n-1])), nil
		}
		return row.Null, nil
	},
	"pg_get_triggerdef":  triggerDefinition,
	"pg_describe_object": describeObject,
	"regoperatorin":      operatorIn,
	"regoperatorout": func(_ *describer, args []row.Value) (row.Value, error) {
		return some(operatorSignatures()[args[0].Int()]), nil
	},
}

func qualifiedRoutine(r *catalog.Routine) string { return quote(r.Schema) + "." + quote(r.Name) }

func (d *describer) inputTypes(r *catalog.Routine) (types []row.OID) {
	for _, p := range r.Inputs() {
		types = append(types, d.snapshot.CurrentType(p.Type))
	}
	return types
}

// routineVisible reports whether an unqualified call finds the routine, and not a built-in function or a routine earlier in the search path.
func (d *describer) routineVisible(r *catalog.Routine) bool {
	if bind.Yields(r, d.session.Subject(), d.snapshot) {
		return false
	}
	for _, schema := range d.path() {
		for _, other := range d.snapshot.Overloads(schema, r.Name) {
			if schema != catalog.TemporarySchema && slices.Equal(d.inputTypes(other), d.inputTypes(r)) {
				return other == r && (!expr.Lookup(r.Name, d.inputTypes(r)...).InPostgres() || bind.BeforeCatalog(schema, d.path()))
			}
		}
	}
	return false
}

func (d *describer) routineName(r *catalog.Routine) string {
	if d.routineVisible(r) {
		return quote(r.Name)
	}
	return qualifiedRoutine(r)
}

func (d *describer) anyTypeName(oid row.OID) string {
	if name, ok := d.typeName(oid); ok {
		return name
	}
	return expr.TypeName(oid)
}

func (d *describer) signature(r *catalog.Routine) string {
	var types []string
	for _, t := range d.inputTypes(r) {
		types = append(types, d.anyTypeName(t))
	}
	return d.routineName(r) + "(" + strings.Join(types, ",") + ")"
}

// routineIn finds a routine by its name, with or without the types of its arguments. It borrows the grammar of DROP ROUTINE to parse them.
func routineIn(d *describer, args []row.Value) (row.Value, error) {
	list, err := parse.Parse("DROP ROUTINE " + args[0].Str())
	if err != nil || len(list) != 1 {
		return row.Null, nil
	}
	n := list[0].Tree.GetDropStmt().Objects[0].GetObjectWithArgs()
	path, schemas := parse.Names(n.Objname), d.path()
	if len(path) > 1 {
		schemas = path[:1]
	}
	types := make([]row.OID, len(n.Objargs))
	for i, arg := range n.Objargs {
		if _, types[i], err = bind.DeclaredType(arg.GetTypeName(), bind.Options{Catalog: d.snapshot, SearchPath: d.path()}); err != nil {
			types[i], _ = bind.BuiltinType(parse.Names(arg.GetTypeName().Names))
		}
	}
	for _, schema := range schemas {
		overloads := d.snapshot.Overloads(schema, path[len(path)-1])
		if n.ArgsUnspecified && len(overloads) > 1 {
			return row.Null, errs.SQL(codes.AmbiguousFunction, "more than one function named \"%s\"", args[0].Str())
		}
		for _, r := range overloads {
			if n.ArgsUnspecified || slices.Equal(d.inputTypes(r), types) {
				return num(r.ID), nil
			}
		}
	}
	return row.Null, nil
}

// noColumns is what the default of a parameter is an expression over.
var noColumns = &catalog.Relation{}

func (d *describer) paramDefault(p catalog.Param) string {
	into := d.snapshot.ResolveType(p.Type)
	if expr.Polymorphic(p.Type) {
		into = row.Type{}
	}
	return d.expression(p.Default, noColumns, into).plain
}

var modeWords = map[catalog.ParamMode]string{catalog.Out: "OUT ", catalog.InOut: "INOUT ", catalog.Variadic: "VARIADIC "}

func (d *describer) param(p catalog.Param) string {
	if p.Name == "" {
		return modeWords[p.Mode] + d.anyTypeName(p.Type)
	}
	return modeWords[p.Mode] + quote(p.Name) + " " + d.anyTypeName(p.Type)
}

func (d *describer) params(r *catalog.Routine, defaults bool) string {
	var list []string
	for _, p := range r.Params {
		s := d.param(p)
		if p.Mode == catalog.In && r.Kind == catalog.Procedure {
			s = "IN " + s
		}
		if defaults && p.Default != "" {
			s += " DEFAULT " + d.paramDefault(p)
		}
		if p.Mode != catalog.TableColumn {
			list = append(list, s)
		}
	}
	return strings.Join(list, ", ")
}

func (d *describer) routineResult(r *catalog.Routine) string {
	var columns []string
	for _, p := range r.Params {
		if p.Mode == catalog.TableColumn {
			columns = append(columns, d.param(p))
		}
	}
	switch {
	case r.Kind == catalog.Procedure:
		return ""
	case columns != nil:
		return "TABLE(" + strings.Join(columns, ", ") + ")"
	case r.Set:
		return "SETOF " + d.anyTypeName(r.Result)
	}
	return d.anyTypeName(r.Result)
}

// onlyIf returns s if a condition holds, and else "".
func onlyIf(condition bool, s string) string {
	if condition {
		return s
	}
	return ""
}

func literals(values []string) string {
	quoted := make([]string, len(values))
	for i, s := range values {
		quoted[i] = "'" + strings.ReplaceAll(s, "'", "''") + "'"
	}
	return strings.Join(quoted, ", ")
}

func (d *describer) routineDefinition(r *catalog.Routine) row.Value {
	if r.Kind == catalog.Aggregate {
		return row.Null
	}
	traits := onlyIf(r.Volatility != "volatile", " "+strings.ToUpper(r.Volatility)) +
		onlyIf(cmp.Or(r.Parallel, "unsafe") != "unsafe", " PARALLEL "+strings.ToUpper(r.Parallel)) +
		onlyIf(r.Strict, " STRICT") +
		onlyIf(r.SecurityDefiner, " SECURITY DEFINER") +
		onlyIf(r.Leakproof, " LEAKPROOF") +
		onlyIf(cmp.Or(r.Cost, 100) != 100, fmt.Sprintf(" COST %g", r.Cost)) +
		onlyIf(cmp.Or(r.Rows, 1000) != 1000, fmt.Sprintf(" ROWS %g", r.Rows))
	s := fmt.Sprintf("CREATE OR REPLACE %s %s(%s)\n", strings.ToUpper(string(r.Kind)), qualifiedRoutine(r), d.params(r, true)) +
		onlyIf(r.Kind == catalog.Function, " RETURNS "+d.routineResult(r)+"\n") + " LANGUAGE " + r.Language + "\n" + onlyIf(traits != "", traits+"\n")
	for _, setting := range spelledSettings(r) {
		name, value, _ := strings.Cut(setting, "=")
		values := []string{value}
		if name == "search_path" {
			values = bind.PathSetting(r)
		}
		s += " SET " + quote(name) + " TO " + cmp.Or(literals(values), "''") + "\n"
	}
	tag := "$" + string(r.Kind)
	for strings.Contains(r.Body, tag) {
		tag += "x"
	}
	return text(s + cmp.Or(d.standardBody(r), "AS "+tag+"$"+r.Body+tag+"$") + "\n")
}

func (d *describer) standardBody(r *catalog.Routine) string {
	return d.snapshot.WithRoutineNames(bind.QualifyBuiltins(bind.PrintedBody(r, d.snapshot), d.snapshot, d.path()), d.routineName)
}
