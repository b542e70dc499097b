package follow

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

// origin is why a view has no state.
type origin uint8

const (
	// stateLost: it has stopped, or a start has found no checkpoint of it. It may have missed ticks.
	stateLost origin = iota
	// created: it has no rows yet.
	created
	// replaced: its query, or that of a tier below it, has changed while it was running.
	replaced
	// replacedStopped: its query has changed while it was stopped.
	replacedStopped
	// rebased: the tier below it was just computed again.
	rebased
)

// originOf tells why a definition needs a new circuit. old is the view that it takes the place of; nil: none.
func (f *follower) originOf(rel *catalog.Relation, old *view, t *tick.Tick) origin {
	switch {
	case t.To.Less(f.o.Views.Position()): // the heap has rows from after the definition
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

// expiry tells what has expired from the streams.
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

// unknownAhead is how far the times of rows are taken to have been ahead of their arrival, where a release has not recorded them.
const unknownAhead = 24 * time.Hour

// recompute gives a view without state its circuit, and leaves in v.pending what its rows must change by. Stored rows whose input has
// expired stay, and so do closed windows.
func (f *follower) recompute(ctx context.Context, v *view, t *tick.Tick, from *reading) error {
	if f.diverges(v, t, from) {
		return errDiverges
	}
	// The inputs do not tell which of their rows were late for a closed window.
	closed := v.rel.Final && v.origin == stateLost && v.program.Continuable() && f.o.Views.Stats(v.rel.ID).Rows > 0
	if !closed && (v.origin == created || !f.preserves(v) || !v.program.Lacks(from.expiry)) {
		return v.compare(ctx, from)
	}
	if !v.program.Continuable() {
		if f.o.Views.Stats(v.rel.ID).Rows > 0 {
			return errStateLost
		}
		return v.compare(ctx, from)
	}
	var gap time.Time
	if v.missed = v.missed || v.misses(t); v.missed {
		gap = from.now
	}
	if err := v.program.Continue(from.expiry, gap); err != nil {
		return err
	}
	v.continued, v.pending = true, v.newDifference()
	err := stored(ctx, v.rel, from.views, func(key, encoded []byte, weight int64) error {
		r, err := rows.Decode(v.rel, encoded)
		if err != nil || v.program.Keep(r, weight) {
			return err
		}
		return v.pending.addStored(key, encoded, -weight)
	})
	if err != nil {
		return err
	}
	v.program.Kept(from.expiry, v.hadFaults)
	// A fault would hide rows that can be read now, so the view stays stopped until its owner has decided.
	v.strict = v.origin == stateLost && !v.rel.SkipsFaults()
	defer func() { v.strict = false }()
	return v.compute(ctx, from, v.pending.addResult)
}

// misses reports whether the stored rows of a view that is computed in a tick may lack input that has come. The old query does not get
// the rows of the transaction that replaces it, and a replay may compute the new one later.
func (v *view) misses(t *tick.Tick) bool {
	if v.origin == stateLost || v.origin == replacedStopped {
		return true
	}
	return v.defined != log.Position{} && (v.defined != t.To || v.work(t.Deltas) > 0 || len(t.Large)+len(t.Bulk.Commits) > 0)
}

// inPlace reports whether a view must be computed in the tick of its definition, and not by a backfill. old is the view that it replaces.
// The rows of a temporal join depend on where it begins. A view with a history needs the stored rows, and coarser tiers need their turn.
// Members must agree on which buckets of a finer tier had expired.
func (f *follower) inPlace(v, old *view) bool {
	return v.rel.Temporal || f.o.Replicated && f.readsExpiringTier(v) || old != nil && (f.preserves(old) || len(f.coarser(old)) > 0 && (old.rel.Expires() || old.rel.Growing()))
}

// predecessor is the view whose place a new one takes under another id; nil: none.
func predecessor(rel *catalog.Relation, ended []*view) *view {
	if i := slices.IndexFunc(ended, func(v *view) bool { return v.rel.ID == rel.Replaces }); i >= 0 {
		return ended[i]
	}
	return nil
}

// inherit copies the stored rows of a view to its successor, before any of the tick is in the heap. New columns are NULL.
func (f *follower) inherit(ctx context.Context, v *view, old *catalog.Relation, b *heap.Batch) (err error) {
	snap, err := f.o.Views.Snapshot()
	if err != nil {
		return err
	}
	defer func() { _ = snap.Close() }()
	places := placesIn(old, v.rel)
	return stored(ctx, old, snap, func(_, encoded []byte, weight int64) error {
		was, err := rows.Decode(old, encoded)
		if err != nil {
			return err
		}
		r := make(row.Row, len(v.rel.Columns))
		for to, from := range places {
			r[to] = was[from]
		}
		if encoded = row.EncodeRow(nil, r); v.rel.Keyed() {
			v.edits = append(v.edits[:0], heap.Edit{Key: rows.Key(nil, v.rel, r), Row: encoded})
		} else {
			v.edits = append(v.edits[:0], heap.Edit{Key: encoded, Weight: weight})
		}
		return v.write(b)
	})
}

// placesIn maps the columns of a successor to those of the old view: the shown ones, and the partial states behind them.
func placesIn(old, next *catalog.Relation) map[int]int {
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

// readable reports whether the rows of a view that does not follow may be read: they are a history, or are computed of one.
func (f *follower) readable(v *view, in *version.Version) bool {
	if v.broken == errWithoutViews || in.Broken[v.rel.ID] == errNotComputed {
		return false
	}
	hidden := func(id delta.RelationID) bool { return in.Broken[id] != nil && !in.Readable[id] }
	return f.preserves(v) || v.broken == nil && !slices.ContainsFunc(v.inputs, hidden)
}
