package node

import (
	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/server/runner"
	"github.com/miracledb/miracledb/sql/session"
)

// MemberOptions returns what a second runner over the node's log, and its feed, need besides their stores.
func (n *Node) MemberOptions() (runner.Options, feed.Options) {
	return runner.Options{Replicated: true, Catalog: newCatalog(), Codec: n.codec, Compile: n.compile, LargeTick: n.config.Spill.Tick, Clock: n.config.Log.Clock},
		feed.Options{Codec: n.codec, Query: n.live}
}

// TermDatabase returns the database of the present term.
func (n *Node) TermDatabase() *session.Database { return n.term().database }
