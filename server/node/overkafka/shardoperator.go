package overkafka

import (
	"context"
	"slices"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/server/node/peerset"
	"github.com/miracledb/miracledb/server/node/shardset"
)

// kafkaShardOperator implements httpapi.Cluster for a sharded cluster over Kafka, which has a writer.
type kafkaShardOperator struct {
	shardset.Operator
	shard *kafkaShard
}

// Status: see httpapi.Cluster.
func (o kafkaShardOperator) Status(ctx context.Context) (httpapi.ClusterStatus, error) {
	out, err := o.Operator.Status(ctx)
	term, writer := o.shard.member.Writer()
	var first []httpapi.Alarm
	raise := mode.AppendAlarms(&first)
	if writer.ID == 0 {
		raise("error", "the cluster has no writer that this member knows, so it accepts no writes", noWriterHint)
	}
	o.shard.raiseGroupFault(raise)
	out.Term, out.Leader, out.Warnings = term, writer.ID, slices.Insert(out.Warnings, 0, first...)
	return out, err
}

// Check compares the replicas of each shard, and all members in the relations that are not sharded.
func (o kafkaShardOperator) Check(ctx context.Context) (httpapi.ClusterCheck, error) {
	at, err := o.CheckCut(ctx, noWriterHint)
	if err != nil {
		return httpapi.ClusterCheck{}, err
	}
	members := o.Members()
	results := o.GatherDigests(ctx, at, o.shard.member.Members())
	for i := range results {
		if j := slices.IndexFunc(members, func(m log.ShardMember) bool { return m.ID == results[i].ID }); j >= 0 {
			results[i].Shard = members[j].Shard
		}
	}
	snap := o.shard.Catalog.Current()
	return peerset.CompareShards(at, results, func(id delta.RelationID) bool {
		rel, ok := snap.ByID(id)
		return !ok || snap.Sharded(rel)
	}), ctx.Err()
}
