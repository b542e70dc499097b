package catalog

import (
	"slices"
	"strconv"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// In a sharded cluster, each node stores only some partitions of a sharded stream: its shard. One column, the shard key, decides a row's
// partition. This file says which relations are sharded, and whether a query may rely on all rows with one key being in one shard.

// ShardKeyOption names the column by which the rows of a stream or of a view that merges the shards' results are placed in partitions, and
// so in shards.
const ShardKeyOption = "shard_key"

// ShardKey returns the column that places the records of a relation with a sharded topic; ok is false for any other relation.
func (r *Relation) ShardKey() (column int, ok bool) {
	if r.Kind == MaterializedView {
		return -1, false
	}
	column = r.DeclaredShardKey()
	return column, column >= 0
}

// DeclaredShardKey returns the column that the option ShardKeyOption names, or -1. Unlike ShardKey, it also works for a materialized view.
func (r *Relation) DeclaredShardKey() int {
	if name := r.Options[ShardKeyOption]; name != "" {
		return r.ColumnIndex(name)
	}
	return -1
}

// ShardPartitions is the number of partitions with which a sharded stream was declared.
func (r *Relation) ShardPartitions() int32 {
	n, _ := strconv.ParseInt(r.Options["partitions"], 10, 32)
	return max(int32(n), 1)
}

// ByPartition is the partitioner of a relation whose shard key is the partition number itself, such as the hidden column SystemPartition of
// a stream. Every record is then in the right partition by definition.
const ByPartition = "partition"

// Placement maps the values of a shard key to partitions. Relations with equal Placements have equal keys in the same shard.
type Placement struct {
	// Partitions is 0 if no column determines a row's partition.
	Partitions int32
	// Partitioner is "" for murmur2, "crc32", "fnv1a" or ByPartition.
	Partitioner string
}

// Placement returns the column of a sharded relation that determines a row's partition, and the mapping. column is -1 if there is none.
func (r *Relation) Placement() (column int, p Placement) {
	if column, ok := r.ShardKey(); ok {
		return column, Placement{r.ShardPartitions(), r.Partitioner}
	}
	if r.Spread != nil && r.Spread.Partitions > 0 {
		return r.Spread.Key, Placement{r.Spread.Partitions, r.Spread.Partitioner}
	}
	return -1, p
}

// PlacedByKey reports whether all rows of a sharded stream with one key are in one partition. That ends when partitions are added to its topic.
func (r *Relation) PlacedByKey() bool {
	_, sharded := r.ShardKey()
	return sharded && (r.Partitions <= r.ShardPartitions() || r.Partitioner == ByPartition)
}

// Sharded reports whether a node may have only a part of a relation's rows: it has a sharded topic, has the rejected records of one, or
// is a view with a Spread.
func (s *Snapshot) Sharded(r *Relation) bool {
	if _, ok := r.ShardKey(); ok || r.Kind == MaterializedView {
		return ok || r.Spread != nil
	}
	return s.ReadsSharded(r)
}

// ReadsSharded reports whether one of a relation's inputs is Sharded.
func (s *Snapshot) ReadsSharded(r *Relation) bool {
	inputs := r.DependsOn
	if r.Kind == Rejected {
		inputs = append(inputs[:0:0], r.Of)
	}
	return slices.ContainsFunc(inputs, func(id delta.RelationID) bool {
		in, ok := s.ByID(id)
		return ok && in.ID != r.ID && s.Sharded(in)
	})
}

// RefuseSharded returns an error if a relation is sharded. what is the subject of "... is not supported". Errors: 0A000.
func (s *Snapshot) RefuseSharded(r *Relation, what string) error {
	if !s.Sharded(r) {
		return nil
	}
	return errs.SQL(codes.FeatureNotSupported, "%s is not supported for sharded relation %q", what, r.Name).
		WithDetail("Each node has only its shard of the rows.")
}
