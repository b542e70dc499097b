package bind

import (
	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// lookupFunction is the function of FROM that makes a join temporal.
const lookupFunction = "lookup"

// lookupTable checks lookup(table), which has the table's columns.
func (a *analyzer) lookupTable(rf *pg.RangeFunction, l *queryLevel, around *scope) (*source, error) {
	fc, rv := windowCall(rf), windowRelation(rf)
	if rv == nil || len(fc.Args) != 1 || rf.Ordinality || len(rf.Coldeflist) > 0 {
		return nil, errs.SQL(codes.UndefinedFunction, "function lookup does not take these arguments").At(a.pos(fc.Location)).WithHint("Write lookup(table).")
	}
	if !a.o.Stored && a.view == nil && a.st.Tree.GetCreateTableAsStmt().GetObjtype() != pg.ObjectType_OBJECT_MATVIEW {
		return nil, errs.SQL(codes.FeatureNotSupported, "lookup() works only in the query of a materialized view").At(a.pos(fc.Location)).
			WithDetail("A view joins each event as it arrives. A later query cannot tell what the table held then.").
			WithHint("Join the table itself for its present rows.")
	}
	rv.Alias = rf.Alias
	src, err := a.rangeVar(rv, l, around)
	if err != nil {
		return nil, err
	}
	scan, ok := src.node.(*plan.Scan)
	switch {
	case plan.HasSecured(src.node): // the view is refused for that
	case !ok || scan.Relation.Kind != catalog.Table:
		return nil, errs.SQL(codes.WrongObjectType, "lookup() takes a table, and %q is not one", rv.Relname).At(a.pos(rv.Location))
	default:
		scan.Lookup = true
	}
	return src, nil
}
