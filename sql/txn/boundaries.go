package txn

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// A writer of a keyed stream may read the events with some tags, decide on them, and append only if no such event has arrived since. This
// file checks that condition, a boundary: against the stored events (the heap) when it is stated, and again at the commit, when it also
// checks the events that are in the log but not applied yet.

// boundary is a condition of the commit: no event with all the tags arrives after a position. It takes no lock, so writers whose conditions
// overlap cannot deadlock. The first to commit wins.
type boundary struct {
	stream *catalog.Relation
	ingest.Boundary
	// checked is the position up to which the heap was searched.
	checked uint64
}

// ExpectNoEvents fails with 23505, now or at the commit, if another transaction has appended an event with all the tags after the position.
func (tx *Tx) ExpectNoEvents(ctx context.Context, stream *catalog.Relation, condition ingest.Boundary) error {
	if err := tx.addBoundary(ctx, stream, condition); err != nil {
		return err
	}
	return tx.noteCondition(ctx)
}

func (tx *Tx) addBoundary(ctx context.Context, stream *catalog.Relation, condition ingest.Boundary) error {
	s := tx.seq
	switch {
	case stream.Events == nil || stream.Events.Tags < 0:
		return errs.SQL(codes.WrongObjectType, "%q is not a keyed stream with tags", stream.Name)
	case len(condition.Tags) == 0:
		return errs.SQL(codes.InvalidParameterValue, "the condition needs at least one tag")
	case condition.After < 0 || uint64(condition.After) > s.o.Log.End().Sequence:
		return errs.SQL(codes.InvalidParameterValue, "position %d is not in the log", condition.After)
	}
	if err := checkTags(condition.Tags); err != nil {
		return err
	}
	if err := s.AwaitAcknowledged(ctx, stream); err != nil {
		return err
	}
	if err := s.o.AwaitTable(ctx, stream.ID); err != nil {
		return err
	}
	b := boundary{stream: stream, Boundary: condition, checked: uint64(condition.After)}
	if err := b.checkStored(s.o.Heap); err != nil {
		return err
	}
	tx.boundaries = append(tx.boundaries, b)
	return nil
}

// checkStored searches the events with the first tag that the heap has received since the last search.
func (b *boundary) checkStored(stored heap.Reader) (err error) {
	through := stored.Position().Sequence
	it := stored.IndexScan(b.stream.Events.Arrivals, rows.ArrivalEntry(b.Tags[0], b.checked+1, nil), rows.ArrivalEntry(b.Tags[0], math.MaxUint64, nil), false)
	for err == nil && it.Next() {
		var event []byte
		if event, _, err = stored.Get(b.stream.ID, it.Value()); event != nil {
			err = b.check(event)
		}
	}
	b.checked = max(b.checked, through)
	closeErr := it.Close()
	return cmp.Or(err, closeErr)
}

// check fails if an event has all the tags.
func (b *boundary) check(encoded []byte) error {
	event, err := rows.DecodeWanted(b.stream, encoded, []int{b.stream.Events.Tags})
	if err != nil {
		return err
	}
	has := rows.Tags(b.stream, event)
	if slices.ContainsFunc(b.Tags, func(tag string) bool { return !slices.Contains(has, tag) }) {
		return nil
	}
	e := errs.New(errs.Conflict, "an event with the tags %q has arrived in %q after position %d", b.Tags, b.stream.Name, b.After).WithHint(decideAgain)
	e.State, e.Schema, e.Table = codes.UniqueViolation, b.stream.Schema, b.stream.Name
	return e
}

// lacksEvents reports whether a large commit has events for an index of tags that are neither in mu.pending nor in the heap. The caller holds
// mu.
func (s *Sequencer) lacksEvents(arrivals delta.RelationID) bool {
	hasUnappliedCommit := s.mu.applied.Less(s.mu.lastWrite[arrivals]) && !s.isAllApplied()
	return hasUnappliedCommit || s.o.Heap.IsBehind(arrivals)
}

// isAllApplied reports whether every append that was submitted so far is applied or has failed. The caller holds mu.
func (s *Sequencer) isAllApplied() bool {
	return s.isAppliedOrFailed(s.mu.lastAppend) && !s.mu.applied.Less(s.o.Log.End())
}

// awaitCheckable waits for the large commits whose events checkBoundaries could not check yet.
func (tx *Tx) awaitCheckable(ctx context.Context) error {
	s := tx.seq
	for _, b := range tx.boundaries {
		s.mu.Lock()
		lacks := s.lacksEvents(b.stream.Events.Arrivals)
		s.mu.Unlock()
		if !lacks {
			continue
		}
		if _, err := s.AwaitAllApplied(ctx); err != nil {
			return err
		}
		if err := s.o.AwaitTable(ctx, b.stream.ID); err != nil {
			return err
		}
	}
	return nil
}

// checkBoundaries fails if an event that ExpectNoEvents has ruled out is in any append submitted so far. The caller holds the sequencer's
// mutex.
func (tx *Tx) checkBoundaries() error {
	s := tx.seq
	for i := range tx.boundaries {
		b := &tx.boundaries[i]
		arrivals := b.stream.Events.Arrivals
		// Such a commit has come since awaitCheckable. Waiting for it under the mutex would block all commits.
		if s.lacksEvents(arrivals) {
			return errs.SQL(codes.SerializationFailure, "could not serialize access: a large transaction is appending to %q", b.stream.Name).WithHint("Retry the transaction.")
		}
		for p := s.mu.pending.at(Resource{arrivals, b.Tags[0]}).newestValid(); p != nil && p.ticket.Position.Sequence > b.checked; p = p.older.newestValid() {
			if err := b.check(p.row); err != nil {
				return err
			}
		}
		if err := b.checkStored(s.o.Heap); err != nil {
			return err
		}
	}
	return nil
}
