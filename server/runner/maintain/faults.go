package maintain

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// newFaults holds the changes to a view's faults that are not in the heap yet. settleFaults writes them at the end of
// the tick.
type newFaults struct {
	// changes has one entry for each changed fault: its key, the length of its details, and the details. It is nil
	// until the first change.
	changes *spill.Tally
	// all is set when the circuit was computed from its inputs. changes then lists all faults of the circuit, and
	// replaces the stored faults.
	all bool
	// indexed is set when maintaining an index has changed the view's faults in the heap.
	indexed bool
}

// close frees the changes. Any files that it fails to remove are removed at the next start.
func (n *newFaults) close() {
	if n.changes != nil {
		n.changes.Close()
	}
	*n = newFaults{}
}

// noteFault is the processors.FaultSink of the view's circuit.
func (v *view) noteFault(f processors.Fault) error {
	class, stored := version.RowFault, version.Fault{Row: f.Row, Relation: f.Relation}
	if f.Whole {
		class = version.WholeFault
	}
	if f.Err != nil {
		stored.State, stored.Message = string(f.Err.State), f.Err.Error()
	}
	if v.faults.changes == nil {
		v.faults.changes = v.o.Tally()
	}
	details := stored.AppendDetails(nil)
	entry := binary.BigEndian.AppendUint32(version.FaultKey(class, uint32(f.Operator), f.Identity), uint32(len(details)))
	return v.faults.changes.Add(append(entry, details...), f.Weight)
}

// writeFaults applies v.faults to the heap. unknown reports that the circuit has retracted a fault that the heap never
// had.
func (v *view) writeFaults(b *heap.Batch) (unknown bool, err error) {
	if v.faults.all {
		err = removeFaults(v.o.Views, b, v.rel.ID, func(key []byte) bool { return key[0] != byte(version.IndexFault) })
	}
	negative := 0
	// Write retractions before insertions: when a fault's message has changed, the details that are written last are
	// kept.
	for sign := int64(-1); sign <= 1 && err == nil && v.faults.changes != nil; sign += 2 {
		err = v.faults.changes.Each(func(entry []byte, weight int64) error {
			if weight*sign < 0 {
				return nil
			}
			before, now, err := b.AddWeight(version.FaultsOf(v.rel.ID), entry[:version.FaultKeySize], entry[version.FaultKeySize+4:], weight)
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

// removeFaults removes the faults of a view whose keys the filter accepts. It sees only faults from before the batch.
func removeFaults(store *heap.Store, b *heap.Batch, view delta.RelationID, which func(key []byte) bool) (err error) {
	it := store.Scan(version.FaultsOf(view), nil, nil, false)
	defer func() { err = errors.Join(err, it.Err(), it.Close()) }()
	for it.Next() {
		if !which(it.Key()) {
			continue
		}
		weight, details, err := heap.SplitWeight(it.Value())
		if err == nil {
			_, _, err = b.AddWeight(version.FaultsOf(view), bytes.Clone(it.Key()), details, -weight)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// hasFaults reports whether the heap has faults of a view.
func (mt *maintainer) hasFaults(v *view) bool {
	return mt.o.Views.Stats(version.FaultsOf(v.rel.ID)).Rows != 0
}

// settleFaults runs at the end of a tick. It writes the changes to the views' faults, and records which views cannot be
// read because of faults. b is nil when the heap already contains the tick.
func (mt *maintainer) settleFaults(t *tick.Tick, b *heap.Batch) error {
	var changed []*view
	for _, v := range mt.views {
		redefined := slices.ContainsFunc(t.Changed, func(d tick.Definition) bool { return d.After != nil && d.After.ID == v.rel.ID })
		if b != nil && (redefined || v.faults != newFaults{}) {
			unknown, err := v.writeFaults(b)
			if err != nil {
				return err
			}
			// An earlier release computed a result from a row that now fails. That result is still stored, so compute
			// the view again.
			if unknown && !mt.preservesHistory(v) {
				mt.stopped = append(mt.stopped, v.rel.ID)
				mt.open(v, v.rel)
				mt.arrangeTiers()
			}
			changed = append(changed, v)
		}
		v.faults.close()
	}
	if len(changed) == 0 {
		return nil
	}
	origins := map[delta.RelationID]delta.RelationID{}
	for _, v := range mt.views { // the views are in dependency order
		reached := slices.ContainsFunc(v.inputs, func(id delta.RelationID) bool { _, ok := origins[id]; return ok })
		if own := slices.Contains(changed, v); own || reached {
			if err := v.noteFailing(b, own, origins); err != nil {
				return err
			}
		}
	}
	return nil
}

// noteFailing updates the view's row in version.Failures. own is set when the view's own faults or options may have
// changed. If the view's Failing.Origin changes, noteFailing adds it to origins, so that the caller also updates the
// views that read this view.
func (v *view) noteFailing(b *heap.Batch, own bool, origins map[delta.RelationID]delta.RelationID) error {
	before, err := version.FailingOf(b, v.rel.ID)
	if err != nil {
		return err
	}
	now := version.Failing{Own: before.Own}
	if own {
		first, err := version.Faults(b, v.rel.ID, 1)
		if err != nil {
			return err
		}
		now.Own = len(first) > 0 && (first[0].Class != version.RowFault || !v.rel.SkipsFaults())
	}
	for _, id := range v.inputs {
		input, err := version.FailingOf(b, id)
		if err != nil {
			return err
		}
		now.Origin = cmp.Or(now.Origin, input.Origin)
	}
	if now.Origin == 0 && now.Own {
		now.Origin = v.rel.ID
	}
	if now.Origin != before.Origin {
		origins[v.rel.ID] = now.Origin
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

// dropFaults removes all traces of a dropped view's faults.
func dropFaults(b *heap.Batch, view *catalog.Relation) error {
	if _, _, err := b.Delete(version.Failures, version.FailingKey(view.ID)); err != nil {
		return err
	}
	return b.Drop(version.FaultsOf(view.ID))
}
