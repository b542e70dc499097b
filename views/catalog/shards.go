package catalog

import (
	"slices"
	"strconv"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// ShardKeyOption names the column by which a stream's rows are placed in partitions, and so in shards.
const ShardKeyOption = "shard_key"

// ShardKey returns the column of a sharded stream's key; ok is false for any other relation.
func (r *Relation) ShardKey() (column int, ok bool) {
	name := r.Options[ShardKeyOption]
	if name == "" {
		return -1, false
	}
	column = r.ColumnIndex(name)
	return column, column >= 0
}

// ShardPartitions is the number of partitions with which a sharded stream was declared.
func (r *Relation) ShardPartitions() int32 {
	n, _ := strconv.ParseInt(r.Options["partitions"], 10, 32)
	return max(int32(n), 1)
}

// PlacedByKey reports whether all rows of a sharded stream with one key are in one partition. That ends when partitions are added to its topic.
func (r *Relation) PlacedByKey() bool {
	_, sharded := r.ShardKey()
	return sharded && r.Partitions <= r.ShardPartitions()
}

// Sharded reports whether a node may have only a part of a relation's rows: it is a sharded stream, has the rejected records of one, or
// is a view that reads either.
func (s *Snapshot) Sharded(r *Relation) bool {
	if _, ok := r.ShardKey(); ok {
		return true
	}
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
