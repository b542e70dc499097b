package views

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// Latest holds the newest published version and lets readers wait for a later one. A version is closed when a newer one
// has been published and its last reader has released it. The zero Latest is empty and ready.
type Latest[V Snapshot] struct {
	// Asked, when set, is called whenever a reader looks for a version. It must not block.
	Asked func()
	// Keep is how long AcquireAt still finds a shared version after the next one was published.
	Keep time.Duration

	mu struct {
		sync.Mutex
		current *Held[V]
		shared  *Held[V]      // the newest version that is not local
		recent  []kept[V]     // earlier shared versions, oldest first
		next    chan struct{} // closed and replaced at each Publish
		closed  bool
	}
}

// kept is a shared version that has been replaced.
type kept[V Snapshot] struct {
	held  *Held[V]
	until time.Time
}

// Held is one reader's hold on a version.
type Held[V Snapshot] struct {
	Value V

	latest *Latest[V]
	refs   int // guarded by latest.mu
}

// Hold returns the first hold on a version that is not published. Its last holder closes it.
func Hold[V Snapshot](v V) *Held[V] { return &Held[V]{Value: v, latest: new(Latest[V]), refs: 1} }

// Publish makes v the newest version; Latest owns it from now on. Versions are published in the order of their
// Positions.
func (l *Latest[V]) Publish(v V) error { return l.publish(v, true) }

// PublishLocal is Publish for a version at a Position that other replicas may have no version at.
func (l *Latest[V]) PublishLocal(v V) error { return l.publish(v, false) }

func (l *Latest[V]) publish(v V, shared bool) error {
	l.mu.Lock()
	if l.mu.closed {
		l.mu.Unlock()
		return v.Close()
	}
	old := []*Held[V]{l.mu.current}
	if l.mu.current = (&Held[V]{Value: v, latest: l, refs: 1}); shared {
		old = l.retire(old)
		l.mu.shared = l.mu.current
		l.mu.shared.refs++
	}
	if l.mu.next != nil {
		close(l.mu.next)
		l.mu.next = nil
	}
	l.mu.Unlock()
	return release(old)
}

// retire keeps the shared version for a while, and appends to old those whose time is over.
func (l *Latest[V]) retire(old []*Held[V]) []*Held[V] {
	if l.Keep == 0 || l.mu.shared == nil {
		return append(old, l.mu.shared)
	}
	now := time.Now()
	for len(l.mu.recent) > 0 && l.mu.recent[0].until.Before(now) {
		old, l.mu.recent = append(old, l.mu.recent[0].held), l.mu.recent[1:]
	}
	l.mu.recent = append(l.mu.recent, kept[V]{l.mu.shared, now.Add(l.Keep)})
	return old
}

func release[V Snapshot](holds []*Held[V]) (err error) {
	for _, h := range holds {
		if h != nil {
			err = errors.Join(err, h.Release())
		}
	}
	return err
}

// Acquire returns the newest version at or after at, waiting for it to be published. The caller releases it.
// Errors: Canceled when ctx ends first, Unavailable after Close.
func (l *Latest[V]) Acquire(ctx context.Context, at delta.Position) (*Held[V], error) {
	return l.acquire(ctx, at, &l.mu.current)
}

// AcquireShared is Acquire without the versions of PublishLocal.
func (l *Latest[V]) AcquireShared(ctx context.Context, at delta.Position) (*Held[V], error) {
	return l.acquire(ctx, at, &l.mu.shared)
}

// AcquireAt is AcquireShared that prefers the version at exactly that Position, if it is still kept.
func (l *Latest[V]) AcquireAt(ctx context.Context, at delta.Position) (*Held[V], error) {
	newest, err := l.AcquireShared(ctx, at)
	if err != nil || newest.Value.Position() == at {
		return newest, err
	}
	l.mu.Lock()
	i := slices.IndexFunc(l.mu.recent, func(k kept[V]) bool { return k.held.Value.Position() == at })
	if i < 0 {
		l.mu.Unlock()
		return newest, nil
	}
	found := l.mu.recent[i].held
	found.refs++
	l.mu.Unlock()
	if err := newest.Release(); err != nil {
		return nil, errors.Join(err, found.Release())
	}
	return found, nil
}

func (l *Latest[V]) acquire(ctx context.Context, at delta.Position, newest **Held[V]) (*Held[V], error) {
	for {
		if l.Asked != nil {
			l.Asked()
		}
		l.mu.Lock()
		if l.mu.closed {
			l.mu.Unlock()
			return nil, errs.New(errs.Unavailable, "the server is stopping")
		}
		if h := *newest; h != nil && !h.Value.Position().Less(at) {
			h.refs++
			l.mu.Unlock()
			return h, nil
		}
		if l.mu.next == nil {
			l.mu.next = make(chan struct{})
		}
		next := l.mu.next
		l.mu.Unlock()
		select {
		case <-next:
		case <-ctx.Done():
			return nil, errs.New(errs.Canceled, "waiting for the views to reach position %v: %w", at, ctx.Err())
		}
	}
}

// Retain adds a hold: Release must be called once more.
func (h *Held[V]) Retain() *Held[V] {
	h.latest.mu.Lock()
	h.refs++
	h.latest.mu.Unlock()
	return h
}

// Release releases the hold. Releasing the last hold on a superseded version closes it.
func (h *Held[V]) Release() error {
	h.latest.mu.Lock()
	h.refs--
	last := h.refs == 0
	h.latest.mu.Unlock()
	if last {
		return h.Value.Close()
	}
	return nil
}

// Close releases the newest version and refuses later ones. Waiting readers get Unavailable.
func (l *Latest[V]) Close() error {
	l.mu.Lock()
	l.mu.closed = true
	old := []*Held[V]{l.mu.current, l.mu.shared}
	for _, k := range l.mu.recent {
		old = append(old, k.held)
	}
	l.mu.current, l.mu.shared, l.mu.recent = nil, nil, nil
	if l.mu.next != nil {
		close(l.mu.next)
		l.mu.next = nil
	}
	l.mu.Unlock()
	return release(old)
}

// Newest is Acquire without the wait. ok is false before the first Publish and after Close.
func (l *Latest[V]) Newest() (h *Held[V], ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if h = l.mu.current; h != nil {
		h.refs++
	}
	return h, h != nil
}

// Empty reports whether there is no version to acquire.
func (l *Latest[V]) Empty() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.current == nil
}
