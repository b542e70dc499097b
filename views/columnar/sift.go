package columnar

import (
	"context"
	"errors"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
)

// FilterDerived rewrites an append-only view (a derived relation) so that it has only the rows that the function keep returns for each
// record. A nil function removes all rows. The remaining rows keep their order, Positions and arrival times, but get new row numbers from
// Derived.Next on. The result is the number of remaining rows.
//
// A replay does not repeat the rewrite, so the caller must discard the store if the process crashes before the next Flush.
func (s *Store) FilterDerived(ctx context.Context, id delta.RelationID, keep func(arrow.Record) arrow.Record) (kept int64, err error) {
	snap, err := s.DerivedSnapshot()
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, snap.Close()) }()
	old, ok := snap.Relation(id)
	if !ok || old.Rows == 0 {
		return 0, nil
	}
	ages := s.replaceWithEmpty(id)
	if keep == nil {
		return 0, nil
	}
	// Consecutive rows of one record, append and arrival time are collected as the rows [start, end) of run.Rows. The function flush filters
	// them, and appends the result to the new relation.
	var run Extension
	var start, end int
	flush := func() error {
		if start == end {
			return nil
		}
		run.Rows = keep(run.Rows.NewSlice(int64(start), int64(end)))
		// The new relation continues the old row numbers. The function keep may return nil to keep no row.
		run.First = old.Derived.Next + kept
		if run.Rows == nil {
			return nil
		}
		kept += run.Rows.NumRows()
		return s.Extend(run)
	}
	err = old.RowsAt(ctx, endOfLog, func(o Origin, rec arrow.Record, i int) (err error) {
		// o.Index is the row's old number. After this loop, ages[0] is the range that contains the row, and has its arrival time.
		for len(ages) > 1 && ages[0].End <= o.Index {
			ages = ages[1:]
		}
		continuesRun := rec == run.Rows && i == end && o.At == run.At && ages[0].Last == run.Time
		if !continuesRun {
			err = flush()
			run, start = Extension{Relation: id, Rows: rec, At: o.At, Time: ages[0].Last}, i
		}
		end = i + 1
		return err
	})
	if err == nil {
		err = flush()
	}
	return kept, err
}

// replaceWithEmpty replaces an append-only view by an empty relation with the same History. It returns the times at which the old rows
// arrived, by ranges of rows. The End of each range is a row number in the whole relation, not in a segment.
func (s *Store) replaceWithEmpty(id delta.RelationID) (ages arrivals) {
	s.apply.Lock()
	defer s.apply.Unlock()
	old := s.apply.relations[id]
	ordinal := old.firstOrdinal()
	counted := map[*deadRows]int64{} // the row up to which each segment or tail has been counted
	old.eachArrival(func(dead *deadRows, from int64, a arrival) bool {
		// This adds the live rows of the range a. They begin at from, the first live row, or at the end of the previous range if that is later.
		ordinal += a.End - max(from, counted[dead])
		counted[dead], a.End = a.End, ordinal
		ages = append(ages, a)
		return true
	})
	s.drop(old)
	s.publishDerived(old)
	s.apply.relations[id] = &relation{id: id, schema: old.schema, history: old.history, derived: old.copyDerived()}
	s.publishDerived(s.apply.relations[id])
	return ages
}
