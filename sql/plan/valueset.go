package plan

import (
	"cmp"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// valueSet is a set of values of one type: disjoint intervals, and perhaps NULL.
type valueSet struct {
	null bool
	// fromStart says that the values below the first cut are members. Membership changes at each cut.
	fromStart bool
	cuts      []cut // in rising order
}

// cut is a position between values: just before a value, or just after it.
type cut struct {
	value row.Value
	after bool
}

// comparisonSet returns the values x for which "x operator v" is true. v is not NULL.
func comparisonSet(operator string, v row.Value) valueSet {
	before, after := cut{v, false}, cut{v, true}
	switch operator {
	case "=":
		return valueSet{cuts: []cut{before, after}}
	case "<>":
		return valueSet{fromStart: true, cuts: []cut{before, after}}
	case "<":
		return valueSet{fromStart: true, cuts: []cut{before}}
	case "<=":
		return valueSet{fromStart: true, cuts: []cut{after}}
	case ">":
		return valueSet{cuts: []cut{after}}
	}
	return valueSet{cuts: []cut{before}}
}

// complement returns all other values. NULL counts as a value.
func (s valueSet) complement() valueSet {
	return valueSet{null: !s.null, fromStart: !s.fromStart, cuts: s.cuts}
}

// combineSets returns the values that at least quorum of the sets have: 1 gives their union, len(sets) their intersection.
func combineSets(t row.Type, quorum int, sets ...valueSet) valueSet {
	type change struct {
		cut
		delta int
	}
	var changes []change
	nulls, members := 0, 0
	for _, s := range sets {
		delta := 1
		if s.null {
			nulls++
		}
		if s.fromStart {
			members, delta = members+1, -1
		}
		for _, c := range s.cuts {
			changes, delta = append(changes, change{c, delta}), -delta
		}
	}
	slices.SortFunc(changes, func(a, b change) int { return compareCuts(t, a.cut, b.cut) })
	out := valueSet{null: nulls >= quorum, fromStart: members >= quorum}
	inside := out.fromStart
	for i, c := range changes {
		members += c.delta
		if last := i+1 == len(changes) || compareCuts(t, c.cut, changes[i+1].cut) != 0; last && inside != (members >= quorum) {
			out.cuts, inside = append(out.cuts, c.cut), !inside
		}
	}
	return out
}

// within reports whether other has every value of type t that s has.
func (s valueSet) within(t row.Type, other valueSet) bool {
	possible := valueSet{null: true, fromStart: true}
	if t.OID == row.Bool {
		no, yes := row.NewBool(false), row.NewBool(true)
		possible = valueSet{null: true, cuts: []cut{{no, false}, {no, true}, {yes, false}, {yes, true}}}
	}
	rest := combineSets(t, 3, s, other.complement(), possible) // the intersection of the three: the values that only s has
	return !rest.null && !rest.fromStart && len(rest.cuts) == 0
}

func compareCuts(t row.Type, a, b cut) int {
	var order int
	if isLocalTime(t) {
		order = expr.CompareLocalTimes(a.value, b.value)
	} else {
		order = row.CompareTyped(t, a.value, b.value)
	}
	side := func(c cut) int {
		if c.after {
			return 1
		}
		return 0
	}
	return cmp.Or(order, side(a)-side(b))
}

// canCut reports whether the values of type other have fixed positions among the values of type t. A timestamptz has no fixed position
// among local times, because the session's time zone decides it. Records are left out, because a NULL field changes how they compare.
func canCut(t, other row.Type) bool {
	if isLocalTime(t) && isLocalTime(other) {
		return true
	}
	return SameOrder(t, other) && !t.HoldsRecords()
}

func isLocalTime(t row.Type) bool { return t.OID == row.Date || t.OID == row.Timestamp }

// SameOrder reports whether the values of two types have the same order and the same key encoding.
func SameOrder(a, b row.Type) bool {
	if a.OID == b.OID {
		return a.OID != row.JSON
	}
	kind := row.KindOf(a.OID)
	if kind != row.KindOf(b.OID) || a.OID == row.JSONB || b.OID == row.JSONB {
		return false
	}
	switch {
	case kind == row.KindInt, kind == row.KindFloat:
		return true
	case kind == row.KindExtended && row.SameLayout(a.OID, b.OID):
		return true
	}
	return PlainText(a) && PlainText(b)
}

// PlainText reports whether a type is text that compares by its bytes.
func PlainText(t row.Type) bool {
	return t.OID == row.Text || t.OID == row.VarChar || t.OID == row.Name
}

// WithoutRelabeling returns the argument of a cast that changes neither the value nor its order, and any other expression as it is.
func WithoutRelabeling(e expr.Expr) expr.Expr {
	c, ok := e.(*expr.Cast)
	if !ok {
		return e
	}
	from := c.Arg.Type().OID
	toPlainText := c.To.OID == row.Text && c.To.Mod == 0
	if toPlainText && (from == row.VarChar || from == row.Name) {
		return c.Arg
	}
	if c.Context == expr.Implicit && row.SameLayout(from, c.To.OID) {
		return c.Arg
	}
	return e
}
