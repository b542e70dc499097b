package expr

import (
	"math"

	"github.com/miracledb/miracledb/internal/row"
)

// RowPlace computes the system column ctid from a row's key: nothing of the kind is stored. It stays the same as long as the row has
// its key. Keys of one integer from 0 to 7·10^13 have distinct values. Other keys are hashed, and collide in one of that many pairs.
func RowPlace() *Func { return byName["row_place"][0] }

// RowVersion computes the system column xmin from a row's key and all its values, so that it changes whenever the row does: programs compare it to
// see whether somebody else wrote.
//
// Both give NULL when their first argument is: an outer join has no row there.
func RowVersion() *Func { return byName["row_version"][0] }

func rowHash(args []row.Value) uint64 {
	h := uint64(14695981039346656037)
	for _, v := range args {
		h = (h ^ row.Hash64(v)) * 1099511628211
		h ^= h >> 29
	}
	return h
}

func rowPlace(ctx *Ctx, args []row.Value) (row.Value, error) {
	if args[0].IsNull() {
		return row.Null, nil
	}
	const blocks, offsets = math.MaxInt32, math.MaxInt16 // DuckDB reads both parts as signed numbers
	n := rowHash(args) % (blocks * offsets)
	if len(args) == 1 && args[0].Kind() == row.KindInt && uint64(args[0].Int()) < blocks*offsets {
		n = uint64(args[0].Int())
	}
	place := int64(n/offsets<<16 | (n%offsets + 1)) // an offset is never 0
	if ctx.Places != nil {
		ctx.Places.remember(place, args)
	}
	return row.NewInt(place), nil
}

// placesBytes bounds each of the two generations of RowPlaces. It holds about 20,000 keys of one integer.
const placesBytes = 2 << 20

// RowPlaces maps the ctid values that a session has computed recently back to their keys, so that a row can be found by its ctid without
// a scan. An entry never becomes stale, because a ctid depends on the key alone. The zero value is empty.
type RowPlaces struct {
	newer, older map[int64]row.Row
	bytes        int64 // of newer
}

func (p *RowPlaces) remember(place int64, key row.Row) {
	if _, known := p.newer[place]; known {
		return
	}
	if p.newer == nil || p.bytes > placesBytes {
		p.newer, p.older, p.bytes = map[int64]row.Row{}, p.newer, 0
	}
	own := make(row.Row, len(key))
	for i, v := range key {
		own[i] = row.Own(v)
	}
	const perEntry = 40
	p.newer[place], p.bytes = own, p.bytes+own.Bytes()+perEntry
}

// Key returns the key that a ctid was computed from, which may be that of any table, or nil. p may be nil.
func (p *RowPlaces) Key(place row.Value) row.Row {
	if p == nil {
		return nil
	}
	if key := p.newer[place.Int()]; key != nil {
		return key
	}
	return p.older[place.Int()]
}

func rowVersion(args []row.Value) (row.Value, error) {
	if args[0].IsNull() {
		return row.Null, nil
	}
	return row.NewInt(int64(uint32(rowHash(args)>>32) | 1<<10)), nil // The set bit avoids the small ids that PostgreSQL reserves.
}
