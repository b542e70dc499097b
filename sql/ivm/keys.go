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
	// keys lists the unique keys as column indexes, with the preferred key first. NULLs count as equal.
	keys [][]int
	// shiftedFrom maps a column of times to an earlier column from which it differs by a constant, as window_end does from window_start.
	shiftedFrom map[int]int
	// notNull are the columns that come from a primary key, and that no outer join can set to NULL. A NOT NULL constraint does not count,
	// because it can be dropped while a view still relies on its key.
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

// project returns the unique keys of a projection that computes exprs from the node's columns. If allowShifts is set, a time that differs
// from a key column by a constant, as window_end does from window_start, may take the place of that column.
func (u *uniqueness) project(exprs []expr.Expr, allowShifts bool) uniqueness {
	// times has each time expression without its constant shift, and first maps the identity of such an expression to the first column that has it.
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
		if base, ok := first[identify(times[i])]; ok {
			out.shiftedFrom[i] = base
		} else {
			first[identify(times[i])] = i
		}
	}
	// find returns the output column that shows an input column, unchanged or else shifted by a constant. It returns -1 if there is none.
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

// unshifted removes a constant interval that e adds to a time. If the rest is a column in u.shiftedFrom, it returns the column to which that
// map leads. window_start and window_end thus give the same result.
func (u *uniqueness) unshifted(e expr.Expr) expr.Expr {
	e, _ = withoutShift(e)
	if column := columnOf(e); column >= 0 {
		return &expr.Column{Index: u.baseColumn(column), Typ: e.Type()}
	}
	return e
}

// withoutShift splits an expression such as ts + interval '5 minutes' into ts and the constant in microseconds. An interval with days or
// months has no fixed length, and is not split off. Any other expression is returned unchanged, with 0.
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

// withRanks returns u with the unique key that results from keeping only the first rows of each group, as WHERE row_number() <= k does. The key
// consists of the columns in groups, plus the row number if b allows several rows. A nil b allows one row, as DISTINCT ON does.
func (u *uniqueness) withRanks(groups []expr.Expr, b *rankBound) uniqueness {
	var key []int
	for _, g := range groups {
		if _, constant := g.(*expr.Const); !constant && !slices.Contains(key, columnOf(g)) {
			key = append(key, columnOf(g))
		}
	}
	if b != nil && b.spec.Limit > 1 {
		// The row number is the column that follows the input's columns.
		key = append(key, len(b.window.Input.Columns()))
	}
	allowsTies := b != nil && b.spec.Ranking != op.RowNumber
	// There is no new key if a group is not a plain column (-1), or if several rows may share a rank, as with rank() and dense_rank().
	if len(key) == 0 || slices.Contains(key, -1) || allowsTies {
		return *u
	}
	return uniqueness{keys: append([][]int{key}, u.keys...), shiftedFrom: u.shiftedFrom, notNull: u.notNull}
}

// joinedUniqueness returns the unique keys of a join whose sides have the keys l and r. If each left row has at most one partner, the left keys
// stay unique. Otherwise each is combined with the right side's key. width is the number of left columns.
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
		// In a full join, each side may have an unmatched row whose key is all NULL. The combined keys of those two rows would be equal.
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
