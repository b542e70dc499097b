package peerset

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/certs"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/peers"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/clone"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/server/node/replica"
	"github.com/miracledb/miracledb/server/node/tasks"
	"github.com/miracledb/miracledb/sql/admin"
)

const (
	// forwardMethod takes the name of one of a node's own topics, a newline, and a record batch.
	forwardMethod = "node.Append"
	// forwardWithin ends a call to a leader that may have been replaced, and RetryPause lies between two tries.
	forwardWithin = 5 * time.Second
	RetryPause    = 100 * time.Millisecond
)

// Options say how a node reaches the other members, and what it answers them.
type Options struct {
	mode.Env
	// Listen opens the listener of --cluster. TLS and Dial are those of peers.Options.
	Listen func() (net.Listener, error)
	TLS    certs.Options
	Dial   func(ctx context.Context, address string) (net.Conn, error)
	// Self describes this node, without its id.
	Self func() log.Member
	// SharedFlags returns the flags that should be the same on all members, which every report has.
	SharedFlags func() map[string]string
	// WithoutViews says that no view runs, so that none is reported as stopped.
	WithoutViews bool
	// TakeForwarded answers another member's ForwardToLeader, and AcceptTunnel its TunnelToLeader.
	TakeForwarded func(ctx context.Context, request []byte) ([]byte, error)
	AcceptTunnel  func(gone context.Context, greeting []byte, c net.Conn) error
	// Purges returns this node's progress in purging erased keys.
	Purges func() []admin.PurgeProgress
}

// Set is a node's connection to the other members of its cluster, which Raft members and shards share.
type Set struct {
	// Peers and Clones are set by Listen.
	Peers  *peers.Peers
	Clones clone.Copier

	o       Options
	log     mode.Log
	replica *replica.Replica
	// verify checks the stored checksums, for a check of the cluster.
	verify func(context.Context) error
}

// New returns a Set. Its owner calls Listen, UseLog and Serve, in this order.
func New(o Options) *Set { return &Set{o: o} }

// Listen opens the listener of --cluster.
func (p *Set) Listen() error {
	ln, err := p.o.Listen()
	if err != nil {
		return errs.New(errs.Unavailable, "--cluster: %w", err).WithHint("Choose an address of this machine with a free port.")
	}
	if p.Peers, err = peers.Open(peers.Options{Listener: ln, TLS: p.o.TLS, Dial: p.o.Dial, Warn: p.Warn}); err != nil {
		return errors.Join(err, ln.Close())
	}
	p.o.OnClose(p.Peers.Close)
	p.Clones = clone.Copier{Dir: p.o.Dir, Peers: p.Peers, Logger: p.o.Logger}
	p.Peers.HandleTunnel(tunnelMethod, p.o.AcceptTunnel)
	return nil
}

// UseLog names the node's log, and the Replica that knows its leader. verify checks the stored checksums, for a check of the cluster.
func (p *Set) UseLog(l mode.Log, r *replica.Replica, verify func(context.Context) error) {
	p.log, p.replica, p.verify = l, r, verify
}

func (p *Set) role() (log.Role, <-chan struct{}) { return p.replica.Log.Role() }

// Serve answers the other members until the group stops.
func (p *Set) Serve(ground *tasks.Group) {
	p.Peers.Handle(forwardMethod, p.o.TakeForwarded)
	p.serveChecks()
	p.servePurges()
	ground.Run("cluster", p.Peers.Run)
}

// Warn logs a fault of the cluster.
func (p *Set) Warn(err error) {
	told := []any{"error", err}
	if hint := errs.HintOf(err); hint != "" {
		told = append(told, "hint", hint)
	}
	p.o.Logger.Warn("cluster", told...)
}

// Self describes this node, without its id.
func (p *Set) Self() log.Member { return p.o.Self() }

// ForwardToLeader sends a batch to the leader, and waits until this node has it too.
func (p *Set) ForwardToLeader(ctx context.Context, topic string, batch []byte) error {
	leader := p.replica.Leader()
	if leader.ID == 0 {
		return errs.New(errs.Unavailable, "the cluster has no leader that this node knows")
	}
	ctx, cancel := context.WithTimeout(ctx, forwardWithin)
	defer cancel()
	if _, err := p.Peers.Call(ctx, leader.Addresses.Cluster, forwardMethod, append([]byte(topic+"\n"), batch...)); err != nil {
		return err
	}
	_, _ = p.replica.Log.Confirm(ctx) // The append has succeeded. If this wait fails, the batch only arrives here later.
	return nil
}

// LagMeter tells for how long the tables have lacked an append of the local log, by this node's clock alone.
type LagMeter struct {
	mu   sync.Mutex
	seen []sighting // of ends that the tables do not have
}

// sighting is an end of the log, and the time at which it was first seen.
type sighting struct {
	at  time.Time
	end log.Position
}

// maxSightings bounds a LagMeter's memory. Later ends share the last sighting.
const maxSightings = 4096

// Measure takes the end of the log and the Position of the tables, and returns the lag.
func (m *LagMeter) Measure(now time.Time, end, applied log.Position) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n := len(m.seen); n == maxSightings {
		m.seen[n-1].end = end
	} else if n == 0 || m.seen[n-1].end != end {
		m.seen = append(m.seen, sighting{now, end})
	}
	if m.seen = slices.DeleteFunc(m.seen, func(s sighting) bool { return !applied.Less(s.end) }); len(m.seen) == 0 {
		return 0
	}
	return now.Sub(m.seen[0].at)
}
