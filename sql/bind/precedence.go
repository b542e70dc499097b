package bind

import (
	"slices"
	"strings"

	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/bind/textedit"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// A call means what it would mean in PostgreSQL. The built-in functions that PostgreSQL lacks are considered only when no routine fits, so
// adding one never changes what an application calls. In a stored text, a name without a routine's qualifier is always a built-in function.
//
// A routine runs with the privileges of its caller, however, so a role could gain privileges by defining a routine with the name of a
// built-in function that an administrator calls. Such a routine yields: the built-in function takes the call. It does not yield if its
// owner has the caller's privileges already.

// retryRejected is the one built-in procedure.
const retryRejected = "retry_rejected"

// Yields reports whether a routine gives way to the built-in function of its name, in each unqualified call by caller that fits the
// built-in function.
func Yields(r *catalog.Routine, caller *auth.Subject, in *catalog.Snapshot) bool {
	if !isAdministrative(r.Name) && !(isAdministrator(caller) && isOurs(r.Name)) {
		return false
	}
	return !ownerCanActAs(r, caller.Role.OID, caller.Roles, in)
}

func isAdministrator(who *auth.Subject) bool { return who.BecomesSuperuser() || who.Role.CreateRole }

// yieldsAlways reports whether a routine yields even if the call does not fit the built-in function. A mistake in an administrator's
// arguments, or a call of changes outside FROM, must give an error and not run the code of another role.
func (a *analyzer) yieldsAlways(fc *pg.FuncCall) bool {
	if a.o.As == nil || !isAdministrator(a.o.As) {
		return false
	}
	name := builtinName(fc)
	return isAdministrative(name) || name == plan.ChangesFunc.Name && mayNameRelation(fc)
}

func ownerCanActAs(r *catalog.Routine, role uint32, roles *auth.Roles, in *catalog.Snapshot) bool {
	owner := roles.Subject(r.OwnerID(), in.OwnDatabase())
	return owner != nil && (owner.BecomesSuperuser() || owner.Member(role))
}

// isAdministrative reports whether a built-in function of a name inspects or manages the server.
func isAdministrative(name string) bool {
	return name == retryRejected || slices.ContainsFunc(expr.Overloads(name), func(f *expr.Func) bool {
		return strings.HasPrefix(name, "pg_") || f.NeedsSession() && !f.InPostgres()
	})
}

// isOurs reports whether a name is that of a built-in function, and of none in PostgreSQL.
func isOurs(name string) bool {
	if name == plan.ChangesFunc.Name || isWindowName(name) {
		return true
	}
	return expr.HasFunction(name) && !slices.ContainsFunc(expr.Overloads(name), (*expr.Func).InPostgres)
}

// withoutYielding returns the routines that a call may mean even if it fits a built-in function.
func (a *analyzer) withoutYielding(fc *pg.FuncCall, list []*catalog.Routine) []*catalog.Routine {
	if len(fc.Funcname) > 1 || a.o.As == nil || a.o.sealed { // a sealed routine has no privileges, and one meaning for all callers
		return list
	}
	return slices.DeleteFunc(slices.Clone(list), func(r *catalog.Routine) bool {
		if !Yields(r, a.o.As, a.o.Catalog) {
			return false
		}
		// The owner of a running routine has the caller's privileges already, so its body keeps its meaning.
		return a.o.Variables == nil || !ownerCanActAs(r, a.o.Variables.Owner, a.o.As.Roles, a.o.Catalog)
	})
}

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
	if len(list) > 0 && (mayNameRelation(fc) || a.yieldsAlways(fc)) {
		list = a.withoutYielding(fc, list)
	}
	if len(list) == 0 {
		return false
	}
	o, _ := (&calling{a: a, s: s, fc: fc, in: in}).choose(list) // An error means no fit: a relation's name does not bind as an argument.
	return o != nil
}

// mayNameRelation reports whether a call passes a relation as the built-in function of its name expects it.
func mayNameRelation(fc *pg.FuncCall) bool {
	for i, n := range fc.Args {
		named := n.GetNamedArgExpr()
		switch {
		case named != nil:
			if named.Name == changesArguments[plan.ChangesRelation] {
				return true
			}
		case i > 0:
		case isWindowName(builtinName(fc)):
			return n.GetColumnRef() != nil
		default:
			return n.GetAConst().GetSval() != nil
		}
	}
	return false
}

// InCatalog returns statements that the server or its commands have written, with pg_catalog before each unqualified function and before
// each unqualified relation of a query. Nothing that a user defines can then take their place, whatever the search path is. The path still
// applies to values, such as a regclass. Built-in types need no schema, because they always come first.
func InCatalog(statements string) string {
	list, err := parse.Parse(statements)
	if err != nil {
		return statements // running them reports the error
	}
	t := &textedit.Editor{Source: statements}
	for _, st := range list {
		var relations []*pg.RangeVar
		with := map[string]bool{}
		parse.Walk(st.Tree.ProtoReflect(), func(m protoreflect.Message) {
			switch n := m.Interface().(type) {
			case *pg.FuncCall:
				if len(n.Funcname) == 1 {
					t.Replace(n.Location, n.Location, "pg_catalog.")
				}
			case *pg.CommonTableExpr:
				with[n.Ctename] = true
			case *pg.RangeVar:
				relations = append(relations, n)
			}
		})
		for _, rv := range relations {
			if rv.Schemaname == "" && !with[rv.Relname] && st.Tree.GetSelectStmt() != nil {
				t.Replace(rv.Location, rv.Location, "pg_catalog.")
			}
		}
	}
	return t.Apply(0, len(statements))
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
	t := &textedit.Editor{Source: prefix + stored + suffix}
	list, err := parse.Parse(t.Source)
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
				t.Replace(fc.Location, fc.Location, "pg_catalog.")
			}
		}
	})
	return t.Apply(len(prefix), len(prefix)+len(stored))
}
