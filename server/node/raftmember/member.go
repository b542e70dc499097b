package raftmember

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miracledb/miracledb/backup"
	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/log/kafka"
	"github.com/miracledb/miracledb/log/raft"
	"github.com/miracledb/miracledb/server/node/clone"
	"github.com/miracledb/miracledb/server/node/datadir"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/server/node/peerset"
	"github.com/miracledb/miracledb/server/node/replica"
	"github.com/miracledb/miracledb/server/node/single"
	"github.com/miracledb/miracledb/server/node/tasks"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/session"
)

// Options are what a node gives to a member.
type Options struct {
	mode.Env
	// Join, Follow and WithoutViews are the flags of those names, and Keep is broker.Cluster.Keep.
	Join                 []string
	Follow, WithoutViews bool
	Keep                 limit.Bytes
	// PlainLog opens the log of a single node without the node's hooks, to examine it before it founds a cluster.
	PlainLog broker.Options
	// Replacement outlasts the node. Without it, damaged data is never replaced.
	Replacement *Replacement

	Disk    Disk
	Metrics prometheus.Registerer
	// Snapshot takes a snapshot of the running node.
	Snapshot func(context.Context) (*datadir.Snapshot, error)
	// SaveCounters is raft.Options.Resigning.
	SaveCounters func(context.Context)
	// Kafka returns the node's Kafka server, or nil while none runs.
	Kafka func() *kafka.Server
	// Audit records a change of the cluster by the caller of a request.
	Audit func(ctx context.Context, detail string)
	// RefuseClients closes the listeners for clients, except that of HTTP.
	RefuseClients func()
	// TakeFormerLeader returns and forgets the member that the node has last followed. It returns nil if no stream has a watermark.
	TakeFormerLeader func() *log.Member
	// BeginWait marks the log for as long as producers wait, which holds watermarks back.
	BeginWait func(context.Context) (end func())
}

// Disk is the state of a member's volume and of the stores on it.
type Disk interface {
	// Room is negative when the log refuses appends.
	Room() limit.Bytes
	// FindDamagedStore returns the folder of a store with damage, or "".
	FindDamagedStore() string
	// Remedy returns what to do about damage, given the remedy of a node without other members.
	Remedy(alone string) string
}

// raftMember is the mode of a member of a Raft cluster.
type raftMember struct {
	Options
	set   *peerset.Set
	local *single.Mode
	// broker, replica and raft are set by OpenLog.
	broker  *broker.Broker
	replica *replica.Replica
	raft    *raft.Node
	cloning cloning
	// fileDamage is the damage that verifyStores has found, and that the log cannot repair.
	fileDamage atomic.Pointer[error]
	repair     viewRepair
	passedOn   bool // see passOnIfUnfit
}

// New returns the mode of a member that has its log in local, and reaches the others through set. It opens nothing.
func New(o Options, local *single.Mode, set *peerset.Set) mode.Mode {
	r := &raftMember{Options: o, set: set, local: local}
	r.cloning.behind, r.cloning.mu.holds = make(chan log.Member, 1), map[uint64]cloneHold{}
	return r
}

func (r *raftMember) Traits() mode.Traits {
	return mode.Traits{ServesKafka: true, FailsOver: true, SharedTicks: true}
}

func (r *raftMember) raftStatus() raft.Status {
	s, _ := r.raft.Status(context.Background()) // it asks nobody
	return s
}

func (r *raftMember) listReports() (reports []raft.Report) {
	for _, m := range r.raftStatus().Members {
		if m.Reachable {
			reports = append(reports, m.Report)
		}
	}
	return reports
}

func (r *raftMember) Enter(ctx context.Context) error {
	if err := r.set.Listen(); err != nil {
		return err
	}
	r.set.Peers.HandleStream(clone.Method, r.sendClone)
	r.set.Peers.Handle(pingMethod, func(context.Context, []byte) ([]byte, error) { return nil, nil })
	r.set.Peers.Handle(kafkaMethod, r.takeKafkaRequest)
	return r.enterCluster(ctx)
}

func (r *raftMember) OpenLog(ctx context.Context) (mode.Parts, error) {
	l, parts, err := r.local.OpenBroker(r.clusterOptions())
	if err != nil {
		return parts, err
	}
	r.broker, r.raft = l, l.Raft()
	r.replica = replica.New(r.Replication, replica.Source{Log: l, Advice: replica.RaftAdvice})
	if p := r.Replacement; p != nil && p.due {
		return parts, r.replaceData(ctx)
	}
	r.set.UseLog(l, r.replica, r.verifyFiles)
	parts.Replica, parts.Operator, parts.KafkaCluster = r.replica, raftOperator{r}, r.describeToKafka()
	parts.Forward, parts.DialLeader, parts.AskPurges = r.set.ForwardToLeader, r.set.TunnelToLeader, r.set.AskPurges
	parts.BeforePublishing, parts.HandOver = r.passOnIfUnfit, r.transferLead
	parts.Unfit, parts.ViewStopped, parts.RaftStatus = r.checkFitness, r.noteStopped, r.raftStatus
	parts.Reports = r.listReports
	return parts, nil
}

func (r *raftMember) Attach() (*dist.Cluster, error) { return nil, nil }

func (r *raftMember) Run(ground, stores *tasks.Group) {
	r.Metrics.MustRegister(raftOperator{r})
	r.serveViewRepairs()
	r.set.Serve(ground)
	stores.Run("comparison of the views", r.watchViews)
	stores.Run("the member's data", r.watchClones)
	stores.Run("verification of the stores", r.scrubStores)
}

func (r *raftMember) BeginTerm(ctx context.Context, t *mode.Term) error {
	return r.local.BeginTerm(ctx, t)
}
func (r *raftMember) Finish() error { return r.adoptClone() }

func (r *raftMember) RunTerm(t *mode.Term, parts *tasks.Group) {
	if t.Leads {
		parts.Run("rules of watermarks", func(ctx context.Context) error { return r.raiseWatermarks(ctx, t) })
		parts.Run("former leader", func(ctx context.Context) error {
			r.awaitFormerLeader(ctx)
			<-ctx.Done()
			return nil
		})
	}
}

// raiseWatermarks gives streams the newest watermark rules that all members support, and repeats that at each change of the members. Once
// for each term would not do: a rolling upgrade restarts the former leader last, which begins no new term.
func (r *raftMember) raiseWatermarks(ctx context.Context, t *mode.Term) error {
	for ctx.Err() == nil {
		_, changed := r.broker.Role()
		var retry <-chan time.Time
		if err := t.Database.RaiseWatermarks(ctx); err != nil && ctx.Err() == nil {
			r.Logger.Warn("streams still have the watermark rules of an earlier release", "error", err)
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

// Alarms raises the warnings of the cluster's status. They have addresses, flags and names, so they are for roles that monitor.
func (r *raftMember) Alarms(ctx context.Context, v httpapi.Viewer, raise mode.RaiseAlarm) {
	r.local.Alarms(ctx, v, raise)
	if v.Monitors() {
		RaiseWarnings(r.raftStatus(), raise)
	}
}

// enterCluster makes sure that the directory is a member's, or may become the first one. With --join it is admitted and pulls a clone.
func (r *raftMember) enterCluster(ctx context.Context) error {
	switch member, err := broker.IsMember(r.Dir.LogOptions()); {
	case err != nil || member:
		return err
	case len(r.Join) == 0 && r.Follow:
		return errs.New(errs.Invalid, "the first member of a cluster cannot run with --follow").WithHint("Add --join, or leave out --follow.")
	case len(r.Join) == 0:
		return r.checkFounder()
	case r.Dir.Has(backup.LogFolder) || slices.ContainsFunc(datadir.StoreFolders, r.Dir.Has):
		return errs.New(errs.Invalid, "--join needs an empty directory, and %s has a database that is not a member of a cluster", r.Dir.Path).
			WithHint("Choose another directory with --data. To make this database the first member of a new cluster, leave out --join.")
	}
	defer r.AnswerWhileOpening(ctx, errs.New(errs.Unavailable, "the node is joining a cluster").WithHint("It answers queries once it has copied the data."))()
	for {
		// The directory's random id makes the admission the same one after a crash.
		a, err := raft.Join(ctx, r.set.Peers, r.Join, r.set.Self(), r.Dir.Meta.ClusterID)
		if err != nil {
			return err
		}
		r.Logger.Info("admitted to the cluster", "member", a.ID)
		c, err := r.pullFromAny(ctx, a.ID, cloneSources(a, r.Join))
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
		if err := r.Dir.CompleteClone(c); err != nil {
			return err
		}
		return r.Dir.InstallClone()
	}
}

func (r *raftMember) clusterOptions() *broker.Cluster {
	var lag peerset.LagMeter
	return &broker.Cluster{Peers: r.set.Peers, Self: r.set.Self(), Join: r.Join, Keep: r.Keep, Warn: r.set.Warn,
		Former: r.Dir.Meta.FormerClusters, Resigning: r.SaveCounters,
		Report: func() raft.Report {
			applied := r.Tables.Position()
			report := raft.Report{Position: applied, Lag: lag.Measure(time.Now(), r.broker.End(), applied), Age: r.replica.Age(), Notes: r.set.Notes(),
				Damage: r.storeDamage(), Lacks: r.repair.findLack()}
			r.ReportViews(&report)
			if r.WithoutViews {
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

// storeDamage describes the damage in this member's stores, or returns "". The log reports its own damage separately. A damaged checkpoint
// of the circuits counts too, because a view over expired rows cannot be computed again.
func (r *raftMember) storeDamage() string {
	if folder := r.Disk.FindDamagedStore(); folder != "" {
		return "the store " + folder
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
	const anyVoter = 0 // Raft chooses the successor.
	if err := r.raft.Transfer(ctx, anyVoter); err != nil {
		r.Logger.Warn("the leadership was not handed over", "error", cmp.Or(context.Cause(ctx), err))
	}
}

// passOnIfUnfit hands the leadership over if this member cannot continue a publication and another one might. It does so only once until
// it is fit again, because the others may be unable too and would hand it back for ever.
func (r *raftMember) passOnIfUnfit(ctx context.Context) {
	switch unfit := r.Publisher.Unfit(ctx); {
	case ctx.Err() != nil:
	case unfit == nil:
		r.passedOn = false
	case !r.passedOn:
		r.passedOn = true
		r.Logger.Warn("another member is asked to lead", "reason", unfit)
		handing, cancel := context.WithTimeout(context.WithoutCancel(ctx), mode.ResignWithin)
		defer cancel()
		r.transferLead(handing)
	}
}

// kafkaMethod carries a Kafka request that a follower has forwarded.
const kafkaMethod = "node.Kafka"

func (r *raftMember) takeKafkaRequest(ctx context.Context, request []byte) ([]byte, error) {
	ks := r.Kafka()
	if ks == nil {
		return nil, log.ErrNotLeader
	}
	return ks.Forwarded(ctx, request)
}

// describeToKafka returns the cluster as the Kafka server sees it.
func (r *raftMember) describeToKafka() *kafka.Cluster {
	return &kafka.Cluster{Replicated: r.broker, Stale: r.replica.MayLogIn,
		Forward: func(ctx context.Context, leader log.Member, request []byte) ([]byte, error) {
			return r.set.Peers.Call(ctx, leader.Addresses.Cluster, kafkaMethod, request)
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
