package schemachange

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// refuseOtherDatabase fails when another database of a Kafka cluster has created the topic of a name.
func (d *definer) refuseOtherDatabase(name string) error {
	shared := d.s.db.o.Log.Shared()
	if shared == nil {
		return nil
	}
	t, err := shared.Describe(d.s.session.Context(), name)
	if err == nil && t.Database != "" {
		return errs.SQL(codes.DuplicateObject, "topic %q belongs to database %q of the Kafka cluster", name, t.Database).
			WithHint("Name a topic with WITH (topic = '...'): another one, or this one to share it.")
	}
	return err
}

// mayTakeOver fails with 42501 unless the session's role may put a relation of its own over the topic of a name. A name that no topic has is free.
func (d *definer) mayTakeOver(name string) error {
	s := d.s
	t, exists := s.db.o.Log.Topic(name)
	if own := s.session.Tx().Topic(t.ID); exists && own != nil && own.Dropped {
		t, exists = log.Topic{}, false
	}
	if shared := s.db.o.Log.Shared(); shared != nil && !exists {
		there, err := shared.Describe(s.session.Context(), name)
		if err != nil {
			return err
		}
		if exists = there.Partitions > 0 && !there.Own; !exists {
			d.vacant = append(d.vacant, name)
		}
	}
	if s.who().Super || !exists && name != log.SchemasTopic { // the registry creates its topic when it first needs it
		return nil
	}
	raw, _ := s.snapshot().ByTopic(t.ID)
	return s.who().MayTakeOver(s.snapshot(), name, raw)
}

// mayShadow fails for a relation that would hide a topic without a schema by getting its name. One that takes the topic over has dropped
// the raw relation before.
func (d *definer) mayShadow(rel *catalog.Relation) error {
	if rel == nil {
		return nil
	}
	if raw, ok := d.s.snapshot().Lookup(rel.Schema, rel.Name); ok && raw.Kind == catalog.Raw && raw.ID != rel.ID {
		if err := d.mayTakeOver(raw.TopicName); err != nil {
			return err
		}
		return errs.SQL(codes.DuplicateRelation, "relation %q already exists", rel.Name).WithDetail("It shows the records of topic %q.", raw.TopicName)
	}
	return nil
}

// revealTopic gives a topic without a schema its name back, after the drop of a relation that an earlier release has let hide it.
func (d *definer) revealTopic(dropped *catalog.Relation) error {
	t, _ := d.s.db.o.Log.Topic(dropped.Name)
	raw, ok := d.s.snapshot().ByTopic(t.ID)
	if !ok || raw.Kind != catalog.Raw || raw.Name != dropped.Name || raw.Schema != dropped.Schema || d.s.session.Database() != catalog.DatabaseID {
		return nil
	}
	if _, isNamed := d.s.snapshot().Lookup(raw.Schema, raw.Name); isNamed {
		return nil
	}
	return d.add(&catalog.Record{ID: raw.ID, Relation: clone(raw), Topic: d.s.topicOf(raw)})
}
