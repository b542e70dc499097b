package columnar

import "github.com/apache/arrow/go/v17/arrow"

// unfinished counts the rows that a relation without keys has of a tick that has not ended. A flush may make them durable; after a crash
// the tick is given again from its start, and has no keys by which its rows would replace them.
type unfinished struct {
	rows int64
	skip int64 // how many of them are from before the crash, and have not been given again
}

// take gives those of the tick's next rows that the relation lacks.
func (u *unfinished) take(rec arrow.Record) arrow.Record {
	if n := min(u.skip, rec.NumRows()); n > 0 {
		u.skip -= n
		rec = rec.NewSlice(n, rec.NumRows())
	}
	u.rows += rec.NumRows()
	return rec
}

// endTick notes that the tick at the store's Position has all its rows. Caller holds apply.
func (s *Store) endTick() {
	for id := range s.apply.unfinished {
		if r := s.apply.relations[id]; r != nil && r.unfinished.rows > 0 {
			if !r.saved.Position.Less(s.apply.position) {
				continue
			}
			r.unfinished, r.dirty = unfinished{}, true
		}
		delete(s.apply.unfinished, id)
	}
}
