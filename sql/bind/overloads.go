package bind

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/routine"
	"github.com/miracledb/miracledb/views/catalog"
)

// catalogWith returns the catalog in which a routine is found. A stored expression has only the catalog that its relation was defined in.
func (a *analyzer) catalogWith(id delta.RelationID) *catalog.Snapshot {
	if in := a.enums.Snapshot(); in != nil && a.o.Catalog.Routine(id) == nil {
		return in
	}
	return a.o.Catalog
}

// routinesNamed lists the routines that a name may mean, along the search path. In a stored text only a catalog.Routine.Qualifier finds one.
func (a *analyzer) routinesNamed(path []string) (list []*catalog.Routine, err error) {
	inResolvedBody := a.variables != nil && a.variables.Resolved
	stored := a.o.Stored || a.view != nil || inResolvedBody
	if id, ok := catalog.QualifiedRoutine(path[0]); ok && len(path) == 2 {
		r := a.catalogWith(id).Routine(id)
		switch {
		case r == nil || !stored && r.Database != a.o.Catalog.Within():
			return nil, errs.SQL(codes.UndefinedFunction, "function %s does not exist", path[1])
		case !stored:
			err = a.schemaAllows(r.Schema, catalog.Usage)
		}
		return []*catalog.Routine{r}, err
	}
	if stored || a.o.Catalog == nil || !a.o.Catalog.HasRoutines() || len(path) > 2 {
		return nil, nil
	}
	if len(path) == 2 {
		if list = a.o.Catalog.Overloads(path[0], path[1]); len(list) > 0 {
			err = a.schemaAllows(path[0], catalog.Usage)
		}
		return list, err
	}
	schemas := a.usable(a.o.SearchPath)
	for i, schema := range schemas {
		if schema != catalog.TemporarySchema && !slices.Contains(schemas[:i], schema) {
			list = append(list, a.o.Catalog.Overloads(schema, path[0])...)
		}
	}
	return list, nil
}

// Routines lists the routines that a name may mean, along the search path.
func (b *Binder) Routines(path []string) ([]*catalog.Routine, error) { return b.a.routinesNamed(path) }

// overload is a routine as one call would use it.
type overload struct {
	*catalog.Routine
	in *catalog.Snapshot
	// For each argument of the call, places has the index of its parameter, and declared has the type that the parameter asks of it.
	places   []int
	declared []row.OID
	// spread says that the last arguments become the elements of a variadic parameter. ambiguous says that another routine of the same
	// schema takes the call with the same types.
	spread, ambiguous bool
}

var elementOfPolymorphic = map[row.OID]row.OID{row.AnyArray: expr.AnyElement, expr.AnyCompatibleArray: expr.AnyCompatible}

// match assigns the arguments of a call to parameters, and reports whether they fit in number, names and composite types.
func (o *overload) match(c *calling) bool {
	var open []int // the parameters that take an argument
	for i, p := range o.Params {
		if p.IsInput() || o.Kind == catalog.Procedure {
			open = append(open, i)
		}
	}
	for i, n := range c.fc.Args {
		at, named := i, n.GetNamedArgExpr()
		if named != nil {
			at = slices.IndexFunc(open, func(p int) bool { return o.Params[p].Name == named.Name && !slices.Contains(o.places, p) })
		} else if o.spread {
			at = len(open) - 1
		}
		if at < 0 || at >= len(open) {
			return false
		}
		p := o.Params[open[at]]
		t := o.in.ResolveType(p.Type)
		if p.Mode == catalog.Variadic && !c.fc.FuncVariadic {
			o.spread, t = true, cmp.Or(t.Element(), row.T(elementOfPolymorphic[t.OID]))
			if named != nil {
				return false
			}
		}
		if have := c.args[i].Type(); t.Composite() != 0 && have.OfRelation() && !sameComposite(have, t) {
			return false
		}
		o.places, o.declared = append(o.places, open[at]), append(o.declared, t.OID)
	}
	return !slices.ContainsFunc(open, func(p int) bool { return o.Params[p].Default == "" && !slices.Contains(o.places, p) })
}

// sameComposite reports whether rows are of a composite type. A whole row in a query has no named type, so its fields decide.
func sameComposite(rows, composite row.Type) bool {
	if rows.Composite() != 0 {
		return rows.Composite() == composite.Composite()
	}
	have, _ := rows.Fields()
	wanted, _ := composite.Fields()
	return slices.EqualFunc(have, wanted, func(a, b row.Field) bool { return a.Name == b.Name && a.Type.OID == b.Type.OID })
}

// choose binds the arguments of a call and picks its routine (PostgreSQL 10.3). It returns nil if a built-in function fits best.
func (c *calling) choose(list []*catalog.Routine) (_ *overload, err error) {
	var names []string
	for _, n := range c.fc.Args {
		switch name := n.GetNamedArgExpr().GetName(); {
		case name == "" && names != nil:
			return nil, c.errorf(codes.Syntax, "positional argument cannot follow named argument")
		case slices.Contains(names, name):
			return nil, c.errorf(codes.Syntax, "argument name %q used more than once", name)
		case name != "":
			names = append(names, name)
		}
	}
	if c.args, err = c.a.separate(c.s, c.fc.Args, c.in); err != nil {
		return nil, err
	}
	c.name, c.locs = strings.Join(parse.Names(c.fc.Funcname), "."), parse.Locations(c.fc.Args)
	var fitting []*overload
	var funcs []*expr.Func
	for _, r := range list {
		o := &overload{Routine: r, in: c.a.catalogWith(r.ID)}
		if !o.match(c) {
			continue
		}
		// Of two routines that take the same types, the one in the earlier schema wins, and then the one that spreads no arguments.
		switch i := slices.IndexFunc(fitting, func(other *overload) bool { return slices.Equal(other.declared, o.declared) }); {
		case i < 0:
			fitting, funcs = append(fitting, o), append(funcs, &expr.Func{Name: r.Name, Args: o.declared, Ret: row.Void})
		case fitting[i].Schema != o.Schema:
		case fitting[i].spread == o.spread:
			fitting[i].ambiguous = true
		case fitting[i].spread:
			fitting[i] = o
		}
	}
	hiding := 0 // The first hiding routines come before pg_catalog in the search path, and so hide built-in functions.
	for hiding < len(fitting) && BeforeCatalog(fitting[hiding].Schema, c.a.o.SearchPath) {
		hiding++
	}
	f, err := expr.ResolveWith(funcs, hiding, c.name, typesOfExprs(c.args), c.fc.FuncVariadic)
	switch i := slices.Index(funcs, f); {
	case err != nil && state(err) != codes.UndefinedFunction:
		return nil, c.a.at(c.fc.Location, err)
	case i < 0:
		return nil, nil
	case fitting[i].ambiguous:
		return nil, c.errorf(codes.AmbiguousFunction, "%s %s is not unique", fitting[i].Kind, c.signature())
	default:
		return fitting[i], nil
	}
}

func (c *calling) signature() string {
	var types []string
	for _, e := range c.args {
		types = append(types, expr.BaseName(e.Type()))
	}
	return c.name + "(" + strings.Join(types, ", ") + ")"
}

func typesOfExprs(list []expr.Expr) (types []row.Type) {
	for _, e := range list {
		types = append(types, e.Type())
	}
	return types
}

// typeOf resolves a type of the routine's declaration for arguments of some types.
func (o *overload) typeOf(ref catalog.TypeRef, args []row.Type) (t routine.Type, err error) {
	if !expr.Polymorphic(ref) {
		return withDomain(o.in, o.in.ResolveType(ref), ref)
	}
	if slices.Contains(args, row.T(row.AnyArray)) { // a column of pg_statistic
		return t, errs.SQL(codes.FeatureNotSupported, "%s %s cannot accept type anyarray", o.Kind, o.Name)
	}
	t.Type, err = expr.Instantiate(ref, o.declared, args)
	return t, err
}

// function resolves all types of the routine.
func (o *overload) function(args []row.Type) (fn *routine.Function, err error) {
	in := o.in
	fn = &routine.Function{Def: o.Routine, Params: make([]routine.Type, len(o.Params)), Sealed: func() routine.Host { return SealedHost(in, nil) }}
	var outputs []row.Field
	for i, p := range o.Params {
		if fn.Params[i], err = o.typeOf(p.Type, args); err != nil {
			return nil, err
		}
		if p.IsOutput() {
			outputs = append(outputs, row.Field{Name: cmp.Or(p.Name, "column"+strconv.Itoa(len(outputs)+1)), Type: fn.Params[i].Type})
		}
	}
	fn.Result, err = o.typeOf(o.Result, args)
	if len(outputs) > 1 || len(outputs) == 1 && o.Kind == catalog.Procedure {
		fn.Result.Type = row.RelationRecordOf(outputs)
	}
	return fn, err
}

// complete adds the defaults to the arguments of a call, and returns one argument of the right type for each input parameter.
func (c *calling) complete(o *overload) (fn *routine.Function, args []expr.Expr, err error) {
	if err := c.a.noteCall(o, c.fc.Location); err != nil {
		return nil, nil, err
	}
	for i, p := range o.Params {
		if p.Default == "" || slices.Contains(o.places, i) {
			continue
		}
		e, err := analyzeText(p.Default, o.in.Enums(), nil, func(own *analyzer, _ *scope, n *pg.Node) (expr.Expr, error) {
			own.o.Calls = c.a.o.Calls
			return own.expression(nil, n, inDefault)
		})
		if err != nil {
			return nil, nil, parse.WithoutPosition(err)
		}
		c.args, c.locs = append(c.args, e), append(c.locs, -1)
		o.places, o.declared = append(o.places, i), append(o.declared, p.Type)
	}
	if fn, err = o.function(typesOfExprs(c.args)); err != nil {
		return nil, nil, err
	}
	args = make([]expr.Expr, len(o.Params))
	rest := &expr.Array{}
	for i, at := range o.places {
		to := fn.Params[at].Type
		c.noteConverted(o, i, to)
		args[at] = c.args[i]
		if o.spread && o.Params[at].Mode == catalog.Variadic {
			args[at], err = c.a.coerce(c.args[i], to.Element(), expr.Implicit, c.locs[i], "")
			rest.Elems, rest.Typ = append(rest.Elems, args[at]), to
			args[at] = rest
		} else {
			args[at], err = c.a.coerce(c.args[i], to, expr.Assignment, c.locs[i], "")
			if !o.Params[at].IsInput() {
				args[at] = nil
			}
		}
		if err != nil {
			return nil, nil, err
		}
	}
	args = slices.DeleteFunc(args, func(e expr.Expr) bool { return e == nil })
	input, err := c.a.collationAmong(args...)
	if input.derivation != conflicting {
		fn.Collation = input.name
	}
	return fn, args, err
}
