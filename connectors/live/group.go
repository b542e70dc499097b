package live

import (
	"context"
	"crypto/sha256"
	"maps"
	"slices"
	"time"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/session"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/version"
)

// beat is how often a live query checks the clock, and a connection checks its privileges, while nothing is written.
const beat = time.Second

type held = *views.Held[*version.Version]

// groupKey identifies a group. shape is a hash of the query without the values of its parameters (arguments). binding is a hash of the role
// and the arguments, and is set only for a result that is too expensive to share a circuit, and so has a group of its own.
type groupKey struct{ shape, binding [sha256.Size]byte }

// group computes one query for all its subscribers. In a loop (run), it chooses the next version, takes in new subscribers, computes the
// changes of its results and queues them at the subscriptions. Its goroutine owns the fields outside shared, and the hub's mutex guards those
// inside.
type group struct {
	hub    *Hub
	key    groupKey
	plan   *session.StandingPlan
	cancel context.CancelFunc
	done   chan struct{}

	computation
	renderer *renderer
	results  map[[sha256.Size]byte]*result // by their Binding
	lastID   int64
	touched  map[*result]bool // the results that may have changed in the present step
	rows     limit.Account    // the memory of the results
	permit   *feed.Permit     // for the rows that the present step reads

	shared struct {
		// at is the version up to which changes are published. stops are the versions that come next, in order; the first is being computed.
		at    held
		stops []held
		moved chan struct{} // closed and replaced after each step
		// interrupt ends the wait for a version. nudged asks for a step even without a new version.
		interrupt context.CancelFunc
		nudged    bool

		arriving  []*Subscription
		abandoned []*result // results that may have lost their last subscription
		roles     map[*usage]bool
		// state is the size of the circuit. caused has, for each role, how much its arguments have made the circuit grow, and allCaused is the
		// total.
		state, allCaused limit.Bytes
		caused           map[*usage]limit.Bytes
	}
}

func startGroup(ctx context.Context, h *Hub, key groupKey, p *session.StandingPlan, arguments row.Row) *group {
	g := &group{hub: h, key: key, plan: p, done: make(chan struct{}), results: map[[sha256.Size]byte]*result{}, touched: map[*result]bool{}, rows: limit.Account{Pool: h.o.Memory}}
	g.shared.moved, g.shared.roles, g.shared.interrupt = make(chan struct{}), map[*usage]bool{}, func() {}
	g.permit = h.o.Feed.NewPermit()
	g.shared.caused = map[*usage]limit.Bytes{}
	ctx, g.cancel = context.WithCancel(context.WithoutCancel(ctx)) // it outlives the subscriber that has started it
	go func() {
		defer close(g.done)
		g.stop(errs.Guard(func() error { return g.run(ctx, arguments) }))
	}()
	return g
}

// nudge makes the group take a step. The caller holds the hub's mutex.
func (g *group) nudge() {
	g.shared.nudged = true
	g.shared.interrupt()
}

// furthest is the last version that the group has decided to compute. The caller holds the hub's mutex.
func (g *group) furthest() held {
	if n := len(g.shared.stops); n > 0 {
		return g.shared.stops[n-1]
	}
	return g.shared.at
}

// acquire waits for a version. The members of a cluster agree on the rows of materialized views only at shared cuts, where all of them end
// a tick. Every query uses those, because it may share a connection with a query that reads such a view.
func (g *group) acquire(ctx context.Context, at log.Position) (held, error) {
	return g.hub.o.Versions.AcquireFor(ctx, views.Need{At: at, Views: version.IDs(g.plan.Relations...), Shared: true})
}

func (g *group) run(ctx context.Context, arguments row.Row) (err error) {
	g.renderer, g.computation = newRenderer(g.plan), g.newComputation(arguments)
	if g.shared.at, err = g.acquire(ctx, g.hub.o.Log.End()); err != nil { // no connection knows the group yet
		return err
	}
	for ctx.Err() == nil {
		from := g.shared.at
		to, err := g.next(ctx)
		if err != nil {
			return err
		}
		arrived := g.takeSubscribers(to.Value.At)
		if err := g.compute(ctx, from.Value, to); err != nil {
			return err
		}
		g.publish(to, g.commit(to.Value.At, arrived), arrived)
		g.permit.Release()
		if err := from.Release(); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// next returns the version to compute next. That is a version which a connection has asked for, or else the newest. If nudge is called or a
// second passes before a newer version exists, it is the present version again.
func (g *group) next(ctx context.Context) (held, error) {
	wait, cancel := context.WithTimeout(ctx, beat)
	defer cancel()
	g.hub.mu.Lock()
	g.shared.interrupt = cancel
	if g.shared.nudged || len(g.shared.stops) > 0 {
		cancel()
	}
	g.hub.mu.Unlock()
	after := g.shared.at.Value.At
	after.Sequence++
	newest, err := g.acquire(wait, after)
	if errs.Is(err, errs.Canceled) {
		newest = g.shared.at.Retain()
	} else if err != nil {
		return nil, err
	}
	g.hub.mu.Lock()
	defer g.hub.mu.Unlock()
	if len(g.shared.stops) > 0 {
		return g.shared.stops[0], newest.Release()
	}
	g.shared.stops = append(g.shared.stops, newest)
	return newest, nil
}

// takeSubscribers gives a result to each new subscription that may begin at a Position, and drops the results that nobody follows.
func (g *group) takeSubscribers(at log.Position) map[*Subscription]*result {
	g.hub.mu.Lock()
	defer g.hub.mu.Unlock()
	arrived := map[*Subscription]*result{}
	g.shared.nudged = false
	g.shared.arriving = slices.DeleteFunc(g.shared.arriving, func(s *Subscription) bool {
		if s.shared.err != nil || at.Less(s.notBefore) {
			return s.shared.err != nil
		}
		r := g.results[s.query.Binding]
		if r == nil {
			g.lastID++
			r = newResult(g.lastID, s.query, s.usage)
			g.results[s.query.Binding], g.outside[r] = r, true
		}
		s.shared.result, r.shared.subscriptions[s], arrived[s] = r, true, r
		return true
	})
	for _, r := range g.shared.abandoned {
		if len(r.shared.subscriptions) == 0 {
			g.drop(r, nil)
		}
	}
	g.shared.abandoned = nil
	return arrived
}

// drop forgets a result, and ends its subscriptions. The caller holds the hub's mutex.
func (g *group) drop(r *result, why error) {
	if g.results[r.query.Binding] != r {
		return
	}
	for s := range r.shared.subscriptions {
		s.end(why)
	}
	delete(g.results, r.query.Binding)
	delete(g.outside, r)
	delete(g.touched, r)
	g.leaving = append(g.leaving, r)
	r.usage.hold(-r.bytes)
	g.rows.SetState(g.rows.State() - r.bytes)
}

func (g *group) fail(why error, results ...*result) {
	g.hub.mu.Lock()
	defer g.hub.mu.Unlock()
	for _, r := range results {
		g.drop(r, why)
	}
}

// commit applies the step's changes to the results, and prepares the snapshots of new subscriptions.
func (g *group) commit(at log.Position, arrived map[*Subscription]*result) map[*result]*change {
	changes := map[*result]*change{}
	for r := range g.touched {
		if err := g.charge(r, r.growth()); err != nil {
			if r.bytes > limit.MiB { // a circuit keeps the memory of retracted rows
				g.discard()
			}
			g.fail(err, r) // last, so that the subscriber finds its role's memory free
		} else if c := r.commit(at); c != nil {
			changes[r] = c
		}
	}
	g.touched = map[*result]bool{}
	for _, r := range arrived {
		r.snapshot()
	}
	return changes
}

// publish hands a step's changes to the subscriptions that they concern.
func (g *group) publish(at held, changes map[*result]*change, arrived map[*Subscription]*result) {
	g.hub.mu.Lock()
	defer g.hub.mu.Unlock()
	for r, c := range changes {
		for s := range r.shared.subscriptions {
			s.enqueue(c, r.bytes)
		}
	}
	for s, r := range arrived {
		s.shared.snapshot, r.published = r.snapshot(), true
		signal(s.shared.wake)
	}
	close(g.shared.moved)
	g.shared.at, g.shared.stops, g.shared.moved = at, slices.Delete(g.shared.stops, 0, 1), make(chan struct{})
}

// stop ends all subscriptions, and frees what the group holds.
func (g *group) stop(why error) {
	g.discard()
	g.permit.Release()
	g.hub.mu.Lock()
	defer g.hub.mu.Unlock()
	maps.DeleteFunc(g.hub.mu.groups, func(_ groupKey, other *group) bool { return other == g })
	for _, r := range g.results {
		g.drop(r, why)
	}
	for _, s := range g.shared.arriving {
		s.end(why)
	}
	for _, v := range append(g.shared.stops, g.shared.at) {
		if v != nil {
			_ = v.Release() // it was only read
		}
	}
	close(g.shared.moved)
}

func signal(wake chan struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}
