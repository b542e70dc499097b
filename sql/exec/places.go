package exec

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// startPlaces begins a scan for WHERE ctid = ... A ctid, or place, is a hash of a row's key, and the session remembers the keys of the ctids
// that it has computed recently. startPlaces prepares a request for each such key. If one key is not known, it prepares a single request for
// the whole relation, whose rows are then tested.
func (p *passes) startPlaces() error {
	places, err := p.valuesOf(p.op.Places.Match, p.op.places)
	if err != nil {
		return err
	}
	slices.SortFunc(places, row.Compare)
	rel := p.base.Relation
	for _, place := range slices.CompactFunc(places, row.Equal) {
		q := p.base
		q.Equal = p.x.ectx.Places.Key(place)
		// The key may be from a table whose key has other types.
		if !slices.EqualFunc(q.Equal, rel.Key, func(v row.Value, column int) bool { return v.Kind() == row.KindOf(rel.TypeOf(column).OID) }) {
			p.parts, p.cond = append(p.parts[:0], p.base), both(p.op.placeTest, p.op.cond)
			return nil
		}
		p.parts = append(p.parts, q)
	}
	return nil
}

// both returns the conjunction of two predicates, of which the second may be nil.
func both(first, second expr.Predicate) expr.Predicate {
	return func(ctx *expr.Ctx, r row.Row) (bool, error) {
		if ok, err := first(ctx, r); !ok || err != nil || second == nil {
			return ok, err
		}
		return second(ctx, r)
	}
}
