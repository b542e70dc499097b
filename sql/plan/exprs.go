package plan

import (
	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

// IndexProgram is a relation's Exprs, checked and compiled: what the catalog computes entries with, and what conditions are compared to.
type IndexProgram struct {
	Exprs []expr.Expr
	eval  []expr.Evaluator
}

// CompileIndexes makes the Program of a relation.
func CompileIndexes(r *catalog.Relation) (*IndexProgram, error) {
	p := &IndexProgram{}
	for _, x := range r.Exprs {
		e, err := indexText(x.Text, r)
		if err != nil {
			return nil, errs.New(errs.Corrupt, "index expression %q of %q: %w", x.Text, r.Name, err)
		}
		f, err := expr.Compile(e)
		if err != nil {
			return nil, err
		}
		p.Exprs, p.eval = append(p.Exprs, e), append(p.eval, f)
	}
	return p, nil
}

// Value implements catalog.Program.
func (p *IndexProgram) Value(i int, r row.Row) row.Value {
	v, err := p.Try(i, r)
	if err != nil {
		return row.Null
	}
	return v
}

// Try is Value with the reason why it fails: a row is let in only when it does not.
func (p *IndexProgram) Try(i int, r row.Row) (row.Value, error) { return p.eval[i](&expr.Ctx{}, r) }

// ProgramOf gives a relation's program; nil when its indexes have columns alone.
func ProgramOf(r *catalog.Relation) *IndexProgram {
	p, _ := r.Program.(*IndexProgram)
	return p
}

// indexText checks an index expression that the catalog keeps as text.
func indexText(text string, r *catalog.Relation) (expr.Expr, error) {
	return analyzeText(text, relationScope(r, "", nil), func(a *analyzer, s *scope, n *pg.Node) (expr.Expr, error) {
		return a.indexExpr(s, n, inIndex)
	})
}

// indexExpr checks an expression whose value must be the same whenever it is computed.
func (a *analyzer) indexExpr(s *scope, n *pg.Node, in place) (e expr.Expr, err error) {
	what := "index expression"
	if in == inPredicate {
		what = "index predicate"
		e, err = a.condition(s, n, in, "argument of WHERE")
	} else if e, err = a.expression(s, n, in); err == nil {
		e = a.settle(e)
	}
	if err != nil {
		return nil, err
	}
	changing := false
	expr.Walk(e, func(e expr.Expr) bool {
		c, ok := e.(*expr.Call)
		changing = changing || ok && c.Func.Volat != expr.Immutable
		return true
	})
	if changing {
		return nil, errs.SQL(codes.InvalidObjectDefinition, "functions in %s must be marked IMMUTABLE", what)
	}
	return e, nil
}

// place gives the negative place of an expression among a relation's: that of an equal one, or a new one.
func (a *analyzer) place(r *catalog.Relation, n *pg.Node, in place) (int, expr.Expr, error) {
	e, err := a.indexExpr(relationScope(r, "", nil), n, in)
	if err != nil {
		return 0, nil, err
	}
	if at := exprPlace(r, e); at != 0 {
		return at, e, nil
	}
	text, err := a.storedText(n)
	if err != nil {
		return 0, nil, err
	}
	for i, x := range r.Exprs {
		if x.Text == text {
			return -1 - i, e, nil
		}
	}
	r.Exprs = append(r.Exprs, catalog.Expr{Text: text, Type: e.Type()})
	return -len(r.Exprs), e, nil
}

// Implies reports whether a row for which all conjuncts hold is in an index: each part of its WHERE is among them, follows from one that
// compares the same value more narrowly, or says that something is not NULL which one of them compares.
func Implies(given []expr.Expr, where expr.Expr) bool {
	for _, part := range expr.Conjuncts(where) {
		found := false
		for _, c := range given {
			found = found || expr.Equal(c, part) || narrower(c, part) || compares(c, part)
		}
		if !found {
			return false
		}
	}
	return true
}

// narrower reports whether c, which compares with a constant, says at least what part says: a > 20 and a > 10.
func narrower(c, part expr.Expr) bool {
	x, xv, ok1 := compared(c)
	y, yv, ok2 := compared(part)
	if !ok1 || !ok2 || !expr.Equal(x.Args[0], y.Args[0]) {
		return false
	}
	order := row.CompareTyped(x.Args[1].Type(), xv, yv)
	switch y.Func.Name {
	case ">":
		return x.Func.Name == ">" && order >= 0 || (x.Func.Name == "=" || x.Func.Name == ">=") && order > 0
	case ">=":
		return (x.Func.Name == ">" || x.Func.Name == ">=" || x.Func.Name == "=") && order >= 0
	case "<":
		return x.Func.Name == "<" && order <= 0 || (x.Func.Name == "=" || x.Func.Name == "<=") && order < 0
	case "<=":
		return (x.Func.Name == "<" || x.Func.Name == "<=" || x.Func.Name == "=") && order <= 0
	case "<>":
		return x.Func.Name == "=" && order != 0
	}
	return false
}

func compared(e expr.Expr) (*expr.Call, row.Value, bool) {
	c, ok := e.(*expr.Call)
	if !ok || len(c.Args) != 2 {
		return nil, row.Null, false
	}
	k, ok := c.Args[1].(*expr.Const)
	return c, value(k), ok && !k.Value.IsNull()
}

func value(k *expr.Const) row.Value {
	if k == nil {
		return row.Null
	}
	return k.Value
}

// compares reports whether part is "x IS NOT NULL" and c a comparison of x, which is never true of a NULL.
func compares(c, part expr.Expr) bool {
	not, ok := part.(*expr.IsNull)
	if !ok || !not.Negated {
		return false
	}
	call, ok := c.(*expr.Call)
	if !ok || len(call.Args) != 2 {
		return false
	}
	switch call.Func.Name {
	case "=", "<", "<=", ">", ">=", "<>":
		return expr.Equal(call.Args[0], not.Arg) || expr.Equal(call.Args[1], not.Arg)
	}
	return false
}
