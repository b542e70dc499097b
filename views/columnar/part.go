package columnar

import "github.com/apache/arrow/go/v17/arrow"

// partialTick counts the rows that a relation without keys has received from a tick that is only partly applied (see Store.ApplyPart). A
// flush may make those rows durable. After a crash the tick is applied again from its start, which would duplicate them, because they have no
// keys. The replay therefore skips as many rows as were flushed.
type partialTick struct {
	rows int64
	skip int64 // how many of those rows were flushed before a crash, and have yet to be skipped by the replay
}

// skipReplayed takes the next rows of the tick, and returns them without the rows that the relation already has from before a crash. It adds
// the remaining rows to the count.
func (u *partialTick) skipReplayed(rec arrow.Record) arrow.Record {
	if n := min(u.skip, rec.NumRows()); n > 0 {
		u.skip -= n
		rec = rec.NewSlice(n, rec.NumRows())
	}
	u.rows += rec.NumRows()
	return rec
}

// endTick resets the counts of partly applied rows (partialTick) once the tick at the store's Position is complete. The caller holds
// Store.apply.
func (s *Store) endTick() {
	for id := range s.apply.unfinished {
		if r := s.apply.relations[id]; r != nil && r.partialTick.rows > 0 {
			// The count stays if it belongs to a later tick that the replay has not reached, or to a tick that is still being applied in the
			// background.
			if !r.saved.Position.Less(s.apply.position) || len(r.background) > 0 {
				continue
			}
			r.partialTick, r.dirty = partialTick{}, true
		}
		delete(s.apply.unfinished, id)
	}
}
