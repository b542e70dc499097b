package columnar

import "github.com/apache/arrow/go/v17/arrow"

// partialTick counts the rows that a relation without keys has received from a tick that has not ended (see Store.ApplyPart). A flush may
// make them durable. After a crash the tick is applied again from its start, and without keys its rows would be duplicated, so they are
// skipped by count.
type partialTick struct {
	rows int64
	skip int64 // how many of the rows are from before the crash, and have not been replayed yet
}

// skipReplayed returns rec, the tick's next rows, without the rows that the relation already has.
func (u *partialTick) skipReplayed(rec arrow.Record) arrow.Record {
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
		if r := s.apply.relations[id]; r != nil && r.partialTick.rows > 0 {
			// The partial rows belong to a later tick that the replay has not reached, or to a Background that still runs.
			if !r.saved.Position.Less(s.apply.position) || len(r.background) > 0 {
				continue
			}
			r.partialTick, r.dirty = partialTick{}, true
		}
		delete(s.apply.unfinished, id)
	}
}
