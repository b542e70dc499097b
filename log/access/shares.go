package access

import (
	"net/netip"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/ratelimit"
)

// activeFor is the period in which active roles are counted. A role has a share of its address's rate in the period of its last request
// and in the next one.
const activeFor = time.Second

// neighbours knows which roles are active at each address.
type neighbours struct {
	mu struct {
		sync.Mutex
		turned      time.Time // when the current period began
		now, before map[netip.Addr]map[string]struct{}
	}
}

// count notes that a role is active at an address, and returns how many are.
func (n *neighbours) count(network netip.Addr, role string) int {
	now := clock.System{}.Now()
	n.mu.Lock()
	defer n.mu.Unlock()
	if age := now.Sub(n.mu.turned); age >= activeFor {
		n.mu.turned, n.mu.before, n.mu.now = now, n.mu.now, map[netip.Addr]map[string]struct{}{}
		if age >= 2*activeFor {
			n.mu.before = nil
		}
	}
	roles := n.mu.now[network]
	if roles == nil {
		roles = map[string]struct{}{}
		n.mu.now[network] = roles
	}
	roles[role] = struct{}{}
	return max(len(roles), len(n.mu.before[network]))
}

// share takes one request from an address's rate, which its active roles divide equally. A role that has used up its share may use what
// the others leave, unless it is in debt. If that fails too, share returns how long the role must wait, and takes the request on credit if
// owes returns true.
func (l *limiter) share(from netip.Addr, role string, rate float64, owes func() bool) time.Duration {
	network := networkOf(from)
	part := rate / float64(l.neighbours.count(network, role))
	address := network.As16()
	all, own := "address "+string(address[:]), "share "+string(address[:])+role
	wait := l.buckets.Take(own, perSecond(part), 1)
	switch {
	case wait == 0: // The request is within the role's share.
	case wait.Seconds() <= 1/part && l.buckets.Take(all, perSecond(rate), 1) == 0: // A longer wait than for one token means debt.
		return 0
	case !owes():
		return wait
	default:
		wait = l.buckets.Charge(own, perSecond(part), 1)
	}
	l.buckets.Charge(all, perSecond(rate), 1) // this debt only keeps roles from going beyond their shares
	return wait
}

// perSecond is a rate of which a second's worth may come at once.
func perSecond(rate float64) ratelimit.Rate { return ratelimit.Rate{PerSecond: rate, Burst: rate} }
