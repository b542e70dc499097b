package expr

import (
	"cmp"
	"math"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
)

// RowPlace computes the system column ctid from a row's key: nothing of the kind is stored. It stays the same as long as the row has
// its key. Keys of one integer from 0 to 7·10^13 have distinct values. Other keys are hashed, and collide in one of that many pairs:
// see StatementPlaces.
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
	hash := rowHash(args)
	n := hash % (blocks * offsets)
	isNumber := len(args) == 1 && args[0].Kind() == row.KindInt
	isHashed := !isNumber || uint64(args[0].Int()) >= blocks*offsets
	if !isHashed {
		n = uint64(args[0].Int())
	}
	place := int64(n/offsets<<16 | (n%offsets + 1)) // an offset is never 0
	if p := ctx.Places; p != nil {
		p.hasHashed = p.hasHashed || isHashed
		if err := p.note(ctx, place, hash, args); err != nil {
			return row.Null, err
		}
	}
	return row.NewInt(place), nil
}

// StatementPlaces makes sure that a ctid names one row. A tid has too few bits for every key, so a statement fails if it computes a ctid that
// it, or its session recently, has computed for another key.
type StatementPlaces struct {
	session *RowPlaces
	// hashes has the whole hash of the key of each ctid.
	hashes map[int64]uint64
	// hasHashed is set once a ctid is a hash. Until then no two can collide, so it does no harm if hashes is full.
	hasHashed bool
}

// ForStatement returns the StatementPlaces of a statement that begins.
func (p *RowPlaces) ForStatement() *StatementPlaces { return &StatementPlaces{session: p} }

// placeBytes is about the memory of an entry of StatementPlaces.hashes, and maxPlacesBytes bounds all of them.
const placeBytes, maxPlacesBytes limit.Bytes = 32, 256 << 20

func (p *StatementPlaces) note(ctx *Ctx, place int64, hash uint64, key row.Row) error {
	const hint = "Identify the rows by their primary key."
	earlier, isKnown := p.hashes[place]
	if !isKnown {
		if recent := p.Key(row.NewInt(place)); recent != nil {
			earlier, isKnown = rowHash(recent), true
		}
	}
	if isKnown && earlier != hash {
		return errs.SQL(codes.FeatureNotSupported, "two rows have the ctid %s", row.NewInt(place).Text(row.T(row.TID))).
			WithDetail("A ctid is computed from the row's key.").WithHint(hint)
	}
	if most := int(min(cmp.Or(ctx.MaxValue, maxPlacesBytes), maxPlacesBytes) / placeBytes); len(p.hashes) < most {
		if p.hashes == nil {
			p.hashes = map[int64]uint64{}
		}
		p.hashes[place] = hash
	} else if p.hasHashed {
		return errs.SQL(codes.ProgramLimitExceeded, "a statement cannot use the ctid of more than %d rows with such keys", most).WithHint(hint)
	}
	p.session.remember(place, key)
	return nil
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
func (p *StatementPlaces) Key(place row.Value) row.Row {
	if p == nil {
		return nil
	}
	if key := p.session.newer[place.Int()]; key != nil {
		return key
	}
	return p.session.older[place.Int()]
}

func rowVersion(args []row.Value) (row.Value, error) {
	if args[0].IsNull() {
		return row.Null, nil
	}
	return row.NewInt(int64(uint32(rowHash(args)>>32) | 1<<10)), nil // The set bit avoids the small ids that PostgreSQL reserves.
}
