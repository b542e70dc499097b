package view

import (
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// lifePhase is where a view is in its life:
//
//	empty ──start──▶ running ──stop──▶ stopped
//
// An empty view can stop too, and reset makes a view empty again from any phase.
type lifePhase uint8

const (
	// empty means that the circuit has no state. The state is computed in the next step in which the inputs can be read.
	empty lifePhase = iota
	// awaitingParts is like empty, for a view that merges the partial results of the shards and has yet to receive them.
	awaitingParts
	// waiting is like empty, for a view that joins events with a view which is failing or stopped (waiting.go). resuming follows it in a cluster,
	// until the next shared cut.
	waiting
	resuming
	// running says that the circuit has its state, and takes each step.
	running
	// stopped says that the view is not maintained. Its stored rows do not change.
	stopped
)

// role is the purpose for which a view's circuit runs.
type role uint8

const (
	// serving is the role of a committed view, whose rows queries read.
	serving role = iota
	// backfilling is the role of a view whose definition is not in the log yet.
	backfilling
	// verifying is the role of a view whose result is discarded. It is computed only for a comparison with the stored rows, or to find errors
	// before its definition commits.
	verifying
)

// start marks the view as running, once its circuit has been computed from the inputs or loaded from a checkpoint.
func (v *view) start() { v.phase, v.hasRun = running, true }

// stop ends the maintenance of the view.
func (v *view) stop(cause error) { v.phase, v.stopCause = stopped, cause }

// awaitParts moves an empty view that merges the shards' partial results into the phase awaitingParts, or out of it once those results
// have arrived. While it waits, the view keeps its stored rows and is not computed, because computing it from no input would give a wrong
// result.
func (v *view) awaitParts(at *version.Version) {
	if !v.isEmpty() || !v.rel.Staged() {
		return
	}
	v.phase = empty
	// An error can be ignored here, because it occurs again when the view is computed.
	if p, err := version.ProgressOf(at.Catalog, at.Tables, v.rel); err == nil && !p.Filled {
		v.phase = awaitingParts
	}
}

func (v *view) isEmpty() bool { return v.phase < running }

func (v *view) isRunning() bool { return v.phase == running }

// open compiles the definition rel into v, with an empty circuit, and returns v. If the query does not compile, the view is stopped, and
// v.stopCause has the error.
func (v *view) open(o *Env, rel *catalog.Relation, snap *catalog.Snapshot) *view {
	v.reset(o, rel)
	v.definitions, v.compiledFrom, v.compiledIn = AppendDefinitionsRead(nil, rel, snap), rel, snap
	err := errs.Guard(func() (err error) {
		if v.program, err = o.Compile(rel, snap, v.query); err != nil {
			return err
		}
		v.inputs = v.program.Circuit.Inputs()
		v.program.LeaveUnfilled(rel.Unfilled)
		// The view may have been created before the database became a cluster, so it may have a query that members cannot replicate.
		if err = v.useDisk(); err == nil && o.Replicated {
			return v.program.Replicable()
		}
		return err
	})
	if err != nil {
		v.stop(err)
	}
	return v
}

// reset frees the view's state and makes v a view of the definition rel that has no circuit yet.
func (v *view) reset(o *Env, rel *catalog.Relation) {
	v.release()
	// keepsHistory, keepsExpiredGroups and hasOrderedReader depend on the catalog and not on the circuit, so they are carried over.
	*v = view{task: v.task, o: o, rel: rel, schema: rel.RowSchema(), stats: &stepStats{}, keepsHistory: v.keepsHistory, hasOrderedReader: v.hasOrderedReader,
		keepsExpiredGroups: v.keepsExpiredGroups, account: limit.Account{Pool: o.Memory, Spared: v.keepsHistory}}
}
