package view

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/server/runner/changes"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file feeds a step's changes to the circuit, the view's incremental operators. The changes.Buffer has them as chunks, each of which is
// some or all of one relation's change in one tick. A circuit usually takes all chunks of a step in one call. A change that is too large for
// that is fed in several calls, which are called the parts of the step. feed first expires old time buckets (feedExpiry), then makes the
// calls for all parts but the last (feedParts), and then makes the last call, which alone advances the circuit's Position.

// changedInput is an input of a view, with the chunks of changes that the changes.Buffer has for it in one step.
type changedInput struct {
	rel    *catalog.Relation
	chunks []*changes.Chunk
	// isLarge is set if the chunks are too large to pass to the circuit together, so that each needs a call of its own.
	isLarge bool
}

// findChanged returns the inputs that change in a step.
func (t *Step) findChanged(v *view) (list []changedInput) {
	for _, in := range t.Inputs {
		if !slices.Contains(v.inputs, in.Relation) || slices.Contains(t.takenInputs, in.Relation) {
			continue
		}
		chunks := t.task.o.Changes.Range(in.Relation, t.Ticks.From, t.Ticks.To)
		rel, ok := t.Frame.Catalog.ByID(in.Relation)
		if d := v.drafts[in.Relation]; d != nil {
			rel, ok = d.rel, true
		}
		if len(chunks) == 0 || !ok {
			continue
		}
		size := changes.SizeOf(chunks)
		// A chunk with Part set is one of several into which a large change was divided.
		parts := slices.ContainsFunc(chunks, func(c *changes.Chunk) bool { return c.Part })
		// The scheduler limits the size of the ticks that one step merges, but an input view may turn them into much more output. Such output
		// counts as large too, unless this view's result depends on the order in which changes arrive.
		grown := rel.Kind == catalog.MaterializedView && len(chunks) > 1 && size > v.o.QueueBytes() && !v.program.DependsOnOrder()
		list = append(list, changedInput{rel, chunks, parts || grown})
	}
	return list
}

// hasRows reports whether an input of a view has rows in the step.
func (t *Step) hasRows(v *view) bool {
	return slices.ContainsFunc(v.inputs, func(id delta.RelationID) bool { return t.task.o.Changes.CountRows(id, t.Ticks.From, t.Ticks.To) > 0 })
}

// hasNoInput reports whether the step t has no input changes that the view's circuit must see. That includes the case in which an input
// has changed, but the view's WHERE clause selects none of the changed rows (routing.go).
func (k *Task) hasNoInput(t *Step, v *view) (bool, error) {
	for _, in := range t.findChanged(v) {
		selection := v.selectionOf(in.rel.ID)
		if in.isLarge || selection == nil {
			return false, nil
		}
		j, err := k.o.Changes.Join(in.chunks)
		if err != nil {
			return false, err
		}
		// The circuit must run if it takes all rows (not routed), if the filter selects a row, or if the chunks have a further delta, such as
		// watermarks.
		if rows, routed := k.o.routes.selectRows(j, v.program, selection); !routed || len(rows) > 0 || len(j.Deltas) > 1 {
			return false, nil
		}
	}
	return true, nil
}

// moment returns the ivm.Moment, which is the current time and related context, for one call of the circuit. The parameter to is the
// Position that the call reaches: t.To for the step's last call, and t.From for the earlier calls over which a large input is spread.
func (t *Step) moment(to delta.Position) ivm.Moment {
	m := t.Frame.Moment
	if to != t.To {
		m = ivm.Moment{Now: m.Now, Partial: true, Replicated: m.Replicated}
	} else if slices.ContainsFunc(t.Inputs, func(in Input) bool { return in.Relation == Arrivals }) {
		m.Appends = changes.JoinArrivals(t.task.o.Changes.Range(Arrivals, t.Ticks.From, t.Ticks.To))
	}
	// The start of a pause in expiration is read only once, so that all calls of the circuit in this step see the same value.
	if !t.knowsExpiryPause {
		t.expiryPausedAt, t.knowsExpiryPause = t.task.o.Log.History().RetentionSuspendedSince(), true
	}
	m.RetentionGraceStart, m.Catalog = t.expiryPausedAt, t.Frame.Catalog
	if slices.ContainsFunc(t.Inputs, func(in Input) bool { return in.Held }) {
		m.Running = t.heldProgram
	}
	return m
}

// heldProgram returns the program of the input view id if its state may be inspected, and nil otherwise. It may be inspected if that view
// is running and the scheduler holds it back until this step ends (Input.Held). heldProgram is an ivm.Running.
func (t *Step) heldProgram(id delta.RelationID) *ivm.Program {
	for _, in := range t.Inputs {
		if in.Relation == id && in.Held && in.Outcome.Running {
			return in.Outcome.Program
		}
	}
	return nil
}

// errNotRunning ends the feeding of a step's input early, when the view has stopped or lost its state.
var errNotRunning = errors.New("the view is no longer running")

// feed passes the input changes of the step t to the view's circuit, in several calls if they are large. After each call it calls
// afterPart, which finds the circuit's output or error in v.stepState. last is true after the step's last call.
func (t *Step) feed(ctx context.Context, v *view, afterPart func(last bool) error) error {
	inputs := t.findChanged(v)
	appends := 0
	for _, in := range inputs {
		for _, c := range in.chunks {
			appends += c.Appends
		}
	}
	run := func(deltas changes.Deltas, to delta.Position, m ivm.Moment) error {
		v.stepState = stepState{appends: appends}
		v.step(ctx, deltas, to, m)
		if err := afterPart(to == t.To); err != nil || v.isRunning() {
			return err
		}
		return errNotRunning
	}
	err := t.feedExpiry(v, len(inputs) > 0, run)
	// The rows that have been emitted so far only retract expired time buckets. savePause tells them from the results of the step's input.
	t.expiredRows = t.emittedRows
	if err != nil {
		return unlessStopped(err)
	}
	// part feeds a chunk that precedes the step's last call. It leaves the circuit at t.From, because only the last call advances the Position.
	part := func(deltas changes.Deltas) error {
		v.holdOutput()
		return run(deltas, t.From, t.moment(t.From))
	}
	if slices.ContainsFunc(inputs, func(in changedInput) bool { return in.isLarge }) {
		v.program.BeginParts(func(id delta.RelationID) circuit.Change { return describeChange(inputs, id) })
	}
	inputs, err = t.feedParts(v, inputs, part)
	last := changes.Deltas{}
	for i := 0; i < len(inputs) && err == nil; i++ {
		err = t.addInput(last, v, inputs[i].chunks)
	}
	if err == nil {
		v.program.EndParts()
		err = run(last, t.To, t.moment(t.To))
	}
	return unlessStopped(err)
}

func unlessStopped(err error) error {
	if err == errNotRunning {
		return nil
	}
	return err
}

// feedExpiry removes the expired time buckets from a downsampling view before the step's input is fed. It does so by calling the circuit,
// through run, without input. Buckets whose state is on disk may take several calls, because they may not fit into memory together. The
// remaining buckets get a call of their own only if the step has input, because a call that expires buckets keeps its whole output in
// memory.
func (t *Step) feedExpiry(v *view, hasInput bool, run func(changes.Deltas, delta.Position, ivm.Moment) error) error {
	if _, isTier := v.program.Tier(); !isTier {
		return nil
	}
	m := t.moment(t.From)
	m.Expiring = true
	v.program.At(m, v.rel.Timing)
	for v.store != nil && v.program.ExpiresInParts() {
		if err := run(nil, t.From, m); err != nil {
			return err
		}
	}
	if hasInput && v.program.ExpiresFirst() {
		return run(nil, t.From, t.moment(t.From))
	}
	return nil
}

// addInput adds consecutive chunks of one relation's changes to deltas. If several views filter the relation by the same column, it
// leaves out the rows that this view's filter would drop (routing.go).
func (t *Step) addInput(deltas changes.Deltas, v *view, chunks []*changes.Chunk) error {
	j, err := t.task.o.Changes.Join(chunks)
	if err != nil {
		return err
	}
	maps.Copy(deltas, j.Deltas)
	for id, d := range j.Deltas {
		if selection := v.selectionOf(id); selection != nil {
			if rows, routed := v.o.routes.selectRows(j, v.program, selection); routed {
				deltas[id] = pickRows(d, rows)
			}
		}
	}
	return nil
}

// feedParts feeds the circuit those changes that do not fit into the step's last call. It calls the function part once for each chunk of
// a large input, and handles append-only inputs after the others. It returns the chunks that remain for the last call: the last chunk of
// each large input, and all chunks of each small input.
//
// There is one exception. In a temporal join, or with emit = 'on_window_close', the first event must see all of the step's changes to the
// joined tables. If such a view has a large append-only input, all chunks of its other inputs are fed first.
func (t *Step) feedParts(v *view, inputs []changedInput, part func(changes.Deltas) error) (rest []changedInput, _ error) {
	eventsInParts := slices.ContainsFunc(inputs, func(in changedInput) bool { return in.isLarge && in.rel.OnlyAdds() })
	for _, events := range []bool{false, true} {
		for _, in := range inputs {
			if in.rel.OnlyAdds() != events {
				continue
			}
			first := 0 // This many leading chunks get a call of their own.
			if eventsInParts && !events && (v.rel.Temporal || v.rel.Final) {
				first = len(in.chunks)
			} else if in.isLarge {
				first = len(in.chunks) - 1
			}
			for i := range first {
				deltas := changes.Deltas{}
				if err := t.addInput(deltas, v, in.chunks[i:i+1]); err != nil {
					return nil, err
				}
				if err := part(deltas); err != nil {
					return nil, err
				}
			}
			if in.chunks = in.chunks[first:]; len(in.chunks) > 0 {
				rest = append(rest, in)
			}
		}
	}
	return rest, nil
}

// describeChange tells what kind of change the input id has in a step that is fed to the circuit in several calls. A large change of an
// input view is circuit.Transient if it has retractions, because one of its chunks may insert a row that a later chunk retracts.
func describeChange(inputs []changedInput, id delta.RelationID) circuit.Change {
	i := slices.IndexFunc(inputs, func(in changedInput) bool { return in.rel.ID == id })
	switch {
	case i < 0:
		return circuit.Unchanged
	case !slices.ContainsFunc(inputs[i].chunks, func(c *changes.Chunk) bool { return c.Retracts }):
		return circuit.Inserts
	case inputs[i].rel.Kind == catalog.MaterializedView && inputs[i].isLarge:
		return circuit.Transient
	}
	return circuit.Retracts
}
