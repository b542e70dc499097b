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

// This file serves backups, restores and the tools for a stopped server. It writes checkpoints on request (Checkpoint and SaveCheckpoint),
// hard-links the stores' files as of a checkpoint (Link), and reads a snapshot from the stores of a stopped server (StoredVersion). It also
// chooses where the ticks, which are batches of appends, end in the replay after a restore (findRestoredTickEnds).

// Folders names one directory for each store: the tables, the views' rows, the column store, and the checkpoint of the views' circuits.
type Folders struct{ Tables, Views, Columnar, Circuits string }

// Checkpoint makes every store durable at the newest Position.
func (r *Views) Checkpoint(ctx context.Context) error {
	return r.waitUnlessStalled(ctx, func(ctx context.Context) error { return r.requestCheckpoint(ctx, nil) })
}

// Link writes a checkpoint and hard-links the files of all stores into the given directories. It returns the checkpoint's Position, from
// which a server that starts on those directories replays the log. Ticks go on meanwhile, so the stores may be ahead of that Position, as
// they may be after a crash.
//
// If isAligned is set, the views and the column store are exactly at that Position instead, as a shard that is being split needs them. No
// ticks are then applied while the slowest view catches up.
func (r *Views) Link(ctx context.Context, to Folders, isAligned bool) (from log.Position, err error) {
	if err := r.Checkpoint(ctx); err != nil {
		return from, err
	}
	if !isAligned {
		return r.o.linkNewest(to)
	}
	// The first checkpoint has left little for this one to write.
	err = r.runWhenCaughtUpUnlessStalled(ctx, func() (err error) {
		if err = r.source.checkpoint(); err == nil {
			from, err = r.o.linkNewest(to)
		}
		return err
	})
	return from, err
}

// linkNewest links the newest checkpoint and the durable state of the stores, and returns the checkpoint's Position.
func (o *options) linkNewest(to Folders) (log.Position, error) {
	// A later checkpoint would remove this one's files, and the history that a replay from it needs.
	o.replacingCheckpoint.Lock()
	defer o.replacingCheckpoint.Unlock()
	saved, err := checkpoint.FindNewest(o.FS, o.Dir)
	if saved == nil {
		return log.Position{}, errors.Join(err, errs.New(errs.Unavailable, "the checkpoint in %s cannot be read", o.Dir))
	}
	// The rows of append-only views are divided between the column store and the heap of views, and each of the two relies on what the other has
	// flushed. The heaps are therefore linked while the column store cannot flush, so that the copies are those of one moment.
	err = o.Columnar.Link(to.Columnar, func() error { return errors.Join(o.Views.Link(to.Views), o.Tables.Link(to.Tables)) })
	return saved.Position(), errors.Join(err, saved.Link(to.Circuits))
}

// StoredVersion returns a snapshot of the database from the stores of a stopped server. It returns nil unless all stores and the
// checkpoint are at the log's end. readCatalog must advance o.Catalog to the Position that it is given.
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
	// The checkpoint has only the views that were running, so a view that it lacks has stopped. So has everything that reads such a view.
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

// Time-travel queries (miracledb.as_of) can read views only at the ends of ticks, so the first start after a restore replays the log in
// small ticks. It ends a tick at each of the last restoredAppends appends. Before those, it ends a tick once in each second that had an
// append, for up to restoredSeconds such seconds.
const (
	restoredAppends = 100
	restoredSeconds = 600
)

// findRestoredTickEnds returns the Positions after from at which the first start after a restore ends a tick, newest first.
// It returns nil for any other start.
func (o *options) findRestoredTickEnds(from log.Position) (cuts []log.Position) {
	forks := o.Log.History().Forks
	// A restore forks the log's history. The newest fork has no Resumed time until its first append.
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
			// The next Position is that of the last append before the time t.
			at, err = o.Log.PositionAt(t.Add(-1))
		}
		if err != nil {
			break // The replay reports the error if it cannot read this part of the log.
		}
	}
	return cuts
}

// SaveCheckpoint replaces the checkpoint with one at the newest Position. Recovery must be over. Unlike Checkpoint, it fails if one of the
// given views has not been computed under its current definition, because such a view still has its earlier rows. It returns a Position by
// which all the given views had been computed. The Positions of their definitions cannot serve for that, because a replay may compute a view
// in a later tick.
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
