package ivm

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// A value of a record type (a SQL row value, not an Arrow record) passes between operators as its stored text, and is parsed again by the
// fields of its type.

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

// keyInput returns the type as which a key column reads a value of type t. Earlier releases keyed every record by its text.
func (c *compiler) keyInput(k *keyColumn, t row.Type) row.Type {
	if t.HoldsRecords() && (c.released || k.normal && keyedByText(t)) {
		return row.T(row.Text)
	}
	return t
}

// keyLabel is k in the label of an operator.
func (c *compiler) keyLabel(k *keyColumn) string {
	if slices.ContainsFunc(k.exprs, func(e expr.Expr) bool { return c.keyInput(k, e.Type()).HoldsRecords() }) {
		return k.String() + " by fields"
	}
	return k.String()
}

// withReleasedExprs returns a plan with expressions as earlier releases bound them: a whole row is never NULL, and case mapping and GREATEST
// ignore collations.
func withReleasedExprs(node plan.Node) plan.Node {
	return plan.RewriteExprs(node, func(root expr.Expr, _ int) expr.Expr {
		return rewrite(expr.Rewrite(root, expr.Uncollated), func(e expr.Expr) expr.Expr {
			c, ok := e.(*expr.Case)
			if !ok || len(c.Whens) != 1 || c.Else != nil {
				return nil
			}
			witness, _ := c.Whens[0].Cond.(*expr.IsNull)
			if whole, ok := c.Whens[0].Then.(*expr.Record); ok && witness != nil && witness.Negated {
				return whole
			}
			return nil
		})
	})
}
