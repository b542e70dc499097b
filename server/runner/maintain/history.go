package maintain

import (
	"context"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

// origin is the reason why a view has no state.
type origin uint8

const (
	// stateLost: the view has stopped, or the server has started without a checkpoint of it. It may have missed ticks.
	stateLost origin = iota
	// created: the view is new and has no rows yet.
	created
	// replaced: the view's query, or the query of a finer tier that it reads, changed while the view was running.
	replaced
	// replacedStopped: the view's query changed while the view was stopped.
	replacedStopped
	// rebased: the finer tier that the view reads was just computed again.
	rebased
)

// originOf returns the reason why the definition rel needs a new circuit. old is the view that it replaces, or nil.
func (mt *maintainer) originOf(rel *catalog.Relation, old *view, t *tick.Tick) origin {
	switch {
	case t.To.Less(mt.o.Views.Position()): // the heap has rows from after the definition
		return stateLost
	case old == nil:
		return created
	case old.broken == nil && old.synced:
		return replaced
	case old.computes(rel):
		return stateLost
	}
	return replacedStopped
}

// expiry is the ivm.Expiry of the reading. It returns the greatest time in a column among the expired rows of a stream,
// and whether any row may have expired. Where the column store does not know that time, the result is an estimate that
// errs on the late side.
func (r *reading) expiry(stream *catalog.Relation, column int) (newest int64, some bool) {
	of, ok := r.columnar.Relation(stream.ID)
	if !ok {
		return op.Never, true
	}
	newest, some, complete := of.History.NewestExpired(column)
	if complete {
		return newest, some
	}
	if column < 0 || stream.Columns[column].Type.OID == row.Date {
		return op.Never, true
	}
	return max(newest, stream.Horizon(r.now)+unknownAhead.Microseconds()), true
}

// unknownAhead is how far a row's timestamp is assumed to have been ahead of its arrival, for expired rows whose
// timestamps an earlier release did not record.
const unknownAhead = 24 * time.Hour

// recompute fills the circuit of a view that has no state, and sets v.pending to the change that the stored rows need.
// It keeps stored rows whose input has expired, and the rows of closed windows.
func (mt *maintainer) recompute(ctx context.Context, v *view, t *tick.Tick, from *reading) error {
	if mt.mayDiverge(v, t, from) {
		return errDiverges
	}
	// Closed windows cannot be computed again, because the inputs do not record which rows arrived too late for them.
	keepsClosed := v.origin == stateLost || v.keepsClosed
	closed := v.rel.Final && !v.rel.Staged() && v.program.Continuable() && (v.rel.KeepsRows || keepsClosed && mt.o.Views.Stats(v.rel.ID).Rows > 0)
	if !closed && (v.origin == created || !mt.preservesHistory(v) || !v.program.Lacks(from.expiry)) {
		return v.compare(ctx, from)
	}
	if !v.program.Continuable() {
		if mt.o.Views.Stats(v.rel.ID).Rows > 0 {
			return errStateLost
		}
		return v.compare(ctx, from)
	}
	if err := v.beginContinuing(t, from); err != nil {
		return err
	}
	v.pending = v.newDifference()
	err := scanStored(ctx, v.rel, from.views, func(key, encoded []byte, weight int64) error {
		r, err := rows.Decode(v.rel, encoded)
		if err != nil || v.program.Keep(r, weight) {
			return err
		}
		return v.pending.addStored(key, encoded, -weight)
	})
	if err != nil {
		return err
	}
	return v.computeRest(ctx, from, v.pending.addResult)
}

// beginContinuing prepares the view's empty circuit to go on from stored rows. The caller passes them to Program.Keep, and calls computeRest.
func (v *view) beginContinuing(t *tick.Tick, from *reading) error {
	var gap time.Time
	if v.missed = v.missed || v.mayMissInput(t); v.missed {
		gap = from.now
	}
	v.continued = true
	return v.program.Continue(from.expiry, gap)
}

// computeRest is compute for a view that goes on from stored rows.
func (v *view) computeRest(ctx context.Context, from *reading, yield func(delta.Delta) error) error {
	v.program.Kept(from.expiry, v.hadFaults)
	// A fault would make the stored rows unreadable, although they can be read now. So a failing row is an error here,
	// and the view stays stopped until its owner intervenes.
	v.strict = v.origin == stateLost && !v.rel.SkipsFaults()
	defer func() { v.strict = false }()
	return v.compute(ctx, from, yield)
}

// mayMissInput reports whether the stored rows of a view that is computed in the tick t may lack some input that has
// already arrived. That is so after the view was stopped. It is also so after a replacement: the old query does not
// receive the rows of the transaction that replaces it, and a replay may compute the new query in a later tick.
func (v *view) mayMissInput(t *tick.Tick) bool {
	if v.origin == stateLost || v.origin == replacedStopped {
		return true
	}
	return v.defined != log.Position{} && (v.defined != t.To || v.hasNewRows(t.Deltas) || len(t.Large)+len(t.Bulk.Commits) > 0)
}

// mustComputeInTick reports whether a view must be computed in the tick of its definition instead of by a backfill. old
// is the view that it replaces, or nil. The reasons are:
//   - The rows of a temporal join depend on the Position at which it begins.
//   - The members of a cluster must agree on which buckets of a finer tier had expired.
//   - A view that preserves history needs the stored rows of old.
//   - Stored rows that are kept, or that are in an order or have fewer columns, cannot be compared in the background.
//   - A state machine behind the watermark would keep all stored rows, since the rows that come meanwhile may not be late.
//   - The coarser tiers that read old may have to be computed again in the same tick: see rebase.
func (mt *maintainer) mustComputeInTick(v, old *view) bool {
	if same := mt.find(v.rel.ID); v.rel.KeepsRows || same != nil && (v.rel.AppendOnly || v.rel.Final || len(same.rel.Columns) != len(v.rel.Columns)) {
		return true
	}
	return v.rel.Temporal || v.program.FillsByTime() || mt.o.Replicated && mt.readsExpiringTier(v) || old != nil && (mt.preservesHistory(old) || len(mt.findCoarser(old)) > 0 && (old.rel.Expires() || old.rel.Growing()))
}

// findPredecessor returns the ended view that rel replaces under a new id, or nil.
func findPredecessor(rel *catalog.Relation, ended []*view) *view {
	if i := slices.IndexFunc(ended, func(v *view) bool { return v.rel.ID == rel.Replaces }); i >= 0 {
		return ended[i]
	}
	return nil
}

// inherit copies the stored rows of the view old to its successor v, as they were before the current tick. New columns
// are NULL.
func (mt *maintainer) inherit(ctx context.Context, v *view, old *catalog.Relation, b *heap.Batch) (err error) {
	snap, err := mt.o.Views.Snapshot()
	if err != nil {
		return err
	}
	defer func() { _ = snap.Close() }()
	places, pending := mapColumns(old, v.rel), tick.NewChanges(v.rel)
	flush := func() error {
		d := pending.Delta(log.Position{}, log.Position{})
		defer d.Release()
		if d.Len() == 0 {
			return nil
		}
		if v.rel.AppendOnly { // redefineStored makes the copy for its indexes
			return mt.streams.append(b, v, d.Rows, b.Position(), mt.arrivalTime(ctx))
		}
		return v.writeCopy(ctx, d, b)
	}
	r, size := make(row.Row, len(v.rel.Columns)), int64(0)
	return mt.readStreams(snap, func(from *reading) error {
		err := from.eachStored(ctx, old, func(was row.Row, weight int64) error {
			for to, from := range places {
				r[to] = was[from]
			}
			if pending.Add(r, weight); pending.Rows.Len() < mt.o.pieceRows() && size < maxPieceBytes {
				size += r.Bytes()
				return nil
			}
			size = 0
			return flush()
		})
		if err != nil {
			return err
		}
		return flush()
	})
}

// mapColumns maps column indexes of the successor next to column indexes of old. It covers the visible columns, and the
// hidden columns that hold their partial aggregation states.
func mapColumns(old, next *catalog.Relation) map[int]int {
	places := map[int]int{}
	for i, c := range old.Shown() {
		places[i] = i
		if was, is := c.Partial, next.Columns[i].Partial; was != nil && is != nil && was.Method == is.Method {
			for k := range min(len(was.Columns), len(is.Columns)) {
				if _, taken := places[is.Columns[k]]; !taken {
					places[is.Columns[k]] = was.Columns[k]
				}
			}
		}
	}
	return places
}

// isReadableWhileStopped reports whether statements may read the stored rows of a view that is not being maintained.
// They may if the view preserves history, which may exist nowhere else, or if the view itself is sound and all its
// inputs are readable.
func (mt *maintainer) isReadableWhileStopped(v *view, in *version.Version) bool {
	if v.broken == errWithoutViews || in.Broken[v.rel.ID] == errNotComputed {
		return false
	}
	hidden := func(id delta.RelationID) bool { return in.Broken[id] != nil && !in.Readable[id] }
	return mt.preservesHistory(v) || v.rel.KeepsRows || v.broken == nil && !slices.ContainsFunc(v.inputs, hidden)
}
