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
	// added are the subscriptions that wait for the next alignment. Their rows may be newer than the Position of the present one.
	added []*Subscription
	wake  chan struct{}
	// sent is when the last message was sent, and committed is its Position.
	sent      time.Time
	committed log.Position
	// stop is the Position at which the connection has asked its queries to meet, or zero. moved is closed when the query for which it
	// waits has taken a step, and is nil if it waits for none.
	stop  log.Position
	moved <-chan struct{}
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
	c.added, s.shared.wake = append(c.added, s), c.wake
	signal(c.wake)
}

// Remove closes the subscription with an id, if there is one.
func (c *Connection) Remove(id string) {
	for _, list := range []*[]*Subscription{&c.subscriptions, &c.added} {
		if i := slices.IndexFunc(*list, func(s *Subscription) bool { return s.id == id }); i >= 0 {
			(*list)[i].Close()
			*list = slices.Delete(*list, i, i+1)
		}
	}
	if c.moved != nil { // The others may have waited for this one.
		signal(c.wake)
	}
}

// Run serves the connection until ctx ends or a function of its options fails. It then closes the subscriptions.
func (c *Connection) Run(ctx context.Context) (err error) {
	defer func() {
		for _, s := range slices.Concat(c.subscriptions, c.added) {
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
		case <-c.moved:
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

// advance sends what has changed up to the next common Position, if all queries have reached it.
func (c *Connection) advance(ctx context.Context) error {
	at, failed := c.collect()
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
	if c.postponed || c.moved != nil {
		return c.repeatCommit()
	}
	defer c.forgetUnsent()
	return c.send(ctx, at)
}

// repeatCommit is the heartbeat of a connection that cannot advance. Its subscriptions are still at the Position of its last commit.
func (c *Connection) repeatCommit() error {
	if !c.o.Commits || time.Since(c.sent) < idleAfter {
		return nil
	}
	c.sent = time.Now()
	return c.o.Send(feed.NewBatch(&feed.Frame{Type: "commit", Token: c.committed.String()}))
}

func (c *Connection) forgetUnsent() {
	c.hub.mu.Lock()
	defer c.hub.mu.Unlock()
	for _, s := range c.subscriptions {
		s.forgetUnsent()
	}
}

func (c *Connection) send(ctx context.Context, at log.Position) error {
	idle := time.Since(c.sent) >= idleAfter
	batch, isSilent := feed.NewBatch(), true
	for _, s := range c.subscriptions {
		for isComplete := false; !isComplete; {
			var err error
			isComplete, err = s.write(batch, at, idle)
			switch {
			case err != nil && c.o.Commits: // A client would apply the frames that it has at the next commit.
				return err
			case err != nil: // The next advance reports why the subscription has ended.
				return nil
			case batch.Size() >= batchBytes:
				if err := c.deliverChecked(ctx, s, batch); err != nil {
					return err
				}
				batch, isSilent = feed.NewBatch(), false
			}
		}
	}
	if isSilent && batch.Idle() && !idle {
		return nil
	}
	c.sent, c.committed = time.Now(), at
	if c.o.Commits {
		batch.Add(&feed.Frame{Type: "commit", Token: at.String()})
	}
	return c.deliver(batch)
}

// deliverChecked sends a batch that a subscription has filled. A privilege may be revoked while a large snapshot is sent.
func (c *Connection) deliverChecked(ctx context.Context, s *Subscription, batch *feed.Batch) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	if err := s.query.Check(ctx); err != nil {
		return err
	}
	return c.deliver(batch)
}

func (c *Connection) deliver(batch *feed.Batch) error {
	return c.hub.o.Feed.Send(batch, c.o.Send)
}

// collect dequeues the changes up to the next common Position, unless the connection has to wait for it, and returns the subscriptions that
// have ended. If the changes may contain rows that have since been erased, they stay queued, and cancel out when they are merged with the
// changes of the erasure.
func (c *Connection) collect() (at log.Position, failed map[*Subscription]error) {
	c.hub.mu.Lock()
	defer c.hub.mu.Unlock()
	at, awaited := c.align()
	c.moved, c.postponed = nil, awaited == nil && c.hasErasedRows(at)
	if awaited != nil {
		c.moved = awaited.shared.moved
	} else if len(c.added) > 0 {
		signal(c.wake)
	}
	failed = map[*Subscription]error{}
	for _, s := range c.subscriptions {
		if awaited == nil && !c.postponed {
			s.dequeue(at)
		}
		if s.shared.err != nil {
			failed[s] = s.shared.err
		}
	}
	return at, failed
}

// align returns a Position that the queries (groups) of all subscriptions have computed, or else a group to wait for. Each group may skip
// versions, so align asks the groups that are behind to stop at the version of the group that is furthest. Here and below, the caller holds
// the hub's mutex.
func (c *Connection) align() (at log.Position, awaited *group) {
	if c.stop.IsZero() {
		c.subscriptions, c.added = append(c.subscriptions, c.added...), nil
		if g := c.findGroup(func(*group) bool { return true }); g != nil {
			at = g.shared.at.Value.At
		}
		if c.findGroup(func(g *group) bool { return g.shared.at.Value.At != at }) == nil {
			return at, nil
		}
		if g := c.findGroup(func(g *group) bool { return len(g.shared.stops) > maxStops }); g != nil {
			return log.Position{}, g
		}
		c.stop = c.requestStop()
	}
	if g := c.findGroup(func(g *group) bool { return g.shared.at.Value.At.Less(c.stop) }); g != nil {
		return log.Position{}, g
	}
	at, c.stop = c.stop, log.Position{}
	return at, nil
}

// groups yields the group of each subscription that has not ended.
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
