package view

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/changes"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// This file handles the split of a shard into several smaller shards. Each new shard starts with a copy of the old shard's stores, and
// removes what belongs to the other new shards. planSplit chooses a method for each view, and CheckSplit uses it to refuse an impossible
// split in advance. On a new shard, BeginDivision divides the streams, and Division.Divide then divides the rows and the state of each
// view. From then on, restrictInherited keeps a view that has inherited its whole state from emitting the rows of other shards.

// inheritance is the way in which a sharded view is divided when its shard is split. The state of a circuit (the view's incremental
// operators) cannot be divided by key, so the state is computed again, kept whole by every new shard, or kept whole by only one of them.
type inheritance uint8

const (
	// computeAgain means that each new shard computes the view from its own share of the inputs. It is for a view whose rows follow from the
	// stored rows of its inputs.
	computeAgain inheritance = iota
	// byKey means that every new shard keeps the whole state, but emits only the rows of its own shard keys.
	byKey
	// toHeir means that one new shard, the heir, keeps the whole state, and the other new shards compute the view without any events. It is
	// for a view that is correct however the events are distributed over the shards.
	toHeir
)

// planSplit decides for each sharded view whether the new shards of a split compute it again or keep its state. It fails with SQLSTATE
// 0A000 if a view or a stream cannot be divided.
func (o *Env) planSplit(from *viewstore.Reading) (map[delta.RelationID]inheritance, error) {
	inheritances, obstacles := map[delta.RelationID]inheritance{}, []string(nil)
	for _, rel := range from.Catalog.Relations() {
		if _, sharded := rel.ShardKey(); sharded && !rel.PlacedByKey() {
			return nil, errs.SQL(codes.FeatureNotSupported, "the rows of stream %q cannot be divided, because its topic has got more partitions", rel.Name)
		}
	}
	for _, k := range o.Neighbours.List() {
		v := k.v
		// The task runs a backfill, whose view is not in the catalog yet.
		if k.Fill != nil {
			continue
		}
		// Spread is nil for a view that is not sharded.
		if v.rel.Spread == nil || followsFromStoredInputs(v, from) {
			inheritances[v.rel.ID] = computeAgain
			continue
		}
		why := ""
		inheritances[v.rel.ID] = byKey
		switch {
		case !v.isRunning():
			why = "it is not running"
		case slices.ContainsFunc(from.Catalog.WithSources(v.rel), func(in *catalog.Relation) bool { return in.Kind == catalog.Rejected }):
			why = "it reads rejected records"
		// The view's rows have the shard key as a column, so each new shard can tell which rows are its own.
		case v.rel.Spread.Partitions > 0:
		case v.rel.Spread.ByKey:
			why = "it groups or joins by the shard key, and its rows do not show that key"
		default:
			inheritances[v.rel.ID], why = toHeir, o.findHeirObstacle(v, inheritances)
		}
		if why != "" {
			obstacles = append(obstacles, fmt.Sprintf("materialized view %q, because %s", v.rel.Name, why))
		}
	}
	if obstacles != nil {
		return nil, errs.SQL(codes.FeatureNotSupported, "some state can be neither computed again nor divided: %s", strings.Join(slices.Compact(obstacles), "; "))
	}
	return inheritances, nil
}

// followsFromStoredInputs reports whether computing a view again would give the rows that it has. If its rows may depend on when they were
// computed (dependsOnPast), the view must be running, must have no rows that even complete inputs cannot reproduce (hasFixedRows), must not
// have read events that have since expired, and must not keep the results of a downsampling input's expired time buckets.
func followsFromStoredInputs(v *view, from *viewstore.Reading) bool {
	if !v.dependsOnPast(from.Catalog) {
		return true
	}
	return v.isRunning() && !v.hasFixedRows() && !lacksEvents(v, from) && !v.readsExpiringTier(from.Catalog)
}

// lacksEvents reports whether rows that a running view has read have expired from its inputs. ivm.Program.LacksInput alone is not enough, because
// the view's plan may be older than the retention of its inputs.
func lacksEvents(v *view, from *viewstore.Reading) bool {
	return v.program.LacksInput(from.Expiry) || slices.ContainsFunc(v.inputs, func(id delta.RelationID) (hasExpired bool) {
		if in, ok := from.Catalog.ByID(id); ok && in.Expires() && in.OnlyAdds() {
			const noColumn = -1
			_, hasExpired = from.Expiry(in, noColumn)
		}
		return hasExpired
	})
}

// findHeirObstacle returns the reason why a view's whole state cannot go to a single new shard of a split (the heir), or "" if it can.
// The rows of the view's input views may move to the other new shards, which may retract them later. The heir must therefore be able to
// retract those rows from its state at the time of the split. It cannot if the view has emit = 'on_window_close' or a temporal join, or if
// the input has stopped, still has expired time buckets in its state (HoldsHidden), or has aggregates that are never retracted (Growing).
func (o *Env) findHeirObstacle(v *view, inheritances map[delta.RelationID]inheritance) string {
	for _, id := range v.inputs {
		k := o.Neighbours.Find(id)
		if k == nil {
			continue
		}
		in := k.v
		if in.rel.Spread == nil || in.rel.AppendOnly || inheritances[id] == toHeir {
			continue
		}
		dependsOnArrival := v.rel.Final || v.rel.Temporal
		if dependsOnArrival || in.stopCause != nil || in.program.HoldsHidden() || in.rel.Growing() {
			return fmt.Sprintf("it has merged rows of %q that move to other shards", in.rel.Name)
		}
	}
	return ""
}

// withColumns calls fn with a copy of the given Reading that reads a fresh snapshot of the column store.
func (o *Env) withColumns(from viewstore.Reading, fn func(viewstore.Reading) error) error {
	columns, err := o.Columnar.Snapshot()
	if err != nil {
		return err
	}
	from.ColumnsOf = columns.Relation
	return errors.Join(fn(from), columns.Close())
}

// CheckSplit fails with SQLSTATE 0A000 if the views could not be divided among smaller shards. The views must be idle. uneven is true if
// one new shard would inherit the whole state of some view.
func (o *Env) CheckSplit(snap *catalog.Snapshot, now time.Time) (uneven bool, err error) {
	err = o.withColumns(viewstore.Reading{Catalog: snap, Now: now}, func(from viewstore.Reading) error {
		inheritances, err := o.planSplit(&from)
		uneven = slices.Contains(slices.Collect(maps.Values(inheritances)), toHeir)
		return err
	})
	return uneven, err
}

// Division runs on a new shard that has started with a copy of a larger shard's stores. It reduces the copied views to the new shard's
// share. Its caller must have exclusive use of all tasks.
type Division struct {
	o            *Env
	inheritances map[delta.RelationID]inheritance
	from         viewstore.Reading
	// to is the Position at which the new shard's first step ends. The removal of other shards' rows is committed with that step.
	to log.Position
}

// BeginDivision removes the events of other shards from the streams of a new shard, and returns the Division with which the caller then
// divides each view. The given Reading has the catalog, the time and the tables of the shard that was split.
func (o *Env) BeginDivision(ctx context.Context, from viewstore.Reading, to log.Position) (*Division, error) {
	// A view that has already been divided is read through its uncommitted batch, so that the views over it see only this shard's rows.
	from.RowsOf = func(id delta.RelationID) heap.Reader {
		if k := o.Neighbours.Find(id); k != nil && k.splitBatch != nil {
			return k.splitBatch
		}
		return o.Views
	}
	for _, k := range o.Neighbours.List() {
		if _, err := k.rows.Publish(ctx); err != nil {
			return nil, err
		}
	}
	if err := o.splitStreams(ctx, &from); err != nil {
		return nil, err
	}
	d := &Division{o: o, from: from, to: to}
	return d, o.withColumns(from, func(from viewstore.Reading) (err error) {
		d.inheritances, err = o.planSplit(&from)
		return err
	})
}

// Divide reduces the sharded view of the task k to this shard's share. The views that it reads must have been divided before. t is a step
// without changes.
func (d *Division) Divide(ctx context.Context, k *Task, t *Step) error {
	v := k.v
	t.task = k
	b, err := d.o.Views.BeginFor(d.to, v.rel.ID)
	if err != nil {
		return err
	}
	k.splitBatch = &viewstore.Batch{Batch: b, At: d.from.At, Arrival: d.from.Now.UnixMicro()}
	// Every new shard has inherited the count of late rows, and only the heir keeps it.
	if v.stopCause == nil && !d.o.Split.Heir(d.o.Shard) {
		v.program.ForgetLate()
	}
	if err := d.divideRows(ctx, k, t); err != nil {
		return err
	}
	if err := d.writePending(ctx, k); err != nil {
		return err
	}
	// Clearing classifiedCatalog makes the next call of classify apply restrictInherited to the view's current circuit.
	k.changedAt, v.classifiedCatalog = d.to, nil
	v.stateVersion++
	k.fitState()
	return nil
}

// keepsAll reports whether this shard is the one new shard of the split that inherits the view's whole state.
func (d *Division) keepsAll(v *view) bool {
	return d.inheritances[v.rel.ID] == toHeir && d.o.Split.Heir(d.o.Shard)
}

// divideRows reduces the view to this shard's rows. It may leave a change of the stored rows in view.pending.
func (d *Division) divideRows(ctx context.Context, k *Task, t *Step) error {
	v := k.v
	how := d.inheritances[v.rel.ID]
	switch {
	case d.keepsAll(v):
		return nil
	// A view whose rows can change, and whose state this shard does not keep, is computed again. compare leaves the difference in v.pending.
	case how != byKey && !v.rel.AppendOnly:
		return d.compute(ctx, k, t, func(from *viewstore.Reading) error { return v.compare(ctx, from) })
	}
	// Two kinds of view remain: those that keep their whole state (byKey), and append-only views that do not. By default keep is nil, so
	// Filter removes all stored rows, and the computation at the end writes the new rows through store.
	var keep func(arrow.Record, int) bool
	store := func(change delta.Delta) error { return k.rows.Write(ctx, k.splitBatch, change) }
	// If the view is running and has the shard key as a column, as every byKey view does, Filter keeps this shard's rows instead. The
	// computation then only rebuilds the state, and its rows are discarded, because they are already stored.
	if v.rel.Spread.Partitions > 0 && v.isRunning() {
		keep = d.o.ownsRow(v.rel)
		store = func(delta.Delta) error { return nil }
	}
	err := k.rows.Filter(ctx, k.splitBatch, keep, func(removed delta.Delta) error { return d.passToReaders(ctx, removed) })
	// Two cases need no computation. A byKey view goes on with its inherited state. A stateless view that has kept its rows has no state to
	// rebuild.
	if err != nil || how == byKey || keep != nil && v.program.Stateless {
		return err
	}
	return d.compute(ctx, k, t, func(from *viewstore.Reading) error { return v.compute(ctx, from, store) })
}

// compute gives the view an empty circuit, and calls the function fill to compute the state from this shard's share of the inputs. If
// another new shard inherits the view's whole state, fill sees no events of sharded streams.
func (d *Division) compute(ctx context.Context, k *Task, t *Step, fill func(*viewstore.Reading) error) error {
	v, from := k.v, d.from
	inherited, wasRunning := v.program, v.isRunning()
	k.open(v.rel)
	if v.stopCause != nil {
		return nil
	}
	from.WithoutEvents = d.inheritances[v.rel.ID] == toHeir
	// The new circuit cannot derive its watermarks if it reads no events, or if they combine the event times of all shards (SharedTime).
	if from.WithoutEvents || wasRunning && v.rel.SharedTime {
		v.program.TakeWatermarks(inherited)
	}
	// prepareFill reads only the watermarks of the input views from its snapshot, so a Version with just their States is enough.
	states := map[delta.RelationID]*version.State{}
	for _, other := range d.o.Neighbours.List() {
		if other.v.state != nil {
			states[other.v.rel.ID] = other.v.state
		}
	}
	if err := t.prepareFill(ctx, v, &version.Version{States: states}); err != nil {
		return err
	}
	return d.o.withColumns(from, func(from viewstore.Reading) error {
		return errs.Guard(func() error { return fill(&from) })
	})
}

func (d *Division) writePending(ctx context.Context, k *Task) error {
	pending := k.v.pending
	if pending == nil {
		return nil
	}
	k.v.pending = nil
	defer pending.Close()
	return pending.EmitPieces(func(piece delta.Delta, _ bool) error {
		defer piece.Release()
		piece.Relation = k.v.rel.ID
		if err := d.passToReaders(ctx, piece); err != nil {
			return err
		}
		return k.rows.Write(ctx, k.splitBatch, piece)
	})
}

// passToReaders applies a change of a divided view to those views over it whose whole state this shard inherits. They thereby retract the
// input rows that have moved to other shards.
func (d *Division) passToReaders(ctx context.Context, change delta.Delta) error {
	for _, k := range d.o.Neighbours.List() {
		reader := k.v
		if change.Len() == 0 || !d.keepsAll(reader) || !slices.Contains(reader.inputs, change.Relation) {
			continue
		}
		if reader.pending == nil {
			reader.pending = reader.newDifference()
		}
		// The step is Partial and ends at the Position of the split, so the reader processes the change without advancing.
		reader.step(ctx, changes.Deltas{change.Relation: change}, d.from.At, ivm.Moment{Now: d.from.Now, Partial: true, Replicated: true})
		if reader.stepErr != nil {
			return reader.stepErr
		}
		err := reader.pending.Add(reader.out, 1)
		reader.out.Release()
		reader.out = delta.Delta{}
		if err != nil {
			return err
		}
	}
	return nil
}

// ownsRow returns a function that reports whether a row belongs to this shard, for a view that has the shard key as a column.
func (o *Env) ownsRow(rel *catalog.Relation) func(rec arrow.Record, i int) bool {
	owns, key := o.owns(rel), rel.Spread.Key
	return func(rec arrow.Record, i int) bool {
		return owns(row.PeekArrow(rec.Column(key), i, rel.Columns[key].Type))
	}
}

// owns returns a function that reports whether a value of the relation's shard key belongs to this shard.
func (o *Env) owns(rel *catalog.Relation) func(key row.Value) bool {
	column, placement := rel.Placement()
	return func(key row.Value) bool {
		return o.Shard.Holds(ingest.PartitionOfKey(placement, rel.Columns[column].Type, key))
	}
}

// splitStreams removes the events of other shards' keys from the column store.
func (o *Env) splitStreams(ctx context.Context, from *viewstore.Reading) error {
	for _, rel := range from.Catalog.Relations() {
		if key, sharded := rel.ShardKey(); sharded {
			owns := o.owns(rel)
			foreign := func(rec arrow.Record, i int) bool {
				return !owns(row.PeekArrow(rec.Column(0), i, rel.Columns[key].Type))
			}
			if err := o.Columnar.Remove(ctx, rel.ID, columnar.Selection{Column: key, Has: foreign}); err != nil {
				return err
			}
		}
	}
	return nil
}

var errKeysMoved = errs.New(errs.Unavailable, "its state is inherited from a larger shard by the shard key, and the stream's topic has got more partitions: create it again")

// restrictInherited makes the view emit only the rows of this shard's keys. That is necessary if the view may have inherited the state of
// a larger shard in a split, because that state also has the keys of the other new shards.
func (k *Task) restrictInherited() {
	v := k.v
	if k.o.Split.At.IsZero() || v.stopCause != nil {
		return
	}
	hasShardKeyColumn := v.rel.Spread != nil && v.rel.Spread.Partitions != 0
	if !hasShardKeyColumn || v.program.Stateless || !v.dependsOnPast(k.catalog) {
		return
	}
	if isNewerThanSplit := k.o.Split.At.Less(k.o.Catalog.Created(v.rel)); isNewerThanSplit {
		return
	}
	if !k.catalog.PlacedByKey(v.rel.ID) {
		k.stopView(errKeysMoved)
		return
	}
	v.program.Restrict(k.o.ownsRow(v.rel))
}
