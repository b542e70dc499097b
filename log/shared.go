package log

import (
	"context"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// RejectedHeader marks a record that no relation may take. The header's value is the reason.
const RejectedHeader = "miracledb.rejected"

// SharedLog is a Log whose partitions other programs also write directly, which is the case for a Kafka cluster. An append gets its Position
// only when its offsets are known, so Submit waits for the cluster, and the caller must not hold a lock that an admission hook takes.
type SharedLog interface {
	Log
	// CatchUp waits until every record that the topics had acknowledged before the call has a durable Position. Without topics it
	// waits for all. Errors: why one of the named topics cannot be read, or the cause of ctx.
	CatchUp(ctx context.Context, topics ...TopicID) error
	// Describe looks in the cluster for a topic that the log does not have.
	Describe(ctx context.Context, name string) (ClusterTopic, error)
	// Undeclared lists the topics of the cluster that the log does not have, with their names and sizes only.
	Undeclared(ctx context.Context) ([]ClusterTopic, error)
	// Peek returns a topic of the cluster, and a Log from which its committed records can be read. They have no Positions. Errors: NotFound, Denied.
	Peek(ctx context.Context, name string) (Log, Topic, error)
	// Holds reports whether the log's entries include a partition's records. They do not if its topic is Sharded and another Shard owns it.
	Holds(Partition) bool
	// LargestBatch is the size in bytes of the largest batch that a topic takes.
	LargestBatch(TopicID) int
	// ForkedAt is the Position up to which the log lacks the records of all relations, because it continues a backup. Otherwise it is zero.
	ForkedAt() Position
}

// ClusterTopic describes a topic of a SharedLog's Kafka cluster.
type ClusterTopic struct {
	Name       string
	Partitions int32 // 0: there is no such topic
	Records    int64 // an estimate
	// Own says that this database created the topic. If another database created it, Database names that one.
	Own      bool
	Database string
}

// Turn holds the callbacks by which the writer of an append takes part when a SharedLog orders it. The log calls both functions while Submit
// waits, after every record with a lower offset has passed its admission hook.
type Turn struct {
	// Check may refuse the append. It may be called several times.
	Check func() error
	// Take orders the append, as an admission hook does.
	Take AdmissionHook
	// First makes the append the first of those that the log orders together, because an append ordered between Check and Take could make
	// Take fail.
	First bool
}

// Need is what must happen before a SharedLog gives a Position to a batch that another program has produced to the cluster. The log asks the
// server for it, because the batch's schema, or the parent row of a foreign key, must be ordered first. The zero Need requires nothing.
type Need struct {
	// Topics are read to their current ends first.
	Topics []TopicID
	// Ready is closed when the log should ask again what the batch needs.
	Ready <-chan struct{}
	// Marks are facts about the batch's records, which are stored with its topic no later than the batch is ordered.
	Marks Marks
}

// Marks are named facts about a topic's records, which the log stores with the topic: for example, that a producer has deleted a row, or how
// keys are encoded. A mark that was given two different values has the value MixedMark.
type Marks map[string]string

// SetMark is the value of a mark that is only present or absent, and MixedMark that of a mark with conflicting values.
const (
	SetMark   = "\x01"
	MixedMark = "mixed"
)

// Add records a fact under a name. If the name already has another value, it gets MixedMark.
func (m Marks) Add(name, value string) {
	if before, has := m[name]; !has {
		m[name] = value
	} else if before != value {
		m[name] = MixedMark
	}
}

// Set adds a mark that needs no value.
func (m Marks) Set(name string) { m.Add(name, SetMark) }

// Has reports whether a mark has any value.
func (m Marks) Has(name string) bool { return m[name] != "" }

// producedWithin is how long a read waits for a Kafka cluster that does not answer.
const producedWithin = 10 * time.Second

// AwaitProduced is SharedLog.CatchUp for a read of any log. It passes over a topic that cannot be read, such as a deleted one, whose relation
// keeps the rows that it has. Errors: 57P03.
func AwaitProduced(ctx context.Context, l Log, topics ...TopicID) error {
	shared := l.Shared()
	if shared == nil {
		return nil
	}
	asking, cancel := context.WithTimeout(ctx, producedWithin)
	defer cancel()
	err := shared.CatchUp(asking, topics...)
	if err != nil && asking.Err() == nil {
		err = shared.CatchUp(asking)
	}
	if err != nil && ctx.Err() == nil {
		return errs.SQL(codes.CannotConnectNow, "cannot confirm that this node has the latest records: the Kafka cluster does not answer, or is far ahead").
			WithDetail("%v", err).WithHint("Check /v1/health, or accept older data with SET miracledb.read = session.")
	}
	return err
}
