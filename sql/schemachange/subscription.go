package schemachange

import (
	"context"
	"fmt"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// PutSubscription defines a subscription. A new one gets its id, its database and its progress table.
func (s *Changer) PutSubscription(ctx context.Context, sub *catalog.Subscription) error {
	d, err := s.defineAlone(ctx)
	if err != nil {
		return err
	}
	if other, taken := s.snapshot().Subscription(sub.Name); taken && other.ID != sub.ID {
		return errs.SQL(codes.DuplicateObject, "subscription %q already exists", sub.Name)
	}
	if sub.ID == 0 {
		sub.ID, sub.Progress, sub.Database = d.id(), d.id(), s.session.Database()
		if err := d.addProgress(sub); err != nil {
			return err
		}
	}
	if log.LevelOf(s.db.o.Log) < log.LevelExact { // A leader of the previous release would complete a copy and leave it in the list.
		sub.Copying = nil
	}
	return d.add(&catalog.Record{ID: sub.ID, Subscription: sub})
}

// addProgress creates a subscription's progress table. Its topic is compacted, since each source transaction adds a record to it.
func (d *definer) addProgress(sub *catalog.Subscription) error {
	rel := &catalog.Relation{ID: sub.Progress, Schema: "pg_catalog", Name: fmt.Sprintf("miracledb_subscription_%d", sub.ID), Kind: catalog.Table,
		Columns: []catalog.Column{{Name: "key", Type: row.T(row.Int8), NotNull: true}, {Name: "state", Type: row.T(row.Text), NotNull: true}},
		Key:     []int{0}, Topic: newTopicID(), TopicName: fmt.Sprintf("%s%d", subscriptionTopic, sub.ID),
		Access: catalog.Access{Owner: d.s.who().Role.OID}} // with an owner named, default privileges do not apply
	rel.KeyName = rel.Name + "_pkey"
	d.number(rel)
	topic := d.s.topicOf(rel)
	topic.Config = map[string]string{cleanupPolicy: "compact"}
	return d.add(&catalog.Record{ID: rel.ID, Relation: rel, Topic: topic})
}

// SetSubscriptionOwner gives a subscription to another superuser.
func (s *Changer) SetSubscriptionOwner(ctx context.Context, sub *catalog.Subscription, name plan.RoleName) error {
	to, err := s.roleNamed(s.roles(), name)
	if err != nil {
		return err
	}
	if !to.Superuser {
		return denied("the owner of subscription %q must be a superuser", sub.Name)
	}
	return s.setOwner(ctx, &plan.SetOwner{Object: plan.Object{Class: catalog.ClassRelation, ID: sub.Progress, Name: sub.Name}, To: name})
}

// DropSubscription removes a subscription and its progress table. The replicated tables stay.
func (s *Changer) DropSubscription(ctx context.Context, sub *catalog.Subscription) error {
	d, err := s.defineAlone(ctx)
	if err != nil {
		return err
	}
	if err := d.add(&catalog.Record{ID: sub.ID, Subscription: sub, Dropped: true}); err != nil {
		return err
	}
	if progress, ok := s.snapshot().ByID(sub.Progress); ok {
		return d.dropRelation(ctx, progress)
	}
	return nil
}

// keepsSubscriptions fails when rel is a progress table, so that DROP DATABASE and DROP OWNED leave no slot behind at a source.
func (d *definer) keepsSubscriptions(rel *catalog.Relation) error {
	for _, sub := range d.s.snapshot().Subscriptions() {
		if sub.Progress == rel.ID {
			return errs.SQL(codes.ObjectInUse, "subscription %q depends on what would be dropped", sub.Name).
				WithHint("Run DROP SUBSCRIPTION %s in its database first.", sql.Quote(sub.Name))
		}
	}
	return nil
}
