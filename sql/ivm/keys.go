package ivm

import (
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file derives the unique keys of a plan node from those of its inputs. The preferred key of the top node becomes the view's key.

// uniqueness has the unique keys of a plan node.
type uniqueness struct {
	// keys are lists of columns in which no two rows are equal, the preferred key first. NULLs count as equal.
	keys [][]int
	// shiftedFrom maps a column of times to an earlier column from which it differs by a constant, as window_end does from window_start.
	shiftedFrom map[int]int
	// notNull are the columns that come from a primary key, and that no outer join has padded. NOT NULL does not count, because it can be
	// dropped while a view keeps its key.
	notNull []int
}

func uniqueBy(key []int) uniqueness {
	if len(key) == 0 {
		return uniqueness{}
	}
	return uniqueness{keys: [][]int{key}}
}

// key returns the preferred key; nil if none is known.
func (u *uniqueness) key() []int {
	if len(u.keys) == 0 {
		return nil
	}
	return u.keys[0]
}

// isNeverNull reports whether some column of a key has a value in every row.
func (u *uniqueness) isNeverNull(key []int) bool {
	return slices.ContainsFunc(key, func(column int) bool { return slices.Contains(u.notNull, column) })
}

// isKeyCoveredBy reports whether some expressions include all columns of the preferred key.
func (u *uniqueness) isKeyCoveredBy(exprs []expr.Expr) bool {
	return u.key() != nil && !slices.ContainsFunc(u.key(), func(column int) bool {
		return !slices.ContainsFunc(exprs, func(e expr.Expr) bool { return columnOf(e) == column })
	})
}

// project returns the uniqueness of expressions over the node's columns. With allowShifts, a time that differs from a key column by a constant,
// as window_end does from window_start, may replace that column.
func (u *uniqueness) project(exprs []expr.Expr, allowShifts bool) uniqueness {
	out, times := uniqueness{shiftedFrom: map[int]int{}}, map[int]expr.Expr{}
	first := map[string]int{}
	for i, e := range exprs {
		if slices.Contains(u.notNull, columnOf(e)) {
			out.notNull = append(out.notNull, i)
		}
		if !allowShifts || !isTime(e.Type()) {
			continue
		}
		times[i] = u.unshifted(e)
		if base, ok := first[describe(times[i])]; ok {
			out.shiftedFrom[i] = base
		} else {
			first[describe(times[i])] = i
		}
	}
	find := func(column int) int {
		if at := slices.IndexFunc(exprs, func(e expr.Expr) bool { return columnOf(e) == column }); at >= 0 {
			return at
		}
		for i := range exprs {
			if times[i] != nil && columnOf(times[i]) == u.baseColumn(column) {
				return i
			}
		}
		return -1
	}
	for _, key := range u.keys {
		var shown []int
		for _, column := range key {
			if at := find(column); !slices.Contains(shown, at) {
				shown = append(shown, at)
			}
		}
		if !slices.Contains(shown, -1) {
			out.keys = append(out.keys, shown)
		}
	}
	return out
}

func (u *uniqueness) baseColumn(column int) int {
	if base, ok := u.shiftedFrom[column]; ok {
		return base
	}
	return column
}

// unshifted returns an expression without its constant shift, and replaces a column by the first column from which it differs by a
// constant.
func (u *uniqueness) unshifted(e expr.Expr) expr.Expr {
	e, _ = withoutShift(e)
	if column := columnOf(e); column >= 0 {
		return &expr.Column{Index: u.baseColumn(column), Typ: e.Type()}
	}
	return e
}

// withoutShift splits a timestamp into an expression and the microseconds that are added to it.
func withoutShift(e expr.Expr) (_ expr.Expr, micros int64) {
	call := expr.CallOf(e, "+", "-")
	if call == nil || len(call.Args) != 2 || call.Args[0].Type().OID != call.Typ.OID {
		return e, 0
	}
	by, ok := call.Args[1].(*expr.Const)
	if !ok || by.Typ.OID != row.Interval || by.Value.IsNull() {
		return e, 0
	}
	months, days, shift := by.Value.Interval()
	if _, bounded := plan.Duration(by.Value); months != 0 || days != 0 || !bounded {
		return e, 0
	}
	if call.Func.Name == "-" {
		shift = -shift
	}
	inner, micros := withoutShift(call.Args[0])
	return inner, micros + shift
}

// columnOf returns the index of a plain column, or -1.
func columnOf(e expr.Expr) int {
	if c, ok := e.(*expr.Column); ok && c.Depth == 0 {
		return c.Index
	}
	return -1
}

// withRanks adds the key of the first rows of each group: the group, and the row number if there can be several rows. A nil rankBound
// means one row.
func (u *uniqueness) withRanks(groups []expr.Expr, b *rankBound) uniqueness {
	var key []int
	for _, g := range groups {
		if _, constant := g.(*expr.Const); !constant && !slices.Contains(key, columnOf(g)) {
			key = append(key, columnOf(g))
		}
	}
	if b != nil && b.spec.Limit > 1 {
		key = append(key, len(b.window.Input.Columns()))
	}
	allowsTies := b != nil && b.spec.Ranking != op.RowNumber
	if len(key) == 0 || slices.Contains(key, -1) || allowsTies {
		return *u
	}
	return uniqueness{keys: append([][]int{key}, u.keys...), shiftedFrom: u.shiftedFrom, notNull: u.notNull}
}

// joinedUniqueness has the left key when each left row has at most one partner, and otherwise the keys of both sides together.
func joinedUniqueness(n *plan.Join, l, r *uniqueness, width int) uniqueness {
	if n.Kind == plan.Semi || n.Kind == plan.Anti {
		return *l
	}
	out := uniqueness{shiftedFrom: map[int]int{}}
	maps.Copy(out.shiftedFrom, l.shiftedFrom)
	for column, base := range r.shiftedFrom {
		out.shiftedFrom[column+width] = base + width
	}
	if n.Kind == plan.Inner || n.Kind == plan.Left {
		out.notNull = slices.Clone(l.notNull)
	}
	if n.Kind == plan.Inner || n.Kind == plan.Right {
		for _, column := range r.notNull {
			out.notNull = append(out.notNull, column+width)
		}
	}
	if r.key() == nil {
		return out
	}
	single := (n.Kind == plan.Inner || n.Kind == plan.Left) && r.isKeyCoveredBy(n.RightKeys)
	for _, key := range l.keys {
		// Each side may have a row without a partner whose key is all NULL, and padding makes the keys of those two rows equal.
		if n.Kind == plan.Full && !l.isNeverNull(key) && !r.isNeverNull(r.key()) {
			continue
		}
		key = slices.Clone(key)
		if !single {
			for _, k := range r.key() {
				key = append(key, k+width)
			}
		}
		out.keys = append(out.keys, key)
	}
	return out
}
