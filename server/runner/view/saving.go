package view

import (
	"errors"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/lsm"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors/state"
	"github.com/miracledb/miracledb/server/runner/checkpoint"
	"github.com/miracledb/miracledb/server/runner/watchdog"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file connects a view to package checkpoint. Restore loads the circuit's state at the server's start, and Save adds it to a new
// checkpoint. A saved state fits only the plan that wrote it, so after a mismatch (errs.Conflict) Restore tries the plans of earlier
// definitions and of earlier releases.

// Restore loads the view's circuit from a checkpoint, which may be nil. A circuit whose file is missing, damaged or written for another
// plan stays empty, and is computed from its inputs later.
func (k *Task) Restore(saved *checkpoint.Checkpoint) error {
	v := k.v
	if !saved.Has(v.rel.ID) || v.stopCause != nil || k.rows.IsIncomplete() {
		return nil
	}
	// Ignore the checkpoint if the view has stopped or lost its state since. A replay would otherwise give the circuit changes that never
	// reached the stored rows.
	if lost, err := k.o.Views.WasLost(v.rel.ID, saved.Position()); lost || err != nil {
		return err
	}
	defer k.noteMemory()
	k.saved = savedProgress{saved.Position(), saved.Time(), saved.Progress(v.rel.ID)}
	read := func() error {
		return saved.Read(v.rel.ID, v.program, func(s checkpoint.State) error {
			return v.load(s, k.reserve(limit.Bytes(s.Size)))
		})
	}
	k.o.routes.remove(v.program)
	err := read()
	for _, earlier := range findCandidates(saved.Definitions(v.rel.ID), v.rel.ID) {
		if errs.Is(err, errs.Conflict) && k.openWith(earlier) == nil {
			err = read()
		}
	}
	if errs.Is(err, errs.Conflict) {
		// A view that cannot be computed again is worth running in the form that an earlier release has compiled.
		needsItsState := v.rel.Final || k.catalog.FindExpiringInput(v.rel) != nil
		if needsItsState && v.openLegacy() == nil {
			err = read()
		}
	}
	switch {
	case err == nil:
		v.start()
		v.program.MoveTo(saved.Position()) // The file may be that of an earlier checkpoint.
	case k.stopIfPanicked(err):
	case errs.Is(err, errs.Conflict):
		k.open(v.rel)
	case k.o.Stopping != nil && k.o.Stopping.Err() != nil: // The stop may have ended a wait for a file descriptor, which is no damage.
		return k.o.Stopping.Err()
	case vfs.Scarce(err) && k.o.Watch.MayGiveUp(v.rel): // The view is being dropped, perhaps to free the disk.
		k.stopView(watchdog.ErrSuperseded)
	case vfs.Scarce(err): // The file is intact, and may have the only copy of the state.
		return err
	case errs.Is(err, errs.Corrupt):
		k.o.ReportDamage(err)
		k.open(v.rel)
	case errs.Is(err, errs.Limit): // An eviction has met a damaged store, which concerns this view alone.
		k.stopView(err)
	default:
		return err
	}
	if v.stopCause == nil {
		k.o.routes.add(v.program)
	}
	return nil
}

// load restores the circuit's state from its checkpoint. A state that does not fit in memory is moved to disk. It cannot be discarded
// and computed again, because the view's inputs may lack rows that it has counted.
func (v *view) load(s checkpoint.State, fits bool) error {
	d := v.newDisk(s.Store)
	d.EvictsRestored = !fits || v.o.EvictAlways
	err := errs.Guard(func() error {
		v.program.SetSizes(v.o.circuitSizes())
		// The disk is set before Restore, which may evict, and again afterwards to attach the state that the checkpoint has on disk.
		if err := v.program.UseDisk(d, false); err != nil {
			return err
		}
		if err := v.program.Circuit.Restore(s); err != nil {
			return err
		}
		return v.program.UseDisk(d, len(s.Store) > 0)
	})
	if d.EvictsRestored {
		v.stateVersion++
	}
	v.updateAccount()
	v.loadedSize = v.account.State()
	return err
}

// reserve takes memory for the view's checkpoint, evicts other views if necessary, and reports whether the checkpoint fits.
func (k *Task) reserve(size limit.Bytes) (fits bool) {
	for !k.v.account.SetState(size) {
		if !k.o.Neighbours.EvictIdle() {
			// The state will move to disk while it is read, so reserve only a small share. Reserving its whole size would leave the other
			// views no memory meanwhile.
			k.v.account.SetState(k.o.Memory.Limit() / minEvictionShare)
			return false
		}
	}
	return true
}

func (o *Env) hasOlderMembers() bool { return o.OlderMembers != nil && o.OlderMembers() }

func (v *view) describeCircuit() checkpoint.Circuit {
	return checkpoint.Circuit{View: v.rel.ID, Program: v.program, StateVersion: v.stateVersion, Store: v.store,
		IsForOlderMembers: v.o.hasOlderMembers(), LargeFrom: v.o.Sizes.Partition}
}

// NameOperators registers the view's partitioned operators with a checkpoint, which can then save their state while the view keeps running.
func (k *Task) NameOperators(w *checkpoint.Writer) {
	if k.v.isRunning() {
		w.NameOperators(k.v.describeCircuit())
	}
}

// Save adds the view to a checkpoint whose Position and catalog it has reached. w is nil if the circuit is saved there already. cleanup
// must be called once the checkpoint is durable.
func (k *Task) Save(w *checkpoint.Writer, at log.Position, snap *catalog.Snapshot) (cleanup func() error, _ error) {
	if k.interruption != nil {
		return nil, k.interruption
	}
	v := k.v
	cleanup = k.rows.Checkpoint(at)
	if w == nil || !v.isRunning() {
		return cleanup, nil
	}
	v.program.SetSizes(k.o.circuitSizes()) // The sizes change once all members of a cluster are upgraded.
	if k.o.EvictAlways && v.store != nil {
		_ = v.store.Suspend() // Add meets the error again.
	}
	if v.store != nil && v.store.Reclaims() != v.savedReclaims { // Reusing the last checkpoint's files would keep deleted keys on disk.
		v.savedReclaims = v.store.Reclaims()
		v.stateVersion++
	}
	c := v.describeCircuit()
	c.Definitions = v.findOutdated(snap)
	if k.isRebuildable() {
		c.Progress = v.program.Times()
	}
	switch err := w.Add(c); {
	case errors.Is(err, lsm.ErrNotResumed) && !vfs.Scarce(err): // The view's next step would fail too.
		k.stopView(state.Unusable(err))
	case !k.stopIfPanicked(err):
		return cleanup, err
	}
	return cleanup, nil
}
