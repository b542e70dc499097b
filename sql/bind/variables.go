package bind

import (
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/proto"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/plpgsql"
	"github.com/miracledb/miracledb/sql/routine"
)

// takesVariables reports whether a statement in a routine may name its variables. A definition cannot, because it outlives them.
func takesVariables(n *pg.Node) bool {
	switch t := n.Node.(type) {
	case *pg.Node_SelectStmt, *pg.Node_InsertStmt, *pg.Node_UpdateStmt, *pg.Node_DeleteStmt, *pg.Node_MergeStmt, *pg.Node_CallStmt, *pg.Node_DeclareCursorStmt:
		return true
	case *pg.Node_ExplainStmt:
		return takesVariables(t.ExplainStmt.Query)
	case *pg.Node_CreateTableAsStmt:
		return t.CreateTableAsStmt.Objtype == pg.ObjectType_OBJECT_TABLE
	}
	return false
}

// limitedForInto adds LIMIT 2 to the sorted query of a SELECT ... INTO in a routine, so that the planner reads few rows. INTO takes the
// first row, and STRICT only looks for a second. A sealed query is left alone, because its steps count towards a limit and must not change.
func (a *analyzer) limitedForInto(n *pg.Node) *pg.Node {
	sel := n.GetSelectStmt()
	hasInto := a.variables != nil && a.variables.Into
	sortsWithoutLimit := len(sel.GetSortClause()) > 0 && sel.LimitCount == nil
	if !hasInto || !sortsWithoutLimit || a.o.sealed {
		return n
	}
	limited := proto.CloneOf(n)
	limited.GetSelectStmt().LimitCount, limited.GetSelectStmt().LimitOption = pg.MakeAConstIntNode(2, -1), pg.LimitOption_LIMIT_OPTION_COUNT
	return limited
}

// columnOrVariable resolves a name that may be a variable of a routine (PostgreSQL 43.11.1).
func (a *analyzer) columnOrVariable(s *scope, names []string, loc int32, in place) (expr.Expr, error) {
	if a.variables == nil {
		return a.column(s, names, loc)
	}
	v, fields := a.variables.Lookup(names)
	if v == nil {
		return a.column(s, names, loc)
	}
	variable, err := a.collatedVariable(v)
	if err != nil {
		return nil, err
	}
	value, missing := a.fieldOfVariable(variable, names[len(names)-len(fields)-1], fields)
	if missing == nil && a.variables.Conflict == plpgsql.UseVariable {
		return value, nil
	}
	switch column, err := a.column(s, names, loc); {
	case state(err) == codes.UndefinedColumn, state(err) == codes.UndefinedTable:
		return value, missing
	case err == nil && len(names) == 1 && s.nearest(names[0]) != nil && s.nearest(names[0]).yields: // the author may not know that the stream has this column
		if in == inLimit || in == inOffset { // these cannot read a column
			return value, nil
		}
		return nil, errs.SQL(codes.AmbiguousColumn, "column reference %q is ambiguous", names[0]).
			WithDetail("It could refer to either a variable or a system column of a stream.").WithHint("Qualify the name, or rename the variable.")
	case err != nil, missing != nil, a.variables.Conflict == plpgsql.UseColumn:
		return column, err
	}
	return nil, errs.SQL(codes.AmbiguousColumn, "column reference %q is ambiguous", strings.Join(names, ".")).
		WithDetail("It could refer to either a PL/pgSQL variable or a table column.")
}

// collatedVariable gives a variable its own collation, or else that of the call's arguments (PostgreSQL 43.3.6).
func (a *analyzer) collatedVariable(v *expr.Param) (expr.Expr, error) {
	if declared := a.variables.DeclaredCollation(v); declared != nil {
		name, err := a.collation(declared, -1, v.Typ)
		return a.withCollation(v, name), err
	}
	if !expr.Collatable(v.Typ) {
		return a.withCollation(v, ""), nil
	}
	return a.withCollation(v, a.variables.Collation), nil
}

func (a *analyzer) fieldOfVariable(e expr.Expr, variable string, fields []string) (expr.Expr, error) {
	for _, name := range fields {
		i, t, err := routine.Field(variable, e.Type(), name)
		if err != nil {
			return nil, err
		}
		all, _ := e.Type().Fields()
		e = a.withCollation(&expr.Field{Arg: e, Index: i, Typ: t}, all[i].Collation)
	}
	return e, nil
}

// starredVariable returns the r of r.* if that is a variable and no entry of FROM, or else nil.
func (a *analyzer) starredVariable(s *scope, ref *pg.ColumnRef) *pg.Node {
	last := len(ref.GetFields()) - 1
	if a.variables == nil || last < 1 || ref.Fields[last].GetAStar() == nil {
		return nil
	}
	if _, _, err := a.starred(s, ref); err == nil {
		return nil
	}
	if v, _ := a.variables.Lookup(parse.Names(ref.Fields[:last])); v == nil {
		return nil
	}
	return pg.MakeColumnRefNode(ref.Fields[:last], ref.Location)
}

// transitionTable returns the rows of a trigger's transition table, or nil if the name is another relation's.
func (a *analyzer) transitionTable(rv *pg.RangeVar) plan.Node {
	if a.variables == nil || rv.Schemaname != "" || rv == a.target {
		return nil
	}
	rows := a.variables.Table(rv.Relname)
	if rows == nil {
		return nil
	}
	t := rows.Typ.Element()
	f := &plan.Function{Calls: []expr.Expr{&expr.Call{Func: expr.Lookup("unnest", row.AnyArray), Args: []expr.Expr{rows}, Typ: t}}}
	f.Cols = []plan.Column{{Name: rv.Relname, Type: t}}
	return withFieldColumns(f, map[int]row.Type{0: t})
}

// plusOne shifts a subscript, which may be nil.
func plusOne(e expr.Expr) expr.Expr {
	if e == nil {
		return nil
	}
	return expr.Apply("+", e, &expr.Const{Value: row.NewInt(1), Typ: row.T(row.Int4)})
}

// cursorNamed returns the name after WHERE CURRENT OF. A variable of that name becomes an argument of the statement.
func (a *analyzer) cursorNamed(c *pg.CurrentOfExpr) string {
	if a.variables != nil {
		a.variables.Lookup([]string{c.CursorName}) // Lookup is called only to register the variable.
	}
	return c.CursorName
}
