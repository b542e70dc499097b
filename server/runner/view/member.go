package view

import (
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file decides whether computing a view again from its inputs would give the rows that it has now. In a cluster, a view can stop or
// lose its state on one member alone, and that member may compute it again only if the result is certain to equal the other members' rows.
//
// dependsOnPast judges by the definitions alone, and so finds the views that are at risk. mayDiverge then checks whether input has really
// been lost. mustStopLast keeps the views at risk running for as long as possible.

// errDiverges stops a view whose rows, if computed again, might differ from those of the other members.
var errDiverges = errs.New(errs.Unavailable, "its state is lost on this member, and computing it again could give other rows than the other members have: "+
	"a member of a Raft cluster copies the data of one on which the view runs; if it runs on none, replace the view with another query; "+
	"restore a shard, or start it on an empty directory if a replica or Kafka has all its records")

// dependsOnPast reports whether a view's rows may depend on when it was computed, and not only on the current rows of its
// inputs.
func (v *view) dependsOnPast(snap *catalog.Snapshot) bool {
	// A view that merges the shards' partial results follows from them alone. Only the internal views that compute those results can depend
	// on the past.
	if v.rel.Staged() {
		return false
	}
	if v.rel.DefinedByPast() { // An example is a view that closes windows or has a temporal join.
		return true
	}
	isIncremental := v.program != nil && !v.isRecomputed()
	return isIncremental && slices.ContainsFunc(v.inputs, func(id delta.RelationID) bool {
		in, ok := snap.ByID(id)
		return ok && v.keepsExpired(in)
	})
}

// keepsExpired reports whether the view keeps the results of rows that expire from an input. An append-only input never retracts them. A
// downsampling input does, but a view that rolls its buckets up ignores those retractions (Keeps).
func (v *view) keepsExpired(in *catalog.Relation) bool {
	return in.Expires() && (in.OnlyAdds() || v.program.Keeps(in.ID))
}

// mustStopLast reports whether a view should be the last to be stopped for lack of memory, because it might never get its
// rows back.
func (k *Task) mustStopLast(v *view) bool {
	if k.preservesHistory(v) || v.rel.KeepsRows {
		return true
	}
	// In a cluster, computing a view again gives other rows than the other members have if its rows depend on when it was computed.
	return k.o.Replicated && v.dependsOnPast(k.catalog)
}

// mayDiverge reports whether computing the view from its inputs at the end of the step t may produce other rows than the other members of
// the cluster have. A stream with a retention causes no divergence as long as none of its rows has expired.
func (k *Task) mayDiverge(t *Step, from *viewstore.Reading) bool {
	v := k.v
	if !k.o.Replicated || !v.dependsOnPast(k.catalog) {
		return false
	}
	if v.sharedFillAt == t.To {
		// All members compute the view in this tick, because a definition has changed. This member differs only if its stores are ahead of
		// the tick, as in a replay, and input rows have expired (LacksInput), some of them after the tick, at which the others still read them.
		return from.Ahead && v.program.LacksInput(from.Expiry) && slices.ContainsFunc(v.inputs, from.HasExpiredSince)
	}
	// This member computes the view alone, and gets the same rows as the others only if they follow from the input that is still stored.
	// They do not if they depend on when events arrived, if input rows have expired, or if the expired buckets of an input count in them.
	return v.hasFixedRows() || v.program.LacksInput(from.Expiry) || v.readsExpiringTier(k.catalog)
}

// hasFixedRows reports whether the view's stored rows cannot be computed again even from complete inputs: they are closed windows, come from
// an earlier query, or expire by the time at which they were appended.
func (v *view) hasFixedRows() bool {
	expiresByArrival := v.rel.AppendOnly && v.rel.Expires()
	return v.rel.Final || v.rel.KeepsRows || expiresByArrival
}

// readsExpiringTier reports whether the view reads a downsampling view with a retention, and keeps the results of its expired buckets.
func (v *view) readsExpiringTier(snap *catalog.Snapshot) bool {
	return slices.ContainsFunc(v.inputs, func(id delta.RelationID) bool {
		in, ok := snap.ByID(id)
		return ok && !in.OnlyAdds() && in.Expires() && v.program.Keeps(id)
	})
}
