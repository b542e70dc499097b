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

// A writer of a keyed stream may read the events that have certain tags, make a decision from them, and then append only if no further event
// with those tags has arrived. This optimistic concurrency condition is called a boundary. It is checked against the stored events when the
// writer states it. It is checked again at the commit, then also against the events that are in the log but not applied yet.

// boundary is a condition for a commit: the stream has no event after the position Boundary.After that has all of Boundary.Tags. It takes no
// lock, so writers whose conditions overlap cannot deadlock. The first to commit wins.
type boundary struct {
	stream *catalog.Relation
	ingest.Boundary
	// checked is the log sequence number up to which the stored events have been searched for a match.
	checked uint64
}

// ExpectNoEvents makes the transaction conditional: no other transaction may have appended an event to the stream that has all of
// condition.Tags and comes after the position condition.After. A violation fails this call or the commit with 23505.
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
	// The search reads the heap, so it first waits for the stream's acknowledged commits and for the applier's background writes.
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

// checkStored fails if an event that was stored since the last search has all of b.Tags. A matching event must have the first tag, so only
// that tag's index entries are scanned.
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

// check returns a conflict error if the encoded event has all of b.Tags.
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

// lacksEvents reports whether a stream may have events that cannot be looked up by tag yet. arrivals is the id of the stream's index of
// tags. The events of a large commit are not listed in mu.pending, so they are found only once that index has them. The caller holds mu.
func (s *Sequencer) lacksEvents(arrivals delta.RelationID) bool {
	// Only a commit whose events are not kept in memory sets lastWrite for this index. If that commit has failed, mu.applied may stay below
	// its Position, which is why isAllApplied is asked too.
	hasUnappliedCommit := s.mu.applied.Less(s.mu.lastWrite[arrivals]) && !s.isAllApplied()
	return hasUnappliedCommit || s.o.Heap.IsBehind(arrivals)
}

// isAllApplied reports whether every append that was submitted so far is applied or has failed. The caller holds mu.
func (s *Sequencer) isAllApplied() bool {
	return s.isAppliedOrFailed(s.mu.lastAppend) && !s.mu.applied.Less(s.o.Log.End())
}

// awaitCheckable waits until large commits to the streams of the transaction's conditions (ExpectNoEvents) are applied. Their events are not
// kept in memory, so checkBoundaries cannot see them earlier.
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
		// A large commit has arrived since awaitCheckable, and its events cannot be checked until it is applied. Waiting for that under the
		// mutex would block all commits, so this transaction fails.
		if s.lacksEvents(arrivals) {
			return errs.SQL(codes.SerializationFailure, "could not serialize access: a large transaction is appending to %q", b.stream.Name).WithHint("Retry the transaction.")
		}
		// The unapplied events with the first tag form a chain in mu.pending, newest first. It is followed back to those already checked.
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
