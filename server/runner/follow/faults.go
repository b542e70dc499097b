package follow

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// newFaults is what a view's faults differ from those in the heap. The end of a tick writes it.
type newFaults struct {
	// changes has entries of a fault's key, the length of its details, and those. It is nil until there is one.
	changes *heap.Tally
	// all says that the circuit was computed from its inputs, so changes has all of its faults.
	all bool
	// indexed says that an index has changed the view's faults in the heap.
	indexed bool
}

// close frees the changes. Files that it fails to remove go at the next start.
func (n *newFaults) close() {
	if n.changes != nil {
		_ = n.changes.Close()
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

// writeFaults brings the faults in the heap up to the circuit's. unknown reports that a fault was retracted which the heap never had.
func (v *view) writeFaults(b *heap.Batch) (unknown bool, err error) {
	if v.faults.all {
		err = removeFaults(v.o.Views, b, v.rel.ID, func(key []byte) bool { return key[0] != byte(version.IndexFault) })
	}
	negative := 0
	// A fault whose message has changed keeps the details that are written last.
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

// removeFaults removes some of the faults that a view had before the batch.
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
func (f *follower) hasFaults(v *view) bool {
	return f.o.Views.Stats(version.FaultsOf(v.rel.ID)).Rows != 0
}

// settleFaults ends a tick: it writes the views' new faults, and which views cannot be read because of faults. b is nil when the heap
// has the tick already.
func (f *follower) settleFaults(t *tick.Tick, b *heap.Batch) error {
	var changed []*view
	for _, v := range f.views {
		redefined := slices.ContainsFunc(t.Changed, func(d tick.Definition) bool { return d.After != nil && d.After.ID == v.rel.ID })
		if b != nil && (redefined || v.faults != newFaults{}) {
			unknown, err := v.writeFaults(b)
			if err != nil {
				return err
			}
			if unknown && !f.preserves(v) { // an earlier release computed the row that now fails, and its result is still there
				f.stopped = append(f.stopped, v.rel.ID)
				f.open(v, v.rel)
				f.arrangeTiers()
			}
			changed = append(changed, v)
		}
		v.faults.close()
	}
	if len(changed) == 0 {
		return nil
	}
	origins := map[delta.RelationID]delta.RelationID{}
	for _, v := range f.views { // a view comes after those that it reads
		reached := slices.ContainsFunc(v.inputs, func(id delta.RelationID) bool { _, ok := origins[id]; return ok })
		if own := slices.Contains(changed, v); own || reached {
			if err := v.noteFailing(b, own, origins); err != nil {
				return err
			}
		}
	}
	return nil
}

// noteFailing updates the view's row in version.Failures. own says that its own faults or options may have changed. origins has the
// Failing.Origin of the views where that has changed in this tick.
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
