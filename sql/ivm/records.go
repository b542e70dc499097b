package ivm

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file handles SQL values of a record type, such as ROW(1, 'a'); these are not Arrow records. Such a value passes between operators as
// text, and can be parsed again only if its type lists its fields. As a key for grouping, joining or sorting it is normally compared field
// by field. Earlier releases compared its text, and a view that must keep their circuit (compiler.legacy) still does.

// checkRecords refuses an incremental plan for a node that uses a record type without known fields, whose text could not be parsed again.
func checkRecords(n plan.Node, need map[int]bool) error {
	var types []row.Type
	for i := range need {
		types = append(types, n.Columns()[i].Type)
	}
	// A Project computes only the columns in need, so its other expressions do not matter.
	if _, projects := n.(*plan.Project); !projects {
		types = append(types, typesOf(plan.Exprs(n))...)
	}
	if slices.ContainsFunc(types, row.Type.Open) {
		return unsupported("rows of different types in one column")
	}
	return nil
}

// keyedByText reports whether t holds records that are equal only if their texts are, so that the text can serve as a key for equality.
// That is not so with an unconstrained numeric field, for example, where 1.0 equals 1.00.
func keyedByText(t row.Type) bool {
	fields, known := t.Fields()
	return known && !slices.ContainsFunc(fields, func(f row.Field) bool { return !hasByteEquality(f.Type) && !keyedByText(f.Type) })
}

// hasFloatField reports whether t holds records with a float, at any level. Zero and negative zero are equal, but their texts differ.
func hasFloatField(t row.Type) bool {
	fields, _ := t.Fields()
	return slices.ContainsFunc(fields, func(f row.Field) bool { return row.KindOf(f.Type.OID) == row.KindFloat || hasFloatField(f.Type) })
}

// keyInput returns the type that the key column k uses to encode a value of type t. That is text for a SQL record that is compared by its text,
// and otherwise t itself.
func (c *compiler) keyInput(k *keyColumn, t row.Type) row.Type {
	// An older view keeps the text of a record with floats, so that its checkpoint still loads.
	isTextEnough := keyedByText(t) && !(c.derived.watermarkSemantics && hasFloatField(t))
	if t.HoldsRecords() && (c.legacy || k.isEqualityKey && isTextEnough) {
		return row.T(row.Text)
	}
	return t
}

// keyLabel describes k for an operator's label, which goes into the plan's hash. It marks a key that compares records by their fields, so
// that a checkpoint whose keys are texts does not load.
func (c *compiler) keyLabel(k *keyColumn) string {
	if slices.ContainsFunc(k.exprs, func(e expr.Expr) bool { return c.keyInput(k, e.Type()).HoldsRecords() }) {
		return k.String() + " by fields"
	}
	return k.String()
}

// withLegacyExprs rewrites the expressions of a plan to behave as in earlier releases, in two ways. Case mapping, GREATEST and LEAST ignore
// collations (expr.Uncollated). And a whole-row reference, such as t in SELECT t FROM s LEFT JOIN t, is a record of NULLs instead of NULL where
// the outer join has no row of t.
func withLegacyExprs(node plan.Node) plan.Node {
	return plan.RewriteExprs(node, func(root expr.Expr, _ int) expr.Expr {
		return rewrite(expr.Rewrite(root, expr.Uncollated), func(e expr.Expr) expr.Expr {
			// The binder writes such a reference as CASE WHEN t has a row THEN ROW(...) END, and the ROW(...) alone replaces it. For any other
			// expression, nil makes rewrite descend into its children.
			if c, ok := e.(*expr.Case); ok && c.IsOuterRow {
				return c.Whens[0].Then
			}
			return nil
		})
	})
}
