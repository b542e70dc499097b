package schemachange

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/views/catalog"
)

// keepsTriggers refuses a definition whose triggers would have to guard a topic of a Kafka cluster. The cluster acknowledges its records,
// so they cannot be refused.
func (d *definer) keepsTriggers(r *catalog.Record) error {
	rel := r.Relation
	if rel == nil || !d.s.db.shared() || !rel.IsTableOrStream() || rel.Temporary() {
		return nil
	}
	trigger := rel.GuardingTrigger(catalog.OnChange, false)
	if trigger == nil {
		return nil
	}
	// A stored definition with such a trigger must stay alterable, because a start redefines relations.
	stored, ok := d.s.snapshot().ByTopic(rel.Topic)
	if ok && stored.GuardingTrigger(catalog.OnChange, false) != nil && len(rel.Triggers) <= len(stored.Triggers) {
		return nil
	}
	return errs.SQL(codes.FeatureNotSupported, "trigger %q cannot guard %q against the producers of a Kafka cluster", trigger.Name, rel.Name).
		WithDetail("The cluster acknowledges their records, and no trigger runs for them.").
		WithHint("Give the table the option %s = '%s'.", catalog.TriggersOption, catalog.SQLOnly)
}
