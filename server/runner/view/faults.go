package view

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// A fault is a row on which a view's query fails. The circuit reports faults and their retractions during a step, and this file stores
// them in the heap, the key-value store that also has the view's rows. A view with on_fault = 'skip' stays readable as long as all its
// faults are of the class version.RowFault. Any other fault makes queries of the view, and of the views that read it, fail. The internal
// relation version.Failures lists the views that are unreadable for this reason.

// pendingFaults buffers a step's changes to the view's faults, which are the records of rows on which its query fails. flushFaults stores
// the changes at the end of the step.
type pendingFaults struct {
	// changes has one entry for each changed fault: its key, the length of its details, and the details. It is nil
	// until the first change.
	changes *spill.Tally
	// replacesStored is set when the step has computed the circuit from all its input rows. The field changes then lists every fault of the
	// circuit, and replaces the stored faults.
	replacesStored bool
}

// close frees the buffered changes. Any temporary files that it fails to remove are removed at the next start.
func (n *pendingFaults) close() {
	if n.changes != nil {
		n.changes.Close()
	}
	*n = pendingFaults{}
}

// noteFault buffers the record of a row on which the view's query has failed, or the retraction of such a record. It is the
// processors.FaultSink of the view's circuit.
func (v *view) noteFault(f processors.Fault) error {
	class, stored := version.RowFault, version.Fault{Row: f.Row, Relation: f.Relation}
	if f.Whole {
		class = version.WholeFault
	}
	if f.Err != nil {
		stored.State, stored.Message = string(f.Err.State), f.Err.Error()
	}
	if v.faults.changes == nil {
		v.faults.changes = v.temporarySpace().NewTally()
	}
	details := stored.AppendDetails(nil)
	entry := binary.BigEndian.AppendUint32(version.FaultKey(class, uint32(f.Operator), f.Identity), uint32(len(details)))
	return v.faults.changes.Add(append(entry, details...), f.Weight)
}

// writeFaults stores the buffered changes to the view's faults, which are the records of rows on which its query fails. The result
// unknown is true if the circuit has retracted a fault that was never stored.
func (v *view) writeFaults(b *viewstore.Batch) (unknown bool, err error) {
	if v.faults.replacesStored {
		// The faults of the view's indexes stay, because the circuit does not report them.
		err = viewstore.RemoveFaults(b, v.rel.ID, func(key []byte) bool { return key[0] != byte(version.IndexFault) })
	}
	negative := 0 // the number of faults whose count this call has made negative
	// Write retractions before insertions: when a fault's message has changed, the details that are written last are
	// kept.
	for _, sign := range []int64{-1, 1} {
		if err != nil || v.faults.changes == nil {
			break
		}
		err = v.faults.changes.Each(func(entry []byte, weight int64) error {
			if weight*sign < 0 {
				return nil
			}
			key, details := entry[:version.FaultKeySize], entry[version.FaultKeySize+4:]
			before, now, err := b.AddWeight(version.FaultsOf(v.rel.ID), key, details, weight)
			// If a source stream has a retention, the retracted fault may have expired already. Its count is then reset to zero.
			if err == nil && now < 0 && v.readsExpiring() {
				_, now, err = b.AddWeight(version.FaultsOf(v.rel.ID), key, details, -now)
			}
			if before >= 0 && now < 0 {
				negative++
			} else if before < 0 && now >= 0 {
				negative--
			}
			return err
		})
	}
	return negative > 0, err
}

// readsExpiring reports whether a stream that the view reads, directly or not, has or had a retention.
func (v *view) readsExpiring() bool {
	expires := func(in *catalog.Relation) bool { return in.Kind == catalog.Stream && in.Expires() }
	return slices.ContainsFunc(v.task.catalog.WithSources(v.rel), expires)
}

// expireFaults applies the retention of a view that skips faults (rows on which its query fails). It removes the records of those faults
// that are older than the time which the tick orders in Orders.Faults.
//
// A fault gets its date from the first such order that finds it, and not from the step in which it occurs, because the members of a
// cluster end their steps at different times. A fault in a computed result, such as a group of GROUP BY, stays for as long as the view
// would have kept that result's row.
func (k *Task) expireFaults(t *Step, b *viewstore.Batch) error {
	id := k.v.rel.ID
	until, ordered := t.Frame.Orders.Faults[id]
	if !ordered || !k.v.rel.SkipsFaults() || !k.v.isRunning() {
		return nil
	}
	program, now := k.v.program, t.Frame.Moment.Now
	ofResults, date := program.FindResultOperators(k.hasMutableRows), program.DateResults(now)
	b.ChangesFaults = true
	isSkipped := func(key []byte) bool { return key[0] == byte(version.RowFault) }
	return viewstore.VisitFaults(b, id, isSkipped, func(key []byte, f version.Fault) error {
		isResult := ofResults[int(version.FaultSource(key))]
		// f.Seen is the fault's date, or 0 if it has none yet.
		if f.Seen > until {
			return nil
		}
		isDated := f.Seen != 0
		if isDated && isResult && !program.HasOutlived(k.v.rel, f.Seen, now) {
			return nil
		}
		// The fault is removed in either case. If it has no date yet, it has not expired, and is stored again with a date.
		_, _, err := b.AddWeight(version.FaultsOf(id), key, nil, -f.Count)
		if err != nil || isDated {
			return err
		}
		f.Seen = now.UnixMicro()
		if isResult {
			f.Seen = date
		}
		_, _, err = b.AddWeight(version.FaultsOf(id), key, f.AppendDetails(nil), f.Count)
		return err
	})
}

// hasMutableRows reports whether an input has rows that can change, as opposed to events that are only appended.
func (k *Task) hasMutableRows(id delta.RelationID) bool {
	in, ok := k.catalog.ByID(id)
	return ok && !in.OnlyAdds()
}

// hasFaults reports whether a view has stored faults, which are the records of rows on which its query has failed.
func (o *Env) hasFaults(id delta.RelationID) bool {
	return o.Views.Stats(version.FaultsOf(id)).Rows != 0
}

// flushFaults stores the step's changes to the view's faults (the rows on which its query fails), and reports whether the view must be
// computed again. b is nil in a replay of a step whose writes are already stored.
func (k *Task) flushFaults(t *Step, b *viewstore.Batch) (again bool, err error) {
	v := k.v
	defer v.faults.close()
	if b == nil || v.faults == (pendingFaults{}) {
		return false, nil
	}
	b.ChangesFaults = true
	wasComputed := v.faults.replacesStored
	unknown, err := v.writeFaults(b)
	if errors.Is(err, version.ErrSuperseded) {
		k.stopView(version.ErrSuperseded)
		return false, nil
	}
	// If unknown is set, the circuit has retracted a fault that was never stored. An earlier release then computed a result from a row on
	// which this release fails. That result is still stored, so the view is computed again, unless this step has just done so or the view has
	// rows that cannot be computed again.
	if err != nil || !unknown || wasComputed || k.preservesHistory(v) {
		return false, err
	}
	t.lostState = true
	k.open(v.rel)
	return t.isReadable(), nil
}

// mayChangeFailure reports whether an input view may have become unreadable because of a failing row, or readable again, during a step.
func (k *Task) mayChangeFailure(t *Step) bool {
	return slices.ContainsFunc(t.Inputs, func(in Input) bool { return in.Outcome != nil }) && k.o.Views.ChangedSince(version.Failures, t.From)
}

// noteFailing updates the view's row in the internal relation version.Failures. The row exists while queries of the view must fail,
// because the view's query, or that of one of its inputs, has failed on a row.
func (k *Task) noteFailing(t *Step, b *viewstore.Batch) error {
	v := k.v
	// own is set if the step may have changed whether the view's own faults make it unreadable.
	own := t.Definition != nil || b.ChangesFaults
	if !own && !k.mayChangeFailure(t) {
		return nil
	}
	before, err := version.FailingOf(b, v.rel.ID)
	if err != nil {
		return err
	}
	now := version.Failing{Own: before.Own}
	if own {
		// One fault is enough to decide, because the keys begin with the class, and the only class that can be skipped (RowFault) sorts last.
		first, err := version.Faults(b, v.rel.ID, 1)
		if err != nil {
			return err
		}
		now.Own = len(first) > 0 && (first[0].Class != version.RowFault || !v.rel.SkipsFaults())
	}
	if now.Origin, err = k.findFailingInput(t, v.inputs); err != nil {
		return err
	}
	if now.Origin == 0 && now.Own {
		now.Origin = v.rel.ID
	}
	switch {
	case now == before:
	case now.Origin == 0:
		_, _, err = b.Delete(version.Failures, version.FailingKey(v.rel.ID))
	default:
		_, _, err = b.Set(version.Failures, version.FailingKey(v.rel.ID), now.Encode())
	}
	return err
}

// findFailingInput looks among inputs for a view that is unreadable at the end of the step t because of a failing row. It returns the id of the
// view in which that failure originates, or 0. It reads version.Failures as of the step's end, because the inputs may have advanced
// since.
func (k *Task) findFailingInput(t *Step, inputs []delta.RelationID) (delta.RelationID, error) {
	now, err := k.o.Views.Snapshot()
	if err != nil {
		return 0, err
	}
	defer func() { _ = now.Close() }()
	then, err := now.AsOf(t.To)
	if err != nil {
		return 0, err
	}
	defer func() { _ = then.Close() }()
	for _, id := range inputs {
		if input, err := version.FailingOf(then, id); input.Origin != 0 || err != nil {
			return input.Origin, err
		}
	}
	return 0, nil
}
