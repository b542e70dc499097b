package node

import (
	"context"
	"fmt"

	"github.com/miracledb/miracledb/sql/dist"
)

// openShards makes a node of a sharded cluster a coordinator and a worker of distributed queries. Both outlast its terms.
func (n *Node) openShards() {
	if !n.config.sharded() {
		return
	}
	n.Versions.Keep = dist.KeepCuts
	n.shards = dist.Open(dist.Options{Database: fmt.Sprint(n.dir.meta.origin), Shard: n.config.Shard, Peers: n.peers,
		Members: n.shardMembers, Versions: n.Versions, Catalog: n.Catalog,
		Work: func(ctx context.Context, v dist.Version, task *dist.Task) (dist.Rows, error) {
			return n.term().database.Work(ctx, v, task)
		}})
	n.onClose(n.shards.Close)
}
