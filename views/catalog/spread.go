package catalog

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// Spread says how a materialized view over sharded relations is divided among the shards.
type Spread struct {
	// Merged says that each shard stores partial results in hidden columns, and NULL in the other columns. Otherwise the view's rows are
	// the union of the shards' rows.
	Merged bool `json:"merged,omitempty"`
	// ByKey says that the view is correct only while all rows with one shard key are in one shard.
	ByKey bool `json:"by_key,omitempty"`
	// Key is the view's column that holds the shard key of its streams, and Partitions is the number of their partitions. Partitions is 0
	// if there is no such column.
	Key        int   `json:"key,omitempty"`
	Partitions int32 `json:"partitions,omitempty"`
	// Partitioner is the partitioner of those streams.
	Partitioner string `json:"partitioner,omitempty"`
}

// Merged reports whether a relation is a materialized view whose stored rows are partial results.
func (r *Relation) Merged() bool { return r.Spread != nil && r.Spread.Merged }

// PlacedByKey reports whether Relation.PlacedByKey currently holds for a sharded stream, or for all sharded streams that a view reads.
func (s *Snapshot) PlacedByKey(id delta.RelationID) bool {
	r, ok := s.ByID(id)
	if !ok || r.Staged() {
		return true
	}
	if _, sharded := r.ShardKey(); sharded {
		return r.PlacedByKey()
	}
	return !slices.ContainsFunc(r.DependsOn, func(in delta.RelationID) bool { return in != id && !s.PlacedByKey(in) })
}

// RefuseMerged returns an error if a relation is Merged. what is the subject of "... is not supported". Errors: 0A000.
func (r *Relation) RefuseMerged(what string) error {
	if !r.Merged() {
		return nil
	}
	return errs.SQL(codes.FeatureNotSupported, "%s is not supported for materialized view %q", what, r.Name).
		WithDetail("An earlier release has defined it, and it is merged from its shards only when it is read.").
		WithHint("Use a new materialized view that selects all its rows.")
}
