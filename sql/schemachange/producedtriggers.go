package schemachange

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/views/catalog"
)

// beginGuarding holds the producers of a relation back until the commit if its new definition refuses records that the committed one
// accepts. A batch that was judged by the committed one could otherwise follow the commit in the log.
func (d *definer) beginGuarding(rel *catalog.Relation) error {
	committed, exists := d.s.db.o.Catalog.Current().ByTopic(rel.Topic)
	refuses := func(r *catalog.Relation) bool { return r != nil && r.Options["on_fault"] == "refuse" }
	beginsRefusing := refuses(rel) && !refuses(committed)
	if d.s.db.shared() && beginsRefusing {
		return errs.SQL(codes.FeatureNotSupported, "on_fault = 'refuse' is not supported with --brokers").
			WithDetail("The cluster acknowledges a record before the server reads it.").WithHint("Watch %s%s instead.", rel.Name, catalog.RejectedSuffix)
	}
	if d.s.db.shared() || !exists || !committed.IsTableOrStream() {
		return nil
	}
	beginsGuarding := func(e catalog.Event) bool {
		return rel.GuardingTrigger(e, false) != nil && committed.GuardingTrigger(e, false) == nil
	}
	if !beginsRefusing && !slices.ContainsFunc([]catalog.Event{catalog.OnInsert, catalog.OnUpdate, catalog.OnDelete}, beginsGuarding) {
		return nil
	}
	return d.freeze(committed.ID)
}

// keepsTriggers refuses a definition whose triggers would have to guard records that cannot be refused: those that a Kafka cluster has
// acknowledged, and those of a publication.
func (d *definer) keepsTriggers(r *catalog.Record) error {
	rel := r.Relation
	if rel == nil || !rel.IsTableOrStream() || rel.Temporary() {
		return nil
	}
	if err := d.beginGuarding(rel); err != nil {
		return err
	}
	events := catalog.OnInsert
	if d.s.db.shared() {
		events = catalog.OnChange
	}
	trigger := rel.GuardingTrigger(events, false)
	if trigger == nil {
		return nil
	}
	// A stored definition with such a trigger must stay alterable, because a start redefines relations.
	stored, ok := d.s.snapshot().ByTopic(rel.Topic)
	if ok && stored.GuardingTrigger(events, false) != nil && len(rel.Triggers) <= len(stored.Triggers) {
		return nil
	}
	if d.s.db.shared() {
		return errs.SQL(codes.FeatureNotSupported, "trigger %q cannot guard %q against the producers of a Kafka cluster", trigger.Name, rel.Name).
			WithDetail("The cluster acknowledges their records, and no trigger runs for them.").
			WithHint("Give the table the option %s = '%s'.", catalog.TriggersOption, catalog.SQLOnly)
	}
	if p := d.s.snapshot().PublicationInto(rel.TopicName); p != nil {
		return CheckTriggers(p, rel)
	}
	return nil
}

// CheckTriggers fails if the records of a publication would pass a trigger of the relation whose topic they go to. rel may be nil.
func CheckTriggers(p *catalog.Publication, rel *catalog.Relation) error {
	if rel == nil {
		return nil
	}
	trigger := rel.GuardingTrigger(catalog.OnInsert, false)
	if trigger == nil {
		return nil
	}
	return errs.SQL(codes.FeatureNotSupported, "trigger %q on %q cannot run for the records of publication %q", trigger.Name, rel.Name, p.Name).
		WithHint("Give the stream the option %s = '%s'.", catalog.TriggersOption, catalog.SQLOnly)
}
