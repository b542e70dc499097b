package session

import (
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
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
	if s.block || s.tx != nil && s.tx.Dirty() || s.changer.Roles() != nil {
		return errs.SQL(codes.ActiveSQLTransaction, "%s cannot run inside a transaction block", st.Tag())
	}
	if err := s.commit(ctx); err != nil { // releases the locks of earlier statements of the same message
		return err
	}
	r := s.db.Replica(s.database, s.who().Role.OID)
	defer r.Close()
	notices, err := s.db.subscriber.Execute(ctx, r, st)
	s.notices = append(s.notices, notices...)
	s.reader.Saw(s.db.o.Log.End())
	return err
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
