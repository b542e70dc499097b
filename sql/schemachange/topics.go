package schemachange

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

const cleanupPolicy = "cleanup.policy"

const (
	// wholeCatalog makes Sequencer.AwaitRelation wait for all definitions instead of the changes of one relation.
	wholeCatalog delta.RelationID = 0
	// sessionOwner makes addRawTopic give the topic to the session's role, with that role's default privileges.
	sessionOwner = 0
)

// CreateTopic creates a topic for a Kafka client, and the raw relation by which SQL shows a topic without a schema. It is a commit of its
// own, and waits for no open transaction.
func (s *Changer) CreateTopic(ctx context.Context, name string, partitions int32, config map[string]string) (log.Topic, error) {
	return s.createTopic(ctx, name, func(d *definer) error {
		return d.addRawTopic(log.Topic{Name: name, Partitions: partitions, Config: config}, sessionOwner)
	})
}

// createTopic commits the topic that add defines. Errors: Exists, and those of add.
func (s *Changer) createTopic(ctx context.Context, name string, add func(*definer) error) (log.Topic, error) {
	unlock, err := s.db.lockNames(ctx)
	if err != nil {
		return log.Topic{}, err
	}
	defer unlock()
	if err := s.db.o.Sequencer.AwaitRelation(ctx, wholeCatalog); err != nil {
		return log.Topic{}, err
	}
	s.session.Begin()
	def := &definer{s: s, ctx: ctx, unlocked: true}
	if _, ok := s.db.o.Log.Topic(name); ok {
		return log.Topic{}, errs.New(errs.Exists, "topic %q exists", name)
	}
	if err := add(def); err != nil {
		return log.Topic{}, err
	}
	if err := s.session.Commit(ctx); err != nil {
		return log.Topic{}, err
	}
	t, ok := s.db.o.Log.Topic(name)
	if !ok {
		return log.Topic{}, errs.New(errs.Internal, "topic %q was created but cannot be found", name)
	}
	return t, nil
}

// addRawTopic makes a topic and its raw relation. owner is a role's OID, or sessionOwner.
func (d *definer) addRawTopic(t log.Topic, owner uint32) error {
	rel := &catalog.Relation{ID: d.id(), Schema: "public", Name: t.Name, Kind: catalog.Raw,
		Columns: catalog.RawColumns, Topic: newTopicID(), TopicName: t.Name, Access: catalog.Access{Owner: owner}}
	if _, taken := d.s.snapshot().Lookup(rel.Schema, rel.Name); taken {
		return errs.SQL(codes.DuplicateRelation, "the name %q belongs to a relation without a topic of that name", t.Name).WithHint("Name another topic.")
	}
	topic := &log.TopicRecord{ID: rel.Topic.String(), Name: t.Name, Partitions: t.Partitions, Config: t.Config, Vacant: slices.Contains(d.vacant, t.Name)}
	return d.add(&catalog.Record{ID: rel.ID, Relation: rel, Topic: topic})
}

// lockTopic returns the relation of a topic, once no other definition can change it or come to depend on it.
func (s *Changer) lockTopic(ctx context.Context, topic log.Topic) (*definer, *catalog.Relation, error) {
	def, err := s.defineShared(ctx)
	if err != nil {
		return nil, nil, err
	}
	for locked := delta.RelationID(0); ; { // a rewrite gives the topic to another relation
		rel, ok := s.snapshot().ByTopic(topic.ID)
		if !ok {
			return nil, nil, errs.New(errs.NotFound, "topic %q does not exist", topic.Name)
		}
		if rel.ID == locked {
			return def, rel, nil
		}
		if err := def.lockTable(rel, txn.ShareUpdateExclusive); err != nil {
			return nil, nil, err
		}
		if err := def.take(definitionLocks{shapeLock(rel.ID): true}); err != nil {
			return nil, nil, err
		}
		locked = rel.ID
	}
}

// AlterTopic changes the partitions and settings of a topic for a Kafka client, in a commit of its own. A table's topic may be compacted,
// but retention never deletes its records.
func (s *Changer) AlterTopic(ctx context.Context, topic log.Topic, change func(*log.Topic) error) error {
	def, rel, err := s.lockTopic(ctx, topic)
	if err != nil {
		return err
	}
	t, known := s.db.o.Log.TopicByID(topic.ID)
	if !known {
		return errs.New(errs.NotFound, "topic %q does not exist", topic.Name)
	}
	_, wasCompacted := t.Cleanup()
	if err := change(&t); err != nil {
		return err
	}
	if err := log.CheckConfig(t.Config); err != nil {
		return err
	}
	if rel.Kind == catalog.Table {
		if err := s.checkCleanup(rel, &t, wasCompacted); err != nil {
			return err
		}
	}
	record := &log.TopicRecord{ID: t.ID.String(), Name: t.Name, Partitions: t.Partitions, Config: t.Config}
	next := clone(rel)
	followTopic(next, t.Config)
	if err := def.add(&catalog.Record{ID: rel.ID, Relation: next, Topic: record}); err != nil {
		return err
	}
	return s.session.Commit(ctx)
}

// checkCleanup refuses the new settings t of a table's topic if they would lose rows. It sets a missing cleanup.policy to empty, which
// keeps all records. compacted says that the topic's earlier settings asked for compaction too.
func (s *Changer) checkCleanup(rel *catalog.Relation, t *log.Topic, compacted bool) error {
	if _, set := t.Config[cleanupPolicy]; !set {
		t.Config = maps.Clone(t.Config)
		if t.Config == nil {
			t.Config = map[string]string{}
		}
		t.Config[cleanupPolicy] = ""
	}
	refuse := func(why string) error {
		return errs.New(errs.Invalid, "%w: topic %q belongs to table %q, and %s", log.ErrInvalidConfig, t.Name, rel.Name, why)
	}
	cut, compact := t.Cleanup()
	if cut {
		return refuse("its records are the rows: they cannot be deleted, and cleanup.policy may only be compact or empty")
	}
	if !compact || compacted {
		return nil
	}
	if rel.Constrained() {
		return refuse("cannot be compacted while it has UNIQUE or FOREIGN KEY constraints: which records they accept depends on those that compaction would remove")
	}
	if referring := s.snapshot().Referring(rel.ID); len(referring) > 0 {
		return refuse(fmt.Sprintf("cannot be compacted while table %q refers to it: which of that table's records are accepted depends on those that compaction would remove", referring[0].Name))
	}
	return nil
}

// DropTopic removes a topic for a Kafka client: only one without a schema, since a table is dropped by SQL.
func (s *Changer) DropTopic(ctx context.Context, topic log.Topic) error {
	def, rel, err := s.lockTopic(ctx, topic)
	if err != nil {
		return err
	}
	if rel.Kind != catalog.Raw {
		return errs.New(errs.Denied, "topic %q belongs to %s %q: use DROP TABLE", topic.Name, rel.Kind, rel.Name)
	}
	if err := def.unread(rel); err != nil {
		return err
	}
	def.deletesTopics = true
	if err := def.dropRelation(ctx, rel); err != nil {
		return err
	}
	return s.session.Commit(ctx)
}
