package live

import (
	"cmp"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
)

// Live queries count against two limits of a role: the number of different queries, and memory. A result counts against the role of its first
// subscriber. Several roles may share a circuit, and each is charged for all of it except the growth that the other roles' arguments have
// caused.

// One user of an identity provider gets these fractions of the limits of its role, which is that of a whole application.
const userQueriesDivisor, userMemoryDivisor = 4, 2

// holder is a role, or one user of an identity provider within it.
type holder struct {
	login uint32
	user  string // the claim sub as JSON; "" for the role itself
}

// usage is the queries and the memory that the subscriptions of one role or user take, with its limits. The hub's mutex guards it.
type usage struct {
	holder
	role       *usage // the usage of a user's role, or nil if the holder is a role
	maxQueries int
	most       limit.Bytes
	held       limit.Bytes    // the memory of the holder's results and subscriptions
	groups     map[*group]int // the number of the holder's subscriptions in each group
}

// usageOf returns the usage of a subscriber, with its present limits. The caller holds the hub's mutex.
func (h *Hub) usageOf(s *Subscription) *usage {
	find := func(of holder) *usage {
		return cmp.Or(h.mu.usages[of], &usage{holder: of, groups: map[*group]int{}})
	}
	role := find(holder{login: s.query.Login})
	role.maxQueries, role.most = s.query.MaxQueries, cmp.Or(s.query.MaxMemory, h.o.Memory.MaxState()/2)
	if s.subject == "" {
		return role
	}
	u := find(holder{s.query.Login, s.subject})
	u.role, u.maxQueries, u.most = role, max(role.maxQueries/userQueriesDivisor, 1), role.most/userMemoryDivisor
	return u
}

// levels yields u and then, if u belongs to a user, the usage of that user's role.
func (u *usage) levels(yield func(*usage) bool) {
	if yield(u) && u.role != nil {
		yield(u.role)
	}
}

func (u *usage) hold(n limit.Bytes) {
	for level := range u.levels {
		level.held += n
	}
}

// room is what is left of the holder's limit.
func (u *usage) room() limit.Bytes {
	left := u.most - u.held
	for g := range u.groups {
		left -= g.share(u)
	}
	if u.role != nil {
		return min(left, u.role.room())
	}
	return left
}

// admits returns an error if one more subscription of the given size would exceed a limit. g is nil for a new query.
func (u *usage) admits(g *group, size limit.Bytes) error {
	for level := range u.levels {
		if level.groups[g] == 0 && len(level.groups) >= level.maxQueries {
			return errs.SQL(codes.ConfigurationLimitExceeded, "this user or role already follows the %d different queries that miracledb.max_live_queries allows", level.maxQueries).
				WithHint("Pass values as parameters: subscriptions that differ only in parameters count as one query.")
		}
	}
	if role := cmp.Or(u.role, u); g != nil && role.groups[g] == 0 {
		size += g.share(role)
	}
	if size > u.room() {
		return errMemory
	}
	return nil
}

var errMemory = errs.SQL(codes.OutOfMemory, "the live queries of this user or role need more memory than miracledb.live_query_memory allows").
	WithHint("Subscribe to fewer rows, or to a materialized view. A superuser can raise the limit with ALTER ROLE.")

// charge counts the growth of a result against its role's limit and the pool.
func (g *group) charge(r *result, grown limit.Bytes) error {
	g.hub.mu.Lock()
	defer g.hub.mu.Unlock()
	r.bytes += grown
	r.usage.hold(grown)
	switch fits := g.rows.SetState(g.rows.State() + grown); {
	case grown <= 0:
	case r.usage.room() < 0:
		return errMemory
	case !fits:
		return g.rows.Pool.Exhausted("a live result", r.bytes)
	}
	return nil
}

// chargeCircuit records the size of the circuit's state. causes are the results whose parameter values have changed that size, if any. It
// fails if the growth exceeds the limits of all the circuit's roles, or that of a cause's role. It then records nothing, because a
// subscriber that is told of the failure may subscribe again before the circuit is discarded.
func (g *group) chargeCircuit(state limit.Bytes, causes []*result) error {
	g.hub.mu.Lock()
	defer g.hub.mu.Unlock()
	grown := state - g.shared.state
	for u := range g.shared.roles {
		if grown > 0 && grown > u.room() {
			continue
		}
		g.grow(grown, causes)
		if grown <= 0 || !slices.ContainsFunc(causes, func(r *result) bool { return r.usage.room() < 0 }) {
			return nil
		}
		g.grow(-grown, causes)
		break
	}
	return errMemory
}

// findRoom returns the size to which the circuit may grow, and the limit of the role that allows it.
func (g *group) findRoom() (room, most limit.Bytes) {
	g.hub.mu.Lock()
	defer g.hub.mu.Unlock()
	for u := range g.shared.roles {
		if own := g.shared.state + u.room(); own >= room {
			room, most = own, u.most
		}
	}
	return room, most
}

// share returns how much of the circuit counts against a role: all but the growth that other roles have caused. The caller holds the hub's
// mutex.
func (g *group) share(u *usage) limit.Bytes {
	return min(max(g.shared.state-g.shared.allCaused+g.shared.caused[u], 0), g.shared.state)
}

// grow adds to the size of the circuit, and divides the growth among the roles of its causes. The caller holds the hub's mutex.
func (g *group) grow(grown limit.Bytes, causes []*result) {
	g.shared.state += grown
	for _, r := range causes {
		each := grown / limit.Bytes(len(causes))
		for level := range r.usage.levels {
			if level.role == nil || level.groups[g] > 0 { // A user without a subscription here gets no entry, which nothing would remove.
				g.shared.caused[level] += each
			}
		}
		g.shared.allCaused += each
	}
}

// refundCircuit records that the group has no circuit.
func (g *group) refundCircuit() {
	g.hub.mu.Lock()
	defer g.hub.mu.Unlock()
	g.shared.state, g.shared.allCaused = 0, 0
	clear(g.shared.caused)
}
