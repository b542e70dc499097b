package node

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/peers"
	"github.com/miracledb/miracledb/log"
)

// level is the newest kind of records and definitions that this release reads in a Kafka cluster. A release that adds a kind raises it, which
// keeps older shards from starting. Members of a Raft cluster have log.Level.
const level = 3

// levelOfStages is the level of views over shards, of partitioners and of splits.
const levelOfStages = 2

// peerSet is a node's connection to the other members of its cluster, which Raft members and shards share.
type peerSet struct {
	*Node
	peers *peers.Peers
	// sharedFlags returns Config.sharedFlags, which every report has.
	sharedFlags func() map[string]string
}

// listenForPeers opens the listener of --cluster.
func (p *peerSet) listenForPeers() error {
	p.sharedFlags = sync.OnceValue(p.config.sharedFlags)
	ln, err := p.config.Host.Listen(p.config.ClusterAddress)
	if err != nil {
		return errs.New(errs.Unavailable, "--cluster: %w", err).WithHint("Choose an address of this machine with a free port.")
	}
	if p.peers, err = peers.Open(peers.Options{Listener: ln, TLS: p.config.ClusterTLS, Dial: p.config.ClusterDial, Warn: p.warnOfCluster}); err != nil {
		return errors.Join(err, ln.Close())
	}
	p.onClose(p.peers.Close)
	p.peers.HandleTunnel(tunnelMethod, p.acceptTunnel)
	return nil
}

// servePeers answers the other members until the group stops.
func (p *peerSet) servePeers(ground *group) {
	p.peers.Handle(forwardMethod, p.takeForwarded)
	p.serveChecks()
	p.servePurges()
	ground.run("cluster", p.peers.Run)
}

func (p *peerSet) warnOfCluster(err error) {
	told := []any{"error", err}
	if hint := errs.HintOf(err); hint != "" {
		told = append(told, "hint", hint)
	}
	p.slog.Warn("cluster", told...)
}

func (p *peerSet) self() log.Member {
	return log.Member{Addresses: p.addresses(), Follow: p.config.Follow, Version: p.config.Version, Level: log.Level}
}

// forwardToLeader sends a batch to the leader, and waits until this node has it too.
func (p *peerSet) forwardToLeader(ctx context.Context, topic string, batch []byte) error {
	leader := p.replica.Leader()
	if leader.ID == 0 {
		return errs.New(errs.Unavailable, "the cluster has no leader that this node knows")
	}
	ctx, cancel := context.WithTimeout(ctx, forwardWithin)
	defer cancel()
	if _, err := p.peers.Call(ctx, leader.Addresses.Cluster, forwardMethod, append([]byte(topic+"\n"), batch...)); err != nil {
		return err
	}
	_, _ = p.replica.log.Confirm(ctx) // otherwise it shows here later
	return nil
}

// lagMeter tells for how long the tables have lacked an append of the local log, by this node's clock alone.
type lagMeter struct {
	mu   sync.Mutex
	seen []sighting // of ends that the tables do not have
}

type sighting struct {
	at  time.Time
	end log.Position
}

// maxSightings bounds a lagMeter's memory. Later ends share the last sighting.
const maxSightings = 4096

func (m *lagMeter) measure(now time.Time, end, applied log.Position) time.Duration {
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
