package bind

import (
	"slices"
	"strings"

	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/views/catalog"
)

// A call means what it would mean in PostgreSQL. The built-in functions that PostgreSQL lacks are considered only when no routine fits, so
// adding one never changes what an application calls. In a stored text, a name without a routine's qualifier is always a built-in function.

// BeforeCatalog reports whether a search path lists pg_catalog after a schema, whose routines then hide PostgreSQL's functions.
func BeforeCatalog(schema string, path []string) bool {
	return slices.Contains(path[:max(slices.Index(path, "pg_catalog"), 0)], schema)
}

// builtinName returns the name of the built-in function that a call may mean, or "" if it names another schema.
func builtinName(fc *pg.FuncCall) string {
	if path := parse.Names(fc.GetFuncname()); len(path) == 1 || len(path) == 2 && path[0] == "pg_catalog" {
		return path[len(path)-1]
	}
	return ""
}

// fitsRoutine reports whether a user's routine takes the arguments of a call whose built-in meaning has a syntax of its own.
func (a *analyzer) fitsRoutine(s *scope, fc *pg.FuncCall, in place) bool {
	list, _ := a.routinesNamed(parse.Names(fc.Funcname))
	if len(list) == 0 {
		return false
	}
	o, _ := (&calling{a: a, s: s, fc: fc, in: in}).choose(list) // the name of a relation is no valid argument
	return o != nil
}

// QualifyBuiltins returns a stored query, expression or standard body with pg_catalog before each call that a routine could take over along a search path.
func QualifyBuiltins(stored string, in *catalog.Snapshot, path []string) string {
	if !in.HasRoutines() {
		return stored
	}
	prefix, suffix := "SELECT (", "\n)"
	if strings.HasPrefix(stored, "RETURN ") || strings.HasPrefix(stored, "BEGIN ATOMIC") {
		prefix, suffix = "CREATE FUNCTION f() ", ""
	}
	t := &textEdits{src: prefix + stored + suffix}
	list, err := parse.Parse(t.src)
	if err != nil {
		return stored
	}
	recognizes := parse.HasRecognize(list[0].Tree)
	parse.Walk(list[0].Tree.ProtoReflect(), func(m protoreflect.Message) {
		fc, ok := m.Interface().(*pg.FuncCall)
		if !ok || len(fc.Funcname) != 1 {
			return
		}
		if recognizes && (isLogicalNavigation(fc) || isPlainCall(fc, "prev", "next", "classifier", "match_number")) {
			return // syntax of MATCH_RECOGNIZE
		}
		name := builtinName(fc)
		for _, schema := range path {
			if len(in.Overloads(schema, name)) > 0 { // also an overload with closer types takes a call
				t.replace(fc.Location, fc.Location, "pg_catalog.")
			}
		}
	})
	return t.text(len(prefix), len(prefix)+len(stored))
}
