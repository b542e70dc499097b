package exec

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// scansBeforeHash is how often IN reads its subquery's rows before hashing them pays.
const scansBeforeHash = 4

// membership is what one execution keeps for an IN whose subquery is the same for all rows.
type membership struct {
	asked int
	// whole has the subquery's rows without a NULL, and partial has the rows with a NULL. Both are nil until build has run.
	whole, partial *rowSet
}

// hashableIn reports whether a subquery is an IN that is true exactly for the rows that a hash table finds.
func hashableIn(s *expr.Subquery) bool {
	for i, op := range s.Ops {
		if kind := row.KindOf(s.Left[i].Type().OID); !op.Hashable() || kind == row.KindRecord || kind == row.KindList {
			return false
		}
	}
	return s.Kind == expr.AnyOf
}

// in answers "values IN (subquery)" from a hash table, for expr.Ctx.In. known is false if the caller must compare the subquery's rows itself.
// Without an equal row, the result is NULL if a row with NULLs might be equal, and otherwise false.
func (s *shared) in(p expr.Subplan, values row.Row) (_ row.Value, known bool, _ error) {
	sub := s.plans[p]
	all := s.results[sub]
	if all == nil || !sub.hashable || !s.canSpill() {
		return row.Null, false, nil
	}
	m := &all.members
	if anyNull(values) {
		return row.Null, len(values) == 1 && all.count > 0, nil // NULL IN (any rows) is NULL.
	}
	m.asked++
	if m.asked < scansBeforeHash {
		return row.Null, false, nil
	}
	if m.whole == nil {
		if err := m.build(s, all.spool, p.OutputTypes()); err != nil {
			return row.Null, false, err
		}
	}
	if found, err := m.whole.has(values); err != nil || found {
		return row.NewBool(true), true, err
	}
	for i := range m.partial.rows.count {
		if r, err := m.partial.rows.at(i); err != nil || mayEqual(m.whole.table.types, values, r) {
			return row.Null, true, err
		}
	}
	return row.NewBool(false), true, nil
}

func (m *membership) build(s *shared, rows *spool, types []row.Type) error {
	m.whole, m.partial = newRowSet(s, types), newRowSet(s, types)
	return eachRow(&execution{shared: s}, rows, func(r row.Row) error {
		if anyNull(r) {
			return m.partial.add(r)
		}
		return m.whole.add(r)
	})
}

// mayEqual reports whether two rows agree wherever the second one is not NULL.
func mayEqual(types []row.Type, whole, partial row.Row) bool {
	for i, v := range partial {
		if !v.IsNull() && row.CompareTyped(types[i], whole[i], v) != 0 {
			return false
		}
	}
	return true
}
