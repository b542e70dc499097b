package schemachange

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/views/catalog"
)

// A view over sharded streams may have two stages: the shards compute hidden views (parts), and a second stage merges their results. If
// such a view declares a shard_key, the second stage is divided too: each shard merges the results for its own values of that column.
// See sql/dist/DESIGN.md.

// repartition divides the second stage of a view with new parts, if the view declares a shard key.
func repartition(view *catalog.Relation, stages *dist.Stages) error {
	column := view.DeclaredShardKey()
	if column < 0 {
		return nil
	}
	keys, ok := stages.Repartition(column)
	if !ok {
		return errShardKey(view, "The shards cannot compute its rows for each value of that column separately.").
			WithHint("All its aggregates must group by the column, and all its window functions partition by it. " +
				"FULL JOIN, grouping sets, LIMIT and a WITH query that is read twice belong in a second view.")
	}
	for i, key := range keys {
		view.Stage.Parts[i].ShardKey = key
	}
	view.Spread = dist.SpreadByKey(column)
	return nil
}

// keepsShardKey reports whether the parts of a view are still sent to the shards that need them.
func keepsShardKey(view *catalog.Relation, stages *dist.Stages) bool {
	if !view.Repartitioned() {
		return true
	}
	var keys []*int
	for _, part := range view.Stage.Parts {
		keys = append(keys, part.ShardKey)
	}
	return stages.IsDividedBy(view.Spread.Key, keys)
}

// checkShardKey refuses the shard key of a new view for the reasons that hold on every server, with or without shards.
func checkShardKey(view *catalog.Relation, readsSharded bool) error {
	switch {
	case view.DeclaredShardKey() < 0:
		return nil
	case !readsSharded:
		return errShardKey(view, "It reads no sharded stream.").WithHint("Leave out shard_key.")
	case view.Final:
		return errShardKey(view, "It has emit = 'on_window_close'.").WithHint("Leave out shard_key.")
	}
	return nil
}

// checkPlacedByShardKey refuses a view whose rows the shards would place otherwise than it declares.
func checkPlacedByShardKey(view *catalog.Relation) error {
	declared := view.DeclaredShardKey()
	if actual, _ := view.Placement(); declared < 0 || declared == actual {
		return nil
	}
	return errShardKey(view, "It merges no results of the shards, so its rows stay where those of its inputs are.").WithHint("Leave out shard_key.")
}

func errShardKey(view *catalog.Relation, why string) *errs.Error {
	return errs.SQL(codes.FeatureNotSupported, "materialized view %q cannot be sharded by column %q", view.Name, view.Options[catalog.ShardKeyOption]).
		WithDetail("%s", why)
}

// staysInItsShards reports whether the replacement of a view keeps each row in the shard that has it, as far as the exchange places them.
// Otherwise no shard can tell how the new rows differ from the old ones.
func staysInItsShards(old, rel *catalog.Relation) bool {
	if !old.Repartitioned() && !rel.Repartitioned() {
		return true
	}
	oldKey, was := old.Placement()
	key, is := rel.Placement()
	return key == oldKey && is == was
}
