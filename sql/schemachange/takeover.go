package schemachange

import (
	"context"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// sharedLog is a log on a cluster that has topics of other programs too.
type sharedLog interface {
	// Foreign reports whether the cluster has a topic of the name that the log has not created.
	Foreign(ctx context.Context, name string) (bool, error)
}

// mayTakeOver fails with 42501 unless the session's role may put a relation of its own over the topic of a name. A name that no topic has is free.
func (d *definer) mayTakeOver(name string) error {
	s := d.s
	if s.who().Super {
		return nil
	}
	t, exists := s.db.o.Log.Topic(name)
	if own := s.session.Tx().Topic(t.ID); exists && own != nil && own.Dropped {
		return nil
	}
	if shared, ok := s.db.o.Log.(sharedLog); ok && !exists {
		var err error
		if exists, err = shared.Foreign(s.session.Context(), name); err != nil {
			return err
		}
	}
	if !exists && name != log.SchemasTopic { // the registry creates its topic when it first needs it
		return nil
	}
	raw, _ := s.snapshot().ByTopic(t.ID)
	return s.who().MayTakeOver(s.snapshot(), name, raw)
}

// mayShadow is mayTakeOver for a relation of any kind that gets the name of a topic without a schema, and would answer the queries of its readers.
func (d *definer) mayShadow(rel *catalog.Relation) error {
	if rel == nil {
		return nil
	}
	if raw, ok := d.s.snapshot().Lookup(rel.Schema, rel.Name); ok && raw.Kind == catalog.Raw && raw.ID != rel.ID {
		return d.mayTakeOver(raw.TopicName)
	}
	return nil
}
