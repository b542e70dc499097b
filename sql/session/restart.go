package session

import (
	"cmp"
	"context"
	"errors"
	"maps"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/bind/ddl"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/route"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/sql/txn"
)

// A statement restarts if it has waited, usually for a lock, and its plan or the rows that it has found are out of date afterwards. It keeps
// the row and table locks that it has acquired. Its other effects are undone by a rollback to a hidden savepoint, except that sequences stay
// advanced.

// nonTransactionalState is the state of a session that no rollback restores. A statement that has changed it fails instead of starting again.
type nonTransactionalState struct {
	preparations int
	positions    map[*cursor]int64
}

func (s *Session) nonTransactionalState() nonTransactionalState {
	l := nonTransactionalState{preparations: s.preparations}
	if len(s.cursors) > 0 {
		l.positions = make(map[*cursor]int64, len(s.cursors))
	}
	for _, c := range s.cursors {
		l.positions[c] = c.position
	}
	return l
}

func (l nonTransactionalState) equal(other nonTransactionalState) bool {
	return l.preparations == other.preparations && maps.Equal(l.positions, other.positions)
}

// statementStart is the name of the hidden savepoint before a statement. No SQL identifier can contain its zero byte.
const statementStart = "\x00statement"

// maxAttempts bounds how often a statement starts again for changed rows. Each attempt holds the lock of one more row.
const maxAttempts = 1000

// runWithRestarts runs a statement that changes rows, by calling once. In a transaction without a snapshot (READ COMMITTED), it restarts the
// statement if a row that it found was changed concurrently and the condition cannot be checked on that row alone. A data-modifying WITH
// does not restart by itself, because the whole statement must read the same state.
func (s *frame) runWithRestarts(ctx context.Context, once func() error) error {
	if s.inRestartLoop {
		return once()
	}
	tx := s.begin()
	tx.SavepointKeepingLocks(statementStart)
	s.inRestartLoop = true
	s.markEffects(statementStart)
	// A rollback does not undo session-level advisory locks or notices, but a restarted statement would repeat them.
	locks, notices := maps.Clone(s.sessionAdvisory.held), len(s.notices)
	before := s.nonTransactionalState()
	defer func() {
		s.inRestartLoop = false
		_ = tx.Release(statementStart)
		s.keepEffects(statementStart)
	}()
	for attempt := 1; ; attempt++ {
		err := once()
		if err == nil {
			return nil
		}
		again := errors.Is(err, txn.ErrChanged) && !tx.HasSnapshot() && attempt < maxAttempts
		if !again && !errors.Is(err, route.ErrRedefined) {
			return err
		}
		undo := tx.RollbackTo(statementStart)
		s.undoEffects(statementStart)
		s.triggers.reset()
		s.sessionAdvisory.restore(ctx, s.Session, locks)
		s.notices = s.notices[:min(notices, len(s.notices))]
		if !before.equal(s.nonTransactionalState()) {
			return cmp.Or[error](undo, txn.ErrChanged)
		}
		if undo != nil || !again {
			return cmp.Or(undo, err) // runReplanning takes over
		}
		if err := s.changer.Rewind(); err != nil {
			return err
		}
		s.moment = nil
		if _, err := s.db.o.Sequencer.AwaitAllApplied(ctx); err != nil { // a commit releases its locks before queries see its rows
			return err
		}
		s.reader.AdvanceReadPosition(s.db.o.Log.End())
	}
}

// executeTopLevel is execute for a top-level statement. If it has a data-modifying WITH, that and the main statement restart together after a
// concurrent update.
func (s *frame) executeTopLevel(ctx context.Context, p *prepared, args []row.Value) (r *result, err error) {
	if !p.modifiesInWith {
		return s.execute(ctx, p, args)
	}
	err = s.runWithRestarts(ctx, func() (err error) {
		r, err = s.execute(ctx, p, args)
		return err
	})
	return r, err
}

// modifiesInWith reports whether a statement has a data-modifying WITH.
func modifiesInWith(st plan.Statement) bool {
	switch st := st.(type) {
	case *plan.Explain:
		return st.Analyze && modifiesInWith(st.Statement)
	case plan.Modification:
		return len(plan.Targets(st)) > 1
	}
	return st.Input() != nil && plan.Modifies(st.Input())
}

// runDefinition runs a statement that may change the catalog. It plans and runs it again for as long as its plan turns out to be stale.
func (s *Session) runDefinition(ctx context.Context, p *prepared, args []row.Value) (*result, error) {
	tx, notices := s.begin(), len(s.notices)
	tx.SavepointKeepingLocks(statementStart)
	s.changer.Savepoint(statementStart)
	outer := s.changer.Planned(nil) // This statement may run inside another, whose catalog is put back afterwards.
	defer func() {
		s.changer.Planned(outer)
		s.changer.Release(statementStart)
		_ = tx.Release(statementStart)
	}()
	if _, unbound := p.plan.(*plan.Unbound); unbound && s.accessMode == sql.ReadsWrites && !s.inReadOnly() { // else execute refuses it
		if err := s.changer.AwaitDefiners(ctx, ddl.NamesIn(p.statement)); err != nil {
			return nil, err
		}
	}
	for {
		current, err := s.currentPlan(ctx, p)
		if err != nil {
			return nil, err
		}
		s.changer.Planned(current.catalog)
		r, err := s.runPlan(ctx, current, args)
		redefinedSincePlan := errors.Is(err, route.ErrRedefined) && s.db.o.Catalog.Current().Position() != current.catalog.Position()
		stale := errors.Is(err, schemachange.ErrStale) || redefinedSincePlan
		if !stale || s.tx != tx {
			return r, err
		}
		if err := errors.Join(tx.RollbackTo(statementStart), s.changer.RollbackTo(statementStart)); err != nil {
			return nil, err
		}
		s.notices = s.notices[:min(notices, len(s.notices))]
	}
}
