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

// This file restarts statements. A statement restarts if it has waited, usually for a lock, and its plan or the rows that it has found are out
// of date afterwards. It keeps the row and table locks that it has acquired. Its other effects are undone by a rollback to a hidden savepoint,
// except that sequences stay advanced. runWithRestarts does this for DML, and runDefinition for DDL.

// nonTransactionalState is the state of a session that no rollback restores: its prepared statements and the positions of its cursors. A
// statement that has changed this state cannot be restarted, and fails instead.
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

// maxAttempts bounds how often a statement restarts because its rows were changed concurrently. Locks are kept across restarts, so each attempt
// holds the lock of at least one more row.
const maxAttempts = 1000

// runWithRestarts runs a statement that changes rows. The function once makes one attempt. Under READ COMMITTED, another attempt follows if a
// row that the statement has found was changed concurrently, and the condition cannot be checked again on that row alone.
//
// A nested call, for a data-modifying WITH, leaves the restart to the outer call, because the whole statement must read the same state.
func (s *frame) runWithRestarts(ctx context.Context, once func() error) error {
	if s.inRestartLoop {
		return once()
	}
	tx := s.begin()
	tx.SavepointKeepingLocks(statementStart)
	s.inRestartLoop = true
	s.markEffects(statementStart)
	// A rollback to a savepoint does not undo session-level advisory locks or notices. They are saved here and restored before a restart, which
	// would otherwise repeat them.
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
		// A transaction with one snapshot, as under REPEATABLE READ, cannot restart after a concurrent update (ErrChanged). After concurrent DDL
		// (ErrRedefined) the attempt is undone too, but the error is returned.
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
			return cmp.Or(undo, err) // The plan is out of date, and runReplanning plans the statement again.
		}
		// The transaction's catalog must lose the DDL that the rollback has undone. The snapshot for stable functions (s.moment) is out of date too.
		if err := s.changer.Rewind(); err != nil {
			return err
		}
		s.moment = nil
		s.reads.ReadAt(nil)
		// A commit releases its locks before queries can see its rows. The next attempt must see them, so it waits until they are applied.
		if _, err := s.db.o.Sequencer.AwaitAllApplied(ctx); err != nil {
			return err
		}
		s.reader.AdvanceReadPosition(s.db.o.Log.End())
	}
}

// executeTopLevel runs a statement that is not itself a part of a WITH. If the statement has a data-modifying WITH, a concurrent update restarts
// the WITH and the main statement together.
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
		// The first target is the statement's own, so any further one belongs to a WITH.
		return len(plan.Targets(st)) > 1
	}
	return st.Input() != nil && plan.Modifies(st.Input())
}

// runDefinition runs DDL or TRUNCATE. If concurrent DDL has made the plan stale, it undoes the statement's effects, plans it again and retries.
func (s *Session) runDefinition(ctx context.Context, p *prepared, args []row.Value) (*result, error) {
	tx, notices := s.begin(), len(s.notices)
	tx.SavepointKeepingLocks(statementStart)
	s.changer.Savepoint(statementStart)
	// This statement may run inside another DDL statement. The catalog against which that one was planned is saved here, and restored at the end.
	outer := s.changer.Planned(nil)
	defer func() {
		s.changer.Planned(outer)
		s.changer.Release(statementStart)
		_ = tx.Release(statementStart)
	}()
	// DDL that could not be planned waits for the transactions that are defining the names in it. A read-only session or transaction skips the
	// wait, because execute refuses the statement anyway.
	if _, unbound := p.plan.(*plan.Unbound); unbound && s.accessMode == sql.ReadsWrites && !s.inReadOnly() {
		if err := s.changer.AwaitDefiners(ctx, ddl.NamesIn(p.statement)); err != nil {
			return nil, err
		}
	}
	for {
		current, err := s.currentPlan(ctx, p, undescribed)
		if err != nil {
			return nil, err
		}
		s.changer.Planned(current.catalog)
		earlier := len(tx.Records())
		r, err := s.runPlan(ctx, current, args)
		if err == nil && s.tx == tx && outer == nil {
			err = s.followAcknowledged(ctx, current.plan, tx.Records()[min(earlier, len(tx.Records())):])
		}
		redefinedSincePlan := errors.Is(err, route.ErrRedefined) && s.db.o.Catalog.Current().Position() != current.catalog.Position()
		stale := errors.Is(err, schemachange.ErrStale) || redefinedSincePlan
		// If s.tx has changed, the statement has ended the transaction itself, and the savepoint no longer exists.
		if !stale || s.tx != tx {
			return r, err
		}
		if err := errors.Join(tx.RollbackTo(statementStart), s.changer.RollbackTo(statementStart)); err != nil {
			return nil, err
		}
		s.notices = s.notices[:min(notices, len(s.notices))]
	}
}
