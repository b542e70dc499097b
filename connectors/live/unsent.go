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

// adopt counts the texts of the snapshots among changes, which may outlive the result that counts them. It reports whether they fit.
func (u *unsent) adopt(changes ...*change) bool {
	for _, c := range changes {
		if c.borrowed > 0 && u.memory.Work()+c.borrowed > u.memory.Pool.Limit()/unsentDivisor || !u.adopt(c.parts...) {
			return false
		}
		u.grow(c.borrowed)
		c.bytes, c.borrowed = c.bytes+c.borrowed, 0
	}
	return true
}

// merge replaces the unsent changes of a subscription by one. Subscriptions share a single change, but each merges several for itself.
// The caller holds the hub's mutex.
func (s *Subscription) merge() {
	if len(s.shared.unsent) < 2 {
		return
	}
	u, last := &s.group.hub.mu.unsent, s.shared.unsent[len(s.shared.unsent)-1]
	merged := &change{at: last.at, digest: last.digest, parts: s.shared.unsent} // The merged change takes over the holds on its parts.
	for _, c := range s.shared.unsent {
		merged.bytes += pairBytes * limit.Bytes(len(c.removed)+len(c.added))
	}
	s.shared.unsent = []*change{merged}
	u.hold(merged)
	if u.refuses(merged.bytes) {
		s.end(errBehind)
	}
}

// forgetUnsent frees the changes that a subscription has sent, or will never send. The caller holds the hub's mutex.
func (s *Subscription) forgetUnsent() {
	s.group.hub.mu.unsent.release(s.shared.unsent...)
	s.shared.unsent, s.shared.isDue = nil, false
}
