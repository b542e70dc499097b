package maintain

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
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
func (k *task) originOf(rel *catalog.Relation, old *view, t *step) origin {
	switch {
	case t.version == nil && t.To.Less(k.o.Views.PositionOf(rel.ID)): // the heap has rows from after the definition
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
	of, ok := r.columnsOf(stream.ID)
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
func (k *task) recompute(ctx context.Context, t *step, from *reading) error {
	v := k.v
	if k.mayDiverge(t, from) {
		return errDiverges
	}
	hasRows, err := from.hasRows(v.rel)
	if err != nil {
		return err
	}
	// Closed windows cannot be computed again, because the inputs do not record which rows arrived too late for them.
	keepsClosed := v.origin == stateLost || v.keepsClosed
	closed := v.rel.Final && !v.rel.Staged() && v.program.Continuable() && (v.rel.KeepsRows || keepsClosed && hasRows)
	if !closed && (v.origin == created || !k.preservesHistory(v) || !v.program.Lacks(from.expiry)) {
		return v.compare(ctx, from)
	}
	if !v.program.Continuable() {
		if hasRows {
			return errStateLost
		}
		return v.compare(ctx, from)
	}
	if err := v.beginContinuing(t, from); err != nil {
		return err
	}
	v.pending = v.newDifference()
	err = scanStored(ctx, v.rel, from.heap(v.rel), func(key, encoded []byte, weight int64) error {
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
func (v *view) beginContinuing(t *step, from *reading) error {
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

// hasRows reports whether a view in the heap has a stored row.
func (r *reading) hasRows(rel *catalog.Relation) (bool, error) {
	it := r.heap(rel).Scan(rel.ID, nil, nil, false)
	found := it.Next()
	return found, errors.Join(it.Err(), it.Close())
}

// mayMissInput reports whether the stored rows of a view that is computed in a step may lack some input that has
// already arrived. That is so after the view was stopped. It is also so after a replacement: the old query does not
// receive the rows of the transaction that replaces it, and a replay may compute the new query in a later step.
func (v *view) mayMissInput(t *step) bool {
	if v.origin == stateLost || v.origin == replacedStopped {
		return true
	}
	return v.defined != log.Position{} && (v.defined != t.To || t.hasRows(v))
}

// preservesHistory reports whether a view keeps results of input rows that have since expired or changed, so that it
// cannot be computed again from its inputs alone.
func (k *task) preservesHistory(v *view) bool {
	return k.s.preservesHistory(v.rel, v.program, k.catalog)
}

func (s *scheduler) preservesHistory(rel *catalog.Relation, own *ivm.Program, snap *catalog.Snapshot) bool {
	return nil != ivm.Preserves(rel, snap, func(other *catalog.Relation) *ivm.Program {
		if other.ID == rel.ID {
			return own
		}
		if k := s.find(other.ID); k != nil {
			return k.latest().compiled
		}
		return nil
	})
}

// mustComputeInStep reports whether a view must be computed in the step of its definition instead of by a backfill. same is the task of the
// view with its id, and old that of the view which it replaces; either may be nil. The reasons are:
//   - The rows of a temporal join depend on the Position at which it begins.
//   - The members of a cluster must agree on which buckets of a finer tier had expired.
//   - A view that preserves history needs the stored rows of old.
//   - Stored rows that are kept, or that are in an order or have fewer columns, cannot be compared in the background.
//   - A state machine behind the watermark would keep all stored rows, since the rows that come meanwhile may not be late.
//   - The coarser tiers that read old may have to be computed again in the same tick: see followFill.
func (c *source) mustComputeInStep(v *view, same, old *task) bool {
	s := c.o.scheduler
	if v.rel.KeepsRows || same != nil && (v.rel.AppendOnly || v.rel.Final || len(same.latest().rel.Columns) != len(v.rel.Columns)) {
		return true
	}
	if v.rel.Temporal || v.program.FillsByTime() || c.o.Replicated && v.readsExpiringTier(c.catalog) {
		return true
	}
	if old == nil {
		return false
	}
	was := old.latest()
	keepsOld := func(k *task) bool { return k.latest().program != nil && k.latest().program.Keeps(was.rel.ID) }
	return s.preservesHistory(was.rel, was.compiled, c.catalog) || (was.rel.Expires() || was.rel.Growing()) && slices.ContainsFunc(*s.tasks.Load(), keepsOld)
}

// inherit copies the stored rows of the view old to its successor, as they were before the step. New columns
// are NULL.
func (k *task) inherit(ctx context.Context, t *step, old *catalog.Relation, b *heap.Batch) (err error) {
	v := k.v
	snap, err := k.o.Views.Snapshot()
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
			return k.streams.append(b, v, d.Rows, b.Position(), t.frame.arrival)
		}
		return v.writeCopy(ctx, d, b)
	}
	r, size := make(row.Row, len(v.rel.Columns)), int64(0)
	return k.o.readStreams(snap, func(from *reading) error {
		err := from.eachStored(ctx, old, func(was row.Row, weight int64) error {
			for to, from := range places {
				r[to] = was[from]
			}
			if pending.Add(r, weight); pending.Rows.Len() < k.o.pieceRows() && size < maxPieceBytes {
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
