package live

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/session"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

const (
	// subscriptionBytes is about what a subscription takes beside its request and its rows.
	subscriptionBytes = 2 * limit.KiB
	// maxResuming bounds how many resumes read the past at the same time, because after a failover all subscribers resume at once.
	maxResuming = 4
)

// Options are what a Hub reads.
type Options struct {
	Database *session.Database
	Feed     *feed.Feed
	Log      log.Log
	Catalog  *catalog.Catalog
	Versions *views.Latest[*version.Version]
	// Memory is the pool of all circuits and results.
	Memory *limit.Pool
	// Spill takes the state that does not fit. With EvictAlways, which is for tests, it takes all.
	Spill       *spill.Space
	EvictAlways bool
}

// Hub runs all live queries on a node, and enforces the limits of the roles that subscribe to them. Subscriptions that differ only in the
// values of their parameters (arguments) share one group, which computes the query for all of them.
type Hub struct {
	o        Options
	resuming chan struct{}
	reruns   atomic.Int64

	// mu also guards the fields named shared of groups, results and subscriptions, so a connection sees all its groups at one moment.
	mu struct {
		sync.Mutex
		groups map[groupKey]*group
		usages map[holder]*usage
		unsent unsent
	}
}

// New returns a hub. It starts nothing: a group runs as long as it has subscribers.
func New(o Options) *Hub {
	h := &Hub{o: o, resuming: make(chan struct{}, maxResuming)}
	h.mu.groups, h.mu.usages = map[groupKey]*group{}, map[holder]*usage{}
	h.mu.unsent.memory.Pool = o.Memory
	return h
}

// enter queues a subscription at the group of its query, which it starts if necessary. apart asks for a group that is not shared with other
// arguments.
func (h *Hub) enter(ctx context.Context, s *Subscription, p *session.StandingPlan, apart bool) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	key := groupKey{s.query.Shape, s.query.Binding}
	if !apart && h.mu.groups[key] == nil {
		key = groupKey{shape: key.shape}
	}
	g, u := h.mu.groups[key], h.usageOf(s)
	if err := u.admits(g, s.bytes); err != nil {
		return err
	}
	if g == nil {
		g = startGroup(ctx, h, key, p, s.query.Arguments)
		h.mu.groups[key] = g
	}
	s.group, s.usage, g.shared.roles[u] = g, u, true
	u.hold(s.bytes)
	for level := range u.levels {
		h.mu.usages[level.holder] = level
		level.groups[g]++
	}
	g.shared.arriving = append(g.shared.arriving, s)
	g.nudge()
	return nil
}

// leave undoes enter, and reports whether the subscription was the last of its group.
func (h *Hub) leave(s *Subscription) (last bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	g, u := s.group, s.usage
	s.end(context.Canceled)
	s.forgetUnsent()
	// A group that waits for a view would keep the subscription, which no longer counts.
	g.shared.arriving = slices.DeleteFunc(g.shared.arriving, func(other *Subscription) bool { return other == s })
	u.hold(-s.bytes)
	for level := range u.levels {
		level.groups[g]--
		if level.groups[g] == 0 {
			delete(level.groups, g)
			delete(g.shared.roles, level)
		}
	}
	if u.role != nil && u.groups[g] == 0 {
		delete(g.shared.caused, u)
		if len(u.groups) == 0 {
			delete(h.mu.usages, u.holder)
		}
	}
	if last = len(g.shared.roles) == 0; last && h.mu.groups[g.key] == g {
		delete(h.mu.groups, g.key)
	}
	return last
}

// Stats are a hub's figures.
type Stats struct {
	Queries, Subscriptions int
	Memory                 limit.Bytes
	// Reruns counts the times that a query was run whole for one result.
	Reruns int64
}

// Stats returns the present figures.
func (h *Hub) Stats() Stats {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := Stats{Queries: len(h.mu.groups), Reruns: h.reruns.Load()}
	for _, g := range h.mu.groups {
		s.Memory += g.shared.state
	}
	for _, u := range h.mu.usages {
		if u.role != nil {
			continue
		}
		s.Memory += u.held
		for _, n := range u.groups {
			s.Subscriptions += n
		}
	}
	return s
}
