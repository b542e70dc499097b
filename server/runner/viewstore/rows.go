package viewstore

import (
	"context"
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

// Batch has the writes of one step of one view.
type Batch struct {
	*heap.Batch
	// At and Arrival are the Position and the time that are recorded for the new rows of an append-only view. Arrival is in Unix
	// microseconds.
	At      log.Position
	Arrival int64
	// ChangesFaults is set once the view's faults (the records of rows on which it fails) have been written.
	ChangesFaults bool
}

// Rows are the stored rows of one materialized view, with their indexes. Only the goroutine that currently owns the view's task uses them.
// No method keeps or releases a delta that it is given, and a delta that it passes to a callback is valid only during the call.
type Rows interface {
	// Define adapts the rows to a new definition, before the batch changes them. before is nil for a new view. b is nil in a replay of a
	// step that the heap already has.
	Define(ctx context.Context, b *Batch, before, after *catalog.Relation) error
	// Write applies a change. Its retractions must come first, and must be of stored rows.
	Write(ctx context.Context, b *Batch, d delta.Delta) error
	// Expire removes the rows that are older than an expiration allows, and reports whether there were any. The views over this view get no
	// retractions for them.
	Expire(ctx context.Context, b *Batch, expiration columnar.RelationChange) (bool, error)
	// Filter keeps the rows that keep accepts, or none if keep is nil. It calls removed with the retractions that the views over this view
	// must see.
	Filter(ctx context.Context, b *Batch, keep func(rec arrow.Record, i int) bool, removed func(delta.Delta) error) error
	// Restart removes all rows. With isLost, the earlier changes become unreadable too.
	Restart(ctx context.Context, b *Batch, isLost bool) error
	// Drop removes the rows, indexes and faults.
	Drop(b *Batch) error

	// Stage is Write for a view whose definition has not committed yet, so queries do not see the rows. since is the same in all calls. Adopt
	// then makes them the view's rows, or Unstage removes them.
	Stage(ctx context.Context, since log.Position, d delta.Delta) error
	Adopt(ctx context.Context, b *Batch) error
	Unstage() error

	// Resume is called when a replay has reached the Position of the stored rows, before they first change. Further calls do nothing.
	Resume()
	// Publish makes the committed batches readable, and reports whether earlier snapshots lack anything.
	Publish(ctx context.Context) (bool, error)
	// Snapshot returns snapshots that have the view at a Position. columns may be nil. The version to takes ownership of any other snapshot
	// that they depend on.
	Snapshot(at log.Position, to *version.Version) (rows *heap.Snapshot, columns *columnar.Snapshot, err error)
	// Changes passes to yield, in pieces, what the batches in (from, to] have written. A replay asks for ascending ranges.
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
	// found has the append-only views that the heap had at the start, until Rows returns them.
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

// Rows returns the rows of a view, which may be new. It is called once for each view, whose kind of storage never changes.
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
