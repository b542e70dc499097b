package maintain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

// A new shard may begin with the stores of a larger shard, its parent. Before its first tick it gives up what belongs to its siblings.
// A circuit's state cannot be taken apart, so each sharded view is divided in one of these ways.
type inheritance uint8

const (
	// computeAgain: the view's rows follow from the stored rows of its inputs.
	computeAgain inheritance = iota
	// byKey: every child keeps the state, and emits only the rows of its own keys.
	byKey
	// toHeir: the view is right for any division of the events. One child keeps the state, and the others begin without events.
	toHeir
)

// planSplit decides the inheritance of each sharded view. Errors: 0A000 for a view that cannot be divided.
func (c *source) planSplit(from *reading) (map[delta.RelationID]inheritance, error) {
	ways, obstacles := map[delta.RelationID]inheritance{}, []string(nil)
	for _, rel := range c.catalog.Relations() {
		if _, sharded := rel.ShardKey(); sharded && !rel.PlacedByKey() {
			return nil, errs.SQL(codes.FeatureNotSupported, "the rows of stream %q cannot be divided, because its topic has got more partitions", rel.Name)
		}
	}
	for _, k := range *c.o.scheduler.tasks.Load() {
		v := k.v
		if k.fill != nil {
			continue
		}
		running := v.synced && v.broken == nil
		if v.rel.Spread == nil || !v.hasPast(c.catalog) ||
			running && !v.rel.Final && !v.rel.KeepsRows && !(v.rel.AppendOnly && v.rel.Expires()) && !c.lacksEvents(v, from) && !v.readsExpiringTier(c.catalog) {
			ways[v.rel.ID] = computeAgain
			continue
		}
		why := ""
		switch ways[v.rel.ID] = byKey; {
		case !running:
			why = "it is not running"
		case slices.ContainsFunc(c.catalog.WithSources(v.rel), func(in *catalog.Relation) bool { return in.Kind == catalog.Rejected }):
			why = "it reads rejected records"
		case v.rel.Spread.Partitions > 0:
		case v.rel.Spread.ByKey:
			why = "it groups or joins by the shard key, and its rows do not show that key"
		default:
			ways[v.rel.ID], why = toHeir, c.findHeirObstacle(v, ways)
		}
		if why != "" {
			obstacles = append(obstacles, fmt.Sprintf("materialized view %q, because %s", v.rel.Name, why))
		}
	}
	if obstacles != nil {
		return nil, errs.SQL(codes.FeatureNotSupported, "some state can be neither computed again nor divided: %s", strings.Join(slices.Compact(obstacles), "; "))
	}
	return ways, nil
}

// lacksEvents is ivm.Program.Lacks for a running view, whose plan may be older than the retention of its inputs.
func (c *source) lacksEvents(v *view, from *reading) bool {
	return v.program.Lacks(from.expiry) || slices.ContainsFunc(v.inputs, func(id delta.RelationID) (some bool) {
		if in, ok := c.catalog.ByID(id); ok && in.Expires() && in.OnlyAdds() {
			_, some = from.expiry(in, -1)
		}
		return some
	})
}

// findHeirObstacle says why the heir cannot give up the rows of a view's inputs that move to its siblings, which may retract them later.
func (c *source) findHeirObstacle(v *view, ways map[delta.RelationID]inheritance) string {
	for _, id := range v.inputs {
		k := c.o.scheduler.find(id)
		if k == nil {
			continue
		}
		in := k.v
		if in.rel.Spread == nil || in.rel.AppendOnly || ways[id] == toHeir {
			continue
		}
		if v.rel.Final || v.rel.Temporal || in.broken != nil || in.program.HoldsHidden() || in.rel.Growing() {
			return fmt.Sprintf("it has merged rows of %q that move to other shards", in.rel.Name)
		}
	}
	return ""
}

// CheckSplit fails if the stores could not be divided among smaller shards now. uneven is that of log.Split. Errors: 0A000.
func (r *Views) CheckSplit(ctx context.Context) (uneven bool, err error) {
	err = r.doLevelUnlessStalled(ctx, func() error {
		columns, err := r.o.Columnar.Snapshot()
		if err != nil {
			return err
		}
		ways, err := r.source.planSplit(&reading{now: r.source.moment.Now, columnsOf: columns.Relation})
		uneven = slices.Contains(slices.Collect(maps.Values(ways)), toHeir)
		return errors.Join(err, columns.Close())
	})
	return uneven, err
}

// split divides the parent's stores if they are still at the Position of its checkpoint. No task has taken a step then. Each sharded view
// gets the batch of its first step, t.
func (c *source) split(ctx context.Context, t *tick.Tick) (err error) {
	o := c.o
	if c.pos != o.Split.At || c.pos.IsZero() {
		return nil
	} else if o.WithoutViews || o.Views.Complete() != c.pos || len(o.Views.Ahead()) > 0 {
		return errs.New(errs.Invalid, "a new shard cannot start without its views")
	}
	newest, err := o.Tables.Snapshot()
	if err != nil {
		return err
	}
	defer func() { _ = newest.Close() }()
	from := reading{at: c.pos, catalog: c.catalog, undone: true, rowsOf: func(id delta.RelationID) heap.Reader {
		if k := o.scheduler.find(id); k != nil && k.batch != nil {
			return k.batch
		}
		return o.Views
	}}
	if from.tables, err = newest.AsOf(c.pos); err != nil {
		return err
	}
	if from.now, err = o.Log.(tick.DatedLog).TimeOf(c.pos); err != nil {
		return err
	}
	tasks := *o.scheduler.tasks.Load()
	for _, k := range tasks {
		if err := k.streams.copyToColumns(ctx, c.catalog); err != nil {
			return err
		}
	}
	if err := c.splitStreams(); err != nil {
		return err
	}
	var ways map[delta.RelationID]inheritance
	err = o.withColumns(from, func(from reading) (err error) {
		ways, err = c.planSplit(&from)
		return err
	})
	for i := 0; i < len(tasks) && err == nil; i++ {
		if k := tasks[i]; k.v.rel.Spread != nil {
			err = o.withColumns(from, func(from reading) error { return k.split(ctx, ways, from, t.To) })
		}
	}
	return err
}

// withColumns calls fn with a reading that has the column store as it is now.
func (o *options) withColumns(from reading, fn func(reading) error) error {
	columns, err := o.Columnar.Snapshot()
	if err != nil {
		return err
	}
	from.columnsOf = columns.Relation
	return errors.Join(fn(from), columns.Close())
}

// split divides one sharded view, after the views that it reads, in the batch of the step to a Position.
func (k *task) split(ctx context.Context, ways map[delta.RelationID]inheritance, from reading, to log.Position) (err error) {
	v := k.v
	if k.batch, err = k.o.Views.BeginFor(to, v.rel.ID); err != nil {
		return err
	}
	if v.broken == nil && !k.o.Split.Heir(k.o.Shard) {
		v.program.ForgetLate()
	}
	if v.rel.AppendOnly {
		err = k.splitAppendOnly(ctx, ways[v.rel.ID], from)
	} else if err = k.splitView(ctx, ways[v.rel.ID], from); err == nil {
		err = k.applySplit(ctx, ways, from)
	}
	k.changed, v.classified = to, nil
	v.edition++
	k.fitState(true)
	if err != nil {
		return err
	}
	return k.settleStart()
}

// owns returns the test whether a row is this shard's, by the value of its relation's shard key.
func (o *options) owns(rel *catalog.Relation) func(key row.Value) bool {
	column, placement := rel.Placement()
	return func(key row.Value) bool {
		return o.Shard.Holds(ingest.PartitionOfKey(placement, rel.Columns[column].Type, key))
	}
}

func (c *source) splitStreams() error {
	for _, rel := range c.catalog.Relations() {
		if key, sharded := rel.ShardKey(); sharded {
			owns := c.o.owns(rel)
			foreign := func(rec arrow.Record, i int) bool {
				return !owns(row.PeekArrow(rec.Column(0), i, rel.Columns[key].Type))
			}
			if err := c.o.Columnar.Remove(rel.ID, columnar.Selection{Column: key, Has: foreign}); err != nil {
				return err
			}
		}
	}
	return nil
}

// splitView leaves the change of the view's stored rows in v.pending.
func (k *task) splitView(ctx context.Context, how inheritance, from reading) error {
	v := k.v
	switch {
	case how == toHeir && k.o.Split.Heir(k.o.Shard):
		return nil
	case how == byKey:
		owns := k.o.owns(v.rel)
		v.pending = v.newDifference()
		return scanStored(ctx, v.rel, from.heap(v.rel), func(key, encoded []byte, weight int64) error {
			r, err := rows.Decode(v.rel, encoded)
			if err != nil || owns(r[v.rel.Spread.Key]) {
				return err
			}
			return v.pending.addStored(key, encoded, -weight)
		})
	}
	return k.computeInShard(ctx, how, from, func(from *reading) error { return v.compare(ctx, from) })
}

// computeInShard gives the view a new circuit, and has fill compute it from the rows that the inheritance leaves to this shard.
func (k *task) computeInShard(ctx context.Context, how inheritance, from reading, fill func(*reading) error) error {
	v := k.v
	inherited, running := v.program, v.isRunning()
	k.open(v.rel)
	if v.broken != nil {
		return nil
	}
	if from.withoutEvents = how == toHeir; from.withoutEvents || running && v.rel.SharedTime {
		v.program.TakeWatermarks(inherited)
	}
	if err := k.stepInPlace().prepare(ctx, v, &version.Version{States: k.s.mu.states}); err != nil {
		return err
	}
	return errs.Guard(func() error { return fill(&from) })
}

// applySplit writes the change that splitView has found. The heir's views that read the view give up the same rows.
func (k *task) applySplit(ctx context.Context, ways map[delta.RelationID]inheritance, from reading) error {
	v := k.v
	pending := v.pending
	if v.pending = nil; pending == nil {
		return nil
	}
	defer pending.close()
	return pending.emitPieces(func(piece delta.Delta, _ bool) error {
		defer piece.Release()
		if piece.Relation = v.rel.ID; piece.Len() == 0 {
			return nil
		}
		for _, other := range *k.s.tasks.Load() {
			reader := other.v
			if ways[reader.rel.ID] != toHeir || !k.o.Split.Heir(k.o.Shard) || !slices.Contains(reader.inputs, v.rel.ID) {
				continue
			}
			if reader.pending == nil {
				reader.pending = reader.newDifference()
			}
			reader.step(ctx, map[delta.RelationID]delta.Delta{v.rel.ID: piece}, from.at, ivm.Moment{Now: from.now, Partial: true, Replicated: true}, false)
			err := cmp.Or(reader.failed, reader.pending.add(reader.out, 1))
			reader.out.Release()
			if reader.out = (delta.Delta{}); err != nil {
				return err
			}
		}
		return v.writeCopy(ctx, piece, k.batch)
	})
}

var errKeysMoved = errs.New(errs.Unavailable, "its state is inherited from a larger shard by the shard key, and the stream's topic has got more partitions: create it again")

// restrictInherited keeps a view that may have the parent's state from emitting the rows of other shards' keys.
func (k *task) restrictInherited() {
	v := k.v
	if k.o.Split.At.IsZero() || v.broken != nil || v.rel.Spread == nil || v.rel.Spread.Partitions == 0 || v.program.Stateless ||
		!v.hasPast(k.catalog) || k.o.Split.At.Less(k.o.Catalog.Created(v.rel)) {
		return
	}
	if !k.catalog.PlacedByKey(v.rel.ID) {
		k.stopView(errKeysMoved)
		return
	}
	owns, key, of := k.o.owns(v.rel), v.rel.Spread.Key, v.rel.Columns[v.rel.Spread.Key].Type
	v.program.Restrict(func(rec arrow.Record, i int) bool { return owns(row.PeekArrow(rec.Column(key), i, of)) })
}
