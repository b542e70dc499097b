package ddl

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// maxParameters is PostgreSQL's FUNC_MAX_ARGS.
const maxParameters = 100

func invalidRoutine(format string, args ...any) *errs.Error {
	return errs.SQL(codes.InvalidFunctionDefinition, format, args...)
}

// typeRef resolves a type in the declaration of a routine.
func (a *checker) typeRef(n *pg.TypeName) (catalog.TypeRef, error) {
	if oid, _ := bind.BuiltinType(parse.Names(n.Names)); (expr.Polymorphic(oid) || oid == row.Trigger) && len(n.ArrayBounds) == 0 {
		return oid, nil
	}
	_, ref, err := bind.DeclaredType(&pg.TypeName{Names: n.Names, PctType: n.PctType, Typmods: n.Typmods, ArrayBounds: n.ArrayBounds}, a.o)
	if err != nil {
		return ref, err
	}
	return ref, a.mayUseType(n)
}

var paramModes = map[pg.FunctionParameterMode]catalog.ParamMode{pg.FunctionParameterMode_FUNC_PARAM_OUT: catalog.Out,
	pg.FunctionParameterMode_FUNC_PARAM_INOUT: catalog.InOut, pg.FunctionParameterMode_FUNC_PARAM_VARIADIC: catalog.Variadic,
	pg.FunctionParameterMode_FUNC_PARAM_TABLE: catalog.TableColumn}

// newRoutine checks the name and the parameters of a routine.
func (a *checker) newRoutine(kind catalog.RoutineKind, name, params []*pg.Node) (r *catalog.Routine, err error) {
	r = &catalog.Routine{Database: a.o.Catalog.Within(), Name: parse.LastName(name), Kind: kind, Volatility: "volatile"}
	r.RefusesGoSyntax = true
	r.Schema, err = a.creation(parse.RangeVar(parse.Names(name)))
	for i := 0; i < len(params) && err == nil; i++ {
		err = a.addParam(r, params[i].GetFunctionParameter())
	}
	return r, err
}

func (a *checker) addParam(r *catalog.Routine, n *pg.FunctionParameter) (err error) {
	p := catalog.Param{Name: n.Name, Mode: cmp.Or(paramModes[n.Mode], catalog.In)}
	switch p.Type, err = a.typeRef(n.ArgType); {
	case err != nil:
		return err
	case p.IsInput() && len(r.Inputs()) == maxParameters || len(r.Params) == maxFields:
		return errs.SQL(codes.TooManyArguments, "functions cannot have more than %d arguments", maxParameters)
	case n.ArgType.Setof:
		return invalidRoutine("functions cannot accept set arguments")
	case p.Type == row.Trigger, p.Type == row.Void, p.Type == row.Unknown:
		return invalidRoutine("functions cannot have arguments of type %s", row.T(p.Type))
	case p.Mode == catalog.Variadic && !a.isArrayType(p.Type):
		return invalidRoutine("VARIADIC parameter must be an array")
	case n.Defexpr != nil && !p.IsInput():
		return invalidRoutine("only input parameters can have default values")
	}
	for _, before := range r.Params {
		sameDirection := p.IsInput() && before.IsInput() || p.IsOutput() && before.IsOutput()
		switch passed := p.IsInput() || r.Kind == catalog.Procedure; {
		case p.Name != "" && before.Name == p.Name && sameDirection:
			return invalidRoutine("parameter name %q used more than once", p.Name)
		case passed && before.Mode == catalog.Variadic:
			return invalidRoutine("VARIADIC parameter must be the last input parameter")
		case passed && before.Default != "" && n.Defexpr == nil:
			return invalidRoutine("input parameters after one with a default value must also have defaults")
		}
	}
	if n.Defexpr != nil {
		p.Default, err = a.paramDefault(p, n.Defexpr)
	}
	r.Params = append(r.Params, p)
	return err
}

// isArrayType reports whether a parameter's type is an array, which may be polymorphic.
func (a *checker) isArrayType(t row.OID) bool {
	return row.IsArray(a.o.Catalog.ResolveType(t).OID) || t == row.AnyArray || t == expr.AnyCompatibleArray
}

func (a *checker) paramDefault(p catalog.Param, n *pg.Node) (string, error) {
	e, err := a.Expression(n, nil, bind.DefaultExpr)
	if err == nil && !expr.Polymorphic(p.Type) {
		_, err = a.Assign(e, &catalog.Column{Name: p.Name, Type: a.o.Catalog.ResolveType(p.Type)}, parse.Location(n))
	}
	if err != nil {
		return "", err
	}
	return a.storedText(n)
}

func (a *checker) createRoutine(n *pg.CreateFunctionStmt) (plan.Statement, error) {
	kind := catalog.Function
	if n.IsProcedure {
		kind = catalog.Procedure
	}
	r, err := a.newRoutine(kind, n.Funcname, n.Parameters)
	if err == nil {
		err = a.routineResult(r, n.ReturnType)
		if err == nil {
			err = a.routineOptions(r, n.Options)
		}
	}
	hasText := slices.ContainsFunc(n.Options, func(o *pg.Node) bool { return o.GetDefElem().Defname == "as" })
	switch {
	case err != nil:
	case hasText == (n.SqlBody != nil):
		err = invalidRoutine("a %s needs exactly one body", kind)
	case n.SqlBody != nil:
		err = a.standardBody(r, n.SqlBody)
	case r.Language == "":
		err = invalidRoutine("no language specified")
	}
	if err == nil {
		err = bind.CheckLanguage(r.Language, a.o)
	}
	if err != nil {
		return nil, err
	}
	for _, p := range r.Outputs() {
		if r.Language == "sql" || p.Name == "" || p.IsInput() {
			continue
		}
		// In PL/pgSQL each parameter is a variable, so an output cannot have the name of an input.
		if slices.ContainsFunc(r.Inputs(), func(in catalog.Param) bool { return in.Name == p.Name }) {
			return nil, invalidRoutine("parameter name %q used more than once", p.Name)
		}
	}
	if r.Result == row.Trigger && (r.Language == "sql" || len(r.Params) > 0 || r.Set) {
		return nil, invalidRoutine("a trigger function must be written in PL/pgSQL, and have no parameters")
	}
	return a.defineRoutine(r, n.Replace)
}

func (a *checker) routineResult(r *catalog.Routine, declared *pg.TypeName) (err error) {
	outputs := r.Outputs()
	switch {
	case len(outputs) == 1 && r.Kind == catalog.Function:
		r.Result = outputs[0].Type
	case len(outputs) > 0:
		r.Result = row.Record
	case r.Kind == catalog.Procedure:
		r.Result = row.Void
	case declared == nil:
		return invalidRoutine("function result type must be specified")
	}
	if implied := r.Result; declared != nil {
		r.Set = declared.Setof
		if r.Result, err = a.typeRef(declared); err == nil && implied != 0 && implied != r.Result {
			return invalidRoutine("function result type must be %s because of OUT parameters", a.o.Catalog.ResolveType(implied))
		}
	}
	return err
}

// routineOptions applies the options of CREATE FUNCTION or ALTER FUNCTION.
func (a *checker) routineOptions(r *catalog.Routine, options []*pg.Node) (err error) {
	if r.Kind == catalog.Aggregate {
		return wrongRoutine(r, pg.ObjectType_OBJECT_FUNCTION)
	}
	seen := map[string]bool{}
	for i := 0; i < len(options) && err == nil; i++ {
		d := options[i].GetDefElem()
		if seen[d.Defname] && d.Defname != "set" {
			return errs.SQL(codes.Syntax, "conflicting or redundant options").At(a.pos(d.Location))
		}
		seen[d.Defname] = true
		if r.Kind == catalog.Procedure && !slices.Contains([]string{"as", "language", "security", "set"}, d.Defname) {
			return invalidRoutine("invalid attribute in procedure definition").At(a.pos(d.Location))
		}
		switch text, _ := parse.DefText(d); d.Defname {
		case "as":
			r.Body = text
		case "language":
			r.Language = text
		case "volatility":
			r.Volatility = text
		case "strict":
			r.Strict = text == "true"
		case "security":
			r.SecurityDefiner = text == "true"
		case "parallel":
			err = setParallel(r, text)
		case "cost":
			r.Cost, err = positiveNumber("COST", text)
		case "rows":
			r.Rows, err = positiveNumber("ROWS", text)
			if !r.Set {
				err = errs.SQL(codes.InvalidParameterValue, "ROWS is not applicable when function does not return a set")
			}
		case "leakproof":
			if r.Leakproof = text == "true"; r.Leakproof && !a.o.As.Super {
				err = errs.SQL(codes.InsufficientPrivilege, "only superuser can define a leakproof function")
			}
		case "set":
			err = a.routineSetting(r, d.Arg.GetVariableSetStmt())
		default:
			err = errs.SQL(codes.FeatureNotSupported, "the option %s of a function is not supported", strings.ToUpper(d.Defname))
		}
	}
	return err
}

func setParallel(r *catalog.Routine, text string) error {
	r.Parallel = text
	if text != "safe" && text != "restricted" && text != "unsafe" {
		return errs.SQL(codes.Syntax, "parameter \"parallel\" must be SAFE, RESTRICTED, or UNSAFE")
	}
	return nil
}

func positiveNumber(option, text string) (float64, error) {
	n, err := strconv.ParseFloat(text, 32)
	if err != nil || n <= 0 {
		return 0, errs.SQL(codes.InvalidParameterValue, "%s must be positive", option)
	}
	return n, nil
}

func (a *checker) routineSetting(r *catalog.Routine, n *pg.VariableSetStmt) error {
	set := &plan.Set{Name: n.Name}
	if l := a.o.Literals; n.Kind == pg.VariableSetKind_VAR_SET_CURRENT && l != nil {
		set.Value, _ = l.Session.Env.Setting(n.Name)
		l.Timed = true // so that the plan is not kept
	} else if st, err := a.Set(n); err != nil {
		return err
	} else {
		set = st.(*plan.Set)
	}
	// An empty name is RESET ALL, which removes every setting.
	prefix := strings.ToLower(set.Name) + "="
	r.Settings = slices.DeleteFunc(slices.Clone(r.Settings), func(s string) bool { return set.Name == "" || strings.HasPrefix(s, prefix) })
	if !set.Default {
		r.Settings = append(r.Settings, prefix+set.Value)
	}
	return nil
}

// standardBody stores RETURN or BEGIN ATOMIC with its names resolved by the search path of the creator.
func (a *checker) standardBody(r *catalog.Routine, body *pg.Node) error {
	if r.Language = cmp.Or(r.Language, "sql"); r.Language != "sql" {
		return invalidRoutine("inline SQL function body only valid for language SQL")
	}
	if slices.ContainsFunc(r.Types(), expr.Polymorphic) {
		return invalidRoutine("SQL function with unquoted function body cannot have polymorphic arguments")
	}
	statements := []*pg.Node{body}
	if body.GetList() != nil {
		statements = body.GetList().Items[0].GetList().GetItems()
	}
	for _, n := range statements {
		text, err := standardStatement(n)
		if err != nil {
			return err
		}
		r.Body += " " + text + ";\n"
	}
	if err := bind.ResolveBody(r, a.o); err != nil {
		return err
	}
	r.StandardBody = bind.StandardForm(r.Body, body.GetList() != nil)
	return nil
}

func standardStatement(n *pg.Node) (string, error) {
	switch n.Node.(type) {
	case *pg.Node_ReturnStmt:
		text, err := parse.ExprText(n.GetReturnStmt().Returnval)
		return "SELECT " + text, err
	case *pg.Node_SelectStmt, *pg.Node_InsertStmt, *pg.Node_UpdateStmt, *pg.Node_DeleteStmt, *pg.Node_MergeStmt:
		if !parse.HasRecognize(n) {
			return pg.Deparse(&pg.ParseResult{Version: parse.TreeVersion, Stmts: []*pg.RawStmt{{Stmt: n}}})
		}
	}
	return "", errs.SQL(codes.FeatureNotSupported, "this statement is not supported in an unquoted SQL function body")
}

// defineRoutine creates a routine, or replaces one in a way that its callers cannot notice.
func (a *checker) defineRoutine(r *catalog.Routine, replace bool) (plan.Statement, error) {
	if slices.ContainsFunc(r.Types(), expr.Polymorphic) && !slices.ContainsFunc(r.Inputs(), func(p catalog.Param) bool { return expr.Polymorphic(p.Type) }) {
		return nil, invalidRoutine("cannot determine result data type").WithDetail("A polymorphic result requires a polymorphic argument.")
	}
	st, old := &plan.DefineRoutine{Routine: r, Word: "CREATE " + strings.ToUpper(string(r.Kind))}, a.namesake(r)
	refuse := func(what string) (plan.Statement, error) {
		return nil, invalidRoutine("cannot %s", what).WithHint("Use DROP %s %s first.", strings.ToUpper(string(r.Kind)), Signature(a.o.Catalog, r))
	}
	switch {
	case old == nil:
		return st, nil
	case !replace:
		return nil, errs.SQL(codes.DuplicateFunction, "function %q already exists with same argument types", r.Name)
	case !a.mayChange(&old.Access):
		return nil, notOwner(string(old.Kind), old.Name)
	case old.Kind != r.Kind:
		return nil, errs.SQL(codes.WrongObjectType, "cannot change routine kind")
	case a.changesResult(old, r):
		return refuse("change return type of existing function")
	}
	for i, p := range old.Inputs() {
		switch next := r.Inputs()[i]; {
		case p.Name != "" && p.Name != next.Name:
			return refuse(fmt.Sprintf("change name of input parameter %q", p.Name))
		case p.Default != "" && next.Default == "":
			return refuse("remove parameter defaults from existing function")
		}
	}
	r.ID, r.Access, r.Comment = old.ID, old.Access, old.Comment
	needs := r.DeclaredCalls() // The list grows by the routines that each of its entries calls in turn.
	for i := 0; i < len(needs); i++ {
		if needs[i] == r.ID {
			return nil, invalidRoutine("the default of a parameter cannot call its own function")
		}
		calls := a.o.Catalog.Routine(needs[i]).DeclaredCalls()
		needs = append(needs, slices.DeleteFunc(calls, func(id delta.RelationID) bool { return slices.Contains(needs, id) })...)
	}
	return st, nil
}

// changesResult reports whether r returns something other than old. The names and types of a record's columns count too.
func (a *checker) changesResult(old, r *catalog.Routine) bool {
	if a.o.Catalog.CurrentType(old.Result) != r.Result || old.Set != r.Set {
		return true
	}
	if r.Result != row.Record {
		return false
	}
	sameName := func(p, q catalog.Param) bool { return p.Name == q.Name }
	return !a.sameTypes(old.Outputs(), r.Outputs()) || !slices.EqualFunc(old.Outputs(), r.Outputs(), sameName)
}
