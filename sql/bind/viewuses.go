package bind

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/views/catalog"
)

// use is a place in a view's query that names a column; at is -1 where the name cannot be replaced by another: in USING.
type use struct {
	relation delta.RelationID
	column   int
	at       int32
}

// viewAnalyzer makes an analyzer of a view's query, in which names mean what they meant when the view was made.
func (a *analyzer) viewAnalyzer(r *catalog.Relation) (*analyzer, *pg.SelectStmt, error) {
	sts, err := parse.Parse(r.Query)
	if err != nil || len(sts) != 1 || sts[0].Tree.GetSelectStmt() == nil {
		return nil, nil, errs.SQL(codes.Internal, "view %q has no valid query: %v", r.Name, err)
	}
	inner := newAnalyzer(sts[0], a.o)
	inner.params = nil
	if !slices.Contains(a.o.SearchPath, r.Schema) {
		inner.o.SearchPath = append(slices.Clip(a.o.SearchPath), r.Schema)
	}
	inner.view, inner.nesting = r, a.nesting+1
	return inner, sts[0].Tree.GetSelectStmt(), nil
}

// usesOf lists the columns that the query of a view names.
func (a *analyzer) usesOf(view *catalog.Relation) ([]use, error) {
	inner, sel, err := a.viewAnalyzer(view)
	if err != nil {
		return nil, err
	}
	inner.uses = &[]use{}
	_, err = inner.query(sel, nil, nil)
	return *inner.uses, err
}

// exprUses lists the columns that a stored expression over a relation names.
func exprUses(text string, r *catalog.Relation) (uses []use, err error) {
	_, err = analyzeText(text, r.Enums, relationScope(r, "", nil), func(a *analyzer, s *scope, n *pg.Node) (expr.Expr, error) {
		a.uses = &uses
		return a.expression(s, n, inCheck)
	})
	return uses, err
}

// ExprNames reports whether a stored expression over a relation names one of its columns.
func ExprNames(text string, r *catalog.Relation, column int) (bool, error) {
	uses, err := exprUses(text, r)
	return slices.ContainsFunc(uses, func(u use) bool { return u.relation == r.ID && u.column == column }), err
}
