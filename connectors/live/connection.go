package live

import (
	"context"
	"slices"
	"time"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/log"
)

const (
	// idleAfter is the longest silence toward a subscriber, because a proxy may close an idle connection.
	idleAfter = 15 * time.Second
	// batchBytes is about how much a connection encodes before it sends.
	batchBytes = 32 << 10
	// maxStops bounds how many versions connections may ask a slow query to compute next (see align). Further connections wait, and then
	// ask for the same version.
	maxStops = 2
)

// Connection sends the changes of its subscriptions so that they all advance to the same Positions. One goroutine uses it.
type Connection struct {
	hub           *Hub
	o             ConnectionOptions
	subscriptions []*Subscription
	wake          chan struct{}
	sent          time.Time
	// postponed says that the changes up to the last common Position have not been sent, because they may contain rows that have since been
	// erased.
	postponed bool
}

// ConnectionOptions tie a Connection to its client.
type ConnectionOptions struct {
	Send func(...*feed.Batch) error
	// Ended is called for a subscription that has failed and was closed. If it returns an error, the connection ends.
	Ended func(id string, why error) error
	// Authenticated fails when the client's credential has been revoked or has expired. It may be nil.
	Authenticated func() error
	// Commits ends the frames of each Position with a frame of type commit.
	Commits bool
	// Calls delivers functions that Run calls between two Positions. They may use Add and Remove, and an error ends the connection.
	Calls <-chan func() error
}

// Connect returns a connection without subscriptions.
func (h *Hub) Connect(o ConnectionOptions) *Connection {
	return &Connection{hub: h, o: o, wake: make(chan struct{}, 1), sent: time.Now()}
}

// Add takes over a subscription.
func (c *Connection) Add(s *Subscription) {
	c.hub.mu.Lock()
	defer c.hub.mu.Unlock()
	c.subscriptions, s.shared.wake = append(c.subscriptions, s), c.wake
	signal(c.wake)
}

// Remove closes the subscription with an id, if there is one.
func (c *Connection) Remove(id string) {
	if i := slices.IndexFunc(c.subscriptions, func(s *Subscription) bool { return s.id == id }); i >= 0 {
		c.subscriptions[i].Close()
		c.subscriptions = slices.Delete(c.subscriptions, i, i+1)
	}
}

// Run serves the connection until ctx ends or a function of its options fails. It then closes the subscriptions.
func (c *Connection) Run(ctx context.Context) (err error) {
	defer func() {
		for _, s := range c.subscriptions {
			s.Close()
		}
	}()
	beats := time.NewTicker(beat)
	defer beats.Stop()
	for err == nil {
		select {
		case <-ctx.Done():
			err = context.Cause(ctx)
		case call := <-c.o.Calls:
			err = call()
		case <-c.wake:
			err = c.advance(ctx)
		case <-beats.C:
			if c.o.Authenticated != nil {
				err = c.o.Authenticated()
			}
			isDue := c.postponed || time.Since(c.sent) >= idleAfter
			if isDue || slices.ContainsFunc(c.subscriptions, func(s *Subscription) bool { return s.query.Check(ctx) != nil }) {
				signal(c.wake)
			}
		}
	}
	return err
}

// advance sends what has changed up to the next common Position.
func (c *Connection) advance(ctx context.Context) error {
	at, failed, err := c.align(ctx)
	if err != nil {
		return err
	}
	// The catalog is never behind a version. If the check succeeds now, the rows that were computed before it therefore belong to the checked
	// definition.
	for _, s := range c.subscriptions {
		if err := s.query.Check(ctx); err != nil {
			failed[s] = err
		}
	}
	for s, why := range failed {
		c.Remove(s.id)
		if err := c.o.Ended(s.id, s.explain(ctx, why)); err != nil {
			return err
		}
	}
	if c.postponed {
		return nil
	}
	defer c.forgetUnsent()
	return c.send(ctx, at)
}

func (c *Connection) forgetUnsent() {
	c.hub.mu.Lock()
	defer c.hub.mu.Unlock()
	for _, s := range c.subscriptions {
		s.forgetUnsent()
	}
}

func (c *Connection) send(ctx context.Context, at log.Position) (err error) {
	idle := time.Since(c.sent) >= idleAfter
	batch := feed.NewBatch()
	for _, s := range c.subscriptions {
		s.write(at, idle, func(f *feed.Frame) {
			if err == nil && batch.Size() >= batchBytes { // A privilege may be revoked while a large snapshot is sent.
				err = context.Cause(ctx)
				if err == nil {
					err = s.query.Check(ctx)
				}
				if err == nil {
					err, batch = c.deliver(batch), feed.NewBatch()
				}
			}
			if err == nil {
				batch.Add(f)
			}
		})
	}
	if err != nil || batch.Idle() && !idle {
		return err
	}
	c.sent = time.Now()
	if c.o.Commits {
		batch.Add(&feed.Frame{Type: "commit", Token: at.String()})
	}
	return c.deliver(batch)
}

func (c *Connection) deliver(batch *feed.Batch) error {
	defer c.hub.o.Feed.Hold(batch)()
	return c.o.Send(batch)
}

// align returns a Position that the queries (groups) of all subscriptions have computed, and dequeues the changes up to it. Each group may
// skip versions, so align asks the groups that are behind to stop at the version of the group that is furthest. If the changes may contain
// rows that have since been erased, they stay queued, and cancel out when they are merged with the changes of the erasure.
func (c *Connection) align(ctx context.Context) (at log.Position, failed map[*Subscription]error, err error) {
	c.hub.mu.Lock()
	defer c.hub.mu.Unlock()
	if g := c.findGroup(func(*group) bool { return true }); g != nil {
		at = g.shared.at.Value.At
	}
	if c.findGroup(func(g *group) bool { return g.shared.at.Value.At != at }) != nil {
		if err = c.waitWhile(ctx, func(g *group) bool { return len(g.shared.stops) > maxStops }); err == nil {
			at = c.requestStop()
			err = c.waitWhile(ctx, func(g *group) bool { return g.shared.at.Value.At.Less(at) })
		}
	}
	c.postponed = c.hasErasedRows(at)
	failed = map[*Subscription]error{}
	for _, s := range c.subscriptions {
		if !c.postponed {
			s.dequeue(at)
		}
		if s.shared.err != nil {
			failed[s] = s.shared.err
		}
	}
	return at, failed, err
}

// groups yields the group of each subscription that has not ended. Here and below, the caller holds the hub's mutex.
func (c *Connection) groups(yield func(*group) bool) {
	for _, s := range c.subscriptions {
		if s.shared.err == nil && !yield(s.group) {
			return
		}
	}
}

// hasErasedRows reports whether a change up to a Position was computed from a view that a later erasure has computed again.
// A version is chosen before a view that is behind reaches it, so the erasure may have committed long ago.
func (c *Connection) hasErasedRows(at log.Position) bool {
	_, later := c.hub.o.Catalog.SplitErasures(at)
	for _, e := range later {
		if slices.ContainsFunc(c.subscriptions, func(s *Subscription) bool { return s.hasChangesOf(e.Views, at) }) {
			return true
		}
	}
	return false
}

func (c *Connection) findGroup(test func(*group) bool) *group {
	for g := range c.groups {
		if test(g) {
			return g
		}
	}
	return nil
}

// requestStop asks the queries (groups) of all subscriptions to compute the furthest version that any of them has chosen, and returns its
// Position.
func (c *Connection) requestStop() (at log.Position) {
	var furthest held
	for g := range c.groups {
		if v := g.furthest(); at.Less(v.Value.At) {
			furthest, at = v, v.Value.At
		}
	}
	for g := range c.groups {
		if g.furthest().Value.At.Less(at) {
			g.shared.stops = append(g.shared.stops, furthest.Retain())
			g.shared.interrupt()
		}
	}
	return at
}

// waitWhile waits for as long as test holds for the query (group) of any subscription. It releases the mutex while it waits.
func (c *Connection) waitWhile(ctx context.Context, test func(*group) bool) error {
	for g := c.findGroup(test); g != nil && ctx.Err() == nil; g = c.findGroup(test) {
		moved := g.shared.moved
		c.hub.mu.Unlock()
		select {
		case <-moved:
		case <-ctx.Done():
		}
		c.hub.mu.Lock()
	}
	return context.Cause(ctx)
}
