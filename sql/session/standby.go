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
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file has the rules for sessions in a replicated cluster. A follower, or standby in PostgreSQL's terms, refuses writes with the
// leader's address. It answers queries from its own copy, which may lag: miracledb.max_age bounds that lag, and with miracledb.read = latest
// a statement first waits for every write that has been acknowledged.

// Replication connects the sessions of a node with the other copies of its log.
type Replication interface {
	// Leader is the member that takes writes; its id is 0 while none is known.
	Leader() log.Member
	// Confirm waits until the tables' heap has every append that any member acknowledged before the call. It may fail with errs.Unavailable.
	Confirm(context.Context) error
	// Age returns the time since the heap was last known to have every append.
	Age() time.Duration
	// MayQuery fails while the node's roles and passwords may be out of date, unless the user is a superuser and the cluster has lost its
	// majority. Errors: Unavailable.
	MayQuery(user string) error
	// Replayed returns the Position of the tables' heap, and the time of its commit, which is zero if it is not known.
	Replayed() (log.Position, time.Time)
	// Standbys lists the other members that are reachable.
	Standbys() []pgcatalog.Standby
	// Remedy returns the hint for an error about damaged data on this node. alone is the hint that a node without a cluster would give.
	Remedy(alone string) string
}

// UnknownAge is the age of a node that has not caught up with a leader since it started.
const UnknownAge = (1<<31 - 1) * time.Millisecond

// ageSetting is computed when it is read.
const ageSetting = "miracledb.age"

// age is 0 on a leader.
func (d *Database) age() time.Duration {
	if !d.o.Standby {
		return 0
	}
	return d.o.Replication.Age()
}

func (d *Database) ageInMilliseconds() string { return strconv.FormatInt(d.age().Milliseconds(), 10) }

// refuseOnStandby returns PostgreSQL's error for what only the leader does, and nil on the leader.
func (d *Database) refuseOnStandby(what string) error {
	if !d.o.Standby {
		return nil
	}
	return d.needsLeader(codes.ReadOnlySQLTransaction, "cannot execute "+what+" during recovery")
}

func (d *Database) needsLeader(state codes.Code, message string) error {
	return sql.NeedsLeader(state, message, d.o.Replication.Leader().Addresses.PG)
}

// awaitLatest waits, under miracledb.read = latest, until the node has what any node has acknowledged.
func (s *Session) awaitLatest(ctx context.Context) error {
	if s.db.o.Replication == nil || !s.parsedSettings().Latest {
		return nil
	}
	return s.db.o.Replication.Confirm(ctx)
}

// prepareConfirmed calls prepare with a catalog that is as new as miracledb.read demands. A statement about the session itself needs no
// leader.
func (s *Session) prepareConfirmed(ctx context.Context, prepare func() (*prepared, error)) (*prepared, error) {
	p, err := prepare()
	if s.db.o.Replication == nil || !s.parsedSettings().Latest || s.hasSnapshot() {
		return p, err
	}
	if err == nil && !p.plan.TakesSnapshot() {
		return p, err
	}
	ctx, done := s.beginActivity(ctx, s.activity().Query)
	defer done()
	if err := s.awaitLatest(ctx); err != nil {
		return nil, s.clientError(ctx, err)
	}
	return prepare()
}

// hasSnapshot reports whether the transaction has chosen the version that all its statements read.
func (s *Session) hasSnapshot() bool { return s.tx != nil && s.tx.HasSnapshot() }

// checkNodeMayAnswer decides whether this node's copy may answer a statement.
func (s *Session) checkNodeMayAnswer(ctx context.Context, st plan.Statement) error {
	if s.db.o.Replication == nil || !st.TakesSnapshot() {
		return nil
	}
	if s.db.o.Standby && !st.ReadOnly() { // execute refuses the write
		return nil
	}
	if !s.hasSnapshot() {
		if err := s.awaitLatest(ctx); err != nil {
			return err
		}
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

// checkAge applies miracledb.max_age.
func (s *Session) checkAge() error {
	most, age := s.settings.Milliseconds("miracledb.max_age"), s.db.age()
	if most == 0 || age <= most || s.parsedSettings().Latest {
		return nil
	}
	e := errs.SQL(codes.CannotConnectNow, "this follower's data is %v old, which is above miracledb.max_age", age.Round(time.Millisecond))
	if age >= UnknownAge {
		e.Message = "this follower has not caught up with a leader since it started"
	}
	return e.WithHint("Connect to another node, or accept older data with SET miracledb.max_age = 0.")
}

// checkIsolation refuses SERIALIZABLE on a follower, which cannot take part in the leader's validation.
func (s *Session) checkIsolation(level string) error {
	if !s.db.o.Standby || isolation(level) != txn.Serializable {
		return nil
	}
	return s.db.needsLeader(codes.FeatureNotSupported, "cannot use serializable mode in a hot standby")
}

// noteUsed remembers a relation that a follower's transaction has locked. The leader does not know of that lock.
func (s *Session) noteUsed(rel *catalog.Relation) {
	if s.db.o.Standby && s.tx != nil && !slices.Contains(s.used, rel) {
		s.used = append(s.used, rel)
	}
}

// checkUsed fails if the leader has dropped or rewritten a table that this follower's transaction has locked, which the lock would have
// prevented on the leader. The table that now has the name would look empty in the transaction's snapshot.
func (s *Session) checkUsed() error {
	for _, rel := range s.used {
		if _, ok := s.snapshot().ByID(rel.ID); !ok {
			return errs.SQL(codes.SerializationFailure, "canceling statement due to conflict with recovery").
				WithDetail("The leader has dropped or rewritten %q, which this transaction uses.", rel.Name).WithHint("Retry the transaction.")
		}
	}
	return nil
}

// withRemedy gives an error about damaged data the hint that fits a cluster member. The hints of the stores only mention backups.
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

// commitRoles calls Changer.CommitRoles. If the statement is canceled, it still waits for the log for a grace period, as a commit does.
func (s *Session) commitRoles(ctx context.Context) (undo func(), err error) {
	if s.changer.Roles() == nil {
		return func() {}, nil
	}
	graceCtx, cancel := txn.WithGrace(ctx)
	defer cancel()
	if undo, err = s.changer.CommitRoles(graceCtx); err != nil && graceCtx.Err() != nil {
		err = txn.Undecided(s.db.o.Log).WithDetail("Only the transaction's changes of roles may take effect.")
	}
	return undo, err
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

// partialCommitError is the error of a transaction whose roles were committed, and cannot be taken back, when its leader changed.
func partialCommitError() error {
	return &errs.Error{Kind: errs.Unknown, State: codes.TransactionResolutionUnknown, Message: "the leader changed in the middle of the commit",
		Detail: "The transaction's changes of roles have taken effect, and its other changes have not."}
}
