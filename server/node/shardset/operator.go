package shardset

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/raft"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/server/node/peerset"
	"github.com/miracledb/miracledb/sql/session"
)

// Operator implements httpapi.Cluster for shards without a writer.
type Operator struct{ *Set }

// Status: see httpapi.Cluster.
func (o Operator) Status(context.Context) (httpapi.ClusterStatus, error) {
	out := httpapi.ClusterStatus{Warnings: []httpapi.Alarm{}}
	for _, m := range o.Members() {
		h := o.reports.of(m.ID)
		member := httpapi.ClusterMember{ID: m.ID, Role: raft.RoleFollower, Reachable: m.Reachable, Addresses: m.Addresses, Version: m.Version, Shard: m.Shard.String(),
			StoppedViews: peerset.StoppedViews(raft.MemberStatus{Report: h.Report})}
		if m.Self {
			out.Self = m.ID
		}
		if m.Writer {
			member.Role = raft.RoleLeader
		} else if m.Reachable && !m.Serving {
			member.Role = raft.RoleJoining
		}
		if !h.Position.IsZero() {
			member.Position, member.Lag = h.Position.String(), new(h.Lag.Round(time.Millisecond).Seconds())
		}
		if !h.at.IsZero() && h.Age < session.UnknownAge {
			member.Age = new((h.Age + time.Since(h.at)).Round(time.Millisecond).Seconds())
		}
		out.Members = append(out.Members, member)
	}
	o.RaiseWarnings(mode.AppendAlarms(&out.Warnings))
	return out, nil
}

// RaiseWarnings raises what is wrong with members and shards.
func (s *Set) RaiseWarnings(raise mode.RaiseAlarm) {
	members := s.Members()
	var statuses []raft.MemberStatus
	for _, m := range members {
		h := s.reports.of(m.ID)
		status := raft.MemberStatus{Member: m.Member, Reachable: m.Reachable, Report: h.Report}
		statuses = append(statuses, status)
		warn := func(hint, format string, args ...any) {
			raise("warning", fmt.Sprintf("member %d at %s ", m.ID, m.Addresses.Cluster)+fmt.Sprintf(format, args...), hint)
		}
		switch {
		case !m.Reachable:
			warn(cmp.Or(errs.HintOf(h.fault), "A member that has stopped leaves the list within seconds."), "is not reachable: %v", cmp.Or(h.fault, errors.New("it does not answer")))
		case h.Lag > peerset.WarnLag:
			warn("", "is %s behind", h.Lag.Round(time.Second))
		}
		if n := len(h.Streams.Lost); n > 0 {
			warn("/v1/health names them. Keep the other replicas of those rows running.", "has lost rows of %d streams", n)
		}
		if names := peerset.StoppedViews(status); names != nil {
			warn("Its /v1/health has the reasons.", "has stopped the views %q", names)
		}
	}
	missing, complete := missingShards(members)
	for _, shards := range missing {
		severity := "error"
		if complete {
			severity = "warning"
		}
		raise(severity, fmt.Sprintf("no member that has caught up holds shard %v", shards), "Queries of sharded relations need a member for each shard of one set. Start one with that --shard.")
	}
	for _, d := range peerset.Differences(statuses) {
		raise("warning", d, "Make them equal and restart one member at a time. Until then a failover changes the cluster's behavior.")
	}
}

// shardList prints some shards of one set.
type shardList []log.Shard

func (l shardList) String() string {
	const most = 8
	text := ""
	for i, s := range l[:min(len(l), most)] {
		if i > 0 {
			text += ", "
		}
		text += s.String()
	}
	if len(l) > most {
		text += fmt.Sprintf(" and %d more", len(l)-most)
	}
	return text
}

// missingShards returns the shards that no member serves, for each set, and whether some set is complete. A set is all shards with the same
// Count, such as 0/2 and 1/2. members must be sorted by that Count.
func missingShards(members []log.ShardMember) (missing []shardList, complete bool) {
	var counts []int32
	served := map[log.Shard]bool{}
	for _, m := range members {
		counts = append(counts, m.Shard.Count)
		served[m.Shard] = served[m.Shard] || m.Serving
	}
	for _, count := range slices.DeleteFunc(slices.Compact(counts), func(count int32) bool { return count == 0 }) {
		var lacking shardList
		for i := range count {
			if s := log.ShardOf(i, count); !served[s] {
				lacking = append(lacking, s)
			}
		}
		complete = complete || lacking == nil
		if lacking != nil {
			missing = append(missing, lacking)
		}
	}
	return missing, complete
}

// IsComplete reports whether a member serves each shard of the set with so many shards.
func IsComplete(members []log.ShardMember, count int32) bool {
	_, complete := missingShards(slices.DeleteFunc(slices.Clone(members), func(m log.ShardMember) bool { return m.Shard.Count != count }))
	return complete
}

// AreAllComplete reports whether a member serves each shard of every set that has a member.
func AreAllComplete(members []log.ShardMember) bool {
	missing, _ := missingShards(members)
	return missing == nil
}

// Transfer: see httpapi.Cluster.
func (Operator) Transfer(context.Context, uint64) error {
	return errs.New(errs.Unsupported, "cluster transfer is not supported in a sharded cluster").WithHint("Stop the writer: another member takes over at once.")
}

// Remove: see httpapi.Cluster.
func (Operator) Remove(context.Context, uint64) error {
	return errs.New(errs.Unsupported, "cluster remove is not supported in a sharded cluster").WithHint("A member leaves the cluster when it stops.")
}

// Check: see httpapi.Cluster.
func (Operator) Check(context.Context) (httpapi.ClusterCheck, error) {
	return httpapi.ClusterCheck{}, errs.New(errs.Unsupported, "cluster check is not supported on restored shards").WithHint("Use `miracledb backup verify`.")
}

// RaiseStreamFaults raises the alarms about the streams of the other members.
func (s *Set) RaiseStreamFaults(v httpapi.Viewer, raise mode.RaiseAlarm) {
	for _, m := range s.Members() {
		if m.Reachable && !m.Self {
			s.reports.of(m.ID).Streams.Raise(s.o.Catalog.Current(), v, fmt.Sprintf("member %d with shard %v", m.ID, m.Shard), raise)
		}
	}
}
