package maintain

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

const (
	// maxBacklog bounds the bytes of changes that wait for one backfill; a quarter of the views' memory is a second
	// bound. When the backlog is full, the view maintainer waits.
	maxBacklog = 512 << 20
	// releasePatience is how long a statement waits for the view maintainer to clean up after its backfill.
	releasePatience = time.Second
	// columnOverhead estimates the bytes that an Arrow array needs in addition to its buffers.
	columnOverhead = 512
	// catchUpRounds is how many times a backfill drains its backlog before it counts as caught up.
	catchUpRounds = 8
)

// backfill computes a view in a goroutine of its own, before the view's definition is in the log. It first reads a
// published version, and then applies the ticks after that version. The view maintainer adopts the result in the tick
// that contains the definition. Nothing depends on the backfill until then, so a crash loses only work.
type backfill struct {
	view *view
	rel  *catalog.Relation
	// replaces is set when a running view has the same id. The difference from that view's rows is then collected in
	// view.pending. Otherwise the rows are staged in the heap.
	replaces bool
	// announced is set when the backfill was started by the leader's announcement. outdated is set when rows have
	// expired from its inputs since it began.
	announced, outdated bool
	since               log.Position
	cancel              context.CancelFunc
	// staged counts the rows of an append-only view that are in the column store.
	staged int64
	// ended is canceled when the goroutine accepts no more changes. ready is closed when the backfill has caught up,
	// and done is closed when the goroutine has returned and err is set.
	ended       context.Context
	ready, done chan struct{}
	err         error

	room *semaphore.Weighted // limits the backlog to the number of bytes in the field most
	most int64
	news chan struct{} // signaled when the backlog grows; closed after the last change
	mu   struct {
		sync.Mutex
		backlog []waitingTick
	}
}

func (o *options) backlogBytes() int64 {
	if o.Memory == nil {
		return maxBacklog
	}
	return min(maxBacklog, int64(o.Memory.Size/4))
}

type waitingTick struct {
	tick.Tick
	bytes int64
}

// Backfill computes the materialized view rel in the background, for a transaction that holds the catalog's lock and is
// about to commit rel. snap is that transaction's catalog, and old is the view whose state may be reused. Backfill
// returns when the view has caught up with the log. The caller must call release once the definition is published or
// will never be. An error of the view's query on its data is returned.
//
// Without a backfill, a view is computed within the tick that contains its definition.
func (r *Views) Backfill(ctx context.Context, rel *catalog.Relation, snap *catalog.Snapshot, old delta.RelationID) (release func(), err error) {
	var fill *backfill
	release = func() { r.release(fill) }
	if r.o.WithoutViews { // in this mode no view is even compiled
		return release, nil
	}
	v := new(view).open(&r.o, rel, snap)
	if v.broken != nil || v.isRecomputed() { // a recomputed view runs its query within the tick anyway
		return release, v.broken
	}
	if committed, ok := r.o.Catalog.Current().ByID(rel.ID); ok && v.computes(committed) { // a REVOKE must not wait for a slow view
		return release, nil
	}
	v.beside, v.ahead = true, true
	err = r.Try(ctx, old, func(ctx context.Context) error {
		held, err := r.o.Versions.Acquire(ctx, r.o.Log.End())
		if err != nil {
			return err
		}
		return errors.Join(held.Release(), r.do(ctx, func(running context.Context) (err error) {
			fill, err = r.maintainer.startBackfill(running, v, old)
			return err
		}))
	})
	if fill == nil {
		return release, err
	}
	if r.o.Replicated {
		r.o.announce(ctx, rel, old)
	}
	select {
	case <-fill.ready:
	case <-fill.done:
		err = fill.err
	case <-ctx.Done():
		err = context.Cause(ctx)
		fill.cancel() // the view maintainer may be waiting for room in the backlog
	}
	return release, err
}

// release abandons a backfill unless a tick has adopted it. If a slow view keeps the view maintainer busy for longer
// than releasePatience, release returns and the cleanup happens later.
func (r *Views) release(fill *backfill) {
	if fill == nil {
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		// Errors are ignored: the next start removes any staged rows that remain.
		_ = r.doAnyTime(context.Background(), func(running context.Context) error {
			if r.o.Replicated && slices.Contains(r.maintainer.backfills, fill) {
				// If this order is lost, the first cut of the next leader ends the announced backfill.
				_, _ = r.o.submit(running, r.o.term.Load(), tick.Orders{Abandon: fill.rel.ID})
			}
			return r.maintainer.abandon(fill)
		})
	}()
	select {
	case <-done:
	case <-time.After(releasePatience):
	}
}

// startBackfill starts computing a view from the newest version. It returns nil when the running view already computes
// the same rows, or when the view must be computed in the tick of its definition.
func (mt *maintainer) startBackfill(ctx context.Context, v *view, old delta.RelationID) (*backfill, error) {
	current := mt.find(v.rel.ID)
	if current != nil && current.computes(v.rel) || mt.mustComputeInTick(v, mt.find(old)) {
		return nil, nil
	}
	// A failed transaction may have left a backfill of the same view.
	if err := mt.abandon(mt.backfillOf(v.rel.ID)); err != nil {
		return nil, err
	}
	if err := mt.prepare(ctx, v); err != nil {
		return nil, err
	}
	held, err := mt.o.Versions.Acquire(canceled, mt.pos)
	if err != nil {
		return nil, err
	}
	// Inherited state would give its rows in another order than the input has.
	if from := mt.find(old); from != nil && !v.rel.AppendOnly && from.synced && from.broken == nil && !mt.hasFaults(from) && !(mt.o.Replicated && mt.hasPast(from)) &&
		v.account.SetState(from.account.State()) {
		if err := errs.Guard(func() error { return v.program.Inherit(from.program) }); err != nil {
			v.release()
			return nil, errors.Join(err, held.Release())
		}
	}
	v.settle()
	fill := &backfill{view: v, rel: v.rel, replaces: current != nil, since: mt.pos, ready: make(chan struct{}), done: make(chan struct{}),
		most: mt.o.backlogBytes(), room: semaphore.NewWeighted(mt.o.backlogBytes()), news: make(chan struct{}, 1)}
	fill.ended, fill.cancel = context.WithCancel(ctx)
	mt.backfills = append(mt.backfills, fill)
	mt.describe()
	go func() {
		defer close(fill.done)
		defer fill.cancel()
		if fill.err = errs.Guard(func() error { return fill.run(fill.ended, held) }); fill.err != nil {
			v.program.Discard(fill.err)
			v.account.Close()
		}
	}()
	return fill, nil
}

func (mt *maintainer) backfillOf(id delta.RelationID) *backfill {
	if i := slices.IndexFunc(mt.backfills, func(b *backfill) bool { return b.rel.ID == id }); i >= 0 {
		return mt.backfills[i]
	}
	return nil
}

// adopt waits for the backfill of rel to reach the start of the current tick, and returns its view. It returns nil when
// there is no usable backfill.
func (mt *maintainer) adopt(ctx context.Context, rel *catalog.Relation, b *heap.Batch) (*view, error) {
	fill := mt.backfillOf(rel.ID)
	if fill == nil || !mt.canAdopt(fill, rel) {
		return nil, mt.abandon(fill)
	}
	close(fill.news)
	if <-fill.done; fill.err != nil {
		return nil, mt.abandon(fill)
	}
	mt.forget(fill)
	fill.view.rel, fill.view.beside, fill.view.ahead = rel, false, false
	if rel.AppendOnly {
		return fill.view, mt.streams.adopt(ctx, b, fill, mt.arrivalTime(ctx))
	}
	return fill.view, b.Adopt(rel.ID)
}

// abandon stops a backfill and removes its staged rows. It ignores nil, and a backfill that was already adopted or
// abandoned.
func (mt *maintainer) abandon(fill *backfill) error {
	if !slices.Contains(mt.backfills, fill) {
		return nil
	}
	mt.forget(fill)
	fill.cancel()
	<-fill.done
	fill.view.release()
	if fill.replaces {
		return nil
	}
	mt.o.Columnar.Discard(fill.rel.ID)
	return mt.o.Views.Unstage(fill.rel.ID)
}

func (mt *maintainer) forget(fill *backfill) {
	mt.backfills = slices.DeleteFunc(mt.backfills, func(b *backfill) bool { return b == fill })
	mt.status.stale.Store(true)
}

// enqueue adds a tick to the backlog, and waits while the backlog is full. It keeps only the deltas of the view's
// inputs and of the view that is being replaced.
func (b *backfill) enqueue(deltas map[delta.RelationID]delta.Delta, to log.Position, m ivm.Moment) {
	w := waitingTick{Tick: tick.Tick{To: to, Moment: m, Deltas: map[delta.RelationID]delta.Delta{}}}
	for id, d := range deltas {
		if d.Len() > 0 && (id == b.rel.ID || slices.Contains(b.view.inputs, id)) {
			d.Rows.Retain()
			w.Deltas[id] = d
			for _, c := range d.Rows.Columns() {
				w.bytes = min(w.bytes+int64(c.Data().SizeInBytes())+columnOverhead, b.most)
			}
		}
	}
	if len(w.Deltas) == 0 || b.room.Acquire(b.ended, w.bytes) != nil {
		w.Release()
		return
	}
	prepareForSharing(w.Deltas)
	b.mu.Lock()
	b.mu.backlog = append(b.mu.backlog, w)
	b.mu.Unlock()
	select {
	case b.news <- struct{}{}:
	default:
	}
}

// fill computes the view from a version, which it releases.
func (b *backfill) fill(ctx context.Context, held *views.Held[*version.Version]) (err error) {
	defer func() { err = errors.Join(err, held.Release()) }()
	from := readingOf(held.Value)
	if !b.replaces {
		return b.view.compute(ctx, from, b.keep)
	}
	if err := b.view.compare(ctx, from); err != nil {
		return err
	}
	return b.view.pending.compact(ctx)
}

func (b *backfill) run(ctx context.Context, held *views.Held[*version.Version]) error {
	b.view.strict = !b.rel.SkipsFaults() // a failing row makes the statement that creates the view fail
	err := b.fill(ctx, held)
	b.view.strict = false
	for round := 0; round < catchUpRounds && err == nil; round++ {
		err = b.catchUp(ctx)
	}
	if err == nil {
		close(b.ready)
	}
	for more := true; more && err == nil; {
		select {
		case _, more = <-b.news:
			err = b.catchUp(ctx)
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	return err
}

// catchUp steps the circuit through the backlog.
func (b *backfill) catchUp(ctx context.Context) error {
	b.mu.Lock()
	backlog := b.mu.backlog
	b.mu.backlog = nil
	b.mu.Unlock()
	for i, w := range backlog {
		err := b.step(ctx, &w.Tick)
		w.Release()
		backlog[i] = waitingTick{}
		b.room.Release(w.bytes)
		if err != nil {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	// enqueue drops changes once the context has ended.
	return context.Cause(ctx)
}

// step applies one tick of the backlog.
func (b *backfill) step(ctx context.Context, t *tick.Tick) error {
	v := b.view
	if v.step(ctx, t.Deltas, t.To, t.Moment, false); v.failed != nil {
		return v.failed
	}
	d := v.out
	v.out = delta.Delta{}
	defer d.Release()
	if err := v.o.splitIntoPieces(ctx, d, b.keep); err != nil {
		return err
	}
	if !v.settle() && v.program.Evictable() > 0 {
		if err := v.program.Evict(); err != nil {
			return err
		}
	}
	if !v.settle() && !v.program.MayExceed() {
		return v.o.Memory.Exhausted("the view's state", v.account.State())
	}
	if b.replaces {
		return v.pending.add(t.Deltas[b.rel.ID], -1)
	}
	return nil
}

// keep stores a change of the view's result: in view.pending for a replacement, and otherwise as staged rows in the
// heap or the column store.
func (b *backfill) keep(d delta.Delta) error {
	switch {
	case d.Len() == 0:
		return nil
	case b.replaces:
		return b.view.pending.add(d, 1)
	case b.rel.AppendOnly:
		return b.stage(b.ended, d)
	}
	return b.view.o.Views.Stage(b.rel.ID, b.since, b.view.encode(d))
}
