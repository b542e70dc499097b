package node

import (
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/losses"
	"github.com/miracledb/miracledb/views/catalog"
)

// announceLosses makes reads fail wherever the data directory lacks rows: the directory has recorded that records were lost, or it has one
// shard and the node runs without the others. Every opening of a node calls it, so no query can mistake one shard for the whole database.
func (n *Node) announceLosses() {
	var alone log.Shard
	if n.shards == nil {
		alone = n.dir.Meta.Shard
	}
	n.streams.Announce(n.Catalog, n.dir.Meta.Lost, alone)
}

// noteRejected counts the records that could not enter a relation, for the metrics and the alarms.
func (n *Node) noteRejected(rel *catalog.Relation, records int) {
	n.metrics.countRejected(rel, records)
	n.streams.NoteRejected(rel, records)
}

func (n *Node) reportStreams() losses.Report { return n.streams.Report(n.Catalog.Current()) }
