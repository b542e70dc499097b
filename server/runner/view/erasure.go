package view

import (
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// An erasure removes all events of one key from a keyed stream. The views over that stream cannot retract events, so each is computed again
// with a new circuit.

// inheritUnerased speeds up the recomputation of a view after all events of one key were erased from its input. The new circuit takes
// over the GROUP BY state of all other keys from old, which is the view before the erasure, or nil. This is only an optimization, so it
// is skipped if anything besides the erasure has changed the view's definition or input. It is also skipped if the step writes nothing
// (b is nil) or cannot read all relations, if old was not running, has rows that cannot be computed again or has rows on which its query
// failed, and if the state does not fit into memory.
func (k *Task) inheritUnerased(old *view, t *Step, b *viewstore.Batch) {
	v := k.v
	if len(t.Frame.Erasures) == 0 || b == nil || !t.isReadable() {
		return
	}
	if old == nil || !old.needsStepTo(t.To) || v.phase != empty {
		return
	}
	// The erasure itself raises the definition's Generation, so the definitions are compared without that field.
	sameGeneration := *v.rel
	sameGeneration.Generation = old.rel.Generation
	if !old.hasSameRowsAs(&sameGeneration) || old.isIrreplaceable() || t.hasRows(v) || k.o.hasFaults(v.rel.ID) {
		return
	}
	if fits := v.account.SetState(old.program.Memory()); !fits {
		return
	}
	erased := map[log.KeyDigest]bool{}
	for _, e := range t.Frame.Erasures {
		erased[e.Digest] = true
	}
	k.stopIfPanicked(errs.Guard(func() error {
		v.program.InheritUnerased(old.program, func(stream *catalog.Relation, key row.Value) bool {
			// Digest takes a row but reads only its key column, so the other columns stay empty.
			event := make(row.Row, stream.Events.Key+1)
			event[stream.Events.Key] = key
			return erased[rows.Digest(stream, event)]
		})
		return nil
	}))
}
