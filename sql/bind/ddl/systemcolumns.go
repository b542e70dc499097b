package ddl

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// setSystemColumns adds or drops the hidden columns of a stream. value is that of catalog.SystemColumnsOption, or "" if it was not set.
func (x *alteration) setSystemColumns(value string) error {
	switch {
	case value == "true":
		x.rel.Columns = slices.Concat(x.rel.Columns, x.rel.MissingPlaceColumns())
	case value == "false" && x.rel.Events != nil:
		return errs.SQL(codes.FeatureNotSupported, "keyed stream %q always has its system columns", x.rel.Name)
	case value == "false":
		for _, c := range catalog.PlaceColumns {
			if err := x.freeSystemName(c.Name); err != nil {
				return err
			}
		}
	}
	return nil
}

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
