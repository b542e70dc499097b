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
	// empty says that the circuit has no state. The next step that can read the inputs computes it.
	empty lifePhase = iota
	// awaitingParts is like empty, for a view that merges the partial results of the shards and has yet to receive them.
	awaitingParts
	// running says that the circuit has its state, and takes each step.
	running
	// stopped says that the view is not maintained. Its stored rows do not change.
	stopped
)

// role is what a view's circuit is for.
type role uint8

const (
	// serving is the role of the view that statements read.
	serving role = iota
	// backfilling is the role of a view whose definition is not in the log yet.
	backfilling
	// verifying is the role of a view that is computed only to be compared with the stored rows, or as a trial.
	verifying
)

// start marks the view as running, once its empty circuit has been filled or restored.
func (v *view) start() { v.phase = running }

// stop ends the maintenance of the view.
func (v *view) stop(cause error) { v.phase, v.stopCause = stopped, cause }

// awaitParts moves an empty view into or out of the phase awaitingParts. A view that has yet to receive the shards' partial results is not
// computed and keeps its stored rows, because computing it from no input would give a result that its query never had.
func (v *view) awaitParts(at *version.Version) {
	if !v.isEmpty() || !v.rel.Staged() {
		return
	}
	v.phase = empty
	if p, err := version.ProgressOf(at.Catalog, at.Tables, v.rel); err == nil && !p.Filled { // An error recurs when the view is computed.
		v.phase = awaitingParts
	}
}

func (v *view) isEmpty() bool { return v.phase == empty || v.phase == awaitingParts }

func (v *view) isRunning() bool { return v.phase == running }

// open compiles a definition into v. The circuit is empty. A query that does not compile leaves the view broken.
func (v *view) open(o *Env, rel *catalog.Relation, snap *catalog.Snapshot) *view {
	v.reset(o, rel)
	v.definitions, v.compiledFrom = AppendDefinitionsRead(nil, rel, snap), rel
	err := errs.Guard(func() (err error) {
		if v.program, err = o.Compile(rel, snap, v.query); err != nil {
			return err
		}
		v.inputs = v.program.Circuit.Inputs()
		if err = v.useDisk(); err == nil && o.Replicated { // the view may be older than the cluster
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
	*v = view{task: v.task, o: o, rel: rel, schema: rel.RowSchema(), stats: &stepStats{}, keepsHistory: v.keepsHistory, hasOrderedReader: v.hasOrderedReader,
		account: limit.Account{Pool: o.Memory, Spared: v.keepsHistory}}
}
