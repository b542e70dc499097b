package mode

import (
	"context"
	"math"
	"net"
	"time"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/log/kafka"
	"github.com/miracledb/miracledb/log/raft"
	"github.com/miracledb/miracledb/server/node/datadir"
	"github.com/miracledb/miracledb/server/node/replica"
	"github.com/miracledb/miracledb/server/node/tasks"
	"github.com/miracledb/miracledb/server/node/tunnel"
	"github.com/miracledb/miracledb/sql/admin"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/views/catalog"
)

// Mode is one way to run a node: where its log is, and which other nodes share that log. The methods are listed in the order in which
// the node calls them.
type Mode interface {
	// Traits never change.
	Traits() Traits
	// Enter prepares the data directory and connects to other nodes. The listeners are open, and the stores are not.
	Enter(ctx context.Context) error
	// OpenLog opens the log, and passes its Close to Env.OnClose.
	OpenLog(ctx context.Context) (Parts, error)
	// Attach opens the parts that need the catalog and the schema registry. shards is nil unless queries run across shards.
	Attach() (shards *dist.Cluster, err error)
	// Run starts the goroutines that outlast terms. ground is the group of the log, which stops after that of the stores.
	Run(ground, stores *tasks.Group)
	// BeginTerm is the last step before a term serves clients. The first call calls Env.EndRecovery.
	BeginTerm(ctx context.Context, t *Term) error
	// RunTerm starts the goroutines that end with the term.
	RunTerm(t *Term, parts *tasks.Group)
	// Alarms raises the alarms that the viewer may see.
	Alarms(ctx context.Context, v httpapi.Viewer, raise RaiseAlarm)
	// Finish runs after the log has stopped.
	Finish() error
	// AfterFailure gets the error that ends the node or keeps it from opening, and returns it or ErrReopen.
	AfterFailure(error) error
}

// ErrReopen ends Run when a clone is ready to replace the node's data. Opening the node again installs it.
var ErrReopen = errs.New(errs.Unavailable, "the node must be opened again")

// ErrNoPeers is the answer of a follower over a Kafka cluster, which has no connection to the writer.
var ErrNoPeers = errs.New(errs.Unsupported, "a follower of a Kafka cluster is read-only")

// Traits are the facts about a mode on which the code of all modes may depend.
type Traits struct {
	// Solitary: no other process reads or writes the log.
	Solitary bool
	// ServesKafka: the node has Kafka listeners.
	ServesKafka bool
	// ExternalLog: the log is in a Kafka cluster, whose clients write to it directly.
	ExternalLog bool
	// FailsOver: the node may be a follower, so a leader's terms end.
	FailsOver bool
	// SharedTicks: all nodes end their ticks at the same Positions. It is runner.Options.Replicated.
	SharedTicks bool
	// Frozen: the log never grows.
	Frozen bool
	// FenceDelay is how long a leader's failure may precede the news that the leader was replaced.
	FenceDelay time.Duration
}

// Parts are what a mode gives to its node. A mode replaces some defaults of NewParts.
type Parts struct {
	Log Log
	// Files is the part of the log that is stored in the data directory.
	Files LogFiles
	// Replica reports who leads, and how far this node is behind. It is nil unless the node fails over: the node then leads forever.
	Replica *replica.Replica
	// Operator and KafkaCluster are nil where the mode has no such cluster, as the options that take them allow.
	Operator     httpapi.Cluster
	KafkaCluster *kafka.Cluster

	// SchemasReadOnly is why the schema registry refuses writes; nil: it accepts them.
	SchemasReadOnly error
	// LoadSchemas is httpapi.Options.LoadSchemas.
	LoadSchemas func(ctx context.Context, ids []int32) error
	// IncompleteLogHint is the remedy for stores that the log cannot rebuild; "": the remedy of a log in the data directory.
	IncompleteLogHint string
	// DatabaseID identifies the database in backups.
	DatabaseID func() string
	// JoinBackupSet is backup.CreateOptions.Join.
	JoinBackupSet func(context.Context, string, log.Position) (time.Time, log.Position, error)
	// Outage returns why a leader cannot write; nil: it can.
	Outage func() error
	// Unfit returns why a follower should get no clients, although it answers; nil: it is fit.
	Unfit func() error
	// RelationDefined is called for each new definition of a relation.
	RelationDefined func(before, after *catalog.Relation)
	// ViewStopped is called when a materialized view stops.
	ViewStopped func(hasPast bool)
	// Forward appends a batch to one of the node's own topics through the leader.
	Forward func(ctx context.Context, topic string, batch []byte) error
	// DialLeader opens a tunnel to the leader for a client of this node. Errors: Unsupported (this node has no peers), Unavailable.
	DialLeader func(context.Context, tunnel.Client) (net.Conn, error)
	// AskPurges asks all members how far they have purged erased keys. It is nil if the node is alone.
	AskPurges func(context.Context) []admin.PurgeProgress
	// Reports returns the last report of each member that can be reached, this node's among them. It is nil outside a cluster.
	Reports func() []raft.Report
	// RaftStatus is empty outside a Raft cluster.
	RaftStatus func() raft.Status
	// BeforePublishing runs before a leader starts its publications, and HandOver before a leader stops in order.
	BeforePublishing, HandOver func(context.Context)
}

// NewParts returns the parts of a node that is alone with a log which has no files in its directory.
func NewParts(l Log, dir *datadir.Dir) Parts {
	return Parts{
		Log:              l,
		Files:            noLogFiles{},
		LoadSchemas:      func(context.Context, []int32) error { return nil },
		DatabaseID:       func() string { return dir.Meta.ClusterID },
		Outage:           func() error { return nil },
		Unfit:            func() error { return nil },
		RelationDefined:  func(_, _ *catalog.Relation) {},
		ViewStopped:      func(bool) {},
		Forward:          func(context.Context, string, []byte) error { return ErrNoPeers },
		DialLeader:       func(context.Context, tunnel.Client) (net.Conn, error) { return nil, ErrNoPeers },
		RaftStatus:       func() raft.Status { return raft.Status{} },
		BeforePublishing: func(context.Context) {},
		HandOver:         func(context.Context) {},
	}
}

// Log is the node's log: its own, or a Kafka cluster.
type Log interface {
	httpapi.Log
	AdmitTxns(log.TxnHook)
	RefuseUntil(ready <-chan struct{})
	Run(context.Context) error
	Close() error
}

// LogFiles is what a node asks of the log's files in its data directory. *broker.Broker implements it.
type LogFiles interface {
	Usage() []broker.Usage
	Damages() []broker.Damage
	Verify(context.Context) error
	Holds() []log.Hold
	Room() limit.Bytes
	CheckRoom() error
	Checkpoint(context.Context) error
	ReplayThrough(log.Position) error
	Covered(*broker.Linked, log.Position) []broker.Prefix
}

// noLogFiles stands for a log in a Kafka cluster.
type noLogFiles struct{}

func (noLogFiles) Usage() []broker.Usage                                { return nil }
func (noLogFiles) Damages() []broker.Damage                             { return nil }
func (noLogFiles) Verify(context.Context) error                         { return nil }
func (noLogFiles) Holds() []log.Hold                                    { return nil }
func (noLogFiles) Room() limit.Bytes                                    { return math.MaxInt64 }
func (noLogFiles) CheckRoom() error                                     { return nil }
func (noLogFiles) Checkpoint(context.Context) error                     { return nil }
func (noLogFiles) ReplayThrough(log.Position) error                     { return nil }
func (noLogFiles) Covered(*broker.Linked, log.Position) []broker.Prefix { return nil }
