package physical

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// The binder puts expr.NotEncrypted around stored bytes that a query compares or sorts by. The planner looks through these guards, so that
// an index on such a column is used. The index then does the comparing, and so the scan has to run the guards on the rows that it reads.

func isGuarded(e expr.Expr) (found bool) {
	expr.Walk(e, func(e expr.Expr) bool {
		call, ok := e.(*expr.Call)
		found = found || ok && call.Func == expr.NotEncrypted
		return !found
	})
	return found
}

// addGuards adds two kinds of guards to the ranges: the guarded conditions that the ranges' bounds have replaced, and
// the guarded keys of the order that the ranges provide. The result begins with the probes of the ranges' indexes.
func addGuards(rel *catalog.Relation, ranges []*Range, conjuncts []expr.Expr, order []plan.SortKey) []*Range {
	var guards []expr.Expr
	for _, c := range conjuncts {
		if isGuarded(c) && !plan.Volatile(c) {
			guards = append(guards, c)
		}
	}
	for _, k := range order {
		if isGuarded(k.Expr) { // This condition is always true, and only makes the scan evaluate the key.
			guards = append(guards, &expr.Or{Args: []expr.Expr{expr.IsNotNull(k.Expr), &expr.IsNull{Arg: k.Expr}}})
		}
	}
	if guards == nil {
		return ranges
	}
	var probes []*Range
	for _, r := range ranges {
		probes = append(probes, r.makeProbes(rel, expr.Conjunction(guards))...)
		for _, guard := range guards {
			if rest := expr.Conjuncts(r.Rest); !slices.Contains(rest, guard) {
				r.Rest = expr.Conjunction(append(rest, guard))
			}
		}
	}
	return append(probes, ranges...)
}

// makeProbes returns a range for each guarded column that bounds r. Such a range has no rows, but fails if the index has an encrypted value
// in that column, which the bounds would skip without an error. All encrypted values begin alike, so it takes one seek. A read by the
// whole primary key has no probe.
func (r *Range) makeProbes(rel *catalog.Relation, guards expr.Expr) (probes []*Range) {
	if r.Index == nil && r.isUnique(rel) {
		return nil
	}
	bounded := r.Key(rel)[:len(r.Equal)+int(number(r.Low != nil || r.High != nil))]
	bound := func(b []byte, exclusive bool) *Bound {
		return &Bound{Value: &expr.Const{Value: row.NewBytes(b), Typ: row.T(row.Bytea)}, Exclusive: exclusive}
	}
	for i, place := range bounded {
		if place < 0 {
			continue
		}
		guard, found := &expr.Call{Func: expr.NotEncrypted, Args: []expr.Expr{&expr.Column{Index: place, Typ: rel.TypeOf(place)}}, Typ: rel.TypeOf(place)}, false
		expr.Walk(guards, func(e expr.Expr) bool {
			found = found || expr.Equal(e, guard)
			return !found
		})
		if found {
			low, high := []byte(expr.EncryptedPrefix), []byte(expr.EncryptedPrefix)
			high[len(high)-1]++
			probes = append(probes, &Range{Index: r.Index, Equal: r.Equal[:i], Low: bound(low, false), High: bound(high, true), Rest: &expr.IsNull{Arg: guard}})
		}
	}
	return probes
}
