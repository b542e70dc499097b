package bind

import (
	"cmp"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/routine"
	"github.com/miracledb/miracledb/views/catalog"
)

// Calls is what the binder notes about the routines of one statement, with its views and policies.
type Calls struct {
	Routines []*catalog.Routine
	// Stable says that a call may read tables, and must see them as the statement does.
	Stable bool
	// Sets has the set-returning functions in FROM, by their calls.
	Sets map[*expr.Routine]*routine.Function
	// ExpandsView says that the plan has the query of a view.
	ExpandsView bool
	// Reads are the relations on which the statement needs a privilege. A superuser needs none.
	Reads []auth.Read

	barriers barriers
	// inlining are the functions whose bodies are being bound, and inlined counts all that were.
	inlining []*catalog.Routine
	inlined  int
}

// maxCalls bounds the calls of one statement. Defaults that call functions with defaults can double them at each level.
const maxCalls = 100_000

// noteCall records a call, and the privileges that it needs.
func (a *analyzer) noteCall(o *overload, loc int32) error {
	if a.called == nil {
		a.called = map[int32]*catalog.Routine{}
	}
	a.called[loc] = o.Routine
	if a.o.Calls.Routines = append(a.o.Calls.Routines, o.Routine); len(a.o.Calls.Routines) > maxCalls {
		return errs.SQL(codes.StatementTooComplex, "the statement has more than %d calls of functions", maxCalls)
	}
	if a.isSessionless() && catalog.IsTemporary(o.ID) {
		return errs.SQL(codes.FeatureNotSupported, "a stored definition cannot call temporary function %s", o.Name)
	}
	reach := a.reach(o.in, o.Routine)
	if !a.seals(reach) {
		reach = nil
	}
	a.needsCall(o.Routine, reach)
	return nil
}

// needsCall notes that the role which runs the statement must be allowed to call a routine, also inside the view of another owner.
// reach is nil for a call that is not sealed.
func (a *analyzer) needsCall(r *catalog.Routine, reach *Reach) {
	if who := cmp.Or(a.o.reader, a.o.As); who != nil && !who.Super {
		a.needsExecute(who, r, reach, map[*catalog.Routine]bool{})
	}
}

// needsCallsIn is needsCall for the routines of a stored expression.
func (a *analyzer) needsCallsIn(stored string) {
	if a.o.As == nil || !a.o.Catalog.HasRoutines() {
		return
	}
	for _, id := range catalog.CalledIn(stored) {
		if r := a.o.Catalog.Routine(id); r != nil {
			a.needsCall(r, a.reach(a.o.Catalog, r))
		}
	}
}

// needsRulesOf is needsCall for the checks and generated columns that a write to a relation computes.
func (a *analyzer) needsRulesOf(r *catalog.Relation) {
	checking := a.checking
	a.checking = true
	for _, check := range r.Checks {
		a.needsCallsIn(check.Expr)
	}
	a.checking = checking
	for i := range r.Columns {
		a.needsCallsIn(r.Columns[i].Generated)
	}
}

// needsExecute notes the privilege to call a routine. The body of a sealed routine, which computes from its arguments alone, is bound
// without a role. So the calls in it, which reach lists, are checked here too.
func (a *analyzer) needsExecute(who *auth.Subject, r *catalog.Routine, reach *Reach, seen map[*catalog.Routine]bool) {
	if who == nil || !who.May(&r.Access, catalog.ClassFunction, catalog.Execute) {
		*a.demands = append(*a.demands, &need{refused: errs.SQL(codes.InsufficientPrivilege, "permission denied for %s %s", r.Kind, r.Name)})
		return
	}
	if seen[r] || reach == nil || !reach.Sealed() {
		return
	}
	seen[r] = true
	if r.SecurityDefiner || r.Kind == catalog.Aggregate {
		who = who.Roles.Subject(r.OwnerID(), a.o.Catalog.OwnDatabase())
	}
	for _, callee := range reach.Callees[r] {
		a.needsExecute(who, callee, reach, seen)
	}
	if who != nil {
		caller := &analyzer{o: Options{As: who, Catalog: a.o.Catalog}, demands: a.demands}
		for _, f := range reach.builtins[r] {
			caller.calls(f)
		}
	}
}

// routineCall checks a call of a name that users have given to routines.
func (a *analyzer) routineCall(s *scope, fc *pg.FuncCall, in place, list []*catalog.Routine) (expr.Expr, error) {
	if fc.AggWithinGroup {
		return a.builtinCall(s, fc, in)
	}
	c := &calling{a: a, s: s, fc: fc, in: in}
	// A routine that yields to a built-in function of its name (precedence.go) is tried last, if no built-in function fits the call.
	first := a.withoutYielding(fc, list)
	o, err := c.choose(first)
	if o == nil && err == nil && len(first) < len(list) && !a.yieldsAlways(fc) {
		if e, err := a.builtinCall(s, fc, in); state(err) != codes.UndefinedFunction {
			return e, err
		}
		o, err = c.choose(list)
	}
	switch {
	case err != nil:
		return nil, err
	case o == nil && parse.Names(fc.Funcname)[0] == list[0].Qualifier():
		return nil, a.at(fc.Location, errs.SQL(codes.UndefinedFunction, "function %s does not exist", strings.TrimPrefix(c.signature(), list[0].Qualifier()+".")))
	case o == nil:
		return a.builtinCall(s, fc, in)
	case o.Kind == catalog.Procedure:
		return nil, a.at(fc.Location, errs.SQL(codes.WrongObjectType, "%s is a procedure", c.signature()).WithHint("To call a procedure, use CALL."))
	}
	fn, args, err := c.complete(o)
	if err != nil {
		return nil, err
	}
	if o.Result == row.Trigger {
		return nil, errs.SQL(codes.FeatureNotSupported, "trigger functions can only be called as triggers")
	}
	reach := a.reach(o.in, o.Routine)
	fn.Seals = a.seals(reach)
	c.f = funcOf(fn)
	c.f.Routine.Reads, c.f.Routine.CallsHash = reach.Reads, reach.CallsHash
	if o.Kind == catalog.Aggregate {
		if err := o.aggregate(c.f, fn, typesOfExprs(c.args)); err != nil {
			return nil, err
		}
	}
	c.name, c.args, c.locs, c.result = c.f.Name, args, slices.Repeat([]int32{fc.Location}, len(args)), fn.Result.Type
	e, err := c.resolved()
	if call, ok := e.(*expr.Call); ok && err == nil && in != inFrom {
		if body := a.inline(call, fn, o.in); body != nil {
			return body, nil
		}
	}
	if o.Set && in == inFrom {
		if a.o.Calls.Sets == nil {
			a.o.Calls.Sets = map[*expr.Routine]*routine.Function{}
		}
		a.o.Calls.Sets[c.f.Routine] = fn
	}
	isStable := c.f.Volat != expr.Volatile && !c.f.Routine.Sealed // It may read tables, whether it is marked STABLE or IMMUTABLE.
	c.f.Routine.CallsVolatile = isStable && callsVolatile(o.in, o.Routine)
	a.o.Calls.Stable = a.o.Calls.Stable || isStable
	return e, err
}

var volatilities = map[string]expr.Volatility{"immutable": expr.Immutable, "stable": expr.Stable, "volatile": expr.Volatile}

// StoredName is the name by which a stored text calls a routine.
func StoredName(r *catalog.Routine) string {
	return `"` + r.Qualifier() + `".` + parse.QuoteName(r.Name)
}

// funcOf makes a routine callable. The name has the schema, so that no planner takes it for a built-in function.
func funcOf(fn *routine.Function) *expr.Func {
	r := fn.Def
	name := parse.QuoteName(cmp.Or(r.FirstSchema, r.Schema)) + "." + r.Name
	f := &expr.Func{OID: row.OID(r.ID), Name: name, Ret: fn.Result.OID, Volat: volatilities[r.Volatility], Strict: r.Strict,
		Routine: &expr.Routine{StoredName: StoredName(r), Sealed: fn.Seals, Collation: fn.Collation}}
	if fn.Collation != "" { // a circuit tells its expressions apart by their text
		f.Name += " COLLATE " + parse.QuoteName(fn.Collation)
	}
	for i, p := range r.Params {
		if p.IsInput() {
			f.Args = append(f.Args, fn.Params[i].OID)
		}
	}
	if outputs := r.Outputs(); len(outputs) == 1 && outputs[0].Name != "" {
		f.SetColumns = []row.Column{{Name: outputs[0].Name, Type: fn.Result.Type}}
	}
	if !r.Set {
		f.Eval = fn.Call
	} else {
		f.Kind, f.Set = expr.SetFunc, fn.CallSet
		if f.SetColumns == nil {
			f.SetColumns = []row.Column{{Name: r.Name, Type: fn.Result.Type}}
		}
	}
	return f
}

// aggregate completes the function of a user's aggregate.
func (o *overload) aggregate(f *expr.Func, fn *routine.Function, args []row.Type) error {
	st, err := o.typeOf(o.Fold.State, args)
	if err != nil {
		return err
	}
	types, stored := []row.Type{st.Type}, Options{Catalog: o.in, Stored: true}
	for _, p := range fn.Params {
		types = append(types, p.Type)
	}
	step, err := SupportCall(o.Fold.Step, types, fn.Collation, stored)
	if err != nil {
		return err
	}
	var initial, final expr.Expr = &expr.Const{Typ: st.Type}, &expr.Column{Typ: st.Type}
	if text := o.Fold.Initial; text != nil {
		v, err := row.Format{Former: true}.ParseText(st.Type, *text)
		if err != nil {
			return err
		}
		initial = &expr.Const{Value: v, Typ: st.Type}
	}
	if o.Fold.Final != "" {
		if final, err = SupportCall(o.Fold.Final, types[:1], fn.Collation, stored); err != nil {
			return err
		}
	}
	parts, err := expr.CompileAll([]expr.Expr{initial, step, final})
	if err != nil {
		return err
	}
	fold := &routine.Fold{Initial: parts[0], Step: parts[1], Final: parts[2], Strict: step.Func.Strict}
	f.Kind, f.Aggregate, f.Eval = expr.AggregateFunc, fold.NewAccumulator, nil
	return nil
}

// SupportCall binds the call of an aggregate's function over a row of some types.
func SupportCall(name string, types []row.Type, collation string, o Options) (*expr.Call, error) {
	over, names := &catalog.Relation{}, make([]string, len(types))
	for i, t := range types {
		names[i] = row.FieldName(i)
		over.Columns = append(over.Columns, catalog.Column{Name: names[i], Type: t})
		if expr.Collatable(t) {
			over.Columns[i].Collation = collation
		}
	}
	e, err := analyzeText(name+"("+strings.Join(names, ", ")+")", o.Catalog.Enums(), relationScope(over, "", nil), func(a *analyzer, s *scope, n *pg.Node) (expr.Expr, error) {
		o.Calls = a.o.Calls
		a.o, a.keepsCalls = o, true
		e, err := a.expression(s, n, inCheck)
		if err != nil {
			return e, err
		}
		return e, a.allowed()
	})
	call, ok := e.(*expr.Call)
	if err == nil && !ok {
		err = errs.SQL(codes.UndefinedFunction, "%s is not a function", name)
	}
	return call, parse.WithoutPosition(err)
}

// procedureCall checks CALL.
func (a *analyzer) procedureCall(fc *pg.FuncCall) (plan.Statement, error) {
	list, err := a.routinesNamed(parse.Names(fc.Funcname))
	if err != nil {
		return nil, err
	}
	c := &calling{a: a, fc: fc, in: inWhere}
	o, err := c.choose(list)
	switch {
	case err != nil:
		return nil, err
	case o == nil && !expr.HasFunction(c.name):
		return nil, c.errorf(codes.UndefinedFunction, "procedure %s does not exist", c.signature())
	case o == nil || o.Kind != catalog.Procedure:
		return nil, a.at(fc.Location, errs.SQL(codes.WrongObjectType, "%s is not a procedure", c.signature()).WithHint("To call a function, use SELECT."))
	case slices.ContainsFunc(c.args, expr.HasSubquery):
		return nil, c.errorf(codes.FeatureNotSupported, "cannot use subquery in CALL argument")
	}
	fn, args, err := c.complete(o)
	if err != nil {
		return nil, err
	}
	st := &plan.Call{Procedure: &expr.Call{Func: funcOf(fn), Args: args, Typ: fn.Result.Type}, Word: "CALL"}
	fields, _ := fn.Result.Fields()
	for i, p := range o.Params {
		if p.IsOutput() {
			st.Columns = append(st.Columns, plan.Column{Name: fields[len(st.Outputs)].Name, Type: fn.Params[i].Type})
			st.Outputs = append(st.Outputs, c.args[slices.Index(o.places, i)])
		}
	}
	return st, c.onlyPlain()
}

// PLpgSQL is the OID of the language plpgsql.
const PLpgSQL = 13560

// CheckLanguage fails unless the role may write routines in a language.
func CheckLanguage(name string, o Options) error {
	oid := map[string]uint32{"sql": 14, "plpgsql": PLpgSQL}[name]
	switch of, _ := o.Catalog.Builtin(catalog.ClassLanguage, oid); {
	case name == "c", name == "internal":
		return errs.SQL(codes.FeatureNotSupported, "functions in language %s are not supported", name).WithHint("Use sql or plpgsql.")
	case oid == 0:
		return errs.SQL(codes.UndefinedObject, "language %q does not exist", name).WithHint("Use sql or plpgsql.")
	case !o.As.May(&of, catalog.ClassLanguage, catalog.Usage):
		return errs.SQL(codes.InsufficientPrivilege, "permission denied for language %s", name)
	}
	return nil
}

// do checks DO, which calls a procedure that is not stored.
func (a *analyzer) do(n *pg.DoStmt) (plan.Statement, error) {
	language, body := "plpgsql", ""
	for _, option := range n.Args {
		if text, _ := parse.DefText(option.GetDefElem()); option.GetDefElem().Defname == "as" {
			body = text
		} else {
			language = text
		}
	}
	return a.inlineBlock(language, body, "DO")
}

// inlineBlock returns the call of a procedure without a name. word is the statement's command tag.
func (a *analyzer) inlineBlock(language, body, word string) (plan.Statement, error) {
	r := &catalog.Routine{Name: "inline_code_block", Kind: catalog.Procedure, Language: language, Body: body, Result: row.Void, Volatility: "volatile"}
	r.RefusesGoSyntax = true
	if r.Language == "sql" {
		return nil, errs.SQL(codes.FeatureNotSupported, "language \"sql\" does not support inline code execution")
	}
	fn, err := (&overload{Routine: r, in: a.o.Catalog}).function(nil)
	if err != nil {
		return nil, err
	}
	return &plan.Call{Procedure: &expr.Call{Func: funcOf(fn), Typ: fn.Result.Type}, Word: word}, CheckLanguage(r.Language, a.o)
}

// CheckBody finds the errors of a routine's body that show before it runs: those of syntax and of the types of variables, and in a
// function in SQL those of its queries.
func CheckBody(r *catalog.Routine, o Options) error {
	p, err := routine.Program(r)
	if err != nil {
		return err
	}
	if path := PathSetting(r); path != nil {
		o.SearchPath = path
	}
	for slot, v := range p.Vars {
		t := routine.Type{Type: row.T(v.Builtin)}
		if slot < len(r.Params) {
			t.Type = o.Catalog.ResolveType(r.Params[slot].Type)
		} else if v.Type != nil {
			if t, _, err = DeclaredType(v.Type, o); err != nil {
				return err
			}
		}
		if v.Collation != nil && v.Type != nil {
			if _, err := newAnalyzer(nil, o).collation(v.Collation, -1, t.Type); err != nil {
				return err
			}
		}
		if t.OID == row.Record && slices.Contains(p.Scalars, slot) {
			return errs.SQL(codes.Syntax, "%q is not a scalar variable", v.Name)
		}
	}
	if r.Language != "sql" || slices.ContainsFunc(r.Types(), expr.Polymorphic) {
		return nil
	}
	fn, err := (&overload{Routine: r, in: o.Catalog}).function(nil)
	if err != nil {
		return err
	}
	var columns []plan.Column
	for _, q := range p.SQL {
		if !takesVariables(q.Statement.Tree) || q.Statement.Tree.GetCreateTableAsStmt() != nil {
			return nil // Later statements may use what this one defines, so they cannot be checked yet.
		}
		o.Variables, o.newBody = fn.Variables(p, q), true
		st, _, err := Analyze(q.Statement, o)
		// A missing privilege is no error here, because the routine's caller needs it, and not its author.
		if err != nil && (st == nil || state(err) != codes.InsufficientPrivilege) {
			return parse.WithoutPosition(err)
		}
		columns = st.ResultColumns()
	}
	if r.Result != row.Void {
		_, err = fn.CheckResult(columns)
	}
	return err
}
