package exchange

import (
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/views/catalog"
)

// A view over sharded streams is exchanged: each shard computes a partial result, and the node that writes the log commits those results. A
// slow view may be exchanged later than the others. This file finds the views that must nevertheless be exchanged together.

// group is a set of views whose partial results from the shards are committed at the same Positions. A query that reads several of these views
// therefore never sees an event in only some of them.
type group []delta.RelationID

func (g group) overlaps(other group) bool {
	return slices.ContainsFunc(g, func(id delta.RelationID) bool { return slices.Contains(other, id) })
}

// findGroups divides the views that the shards maintain into groups whose partial results must be committed together. Two such views are in
// one group if they read the same sharded relation, or if some view reads both.
func findGroups(snap *catalog.Snapshot) (groups []group) {
	joined := map[delta.RelationID]delta.RelationID{} // a union-find forest: each relation's parent, or 0 for a root
	root := func(id delta.RelationID) delta.RelationID {
		for joined[id] != 0 {
			id = joined[id]
		}
		return id
	}
	relations := snap.Relations()
	for _, rel := range relations {
		// An exchanged view needs partial results or watermarks of all shards. Those that rel reads, directly or not, must be in one group.
		// If rel is itself exchanged, its sharded inputs join that set, which connects rel to the other views that read them.
		together := snap.ExchangedSources(rel)
		if rel.Exchanged() {
			together = append(together, slices.DeleteFunc(snap.WithSources(rel), func(in *catalog.Relation) bool { return !snap.Sharded(in) })...)
		}
		for _, other := range together {
			if a, b := root(together[0].ID), root(other.ID); a != b {
				joined[max(a, b)] = min(a, b)
			}
		}
	}
	// Each set becomes a group, without the relations that the shards do not maintain. places maps a set's root to its index in groups.
	places := map[delta.RelationID]int{}
	for _, view := range relations {
		if snap.InShards(view) == nil && !view.Exchanged() {
			continue
		}
		i, found := places[root(view.ID)]
		if !found {
			i, groups = len(groups), append(groups, nil)
			places[root(view.ID)] = i
		}
		groups[i] = append(groups[i], view.ID)
	}
	return groups
}

// findViews returns the definitions of the views in some groups, leaving out the views that snap lacks.
func findViews(snap *catalog.Snapshot, groups ...group) (views []*catalog.Relation) {
	for _, id := range slices.Concat(groups...) {
		if view, ok := snap.ByID(id); ok {
			views = append(views, view)
		}
	}
	return views
}

// findInShards returns the sorted ids of the relations that each shard computes for the views in the given groups.
func findInShards(snap *catalog.Snapshot, groups ...group) (ids []delta.RelationID) {
	for _, view := range findViews(snap, groups...) {
		for _, rel := range snap.InShards(view) {
			ids = append(ids, rel.ID)
		}
	}
	slices.Sort(ids)
	return ids
}
