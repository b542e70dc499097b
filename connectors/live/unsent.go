package live

import "github.com/miracledb/miracledb/internal/limit"

const (
	// The unsent changes of all subscriptions may take 1/unsentDivisor of the pool.
	unsentDivisor = 4
	// smallBacklog is what a subscription may have unsent even when that part is exhausted.
	smallBacklog = 32 * limit.KiB
	// pairBytes is the size of a pair, whose texts are those of other changes.
	pairBytes = 96
)

// unsent counts the changes that subscriptions have yet to send, and the work of merging them. The hub's mutex guards it.
type unsent struct{ memory limit.Account }

// hold counts the memory of changes. A change counts once, however many subscriptions hold it.
func (u *unsent) hold(changes ...*change) {
	for _, c := range changes {
		c.holders++
		if c.holders == 1 {
			u.grow(c.bytes)
		}
	}
}

func (u *unsent) release(changes ...*change) {
	for _, c := range changes {
		c.holders--
		if c.holders == 0 {
			u.grow(-c.bytes)
			u.release(c.parts...)
		}
	}
}

func (u *unsent) grow(n limit.Bytes) { u.memory.SetWork(u.memory.Work() + n) }

// refuses reports whether a subscription that has a backlog must end to make room.
func (u *unsent) refuses(backlog limit.Bytes) bool {
	return backlog > smallBacklog && u.memory.Work()-backlog > u.memory.Pool.Limit()/unsentDivisor
}

// merge replaces the unsent changes of a subscription by one. Subscriptions share a single change, but each merges several for itself.
// The caller holds the hub's mutex.
func (s *Subscription) merge() {
	if len(s.unsent) < 2 {
		return
	}
	u, last := &s.group.hub.mu.unsent, s.unsent[len(s.unsent)-1]
	merged := &change{at: last.at, digest: last.digest, parts: s.unsent} // The merged change takes over the holds on its parts.
	for _, c := range s.unsent {
		merged.bytes += pairBytes * limit.Bytes(len(c.removed)+len(c.added))
	}
	s.unsent = []*change{merged}
	u.hold(merged)
	if u.refuses(merged.bytes) {
		s.end(errBehind)
	}
}

// forgetUnsent frees the changes that a subscription has sent, or will never send. The caller holds the hub's mutex.
func (s *Subscription) forgetUnsent() {
	s.group.hub.mu.unsent.release(s.unsent...)
	s.unsent = nil
}
