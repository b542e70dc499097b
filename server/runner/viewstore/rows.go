package viewstore

import (
	"context"
	"errors"
	"sync"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// Batch collects the writes of one step of one view, which commit atomically.
type Batch struct {
	*heap.Batch
	// At and Arrival are the Position and the time that are recorded for the new rows of an append-only view. Arrival is in Unix
	// microseconds.
	At      log.Position
	Arrival int64
	// ChangesFaults is set once the view's faults (the records of rows on which it fails) have been written.
	ChangesFaults bool
}

// Rows is the interface to the stored rows of one materialized view, with their indexes. Only the goroutine that currently owns the
// view's task uses it. No method keeps or releases a delta that it is given, and a delta that it passes to a callback is valid only
// during the call.
type Rows interface {
	// Define adapts the stored rows and indexes to a new definition, and must precede the batch's other changes to the rows. The parameter
	// before is the previous definition, or nil for a new view. b is nil in a replay of a step whose writes are already stored.
	Define(ctx context.Context, b *Batch, before, after *catalog.Relation) error
	// Write applies a change. Its retractions must come first, and must be of stored rows.
	Write(ctx context.Context, b *Batch, d delta.Delta) error
	// Expire removes the rows that are older than an expiration allows, and reports whether there were any. The views over this view get no
	// retractions for them.
	Expire(ctx context.Context, b *Batch, expiration columnar.RelationChange) (bool, error)
	// Filter removes all rows except those for which the function keep returns true. If keep is nil, it removes every row. It calls the
	// function removed with the retractions that the views over this view must see.
	Filter(ctx context.Context, b *Batch, keep func(rec arrow.Record, i int) bool, removed func(delta.Delta) error) error
	// Restart removes all rows. If isLost is true, the view's earlier changes can no longer be read either.
	Restart(ctx context.Context, b *Batch, isLost bool) error
	// Drop removes the view's indexes. Its rows stay for a replay, until Store.RemoveDropped removes them.
	Drop(b *Batch) error

	// Stage is Write for a backfill, whose definition has not committed yet, so queries do not see the rows. since is the Position at which
	// the backfill began, and is the same in all calls. Adopt then makes the staged rows the view's rows, or Unstage removes them.
	Stage(ctx context.Context, since log.Position, d delta.Delta) error
	Adopt(ctx context.Context, b *Batch) error
	Unstage() error

	// Resume is called when a replay has reached the Position of the stored rows, before they first change. Further calls do nothing.
	Resume()
	// Publish makes the committed batches readable by queries. It reports whether that has changed a store, so that earlier snapshots are out
	// of date.
	Publish(ctx context.Context) (bool, error)
	// Snapshot returns snapshots of the key-value store and the column store that show the view at the given Position. columns may be nil. If
	// they depend on a further snapshot, the given version.Version takes ownership of it and closes it later.
	Snapshot(at log.Position, to *version.Version) (rows *heap.Snapshot, columns *columnar.Snapshot, err error)
	// Changes passes to yield, in batches of bounded size, the changes that were written at the Positions in (from, to]. Successive calls
	// must ask for ascending ranges, as a replay does.
	Changes(from, to log.Position, yield func(delta.Delta) error) error
	// Checkpoint announces that all stores are about to be durable at a Position. Once they are, cleanup is called, from any goroutine.
	Checkpoint(at log.Position) (cleanup func() error)

	// Restarted returns the Position at which Restart last removed all rows of an append-only view, a removal that Changes does not report.
	// It is zero for other views.
	Restarted() log.Position
	// IsIncomplete reports whether rows are lost, because the column store was removed or replaced by an older copy.
	IsIncomplete() bool
}

// Store has the rows of all views. Its methods may be called from any goroutine.
type Store struct {
	o       *tick.Options
	mirrors mirrors
	// found maps the id of each append-only view that existed at startup to its *appendedRows. The method Rows removes the entry.
	found sync.Map
}

// Open opens the views in o.Views, o.Columnar and o.Mirrors, and removes the rows of backfills that never became a view.
func Open(o *tick.Options) (*Store, error) {
	s := &Store{o: o, mirrors: mirrors{o: o}}
	if err := o.Views.UnstageAll(); err != nil {
		return nil, err
	}
	return s, s.findAppended()
}

// Rows returns the stored rows of a view, which may be new. The caller keeps the result for as long as the view has this id, because only
// the first call gets what was loaded at startup. A view never changes between append-only and mutable storage.
func (s *Store) Rows(rel *catalog.Relation) Rows {
	inHeap := indexedRows{o: s.o, rel: rel, schema: rel.RowSchema()}
	if !rel.AppendOnly {
		return &heapRows{indexedRows: inHeap, mirrors: &s.mirrors}
	}
	a := &appendedRows{}
	if found, ok := s.found.LoadAndDelete(rel.ID); ok {
		a = found.(*appendedRows)
	}
	a.indexedRows = inHeap
	return a
}

// RemoveDropped removes all that is stored for the views that were dropped at or before a Position. No replay may begin before that Position.
func (s *Store) RemoveDropped(through log.Position) error {
	var removed []delta.RelationID
	err := s.o.Views.RemoveRetired(through, func(b *heap.Batch, id delta.RelationID) error {
		removed = append(removed, id)
		return errors.Join(
			b.Drop(id),
			b.DropUnknown(id),
			b.Drop(version.FaultsOf(id)),
			b.DropIndex(progressIndex(id)),
			b.DropIndex(id), // This is the journal of an append-only view.
			b.DeleteIndex(headsIndex, headKey(id)),
		)
	})
	// If a crash keeps the rows from leaving the column store, the next start finds that they have no head, and discards them.
	for _, id := range removed {
		s.found.Delete(id)
		s.o.Columnar.Discard(id)
	}
	return err
}

// flushPiece passes the rows collected in c to yield once they reach Options.PieceRows or Options.PieceBytes. Until then they stay in c.
func flushPiece(o *tick.Options, c *tick.Changes, yield func(delta.Delta) error) error {
	if c.Rows.Len() < o.PieceRows() && c.Rows.Bytes() < o.PieceBytes() {
		return nil
	}
	return flushChanges(c, yield)
}

// flushChanges passes the rows collected in c to yield, if there are any.
func flushChanges(c *tick.Changes, yield func(delta.Delta) error) error {
	if c.Rows.Len() == 0 {
		return nil
	}
	d := c.Delta(log.Position{}, log.Position{})
	defer d.Release()
	return yield(d)
}
