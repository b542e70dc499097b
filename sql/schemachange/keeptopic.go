package schemachange

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file decides whether a topic ends with its relation. It does if the relation is known to have created it, or if the user asks for
// that: with keep_topic = false, DROP FOREIGN TABLE or Kafka's DeleteTopics. Any other topic stays, as a raw relation.

// keepsTopic reports whether the topic of a relation that the statement drops must outlive it.
func (d *definer) keepsTopic(ctx context.Context, rel *catalog.Relation) (bool, error) {
	if _, isStored := d.s.db.o.Log.TopicByID(rel.Topic); !isStored || rel.Topic.IsZero() || d.deletesTopics {
		return false, nil
	}
	if keep, isGiven := rel.Options[catalog.KeepTopic]; isGiven {
		return keep == "true", nil
	}
	created, err := d.s.createdTopic(ctx, rel)
	return !created, err
}

// mayDeleteTopic refuses a new keep_topic = false for another program's topic in a Kafka cluster, which no DROP deletes. rel may be nil.
func (d *definer) mayDeleteTopic(rel *catalog.Relation) error {
	asksForIt := func(r *catalog.Relation) bool { return r != nil && r.Options[catalog.KeepTopic] == "false" }
	if !asksForIt(rel) || !d.s.db.shared() || !rel.OverExternalTopic || slices.Contains(d.vacant, rel.TopicName) {
		return nil
	}
	if committed, _ := d.s.db.o.Catalog.Current().ByTopic(rel.Topic); asksForIt(committed) {
		return nil
	}
	return errs.SQL(codes.FeatureNotSupported, "keep_topic = false is not supported for a topic that the Kafka cluster had already").
		WithHint("Delete the topic in the cluster, after DROP TABLE.")
}

// createdTopic reports whether a relation is known to have created its topic. For a definition of an earlier release, the catalog's topic
// has the answer.
func (s *Changer) createdTopic(ctx context.Context, rel *catalog.Relation) (bool, error) {
	if rel.CreatedTopic || rel.Starts != nil || !rel.IsTableOrStream() {
		return rel.CreatedTopic, nil
	}
	return s.isTopicOfRelation(ctx, rel.Topic)
}

// isTopicOfRelation reports whether some table or stream is known to have created a topic.
func (s *Changer) isTopicOfRelation(ctx context.Context, topic log.TopicID) (bool, error) {
	if _, isRead := s.topicOrigins[topic.String()]; !isRead {
		origins, err := readTopicOrigins(ctx, s.db.o.Log)
		if err != nil {
			return false, err
		}
		s.topicOrigins = origins
	}
	return s.topicOrigins[topic.String()], nil
}

// readTopicOrigins returns, by the id of each topic in the catalog's history, whether a table or stream is known to have created it.
func readTopicOrigins(ctx context.Context, l log.Log) (map[string]bool, error) {
	origins, isPruned := map[string]bool{}, false
	var withoutStarts []string
	reader := catalog.ReadTopic(l, 0)
	for reader.Next(ctx) {
		for _, r := range reader.Records {
			isPruned = isPruned || r.Prune != nil
			if r.Topic == nil {
				continue
			}
			if _, seen := origins[r.Topic.ID]; seen {
				continue
			}
			origins[r.Topic.ID] = r.Relation.IsTableOrStream() && r.Relation.Starts == nil
			if origins[r.Topic.ID] && r.Relation.Mapping == catalog.ReleasedSemantics {
				withoutStarts = append(withoutStarts, r.Topic.ID)
			}
		}
	}
	// The oldest releases record no Starts. Only an earlier raw relation shows that they took a topic over, and pruning removes its record.
	if isPruned {
		for _, id := range withoutStarts {
			origins[id] = false
		}
	}
	return origins, reader.Err()
}

// dropWithTopic ends a relation, and its topic unless that is kept.
func (d *definer) dropWithTopic(ctx context.Context, rel *catalog.Relation) error {
	s, r := d.s, &catalog.Record{ID: rel.ID, Dropped: true}
	keeps, err := d.keepsTopic(ctx, rel)
	if err != nil {
		return err
	}
	if !keeps {
		if r.Topic = s.topicOf(rel); r.Topic != nil {
			r.Topic.Dropped = true
		}
		return d.add(r)
	}
	if s.session.Tx().Changed(rel.ID) {
		return errs.SQL(codes.ObjectInUse, "cannot drop table %s and keep its topic: this transaction has changed its rows", rel.Name).WithHint("Commit first.")
	}
	if err := d.reportCascades(rel); err != nil {
		return err
	}
	if err := d.repeatOutdatedRows(rel); err != nil {
		return err
	}
	if err := d.add(r); err != nil {
		return err
	}
	return d.keepTopic(rel)
}

// keepTopic gives the topic of a dropped relation a raw relation in the first database, which only the owner may read.
func (d *definer) keepTopic(rel *catalog.Relation) error {
	s := d.s
	topic := s.topicOf(rel)
	// The records must wait for the next declaration: a table's are not compacted by the bytes of their keys, and a stream's do not begin to expire.
	config := map[string]string{}
	maps.Copy(config, topic.Config)
	if rel.Kind == catalog.Table {
		config[cleanupPolicy] = ""
	} else if rel.Kind == catalog.Stream && config[retentionMS] == "" && !s.db.shared() {
		config[retentionMS] = "-1"
	}
	topic.Config = config
	raw := &catalog.Relation{ID: d.id(), Schema: "public", Name: topic.Name, Kind: catalog.Raw, Columns: catalog.RawColumns,
		Topic: rel.Topic, TopicName: topic.Name, Rekeyed: rel.Rekeyed, FormerNames: listFormerNames(rel), Access: catalog.Access{Owner: rel.Owner}}
	for i := 2; ; i++ {
		if _, taken := s.snapshot().In(catalog.DatabaseID).Lookup(raw.Schema, raw.Name); !taken {
			break
		}
		raw.Name = fmt.Sprintf("%s-%d", topic.Name, i)
	}
	s.raise("NOTICE", errs.SQL(codes.SuccessfulCompletion, "topic %q stays, as relation %q", topic.Name, raw.Name).
		WithHint("CREATE TABLE over it reads its records again, and DROP FOREIGN TABLE deletes them."))
	d.kept = raw.ID
	return d.add(&catalog.Record{ID: raw.ID, Relation: raw, Topic: topic})
}

// disownTopics ends DROP OWNED, which deletes no raw topic. Those of the roles pass to the first superuser, so that the roles can be dropped.
func (d *definer) disownTopics(roles map[uint32]bool) error {
	candidates := slices.Clone(d.s.snapshot().Relations())
	for _, r := range d.s.session.Tx().Records() { // A topic that the statement has kept is in the first database.
		if r.Relation != nil {
			candidates = append(candidates, r.Relation)
		}
	}
	for _, candidate := range candidates {
		raw, exists := d.s.snapshot().ByID(candidate.ID)
		if !exists || raw.Kind != catalog.Raw || !roles[raw.OwnerID()] {
			continue
		}
		if err := d.store(object{class: raw.Class(), id: raw.ID, relation: raw}); err != nil {
			return err
		}
	}
	return nil
}
