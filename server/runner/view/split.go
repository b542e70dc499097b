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

// This file divides the streams, and the rows and state of the views over them, when a shard is split into several smaller shards.

// inheritance is the way in which a sharded view is divided when its shard is split. Each new shard, a child, begins with the stores of the
// larger shard, its parent. Before its first tick the child removes what belongs to its siblings. A circuit's state cannot be taken apart, so
// the state is computed again, kept whole by every child, or kept whole by one child, the heir.
type inheritance uint8

const (
	// computeAgain is for a view whose rows follow from the stored rows of its inputs.
	computeAgain inheritance = iota
	// byKey means that every child keeps the state, and emits only the rows of its own keys.
	byKey
	// toHeir is for a view that is correct however the events are divided. One new shard, the heir, keeps the state, and the other children
	// begin without events.
	toHeir
)

// planSplit decides for each sharded view whether the new shards compute it again or keep its state. Errors: 0A000 for a view that cannot be
// divided.
func (o *Env) planSplit(from *viewstore.Reading) (map[delta.RelationID]inheritance, error) {
	inheritances, obstacles := map[delta.RelationID]inheritance{}, []string(nil)
	for _, rel := range from.Catalog.Relations() {
		if _, sharded := rel.ShardKey(); sharded && !rel.PlacedByKey() {
			return nil, errs.SQL(codes.FeatureNotSupported, "the rows of stream %q cannot be divided, because its topic has got more partitions", rel.Name)
		}
	}
	for _, k := range o.Neighbours.List() {
		v := k.v
		if k.Fill != nil {
			continue
		}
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
		case v.rel.Spread.Partitions > 0: // The rows have the shard key as a column.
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

// followsFromStoredInputs reports whether computing a view again would give the rows that it has.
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

// findHeirObstacle returns the reason why the heir, the one new shard that inherits undivided state, cannot keep a view's state, or "". The
// heir must be able to retract the input rows that move to the other new shards, because those shards may retract the rows later.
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

// withColumns calls fn with a reading that has the column store as it is now.
func (o *Env) withColumns(from viewstore.Reading, fn func(viewstore.Reading) error) error {
	columns, err := o.Columnar.Snapshot()
	if err != nil {
		return err
	}
	from.ColumnsOf = columns.Relation
	return errors.Join(fn(from), columns.Close())
}

// CheckSplit fails if the views, which must be idle, could not be divided among smaller shards. uneven reports that one new shard would
// inherit the whole state of some view. Errors: 0A000.
func (o *Env) CheckSplit(snap *catalog.Snapshot, now time.Time) (uneven bool, err error) {
	err = o.withColumns(viewstore.Reading{Catalog: snap, Now: now}, func(from viewstore.Reading) error {
		inheritances, err := o.planSplit(&from)
		uneven = slices.Contains(slices.Collect(maps.Values(inheritances)), toHeir)
		return err
	})
	return uneven, err
}

// Division reduces the views that a new shard has copied from a larger shard, its parent, to the new shard's share. Its caller owns all
// tasks.
type Division struct {
	o            *Env
	inheritances map[delta.RelationID]inheritance
	from         viewstore.Reading
	// to is the end of the first step, in whose batches the rows change.
	to log.Position
}

// BeginDivision divides the streams. from has the parent's catalog, time and tables.
func (o *Env) BeginDivision(ctx context.Context, from viewstore.Reading, to log.Position) (*Division, error) {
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

// Divide divides one sharded view. The views that it reads must have been divided before. t is an empty step.
func (d *Division) Divide(ctx context.Context, k *Task, t *Step) error {
	v := k.v
	t.task = k
	b, err := d.o.Views.BeginFor(d.to, v.rel.ID)
	if err != nil {
		return err
	}
	k.splitBatch = &viewstore.Batch{Batch: b, At: d.from.At, Arrival: d.from.Now.UnixMicro()}
	if v.stopCause == nil && !d.o.Split.Heir(d.o.Shard) {
		v.program.ForgetLate()
	}
	if err := d.divideRows(ctx, k, t); err != nil {
		return err
	}
	if err := d.writePending(ctx, k); err != nil {
		return err
	}
	k.changedAt, v.classifiedCatalog = d.to, nil
	v.stateVersion++
	k.fitState(true)
	return nil
}

// keepsAll reports whether this shard is the heir of the view's whole state.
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
	case how != byKey && !v.rel.AppendOnly:
		return d.compute(ctx, k, t, func(from *viewstore.Reading) error { return v.compare(ctx, from) })
	}
	// If the rows have the shard key as a column, each stays in the shard of its key. Any other append-only view is computed again.
	var keep func(arrow.Record, int) bool
	store := func(change delta.Delta) error { return k.rows.Write(ctx, k.splitBatch, change) }
	if v.rel.Spread.Partitions > 0 && v.isRunning() {
		keep = d.o.ownsRow(v.rel)
		store = func(delta.Delta) error { return nil }
	}
	err := k.rows.Filter(ctx, k.splitBatch, keep, func(removed delta.Delta) error { return d.passToReaders(ctx, removed) })
	if err != nil || how == byKey || keep != nil && v.program.Stateless {
		return err
	}
	return d.compute(ctx, k, t, func(from *viewstore.Reading) error { return v.compute(ctx, from, store) })
}

// compute gives the view a new circuit, and has fill compute it from the rows that its inheritance leaves to this shard.
func (d *Division) compute(ctx context.Context, k *Task, t *Step, fill func(*viewstore.Reading) error) error {
	v, from := k.v, d.from
	inherited, wasRunning := v.program, v.isRunning()
	k.open(v.rel)
	if v.stopCause != nil {
		return nil
	}
	from.WithoutEvents = d.inheritances[v.rel.ID] == toHeir
	if from.WithoutEvents || wasRunning && v.rel.SharedTime {
		v.program.TakeWatermarks(inherited)
	}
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

// passToReaders passes a change of a divided view to the views that read it and keep all of the parent shard's state, so that they retract
// the rows which their input loses.
func (d *Division) passToReaders(ctx context.Context, change delta.Delta) error {
	for _, k := range d.o.Neighbours.List() {
		reader := k.v
		if change.Len() == 0 || !d.keepsAll(reader) || !slices.Contains(reader.inputs, change.Relation) {
			continue
		}
		if reader.pending == nil {
			reader.pending = reader.newDifference()
		}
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

// restrictInherited keeps a view that may have inherited the state of a larger shard from emitting the rows of other shards' keys.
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
