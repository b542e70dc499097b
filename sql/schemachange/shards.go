package schemachange

import (
	"maps"
	"strconv"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// shardTopic records a new sharded stream's number of partitions, and marks its topic. before is that topic if the log has it already.
func (d *definer) shardTopic(rel *catalog.Relation, topic *log.TopicRecord, before *log.Topic) error {
	_, topic.Sharded = rel.ShardKey()
	if before != nil && d.s.db.shared() && (topic.Sharded || before.Sharded) {
		return errs.SQL(codes.FeatureNotSupported, "declaring %q over topic %q is not supported: the database has read that topic already, and one of them is sharded", rel.Name, topic.Name).
			WithHint("Name another topic, or drop the topic's relation first. That deletes the topic unless another program has created it.")
	}
	if topic.Sharded {
		rel.Options = maps.Clone(rel.Options)
		rel.Options["partitions"] = strconv.Itoa(int(topic.Partitions))
	}
	return nil
}

// keepsShards refuses a definition that needs all rows of a sharded stream in one place.
func (d *definer) keepsShards(r *catalog.Record) error {
	snap := d.s.snapshot()
	if r.Member != nil && !r.Dropped {
		if rel, ok := snap.ByID(r.Member.Relation); ok {
			return mayPublishShards(snap, r.Member, rel)
		}
	}
	rel := r.Relation
	if rel == nil || r.Dropped || !snap.Sharded(rel) {
		return nil
	}
	switch {
	case d.temporary || rel.Temporary():
		if rel.Kind != catalog.View {
			return errs.SQL(codes.FeatureNotSupported, "a temporary relation cannot be sharded")
		}
	case len(rel.ForeignKeys) > 0:
		return snap.RefuseSharded(rel, "a foreign key")
	case rel.Constrained():
		return snap.RefuseSharded(rel, "a unique index")
	}
	for _, m := range snap.Members(func(m *catalog.Member) bool { return m.Relation == rel.ID }) {
		if err := mayPublishShards(snap, m, rel); err != nil {
			return err
		}
	}
	return nil
}

// mayPublishShards refuses every publication of a sharded relation but the export of a stream, which a dump restores as an inactive one.
func mayPublishShards(snap *catalog.Snapshot, m *catalog.Member, rel *catalog.Relation) error {
	switch {
	case !snap.Sharded(rel), m.Topic == "" && rel.Kind == catalog.Stream:
		return nil
	case rel.Kind == catalog.Stream:
		return snap.RefuseSharded(rel, "a publication to a topic")
	}
	return errs.SQL(codes.FeatureNotSupported, "a publication is not supported for sharded relation %q", rel.Name).
		WithDetail("Each node has only its shard of the rows.").WithHint("Export the sharded stream itself, with format = 'iceberg'.")
}
