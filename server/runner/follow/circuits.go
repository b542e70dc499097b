package follow

import (
	"context"
	"runtime"

	"golang.org/x/sync/errgroup"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/heap"
)

// parallelRows is the number of rows from which work is worth a goroutine of its own.
const parallelRows = 512

// circuits steps the views with the deltas of t, and adds the views' own deltas to those. to is t.to, or t.from when t is a part of a tick
// and more follows. b is nil when the heap of views has the tick already.
func (f *follower) circuits(ctx context.Context, t *tick.Tick, to log.Position, b *heap.Batch) error {
	for _, level := range f.levels {
		for rest := level; len(rest) > 0; f.fitState() {
			var stepped []*view
			stepped, rest = f.stepLevel(ctx, rest, t, to, b != nil)
			for _, v := range stepped {
				if err := f.take(ctx, v, t, b); err != nil {
					return err
				}
			}
		}
		for _, v := range level {
			if to == t.To && b != nil && f.present(t) {
				if !v.synced && v.broken == nil {
					f.fitState() // of the views that were computed before it
				}
				if err := f.finish(ctx, v, t, b); err != nil {
					return err
				}
			} else if to == t.To && f.o.Replicated && f.present(t) && v.agreed == to && v.origin == created && v.broken == nil && !v.recomputed() {
				if err := f.refill(ctx, v, t); err != nil {
					return err
				}
			} else if v.due(t.To) && v.recomputed() && v.work(t.Deltas) > 0 {
				f.open(v, v.rel) // a query cannot read half a tick: it is computed at the tick's end
			}
		}
	}
	f.fitState()
	for _, fill := range f.backfills {
		fill.enqueue(t.Deltas, to, f.momentOf(t, to))
	}
	return nil
}

// stepLevel steps the incremental views of one level, side by side where they have much to do. A view without new rows is stepped only
// if the time changes it. It returns the views that it has stepped, and the rest of the level when their results must be written first to
// make room.
func (f *follower) stepLevel(ctx context.Context, level []*view, t *tick.Tick, to log.Position, write bool) (stepped, rest []*view) {
	var g errgroup.Group
	g.SetLimit(runtime.GOMAXPROCS(0))
	defer func() { _ = g.Wait() }() // each view keeps its own error
	shared, m := false, f.momentOf(t, to)
	for i, v := range level {
		if !v.due(t.To) {
			continue
		}
		work := v.work(t.Deltas)
		if work == 0 && (to != t.To || v.skip(&m, to)) || v.recomputed() {
			continue
		}
		if len(stepped) > 0 && f.o.Memory.Busy() {
			return stepped, level[i:]
		}
		if stepped = append(stepped, v); work < parallelRows || len(level) == 1 {
			v.step(ctx, t.Deltas, to, m, write)
			continue
		}
		if !shared {
			share(t.Deltas)
			shared = true
		}
		g.Go(func() error {
			v.step(ctx, t.Deltas, to, m, write)
			return nil
		})
	}
	return stepped, nil
}

// share makes deltas safe for several goroutines: an Arrow array counts its nulls, and writes the count down, when it is first asked.
func share(deltas map[delta.RelationID]delta.Delta) {
	for _, d := range deltas {
		if d.Rows == nil {
			continue
		}
		for _, c := range d.Rows.Columns() {
			c.NullN()
		}
	}
}

// take passes on the result of a view's step.
func (f *follower) take(ctx context.Context, v *view, t *tick.Tick, b *heap.Batch) error {
	d := v.out
	v.out = delta.Delta{}
	if v.failed != nil {
		if f.outlastMerge(v, t, b != nil && f.present(t)) {
			d.Release()
			return nil
		}
		return f.fail(ctx, v, v.failed)
	}
	if !v.recomputed() {
		f.merging.note(f.o.Memory, v.account.Peak(), t.Records)
	}
	defer f.trimBuffers(v)
	if v.settle(); v.pending != nil {
		defer d.Release()
		return f.fail(ctx, v, errs.Guard(func() error { return v.pending.add(d, 1) }))
	}
	if expired := v.program.Expired(); expired.Len() > 0 {
		t.Deltas[expired.Relation] = expired
	}
	return f.emit(ctx, v, d, encodingBytes(d) <= f.o.encodedAtOnce(), t, b)
}

// emit writes a change of a view, and gives it to t for the views that read it. encoded says that v.edits has the change. Otherwise
// it is written in pieces, which is right because its retractions come first.
func (f *follower) emit(ctx context.Context, v *view, d delta.Delta, encoded bool, t *tick.Tick, b *heap.Batch) error {
	if d.Len() == 0 {
		d.Release()
		return nil
	}
	d.Relation, d.From, d.To = v.rel.ID, t.From, t.To
	t.Deltas[v.rel.ID], f.changed[v.rel.ID] = d, t.To
	v.flow.changes += int64(d.Len())
	if b == nil {
		return nil
	}
	write := func(piece delta.Delta) error {
		err := v.write(b)
		if err == nil {
			f.mirrors.follow(v, piece, b)
		}
		return err
	}
	if encoded {
		return write(d)
	}
	return f.o.inPieces(ctx, d, func(piece delta.Delta) error {
		if v.broken != nil || f.stopsAtPanic(v, errs.Guard(func() error { v.encode(piece); return nil })) {
			return nil
		}
		return write(piece)
	})
}

// finish does the work of a view that needs the state at the end of the tick: it computes a view without state, runs the query of a
// recomputed one, and writes what a new circuit's result differs from the stored rows.
func (f *follower) finish(ctx context.Context, v *view, t *tick.Tick, b *heap.Batch) (err error) {
	switch {
	case v.broken != nil:
	case !v.synced:
		f.describe()
		for v.origin == stateLost && f.o.Memory != nil && f.needsRoom() && f.evictLargest() { // a fill evicts only its own state
		}
		if err := f.prepare(ctx, v); err != nil {
			return f.fail(ctx, v, err)
		}
		if err = f.read(t, b, func(r *reading) { v.failed = errs.Guard(func() error { return f.recompute(ctx, v, t, r) }) }); err == nil {
			f.computed(v, t)
			if err = f.fail(ctx, v, v.failed); v.broken == nil {
				f.rebase(v)
			}
		}
	case v.due(t.To) && v.recomputed():
		err = f.read(t, b, func(r *reading) {
			v.reading = r
			v.step(ctx, t.Deltas, t.To, f.momentOf(t, t.To), true)
			v.reading = nil
		})
		if err == nil {
			err = f.take(ctx, v, t, b)
		}
	}
	if err != nil || v.pending == nil {
		return err
	}
	pending := v.pending
	v.pending = nil
	defer pending.close()
	return pending.pieces(func(piece delta.Delta, last bool) error {
		if last {
			return f.emit(ctx, v, piece, false, t, b)
		}
		part := &tick.Tick{From: t.From, To: t.To, Catalog: t.Catalog, Deltas: map[delta.RelationID]delta.Delta{}}
		defer part.Release()
		if err := f.emit(ctx, v, piece, false, part, b); err != nil {
			return err
		}
		return f.circuits(ctx, part, t.From, b)
	})
}

// computed notes that a view was computed from its inputs. The rows that it read bring the next checkpoint nearer, since a start
// without one reads them again.
func (f *follower) computed(v *view, t *tick.Tick) {
	f.changed[v.rel.ID] = t.To
	f.records += v.flow.read.Load()
}
