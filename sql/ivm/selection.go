package ivm

import (
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file finds filters such as WHERE tenant = 7 or WHERE kind IN ('a', 'b') directly above a scan. When many views read one relation,
// the caller can then give each view only its own rows.

// Selection says that a view ignores the rows of a relation unless a column has one of some values. A caller may leave the other rows out of
// a Step: they change no row, no state and no fault.
type Selection struct {
	Relation delta.RelationID
	Column   int
	// Integers has the distinct accepted values if the column is an integer, and Texts has them if it is text.
	Integers []int64
	Texts    []string
}

// noteSelection records a Selection if n filters a scan by a condition such as tenant = 7 or kind IN ('a', 'b').
func (c *compiler) noteSelection(n *plan.Filter) {
	scan, ok := n.Input.(*plan.Scan)
	if !ok || scan.Late {
		return
	}
	// The loop visits the conjuncts from left to right, up to the first one that can serve as a Selection.
	conds := []expr.Expr{n.Cond}
	for len(conds) > 0 {
		cond, s := conds[0], Selection{Relation: scan.Relation.ID, Column: -1}
		conds = conds[1:]
		if and, ok := cond.(*expr.And); ok {
			conds = slices.Concat(and.Args, conds)
		} else if s.match(cond) {
			slices.Sort(s.Integers)
			slices.Sort(s.Texts)
			s.Integers, s.Texts = slices.Compact(s.Integers), slices.Compact(s.Texts)
			c.selections = append(c.selections, s)
			return
		} else if _, _, ok := matchConstComparison(cond, "<", "<=", "<>", ">=", ">"); !ok {
			return // This condition may fail on a row that a later condition rejects, so no row may be left out.
		}
	}
}

// match adds the values of a condition that is an equality of one column with a constant, or a disjunction of such equalities.
func (s *Selection) match(cond expr.Expr) bool {
	if or, ok := cond.(*expr.Or); ok {
		return len(or.Args) > 0 && !slices.ContainsFunc(or.Args, func(e expr.Expr) bool { return !s.match(e) })
	}
	if list, ok := cond.(*expr.AnyAll); ok && !list.All {
		return s.match(equalities(list))
	}
	column, value, ok := matchConstComparison(cond, "=")
	if !ok || s.Column >= 0 && s.Column != column {
		return false
	}
	s.Column = column
	if value.Kind() == row.KindInt {
		s.Integers = append(s.Integers, value.Int())
	} else {
		s.Texts = append(s.Texts, value.Str())
	}
	return true
}

// equalities rewrites x = ANY (array) as an OR of one comparison for each element. The OR is empty unless the elements are known at compile time.
func equalities(list *expr.AnyAll) *expr.Or {
	var elements []expr.Expr
	switch array := list.Array.(type) {
	case *expr.Array:
		elements = expr.Children(array)
	case *expr.Const:
		for i := 0; array.Value.Kind() == row.KindList && i < len(array.Value.List()); i++ {
			elements = append(elements, &expr.Const{Value: array.Value.List()[i], Typ: array.Typ.Element()})
		}
	}
	or := &expr.Or{}
	for _, e := range elements {
		or.Args = append(or.Args, &expr.Call{Func: list.Op, Args: []expr.Expr{list.Left, e}})
	}
	return or
}

// matchConstComparison recognizes a built-in comparison of an integer or text column with a constant. Such a comparison cannot fail.
func matchConstComparison(cond expr.Expr, operators ...string) (column int, value row.Value, ok bool) {
	call, ok := cond.(*expr.Call)
	if !ok || len(call.Args) != 2 || !slices.Contains(operators, call.Func.Name) {
		return 0, value, false
	}
	left, right := call.Args[0].Type().OID, call.Args[1].Type().OID
	both := func(types ...row.OID) bool { return slices.Contains(types, left) && slices.Contains(types, right) }
	isIntegerOrText := both(row.Int2, row.Int4, row.Int8) || both(row.Text)
	if !isIntegerOrText || call.Func != expr.Lookup(call.Func.Name, left, right) {
		return 0, value, false
	}
	for i, arg := range call.Args {
		if cast, ok := arg.(*expr.Cast); ok && cast.To.OID == row.Text && cast.Arg.Type().OID == row.VarChar {
			arg = cast.Arg
		}
		col, isColumn := arg.(*expr.Column)
		if constant, ok := call.Args[1-i].(*expr.Const); ok && isColumn && col.Depth == 0 && constant.Value.Kind() == row.KindOf(left) {
			return col.Index, constant.Value, true
		}
	}
	return 0, value, false
}

// completeSelections returns the recorded Selections that are safe to use. It drops a Selection if rows that the filter rejects could still
// matter to the view: through a second scan of the relation, through a watermark, or as the expired rows of an input view.
func (c *compiler) completeSelections() []Selection {
	return slices.DeleteFunc(c.selections, func(s Selection) bool {
		kept := c.timed.keptInput(s.Relation)
		readsHiddenRows := kept != nil && kept.isView()
		return c.graph.Scans(s.Relation) > 1 || c.timed.watermarks != nil || readsHiddenRows
	})
}
