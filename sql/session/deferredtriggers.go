package session

import (
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/routine"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file queues the constraint triggers that are deferred, and fires them at the commit or when SET CONSTRAINTS makes them immediate.

// deferredTriggers are the constraint triggers that wait for the end of the transaction.
type deferredTriggers struct {
	events []deferredTrigger
	// saved has the queue and the SET CONSTRAINTS state at each savepoint, for a rollback to it. The key is the savepoint's nesting depth.
	saved map[int]savedDeferrals
}

type savedDeferrals struct {
	events []deferredTrigger
	timing write.Timing
}

type deferredTrigger struct {
	function *routine.Function
	event    *routine.Firing
	// bytes is the total size of the rows of this queue entry and of all earlier entries.
	bytes int64
}

func (d *deferredTriggers) savepoint(depth int, timing write.Timing) {
	if d.saved == nil {
		d.saved = map[int]savedDeferrals{}
	}
	d.saved[depth] = savedDeferrals{d.events, timing}
}

// rewindWrites resets the queue of deferred triggers and the state of the constraint checks after a rollback to a savepoint. deferred is the
// queue as it was at that savepoint.
func (s *Session) rewindWrites(deferred []deferredTrigger) {
	s.deferred.events = deferred
	if s.writes != nil {
		s.writes.Rewind()
	}
}

func (s *Session) deferTrigger(function *routine.Function, e *routine.Firing) error {
	size := row.Row{e.Old, e.New, e.OldTable, e.NewTable}.Bytes()
	if n := len(s.deferred.events); n > 0 {
		size += s.deferred.events[n-1].bytes
	}
	if most := s.routineStack().MaxBytes; size > int64(most) {
		return errs.SQL(codes.OutOfMemory, "the rows of deferred triggers need more than %v of memory", most).WithHint("Commit in parts.")
	}
	s.deferred.events = append(s.deferred.events, deferredTrigger{function, e, size})
	return nil
}

// fireDeferred runs deferred triggers. If the argument all is set, as before a commit, it runs every one. Otherwise it runs those that SET
// CONSTRAINTS has made immediate. A trigger may defer further triggers, so it repeats until none is due.
func (s *Session) fireDeferred(ctx context.Context, all bool) error {
	// An implicit commit runs after its statement has ended. It is registered as a running statement, so that the client can cancel the triggers.
	if len(s.deferred.events) > 0 && !s.isStatementRunning() {
		_, done := s.beginActivity(ctx, "COMMIT")
		defer s.lockOwner.SetWorking(true) // This runs after done(), which marks the session as idle although the commit continues.
		defer done()
	}
	due := func(d deferredTrigger) bool { return all || !s.writes.Defers(d.event.Trigger) }
	for slices.ContainsFunc(s.deferred.events, due) {
		// The queue is cloned before entries are deleted, because the queues that are saved for savepoints share its array.
		now := slices.DeleteFunc(slices.Clone(s.deferred.events), func(d deferredTrigger) bool { return !due(d) })
		s.deferred.events = slices.DeleteFunc(slices.Clone(s.deferred.events), due)
		for _, d := range now {
			// The result type of a trigger function is the row type of the trigger's relation, and so leads to that relation's current definition.
			rel := s.snapshot().RelationOfType(d.function.Result.Composite())
			if rel != nil && !slices.ContainsFunc(rel.Triggers, func(t catalog.TriggerDef) bool { return t.ID == d.event.Trigger.ID }) {
				continue // The transaction has dropped the trigger since.
			}
			if _, err := s.fire(s.expression(nil), d.function, d.event); err != nil {
				return err
			}
		}
	}
	return nil
}
