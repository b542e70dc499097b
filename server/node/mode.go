package node

import (
	"context"
	"math"
	"net"
	"time"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/connectors/publish"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/log/kafka"
	"github.com/miracledb/miracledb/log/raft"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/views/catalog"
)

// mode is one way to run a node: where its log is, and which other nodes share that log. The methods are listed in the order in which
// the node calls them.
type mode interface {
	// enter prepares the data directory and connects to other nodes. The listeners are open, and the stores are not.
	enter(ctx context.Context) error
	// openLog opens the log, and passes it to Node.useLog.
	openLog(ctx context.Context) error
	// attach opens the parts that need the catalog and the schema registry.
	attach() error
	// run starts the goroutines that outlast terms. The ground group stops after the stores' group.
	run(ground, stores *group)
	// beginTerm is the last step before a term serves clients. The first call closes Node.recovered.
	beginTerm(ctx context.Context, t *term) error
	// runTerm starts the goroutines that end with the term.
	runTerm(t *term, parts *group)
	// alarms raises the alarms that the viewer may see.
	alarms(ctx context.Context, v httpapi.Viewer, raise raiseAlarm)
	// finish runs after the log has stopped.
	finish() error
}

// chooseMode is the only place that decides by the flags how a node runs. The mode sets the node's traits.
func chooseMode(n *Node) mode {
	switch c := n.config; {
	case c.kafkaMember():
		return newKafkaShard(n)
	case c.restoredSet():
		return newRestoredShard(n)
	case c.clustered():
		return newRaftMember(n)
	case len(c.Brokers) > 0 && c.Follow:
		return newKafkaFollower(n)
	case len(c.Brokers) > 0:
		return newKafkaWriter(n)
	}
	return newSingle(n)
}

// traits are the facts about a mode on which the code of all modes may depend.
type traits struct {
	// solitary: no other process reads or writes the log.
	solitary bool
	// servesKafka: the node has Kafka listeners.
	servesKafka bool
	// externalLog: the log is in a Kafka cluster, whose clients write to it directly.
	externalLog bool
	// failsOver: the node may be a follower, so a leader's terms end.
	failsOver bool
	// sharedTicks: all nodes end their ticks at the same Positions. It is runner.Options.Replicated.
	sharedTicks bool
	// frozen: the log never grows.
	frozen bool
	// fenceDelay is how long a leader's failure may precede the news that the leader was replaced.
	fenceDelay time.Duration
}

// modeParts are the parts that only some modes have. A mode replaces the defaults of newModeParts while it opens.
type modeParts struct {
	// files is the part of the log that is stored in the data directory.
	files logFiles
	// roles reports who leads, and replica how far this node is behind. replica is nil unless the node fails over.
	roles   log.Replicated
	replica *replica
	// operator, kafkaCluster and shards are nil where the mode has no such cluster, as the options that take them allow.
	operator     httpapi.Cluster
	kafkaCluster *kafka.Cluster
	shards       *dist.Cluster

	// schemasReadOnly is why the schema registry refuses writes; nil: it accepts them.
	schemasReadOnly error
	// loadSchemas is httpapi.Options.LoadSchemas.
	loadSchemas func(ctx context.Context, ids []int32) error
	// incompleteLogHint is the remedy for stores that the log cannot rebuild; "": the remedy of a log in the data directory.
	incompleteLogHint string
	// databaseID identifies the database in backups.
	databaseID func() string
	// joinBackupSet is backup.CreateOptions.Join.
	joinBackupSet func(context.Context, string, log.Position) (time.Time, log.Position, error)
	// outage returns why a leader cannot write; nil: it can.
	outage func() error
	// unfit returns why a follower should get no clients, although it answers; nil: it is fit.
	unfit func() error
	// relationDefined is called for each new definition of a relation.
	relationDefined func(before, after *catalog.Relation)
	// viewStopped is called when a materialized view stops.
	viewStopped func(hasPast bool)
	// forward appends a batch to one of ownTopics through the leader.
	forward func(ctx context.Context, topic string, batch []byte) error
	// dialLeader opens a tunnel to the leader for a client of this node. Errors: Unsupported (this node or the leader has no tunnels), Unavailable.
	dialLeader func(context.Context, tunneledClient) (net.Conn, error)
	// raftStatus is empty outside a Raft cluster.
	raftStatus func() raft.Status
	// verify checks the stored checksums, for a check of the cluster.
	verify func(context.Context) error
	// afterFailure gets the error that ends the node, and returns it or ErrReopen.
	afterFailure func(error) error
	// beforePublishing runs before a leader starts its publications, and handOver before a leader stops in order.
	beforePublishing, handOver func(context.Context)
}

func newModeParts(n *Node) modeParts {
	return modeParts{
		files:            noLogFiles{},
		loadSchemas:      func(context.Context, []int32) error { return nil },
		databaseID:       func() string { return n.dir.meta.ClusterID },
		outage:           func() error { return nil },
		unfit:            func() error { return nil },
		relationDefined:  func(_, _ *catalog.Relation) {},
		viewStopped:      func(bool) {},
		forward:          func(context.Context, string, []byte) error { return errNoPeers },
		dialLeader:       func(context.Context, tunneledClient) (net.Conn, error) { return nil, errNoPeers },
		raftStatus:       func() raft.Status { return raft.Status{} },
		verify:           func(ctx context.Context) error { return n.files.Verify(ctx) },
		afterFailure:     func(err error) error { return err },
		beforePublishing: func(context.Context) {},
		handOver:         func(context.Context) {},
	}
}

// Log is the node's log: its own, or a Kafka cluster.
type Log interface {
	httpapi.Log
	publish.Log
	AdmitTxns(log.TxnHook)
	RefuseUntil(ready <-chan struct{})
	Run(context.Context) error
	Close() error
}

// useLog makes l the node's log, which the node closes. The node leads it forever, unless the mode then calls useReplica.
func (n *Node) useLog(l Log) {
	n.Log, n.roles = l, soleLeader{l}
	n.onClose(l.Close)
}

// soleLeader is the log.Replicated of a node that has one term.
type soleLeader struct{ log Log }

func (s soleLeader) Role() (log.Role, <-chan struct{}) {
	return log.Role{Self: 1, Leads: true, Log: s.log}, nil
}
func (s soleLeader) Members() []log.Member                         { return nil }
func (s soleLeader) Confirm(context.Context) (log.Position, error) { return s.log.End(), nil }

// logFiles is what a node asks of the log's files in its data directory. *broker.Broker implements it.
type logFiles interface {
	Usage() []broker.Usage
	Damages() []broker.Damage
	Verify(context.Context) error
	Holds() []log.Hold
	Room() limit.Bytes
	CheckRoom() error
	Checkpoint(context.Context) error
	Prove(log.Position) error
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
func (noLogFiles) Prove(log.Position) error                             { return nil }
func (noLogFiles) Covered(*broker.Linked, log.Position) []broker.Prefix { return nil }
