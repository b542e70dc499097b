package views

import (
	"context"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// This file is the readers' side of Latest. A version is published before its materialized views are computed, and each view "arrives" in
// it later. A reader names the views that it needs, and waits for those views only. In a cluster, a version is shared if every replica has
// one at the same Position. A slow view may be exempt from it, so that other replicas may lack the view there.

// Need describes the versions that a reader can use. Every version has all tables and streams.
type Need struct {
	// At is the oldest acceptable Position.
	At delta.Position
	// Views are the views that the version must have, which implies the views that they read. Other relations in the list are ignored.
	Views []delta.RelationID
	// All requires all views.
	All bool
	// Shared excludes the versions that other replicas may not have.
	Shared bool
	// IsPatient says that no client waits for the reader, so that IsSharedAwaited leaves it out.
	IsPatient bool
}

// Acquire returns the newest version at or after a Position that has all views. It therefore waits for the slowest view; a reader that knows
// its relations uses AcquireFor.
func (l *Latest[V]) Acquire(ctx context.Context, at delta.Position) (*Held[V], error) {
	return l.AcquireFor(ctx, Need{At: at, All: true})
}

// AcquireFor returns the newest version that serves a need, and waits until there is one. The caller releases it.
// Errors: Canceled when ctx ends first, Unavailable after Close.
func (l *Latest[V]) AcquireFor(ctx context.Context, n Need) (*Held[V], error) {
	for {
		if l.Asked != nil {
			l.Asked()
		}
		if n.Shared && !n.IsPatient {
			l.lastSharedRequest.Store(time.Now().UnixNano())
		}
		l.mu.Lock()
		if l.mu.closed {
			l.mu.Unlock()
			return nil, errClosed
		}
		// first ends up as the oldest version that will satisfy the need once it has the views. The reader waits for that version, because
		// each view arrives in the older versions first.
		first := l.mu.current
		for _, h := range slices.Backward(l.mu.open) {
			if h.Value.Position().Less(n.At) {
				break
			}
			if !h.canSatisfy(n) {
				continue
			}
			first = h
			if h.missingViewSignal(n, false) == nil {
				h.refs++
				l.mu.Unlock()
				return h, nil
			}
		}
		event := first.missingViewSignal(n, true)
		expects := int32(0) // This is 1 if the reader waits for the next version, and not for a view.
		if event == nil {
			event, expects = ensureChannel(&l.mu.next), 1
		}
		l.mu.Unlock()
		l.nextVersionWaiters.Add(expects)
		err := await(ctx, event, n.At)
		l.nextVersionWaiters.Add(-expects)
		if err != nil {
			return nil, err
		}
	}
}

// canSatisfy reports whether the version can satisfy n once its views have arrived: none of them has rows there that were erased since
// (Withdraw), and, if n requires it, all replicas have the version with those views.
func (h *Held[V]) canSatisfy(n Need) bool {
	if slices.ContainsFunc(h.withdrawn, func(id delta.RelationID) bool { return slices.Contains(n.Views, id) }) {
		return false
	}
	if !n.Shared {
		return true
	}
	return h.shared && !h.exemptsAnyOf(n)
}

func (h *Held[V]) exemptsAnyOf(n Need) bool {
	return slices.ContainsFunc(h.exempt, func(id delta.RelationID) bool { return n.All || slices.Contains(n.Views, id) })
}

// IsExpected reports whether a reader is waiting for the next version to be published, as opposed to waiting for a view.
func (l *Latest[V]) IsExpected() bool { return l.nextVersionWaiters.Load() > 0 }

// IsSharedAwaited reports whether a reader has looked for a shared version within the last second.
func (l *Latest[V]) IsSharedAwaited() bool {
	return time.Since(time.Unix(0, l.lastSharedRequest.Load())).Abs() < time.Second
}

// NextMiss returns a channel that is closed when a reader next finds that a version lacks one of its views.
func (l *Latest[V]) NextMiss() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return ensureChannel(&l.mu.missed)
}

var errClosed = errs.New(errs.Unavailable, "the server is stopping")

func await(ctx context.Context, event <-chan struct{}, at delta.Position) error {
	select {
	case <-event:
		return nil
	case <-ctx.Done():
		return errs.New(errs.Canceled, "waiting for the views to reach position %v: %w", at, ctx.Err())
	}
}

func ensureChannel(waiters *chan struct{}) chan struct{} {
	if *waiters == nil {
		*waiters = make(chan struct{})
	}
	return *waiters
}

// missingViewMarker is what missingViewSignal returns to a caller that does not wait.
var missingViewMarker = make(chan struct{})

// missingViewSignal returns nil if h has all the views that n asks for, or if h is nil. Otherwise it returns a channel. If waits is set, the
// channel is closed when a missing view may have arrived; if not, it is only a non-nil marker. The caller holds Latest.mu.
func (h *Held[V]) missingViewSignal(n Need, waits bool) chan struct{} {
	if h == nil || len(h.missing) == 0 {
		return nil
	}
	i := slices.IndexFunc(n.Views, func(id delta.RelationID) bool { _, missing := h.missing[id]; return missing })
	m := &h.latest.mu
	if i < 0 && !n.All {
		return nil
	}
	notify(&m.missed)
	switch {
	case !waits:
		return missingViewMarker
	case n.All:
		return ensureChannel(&m.completed)
	}
	if m.arrived == nil {
		m.arrived = map[delta.RelationID]chan struct{}{}
	}
	if m.arrived[n.Views[i]] == nil {
		m.arrived[n.Views[i]] = make(chan struct{})
	}
	return m.arrived[n.Views[i]]
}

// Await waits until the version has the given views. A view does not skip a version while a reader holds it. Errors: those of AcquireFor,
// and 40001 if a slow view was allowed to skip the version before the caller held it: see TrySkip.
func (h *Held[V]) Await(ctx context.Context, views ...delta.RelationID) error {
	return h.await(ctx, Need{Views: views})
}

// AwaitAll is Await for all views.
func (h *Held[V]) AwaitAll(ctx context.Context) error { return h.await(ctx, Need{All: true}) }

func (h *Held[V]) await(ctx context.Context, n Need) error {
	for {
		h.latest.mu.Lock()
		event, closed := h.missingViewSignal(n, true), h.latest.mu.closed
		isPassed := h.isSkippable && h.exemptsAnyOf(n)
		h.latest.mu.Unlock()
		switch {
		case event == nil:
			return nil
		case closed:
			return errClosed
		case isPassed:
			return errs.SQL(codes.SerializationFailure, "a slow materialized view has no rows for position %v", h.Value.Position()).WithHint("Retry the transaction.")
		}
		if err := await(ctx, event, h.Value.Position()); err != nil {
			return err
		}
	}
}

// Has reports whether Await would return at once.
func (h *Held[V]) Has(views ...delta.RelationID) bool {
	h.latest.mu.Lock()
	defer h.latest.mu.Unlock()
	return h.missingViewSignal(Need{Views: views}, false) == nil
}

// AcquireAt returns the version at exactly the need's Position if that is still open, and otherwise the newest version. It waits until the
// Position is published, and then for the views. The caller releases the result.
func (l *Latest[V]) AcquireAt(ctx context.Context, n Need) (*Held[V], error) {
	newest, err := l.AcquireFor(ctx, Need{At: n.At, Shared: n.Shared})
	if err != nil {
		return nil, err
	}
	found := newest
	l.mu.Lock()
	if i := slices.IndexFunc(l.mu.open, func(h *Held[V]) bool { return h.Value.Position() == n.At && h.canSatisfy(n) }); i >= 0 {
		found = l.mu.open[i]
	}
	found.refs++
	l.mu.Unlock()
	err = newest.Release()
	if err == nil {
		err = found.await(ctx, n)
	}
	if err != nil {
		_ = found.Release() // the first error is the one to report
		return nil, err
	}
	return found, nil
}

// NewestWith returns the newest version that has the given views, without waiting. ok is false before the first such version and after
// Close.
func (l *Latest[V]) NewestWith(views ...delta.RelationID) (_ *Held[V], ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, h := range slices.Backward(l.mu.open) {
		if !l.mu.closed && h.missingViewSignal(Need{Views: views}, false) == nil {
			h.refs++
			return h, true
		}
	}
	return nil, false
}
