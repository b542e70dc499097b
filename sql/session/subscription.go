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

// Subscriber runs subscriptions. connectors/postgres implements it.
type Subscriber interface {
	// Execute runs a statement through r and commits it.
	Execute(ctx context.Context, r *Replica, st *plan.Subscription) ([]sql.Notice, error)
	Status(id delta.RelationID) pgcatalog.SubscriptionStatus
	// Verify compares the tables of a subscription with the source's, and describes those that differ.
	Verify(ctx context.Context, sub *catalog.Subscription) (differences []string, err error)
}

// SetSubscriber is called once, before the first session opens, except on a follower.
func (d *Database) SetSubscriber(s Subscriber) { d.subscriber = s }

// SubscriptionStatus implements pgcatalog.Subscribed.
func (e *environment) SubscriptionStatus(id delta.RelationID) pgcatalog.SubscriptionStatus {
	if e.s.db.o.Standby {
		return pgcatalog.SubscriptionStatus{State: "standby", Hint: "Subscriptions run on the leader."}
	}
	return e.s.db.subscriber.Status(id)
}

// subscription runs a statement about a subscription in a transaction of its own, because no rollback undoes its effects on the source.
func (s *Session) subscription(ctx context.Context, st *plan.Subscription) error {
	if !s.who().Super {
		return denied("must be superuser to create, alter or drop subscriptions")
	}
	if s.inExplicitBlock || s.hasUncommittedWrites() || s.changer.Roles() != nil {
		return errs.SQL(codes.ActiveSQLTransaction, "%s cannot run inside a transaction block", st.Tag())
	}
	if err := s.commit(ctx); err != nil { // releases the locks of earlier statements of the same message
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

// checkNonTransactionalCall fails unless the session may call a function whose effects no rollback undoes, and which may wait for the session's locks.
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

// verifySubscription is verify_subscription(name).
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

// resyncTable is resync_table(regclass, copy_data).
func (s *Session) resyncTable(id delta.RelationID, copies bool) error {
	if err := s.mayManage("resync_table()"); err != nil {
		return err
	}
	rel, err := s.relationOf(id)
	if err != nil {
		return err
	}
	for _, sub := range s.snapshot().Subscriptions() {
		if slices.ContainsFunc(s.db.subscriber.Status(sub.ID).Tables, func(t pgcatalog.SubscribedTable) bool { return t.Topic == rel.Topic }) {
			return s.executeSubscription(s.statementContext(), &plan.Subscription{What: plan.ResyncTable, Name: sub.Name, Table: rel, Flags: map[string]bool{"copy_data": copies}})
		}
	}
	return errs.SQL(codes.ObjectNotInPrerequisiteState, "no subscription replicates %q", rel.Name).WithHint("ALTER SUBSCRIPTION ... REFRESH PUBLICATION adds tables.")
}

// PutSubscription defines a subscription. A new one gets its id, its database and its progress table.
func (r *Replica) PutSubscription(ctx context.Context, sub *catalog.Subscription) error {
	return r.s.changer.PutSubscription(ctx, sub)
}

// SetSubscriptionOwner gives a subscription to another superuser.
func (r *Replica) SetSubscriptionOwner(ctx context.Context, sub *catalog.Subscription, name plan.RoleName) error {
	return r.s.changer.SetSubscriptionOwner(ctx, sub, name)
}

// DropSubscription removes a subscription and its progress table. The replicated tables stay.
func (r *Replica) DropSubscription(ctx context.Context, sub *catalog.Subscription) error {
	return r.s.changer.DropSubscription(ctx, sub)
}
