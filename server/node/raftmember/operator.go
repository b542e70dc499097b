package raftmember

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/log/raft"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/server/node/peerset"
	"github.com/miracledb/miracledb/sql/session"
)

// raftOperator implements httpapi.Cluster for a Raft cluster, and collects its metrics.
type raftOperator struct{ *raftMember }

// Status describes each member as of its last report to this one, and lists the warnings.
func (o raftOperator) Status(ctx context.Context) (httpapi.ClusterStatus, error) {
	s, err := o.raft.Status(ctx)
	out := httpapi.ClusterStatus{Leader: s.Leader, Term: s.Term, Self: s.Self, Warnings: []httpapi.Alarm{}}
	for _, m := range s.Members {
		member := httpapi.ClusterMember{ID: m.ID, Role: m.Role, Reachable: m.Reachable, Addresses: m.Addresses, Version: m.Version, Level: m.Level, Shard: "1/1", StoppedViews: peerset.StoppedViews(m)}
		if m.Heard {
			member.Position, member.Lag = m.Report.Position.String(), new(m.Lag.Round(time.Millisecond).Seconds())
		}
		// Age is the time since the member's tables were last known to be current. The report itself is m.Contact old.
		if m.Heard && m.Report.Age < session.UnknownAge {
			member.Age = new((m.Report.Age + m.Contact).Round(time.Millisecond).Seconds())
		}
		out.Members = append(out.Members, member)
	}
	raise := mode.AppendAlarms(&out.Warnings)
	if s.Leader == 0 {
		raise("error", "the cluster has no leader that this member knows, so it accepts no writes", raft.MajorityHint)
	}
	RaiseWarnings(s, raise)
	// RaiseWarnings advises removing a member that is lost. If it is the last one with the old release, its removal ends a rolling upgrade,
	// and no member can go back to that release. The operator is warned of that too.
	for _, m := range out.Members {
		if warning, ends := out.UpgradeEndsWithout(m.ID); ends && !m.Reachable {
			out.Warnings = append(out.Warnings, warning)
		}
	}
	return out, err
}

// fitnessHints has an entry for each reason why a member is not fit to lead, with what to do about it.
var fitnessHints = map[raft.Fitness]string{
	raft.Damaged: "It repairs itself from the others. If this warning stays: " + broker.MemberRemedy,
	raft.Unable:  "",
	raft.Skewed:  raft.ClockHint,
}

// ArchiveStopped reports whether some member runs with --archive while the leader does not. Only the leader archives.
func ArchiveStopped(s raft.Status) bool {
	has := func(m raft.MemberStatus) bool { return cmp.Or(m.Report.Notes["--archive"], "unset") != "unset" }
	return slices.ContainsFunc(s.Members, has) &&
		slices.ContainsFunc(s.Members, func(m raft.MemberStatus) bool { return m.ID == s.Leader && m.Report.Notes["--archive"] == "unset" })
}

// RaiseWarnings raises what is wrong with single members, and what differs between them.
func RaiseWarnings(s raft.Status, raise func(severity, message, hint string)) {
	voters := 0
	for _, m := range s.Members {
		if m.Voter {
			voters++
		}
		warn := func(hint, format string, args ...any) {
			raise("warning", fmt.Sprintf("member %d ", m.ID)+fmt.Sprintf(format, args...), hint)
		}
		hint := cmp.Or(errs.HintOf(m.Problem), fmt.Sprintf("Start it again. If it is permanently lost, run `miracledb cluster remove %d` before another node joins.", m.ID))
		switch {
		case m.Role == raft.RoleJoining:
			warn("It is removed after ten minutes in which it copies nothing.", "was admitted and has not started yet")
		case !m.Reachable:
			warn(hint, "is not reachable: %v", cmp.Or(m.Problem, errors.New("it does not answer")))
		case m.Problem != nil:
			warn("", "has no vote: %v", m.Problem)
		case m.Lag > peerset.WarnLag:
			warn("", "is %s behind", m.Lag.Round(time.Second))
		}
		if !m.Reachable {
			continue
		}
		isUnableByChoice := m.Follow && m.Verdict.Fitness == raft.Unable // A member with --follow is not meant to lead.
		if hint, unfit := fitnessHints[m.Verdict.Fitness]; unfit && !isUnableByChoice {
			warn(hint, "should not lead: %s", m.Verdict.Reason)
		}
		if m.Report.Damage != "" && m.Verdict.Fitness != raft.Damaged { // The verdict names only the worst problem.
			warn(fitnessHints[raft.Damaged], "has damaged data: %s", m.Report.Damage)
		}
		if m.Skew.Abs() >= raft.WarnSkew {
			warn(raft.ClockHint, "has a clock that differs from member %d's by %s", s.Self, m.Skew.Abs().Round(time.Second))
		}
		if names := peerset.StoppedViews(m); names != nil {
			warn("Its /v1/health has the reasons.", "has stopped the views %q", names)
		}
	}
	if s.Shortage != nil {
		raise("error", s.Shortage.Error(), errs.HintOf(s.Shortage))
	}
	if voters == 2 {
		raise("warning", "the cluster has two voters, and stops when either fails", "Add a third node with --join.")
	}
	if ArchiveStopped(s) {
		raise("error", fmt.Sprintf("nothing is archived, because the leader, member %d, runs without --archive", s.Leader),
			"Give every member the same --archive. Until then, move the lead with `miracledb cluster transfer`.")
	}
	for _, d := range peerset.Differences(s.Members) {
		raise("warning", d, "Make them equal and restart one member at a time. Until then a failover changes the cluster's behavior.")
	}
}

// Transfer: see httpapi.Cluster.
func (o raftOperator) Transfer(ctx context.Context, to uint64) error {
	err := o.raft.Transfer(ctx, to)
	if err == nil {
		o.auditChange(ctx, fmt.Sprintf("leadership was handed to member %d", o.raft.State().Leader))
	}
	return err
}

// Remove: see httpapi.Cluster.
func (o raftOperator) Remove(ctx context.Context, id uint64) error {
	err := o.raft.Remove(ctx, id)
	if err == nil {
		o.auditChange(ctx, fmt.Sprintf("member %d was removed", id))
	}
	return err
}

func (o raftOperator) auditChange(ctx context.Context, detail string) {
	o.Logger.Info(detail)
	o.Audit(ctx, detail)
}

func memberDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("miracledb_cluster_member_"+name, help, []string{"member"}, nil)
}

var (
	termDesc      = prometheus.NewDesc("miracledb_cluster_term", "Raft's term, which rises with each election.", nil, nil)
	leaderDesc    = prometheus.NewDesc("miracledb_cluster_leader", "The leader's member id; 0 while this node knows none.", nil, nil)
	electionsDesc = prometheus.NewDesc("miracledb_cluster_elections_total", "Leaders that this node has seen since its start.", nil, nil)
	membersDesc   = prometheus.NewDesc("miracledb_cluster_members", "Members by role: leader, follower, learner or joining.", []string{"role"}, nil)
	upDesc        = memberDesc("up", "1 if the member has reported to this node within the election timeout.")
	lagDesc       = memberDesc("lag_seconds", "How far the member's tables are behind the commits that this node knows.")
	skewDesc      = memberDesc("clock_skew_seconds", "How far the member's clock is ahead of this node's.")
)

// Describe is prometheus.Collector's.
func (raftOperator) Describe(c chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{termDesc, leaderDesc, electionsDesc, membersDesc, upDesc, lagDesc, skewDesc} {
		c <- d
	}
}

// Collect is prometheus.Collector's.
func (o raftOperator) Collect(c chan<- prometheus.Metric) {
	s, err := o.raft.Status(context.Background())
	if err != nil {
		return
	}
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		c <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	gauge(termDesc, float64(s.Term))
	gauge(leaderDesc, float64(s.Leader))
	c <- prometheus.MustNewConstMetric(electionsDesc, prometheus.CounterValue, float64(s.Elections))
	roles := map[string]float64{raft.RoleLeader: 0, raft.RoleFollower: 0, raft.RoleLearner: 0, raft.RoleJoining: 0}
	for _, m := range s.Members {
		id := strconv.FormatUint(m.ID, 10)
		roles[m.Role]++
		up := 0.0
		if m.Reachable {
			up = 1
		}
		gauge(upDesc, up, id)
		if m.Heard {
			gauge(lagDesc, m.Lag.Seconds(), id)
			gauge(skewDesc, m.Skew.Seconds(), id)
		}
	}
	for role, n := range roles {
		gauge(membersDesc, n, role)
	}
}

// Check compares the data of all members. The leader appends a Position for the check, and each member computes a digest of every
// relation there. A member whose views differ from the majority's is told so, and repairs itself.
func (o raftOperator) Check(ctx context.Context) (c httpapi.ClusterCheck, err error) {
	at, err := o.set.CheckCut(ctx, raft.MajorityHint)
	if err != nil {
		return c, err
	}
	members := o.broker.Members()
	results := o.set.GatherDigests(ctx, at, members)
	o.reportDiffering(ctx, members, results)
	// A leader that finds damage in its own files hands over at once, which may cancel ctx. The answers that report damage are kept, and
	// the other errors are replaced by one that explains the interruption.
	for i := range results {
		if r := &results[i]; ctx.Err() != nil && r.Err != nil && !errs.Is(r.Err, errs.Corrupt) {
			r.Err = errs.New(errs.Unavailable, "the check was interrupted by a stop or a change of leader, which follows when a leader finds damage: run the check again")
		}
	}
	return peerset.CompareDigests(at, results), nil
}
