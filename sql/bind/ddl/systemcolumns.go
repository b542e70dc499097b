package ddl

import (
	"slices"

	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// freeSystemName drops a stream's hidden column of a name, so that a declared column can have the name. Errors: 2BP01 if it is in use.
func (x *alteration) freeSystemName(name string) (err error) {
	if i := x.rel.SystemColumn(name); i >= 0 && x.rel.IsShadowable(i) {
		_, err = x.dropColumnAt(i, &pg.AlterTableCmd{Name: name})
	}
	return err
}

// hiddenColumnIn names a hidden column of a stream that an expression over its rows reads; "": none. Rows are checked before they have those columns.
func hiddenColumnIn(e expr.Expr, rel *catalog.Relation) (name string) {
	plan.EachColumn(e, func(c *expr.Column) {
		if slices.Contains(rel.SystemColumns(), c.Index) {
			name = rel.Columns[c.Index].Name
		}
	})
	return name
}
