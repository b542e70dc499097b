package bind

import (
	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// AnalyzeExpr checks an expression that the catalog keeps as text: a CHECK, which is a condition, over a relation's columns;
// a DEFAULT, whose value may have any type, when rel is nil.
func AnalyzeExpr(text string, rel *catalog.Relation) (expr.Expr, error) {
	if rel == nil {
		return analyzeText(text, catalog.Enums{}, nil, func(a *analyzer, _ *scope, n *pg.Node) (expr.Expr, error) {
			e, err := a.expression(nil, n, inDefault)
			if err != nil {
				return nil, err
			}
			return a.settle(e), nil
		})
	}
	return storedCondition(text, rel, true)
}

// Condition checks the stored WHEN of a trigger, over the columns of rel.
func Condition(text string, rel *catalog.Relation) (expr.Expr, error) {
	return storedCondition(text, rel, false)
}

func storedCondition(text string, rel *catalog.Relation, checking bool) (expr.Expr, error) {
	return analyzeText(text, rel.Enums, relationScope(rel, "", nil), func(a *analyzer, s *scope, n *pg.Node) (expr.Expr, error) {
		a.o.Literals, a.checking = defaultLiterals(), checking
		return a.condition(s, n, inCheck, "argument of CHECK")
	})
}

// analyzeText parses an expression and has it checked in a scope.
func analyzeText(text string, enums catalog.Enums, s *scope, check func(*analyzer, *scope, *pg.Node) (expr.Expr, error)) (expr.Expr, error) {
	b, n, err := Stored(text, enums)
	if err != nil {
		return nil, err
	}
	return check(b.a, s, n)
}

// storedPrefix makes a statement of a stored expression.
const storedPrefix = "SELECT "

// Stored parses an expression that the catalog stores as text, and returns it with a Binder for it.
func Stored(text string, enums catalog.Enums) (*Binder, *pg.Node, error) {
	list, err := parse.Parse(storedPrefix + text)
	if err != nil {
		return nil, nil, err
	}
	if len(list) != 1 || len(list[0].Tree.GetSelectStmt().GetTargetList()) != 1 {
		return nil, nil, errs.New(errs.Corrupt, "%q is not one expression", text)
	}
	a := newAnalyzer(list[0], Options{Catalog: catalog.New().Current(), Stored: true})
	a.enums = enums
	return &Binder{a}, list[0].Tree.GetSelectStmt().TargetList[0].GetResTarget().Val, nil
}

// NewBinder returns a Binder for the parts of a statement that is not run itself.
func NewBinder(st *parse.Statement, o Options) *Binder { return &Binder{newAnalyzer(st, o)} }

// Default is the checked default of a column, nil for none.
func Default(r *catalog.Relation, column int) (expr.Expr, error) {
	return (&analyzer{}).defaultOf(r, &r.Columns[column])
}

// defaultOf is the checked default of a column, nil for none.
func (a *analyzer) defaultOf(r *catalog.Relation, c *catalog.Column) (expr.Expr, error) {
	if c.Default == "" {
		return nil, nil
	}
	if e := NextValue(c); e != nil {
		return e, nil
	}
	if c.Const != nil {
		v, err := row.ParseStored(c.Type, *c.Const)
		if err != nil {
			return nil, errs.New(errs.Corrupt, "default of %s.%s: %w", r.Name, c.Name, err)
		}
		return &expr.Const{Value: v, Typ: c.Type}, nil
	}
	a.needsCallsIn(c.Default)
	e, err := analyzeText(c.Default, r.Enums, nil, func(own *analyzer, s *scope, n *pg.Node) (expr.Expr, error) {
		own.keepsCalls = true // a session runs the newest definition
		e, err := own.expression(s, n, inDefault)
		if err != nil {
			return nil, err
		}
		return own.assign(e, c, parse.Location(n))
	})
	if err != nil {
		return nil, errs.New(errs.Corrupt, "default of %s.%s: %w", r.Name, c.Name, err)
	}
	return e, nil
}

// NextValue returns the default of a column if it is exactly the nextval call of catalog.NextValue, as in a serial column, and else nil.
func NextValue(c *catalog.Column) expr.Expr {
	uses := c.Uses()
	if len(uses) != 1 || c.Default != catalog.NextValue(uses[0]) {
		return nil
	}
	f := expr.Lookup("nextval", row.RegClass)
	if c.Identity != "" {
		f = expr.NextIdentity
	}
	sequence := &expr.Const{Value: row.NewInt(int64(uses[0])), Typ: row.T(row.RegClass)}
	var e expr.Expr = &expr.Call{Func: f, Args: []expr.Expr{sequence}, Typ: row.T(f.Ret)}
	if c.Type.OID != f.Ret {
		e = &expr.Cast{Arg: e, To: c.Type, Context: expr.Assignment}
	}
	return e
}

// Generated is the checked expression of a generated column, in the column's type.
func Generated(r *catalog.Relation, column int) (expr.Expr, error) {
	c := &r.Columns[column]
	e, err := analyzeText(c.Generated, r.Enums, relationScope(r, "", nil), func(own *analyzer, s *scope, n *pg.Node) (expr.Expr, error) {
		e, err := own.expression(s, n, inGenerated)
		if err != nil {
			return nil, err
		}
		return own.assign(e, c, parse.Location(n))
	})
	if err != nil {
		return nil, errs.New(errs.Corrupt, "generated column %s.%s: %w", r.Name, c.Name, err)
	}
	return e, nil
}

// StoredIndexExpr checks an index expression that the catalog keeps as text.
func StoredIndexExpr(x catalog.Expr, r *catalog.Relation) (expr.Expr, error) {
	return analyzeText(x.Text, r.Enums, relationScope(r, "", nil), func(a *analyzer, s *scope, n *pg.Node) (expr.Expr, error) {
		a.comparisonsOnly = !x.Collated
		a.o.Literals = defaultLiterals()
		return a.indexExpr(s, n, inIndex)
	})
}

// CompileIndexes makes the Program of a relation.
func CompileIndexes(r *catalog.Relation) (*plan.IndexProgram, error) {
	exprs := make([]expr.Expr, len(r.Exprs))
	for i, x := range r.Exprs {
		var err error
		if exprs[i], err = StoredIndexExpr(x, r); err != nil {
			return nil, errs.New(errs.Corrupt, "index expression %q of %q: %w", x.Text, r.Name, err)
		}
	}
	return plan.NewIndexProgram(r, exprs)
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
