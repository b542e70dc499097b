package version

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// Version is everything a statement may read at one Position. It has the tables and streams from the start. A materialized view is added
// only when it has been computed up to that Position, so a reader must name its views when it acquires the version (views.Need), and
// thereby wait for them.
type Version struct {
	At      log.Position
	Time    time.Time // when the append at At was committed: now() of the views
	Catalog *catalog.Snapshot
	Tables  *heap.Snapshot
	// Stores has the columns of the tables and streams, and the views that were already up to date when the version was created.
	Stores
	// States describes the views that were up to date. Missing names the other views, which arrive later.
	States  map[delta.RelationID]*State
	Missing map[delta.RelationID]struct{}
	// Replicated reports that other members compute the same relations. The past of views is then read only at shared cuts, the Positions at
	// which all members end a tick.
	Replicated bool
	// Of is set only in a version of the past (see AsOf). It is the version whose snapshots this version reads.
	Of *views.Held[*Version]

	mu struct {
		sync.Mutex
		// arrived has the views that were behind when the version was created, and that Add has supplied later. In a version of the past, it
		// caches the results of pastView.
		arrived map[delta.RelationID]View
		// mirrors has the copies by column of views that are stored by row.
		mirrors map[delta.RelationID]mirror
		// owned are the further snapshots that Close closes.
		owned []views.Snapshot
	}
}

// Stores are the snapshots from which some relations are read.
type Stores struct {
	heap    *heap.Snapshot
	columns *columnar.Snapshot
}

// StoresOf returns the Stores with a snapshot of the heap of views, and one of the column store.
func StoresOf(views *heap.Snapshot, columns *columnar.Snapshot) Stores { return Stores{views, columns} }

// Position returns the log position of the version.
func (v *Version) Position() log.Position { return v.At }

// Columns returns the column store's data of a table, a stream or an append-only view, or nil if the relation has never had a row. It
// waits for a relation that is behind.
func (v *Version) Columns(ctx context.Context, id delta.RelationID) (*columnar.Relation, error) {
	columns := v.ColumnSnapshot(id)
	if err := columns.Await(ctx, id); err != nil {
		return nil, err
	}
	stored, _ := columns.Relation(id)
	return stored, nil
}

// Restarted returns the last Position at which all rows of an append-only view were replaced. It is zero if there is none, and for any
// other relation.
func (v *Version) Restarted(rel *catalog.Relation) log.Position {
	if !rel.AppendOnly {
		return log.Position{}
	}
	if stored, ok := v.ColumnSnapshot(rel.ID).Relation(rel.ID); ok && stored.Derived != nil {
		return stored.Derived.Restarted
	}
	return log.Position{}
}

// ColumnSize returns the size of a stream or an append-only view, without waiting for one that is behind.
func (v *Version) ColumnSize(id delta.RelationID) columnar.Size {
	return v.ColumnSnapshot(id).SizeOf(id)
}

// ColumnSnapshot returns the snapshot of the column store from which a relation is read. A read through it may wait for a relation that is
// behind, and that wait cannot be canceled. The method is therefore for the steps of views, which begin only when their inputs are
// complete. Statements use Columns.
func (v *Version) ColumnSnapshot(id delta.RelationID) *columnar.Snapshot {
	if v.Of != nil {
		return v.Of.Value.ColumnSnapshot(id)
	}
	if _, missing := v.Missing[id]; missing {
		return v.View(id).columns
	}
	return v.columns
}

// IsBehind reports whether Columns may have to wait, for a large append or an erasure.
func (v *Version) IsBehind(id delta.RelationID) bool { return v.ColumnSnapshot(id).IsBehind(id) }

// Own makes Close close a snapshot.
func (v *Version) Own(s views.Snapshot) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.mu.owned = append(v.mu.owned, s)
}

// Close releases the snapshots.
func (v *Version) Close() error {
	if v.Of != nil {
		return errors.Join(v.Discard(), v.Of.Release())
	}
	return errors.Join(v.heap.Close(), v.columns.Close(), v.Discard())
}

// Discard closes all snapshots except those in Stores. It replaces Close for a version whose Stores were never set.
func (v *Version) Discard() error {
	err := v.Tables.Close()
	for _, s := range v.mu.owned {
		err = errors.Join(err, s.Close())
	}
	return err
}

// AsOf returns the version of an earlier Position, from the undo records of base. It takes over the hold. Errors: NotFound when that past is
// no longer kept.
func AsOf(base *views.Held[*Version], at log.Position) (_ *Version, err error) {
	v := &Version{At: at, Catalog: base.Value.Catalog, Of: base}
	if err := base.Value.heap.CheckPast(at); err != nil {
		return nil, err
	}
	if v.Tables, err = base.Value.Tables.AsOf(at); err != nil {
		return nil, err
	}
	return v, nil
}

// LastMark returns the newest Position at or before pos that the heap of views has marked as known on all members, with that mark.
func (v *Version) LastMark(pos log.Position) (log.Position, heap.Mark, error) {
	return v.heap.LastMark(pos)
}

// ErrRecovering refuses a request that needs a version, and should not wait for the first one.
var ErrRecovering = errs.New(errs.Unavailable, "the views are still recovering").WithHint("Try again when /v1/health no longer says so.")
