package views

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
)

// Latest holds the published versions and lets readers wait for them. A version is a set of snapshots of all stores at one Position. It is
// published as soon as it has the tables and streams; a view that is still being computed arrives in it later. A version is closed when a
// newer one has been published and its last holder has released it.
//
// In a cluster, a version is shared if every replica has a version at the same Position, and local otherwise. A slow view may be exempt
// from a shared version, which means that other replicas need not have that view there.
//
// The zero Latest is empty and ready for use.
type Latest[V Snapshot] struct {
	// Asked, when set, is called whenever a reader looks for a version. It must not block.
	Asked func()
	// Keep is how long AcquireAt still finds a shared version after the next one was published.
	Keep time.Duration

	// nextVersionWaiters counts the readers that wait for nothing but the next version.
	nextVersionWaiters atomic.Int32
	// lastSharedRequest is when a reader last looked for a shared version, in Unix nanoseconds. A waiting reader looks again after each
	// publication, which renews the time.
	lastSharedRequest atomic.Int64

	mu struct {
		sync.Mutex
		// open are the versions that are published and not closed, oldest first.
		open    []*Held[V]
		current *Held[V]
		shared  *Held[V]             // the newest shared version
		recent  []retainedVersion[V] // earlier shared versions, oldest first
		// These channels wake waiting readers, and each exists only while a reader waits for it. next is closed at the next publication,
		// and completed when a version receives its last view. arrived[id] is closed when view id arrives in a version. missed is the
		// result of NextMiss.
		next, completed, missed chan struct{}
		arrived                 map[delta.RelationID]chan struct{}
		closed                  bool
	}
}

// retainedVersion is a shared version (one that all replicas have) that a newer one has replaced. It stays open for Latest.Keep.
type retainedVersion[V Snapshot] struct {
	held  *Held[V]
	until time.Time
}

// Held is one reader's hold on a version.
type Held[V Snapshot] struct {
	Value V

	latest *Latest[V]
	// latest.mu guards the remaining fields. missing are the views that have yet to arrive.
	refs    int
	missing map[delta.RelationID]struct{}
	shared  bool
	exempt  []delta.RelationID
	// withdrawn are the views that no new reader gets in this version.
	withdrawn []delta.RelationID
	// isSkippable is set once TrySkip has allowed the slow views in exempt to skip this version.
	isSkippable bool
}

// Hold returns the first hold on a version that is not published. Its last holder closes it.
func Hold[V Snapshot](v V) *Held[V] { return &Held[V]{Value: v, latest: new(Latest[V]), refs: 1} }

// Prepare returns the first hold on a version that still lacks the missing views. Readers cannot find the version before Publish.
func (l *Latest[V]) Prepare(v V, missing map[delta.RelationID]struct{}) *Held[V] {
	return &Held[V]{Value: v, latest: l, refs: 1, missing: missing}
}

// Publish makes a prepared version the newest, and takes a hold of its own. Versions are published in the order of their Positions. shared
// is false if other replicas may have no version at this Position. They may lack the exempt views even if it is true.
func (l *Latest[V]) Publish(h *Held[V], shared bool, exempt ...delta.RelationID) error {
	l.mu.Lock()
	if l.mu.closed {
		l.mu.Unlock()
		return nil
	}
	old := []*Held[V]{l.mu.current}
	h.refs++
	h.shared, h.exempt = shared, exempt
	l.mu.current, l.mu.open = h, append(l.mu.open, h)
	if shared {
		old = l.retireShared(old)
		l.mu.shared = h
		h.refs++ // mu.shared has a hold of its own, beside that of mu.current.
	}
	notify(&l.mu.next)
	if len(h.missing) == 0 {
		notify(&l.mu.completed)
	}
	l.mu.Unlock()
	return releaseAll(old)
}

// Withdraw makes new readers of the given views wait for the next version, because the published versions contain rows that have been
// erased. A view that is behind would otherwise show those rows long after the erasure. A reader that already holds a version keeps it.
func (l *Latest[V]) Withdraw(views ...delta.RelationID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, h := range l.mu.open {
		for _, id := range views {
			h.withdrawLocked(id)
		}
	}
}

// Withdraw keeps new readers of a view from this version, so that they wait for a later one.
func (h *Held[V]) Withdraw(view delta.RelationID) {
	h.latest.mu.Lock()
	defer h.latest.mu.Unlock()
	h.withdrawLocked(view)
}

func (h *Held[V]) withdrawLocked(view delta.RelationID) {
	if !slices.Contains(h.withdrawn, view) {
		h.withdrawn = append(h.withdrawn, view)
	}
}

func notify(waiters *chan struct{}) {
	if *waiters != nil {
		close(*waiters)
		*waiters = nil
	}
}

// Arrive records that a view has been added to the version, and wakes the readers that wait for the view.
func (h *Held[V]) Arrive(view delta.RelationID) {
	l := h.latest
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(h.missing, view)
	if waiters, ok := l.mu.arrived[view]; ok {
		close(waiters)
		delete(l.mu.arrived, view)
	}
	if len(h.missing) == 0 {
		notify(&l.mu.completed)
	}
}

// retireShared keeps the previous shared version open for Keep, and appends the versions whose time has run out to old. The caller holds mu.
func (l *Latest[V]) retireShared(old []*Held[V]) []*Held[V] {
	if l.Keep == 0 || l.mu.shared == nil {
		return append(old, l.mu.shared)
	}
	now := time.Now()
	for len(l.mu.recent) > 0 && l.mu.recent[0].until.Before(now) {
		old = append(old, l.mu.recent[0].held)
		l.mu.recent = l.mu.recent[1:]
	}
	l.mu.recent = append(l.mu.recent, retainedVersion[V]{l.mu.shared, now.Add(l.Keep)})
	return old
}

func releaseAll[V Snapshot](holds []*Held[V]) (err error) {
	for _, h := range holds {
		if h != nil {
			err = errors.Join(err, h.Release())
		}
	}
	return err
}

// Retain adds a hold: Release must be called once more.
func (h *Held[V]) Retain() *Held[V] {
	h.latest.mu.Lock()
	h.refs++
	h.latest.mu.Unlock()
	return h
}

// TryRetain is Retain for a caller without a hold. It reports false if the version is closed.
func (h *Held[V]) TryRetain() bool {
	h.latest.mu.Lock()
	defer h.latest.mu.Unlock()
	if h.refs > 0 {
		h.refs++
	}
	return h.refs > 0
}

// TrySkip reports whether the slow views that Publish has named as exempt may skip this version instead of being computed at its Position.
// They may if nobody reads the version, and only Latest.Keep holds it open. Once the result is true, it stays true.
func (h *Held[V]) TrySkip() bool {
	h.latest.mu.Lock()
	defer h.latest.mu.Unlock()
	if !h.isSkippable && h.refs == 1 {
		h.isSkippable = slices.ContainsFunc(h.latest.mu.recent, func(k retainedVersion[V]) bool { return k.held == h })
	}
	return h.isSkippable
}

// IsOpen reports whether the version has a holder.
func (h *Held[V]) IsOpen() bool {
	h.latest.mu.Lock()
	defer h.latest.mu.Unlock()
	return h.refs > 0
}

// Release releases the hold. Releasing the last hold on a superseded version closes it.
func (h *Held[V]) Release() error {
	l := h.latest
	l.mu.Lock()
	h.refs--
	last := h.refs == 0
	if last {
		l.mu.open = slices.DeleteFunc(l.mu.open, func(other *Held[V]) bool { return other == h })
	}
	l.mu.Unlock()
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
	notify(&l.mu.next)
	notify(&l.mu.completed)
	for _, waiters := range l.mu.arrived {
		close(waiters)
	}
	l.mu.arrived = nil
	l.mu.Unlock()
	return releaseAll(old)
}

// Newest returns the newest version, which may lack views. ok is false before the first Publish and after Close.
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
