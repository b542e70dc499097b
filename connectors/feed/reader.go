package feed

import (
	"context"
	"errors"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

// reader reads the stored rows of one relation, and their changes. Reading the same Positions again gives the same rows in the same order,
// which tokens rely on.
type reader struct {
	o   *Options
	rel *catalog.Relation
	// ownShard limits the reader of a sharded relation to this node's rows.
	ownShard bool
	// followsView says that the subscribers follow the events of an append-only view, and hold none of its rows.
	followsView bool
}

// origin identifies a stored row. In a heap, key is the row's key, and n numbers the equal rows of a view without a key. In a stream or raw
// topic, the row is the n-th of the append at. In an append-only view it is the view's n-th row.
type origin struct {
	at  log.Position
	key []byte
	n   int64
}

// visitor takes the change of one row; before or after is nil where there is none. A stream's row borrows from its column.
type visitor func(o origin, before, after row.Row) error

// store is the heap that has the relation's rows; nil for streams, append-only views and raw topics.
func (r *reader) store() *heap.Store {
	switch {
	case r.rel.Kind == catalog.Table, r.rel.Kind == catalog.Rejected:
		return r.o.Tables
	case r.rel.Kind == catalog.MaterializedView && !r.rel.AppendOnly:
		return r.o.Views
	}
	return nil
}

// snapshot is that heap in a version.
func (r *reader) snapshot(v *version.Version) *heap.Snapshot {
	if r.rel.Kind == catalog.MaterializedView {
		return v.View(r.rel.ID).Rows()
	}
	return v.Tables
}

// columns returns the relation's rows in the column store, or nil if it has none. It fails if a stream's events have the form of another
// definition there.
func (r *reader) columns(ctx context.Context, v *version.Version) (*columnar.Relation, error) {
	if stored, ok := v.Catalog.ByID(r.rel.ID); ok && stored.RestatedAt != r.rel.RestatedAt {
		return nil, redefined(r.rel)
	}
	return v.Columns(ctx, r.rel.ID)
}

// running fails when the relation is a view that has stopped or has faults.
func (r *reader) running(v *version.Version) error {
	if err := v.View(r.rel.ID).Broken; err != nil {
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "materialized view %q has stopped following its query: %v", r.rel.Name, err)
	}
	return v.Failure(r.rel)
}

// known fails if this node does not know which rows the relation had at the Position from which a client resumes.
func (r *reader) known(ctx context.Context, at log.Position) error {
	if !at.IsZero() && at.Epoch != r.o.Log.End().Epoch { // A restore since then may have removed that Position.
		if _, err := r.o.Log.ReadFrom(ctx, at, 1); errors.Is(err, log.ErrHistoryRemoved) {
			return err
		}
	}
	if err := r.behindGap(at); err != nil || r.rel.Kind != catalog.MaterializedView {
		return err
	}
	held, err := r.o.Versions.AcquireFor(ctx, views.Need{At: at, Views: version.IDs(r.rel)})
	if err != nil {
		return err
	}
	replicated, restarted := held.Value.Replicated, Restarted(held.Value, r.rel, at)
	if r.followsView {
		restarted = nil // viewEvents decides
	}
	ok, unknown, err := r.o.findUnknown(r.rel, at)
	switch err = errors.Join(err, held.Release(), restarted); {
	case err != nil || at.IsZero():
	case unknown, replicated && (!ok || at.Less(r.o.Catalog.Created(r.rel))):
		err = r.notKnown(at)
	case !ok:
		err = errs.New(errs.NotFound, "%w: the rows of views at %v were lost in a crash", log.ErrHistoryRemoved, at)
	}
	return err
}

// behindGap fails when this node's changes since a Position may lack deletes: see catalog.Catalog.Gap.
func (r *reader) behindGap(at log.Position) error {
	if at.IsZero() || !at.Less(r.o.Catalog.Gap(r.rel)) {
		return nil
	}
	return errs.New(errs.NotFound, "%w: compaction had removed records that %q held at %v before this node read them", log.ErrHistoryRemoved, r.rel.Name, at).
		WithHint("Begin again with a snapshot. For a publication, drop the relation from it and add it again.")
}

// difference visits the net changes between two Positions, neither of which is after the version.
func (r *reader) difference(ctx context.Context, v *version.Version, from, to log.Position, fn visitor) error {
	if r.gathers(v) {
		return r.gather(ctx, shardRequest{Kind: readDifference, From: Place{After: from}, To: to}, fn)
	}
	if r.followsView {
		return r.inSharedOrder(v, func(fn visitor) error { return r.viewEvents(ctx, v, from, to, fn) }, fn)
	}
	store := r.store()
	if store == nil {
		if err := Restarted(v, r.rel, from); err != nil {
			return err
		}
		return r.inSharedOrder(v, func(fn visitor) error { return r.appended(ctx, v, from, to, fn) }, fn)
	}
	if err := store.Await(ctx, r.rel.ID); err != nil {
		return err
	}
	return store.Changes(r.rel.ID, from, to, func(d heap.Difference) error { return r.changed(to, d, fn) })
}

// history visits the changes of each transaction after from.After, up to the version.
func (r *reader) history(ctx context.Context, v *version.Version, from Place, fn visitor) error {
	if err := r.behindGap(from.After); err != nil {
		return err
	}
	changed := func(at log.Position, d heap.Difference) error { return r.changed(at, d, fn) }
	switch {
	case r.gathers(v):
		return r.gather(ctx, shardRequest{Kind: readHistory, From: from, To: v.At}, fn)
	case r.rel.AppendOnly:
		return r.viewHistory(ctx, v, from, fn)
	case r.store() == nil:
		return r.appended(ctx, v, from.After, v.At, fn)
	}
	if err := v.Tables.Await(ctx, r.rel.ID); err != nil {
		return err
	}
	return r.storedHistory(v, from, changed)
}

// rowsAt visits the rows that the relation had at a Position, which is not after the version.
func (r *reader) rowsAt(ctx context.Context, v *version.Version, at log.Position, fn visitor) error {
	if r.gathers(v) {
		return r.gather(ctx, shardRequest{Kind: readRows, To: at}, fn)
	}
	if r.rel.OnlyAdds() {
		if err := Restarted(v, r.rel, at); err != nil {
			return err
		}
		of, err := r.columns(ctx, v)
		if of == nil {
			return err
		}
		return r.inSharedOrder(v, func(fn visitor) error { return of.RowsAt(ctx, at, r.inserted(fn)) }, fn)
	}
	if r.store() == nil {
		return errs.New(errs.Unsupported, "there is no snapshot of raw topic %q: use from=0/0", r.rel.Name)
	}
	if err := v.Tables.Await(ctx, r.rel.ID); err != nil {
		return err
	}
	return r.snapshot(v).RowsAt(r.rel.ID, at, func(key, stored []byte) error {
		if err := context.Cause(ctx); err != nil {
			return err
		}
		return r.changed(at, heap.Difference{Key: key, New: stored}, fn)
	})
}

// appended visits the new rows of a stream or raw topic.
func (r *reader) appended(ctx context.Context, v *version.Version, from, to log.Position, fn visitor) error {
	if !r.rel.OnlyAdds() {
		return ingest.Appended(ctx, r.o.Log, r.rel, nil, from, to, numbered(fn))
	}
	of, err := r.columns(ctx, v)
	if of == nil {
		return err
	}
	if unplaced := earlier(of.History.Unplaced, to); from.Less(unplaced) {
		if err := r.released(ctx, from, unplaced, numbered(fn)); err != nil {
			return err
		}
		from = unplaced
	}
	return of.Appended(ctx, from, to, r.inserted(fn))
}

func earlier(a, b log.Position) log.Position {
	if a.Less(b) {
		return a
	}
	return b
}

// inserted visits rows of the column store.
func (r *reader) inserted(fn visitor) columnar.Visitor {
	schema := r.rel.RowSchema()
	one := make(row.Row, 0, len(schema.Columns))
	return func(o columnar.Origin, rec arrow.Record, i int) error {
		if int(rec.NumCols()) < len(schema.Columns) {
			return errs.New(errs.Internal, "stream %q has %d columns, and %d in the column store", r.rel.Name, len(schema.Columns), rec.NumCols())
		}
		return fn(origin{at: o.At, n: o.Index}, nil, row.RowAt(rec, i, schema, one))
	}
}

// numbered visits rows that are read from the log.
func numbered(fn visitor) func(log.Position, row.Row) error {
	var o origin
	return func(at log.Position, one row.Row) error {
		o.n++
		if at != o.at {
			o = origin{at: at}
		}
		return fn(o, nil, one)
	}
}

func (r *reader) decode(encoded []byte) (row.Row, error) {
	if encoded == nil {
		return nil, nil
	}
	return rows.Decode(r.rel, encoded)
}

// changed decodes what has happened at one key of the heap.
func (r *reader) changed(at log.Position, d heap.Difference, fn visitor) error {
	if !r.rel.Keyed() {
		return r.weighted(at, d, fn)
	}
	before, err := r.decode(d.Old)
	if err != nil {
		return err
	}
	after, err := r.decode(d.New)
	if err != nil {
		return err
	}
	return fn(origin{at: at, key: d.Key}, before, after)
}

// weighted visits a row of a view without a key as often as its multiplicity changed.
func (r *reader) weighted(at log.Position, d heap.Difference, fn visitor) (err error) {
	var was, is int64
	var encoded []byte
	if d.Old != nil {
		if was, encoded, err = heap.SplitWeight(d.Old); err != nil {
			return err
		}
	}
	if d.New != nil {
		if is, encoded, err = heap.SplitWeight(d.New); err != nil {
			return err
		}
	}
	one, err := r.decode(encoded)
	for ; was > is && err == nil; was-- {
		err = fn(origin{at, d.Key, was - 1}, one, nil)
	}
	for ; was < is && err == nil; was++ {
		err = fn(origin{at, d.Key, was}, nil, one)
	}
	return err
}
