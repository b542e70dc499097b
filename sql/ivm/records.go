package ivm

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// A record is on a wire as its stored text, and is read back by the fields of its type.

// checkRecords refuses records that could not be read back, because their type does not have their fields.
func checkRecords(n plan.Node, need map[int]bool) error {
	var types []row.Type
	for i := range need {
		types = append(types, n.Columns()[i].Type)
	}
	if _, projects := n.(*plan.Project); !projects {
		types = append(types, typesOf(plan.Exprs(n))...)
	}
	if slices.ContainsFunc(types, row.Type.Open) {
		return unsupported("rows of different types in one column")
	}
	return nil
}

// keyedByText reports whether t holds records that are equal only if their stored texts are. The text is then their normal form.
func keyedByText(t row.Type) bool {
	fields, known := t.Fields()
	return known && !slices.ContainsFunc(fields, func(f row.Field) bool { return !exact(f.Type) && !keyedByText(f.Type) })
}

// keyLabel is k in the label of an operator. Checkpoints with the plain label may have keys made of the texts of records, and are not used
// where the view can be computed again.
func (c *compiler) keyLabel(k *keyColumn) string {
	byFields := slices.ContainsFunc(k.exprs, func(e expr.Expr) bool { return e.Type().HoldsRecords() && !(k.normal && keyedByText(e.Type())) })
	if byFields && c.readsOnlyTables {
		return k.String() + " by fields"
	}
	return k.String()
}

func readsOnlyTables(node plan.Node) bool {
	only := true
	visitNodes(node, func(n plan.Node) {
		s, ok := n.(*plan.Scan)
		only = only && (!ok || s.Relation.Kind == catalog.Table)
	})
	return only
}
