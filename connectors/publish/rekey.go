package publish

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// shardKey chooses the partition of a record when a sharded stream reads the destination topic. Such a stream rejects a row that is not in
// the partition of its shard key.
type shardKey struct {
	placement catalog.Placement // zero if no such stream reads the topic
	// column is the published column with the name of the stream's key.
	column int
}

func (t *target) findShardKey(topic log.Topic) shardKey {
	if stream, ok := t.o.Catalog.Current().ByTopic(topic.ID); ok && stream.PlacedByKey() && stream.Partitioner != catalog.ByPartition {
		key, placement := stream.Placement()
		column := t.records.Relation.ColumnIndex(stream.Columns[key].Name)
		if _, published := t.column[column]; published {
			return shardKey{placement, column}
		}
	}
	return shardKey{}
}

// partitionOf returns the partition of a row's record.
func (t *target) partitionOf(a *address, r row.Row) int32 {
	if a.shardKey.placement.Partitions == 0 {
		return ingest.PartitionOf(a.key, a.topic.Partitions)
	}
	v, c := t.valueOf(r, a.shardKey.column)
	return ingest.PartitionOfKey(a.shardKey.placement, c.Type, v)
}
