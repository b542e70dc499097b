package log

import (
	"context"

	"github.com/miracledb/miracledb/internal/errs"
)

// Addresses are where a member's listeners are reached, each as HOST:PORT. An empty one is a listener that the member lacks.
type Addresses struct {
	Cluster  string `json:"cluster,omitempty"`
	Kafka    string `json:"kafka,omitempty"`
	KafkaTLS string `json:"kafka_tls,omitempty"`
	PG       string `json:"postgresql,omitempty"`
	HTTP     string `json:"http,omitempty"`
	// HTTPS is set when the HTTP listener accepts TLS.
	HTTPS bool `json:"https,omitempty"`
}

// Member is one node of a cluster.
type Member struct {
	// ID is never reused, and is the node's Kafka broker id.
	ID        uint64    `json:"id"`
	Addresses Addresses `json:"addresses"`
	// Voter is false for a member that is still catching up, and always for one that only follows.
	Voter bool `json:"voter"`
	// Follow is set for a member that never leads.
	Follow bool `json:"follow,omitempty"`
	// Version is the release that the member runs, and Level is the format level that this release reads (see the constant Level).
	Version string `json:"version,omitempty"`
	Level   int    `json:"level,omitempty"`
}

// A level numbers the kinds of entries, records and properties that a release can read, so that a cluster can be upgraded one member at a
// time. A release that adds a kind raises Level, and writes that kind only once ClusterLevel has reached it.
const (
	// LevelChecked releases check the timestamps of produced batches, evict transactional ids, obey broker settings, and store groups.
	LevelChecked = 2
	// LevelOwnSettings releases report a broker's own settings apart from the defaults, repartition
	// merged views, and read definitions with catalog.WatermarkSemantics.
	LevelOwnSettings = 3
	// LevelExact releases read definitions with catalog.ExactSemantics.
	LevelExact = 4
	// Level is the level of this release.
	Level = LevelExact
)

// ClusterLevel returns the newest format level that the releases of all members can read. Without members, as on a single node, it is
// Level.
func ClusterLevel(members []Member) int {
	level := Level
	for _, m := range members {
		level = min(level, m.Level)
	}
	return level
}

// LevelOf returns the ClusterLevel of a log's members.
func LevelOf(l Log) int { return ClusterLevel(l.Members()) }

// CheckNeighbor fails if another member of a cluster runs a release that is too old to work beside this one. A release reads and writes
// what the one before it does, and no more. Errors: Unsupported.
func CheckNeighbor(self, other Member) error {
	if other.Level >= self.Level-1 {
		return nil
	}
	return errs.New(errs.Unsupported, "the member at %s runs %s, which is too old for a rolling upgrade to %s", other.Addresses.Cluster, other.Version, self.Version).
		WithHint("Stop all members, and start them with the new program.")
}

// Role is a node's role in one Raft term.
type Role struct {
	// Term is Kafka's leader epoch.
	Term uint64
	// Self is this node's member id.
	Self uint64
	// Leader has the id 0 while it is unknown.
	Leader Member
	// Leads is set once this node is the leader and has every append of earlier terms. Once cleared, it is not set again in the same term.
	Leads bool
	// Log is this term's handle, with all the methods of the log that returned it. Reads go to that log. Writes, which include properties,
	// bulks and Kafka transactions, fail with ErrNotLeader unless Leads is set, and for ever once that leadership has ended.
	Log Log
}

// Replicated is a Log of which other nodes may have copies. A single node always leads, and its Role.Log is the log itself. In a cluster the
// log itself is read-only, and writes go through Role.Log.
type Replicated interface {
	// Role returns the present role, and a channel that is closed when it or Members change.
	Role() (Role, <-chan struct{})
	// Members lists the cluster by id. A single node, and a follower of a Kafka cluster, has none.
	Members() []Member
	// Confirm waits until this node has every append that was acknowledged anywhere before the call, and returns a Position that covers
	// them. Without a leader it waits until ctx ends.
	Confirm(ctx context.Context) (Position, error)
}

var (
	// ErrNotLeader is in the error of a write that certainly has no effect, because this node does not lead or another leader has replaced
	// the write (Kafka NOT_LEADER_OR_FOLLOWER).
	ErrNotLeader = errs.New(errs.Unavailable, "this node is not the leader")
	// ErrUndecided is in the error of a write whose leader lost its majority before the outcome was known.
	ErrUndecided = errs.New(errs.Unknown, "the leader changed, and the outcome of the write is not known")
)
