package follow

import (
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// loosen empties the circuits that cannot follow a replayed tick whose state cannot be read: those that run a query, and those that
// read a view whose changes nobody computes. A view over rows that expire keeps its circuit wherever recall can give those changes.
func (f *follower) loosen(t *tick.Tick) {
	loose, unrecorded := map[delta.RelationID]bool{}, map[delta.RelationID]bool{}
	for _, v := range f.views {
		reads := func(set map[delta.RelationID]bool) bool {
			return slices.ContainsFunc(v.inputs, func(id delta.RelationID) bool { return set[id] })
		}
		if v.due(t.To) && (v.recomputed() || reads(unrecorded) || reads(loose) && f.catalog.Outlived(v.rel) == nil && !v.rel.Temporal) {
			f.open(v, v.rel)
		}
		if !v.synced || v.broken != nil {
			// The heap lacks a tier's expired buckets, and a view that stops in a replay may stop at another Position than before.
			loose[v.rel.ID], unrecorded[v.rel.ID] = true, v.rel.Expires() || v.synced || reads(unrecorded)
		}
	}
}

// recall gives a tick that the heap of views has already the stored changes of each view without state that a circuit reads.
func (f *follower) recall(t *tick.Tick) error {
	for _, v := range f.views {
		if v.synced || !slices.ContainsFunc(f.views, func(r *view) bool { return r.due(t.To) && slices.Contains(r.inputs, v.rel.ID) }) {
			continue
		}
		c := tick.NewChanges(v.rel)
		err := f.o.Views.Changes(v.rel.ID, t.From, t.To, func(d heap.Difference) error {
			if v.rel.Keyed() {
				return note(c, v.rel, d)
			}
			return noteWeighted(c, d)
		})
		if err != nil {
			return err
		}
		t.Deltas[v.rel.ID] = c.Delta(t.From, t.To)
	}
	return nil
}

// noteWeighted is note for a view without a key.
func noteWeighted(c *tick.Changes, d heap.Difference) error {
	var weights [2]int64
	var encoded []byte
	for i, stored := range [][]byte{d.Old, d.New} {
		if stored == nil {
			continue
		}
		var err error
		if weights[i], encoded, err = heap.SplitWeight(stored); err != nil {
			return err
		}
	}
	r, err := rows.Decode(c.Rel, encoded)
	if err == nil {
		c.Add(nil, r, weights[1]-weights[0])
	}
	return err
}
