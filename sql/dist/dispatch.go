package dist

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/peers"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// This file chooses the workers of a query. All must read the same version, that of a shared cut. So the coordinator first asks each
// replica of the needed shards for a hold, a promise to keep that version, and then picks one replica of each shard that has confirmed.
// While a cluster grows it has shards of several counts, such as 2 and 4, and any complete set of one count can answer.

const (
	// KeepCuts is how long a node keeps a shared cut after the next one, for coordinators that are behind it.
	KeepCuts = 5 * time.Second
	// patience is how long a statement waits for one worker, or for the largest set of shards, when there is another.
	patience = 2 * time.Second
	// maxWait is how long it waits for a shard whose replicas are all behind.
	maxWait = 10 * time.Second
	// linger is how long holds outlast their last statement, for the next one at the same cut.
	linger = time.Second
	// holdAgain is the least time before a node is asked again for a hold that has failed.
	holdAgain = 200 * time.Millisecond
	// remembered is how long a node is still asked after it has left the list of members, as one does that has only lost its session with Kafka.
	remembered = time.Minute
)

// Version is a held version of a node's stores.
type Version = *views.Held[*version.Version]

// Options are a node's place in a sharded cluster.
type Options struct {
	// Database distinguishes this cluster from another one that may use a former member's address.
	Database string
	Shard    log.Shard
	Peers    *peers.Peers
	// Members lists the running nodes without waiting.
	Members  func() []log.ShardMember
	Versions *views.Latest[*version.Version]
	Catalog  *catalog.Catalog
	// Lag returns the age of the oldest change that a view lacks on this node.
	Lag func(view delta.RelationID) time.Duration
	// Work runs a task over this node's rows.
	Work func(context.Context, Version, *Task) (Rows, error)
}

// Cluster is a node's end of distributed queries, as coordinator and as worker.
type Cluster struct {
	o       Options
	holding sync.WaitGroup
	mu      struct {
		sync.Mutex
		cuts map[log.Position]*Cut
		// slow are the members that have kept a statement waiting. Nobody waits for them until they answer in time again.
		slow map[member]bool
		// listed is when each member was last among Options.Members.
		listed map[member]time.Time
		// lent counts the holds of other nodes on each version.
		lent   map[Version]int
		closed bool
	}
}

// member is a node as a worker; this node has no address.
type member struct {
	address string
	shard   log.Shard
}

// Open starts to answer other nodes.
func Open(o Options) *Cluster {
	c := &Cluster{o: o}
	c.mu.cuts, c.mu.slow, c.mu.lent = map[log.Position]*Cut{}, map[member]bool{}, map[Version]int{}
	c.mu.listed = map[member]time.Time{}
	c.serve()
	c.ServeStream(statusServer{c, o.Catalog, o.Versions}.stream())
	return c
}

// Close ends this node's holds.
func (c *Cluster) Close() error {
	c.mu.Lock()
	c.mu.closed = true
	for _, cut := range c.mu.cuts {
		cut.end()
	}
	c.mu.Unlock()
	c.holding.Wait()
	return nil
}

// Partial reports whether this node has only a part of each sharded relation. A nil Cluster has all.
func (c *Cluster) Partial() bool { return c != nil && !c.o.Shard.Whole() }

// Cut is the holds of this node's statements on one shared cut. Cluster.mu guards it.
type Cut struct {
	c     *Cluster
	at    log.Position
	ctx   context.Context
	end   context.CancelFunc
	users int
	holds map[member]*hold
	// changed is closed and replaced when a hold's state changes.
	changed chan struct{}
	idle    *time.Timer
}

// hold is pending while it is not held and has no error.
type hold struct {
	held   bool
	err    error
	failed time.Time
}

// At returns the holds on a shared cut. The caller releases them.
func (c *Cluster) At(p log.Position) *Cut {
	c.mu.Lock()
	defer c.mu.Unlock()
	cut := c.mu.cuts[p]
	if cut == nil {
		cut = &Cut{c: c, at: p, holds: map[member]*hold{}, changed: make(chan struct{})}
		cut.ctx, cut.end = context.WithCancel(context.Background())
		cut.idle, c.mu.cuts[p] = time.AfterFunc(linger, cut.expire), cut
	}
	cut.users++
	return cut
}

// Release ends one use.
func (cut *Cut) Release() {
	cut.c.mu.Lock()
	defer cut.c.mu.Unlock()
	cut.users--
	if cut.users == 0 {
		cut.idle.Reset(linger)
	}
}

func (cut *Cut) expire() {
	cut.c.mu.Lock()
	defer cut.c.mu.Unlock()
	if cut.users == 0 && cut.c.mu.cuts[cut.at] == cut {
		delete(cut.c.mu.cuts, cut.at)
		cut.end()
	}
}

// HoldAll asks every node to keep the version, for a transaction whose queries are not known yet. It does not wait.
func (cut *Cut) HoldAll() { cut.ask(cut.c.sets(nil)) }

// set is the shards of one count that a query needs, with the replicas of each.
type set struct {
	shards   []log.Shard
	replicas map[log.Shard][]member
	// caughtUp has the replicas that have caught up. The others may hold a version long before they have its views.
	caughtUp map[member]bool
	// complete says that each shard of that count has a replica that has caught up.
	complete bool
	// own is this node's shard, unless this node takes no part.
	own log.Shard
}

func (s set) hasCaughtUp(m member) bool { return s.caughtUp[m] }

// others returns the other nodes by shard, and those of them that have caught up. With whole it leaves out damaged nodes, which have lost
// rows.
func (c *Cluster) others(members []log.ShardMember, whole bool) (replicas map[log.Shard][]member, caughtUp map[member]bool) {
	now, damaged := time.Now(), map[member]bool{}
	replicas, caughtUp = map[log.Shard][]member{}, map[member]bool{}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range members {
		if !m.Self && !m.Shard.IsZero() {
			other := member{m.Addresses.Cluster, m.Shard}
			c.mu.listed[other], damaged[other] = now, whole && m.Damaged
			caughtUp[other] = caughtUp[other] || m.Serving && !damaged[other]
		}
	}
	for m, last := range c.mu.listed {
		if now.Sub(last) >= remembered {
			delete(c.mu.listed, m)
			delete(c.mu.slow, m)
		} else if !damaged[m] {
			replicas[m.shard] = append(replicas[m.shard], m)
		}
	}
	return replicas, caughtUp
}

// sets returns the ways to read some partitions, the best first: complete sets before others, and larger before smaller. Nodes that have
// lost rows take part only if no set is complete without them. They refuse the affected relations, and answer for all others.
func (c *Cluster) sets(partitions []int32) []set {
	if partitions != nil && len(partitions) == 0 { // no row can pass, but an aggregate of none has a result
		return []set{{shards: []log.Shard{c.o.Shard}, own: c.o.Shard}}
	}
	members := c.o.Members()
	if slices.ContainsFunc(members, func(m log.ShardMember) bool { return m.Damaged }) {
		if sets := c.setsAmong(members, partitions, true); sets[0].complete {
			return sets
		}
	}
	return c.setsAmong(members, partitions, false)
}

// setsAmong returns a set for each count of shards among the members, in the order of sets. With whole it leaves out damaged nodes.
func (c *Cluster) setsAmong(members []log.ShardMember, partitions []int32, whole bool) (sets []set) {
	own, working := c.o.Shard, c.o.Shard
	replicas, caughtUp := c.others(members, whole)
	if whole && slices.ContainsFunc(members, func(m log.ShardMember) bool { return m.Self && m.Damaged }) {
		working = log.Shard{}
	}
	counts := []int32{own.Count}
	for shard := range replicas {
		counts = append(counts, shard.Count)
	}
	slices.Sort(counts)
	var incomplete []set
	for _, count := range slices.Backward(slices.Compact(counts)) {
		s := set{replicas: replicas, caughtUp: caughtUp, complete: true, own: working}
		for i := range count {
			shard := log.ShardOf(i, count)
			s.complete = s.complete && (shard == working || slices.ContainsFunc(replicas[shard], s.hasCaughtUp))
			if partitions == nil || slices.ContainsFunc(partitions, shard.Holds) {
				s.shards = append(s.shards, shard)
			}
		}
		switch {
		case s.complete:
			sets = append(sets, s)
		case count == own.Count: // an error names the shard that this node's own set lacks
			incomplete = slices.Insert(incomplete, 0, s)
		default:
			incomplete = append(incomplete, s)
		}
	}
	return append(sets, incomplete...)
}

// ask starts the holds that are missing.
func (cut *Cut) ask(sets []set) {
	c := cut.c
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range sets {
		for _, shard := range s.shards {
			if shard == s.own {
				continue
			}
			for _, m := range s.replicas[shard] {
				h := cut.holds[m]
				isRetryDue := h != nil && h.err != nil && time.Since(h.failed) > holdAgain
				if !c.mu.closed && (h == nil || isRetryDue) {
					h = &hold{}
					cut.holds[m] = h
					c.holding.Go(func() { cut.keep(m, h) })
				}
			}
		}
	}
}

// keep runs one hold until the cut ends or the hold fails, and records its state in h.
func (cut *Cut) keep(m member, h *hold) {
	began := time.Now()
	err := cut.c.keep(cut.ctx, m, cut.at, func() {
		cut.update(func() {
			h.held = true
			if time.Since(began) < patience {
				delete(cut.c.mu.slow, m)
			}
		})
	})
	cut.update(func() { *h = hold{err: err, failed: time.Now()} })
}

func (cut *Cut) update(change func()) {
	cut.c.mu.Lock()
	defer cut.c.mu.Unlock()
	change()
	close(cut.changed)
	cut.changed = make(chan struct{})
}

// lose notes that a worker has failed in a query.
func (cut *Cut) lose(m member, err error) {
	cut.update(func() { cut.holds[m] = &hold{err: err, failed: time.Now()} })
}

// Passed is the error of a worker that no longer has the statement's version. Newest is the Position of a later version that it has.
type Passed struct{ Newest log.Position }

func (p *Passed) Error() string { return fmt.Sprintf("it is at position %v already", p.Newest) }

// assignment is the worker of a shard. spare says that another replica holds the version too.
type assignment struct {
	member
	spare bool
}

// Await waits until a part can run. Errors: 57P03 when a shard has no replica that answers; 40001 with a *Passed when a later
// version might do.
func (cut *Cut) Await(ctx context.Context, part *Part) error {
	_, err := cut.assign(ctx, part)
	return err
}

// assign waits until each shard of some set has a replica that holds the version, and returns those replicas.
func (cut *Cut) assign(ctx context.Context, part *Part) ([]assignment, error) {
	sets, began := cut.c.sets(part.Partitions), time.Now()
	if i := slices.IndexFunc(sets, func(s set) bool { return part.ownSet && s.complete && s.shards[0].Count == cut.c.o.Shard.Count }); i >= 0 {
		sets = sets[i : i+1]
	}
	cut.ask(sets)
	for {
		waited := time.Since(began)
		cut.c.mu.Lock()
		workers, err := cut.choose(sets, waited)
		changed := cut.changed
		cut.c.mu.Unlock()
		if workers != nil || err != nil {
			return workers, err
		}
		select {
		case <-changed:
		case <-time.After(patience - waited%patience):
		case <-ctx.Done():
			return nil, errs.New(errs.Canceled, "waiting for the shards to reach position %v: %w", cut.at, ctx.Err())
		}
	}
}

// choose returns the workers of the first set that is ready. It waits up to patience for a complete set before it tries the next one, and
// marks the replicas that kept it waiting as slow. It returns neither workers nor an error when the statement should go on waiting.
func (cut *Cut) choose(sets []set, waited time.Duration) (_ []assignment, failure error) {
	hope := false // Some set may still become ready.
	for _, s := range sets {
		workers, pending, err := cut.cover(s, waited)
		if err == nil && pending == nil {
			return workers, nil
		}
		if _, passed := errors.AsType[*Passed](err); failure == nil || passed {
			failure = err
		}
		hope = hope || err == nil
		if err != nil || !s.complete {
			continue
		}
		if waited < patience && slices.ContainsFunc(pending, func(m member) bool { return !cut.c.mu.slow[m] }) {
			return nil, nil
		}
		for _, m := range pending {
			cut.c.mu.slow[m] = true
		}
	}
	if hope {
		return nil, nil
	}
	return nil, failure
}

// cover assigns the shards of a set. pending are the replicas that have yet to answer for shards without a worker.
func (cut *Cut) cover(s set, waited time.Duration) (workers []assignment, pending []member, _ error) {
	for _, shard := range s.shards {
		if shard == s.own {
			workers = append(workers, assignment{member: member{shard: shard}})
			continue
		}
		var ready, waiting []member
		for _, m := range s.replicas[shard] {
			if h := cut.holds[m]; h != nil && h.held {
				ready = append(ready, m)
			} else if h != nil && h.err == nil && waited < maxWait {
				waiting = append(waiting, m)
			}
		}
		hasSpare := len(ready)+len(waiting) > 1
		if slices.ContainsFunc(ready, s.hasCaughtUp) || waited < patience && slices.ContainsFunc(waiting, s.hasCaughtUp) {
			ready = slices.DeleteFunc(ready, func(m member) bool { return !s.hasCaughtUp(m) })
		}
		switch {
		case len(ready) > 0:
			workers = append(workers, assignment{ready[rand.IntN(len(ready))], hasSpare})
		case waiting != nil:
			pending = append(pending, waiting...)
		default:
			return nil, nil, cut.unavailable(shard, s.replicas[shard])
		}
	}
	return workers, pending, nil
}

func (cut *Cut) unavailable(shard log.Shard, replicas []member) error {
	var causes []string
	for _, m := range replicas {
		cause := fmt.Errorf("it has not reached position %v within %v", cut.at, maxWait)
		if h := cut.holds[m]; h != nil && h.err != nil {
			cause = h.err
		}
		if _, passed := errors.AsType[*Passed](cause); passed {
			return causedBy(errRetry("no replica of shard %v has the statement's snapshot any more", shard), cause)
		}
		causes = append(causes, fmt.Sprintf("Node %s: %v.", m.address, cause))
	}
	return errs.SQL(codes.CannotConnectNow, "shard %v has no replica that can answer", shard).
		WithDetail("%s", cmp.Or(strings.Join(causes, " "), "No running node has that shard.")).WithHint("Start a node with --shard %v, and retry.", shard)
}

func errRetry(format string, args ...any) *errs.Error {
	return errs.SQL(codes.SerializationFailure, format, args...).WithHint("Retry the transaction.")
}

// causedBy lets errors.Is find a cause that the message does not show.
func causedBy(e *errs.Error, cause error) error {
	e.Err = errs.New(e.Kind, "%w", cause).Err
	return e
}
