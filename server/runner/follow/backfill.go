package follow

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
	// maxBacklog bounds the changes that wait for one backfill, as does a quarter of the views' memory. The follower waits when there are more.
	maxBacklog = 512 << 20
	// releasePatience is how long a statement waits for the follower to remove what its backfill has left.
	releasePatience = time.Second
	// columnOverhead is about what an Arrow array takes beside its buffers.
	columnOverhead = 512
	// catchUpRounds is how often a backfill works off its backlog at most before it counts as caught up.
	catchUpRounds = 8
)

// backfill computes a view before its definition is in the log, in a goroutine of its own: first from a version, then from the ticks
// since. The follower adopts it in the tick that brings the definition. Nothing depends on it until then, so a crash loses only work.
type backfill struct {
	view *view
	rel  *catalog.Relation
	// replaces is set when the view's id is in use. The result then gathers in view.pending; else it is staged in the heap.
	replaces bool
	// announced says that the leader has asked for it, and outdated that rows have expired from its inputs since it began.
	announced, outdated bool
	since               log.Position
	cancel              context.CancelFunc
	// ended is done when the goroutine takes no more changes; ready is closed when it has caught up, done when it has returned err.
	ended       context.Context
	ready, done chan struct{}
	err         error

	room *semaphore.Weighted // of most bytes
	most int64
	news chan struct{} // has a value when the backlog has grown; closed after the last change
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

// Backfill computes a materialized view beside the others, for a transaction that holds the catalog's lock and is about to commit rel. snap is
// that transaction's catalog, and old is the view whose state may be reused. It returns when the view has caught up with the log. The caller
// calls release once the definition is published or will never be. Errors are those of the view's query on its data.
//
// Without a backfill, a view is computed within the tick of its definition.
func (r *Views) Backfill(ctx context.Context, rel *catalog.Relation, snap *catalog.Snapshot, old delta.RelationID) (release func(), err error) {
	var fill *backfill
	release = func() { r.release(fill) }
	if r.o.WithoutViews { // not even compiling
		return release, nil
	}
	v := new(view).open(&r.o, rel, snap)
	if v.broken != nil || v.recomputed() { // a recomputed view runs its query within the tick anyway
		return release, v.broken
	}
	v.beside, v.ahead = true, true
	err = r.Try(ctx, old, func(ctx context.Context) error {
		held, err := r.o.Versions.Acquire(ctx, r.o.Log.End())
		if err != nil {
			return err
		}
		return errors.Join(held.Release(), r.do(ctx, func(running context.Context) (err error) {
			fill, err = r.follower.backfill(running, v, old)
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
		fill.cancel() // the follower may be waiting for room in the backlog
	}
	return release, err
}

// release abandons a backfill that no tick has adopted. Behind a slow view that happens after release has returned.
func (r *Views) release(fill *backfill) {
	if fill == nil {
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = r.do(context.Background(), func(running context.Context) error { // a start removes what stays
			if r.o.Replicated && slices.Contains(r.follower.backfills, fill) {
				_, _ = r.o.submit(running, r.o.term.Load(), tick.Orders{Abandon: fill.rel.ID}) // so does the next leader's
			}
			return r.follower.abandon(fill)
		})
	}()
	select {
	case <-done:
	case <-time.After(releasePatience):
	}
}

// backfill starts computing a view from the newest version. It gives nil when there is nothing to compute.
func (f *follower) backfill(ctx context.Context, v *view, old delta.RelationID) (*backfill, error) {
	current := f.find(v.rel.ID)
	if current != nil && current.computes(v.rel) || f.inPlace(v, f.find(old)) {
		return nil, nil
	}
	if err := f.abandon(f.backfillOf(v.rel.ID)); err != nil { // of a transaction that has failed
		return nil, err
	}
	if err := f.prepare(ctx, v); err != nil {
		return nil, err
	}
	held, err := f.o.Versions.Acquire(canceled, f.pos)
	if err != nil {
		return nil, err
	}
	if from := f.find(old); from != nil && from.synced && from.broken == nil && !f.hasFaults(from) && !(f.o.Replicated && f.hasPast(from)) &&
		v.account.SetState(from.account.State()) {
		if err := errs.Guard(func() error { return v.program.Inherit(from.program) }); err != nil {
			v.release()
			return nil, errors.Join(err, held.Release())
		}
	}
	v.settle()
	fill := &backfill{view: v, rel: v.rel, replaces: current != nil, since: f.pos, ready: make(chan struct{}), done: make(chan struct{}),
		most: f.o.backlogBytes(), room: semaphore.NewWeighted(f.o.backlogBytes()), news: make(chan struct{}, 1)}
	fill.ended, fill.cancel = context.WithCancel(ctx)
	f.backfills = append(f.backfills, fill)
	f.describe()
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

func (f *follower) backfillOf(id delta.RelationID) *backfill {
	if i := slices.IndexFunc(f.backfills, func(b *backfill) bool { return b.rel.ID == id }); i >= 0 {
		return f.backfills[i]
	}
	return nil
}

// adopt gives the view that a backfill has computed for a definition, at the start of the current tick; nil when there is none.
func (f *follower) adopt(rel *catalog.Relation, b *heap.Batch) (*view, error) {
	fill := f.backfillOf(rel.ID)
	if fill == nil || !f.fits(fill, rel) {
		return nil, f.abandon(fill)
	}
	close(fill.news)
	if <-fill.done; fill.err != nil {
		return nil, f.abandon(fill)
	}
	f.forget(fill)
	fill.view.rel, fill.view.beside, fill.view.ahead = rel, false, false
	return fill.view, b.Adopt(rel.ID)
}

// abandon ends a backfill and removes what it has made. It ignores nil, and one that has ended before.
func (f *follower) abandon(fill *backfill) error {
	if !slices.Contains(f.backfills, fill) {
		return nil
	}
	f.forget(fill)
	fill.cancel()
	<-fill.done
	if fill.view.release(); fill.replaces {
		return nil
	}
	return f.o.Views.Unstage(fill.rel.ID)
}

func (f *follower) forget(fill *backfill) {
	f.backfills = slices.DeleteFunc(f.backfills, func(b *backfill) bool { return b == fill })
	f.status.stale.Store(true)
}

// enqueue keeps the deltas of the view's inputs, and those of the view that it replaces.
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
	share(w.Deltas)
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
	b.view.strict = !b.rel.SkipsFaults() // a view is not created over rows on which it fails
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

// step takes one tick of the backlog.
func (b *backfill) step(ctx context.Context, t *tick.Tick) error {
	v := b.view
	if v.step(ctx, t.Deltas, t.To, t.Moment, false); v.failed != nil {
		return v.failed
	}
	d := v.out
	v.out = delta.Delta{}
	defer d.Release()
	if err := v.o.inPieces(ctx, d, b.keep); err != nil {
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

// keep takes a change of the view's result.
func (b *backfill) keep(d delta.Delta) error {
	switch {
	case d.Len() == 0:
		return nil
	case b.replaces:
		return b.view.pending.add(d, 1)
	}
	return b.view.o.Views.Stage(b.rel.ID, b.since, b.view.encode(d))
}
