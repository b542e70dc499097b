package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/raft"
	"github.com/miracledb/miracledb/sql/session"
)

// shardOperator implements httpapi.Cluster for restored shards.
type shardOperator struct{ *shardSet }

// Status: see httpapi.Cluster.
func (o shardOperator) Status(context.Context) (httpapi.ClusterStatus, error) {
	out := httpapi.ClusterStatus{Warnings: []httpapi.Alarm{}}
	for _, m := range o.shardMembers() {
		h := o.reports.of(m.ID)
		member := httpapi.ClusterMember{ID: m.ID, Role: raft.RoleFollower, Reachable: m.Reachable, Addresses: m.Addresses, Version: m.Version, Shard: m.Shard.String(),
			StoppedViews: stoppedViews(raft.MemberStatus{Report: h.Report})}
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
	o.raiseWarnings(appendAlarms(&out.Warnings))
	return out, nil
}

const noWriterHint = "A member without --follow becomes the writer once it has caught up."

// raiseWarnings raises what is wrong with members and shards.
func (s *shardSet) raiseWarnings(raise raiseAlarm) {
	members := s.shardMembers()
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
		case h.Lag > warnLag:
			warn("", "is %s behind", h.Lag.Round(time.Second))
		}
		if n := len(h.Streams.Lost); n > 0 {
			warn("/v1/health names them. Keep the other replicas of those rows running.", "has lost rows of %d streams", n)
		}
		if names := stoppedViews(status); names != nil {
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
	for _, d := range differences(statuses) {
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

// missingShards returns the shards that nobody serves of each set that has a member, and whether one set lacks none.
func missingShards(members []log.ShardMember) (missing []shardList, complete bool) {
	var counts []int32
	served := map[log.Shard]bool{}
	for _, m := range members {
		counts, served[m.Shard] = append(counts, m.Shard.Count), served[m.Shard] || m.Serving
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

// Transfer: see httpapi.Cluster.
func (shardOperator) Transfer(context.Context, uint64) error {
	return errs.New(errs.Unsupported, "cluster transfer is not supported in a sharded cluster").WithHint("Stop the writer: another member takes over at once.")
}

// Remove: see httpapi.Cluster.
func (shardOperator) Remove(context.Context, uint64) error {
	return errs.New(errs.Unsupported, "cluster remove is not supported in a sharded cluster").WithHint("A member leaves the cluster when it stops.")
}

// Check: see httpapi.Cluster.
func (shardOperator) Check(context.Context) (httpapi.ClusterCheck, error) {
	return httpapi.ClusterCheck{}, errs.New(errs.Unsupported, "cluster check is not supported on restored shards").WithHint("Use `miracledb backup verify`.")
}

// kafkaShardOperator implements httpapi.Cluster for a sharded cluster over Kafka, which has a writer.
type kafkaShardOperator struct {
	shardOperator
	shard *kafkaShard
}

// Status: see httpapi.Cluster.
func (o kafkaShardOperator) Status(ctx context.Context) (httpapi.ClusterStatus, error) {
	out, err := o.shardOperator.Status(ctx)
	term, writer := o.shard.member.Writer()
	var first []httpapi.Alarm
	raise := appendAlarms(&first)
	if writer.ID == 0 {
		raise("error", "the cluster has no writer that this member knows, so it accepts no writes", noWriterHint)
	}
	o.shard.raiseGroupFault(raise)
	out.Term, out.Leader, out.Warnings = term, writer.ID, slices.Insert(out.Warnings, 0, first...)
	return out, err
}

// Check compares the replicas of each shard, and all members in the relations that are not sharded.
func (o kafkaShardOperator) Check(ctx context.Context) (httpapi.ClusterCheck, error) {
	at, err := o.checkCut(ctx, noWriterHint)
	if err != nil {
		return httpapi.ClusterCheck{}, err
	}
	members := o.shardMembers()
	results := o.gatherDigests(ctx, at, o.shard.member.Members())
	for i := range results {
		if j := slices.IndexFunc(members, func(m log.ShardMember) bool { return m.ID == results[i].id }); j >= 0 {
			results[i].shard = members[j].Shard
		}
	}
	snap := o.Catalog.Current()
	return compareShards(at, results, func(id delta.RelationID) bool {
		rel, ok := snap.ByID(id)
		return !ok || snap.Sharded(rel)
	}), ctx.Err()
}
