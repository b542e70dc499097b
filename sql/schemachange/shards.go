package schemachange

import (
	"cmp"
	"maps"
	"strconv"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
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
		if rel.Options["partitions"] == "" && topic.Partitions == 1 && d.s.db.shared() {
			d.s.warn(codes.Warning, "sharded stream %q has one partition, so one shard holds all its rows: declare it with the option partitions", rel.Name)
		}
		rel.Options["partitions"] = strconv.Itoa(int(topic.Partitions))
		if key, _ := rel.ShardKey(); rel.Columns[key].Hidden {
			rel.Partitioner = catalog.ByPartition
		} else if name := rel.Options[mapping.Partitioner]; name != "murmur2" {
			rel.Partitioner = name
		}
		d.warnOfMisplaced(rel, topic.Name)
	}
	return nil
}

// warnOfMisplaced warns if the newest records of a topic that a Kafka cluster already has are not in the partitions of their shard keys.
func (d *definer) warnOfMisplaced(rel *catalog.Relation, topic string) {
	shared := d.s.db.o.Log.Shared()
	if shared == nil {
		return
	}
	ctx := d.s.session.Context()
	if l, t, err := shared.Peek(ctx, topic); err == nil { // followExisting has reported any other fault than a missing topic
		if misplaced, sampled := ingest.CountMisplaced(ctx, l, t, rel); misplaced > 0 {
			d.s.warn(codes.Warning, "%d of the newest %d records of topic %q are not in the partition of their shard key, and are rejected: "+
				"declare the producers' partitioner, or shard_key = '_partition' to take records where they are", misplaced, sampled, topic)
		}
	}
}

// checkPartitioner refuses to change the partitioner by which a sharded stream's rows were placed.
func (d *definer) checkPartitioner(rel *catalog.Relation) error {
	before, altered := d.s.snapshot().ByID(rel.ID)
	name := rel.Options[mapping.Partitioner]
	changesOption := altered && before.Options[mapping.Partitioner] != name
	if !changesOption || rel.Partitioner == catalog.ByPartition {
		return nil
	}
	if cmp.Or(name, "murmur2") == cmp.Or(rel.Partitioner, "murmur2") { // The option names the partitioner that has placed the rows.
		return nil
	}
	return errs.SQL(codes.FeatureNotSupported, "cannot change the partitioner of sharded stream %q", rel.Name).
		WithHint("Create another stream, and copy the rows with INSERT ... SELECT.")
}

// keepsShards refuses a definition that needs all rows of a sharded stream in one place.
func (d *definer) keepsShards(r *catalog.Record) error {
	snap := d.s.snapshot()
	if r.Member != nil && !r.Dropped {
		if rel, ok := snap.ByID(r.Member.Relation); ok {
			return d.mayPublishShards(r.Member, rel)
		}
	}
	rel := r.Relation
	if rel == nil || r.Dropped || !snap.Sharded(rel) {
		return nil
	}
	if err := d.checkPartitioner(rel); err != nil {
		return err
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
		if err := d.mayPublishShards(m, rel); err != nil {
			return err
		}
	}
	return nil
}

// mayPublishShards refuses to publish a sharded relation unless each shard can send its own changes.
func (d *definer) mayPublishShards(m *catalog.Member, rel *catalog.Relation) error {
	switch {
	case !d.s.snapshot().Sharded(rel), m.Topic == "" && rel.Kind == catalog.Stream:
		return nil
	case m.Table != "":
		return errs.SQL(codes.FeatureNotSupported, "an export to Iceberg is not supported for sharded relation %q", rel.Name).
			WithDetail("Each node has only its shard of the rows.").WithHint("Export the sharded stream itself, or publish to a topic.")
	}
	return rel.RefuseMerged("a publication")
}

// placeKeptRows follows a new definition of a materialized view that keeps stored rows. They stay in their shards, so the view cannot
// gain a column that tells a row's shard.
func (d *definer) placeKeptRows(view *catalog.Relation) error {
	if view == nil || view.Kind != catalog.MaterializedView || !d.s.db.shared() {
		return nil
	}
	committed := d.s.db.o.Catalog.Current()
	old, ok := committed.ByID(view.ID)
	if !ok {
		old, ok = committed.ByID(view.Replaces)
	}
	if !ok || !view.KeepsRows && !d.continued[old.ID] {
		return nil
	}
	oldKey, oldPlacement := old.Placement()
	key, placement := view.Placement()
	samePlacement := key == oldKey && placement == oldPlacement
	switch {
	case (old.Spread == nil) != (view.Spread == nil):
	case key < 0: // No column tells a row's shard.
		return nil
	case samePlacement && (committed.PlacedByKey(old.ID) || view.SameRows(old)):
		return nil
	case !view.Spread.ByKey:
		view.Spread = &catalog.Spread{}
		return nil
	}
	return d.settledError(old, "stored rows must be kept").WithDetail("The new query would place them in other shards.")
}
