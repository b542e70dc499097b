package bind

import (
	"cmp"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	// lookupFunction is the function of FROM that joins each event with a table as it was when the event arrived.
	lookupFunction = "lookup"
	// lateRowsFunction is the function of FROM that reads the rows of a stream that arrive behind its watermark.
	lateRowsFunction = "late_rows"
)

// markedScans describes the functions of FROM whose rows depend on the order of the log, and so exist only in materialized views.
var markedScans = map[string]struct{ takes, detail, hint string }{
	lookupFunction: {"table", "A view joins each event as it arrives. A later query cannot tell what the table held then.",
		"Join the table itself for its present rows."},
	lateRowsFunction: {"stream", "A view judges each event as it arrives. A later query cannot tell where the watermark was then.",
		"Create a materialized view of it, and read or publish that view."},
}

// markedScan checks lookup(table) and late_rows(stream), which have the columns of their relation.
func (a *analyzer) markedScan(rf *pg.RangeFunction, l *queryLevel, around *scope) (*source, error) {
	fc, rv := windowCall(rf), windowRelation(rf)
	name := parse.LastName(fc.Funcname)
	about := markedScans[name]
	if rv == nil || len(fc.Args) != 1 || rf.Ordinality || len(rf.Coldeflist) > 0 {
		return nil, errs.SQL(codes.UndefinedFunction, "function %s does not take these arguments", name).At(a.pos(fc.Location)).WithHint("Write %s(%s).", name, about.takes)
	}
	statement := cmp.Or(a.st.Tree.GetExplainStmt().GetQuery(), a.st.Tree)
	if !a.o.Stored && a.view == nil && statement.GetCreateTableAsStmt().GetObjtype() != pg.ObjectType_OBJECT_MATVIEW {
		return nil, errs.SQL(codes.FeatureNotSupported, "%s() works only in the query of a materialized view", name).At(a.pos(fc.Location)).
			WithDetail("%s", about.detail).WithHint("%s", about.hint)
	}
	rv.Alias = rf.Alias
	src, err := a.rangeVar(rv, l, around)
	if err != nil {
		return nil, err
	}
	scan, ok := src.node.(*plan.Scan)
	switch {
	case plan.HasSecured(src.node): // Row security hides rows, for which CREATE MATERIALIZED VIEW reports its own error.
	case ok && name == lookupFunction && hasChangingRows(scan.Relation):
		scan.Lookup = true
	case ok && name == lateRowsFunction && scan.Relation.OnlyAdds():
		scan.Late = true
	default:
		return nil, errs.SQL(codes.WrongObjectType, "%s() takes a %s, and %q is not one", name, about.takes, rv.Relname).At(a.pos(rv.Location))
	}
	return src, nil
}

// hasChangingRows reports whether r is a table, or a materialized view that is not append-only.
func hasChangingRows(r *catalog.Relation) bool {
	return !r.OnlyAdds() && (r.Kind == catalog.Table || r.Kind == catalog.MaterializedView)
}
