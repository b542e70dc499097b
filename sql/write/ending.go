package write

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/sql/txn"
)

// ending runs the work at the end of a statement, in PostgreSQL's order: the ON DELETE and ON UPDATE actions of foreign keys, the checks of
// constraints, and the AFTER triggers that are not deferred.
//
// The transaction's list of changes is the queue. Foreign keys act on each change and check it, and the changes that they make join the end
// of the list. Each AFTER trigger is due at a position in that list. The changes between two triggers are handled together, so a statement
// without triggers has one pass of actions and one pass of checks.
type ending struct {
	*Statement
	// acted and judged are the numbers of the first change that still lacks its ON DELETE or ON UPDATE actions, and of the first whose
	// constraints are not checked yet.
	acted, judged int
	checks        judging
}

// End performs the ON DELETE and ON UPDATE actions of foreign keys, checks the constraints that hold for a statement as a whole (FOREIGN
// KEY and deferrable UNIQUE), and runs the AFTER triggers. Deferred constraints and triggers wait for the transaction's end.
func (s *Statement) End(ctx context.Context) error {
	if s.tx.Count() == s.before {
		return s.fireAll()
	}
	if s.triggers != nil {
		defer s.noteEnded()
	}
	if s.removes {
		if err := s.awaitDefinitions(ctx); err != nil {
			return err
		}
	}
	if s.related() {
		e := ending{Statement: s, acted: s.before, judged: s.before, checks: judging{now: s.isImmediate}}
		if err := e.enforce(ctx); err != nil {
			return err
		}
	}
	return s.fireAll()
}

// awaitDefinitions waits until the catalog has all DDL that has been submitted to the log. A statement that has removed rows could otherwise
// overlook a new foreign key that refers to them.
func (s *Statement) awaitDefinitions(ctx context.Context) error {
	const wholeCatalog = 0
	return s.db.o.Sequencer.AwaitRelation(ctx, wholeCatalog)
}

// isImmediate reports whether a constraint is checked at the end of the statement. It also records whether any constraint was deferred.
func (s *Statement) isImmediate(deferrable, deferred bool, id delta.RelationID) bool {
	if deferrable && s.defers(id, deferred) {
		s.putOff = true
		return false
	}
	return true
}

// nextTrigger returns the number of the change before which the next AFTER trigger runs, if one is queued.
func (s *Statement) nextTrigger() (before int, queued bool) {
	if s.triggers == nil {
		return 0, false
	}
	return s.triggers.Next()
}

func (s *Statement) fireAll() error {
	for {
		if _, queued := s.nextTrigger(); !queued {
			return nil
		}
		if err := s.triggers.FireNext(); err != nil {
			return err
		}
	}
}

// enforce performs the ON DELETE and ON UPDATE actions that the statement's changes cause, and checks their constraints. It also runs the
// triggers that are due before the last change.
func (e *ending) enforce(ctx context.Context) error {
	e.unsettled++ // Meanwhile a row may lack its parent, because its cascade is still to come.
	err := e.tx.Since(e.before, func(changes []txn.Change) error { return e.advance(ctx, changes) })
	e.unsettled--
	if err != nil {
		return err
	}
	// A unique index is checked as a whole, so a check before the last change must be repeated, as must a foreign key whose parent row was
	// missing while a cascade was unfinished (postponed).
	if e.postponed || len(e.checks.unique) > 0 {
		e.judged, e.checks = e.before, judging{now: e.checks.now}
	}
	if e.unsettled == 0 {
		e.postponed = false
	}
	return e.tx.Since(e.judged, func(changes []txn.Change) error { return e.judgeSome(ctx, changes, &e.checks) })
}

// advance performs the ON DELETE and ON UPDATE actions of the next changes, and runs the AFTER triggers that come before any of them.
func (e *ending) advance(ctx context.Context, changes []txn.Change) error {
	first := e.acted
	for end := first + len(changes); e.acted < end; {
		until := end
		if before, queued := e.nextTrigger(); queued {
			until = min(before, end)
		}
		if until <= e.acted {
			if err := e.judgeActed(ctx, changes, first); err != nil {
				return err
			}
			if err := e.triggers.FireNext(); err != nil {
				return err
			}
			continue
		}
		if err := e.act(ctx, e.withoutEnded(changes[e.acted-first:until-first], e.acted)); err != nil {
			return err
		}
		e.acted = until
	}
	return nil
}

// judgeActed checks the constraints of the changes whose ON DELETE and ON UPDATE actions are done. inHand are changes that the caller has
// read, from number first on. Earlier ones are read again.
func (e *ending) judgeActed(ctx context.Context, inHand []txn.Change, first int) error {
	judge := func(changes []txn.Change) error {
		own := e.withoutEnded(changes, e.judged)
		e.judged += len(changes)
		return e.judgeSome(ctx, own, &e.checks)
	}
	if e.judged < first {
		if err := e.tx.Between(e.judged, first, judge); err != nil {
			return err
		}
	}
	return judge(inHand[e.judged-first : e.acted-first])
}

// span is the changes in [from, to) of a transaction.
type span struct{ from, to int }

// Rewind trims t.ended, the ranges of changes of finished statements, to what a rollback to a savepoint has left.
func (t *Transaction) Rewind() {
	for n := len(t.ended); n > 0 && t.ended[n-1].to > t.tx.Count(); n = len(t.ended) {
		t.ended[n-1].to = t.tx.Count()
		if t.ended[n-1].from >= t.tx.Count() {
			t.ended = t.ended[:n-1]
		}
	}
}

// noteEnded adds the statement's range of changes to s.ended, and merges it with the ranges that it contains or adjoins.
func (s *Statement) noteEnded() {
	own, n := span{s.before, s.tx.Count()}, len(s.ended)
	for ; n > 0 && s.ended[n-1].to >= own.from; n-- {
		own.from = min(own.from, s.ended[n-1].from)
	}
	s.ended = append(s.ended[:n], own)
}

// withoutEnded returns changes, which begin at number first, without those of nested statements that have already ended, such as a
// function's. Their foreign keys have acted already, and must not act on rows that were written since.
func (s *Statement) withoutEnded(changes []txn.Change, first int) (own []txn.Change) {
	if n := len(s.ended); n == 0 || s.ended[n-1].to <= first {
		return changes
	}
	for i, c := range changes {
		// Only the first range that ends after the change can contain it.
		at, _ := slices.BinarySearchFunc(s.ended, first+i+1, func(x span, to int) int { return x.to - to })
		if at == len(s.ended) || s.ended[at].from > first+i {
			own = append(own, c)
		}
	}
	return own
}
