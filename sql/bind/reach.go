package bind

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/routine"
	"github.com/miracledb/miracledb/views/catalog"
)

// Reach is what a routine may use, itself or through other routines, as the text of their bodies shows.
//
// A routine is sealed if all of that is immutable and needs no session. It can then run on the sealed host, which finds names along a
// search path of its own. Only a sealed routine may compute something that is stored, and what it reaches cannot change while it does.
type Reach struct {
	// Obstacle says why the routine is not sealed, or is "". The other fields are incomplete then.
	Obstacle string
	// Callees has all routines that are reached, and what each may call.
	Callees map[*catalog.Routine][]*catalog.Routine
	// Functions and Types have the schemas and names that are looked up, whether or not anything has that name.
	Functions, Types map[[2]string]bool
	// Catches says that a body has an exception handler, and so can tell which labels an enum lacks.
	Catches bool
	// Reads has the settings of every type that a body names, or that a function which it calls brings in.
	Reads expr.SettingSet
	// CallsHash says that a body may call hashtext or one of its relatives.
	CallsHash bool
	// Need is the cluster level at which every member can run these routines.
	Need Need

	// ignoresMarks accepts routines that are not marked IMMUTABLE.
	ignoresMarks bool
	// builtins are the built-in functions that each routine may call.
	builtins map[*catalog.Routine][]*expr.Func
	// searches are the unqualified names in the bodies that have no SET search_path.
	searches []search
	// relation is one whose row type, or the type of whose column, is used; nil: none.
	relation *catalog.Relation
	in       *catalog.Snapshot
}

// Sealed reports whether the routine computes from its arguments alone.
func (x *Reach) Sealed() bool { return x.Obstacle == "" }

// ReachOf returns the reach of a routine.
func ReachOf(in *catalog.Snapshot, r *catalog.Routine) *Reach {
	return reachOf(in, reachKey{routine: r})
}

// PureReachOf is ReachOf, but does not require that the routines are marked IMMUTABLE. It is for CHECK constraints, whose functions need no
// such mark in PostgreSQL.
func PureReachOf(in *catalog.Snapshot, r *catalog.Routine) *Reach {
	if x := ReachOf(in, r); x.Sealed() {
		return x
	}
	return reachOf(in, reachKey{routine: r, ignoresMarks: true})
}

type reachKey struct {
	routine      *catalog.Routine
	ignoresMarks bool
}

// reach returns the reach that decides about a call in what is being bound.
func (a *analyzer) reach(in *catalog.Snapshot, r *catalog.Routine) *Reach {
	if a.checking || a.o.sealed {
		return PureReachOf(in, r)
	}
	return ReachOf(in, r)
}

func reachOf(in *catalog.Snapshot, key reachKey) *Reach {
	r := key.routine
	return catalog.Derived(in, key, func() *Reach {
		x := &Reach{
			ignoresMarks: key.ignoresMarks,
			Callees:      map[*catalog.Routine][]*catalog.Routine{},
			Functions:    map[[2]string]bool{},
			Types:        map[[2]string]bool{},
			builtins:     map[*catalog.Routine][]*expr.Func{},
			in:           in.In(max(r.Database, catalog.DatabaseID)), // The default database is recorded as 0.
		}
		x.add(nil, r)
		return x
	})
}

// search is the lookup of a function's or type's name along a path.
type search struct {
	name   string
	isType bool
	path   []string
}

// found returns the schemas of a path that have the name.
func (s search) found(in *catalog.Snapshot, path []string) []string {
	return slices.DeleteFunc(slices.Clone(path), func(schema string) bool {
		if !s.isType {
			return len(in.Overloads(schema, s.name)) == 0
		}
		_, isType := in.Type(schema, s.name)
		_, isRelation := in.Lookup(schema, s.name)
		return !isType && !isRelation
	})
}

func (x *Reach) noteSearch(r *catalog.Routine, s search) {
	if PathSetting(r) == nil {
		x.searches = append(x.searches, s)
	}
}

// agreesWith reports whether a search path finds nothing but what the sealed host finds.
func (x *Reach) agreesWith(path []string) bool {
	return !slices.ContainsFunc(x.searches, func(s search) bool {
		found := s.found(x.in, path)
		return len(found) > 0 && !slices.Equal(found, s.found(x.in, s.path))
	})
}

// seals reports whether a call runs on the sealed host. A call in a stored definition does whenever it can, so that it has one meaning on
// every node. Any other call follows the search path in effect, and is sealed only if that makes no difference.
func (a *analyzer) seals(x *Reach) bool {
	if !x.Sealed() || a.o.sealed || a.o.Stored || a.isSessionless() {
		return x.Sealed()
	}
	for r := range x.Callees {
		if path := PathSetting(r); path != nil && !x.agreesWith(path) {
			return false
		}
	}
	return x.agreesWith(a.usable(a.o.SearchPath))
}

// requireSealed fails unless routines may compute a materialized view, or else an index, a check or a generated column.
func (a *analyzer) requireSealed(list []*catalog.Routine, forView bool) error {
	state, what := codes.InvalidObjectDefinition, "an index, a check or a generated column"
	if forView {
		state, what = codes.FeatureNotSupported, "a materialized view"
	}
	for _, r := range list {
		switch x := a.reach(a.catalogWith(r.ID), r); {
		case !x.Sealed():
			return errs.SQL(state, "%s %s cannot be used in %s: %s", r.Kind, r.Name, what, x.Obstacle).
				WithHint("Such a function must compute from its arguments alone, because every replica and every replay calls it again. Except in a check, it must also be IMMUTABLE.")
		case x.relation != nil && !forView: // the cleaner of a topic checks its records without the other relations
			return errs.SQL(codes.FeatureNotSupported, "%s %s cannot be used in %s: it takes a type from relation %s", r.Kind, r.Name, what, x.relation.Name)
		}
	}
	return nil
}

func (x *Reach) refuse(r *catalog.Routine, format string, args ...any) {
	x.Obstacle = cmp.Or(x.Obstacle, r.Name+" "+fmt.Sprintf(format, args...))
}

// add visits a routine that caller, which may be nil, may call.
func (x *Reach) add(caller, r *catalog.Routine) {
	if r == nil { // only a temporary routine can outlive one that it needs
		x.refuse(caller, "calls a function that was dropped")
		return
	}
	if caller != nil {
		x.Callees[caller] = append(x.Callees[caller], r)
	}
	if _, seen := x.Callees[r]; seen || !x.Sealed() {
		return
	}
	x.Callees[r] = nil
	switch {
	case r.Volatility != "immutable" && !x.ignoresMarks:
		x.refuse(r, "is not marked IMMUTABLE")
	case r.Result == row.Trigger, catalog.IsTemporary(r.ID):
		x.refuse(r, "needs a session")
	case len(r.Settings) > 1 || len(r.Settings) == 1 && PathSetting(r) == nil:
		x.refuse(r, "changes a setting")
	}
	for _, ref := range r.Types() {
		x.addType(r, ref)
	}
	for _, p := range r.Params {
		if p.Default != "" {
			x.addStored(r, p.Default)
		}
	}
	if r.Kind != catalog.Aggregate {
		x.addBody(r)
		return
	}
	// An aggregate reaches its transition and final functions. They are visited as calls with the right number of dummy arguments.
	x.addStored(r, r.Fold.Step+"(0"+strings.Repeat(", 0", len(r.Params))+")")
	x.addStored(r, r.Fold.Final+"(0)")
}

func (x *Reach) addStored(r *catalog.Routine, text string) {
	if list, err := parse.Parse(storedPrefix + text); err == nil {
		x.addTree(r, list[0].Tree, nil)
	}
}

func (x *Reach) addBody(r *catalog.Routine) {
	if !x.Sealed() {
		return
	}
	p, err := routine.Program(r)
	if err != nil {
		x.refuse(r, "is invalid: %v", err)
		return
	}
	if p.SessionOnly != "" {
		x.refuse(r, "uses %s", p.SessionOnly)
	}
	for _, v := range p.Vars {
		if v.Type != nil {
			x.addTypeName(r, v.Type)
		}
	}
	path := sealedPath(r)
	if r.StandardBody != "" { // it calls routines by their ids
		path = nil
	}
	x.Catches = x.Catches || p.Catches
	for _, q := range p.SQL {
		if !q.Statement.OnlyReads(nil) || q.Statement.Tree.GetSelectStmt() == nil {
			x.refuse(r, "runs %s", q.Statement.FirstWords())
		}
		x.addTree(r, q.Statement.Tree, path)
	}
}

// addTree visits a statement whose functions are looked up along a path.
func (x *Reach) addTree(r *catalog.Routine, tree *pg.Node, path []string) {
	var relations []string
	with, ignored := map[string]bool{}, map[*pg.TypeName]bool{}
	parse.Walk(tree.ProtoReflect(), func(m protoreflect.Message) {
		switch n := m.Interface().(type) {
		case *pg.CommonTableExpr:
			with[n.Ctename] = true
		case *pg.RangeVar:
			relations = append(relations, strings.TrimPrefix(n.Schemaname+"."+n.Relname, "."))
		case *pg.SQLValueFunction:
			x.refuse(r, "reads %s", strings.TrimPrefix(n.Op.String(), "SVFOP_"))
		case *pg.TypeCast:
			text := strings.ToLower(n.Arg.GetAConst().GetSval().GetSval())
			if slices.Contains([]string{"now", "today", "tomorrow", "yesterday"}, text) && parse.LastName(n.TypeName.Names) != "text" {
				x.refuse(r, "reads the clock")
			}
		case *pg.TypeName:
			if !ignored[n] {
				x.addTypeName(r, n)
			}
		case *pg.FuncCall:
			ignored[dictionaryCast(n).GetTypeName()] = true
			x.addCall(r, n, path)
		}
	})
	for _, name := range relations {
		if !with[name] {
			x.refuse(r, "reads relation %s", name)
		}
	}
}

// addCall visits every function that a call may mean, whatever the types of its arguments are.
func (x *Reach) addCall(r *catalog.Routine, fc *pg.FuncCall, path []string) {
	names, name := parse.Names(fc.Funcname), parse.LastName(fc.Funcname)
	if id, ok := catalog.QualifiedRoutine(names[0]); ok {
		x.add(r, x.in.Routine(id))
		return
	}
	castTo, found := BuiltinType(names)
	x.Reads |= expr.SettingsOfType(castTo)
	mayBeBuiltin := len(names) == 1 || names[0] == "pg_catalog"
	if !mayBeBuiltin && expr.InExtension(name) { // An extension's function is found in any schema that has no routine of its name.
		mayBeBuiltin = len(x.in.Overloads(names[0], name)) == 0
	}
	if mayBeBuiltin {
		x.Need.Raise(needOfCall(fc))
		fromJSON, _ := expr.RecordFromJSON(name, nil)
		found = found || expr.HasFunction(name) || fromJSON != nil
		for _, f := range expr.Overloads(name) {
			takesArguments := len(f.Args) == len(fc.Args) || f.Variadic != 0
			if !takesArguments || len(names) == 1 && x.isHidden(f, path) {
				continue
			}
			x.builtins[r] = append(x.builtins[r], f)
			x.Reads |= f.IntroducedSettings()
			x.CallsHash = x.CallsHash || f.IsHash()
			if !f.Repeatable() {
				x.refuse(r, "calls %s()", name)
			}
		}
	}
	if len(names) > 1 {
		path = names[:1]
	} else if path != nil {
		x.noteSearch(r, search{name: name, path: path})
	}
	for _, schema := range path {
		x.Functions[[2]string{schema, name}] = true
		for _, callee := range x.in.Overloads(schema, name) {
			found = true
			x.add(r, callee)
		}
	}
	if !found {
		x.refuse(r, "calls %s(), which is not in its search path", name)
	}
}

// isHidden reports whether a routine along a path takes every call that would fit a built-in function.
func (x *Reach) isHidden(f *expr.Func, path []string) bool {
	sameType := func(p catalog.Param, t row.OID) bool { return p.Type == t && p.Mode != catalog.Variadic }
	hides := func(r *catalog.Routine) bool {
		if r.Kind == catalog.Procedure || f.Variadic != 0 {
			return false
		}
		comesFirst := !f.InPostgres() || BeforeCatalog(r.Schema, path)
		return comesFirst && slices.EqualFunc(r.Inputs(), f.Args, sameType)
	}
	return slices.ContainsFunc(path, func(schema string) bool { return slices.ContainsFunc(x.in.Overloads(schema, f.Name), hides) })
}

func (x *Reach) addTypeName(r *catalog.Routine, n *pg.TypeName) {
	o, names := sealedOptions(x.in, r), parse.Names(n.Names)
	_, ref, err := DeclaredType(n, o)
	if err != nil {
		x.refuse(r, "is invalid: %v", err)
		return
	}
	x.addType(r, ref)
	if n.PctType {
		names = names[:len(names)-1]
	}
	if _, builtin := BuiltinType(names); builtin && !n.PctType {
		return
	}
	if len(names) > 1 {
		o.SearchPath = names[:1]
	} else if r.StandardBody == "" {
		x.noteSearch(r, search{name: names[0], isType: true, path: o.SearchPath})
	}
	for _, schema := range o.SearchPath {
		x.Types[[2]string{schema, names[len(names)-1]}] = true
		if rel, ok := x.in.Lookup(schema, names[len(names)-1]); ok {
			x.relation = rel
		}
	}
}

func (x *Reach) addType(r *catalog.Routine, ref catalog.TypeRef) {
	t := x.in.ResolveType(ref)
	x.Reads |= expr.SettingsOfType(t.OID)
	if named(t.OID) || named(row.ElementOf(t.OID)) {
		x.refuse(r, "uses type %s, which reads the catalog", t)
	}
	if rel := x.in.RelationOfType(ref); rel != nil {
		x.relation, x.Types[[2]string{rel.Schema, rel.Name}] = rel, true
	} else if u := x.in.UserTypeOf(ref); u != nil {
		x.Types[[2]string{u.Schema, u.Name}] = true
		if u.Domain != nil {
			x.addType(r, t.CatalogOID())
		}
	}
	fields, _ := t.Fields()
	for _, f := range fields {
		x.addType(r, f.Type.CatalogOID())
	}
}

// PathSetting returns the schemas of a routine's SET search_path, or nil if it has none.
func PathSetting(r *catalog.Routine) (path []string) {
	for _, setting := range r.Settings {
		if value, ok := strings.CutPrefix(setting, "search_path="); ok {
			path = []string{}
			for schema := range strings.SplitSeq(value, ",") {
				names, _ := expr.SplitName(schema)
				path = append(path, names...)
			}
		}
	}
	return path
}

// sealedPath is the search path of a sealed routine, whoever calls it.
func sealedPath(r *catalog.Routine) []string {
	if path := PathSetting(r); path != nil {
		return slices.DeleteFunc(path, func(schema string) bool { return schema == catalog.TemporarySchema })
	}
	return slices.Compact([]string{r.Schema, "public"})
}

// MayUseTables reports whether a routine may read or change anything beyond its variables. Reading the clock does not count.
func MayUseTables(in *catalog.Snapshot, r *catalog.Routine) (uses bool) {
	p, err := routine.Program(r)
	if err != nil || p.SessionOnly != "" {
		return true
	}
	routines := in.Routines()
	for _, q := range p.SQL {
		uses = uses || q.Statement.Tree.GetSelectStmt() == nil
		parse.Walk(q.Statement.Tree.ProtoReflect(), func(m protoreflect.Message) {
			switch n := m.Interface().(type) {
			case *pg.RangeVar:
				uses = true
			case *pg.FuncCall:
				uses = uses || callMayUseTables(parse.LastName(n.Funcname), routines)
			}
		})
	}
	return uses
}

// callMayUseTables is MayUseTables for a call of a name. Any routine of that name counts, whatever its schema and its body.
func callMayUseTables(name string, routines []*catalog.Routine) bool {
	if !expr.HasFunction(name) || slices.ContainsFunc(routines, func(r *catalog.Routine) bool { return r.Name == name }) {
		return true
	}
	if name == "now" || name == "clock_timestamp" {
		return false
	}
	return slices.ContainsFunc(expr.Overloads(name), func(f *expr.Func) bool { return !f.Repeatable() })
}

// callsVolatile reports whether the body of a routine names a volatile routine of any schema, itself or through other routines.
func callsVolatile(in *catalog.Snapshot, r *catalog.Routine) bool {
	type key struct{ routine *catalog.Routine }
	return catalog.Derived(in, key{r}, func() bool {
		reached := []*catalog.Routine{r}
		for i := 0; i < len(reached); i++ {
			for _, callee := range namedIn(in, reached[i]) {
				if callee.Volatility == "volatile" {
					return true
				}
				if !slices.Contains(reached, callee) {
					reached = append(reached, callee)
				}
			}
		}
		return false
	})
}

// namedIn returns the routines that have the name of a call in a body.
func namedIn(in *catalog.Snapshot, r *catalog.Routine) (named []*catalog.Routine) {
	p, err := routine.Program(r)
	if err != nil {
		return nil
	}
	schemas := in.Namespaces()
	for _, q := range p.SQL {
		parse.Walk(q.Statement.Tree.ProtoReflect(), func(m protoreflect.Message) {
			if call, ok := m.Interface().(*pg.FuncCall); ok {
				for _, schema := range schemas {
					named = append(named, in.Overloads(schema.Name, parse.LastName(call.Funcname))...)
				}
			}
		})
	}
	return named
}
