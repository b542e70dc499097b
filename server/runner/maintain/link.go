package maintain

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/checkpoint"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/server/runner/view"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// This file serves backups and the tools for a stopped server: it writes checkpoints on request, hard-links the stores' files as of a
// checkpoint, and reads a version from stores that are not running.

// Folders are the directories of the stores that a Runner drives.
type Folders struct{ Tables, Views, Columnar, Circuits string }

// Checkpoint makes every store durable at the newest Position.
func (r *Views) Checkpoint(ctx context.Context) error {
	return r.waitUnlessStalled(ctx, func(ctx context.Context) error { return r.requestCheckpoint(ctx, nil) })
}

// Link writes a checkpoint and links the files of all stores into new folders. It returns the Position from which a
// server that starts on those folders replays the log. All views are at that Position, as earlier releases expect.
func (r *Views) Link(ctx context.Context, to Folders) (from log.Position, err error) {
	// Ticks go on during this checkpoint. They wait for the second one, which then has little to write.
	if err := r.Checkpoint(ctx); err != nil {
		return from, err
	}
	err = r.runWhenCaughtUpUnlessStalled(ctx, func() error {
		if err := r.source.checkpoint(); err != nil {
			return err
		}
		saved, err := checkpoint.FindNewest(r.o.FS, r.o.Dir)
		if saved == nil {
			return errors.Join(err, errs.New(errs.Unavailable, "the checkpoint in %s cannot be read", r.o.Dir))
		}
		from = saved.Position()
		return errors.Join(saved.Link(to.Circuits), r.o.Tables.Link(to.Tables), r.o.Views.Link(to.Views), r.o.Columnar.Link(to.Columnar))
	})
	return from, err
}

// StoredVersion returns the version that the stores of a stopped server hold, or nil unless all stores are at the log's
// end. readCatalog must advance o.Catalog to the Position end.
func StoredVersion(o tick.Options, readCatalog func(end log.Position) error) (*version.Version, error) {
	saved, err := checkpoint.FindNewest(o.FS, o.Dir)
	end := o.Log.End()
	areStoresAtEnd := o.Tables.Position() == end && o.Views.Complete() == end && o.Columnar.DurablePosition() == end
	if saved == nil || saved.Position() != end || !areStoresAtEnd {
		return nil, err
	}
	if err := readCatalog(end); err != nil {
		return nil, err
	}
	v := &version.Version{At: end, Catalog: o.Catalog.Current(), States: map[delta.RelationID]*version.State{}}
	var stopped func(*catalog.Relation) bool
	stopped = func(rel *catalog.Relation) bool {
		for _, id := range rel.DependsOn {
			if in, ok := v.Catalog.ByID(id); ok && stopped(in) {
				return true
			}
		}
		return rel.Kind == catalog.MaterializedView && !saved.Has(rel.ID)
	}
	for _, rel := range v.Catalog.Relations() {
		if stopped(rel) {
			v.States[rel.ID] = &version.State{Broken: view.ErrStateLost}
		}
	}
	tables, err1 := o.Tables.Snapshot()
	views, err2 := o.Views.Snapshot()
	columns, err3 := o.Columnar.Snapshot()
	v.Tables, v.Stores = tables, version.StoresOf(views, columns)
	return v, errors.Join(err1, err2, err3)
}

// The first start after a restore ends a tick at each of the last restoredAppends appends, and before those once in
// each of the last restoredSeconds seconds that had an append. The reason is that miracledb.as_of can read views only
// at the ends of ticks.
const (
	restoredAppends = 100
	restoredSeconds = 600
)

// findRestoredTickEnds returns the Positions after from at which the first start after a restore ends a tick, newest first.
// It returns nil for any other start.
func (o *options) findRestoredTickEnds(from log.Position) (cuts []log.Position) {
	forks := o.Log.History().Forks
	if len(forks) == 0 || !forks[len(forks)-1].Resumed.IsZero() {
		return nil
	}
	for at := o.Log.End(); from.Less(at) && len(cuts) < restoredAppends+restoredSeconds; {
		cuts = append(cuts, at)
		t, err := o.Log.TimeOf(at)
		if len(cuts) >= restoredAppends {
			t = t.Truncate(time.Second)
		}
		if err == nil {
			at, err = o.Log.PositionAt(t.Add(-1))
		}
		if err != nil {
			break // the replay reports what cannot be read
		}
	}
	return cuts
}

// SaveCheckpoint replaces the checkpoint with one at the newest Position. It fails if one of the views has not been computed,
// because such a view still has its earlier rows. Recovery must be over. computed is a Position by which all the views had their
// new rows: a replay computes a view later than in the tick of its definition.
func (r *Views) SaveCheckpoint(ctx context.Context, views []delta.RelationID) (computed log.Position, err error) {
	if r.o.WithoutViews {
		return r.o.ReplayEnd, view.ErrWithoutViews
	}
	var mu sync.Mutex
	latest, stopped := r.o.ReplayEnd, error(nil)
	err = r.requestCheckpoint(ctx, func(k *task) {
		mu.Lock()
		defer mu.Unlock()
		switch rel := k.Latest().Rel; {
		case !slices.Contains(views, rel.ID):
		case k.RunningProgram() == nil:
			stopped = errs.New(errs.Conflict, "materialized view %q has stopped: replace it or drop it", rel.Name)
		case latest.Less(k.Computed()):
			latest = k.Computed()
		}
	})
	mu.Lock()
	defer mu.Unlock()
	return latest, cmp.Or(stopped, err)
}
