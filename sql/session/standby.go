package session

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/pgcatalog"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file has the rules for sessions in a replicated cluster. A follower, or standby in PostgreSQL's terms, refuses writes with the
// leader's address. It answers queries from its own copy. A statement first waits for every acknowledged write (freshness.go), unless its
// session accepts older data, whose age miracledb.max_age then bounds.

// Replication connects the sessions of a node with the other copies of its log.
type Replication interface {
	// Leader returns the cluster member that accepts writes. Its id is 0 while no leader is known.
	Leader() log.Member
	// Confirm waits until this node's tables have every append that any member acknowledged before the call. It may fail with errs.Unavailable.
	Confirm(context.Context) error
	// Age returns the replication lag: the time since this node's tables were last known to have every acknowledged append.
	Age() time.Duration
	// MayQuery fails with errs.Unavailable while the node's copy of the roles and passwords may be out of date. A superuser is exempt if the
	// cluster has lost its majority.
	MayQuery(user string) error
	// Replayed returns the Position up to which this node's tables have applied the log, and the commit time of that append. The time is zero if it
	// is not known.
	Replayed() (log.Position, time.Time)
	// Standbys lists the other members that are reachable.
	Standbys() []pgcatalog.Standby
	// Remedy returns the hint for an error about damaged data on this node. alone is the hint that a node without a cluster would give.
	Remedy(alone string) string
}

// UnknownAge is the replication lag that a node reports if it has not caught up with a leader since it started.
const UnknownAge = (1<<31 - 1) * time.Millisecond

// ageSetting is the name of the setting that shows a follower's replication lag. Its value is computed each time it is read.
const ageSetting = "miracledb.age"

// age returns the replication lag of a follower, and 0 on a leader.
func (d *Database) age() time.Duration {
	if !d.o.Standby {
		return 0
	}
	return d.o.Replication.Age()
}

func (d *Database) ageInMilliseconds() string { return strconv.FormatInt(d.age().Milliseconds(), 10) }

// refuseOnStandby returns PostgreSQL's "cannot execute ... during recovery" error on a follower, and nil on the leader. The argument names the
// refused operation.
func (d *Database) refuseOnStandby(what string) error {
	if !d.o.Standby {
		return nil
	}
	return d.needsLeader(codes.ReadOnlySQLTransaction, "cannot execute "+what+" during recovery")
}

func (d *Database) needsLeader(state codes.Code, message string) error {
	return sql.NeedsLeader(state, message, d.o.Replication.Leader().Addresses.PG)
}

// hasSnapshot reports whether the transaction has taken the one snapshot that all its statements read, as under REPEATABLE READ.
func (s *Session) hasSnapshot() bool { return s.tx != nil && s.tx.HasSnapshot() }

// checkNodeMayAnswer fails if this cluster member may not run a statement on its own copy of the data. It applies
// miracledb.max_age. On a follower it also refuses SERIALIZABLE, and a transaction whose tables the leader has dropped.
func (s *Session) checkNodeMayAnswer(p *prepared) error {
	st := p.plan
	if s.db.o.Replication == nil || !st.TakesSnapshot() {
		return nil
	}
	if s.db.o.Standby && !st.ReadOnly() { // A write on a follower needs no check here, because frame.execute refuses it.
		return nil
	}
	// The lag does not matter to a transaction that has its snapshot already, nor to a statement that has just waited for all writes.
	if !s.hasSnapshot() && !s.readsLatest(p) {
		if err := s.checkAge(); err != nil {
			return err
		}
	}
	if !s.db.o.Standby {
		return nil
	}
	level, _ := s.transactionMode("transaction_isolation")
	if err := s.checkIsolation(level); err != nil {
		return err
	}
	return s.checkUsed()
}

// checkAge fails if this follower's replication lag exceeds the setting miracledb.max_age. Zero means no limit.
func (s *Session) checkAge() error {
	most, age := s.settings.Milliseconds("miracledb.max_age"), s.db.age()
	if most == 0 || age <= most {
		return nil
	}
	e := errs.SQL(codes.CannotConnectNow, "this follower's data is %v old, which is above miracledb.max_age", age.Round(time.Millisecond))
	if age >= UnknownAge {
		e.Message = "this follower has not caught up with a leader since it started"
	}
	return e.WithHint("Connect to another node, or accept older data with SET miracledb.max_age = 0.")
}

// checkIsolation refuses SERIALIZABLE on a follower, because only the leader checks transactions for serialization conflicts.
func (s *Session) checkIsolation(level string) error {
	if !s.db.o.Standby || isolation(level) != txn.Serializable {
		return nil
	}
	return s.db.needsLeader(codes.FeatureNotSupported, "cannot use serializable mode in a hot standby")
}

// noteUsed remembers a relation that a transaction on a follower has locked. The leader does not know of that lock and may drop the relation,
// which checkUsed then detects.
func (s *Session) noteUsed(rel *catalog.Relation) {
	if s.db.o.Standby && s.tx != nil && !slices.Contains(s.used, rel) {
		s.used = append(s.used, rel)
	}
}

// checkUsed fails if the leader has dropped or rewritten a table that a transaction on this follower has locked. A follower's locks do not stop
// the leader. Without this check, the new table with that name would look empty in the transaction's snapshot.
func (s *Session) checkUsed() error {
	for _, rel := range s.used {
		if _, ok := s.snapshot().ByID(rel.ID); !ok {
			return errs.SQL(codes.SerializationFailure, "canceling statement due to conflict with recovery").
				WithDetail("The leader has dropped or rewritten %q, which this transaction uses.", rel.Name).WithHint("Retry the transaction.")
		}
	}
	return nil
}

// withRemedy replaces the hint of an error about damaged data with one that fits a cluster member. The original hint comes from the storage
// layer, which knows nothing of replicas and only suggests a backup.
func (d *Database) withRemedy(err error) error {
	e, ok := errors.AsType[*errs.Error](err)
	if !ok || e.Kind != errs.Corrupt || d.o.Replication == nil {
		return err
	}
	told := *e
	told.Message, told.Err, told.Hint = err.Error(), nil, d.o.Replication.Remedy(e.Hint)
	if told.Hint == e.Hint {
		return err
	}
	return &told
}

// commitRoles commits the transaction's changes of roles, which are stored separately from its other changes. If the statement is canceled,
// it still waits a grace period for the outcome, as the commit of rows does.
func (s *Session) commitRoles(ctx context.Context) (stored schemachange.StoredRoles, err error) {
	if s.changer.Roles() == nil {
		return stored, nil
	}
	graceCtx, cancel := txn.WithGrace(ctx)
	defer cancel()
	if stored, err = s.changer.CommitRoles(graceCtx); err != nil && graceCtx.Err() != nil {
		err = txn.Undecided(s.db.o.Log).WithDetail("Only the transaction's changes of roles may take effect.")
	}
	return stored, err
}

// asLeaderChangeError returns a serialization failure if the log has refused a write because the leader changed, and nil for any other error.
func asLeaderChangeError(err error) error {
	if !errors.Is(err, log.ErrNotLeader) || errs.Is(err, errs.Unknown) {
		return nil
	}
	e := errs.New(errs.Conflict, "%w", log.ErrNotLeader)
	e.State, e.Message = codes.SerializationFailure, "could not commit because the leader changed"
	return e.WithHint("Connect to the new leader and retry the transaction.")
}

// partialCommitError is the error of a commit during which the leader changed. The transaction's changes of roles were already committed and
// cannot be undone, and its other changes were refused.
func partialCommitError() error {
	return &errs.Error{Kind: errs.Unknown, State: codes.TransactionResolutionUnknown, Message: "the leader changed in the middle of the commit",
		Detail: "The transaction's changes of roles have taken effect, and its other changes have not."}
}
