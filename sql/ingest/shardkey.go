package ingest

import (
	"context"
	"fmt"
	"math"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// The rows of a sharded stream are spread over nodes by partition, and a row's partition follows from its shard key column. While queries
// may rely on that (catalog.Relation.PlacedByKey), a produced record in any other partition is rejected. This file computes the partition,
// and checks records against it.

// CanShard reports whether a type can be that of a shard key: equal values have one text, in every session.
func CanShard(t row.Type) bool {
	switch t.OID {
	case row.Int2, row.Int4, row.Int8, row.Text, row.VarChar, row.UUID:
		return true
	}
	return false
}

// AppendShardKey appends the record key for a value of a sharded stream's key: its text, as Kafka's StringSerializer writes it.
func AppendShardKey(dst []byte, t row.Type, v row.Value) []byte {
	if v.IsNull() {
		return dst
	}
	return row.AppendText(dst, t, v)
}

// PartitionOfKey returns the partition of the rows whose shard key is v, a value of type t.
func PartitionOfKey(p catalog.Placement, t row.Type, v row.Value) int32 {
	if p.Partitioner == catalog.ByPartition {
		return int32(v.Int() & math.MaxInt32)
	}
	return PartitionBy(p.Partitioner, AppendShardKey(nil, t, v), p.Partitions)
}

// ShardPartition is PartitionOfKey for a relation that has a Placement. It says where all such rows are only while rel.PlacedByKey.
func ShardPartition(rel *catalog.Relation, v row.Value) int32 {
	column, p := rel.Placement()
	return PartitionOfKey(p, rel.Columns[column].Type, v)
}

// placement checks that produced rows of a sharded stream are in the partitions of their keys. The zero placement accepts all.
type placement struct {
	catalog.Placement
	column  int
	keyType row.Type
	key     []byte // scratch
}

// hashedColumn returns the column whose hash chooses the partition of a sharded stream's row, or -1.
func hashedColumn(rel *catalog.Relation) int {
	if column, ok := rel.ShardKey(); ok && rel.Partitioner != catalog.ByPartition {
		return column
	}
	return -1
}

func placementOf(rel *catalog.Relation) placement {
	if !rel.PlacedByKey() || hashedColumn(rel) < 0 {
		return placement{}
	}
	column, p := rel.Placement()
	return placement{Placement: p, column: column, keyType: rel.Columns[column].Type}
}

// partitionerAdvice names each partitioner for the authors of producers.
var partitionerAdvice = map[string]string{
	"":      "the murmur2 partitioner (librdkafka needs partitioner=murmur2_random)",
	"crc32": "the crc32 partitioner (librdkafka's default)",
	"fnv1a": "the fnv1a partitioner (Sarama's default)",
}

// fault returns the reason why a row must not be in a partition, or "" if it belongs there.
func (p *placement) fault(r row.Row, partition int32) string {
	if p.Partitions <= 1 {
		return ""
	}
	p.key = AppendShardKey(p.key[:0], p.keyType, r[p.column])
	if want := PartitionBy(p.Partitioner, p.key, p.Partitions); want != partition {
		return fmt.Sprintf("the record is in partition %d, and its shard key %.200q belongs in partition %d of %d: produce it with that text as its key and %s",
			partition, p.key, want, p.Partitions, partitionerAdvice[p.Partitioner])
	}
	return ""
}

// Route returns the partition in which a record becomes a row of the codec's sharded stream. ok is false if it would be rejected in any.
func (c *Codec) Route(r record.Record) (partition int32, ok bool) {
	column := hashedColumn(c.Relation)
	if column < 0 || c.decoder == nil {
		return 0, false
	}
	c.decoder.begin(Place{})
	decoded, _, reason := c.decode(r, Place{})
	if reason != "" || decoded == nil {
		return 0, false
	}
	return ShardPartition(c.Relation, decoded[column]), true
}

// CountMisplaced counts how many of a topic's newest records a new sharded stream would reject for their partition. Records that it
// cannot read do not count.
func CountMisplaced(ctx context.Context, l log.Log, topic log.Topic, rel *catalog.Relation) (misplaced, sampled int) {
	declared := *rel
	declared.Mapping = catalog.CurrentMapping
	c, err := New(&declared, nil, nil)
	if err != nil {
		return 0, 0
	}
	_ = sample(ctx, l, topic, func(partition int32, r record.Record) { // after an error, the records read so far are still a sample
		if want, ok := c.Route(r); ok {
			sampled++
			if want != partition {
				misplaced++
			}
		}
	})
	return misplaced, sampled
}
