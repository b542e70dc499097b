package ddl

import (
	"cmp"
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

func (a *checker) createAggregate(n *pg.DefineStmt) (plan.Statement, error) {
	// The parser's Args are the parameters, and then the number of arguments before ORDER BY, which is -1 without an ORDER BY.
	if n.Oldstyle || n.Args[1].GetInteger().GetIval() >= 0 {
		return nil, errs.SQL(codes.FeatureNotSupported, "CREATE AGGREGATE with BASETYPE or ORDER BY is not supported")
	}
	r, err := a.newRoutine(catalog.Aggregate, n.Defnames, n.Args[0].GetList().GetItems())
	r.Language, r.Volatility = "internal", "immutable"
	for i := 0; i < len(n.Definition) && err == nil; i++ {
		err = a.aggregateOption(r, n.Definition[i].GetDefElem())
	}
	if err == nil && (r.Fold.State == 0 || r.Fold.Step == "") {
		err = invalidRoutine("aggregate sfunc and stype must be specified")
	}
	if err == nil {
		err = a.resolveFold(r)
	}
	if err != nil {
		return nil, err
	}
	return a.defineRoutine(r, n.Replace)
}

func (a *checker) aggregateOption(r *catalog.Routine, d *pg.DefElem) (err error) {
	text, _ := parse.DefText(d)
	name := cmp.Or(d.Arg.GetTypeName(), &pg.TypeName{Names: []*pg.Node{pg.MakeStrNode(text)}})
	path := parse.Names(name.Names)
	for i := range path {
		path[i] = parse.QuoteName(path[i])
	}
	switch d.Defname {
	case "sfunc":
		r.Fold.Step = joined(path)
	case "finalfunc":
		r.Fold.Final = joined(path)
	case "combinefunc":
		r.Fold.Combine = joined(path)
	case "stype":
		r.Fold.State, err = a.typeRef(name)
	case "initcond":
		r.Fold.Initial = &text
	case "parallel":
		err = setParallel(r, text)
	case "sspace", "finalfunc_modify": // about PostgreSQL's memory
	default:
		err = errs.SQL(codes.FeatureNotSupported, "the option %s of an aggregate is not supported", strings.ToUpper(d.Defname))
	}
	return err
}

// standIn is the type with which the functions of a polymorphic aggregate are resolved. Only a polymorphic function is likely to take it.
var standIn = row.T(row.TID)

func (a *checker) foldType(ref catalog.TypeRef) row.Type {
	switch {
	case ref == row.AnyArray, ref == expr.AnyCompatibleArray:
		return standIn.Array()
	case expr.Polymorphic(ref):
		return standIn
	}
	return a.o.Catalog.ResolveType(ref)
}

// resolveFold resolves the transition, combine and final functions of an aggregate (its Fold), and sets its result type.
func (a *checker) resolveFold(r *catalog.Routine) error {
	fold, types := &r.Fold, []row.Type{a.foldType(r.Fold.State)}
	for _, p := range r.Params {
		types = append(types, a.foldType(p.Type))
	}
	step, err := a.supportFunction(&fold.Step, types...)
	// Without an initial value, a strict transition function starts with the first input as its state.
	inputFitsState := len(types) >= 2 && types[0] == types[1]
	switch {
	case err != nil:
	case types[0].Open():
		err = invalidRoutine("aggregate transition data type cannot be record")
	case step.Typ.CatalogOID() != types[0].CatalogOID():
		err = errs.SQL(codes.DatatypeMismatch, "return type of transition function %s is not %s", step.Func.Name, types[0])
	case fold.Initial != nil && !expr.Polymorphic(fold.State):
		err = a.readInitial(types[0], fold.Initial)
	case fold.Initial == nil && step.Func.Strict && !inputFitsState:
		err = invalidRoutine("must not omit initial value when transition function is strict and transition type is not compatible with input type")
	}
	if err == nil && fold.Combine != "" {
		_, err = a.supportFunction(&fold.Combine, types[0], types[0])
	}
	r.Result = fold.State
	if err != nil || fold.Final == "" {
		return err
	}
	final, err := a.supportFunction(&fold.Final, types[0])
	if err != nil {
		return err
	}
	r.Result = final.Typ.CatalogOID()
	if expr.Polymorphic(fold.State) {
		if f := a.o.Catalog.Routine(delta.RelationID(final.Func.OID)); f != nil {
			r.Result = f.Result
		} else {
			r.Result = final.Func.Ret
		}
	}
	return nil
}

// supportFunction resolves a function of an aggregate. For a user's routine it replaces *name by the name that stored texts use.
func (a *checker) supportFunction(name *string, args ...row.Type) (*expr.Call, error) {
	call, err := bind.SupportCall(*name, args, "", a.o)
	if err == nil && call.Func.Routine != nil {
		*name = call.Func.Routine.StoredName
	}
	return call, err
}

// readInitial checks the initial state of an aggregate. The text is later read with the default settings, so it is respelled if the
// session's settings give it another value.
func (a *checker) readInitial(state row.Type, text *string) error {
	session := a.Settings()
	v, err := row.Format{Location: session.Zone, Dates: session.Dates, Style: session.Style}.ParseText(state, *text)
	if err != nil {
		return err
	}
	if byDefault, err := row.ParseText(state, *text); err != nil || byDefault.Text(state) != v.Text(state) {
		*text = v.Text(state)
	}
	return nil
}
