package node

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/peers"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/log/raft"
)

// level is the newest kind of journal entries and definitions that this release reads. A release that adds a kind raises it, and writes that kind
// only once the cluster's level (raft.State) has followed.
const level = 1

// ErrReopen ends Run when a clone is ready to replace the node's data. Opening the node again installs it.
var ErrReopen = errs.New(errs.Unavailable, "the node must be opened again")

// Serve opens a node, gives it to run and closes it, and does so again after ErrReopen.
func Serve(ctx context.Context, c Config, l *slog.Logger, run func(*Node) error) error {
	for {
		n, err := open(ctx, c, l)
		if err != nil {
			if ctx.Err() != nil {
				return nil // stopped while it was joining
			}
			return err
		}
		err = run(n)
		if closing := n.Close(); closing != nil || !errors.Is(err, ErrReopen) {
			return errors.Join(err, closing)
		}
	}
}

// openPeers listens for the other members.
func (n *Node) openPeers() error {
	if !n.config.clustered() {
		return nil
	}
	ln, err := net.Listen("tcp", n.config.ClusterAddress)
	if err != nil {
		return errs.New(errs.Unavailable, "--cluster: %w", err).WithHint("Choose an address of this machine with a free port.")
	}
	if n.peers, err = peers.Open(peers.Options{Listener: ln, TLS: n.config.ClusterTLS, Dial: n.config.ClusterDial, Warn: n.warnOfCluster}); err != nil {
		return errors.Join(err, ln.Close())
	}
	n.onClose(n.peers.Close)
	n.cloning.behind, n.cloning.mu.holds = make(chan log.Member, 1), map[uint64]cloneHold{}
	n.peers.HandleStream(cloneMethod, n.sendClone)
	n.peers.Handle(kafkaMethod, n.takeKafkaRequest)
	return nil
}

func (n *Node) warnOfCluster(err error) {
	told := []any{"error", err}
	if hint := Hint(err); hint != "" {
		told = append(told, "hint", hint)
	}
	n.slog.Warn("cluster", told...)
}

func (n *Node) self() log.Member {
	return log.Member{Addresses: n.addresses(), Follow: n.config.Follow, Version: n.config.Version, Level: level}
}

// logOptions are those that name the node's own log.
func (d *dataDir) logOptions() broker.Options { return broker.Options{Dir: d.dir(backup.LogFolder)} }

// enterCluster makes sure that the directory is a member's, or may become the first one. With --join it is admitted and pulls a clone.
func (n *Node) enterCluster(ctx context.Context) error {
	if !n.config.raft() {
		return nil
	}
	switch member, err := broker.IsMember(n.dir.logOptions()); {
	case err != nil || member:
		return err
	case len(n.config.Join) == 0 && n.config.Follow:
		return errs.New(errs.Invalid, "the first member of a cluster cannot run with --follow").WithHint("Add --join, or leave out --follow.")
	case len(n.config.Join) == 0:
		return nil
	case n.dir.has(backup.LogFolder) || slices.ContainsFunc(storeFolders, n.dir.has):
		return errs.New(errs.Invalid, "--join needs an empty directory, and %s has a database that is not a member of a cluster", n.dir.path).
			WithHint("Choose another directory with --data. To make this database the first member of a new cluster, leave out --join.")
	}
	defer n.answerWhileOpening(ctx, errs.New(errs.Unavailable, "the node is joining a cluster").WithHint("It answers queries once it has copied the data."))()
	for {
		// The directory's random id makes the admission the same one after a crash.
		a, err := raft.Join(ctx, n.peers, n.config.Join, n.self(), n.dir.meta.ClusterID)
		if err != nil {
			return err
		}
		n.slog.Info("admitted to the cluster", "member", a.ID)
		c, err := n.pullClone(ctx, a.ID, a.Leader)
		if err != nil {
			if n.pauseAfter(ctx, err); ctx.Err() != nil {
				return err
			}
			continue
		}
		if c.Log.Checkpoint, err = raft.Admitted(a.ID, c.Log.Checkpoint); err != nil {
			return err
		}
		if err := n.dir.completeClone(c); err != nil {
			return err
		}
		return n.dir.installClone()
	}
}

// clusterOptions are nil for a single node.
func (n *Node) clusterOptions() *broker.Cluster {
	if !n.config.raft() {
		return nil
	}
	var lag lagMeter
	return &broker.Cluster{Peers: n.peers, Self: n.self(), Join: n.config.Join, Keep: n.config.ClusterKeep, Warn: n.warnOfCluster,
		Former: n.dir.meta.FormerClusters, Resigning: n.saveCounters,
		Report: func() raft.Report {
			applied := n.Tables.Position()
			return raft.Report{Position: applied, Lag: lag.measure(time.Now(), n.Log.End(), applied), Age: n.replica.Age(), Notes: n.memberNotes()}
		},
		Behind: func(leader log.Member) {
			select {
			case n.cloning.behind <- leader:
			default:
			}
		}}
}

// raftNode is nil outside a Raft cluster.
func (n *Node) raftNode() *raft.Node {
	if l, ok := n.Log.(*broker.Broker); ok {
		return l.Raft()
	}
	return nil
}

// proveCommits tells a member's log how far the stores have come. They apply only what is committed.
func (n *Node) proveCommits() error {
	l, ok := n.Log.(*broker.Broker)
	if !ok {
		return nil
	}
	stores := append([]log.Position{n.Tables.Position(), n.Views.Position(), n.Columnar.DurablePosition()}, n.Columnar.Positions()...)
	return l.Prove(slices.MaxFunc(stores, log.Position.Compare))
}

// handOver passes the leadership to another voter before an orderly stop, which saves the cluster an election timeout.
func (n *Node) handOver(ctx context.Context) {
	node := n.raftNode()
	if node == nil {
		return
	}
	s, _ := node.Status(ctx)
	if !slices.ContainsFunc(s.Members, func(m raft.MemberStatus) bool { return m.Voter && m.Reachable && m.ID != s.Self }) {
		return
	}
	if err := node.Transfer(ctx, 0); err != nil {
		n.slog.Warn("the leadership was not handed over", "error", cmp.Or(context.Cause(ctx), err))
	}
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
