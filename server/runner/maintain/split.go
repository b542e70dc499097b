package maintain

import (
	"cmp"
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
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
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
func (mt *maintainer) planSplit(from *reading) (map[delta.RelationID]inheritance, error) {
	ways, obstacles := map[delta.RelationID]inheritance{}, []string(nil)
	for _, rel := range mt.catalog.Relations() {
		if _, sharded := rel.ShardKey(); sharded && !rel.PlacedByKey() {
			return nil, errs.SQL(codes.FeatureNotSupported, "the rows of stream %q cannot be divided, because its topic has got more partitions", rel.Name)
		}
	}
	for _, v := range mt.views {
		running := v.synced && v.broken == nil
		if v.rel.Spread == nil || !mt.hasPast(v) ||
			running && !v.rel.Final && !v.rel.KeepsRows && !(v.rel.AppendOnly && v.rel.Expires()) && !mt.lacksEvents(v, from) && !mt.readsExpiringTier(v) {
			ways[v.rel.ID] = computeAgain
			continue
		}
		why := ""
		switch ways[v.rel.ID] = byKey; {
		case !running:
			why = "it is not running"
		case slices.ContainsFunc(mt.catalog.WithSources(v.rel), func(in *catalog.Relation) bool { return in.Kind == catalog.Rejected }):
			why = "it reads rejected records"
		case v.rel.Spread.Partitions > 0:
		case v.rel.Spread.ByKey:
			why = "it groups or joins by the shard key, and its rows do not show that key"
		default:
			ways[v.rel.ID], why = toHeir, mt.findHeirObstacle(v, ways)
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
func (mt *maintainer) lacksEvents(v *view, from *reading) bool {
	return v.program.Lacks(from.expiry) || slices.ContainsFunc(v.inputs, func(id delta.RelationID) (some bool) {
		if in, ok := mt.catalog.ByID(id); ok && in.Expires() && in.OnlyAdds() {
			_, some = from.expiry(in, -1)
		}
		return some
	})
}

// findHeirObstacle says why the heir cannot give up the rows of a view's inputs that move to its siblings, which may retract them later.
func (mt *maintainer) findHeirObstacle(v *view, ways map[delta.RelationID]inheritance) string {
	for _, id := range v.inputs {
		in := mt.find(id)
		if in == nil || in.rel.Spread == nil || in.rel.AppendOnly || ways[id] == toHeir {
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
	err = r.doUnlessStalled(ctx, func(context.Context) error {
		columns, err := r.o.Columnar.Snapshot()
		if err != nil {
			return err
		}
		ways, err := r.maintainer.planSplit(&reading{now: r.maintainer.time.moment.Now, columnar: columns})
		uneven = slices.Contains(slices.Collect(maps.Values(ways)), toHeir)
		return errors.Join(err, columns.Close())
	})
	return uneven, err
}

// split divides the parent's stores if they are still at the Position of its checkpoint. b is the batch of the first tick.
func (mt *maintainer) split(ctx context.Context, b *heap.Batch) (err error) {
	if mt.pos != mt.o.Split.At || mt.pos.IsZero() {
		return nil
	} else if b == nil {
		return errs.New(errs.Invalid, "a new shard cannot start without its views")
	}
	newest, err := mt.o.Tables.Snapshot()
	if err != nil {
		return err
	}
	defer func() { _ = newest.Close() }()
	from := reading{at: mt.pos, catalog: mt.catalog, views: b, undone: true}
	if from.tables, err = newest.AsOf(mt.pos); err != nil {
		return err
	}
	if from.now, err = mt.o.Log.(datedLog).TimeOf(mt.pos); err != nil {
		return err
	}
	if err := cmp.Or(mt.streams.copyToColumns(ctx, mt.catalog), mt.splitStreams()); err != nil {
		return err
	}
	if from.columnar, err = mt.o.Columnar.Snapshot(); err != nil {
		return err
	}
	defer func() { _ = from.columnar.Close() }()
	ways, err := mt.planSplit(&from)
	for _, v := range mt.views {
		if v.rel.Spread != nil && err == nil {
			if v.broken == nil && !mt.o.Split.Heir(mt.o.Shard) {
				v.program.ForgetLate()
			}
			if v.rel.AppendOnly {
				err = mt.splitAppendOnly(ctx, v, ways[v.rel.ID], &from, b)
			} else if err = mt.splitView(ctx, v, ways[v.rel.ID], from); err == nil {
				err = mt.applySplit(ctx, v, ways, from.now, b)
			}
			mt.changed[v.rel.ID] = b.Position()
			mt.fitState()
		}
	}
	mt.arrange()
	return err
}

// owns returns the test whether a row is this shard's, by the value of its relation's shard key.
func (o *options) owns(rel *catalog.Relation) func(key row.Value) bool {
	column, placement := rel.Placement()
	return func(key row.Value) bool {
		return o.Shard.Holds(ingest.PartitionOfKey(placement, rel.Columns[column].Type, key))
	}
}

func (mt *maintainer) splitStreams() error {
	for _, rel := range mt.catalog.Relations() {
		if key, sharded := rel.ShardKey(); sharded {
			owns := mt.o.owns(rel)
			foreign := func(rec arrow.Record, i int) bool {
				return !owns(row.PeekArrow(rec.Column(0), i, rel.Columns[key].Type))
			}
			if err := mt.o.Columnar.Remove(rel.ID, columnar.Selection{Column: key, Has: foreign}); err != nil {
				return err
			}
		}
	}
	return nil
}

// splitView divides one view after the views that it reads, and leaves the change of its stored rows in v.pending.
func (mt *maintainer) splitView(ctx context.Context, v *view, how inheritance, from reading) error {
	switch {
	case how == toHeir && mt.o.Split.Heir(mt.o.Shard):
		return nil
	case how == byKey:
		owns := mt.o.owns(v.rel)
		v.pending = v.newDifference()
		return scanStored(ctx, v.rel, from.views, func(key, encoded []byte, weight int64) error {
			r, err := rows.Decode(v.rel, encoded)
			if err != nil || owns(r[v.rel.Spread.Key]) {
				return err
			}
			return v.pending.addStored(key, encoded, -weight)
		})
	}
	return mt.computeInShard(ctx, v, how, from, func(from *reading) error { return v.compare(ctx, from) })
}

// computeInShard gives a view a new circuit, and has fill compute it from the rows that the inheritance leaves to this shard.
func (mt *maintainer) computeInShard(ctx context.Context, v *view, how inheritance, from reading, fill func(*reading) error) error {
	inherited, running := v.program, v.synced && v.broken == nil
	if mt.open(v, v.rel).broken != nil {
		return nil
	}
	if from.withoutEvents = how == toHeir; from.withoutEvents || running && v.rel.SharedTime {
		v.program.TakeWatermarks(inherited)
	}
	mt.arrangeTiers()
	if err := mt.prepare(ctx, v); err != nil {
		return err
	}
	return errs.Guard(func() error { return fill(&from) })
}

// applySplit writes the change that splitView has found. The heir's views that read the view give up the same rows.
func (mt *maintainer) applySplit(ctx context.Context, v *view, ways map[delta.RelationID]inheritance, now time.Time, b *heap.Batch) error {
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
		for _, reader := range mt.views {
			if ways[reader.rel.ID] != toHeir || !mt.o.Split.Heir(mt.o.Shard) || !slices.Contains(reader.inputs, v.rel.ID) {
				continue
			}
			if reader.pending == nil {
				reader.pending = reader.newDifference()
			}
			reader.step(ctx, map[delta.RelationID]delta.Delta{v.rel.ID: piece}, mt.pos, ivm.Moment{Now: now, Partial: true, Replicated: true}, false)
			err := cmp.Or(reader.failed, reader.pending.add(reader.out, 1))
			reader.out.Release()
			if reader.out = (delta.Delta{}); err != nil {
				return err
			}
		}
		return v.writeCopy(ctx, piece, b)
	})
}

var errKeysMoved = errs.New(errs.Unavailable, "its state is inherited from a larger shard by the shard key, and the stream's topic has got more partitions: create it again")

// restrictInherited keeps the views that may have the parent's state from emitting the rows of other shards' keys.
func (mt *maintainer) restrictInherited() {
	for _, v := range mt.views {
		if mt.o.Split.At.IsZero() || v.broken != nil || v.rel.Spread == nil || v.rel.Spread.Partitions == 0 || v.program.Stateless ||
			!mt.hasPast(v) || mt.o.Split.At.Less(mt.o.Catalog.Created(v.rel)) {
			continue
		}
		if !mt.catalog.PlacedByKey(v.rel.ID) {
			mt.stopView(v, errKeysMoved)
			continue
		}
		owns, key, of := mt.o.owns(v.rel), v.rel.Spread.Key, v.rel.Columns[v.rel.Spread.Key].Type
		v.program.Restrict(func(rec arrow.Record, i int) bool { return owns(row.PeekArrow(rec.Column(key), i, of)) })
	}
}
