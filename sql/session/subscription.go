package session

import (
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/pgcatalog"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file has the statements and functions that manage subscriptions, which replicate tables from a PostgreSQL server, the source. The session
// checks the privileges, and a Subscriber does the work.

// Subscriber runs the subscriptions (CREATE SUBSCRIPTION), which replicate tables from PostgreSQL. connectors/postgres implements it.
type Subscriber interface {
	// Execute runs a CREATE, ALTER or DROP SUBSCRIPTION in the session r, and commits it.
	Execute(ctx context.Context, r *Replica, st *plan.Subscription) ([]sql.Notice, error)
	Status(id delta.RelationID) pgcatalog.SubscriptionStatus
	// Verify compares the tables of a subscription with those in the source database, and returns a description of each difference.
	Verify(ctx context.Context, sub *catalog.Subscription) (differences []string, err error)
}

// SetSubscriber sets the component that runs subscriptions. It is called once, before the first session opens. A follower has no Subscriber.
func (d *Database) SetSubscriber(s Subscriber) { d.subscriber = s }

// SubscriptionStatus implements pgcatalog.Subscribed. It returns the state of a subscription for the system catalogs.
func (e *environment) SubscriptionStatus(id delta.RelationID) pgcatalog.SubscriptionStatus {
	if e.s.db.o.Standby {
		return pgcatalog.SubscriptionStatus{State: "standby", Hint: "Subscriptions run on the leader."}
	}
	return e.s.db.subscriber.Status(id)
}

// subscription runs CREATE, ALTER or DROP SUBSCRIPTION. The statement gets a transaction of its own, because no rollback undoes its effects on
// the source database.
func (s *Session) subscription(ctx context.Context, st *plan.Subscription) error {
	if !s.who().Super {
		return denied("must be superuser to create, alter or drop subscriptions")
	}
	if s.inExplicitBlock || s.hasUncommittedWrites() || s.changer.Roles() != nil {
		return errs.SQL(codes.ActiveSQLTransaction, "%s cannot run inside a transaction block", st.Tag())
	}
	// The statement runs in another session, which must not wait for the locks of earlier statements in this message. The commit releases them.
	if err := s.commit(ctx); err != nil {
		return err
	}
	return s.executeSubscription(ctx, st)
}

func (s *Session) executeSubscription(ctx context.Context, st *plan.Subscription) error {
	r := s.db.Replica(s.database, s.who().Role.OID)
	defer r.Close()
	notices, err := s.db.subscriber.Execute(ctx, r, st)
	s.notices = append(s.notices, notices...)
	s.reader.AdvanceReadPosition(s.db.o.Log.End())
	return err
}

// checkNonTransactionalCall fails unless the session may call a function that works outside its transaction. No rollback undoes such a function,
// and it could wait for the transaction's own locks. It is therefore refused in a transaction block, after a write, and in read-only mode.
func (s *Session) checkNonTransactionalCall(function string) error {
	if err := s.db.refuseOnStandby(function); err != nil {
		return err
	}
	if s.inReadOnly() || s.accessMode != sql.ReadsWrites {
		return errs.SQL(codes.ReadOnlySQLTransaction, "cannot execute %s in a read-only transaction", function)
	}
	if s.inExplicitBlock || s.hasUncommittedWrites() || s.changer.Roles() != nil {
		return errs.SQL(codes.ActiveSQLTransaction, "%s cannot run inside a transaction block", function)
	}
	return nil
}

func (s *Session) mayManage(function string) error {
	if !s.who().Super {
		return denied("must be superuser to call %s", function)
	}
	return s.checkNonTransactionalCall(function)
}

// verifySubscription implements verify_subscription(name). It warns of each difference from the source database, and returns true if there is none.
func (s *Session) verifySubscription(name string) (row.Value, error) {
	if err := s.mayManage("verify_subscription()"); err != nil {
		return row.Null, err
	}
	sub, ok := s.snapshot().Subscription(name)
	if !ok {
		return row.Null, errs.SQL(codes.UndefinedObject, "subscription %q does not exist", name)
	}
	differences, err := s.db.subscriber.Verify(s.statementContext(), sub)
	for _, text := range differences {
		s.warn(codes.Warning, "%s", text)
	}
	return row.NewBool(len(differences) == 0), err
}

// resyncTable implements resync_table(regclass, copy_data), which synchronizes one replicated table with the source database again.
func (s *Session) resyncTable(id delta.RelationID, copies bool) error {
	if err := s.mayManage("resync_table()"); err != nil {
		return err
	}
	rel, err := s.relationOf(id)
	if err != nil {
		return err
	}
	if name := s.SubscriptionOf(rel); name != "" {
		return s.executeSubscription(s.statementContext(), &plan.Subscription{What: plan.ResyncTable, Name: name, Table: rel, Flags: map[string]bool{"copy_data": copies}})
	}
	return errs.SQL(codes.ObjectNotInPrerequisiteState, "no subscription replicates %q", rel.Name).WithHint("ALTER SUBSCRIPTION ... REFRESH PUBLICATION adds tables.")
}

// SubscriptionOf returns the name of the subscription that replicates a table, or "".
func (s *Session) SubscriptionOf(rel *catalog.Relation) string {
	for _, sub := range s.snapshot().Subscriptions() {
		if s.db.subscriber != nil && slices.ContainsFunc(s.db.subscriber.Status(sub.ID).Tables, func(t pgcatalog.SubscribedTable) bool { return t.Topic == rel.Topic }) {
			return sub.Name
		}
	}
	return ""
}

// PutSubscription creates or replaces the definition of a subscription. A new subscription is assigned an id and a database, and gets a table
// that records its progress.
func (r *Replica) PutSubscription(ctx context.Context, sub *catalog.Subscription) error {
	return r.s.changer.PutSubscription(ctx, sub)
}

// SetSubscriptionOwner gives a subscription to another superuser.
func (r *Replica) SetSubscriptionOwner(ctx context.Context, sub *catalog.Subscription, name plan.RoleName) error {
	return r.s.changer.SetSubscriptionOwner(ctx, sub, name)
}

// DropSubscription removes a subscription and the table that records its progress. The replicated tables stay.
func (r *Replica) DropSubscription(ctx context.Context, sub *catalog.Subscription) error {
	return r.s.changer.DropSubscription(ctx, sub)
}
