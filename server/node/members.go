package node

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/backup"
	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/log/kafka"
	"github.com/miracledb/miracledb/log/raft"
	"github.com/miracledb/miracledb/sql/session"
)

// raftMember is the mode of a member of a Raft cluster.
type raftMember struct {
	*peerSet
	local   *single
	raft    *raft.Node
	cloning cloning
	// fileDamage is the damage that verifyStores has found, and that the log cannot repair.
	fileDamage atomic.Pointer[error]
	repair     viewRepair
	passedOn   bool // see passOnIfUnfit
}

func newRaftMember(n *Node) *raftMember {
	r := &raftMember{peerSet: &peerSet{Node: n}, local: &single{Node: n}}
	r.cloning.behind, r.cloning.mu.holds = make(chan log.Member, 1), map[uint64]cloneHold{}
	n.traits = traits{servesKafka: true, failsOver: true, sharedTicks: true}
	n.forward, n.beforePublishing, n.handOver = r.forwardToLeader, r.passOnIfUnfit, r.transferLead
	n.unfit, n.dialLeader, n.verify, n.afterFailure = r.checkFitness, r.tunnelToLeader, r.verifyFiles, r.afterDamage
	n.viewStopped = r.noteStopped
	n.raftStatus = func() raft.Status {
		s, _ := r.raft.Status(context.Background()) // it asks nobody
		return s
	}
	return r
}

func (r *raftMember) enter(ctx context.Context) error {
	if err := r.listenForPeers(); err != nil {
		return err
	}
	r.peers.HandleStream(cloneMethod, r.sendClone)
	r.peers.Handle(pingMethod, func(context.Context, []byte) ([]byte, error) { return nil, nil })
	r.peers.Handle(kafkaMethod, r.takeKafkaRequest)
	return r.enterCluster(ctx)
}

func (r *raftMember) openLog(ctx context.Context) error {
	l, err := r.local.openBroker(r.clusterOptions())
	if err != nil {
		return err
	}
	r.useReplica(l, raftAdvice)
	r.raft, r.operator, r.kafkaCluster = l.Raft(), raftOperator{r}, r.describeToKafka()
	if p := r.config.replacement; p != nil && p.due {
		return r.replaceData(ctx)
	}
	return nil
}

func (r *raftMember) attach() error { return nil }

func (r *raftMember) run(ground, stores *group) {
	r.metrics.registry.MustRegister(raftOperator{r})
	r.serveViewRepairs()
	r.servePeers(ground)
	stores.run("comparison of the views", r.watchViews)
	stores.run("the member's data", r.watchClones)
	stores.run("verification of the stores", r.scrubStores)
}

func (r *raftMember) beginTerm(ctx context.Context, t *term) error { return r.local.beginTerm(ctx, t) }
func (r *raftMember) finish() error                                { return r.adoptClone() }

func (r *raftMember) runTerm(t *term, parts *group) {
	if t.leads {
		parts.run("rules of watermarks", func(ctx context.Context) error { return r.raiseWatermarks(ctx, t) })
		parts.run("former leader", func(ctx context.Context) error {
			r.awaitFormerLeader(ctx)
			<-ctx.Done()
			return nil
		})
	}
}

// raiseWatermarks follows the members' releases until ctx ends. A rolling upgrade ends with the former leader, and so without a new term.
func (r *raftMember) raiseWatermarks(ctx context.Context, t *term) error {
	for ctx.Err() == nil {
		_, changed := r.role()
		var retry <-chan time.Time
		if err := t.database.RaiseWatermarks(ctx); err != nil && ctx.Err() == nil {
			r.slog.Warn("streams still have the watermark rules of an earlier release", "error", err)
			retry = time.After(10 * time.Second)
		}
		select {
		case <-changed:
		case <-retry:
		case <-ctx.Done():
		}
	}
	return nil
}

// alarms raises the warnings of the cluster's status. They have addresses, flags and names, so they are for roles that monitor.
func (r *raftMember) alarms(ctx context.Context, v httpapi.Viewer, raise raiseAlarm) {
	r.local.alarms(ctx, v, raise)
	if v.Monitors() {
		memberWarnings(r.raftStatus(), raise)
	}
}

// logOptions are those that name the node's own log.
func (d *dataDir) logOptions() broker.Options {
	return broker.Options{FS: d.fs, Dir: d.dir(backup.LogFolder)}
}

// enterCluster makes sure that the directory is a member's, or may become the first one. With --join it is admitted and pulls a clone.
func (r *raftMember) enterCluster(ctx context.Context) error {
	switch member, err := broker.IsMember(r.dir.logOptions()); {
	case err != nil || member:
		return err
	case len(r.config.Join) == 0 && r.config.Follow:
		return errs.New(errs.Invalid, "the first member of a cluster cannot run with --follow").WithHint("Add --join, or leave out --follow.")
	case len(r.config.Join) == 0:
		return r.checkFounder()
	case r.dir.has(backup.LogFolder) || slices.ContainsFunc(storeFolders, r.dir.has):
		return errs.New(errs.Invalid, "--join needs an empty directory, and %s has a database that is not a member of a cluster", r.dir.path).
			WithHint("Choose another directory with --data. To make this database the first member of a new cluster, leave out --join.")
	}
	defer r.answerWhileOpening(ctx, errs.New(errs.Unavailable, "the node is joining a cluster").WithHint("It answers queries once it has copied the data."))()
	for {
		// The directory's random id makes the admission the same one after a crash.
		a, err := raft.Join(ctx, r.peers, r.config.Join, r.self(), r.dir.meta.ClusterID)
		if err != nil {
			return err
		}
		r.slog.Info("admitted to the cluster", "member", a.ID)
		c, err := r.pullFromAny(ctx, a.ID, cloneSources(a, r.config.Join))
		if err != nil {
			r.pauseAfter(ctx, err)
			if ctx.Err() != nil {
				return err
			}
			continue
		}
		if c.Log.Checkpoint, err = raft.Admitted(a.ID, c.Log.Checkpoint); err != nil {
			return err
		}
		if err := r.dir.completeClone(c); err != nil {
			return err
		}
		return r.dir.installClone()
	}
}

func (r *raftMember) clusterOptions() *broker.Cluster {
	var lag lagMeter
	return &broker.Cluster{Peers: r.peers, Self: r.self(), Join: r.config.Join, Keep: r.config.ClusterKeep, Warn: r.warnOfCluster,
		Former: r.dir.meta.FormerClusters, Resigning: r.saveCounters,
		Report: func() raft.Report {
			applied := r.Tables.Position()
			report := raft.Report{Position: applied, Lag: lag.measure(time.Now(), r.Log.End(), applied), Age: r.replica.Age(), Notes: r.memberNotes(),
				Damage: r.storeDamage()}
			if d := r.repair.stopped.Load(); d != nil {
				report.Lacks = d.Reason
			}
			if r.config.WithoutViews {
				report.Lacks = "it runs with --without-views"
			}
			return report
		},
		Behind: func(leader log.Member) {
			select {
			case r.cloning.behind <- leader:
			default:
			}
		}}
}

// storeDamage is raft.Report.Damage. The log adds its own. A checkpoint of the circuits counts too: a view over expired rows cannot be
// computed again.
func (r *raftMember) storeDamage() string {
	if found := r.disk.damages(); len(found) > 0 {
		return "the store " + found[0].folder
	}
	if err := r.fileDamage.Load(); err != nil {
		return (*err).Error()
	}
	if d := r.repair.findDamage(); d != nil {
		return d.Reason
	}
	return ""
}

// checkFitness returns an error if this member has damage or a wrong clock, and clients can go to a fit member instead.
func (r *raftMember) checkFitness() error {
	s := r.raftStatus()
	i := slices.IndexFunc(s.Members, func(m raft.MemberStatus) bool { return m.ID == s.Self })
	if i < 0 || !slices.ContainsFunc(s.Members, func(m raft.MemberStatus) bool { return m.Reachable && m.Verdict.Fitness == raft.Fit }) {
		return nil
	}
	switch own := s.Members[i]; { // the reasons have names and paths, and anybody may ask for readiness
	case own.Verdict.Fitness == raft.Skewed:
		return errs.New(errs.Unavailable, "this member's clock differs from the majority's")
	case own.Report.Damage != "":
		return errs.New(errs.Unavailable, "this member has damaged data")
	}
	return nil
}

// transferLead passes the leadership to another voter before an orderly stop, which saves the cluster an election timeout.
func (r *raftMember) transferLead(ctx context.Context) {
	s, _ := r.raft.Status(ctx)
	if !slices.ContainsFunc(s.Members, func(m raft.MemberStatus) bool { return m.Voter && m.Reachable && m.ID != s.Self }) {
		return
	}
	if err := r.raft.Transfer(ctx, 0); err != nil {
		r.slog.Warn("the leadership was not handed over", "error", cmp.Or(context.Cause(ctx), err))
	}
}

// passOnIfUnfit hands over when another member may be able to continue a publication that this one cannot. It does so once, since none may be.
func (r *raftMember) passOnIfUnfit(ctx context.Context) {
	switch unfit := r.publisher.Unfit(ctx); {
	case ctx.Err() != nil:
	case unfit == nil:
		r.passedOn = false
	case !r.passedOn:
		r.passedOn = true
		r.slog.Warn("another member is asked to lead", "reason", unfit)
		handing, cancel := context.WithTimeout(context.WithoutCancel(ctx), resignWithin)
		defer cancel()
		r.transferLead(handing)
	}
}

// kafkaMethod carries a Kafka request that a follower has forwarded.
const kafkaMethod = "node.Kafka"

func (r *raftMember) takeKafkaRequest(ctx context.Context, request []byte) ([]byte, error) {
	ks := r.kafka.Load()
	if ks == nil {
		return nil, log.ErrNotLeader
	}
	return ks.Forwarded(ctx, request)
}

// describeToKafka returns the cluster as the Kafka server sees it.
func (r *raftMember) describeToKafka() *kafka.Cluster {
	return &kafka.Cluster{Replicated: r.replica.log, Stale: r.replica.MayLogIn,
		Forward: func(ctx context.Context, leader log.Member, request []byte) ([]byte, error) {
			return r.peers.Call(ctx, leader.Addresses.Cluster, kafkaMethod, request)
		},
		Offline: func() map[uint64]time.Duration {
			s, _ := r.raft.Status(context.Background())
			silent := map[uint64]time.Duration{}
			for _, m := range s.Members {
				if !m.Heard {
					silent[m.ID] = session.UnknownAge
				} else if !m.Reachable {
					silent[m.ID] = m.Contact
				}
			}
			return silent
		}}
}
