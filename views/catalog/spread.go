package catalog

import (
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
)

// Spread says how the shards keep a materialized view over sharded relations.
type Spread struct {
	// Merged says that each shard stores partial results in hidden columns, and NULL in the others. Otherwise the view's rows are
	// those of all shards together.
	Merged bool `json:"merged,omitempty"`
	// ByKey says that the view is right only while the rows of one shard key are in one shard.
	ByKey bool `json:"by_key,omitempty"`
	// Key is the column that has the shard key of streams with so many Partitions. Without such a column Partitions is 0.
	Key        int   `json:"key,omitempty"`
	Partitions int32 `json:"partitions,omitempty"`
}

// Merged reports whether a relation is a materialized view whose stored rows are partial results.
func (r *Relation) Merged() bool { return r.Spread != nil && r.Spread.Merged }

// PlacedByKey reports whether Relation.PlacedByKey holds now of a sharded stream, or of all those that a view reads.
func (s *Snapshot) PlacedByKey(id delta.RelationID) bool {
	r, ok := s.ByID(id)
	if !ok {
		return true
	}
	if _, sharded := r.ShardKey(); sharded {
		return r.PlacedByKey()
	}
	return !slices.ContainsFunc(r.DependsOn, func(in delta.RelationID) bool { return in != id && !s.PlacedByKey(in) })
}
