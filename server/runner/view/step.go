package view

import (
	"cmp"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/server/runner/changes"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/version"
)

// This file defines what the scheduler (package maintain) and a view's Task exchange. A Position identifies one append to the log, and a
// tick is the changes of the appends between two Positions. The scheduler fills in a Step, which covers one or more ticks and ends at a
// Frame. Task.Take passes the inputs' changes in those ticks to the view's circuit (its incremental operators), writes the view's rows, and
// sets the Step's Result. The changes themselves are not in the Step: the task reads them from the changes.Buffer, and adds its own output
// there for the views that read it.

// Frame describes the end of a tick, for the steps that end there. It does not have the tick's changes, which are in the changes.Buffer.
type Frame struct {
	At      log.Position
	Catalog *catalog.Snapshot
	// Moment has the time of the tick. Its field Appends, the order in which the streams' rows arrived, is nil here, because that order is in
	// the changes.Buffer under the id Arrivals.
	Moment ivm.Moment
	// Orders are the decisions that the log's writer has recorded in the tick's last append, such as which rows expire.
	Orders tick.Orders
	// Arrival is the time, in Unix microseconds, from which retention is measured for the rows that views append in the tick.
	Arrival int64
	// Expirations say which rows of append-only views expire in the tick. The scheduler makes those views end a step at this tick.
	Expirations []columnar.RelationChange
	// Ordered has the views whose order of changes matters, because a temporal join or a view with emit = 'on_window_close' reads them,
	// directly or not.
	Ordered map[delta.RelationID]bool
	// Erasures are the tick's orders to erase all events of a key. They are set only if the tick changes no definitions other than those of
	// materialized views.
	Erasures []*catalog.Erasure
	// Merged says that the tick has several appends.
	Merged bool
	// Past is set if the tick is replayed after a restart and some store already has the writes of later ticks.
	Past bool
}

// Ticks are the ticks in (From, To].
type Ticks struct{ From, To schedule.Tick }

// Step is the work of a task on the changes between two Positions. Records is the number of log records between them.
type Step struct {
	Ticks    Ticks
	Frame    *Frame
	From, To log.Position
	Records  int64
	// Version is a counted reference to the snapshot of the catalog and the stores at the Position To, or nil if there is no such snapshot.
	Version *views.Held[*version.Version]
	Inputs  []Input
	// Definition is nil unless the step changes the view's definition.
	Definition *Definition
	// IsQuick says that the step is expected to be quick.
	IsQuick bool
	// IsRead says that other tasks need the view's changes.
	IsRead bool
	// ExpiredInputs are those of Inputs whose rows may expire in any tick of the step.
	ExpiredInputs []delta.RelationID
	// HasWritten is set if an earlier step has written to the view's store after the snapshot Version was taken. The step must then add a
	// newer snapshot of the view's rows to Version.
	HasWritten bool
	Result

	task *Task
	// takenInputs are the tables whose changes in this step the adopted backfill has already.
	takenInputs []delta.RelationID
	// expiryPausedAt is the time at which the log was resumed after a point-in-time restore, or at which its clock jumped. Nothing expires
	// for one retention period after that. The value is read once per step, and knowsExpiryPause is set once it has been read. It must stay
	// the same throughout the step, because a large step calls the circuit several times, and the time buckets of a downsampling view must
	// all expire in the first call.
	expiryPausedAt   time.Time
	knowsExpiryPause bool
	// output is the part of the view's change that is not in the changes.Buffer yet.
	output changes.Deltas
	// watermarkRuns has the watermarks that belong to the view's new rows. They are moved to output together with those rows, for the views
	// that read this view.
	watermarkRuns ivm.Runs
	// fill is set if the step has computed the view from all its input rows, and the views that read it may have to be computed again too.
	fill *fillReport
	// emittedRows counts the rows that the step has output so far. expiredRows is the value that emittedRows had before the step processed
	// any input. Those first rows retract the expired time buckets of a downsampling view.
	emittedRows, expiredRows int64
	// resumedFrom is set if the step has rebuilt the circuit from the watermarks that were stored with the view's rows.
	resumedFrom *viewstore.Progress
	// lostState says that the circuit was emptied although the view has not stopped, so that an older checkpoint of it must not be used.
	lostState bool
	// beginsWait says that the view, which has missed nothing so far, waits from this step on for a view that it joins.
	beginsWait bool
}

// Result is what a step tells the scheduler.
type Result struct {
	// Outcome describes the view to the views that read it, and is nil if it has not changed. State describes the view to queries. If it is
	// nil, the previous State still applies.
	Outcome *Outcome
	State   *version.State
	// Wrote says that the step has changed the view's store, so that earlier snapshots of the stores are out of date for the view.
	Wrote bool
	// BackfilledRows counts the stored input rows that the first step of a backfill has read.
	BackfilledRows int64
	// IsSaved is set by a step that applies a definition, if the view needs no immediate checkpoint. That is so if a replay would get the
	// same rows by computing the view at any later tick.
	IsSaved bool
	// HasResumed says that the step has built the view's state from its stored rows, which a restart could not do as well again.
	HasResumed bool
	// Timed is set if the view must take a step even in ticks that change none of its inputs. Quiet is how long it can nevertheless do
	// without such steps, or 0.
	Timed bool
	Quiet time.Duration
}

// RelationAfter returns the id that the view has after a step, or had before it is dropped.
func (k *Task) RelationAfter(t *Step) delta.RelationID {
	if d := t.Definition; d != nil {
		return cmp.Or(d.ID(), d.Before)
	}
	return k.v.rel.ID
}

// isReadable reports whether all relations can be read as of the end of the step, with their indexes.
func (t *Step) isReadable() bool { return t.Version != nil && !t.Frame.Past }

// expires reports whether the step expires rows of a view, or its records of rows on which its query has failed.
func (t *Step) expires(v *view) bool {
	return t.Frame.Orders.Faults[v.rel.ID] != 0 || slices.ContainsFunc(t.Frame.Expirations, func(c columnar.RelationChange) bool { return c.Relation == v.rel.ID })
}

// isMerged reports whether several appends may have brought the step's rows.
func (t *Step) isMerged() bool { return t.Frame.Merged || t.Ticks.To > t.Ticks.From+1 }

func (t *Step) outcomeOf(id delta.RelationID) *Outcome {
	for _, in := range t.Inputs {
		if in.Relation == id {
			return in.Outcome
		}
	}
	return nil
}

// Input is a relation that a step reads.
type Input struct {
	Relation delta.RelationID
	// Outcome describes an input view at the end of the step, and is nil for other relations. Held is set if the scheduler holds that input
	// view back until this step ends, so that the step may inspect the input's operator state.
	Outcome *Outcome
	Held    bool
}

// Definition is what one tick does to the definition of a task's view.
type Definition struct {
	// Before is the view's id before the tick, or 0 for a new view. After is nil if the view is dropped. It may have another id.
	Before delta.RelationID
	After  *catalog.Relation
	// Earlier is the catalog before the tick.
	Earlier *catalog.Snapshot
	// Fill is the backfill that was running for After, or nil.
	Fill *Backfill
}

func (d *Definition) ID() delta.RelationID {
	if d.After == nil {
		return 0
	}
	return d.After.ID
}

// Arrivals is the id of a pseudo-relation in the changes.Buffer. Its changes give the order of the appends to streams that have a
// watermark. No catalog object has this id.
const Arrivals delta.RelationID = 1<<28 - 1

// Announce wakes the queries that wait for the view to be added to t.Version, the snapshot at the step's end. It also wakes the queries
// that wait for a view which the step has dropped or replaced, so that they check again.
func (t *Step) Announce() {
	if d := t.Definition; d != nil && d.Before != d.ID() {
		t.Version.Arrive(d.Before)
	}
	if k := t.task; k != nil && k.Fill == nil && k.v != nil {
		t.Version.Arrive(k.v.rel.ID)
	}
}
