package maintain

import (
	"slices"

	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// readsUnrecorded reports whether a view reads one without a running circuit, whose changes recall cannot supply. The heap lacks the expired
// buckets of a tier.
func (t *step) readsUnrecorded(v *view) bool {
	return slices.ContainsFunc(t.inputs, func(in input) bool {
		return in.outcome != nil && in.outcome.unrecorded && slices.Contains(v.inputs, in.relation)
	})
}

// recall gives the readers of a view without a running circuit the changes that its stored rows have in a replayed step.
func (k *task) recall(t *step) error {
	v := k.v
	t.output = nil
	k.s.changes.Revoke(v.rel.ID, t.ticks.To)
	c := tick.NewChanges(v.rel)
	// flush passes on the rows so far if they are enough for a piece.
	flush := func(least int) error {
		if c.Rows.Len() < least {
			return nil
		}
		t.addOutput(c.Delta(t.From, t.To))
		return k.flushOutput(t)
	}
	var err error
	if v.rel.AppendOnly {
		// The head has only the last restart, and this definition may have caused an earlier one.
		if restarted := k.streams.headOf(v.rel.ID).Restarted; restarted == t.To || t.definition != nil && t.To.Less(restarted) {
			t.noteFilled(v, true)
		}
		err = k.streams.recall(c, t, func() error { return flush(k.o.pieceRows()) })
	} else {
		err = k.o.Views.Changes(v.rel.ID, t.From, t.To, func(d heap.Difference) error {
			if v.rel.Keyed() {
				return c.AddEdit(&heap.Edit{Row: d.New, Old: d.Old})
			}
			return addWeightedChange(c, d)
		})
	}
	if err != nil {
		return err
	}
	return flush(1)
}

// addWeightedChange is Changes.AddEdit for a view without a key, whose stored rows carry weights.
func addWeightedChange(c *tick.Changes, d heap.Difference) error {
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
		c.Add(r, weights[1]-weights[0])
	}
	return err
}
