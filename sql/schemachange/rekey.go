package schemachange

import (
	"fmt"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/views/catalog"
)

// errRekey refuses a view that the shards could maintain over copies of its streams with other shard keys. The hint has the statements
// that create those copies.
func errRekey(view *catalog.Relation, keys []dist.Rekey) error {
	_, placement := keys[0].Stream.Placement()
	fits := func(k dist.Rekey) bool {
		column, p := k.Stream.Placement()
		return column == k.Column && p == placement && k.Stream.PlacedByKey()
	}
	for _, k := range keys { // the copies follow a stream that has the right key already
		if column, p := k.Stream.Placement(); column == k.Column {
			placement = p
		}
	}
	var needs, statements []string
	for i, k := range keys {
		if !fits(k) && slices.Index(keys, k) == i {
			needs = append(needs, fmt.Sprintf("%q by %q", k.Stream.Name, k.Stream.Columns[k.Column].Name))
			statements = append(statements, rekeyStatements(k, placement))
		}
	}
	if needs == nil {
		return dist.ErrNotSplit(view, "It needs rows of several shards at once.")
	}
	refusal := dist.ErrNotSplit(view, "It needs the rows of "+strings.Join(needs, " and of ")+", which the shards hold by another key.")
	if view.Final {
		return refusal.WithHint("Have the producers use that key. A copy with another shard key has no reliable watermark, but a view without emit = 'on_window_close' can read one.")
	}
	return refusal.WithHint("Read a copy with that shard key instead, which leaves out rows whose key is NULL: %s", strings.Join(statements, " "))
}

// rekeyStatements returns the SQL that sends a stream through Kafka into a stream with another shard key.
func rekeyStatements(k dist.Rekey, placement catalog.Placement) string {
	literal := func(s string) string { return "'" + strings.ReplaceAll(s, "'", "''") + "'" }
	qualified := func(name string) string { return sql.Quote(k.Stream.Schema) + "." + sql.Quote(name) }
	key := k.Stream.Columns[k.Column].Name
	name := k.Stream.Name + "_by_" + key
	topic := literal(TopicName(k.Stream.Schema, name))
	options := fmt.Sprintf("append_only, topic = %s, partitions = %d, shard_key = %s", topic, placement.Partitions, literal(key))
	if placement.Partitioner != "" && placement.Partitioner != catalog.ByPartition {
		options += ", partitioner = " + literal(placement.Partitioner)
	}
	for _, option := range []string{"event_time", "retention"} {
		if value := k.Stream.Options[option]; value != "" {
			options += ", " + option + " = " + literal(value)
		}
	}
	return fmt.Sprintf("CREATE TABLE %s (LIKE %s) WITH (%s); CREATE PUBLICATION %s FOR TABLE %[2]s WHERE (%[5]s IS NOT NULL) WITH (topic = %s, copy_data = true);",
		qualified(name), qualified(k.Stream.Name), options, sql.Quote(name), sql.Quote(key), topic)
}

// keepsWatermark refuses a publication of a sharded relation into a stream with a watermark. The copy mixes the partitions of its source, so
// its watermark would pass the rows of a partition that is behind, and views would drop them as late.
func keepsWatermark(snap *catalog.Snapshot, m *catalog.Member, target *catalog.Relation) error {
	source, ok := snap.ByID(m.Relation)
	if !ok || source.Final || !snap.Sharded(source) || target.Options["watermark"] == "" {
		return nil
	}
	return errs.SQL(codes.FeatureNotSupported, "stream %q cannot have a watermark, because it reads a publication of sharded relation %q", target.Name, source.Name).
		WithDetail("The rows of a partition that is behind would be late in the copy.")
}

// keepsWatermarks applies keepsWatermark to a new definition of a stream or of a publication's member.
func (d *definer) keepsWatermarks(r *catalog.Record) (err error) {
	switch snap := d.s.snapshot(); {
	case r.Dropped:
	case r.Member != nil:
		for _, target := range snap.Relations() {
			if target.TopicName == r.Member.Topic {
				if err == nil {
					err = keepsWatermark(snap, r.Member, target)
				}
			}
		}
	case r.Relation != nil && r.Relation.Kind == catalog.Stream:
		for _, m := range snap.Members(func(m *catalog.Member) bool { return m.Topic == r.Relation.TopicName }) {
			if err == nil {
				err = keepsWatermark(snap, m, r.Relation)
			}
		}
	}
	return err
}
