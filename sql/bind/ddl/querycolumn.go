package ddl

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// storable refuses a column of a query that a relation of the kind cannot have. Views may have the rows of relations, and arrays of any
// rows of one type.
func storable(c plan.Column, kind catalog.Kind) error {
	t := c.Type
	rows := !t.Open() && (t.OfRelation() || t.OID == row.RecordArray)
	switch {
	case c.Collation == plan.Indeterminate:
		return errs.SQL(codes.IndeterminateCollation, "could not determine which collation to use for column %q", c.Name).
			WithHint("Use the COLLATE clause to set the collation explicitly.")
	case t.Composite() != 0:
	case t.OfRelation() && kind == catalog.Table:
		return errs.SQL(codes.FeatureNotSupported, "column %q of a table cannot have the row type of a relation", c.Name).
			WithHint("Select the fields as columns, or convert the value with to_jsonb.")
	case pseudo(t) && (!rows || kind == catalog.Table):
		return errs.SQL(codes.InvalidTableDefinition, "column %q has pseudo-type %s", c.Name, expr.BaseName(t))
	}
	return nil
}
