package view

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// ErrStateLost stops a view that cannot be computed again. Its rows stay readable, since they may exist nowhere else.
var ErrStateLost = errs.New(errs.Unavailable, "its state is lost, rows that it was computed from have expired, and its rows are neither groups nor events that can be continued: "+
	"restore a backup, or copy its rows with CREATE TABLE AS and create it again")

// linkFinerTiers gives a view's program the programs of the inputs whose expired rows the view keeps. An input that has stopped is linked
// as nil.
func (k *Task) linkFinerTiers(t *Step, v *view) {
	for _, id := range v.inputs {
		if v.broken != nil || !v.program.Keeps(id) {
			continue
		}
		var finer *ivm.Program
		if in := t.outcomeOf(id); in != nil {
			finer = in.Program
		}
		v.program.StandOn(id, finer)
	}
}

// prepare readies a view for being computed from its inputs at a version.
func (t *Step) prepare(ctx context.Context, v *view, at *version.Version) error {
	t.task.linkFinerTiers(t, v)
	v.program.StartAt(t.Frame.Moment.Streams, func(id delta.RelationID) map[int]int64 { return at.View(id).Exported })
	return v.program.TakeHidden(ctx)
}

// filled describes how a view was computed from its inputs, for readers that the change of its stored rows does not update.
type filled struct {
	at log.Position
	// restarted says that an append-only view has lost all its rows.
	restarted bool
	// These are the view's own fields.
	origin            origin
	continued, missed bool
	agreed, defined   log.Position
}

// noteFilled tells the readers that the step has computed the view, unless that is an ordinary change for them. It is not for a tier: the
// change does not show what happened to expired buckets, and partial states that should only grow may have shrunk.
func (t *Step) noteFilled(v *view, restarted bool) {
	f := &filled{at: t.To, restarted: restarted, origin: v.origin, continued: v.continued, missed: v.missed, agreed: v.agreed, defined: v.defined}
	if restarted || !v.rel.AppendOnly && (v.rel.Expires() && !v.continued || f.isRedefined() && v.rel.Growing()) {
		t.filled = f
	}
}

func (f *filled) isRedefined() bool { return f.origin == replaced || f.origin == replacedStopped }

// filledAt returns how an input was computed at the end of a step, or nil.
func (in Input) filledAt(t *Step) *filled {
	if in.Outcome == nil || in.Outcome.filled == nil || in.Outcome.filled.at != t.To || t.From == t.To {
		return nil
	}
	return in.Outcome.filled
}

// followFill empties the circuit after an input was computed, so that the view is computed again in the same step. A circuit over an
// append-only view cannot take retractions.
func (k *Task) followFill(in *catalog.Relation, f *filled) {
	v := k.v
	if f.restarted {
		k.open(v.rel)
		v.origin, v.agreed, v.defined, v.keepsClosed = replaced, f.agreed, f.defined, true
		return
	}
	otherExpires := func(id delta.RelationID) bool {
		other, ok := k.catalog.ByID(id)
		return ok && id != in.ID && other.Expires()
	}
	if !v.program.Keeps(in.ID) || !v.program.Continuable() && (f.continued || slices.ContainsFunc(v.inputs, otherExpires)) {
		return
	}
	k.open(v.rel)
	v.origin, v.missed, v.agreed, v.keepsClosed = rebased, f.missed, f.agreed, true
	if f.isRedefined() {
		v.origin = replaced
	}
}

// needsCheckpoint reports whether the view might get other rows if a later start computed it from its inputs.
func (k *Task) needsCheckpoint() bool {
	v := k.v
	return v != nil && v.broken == nil && (v.program.Windowed() || v.rel.DefinedByPast() || k.catalog.Outlived(v.rel) != nil)
}
