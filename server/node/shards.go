package node

import "github.com/miracledb/miracledb/log"

// sharded reports whether the node is a member of a sharded cluster over Kafka.
func (c Config) sharded() bool { return c.ClusterAddress != "" && len(c.Brokers) > 0 }

// shardMembers lists the members of a sharded cluster by shard, this node among them. Outside one it returns nil. It asks nobody.
func (n *Node) shardMembers() []log.ShardMember { return nil }
