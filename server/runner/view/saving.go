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
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// This file connects a view to package checkpoint. Restore loads the circuit's state at the server's start, and Save adds it to a new
// checkpoint. A saved state fits only the plan that wrote it. After a mismatch (errs.Conflict), Restore therefore tries the plans that
// result from earlier definitions of the view and its inputs, and then the plan of earlier releases.

// Restore loads the view's circuit from a checkpoint, which may be nil. A circuit whose file is missing, damaged or written for another
// plan stays empty, and is computed from its inputs later.
func (k *Task) Restore(saved *checkpoint.Checkpoint) error {
	v := k.v
	if !saved.Has(v.rel.ID) || v.stopCause != nil || k.rows.IsIncomplete() {
		return nil
	}
	// The checkpoint is ignored if the view has stopped or lost its state since it was written. A replay would otherwise give the circuit
	// changes that never reached the stored rows.
	if lost, err := k.o.Views.WasLost(v.rel.ID, saved.Position()); lost || err != nil {
		return err
	}
	defer k.noteMemory()
	// If the state file cannot be loaded, rebuild computes the state from these watermarks.
	k.saved = savedProgress{saved.Position(), saved.Time(), saved.Progress(v.rel.ID)}
	read := func() error {
		return saved.Read(v.rel.ID, v.program, func(s checkpoint.State) error {
			return v.load(s, k.reserve(limit.Bytes(s.Size)))
		})
	}
	// The attempts below may replace the program, so it is unregistered from the routing of input rows, and the final one is registered at the end.
	k.o.routes.remove(v.program)
	err := read()
	for _, earlier := range findCandidates(saved.Definitions(v.rel.ID), v.rel.ID) {
		if errs.Is(err, errs.Conflict) && k.openWith(earlier) == nil {
			err = read()
		}
	}
	if errs.Is(err, errs.Conflict) {
		// The checkpoint may have been written by an earlier release, with another plan. If the view cannot be computed again, it is better to
		// run that older plan than to lose the state.
		needsItsState := v.rel.Final || k.catalog.FindExpiringInput(v.rel) != nil
		if needsItsState && v.openLegacy() == nil {
			err = read()
		}
	}
	switch {
	case err == nil:
		v.start()
		// An unchanged view reuses the file of an earlier checkpoint, so the loaded state may have an older Position.
		v.program.MoveTo(saved.Position())
		k.lose(v.program.TakeLoss())
	case k.stopIfPanicked(err):
	case errs.Is(err, errs.Conflict):
		k.open(v.rel)
	// The server is shutting down, which may have interrupted a wait for a file descriptor. The error then indicates no damage.
	case k.o.Stopping != nil && k.o.Stopping.Err() != nil:
		return k.o.Stopping.Err()
	// A resource such as disk space is short, and the view is being dropped, perhaps to free that space.
	case vfs.Scarce(err) && k.o.Watch.MayGiveUp(v.rel):
		k.stopView(version.ErrSuperseded)
	// A resource is short, but the file is intact and may have the only copy of the state, so the error is returned.
	case vfs.Scarce(err):
		return err
	case errs.Is(err, errs.Corrupt):
		k.o.ReportDamage(err)
		k.open(v.rel)
	// Evicting the loaded state has hit a damaged on-disk store, which concerns this view alone.
	case errs.Is(err, errs.Limit):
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
		if v.o.BeforeStep != nil {
			v.o.BeforeStep(v.o.Stopping, v.rel.ID)
		}
		v.program.SetSizes(v.o.circuitSizes())
		// UseDisk is called twice. The first call lets Restore evict state while it loads. The second call attaches the state that was already on
		// disk when the checkpoint was written.
		if err := v.program.UseDisk(d, false); err != nil {
			return err
		}
		if err := v.program.Circuit.Restore(s); err != nil {
			return err
		}
		return v.program.UseDisk(d, len(s.Store) > 0)
	})
	// Evicting has changed the state, so the next checkpoint must not reuse the file that was just loaded.
	if d.EvictsRestored {
		v.stateVersion++
	}
	v.updateAccount()
	v.loadedSize = v.account.State()
	return err
}

// reserve takes size bytes from the memory pool for the state that is about to be loaded from a checkpoint. It evicts the state of other
// views if necessary, and reports whether the whole size fits.
func (k *Task) reserve(size limit.Bytes) (fits bool) {
	for !k.v.account.SetState(size) {
		if !k.o.Neighbours.EvictIdle() {
			// The state does not fit, and will be evicted to disk while it is loaded, so only a small share of the pool is reserved. Reserving the
			// whole size would leave the other views no memory meanwhile.
			k.v.account.SetState(k.o.Memory.Limit() / minEvictionShare)
			return false
		}
	}
	return true
}

func (v *view) describeCircuit() checkpoint.Circuit {
	return checkpoint.Circuit{View: v.rel.ID, Program: v.program, StateVersion: v.stateVersion, Store: v.store,
		LargeFrom: v.o.Sizes.Partition}
}

// NameOperators registers the view's partitioned operators with a checkpoint, which can then save their state while the view keeps running.
func (k *Task) NameOperators(w *checkpoint.Writer) {
	if k.v.isRunning() {
		w.NameOperators(k.v.describeCircuit())
	}
}

// Save adds the view's state to the checkpoint that w is writing. The view must have reached the given Position and catalog, which are
// those of the checkpoint. w is nil if an existing checkpoint already has the state at that Position. cleanup must be called once the
// checkpoint is durable.
func (k *Task) Save(w *checkpoint.Writer, at log.Position, snap *catalog.Snapshot) (cleanup func() error, _ error) {
	if k.interruption != nil {
		return nil, k.interruption
	}
	v := k.v
	cleanup = k.rows.Checkpoint(at)
	if w == nil || !v.isRunning() {
		return cleanup, nil
	}
	// The sizes are refreshed because they change once all members of a cluster have been upgraded.
	v.program.SetSizes(k.o.circuitSizes())
	if k.o.EvictAlways && v.store != nil {
		_ = v.store.Suspend() // If this fails, w.Add below reports the same error.
	}
	// If the store of evicted state has freed disk space, the view counts as changed. Reusing the last checkpoint's files would keep the
	// deleted keys on disk.
	if v.store != nil && v.store.Reclaims() != v.savedReclaims {
		v.savedReclaims = v.store.Reclaims()
		v.stateVersion++
	}
	c := v.describeCircuit()
	c.Definitions = v.findOutdated(snap)
	if k.isRebuildable() {
		c.Progress = v.program.Times()
	}
	switch err := w.Add(c); {
	// The store of evicted state cannot be reopened. The view's next step would fail too, so the view stops.
	case errors.Is(err, lsm.ErrNotResumed) && !vfs.Scarce(err):
		k.stopView(state.Unusable(err))
	case !k.stopIfPanicked(err):
		return cleanup, err
	}
	return cleanup, nil
}
