package log

import (
	"context"
	"encoding/hex"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
)

// Position is the (epoch, sequence) of one append. State at p has seen every append up to and including p.
type Position = delta.Position

// TopicID is the stable 16-byte id of one incarnation of a topic, like Kafka's topic id: a topic that is deleted and created again gets a new
// id. It is also the key of the topic's partitions on disk.
type TopicID [16]byte

func (id TopicID) String() string { return hex.EncodeToString(id[:]) }

// IsZero reports whether id names no topic.
func (id TopicID) IsZero() bool { return id == TopicID{} }

// Topic is a named set of partitions. Topics are created and dropped by records of CatalogTopic (see TopicRecord).
type Topic struct {
	ID         TopicID
	Name       string
	Partitions int32
	// Config holds the overrides by their Kafka names ("retention.ms").
	Config map[string]string
	// Defaults are the values that broker settings give to what Config lacks. They are not stored with the topic.
	Defaults map[string]string `json:"-"`
	// Internal is IsInternalTopic(Name). Kafka clients may read an internal topic, but never write it.
	Internal bool
	// Sharded says that each node of a sharded cluster reads only its own partitions of the topic from the Kafka cluster.
	Sharded bool
}

// Partition names one partition of one topic incarnation.
type Partition struct {
	Topic TopicID
	Index int32
}

// Names of the internal topics.
const (
	// CatalogTopic holds every version of every catalog object that is not pruned, keyed by (object id, version). Its
	// records create and drop topics: one append may make a topic and fill it.
	CatalogTopic = "__catalog"
	// TimeTopic holds records of the current time, so that views follow the clock through the log and can be replayed.
	TimeTopic = "__time"
	// OffsetsTopic holds the committed offsets of consumer groups in Kafka's own record format.
	OffsetsTopic = "__consumer_offsets"
	// ShareTopic holds the progress of share groups in each partition, in Kafka's own record format.
	ShareTopic = "__share_group_state"
	// MembersTopic holds the members, generations and assignments of consumer groups.
	MembersTopic = "__group_members"
	// RequestsTopic holds the idempotency keys of HTTP requests. Each is appended together with what its request writes.
	RequestsTopic = "__request_keys"
	// SlotsTopic holds the replication slots.
	SlotsTopic = "__replication_slots"
	// SchemasTopic holds the schema registry's records in Confluent's format. Clients may write it, so that a registry's topic
	// can be copied here; they may not delete it, as it says what the records of other topics mean.
	SchemasTopic = "_schemas"
)

// IsInternalTopic reports whether a name is reserved for the server, or for Kafka's brokers. A new topic of the server's own must be added
// here. Other names that begin with "__" are ordinary, such as those of Debezium's heartbeats.
func IsInternalTopic(name string) bool {
	switch name {
	case CatalogTopic, OffsetsTopic, ShareTopic, MembersTopic, TimeTopic, RequestsTopic, SlotsTopic, "__publications", "__partials", "__partials_by_key",
		"__audit", "__query_history", "__commits", "__topics", "__registry", "__transaction_state", "__cluster_metadata":
		return true
	}
	return strings.HasPrefix(name, "__subscription-") || strings.HasPrefix(name, "__loading-")
}

// CatalogTopicID is the well-known id of CatalogTopic: it exists before any record does.
var CatalogTopicID = TopicID{0xca, 0x7a, 0x10, 0x60, 15: 1}

// PartitionBatch is what one append writes to one partition.
type PartitionBatch struct {
	Partition Partition
	// Batch is one or more whole Kafka record batches (v2, magic 2), as a client sends them. The log assigns base
	// offset and leader epoch in place (neither is under the CRC) and owns the bytes from Submit on.
	Batch []byte
	// BaseOffset and Records are set by the log: the first offset, and how many offsets the batches take.
	BaseOffset int64
	Records    int32
	// Decompressed is nil unless Produce has kept the records that it has decompressed: see Readable. It is never stored.
	Decompressed *Decompressed
}

// Decompressed is a compressed record batch, and the same batch without compression.
type Decompressed struct{ Of, Batch []byte }

// Readable returns batches with the headers and records of Batch, for a caller that reads the records. They need no decompression if Produce
// has done that already, and Batch was not replaced since.
func (b *PartitionBatch) Readable() []byte {
	if d := b.Decompressed; d != nil && len(d.Of) == len(b.Batch) && &d.Of[0] == &b.Batch[0] {
		return d.Batch
	}
	return b.Batch
}

// Expect is a condition of an append, checked in the same step that orders it, against everything ordered before. An append
// whose condition does not hold fails with errs.Conflict (an ExpectationError inside) and writes nothing.
type Expect struct {
	Partition Partition
	// NextOffset is the offset that the append's first record in this partition must get, or -1 for any offset.
	NextOffset int64
	// Key, when not nil, requires that the topic's last record with this key is at LastOffset of Partition. A LastOffset of -1 requires that
	// the key never had a record. Expired records count, and records of aborted transactions do not. The condition fails if the last record
	// belongs to another open transaction. The topic must have a key index (ConfigKeyIndex).
	Key        []byte
	LastOffset int64
	// AnyPartition says that the client does not know the partition of LastOffset. The condition then fails if two records of the key may
	// have that offset.
	AnyPartition bool
}

// Append is one atomic write over all the partitions it names.
type Append struct {
	Batches []PartitionBatch
	Expect  []Expect
	// Own is the number of batches at the end of Batches that the server has added to a client's. Produce lets them write internal topics.
	Own int
	// Check, if set, may refuse the append in the step that orders it, while all other appends wait. Each earlier append is then either
	// durable or among pending, which is in order and must not be kept. Check may read the log, and may be called several times.
	Check func(pending []Entry) error
	// After are earlier appends that this one builds on. If one of them has failed, this one fails with the same error.
	After []*Ticket
	// Txn is the id of the SQL transaction that this append commits, or 0. Readers trust the records of such an append, so Produce refuses
	// it.
	Txn uint64
	// JoinTxn lets the batches of a transactional producer join its transaction, or begin it, without their partitions
	// having been announced (KIP-890).
	JoinTxn bool
	// Bulk marks a piece of an append that is too large for memory, and is written as a Kafka transaction. No other append may add records
	// to that transaction, and Produce refuses the mark.
	Bulk bool
	// Sparse allows batches from which an admission hook has removed records. Their offsets stay unused.
	Sparse bool
	// Reserve lets the append through while the disk is full, because it is small and frees space.
	Reserve bool
	// Arrived is the server's time when a Kafka client sent the append. If it is set, Produce refuses timestamps that are further from it than
	// their topic allows.
	Arrived time.Time
	// HookVersion is set by Produce to the version of the admission hooks that it has looked up. A log that is not shared does not order the
	// append if one of its topics has got a newer hook, and Produce then admits it again.
	HookVersion uint64
	// Turn has the callbacks by which a log over a Kafka cluster (SharedLog) validates and orders the append. Other logs ignore it.
	Turn Turn
	// Attachment is passed in memory to the readers of recent entries, and is never stored. SQL attaches the typed rows, so that readers need
	// not decode the records. After a restart it is nil.
	Attachment any
}

// Appended says where an append was placed. It is known at Submit, but the append is durable only when the Ticket is done.
type Appended struct {
	Position Position
	// Time is the log's own commit time: monotone over positions.
	Time time.Time
	// Offsets holds the first offset of each batch of the Append, in its order.
	Offsets []int64
	// Duplicate is set when the batch of an idempotent producer had been appended before. Offsets are then those of the original write.
	Duplicate bool
}

// Entry is one durable append, as a reader in log order sees it.
type Entry struct {
	Position Position
	// Term and Index are the entry's place in the replicated journal.
	Term, Index uint64
	Time        time.Time
	Txn         uint64
	Batches     []PartitionBatch
	// Commits are the Kafka transactions that the append commits: their records, which are in older appends, take effect with it. record.Effects
	// visits them.
	Commits []TxnRange
	// Thinned is set when records of the append are no longer kept: retention, a deletion or compaction has removed them.
	Thinned bool
	// Purged is set when the append wrote to a topic that was dropped since, and those batches are not kept.
	Purged bool
	// Lacking names the topics whose records are missing when Thinned or Purged is set, if the log knows them.
	Lacking    []TopicID
	Attachment any
}

// ActiveProducer is an idempotent producer that a partition remembers.
type ActiveProducer struct {
	ID           int64
	Epoch        int16
	LastSequence int32
	// Time is when it wrote last.
	Time time.Time
	// TxnStart is the first offset of its open transaction, or -1 if it has none.
	TxnStart int64
}

// Bounds are the limits of a partition.
type Bounds struct {
	// Start is the first offset kept, End the one after the last durable record (Kafka's high watermark).
	Start, End int64
	// Clean is the first offset from which the partition has every record. Below it, compaction has removed some.
	Clean int64
	// Stable is the first offset of a transaction that has not ended, no lower than Start, End when there is none (Kafka's last
	// stable offset).
	Stable int64
	// Withheld is the number of offsets from the first record of an open Bulk to End.
	Withheld int64
}

// Visible is the offset up to which a consumer of uncommitted records may read. It is never below Stable.
func (b Bounds) Visible() int64 { return b.End - b.Withheld }

// ReadLimit bounds one Read.
type ReadLimit struct {
	// MaxBytes is the size wanted, and 0 means 1 MiB. The first batch is returned even when it is larger (KIP-74).
	MaxBytes int
	// Memory returns a buffer of at least n bytes to read into. If Memory is nil, the buffer is allocated.
	Memory func(n int) []byte
	// IncludeDeleted also asks for records below the partition's start offset, and for records of a dropped topic, as long as their files exist. A
	// replay needs them, because they took effect before they were deleted.
	IncludeDeleted bool
}

// Log is a durable, partitioned, totally ordered log. All methods are safe for concurrent use.
//
// Several callers wrap a Log to restrict it. A wrapper hides the methods that this interface lacks, so whatever a reader needs belongs here,
// and is not found by a type assertion.
type Log interface {
	// Submit checks and orders a, assigning its offsets and Position, and returns before it is durable: two Submits of
	// one goroutine, or under one lock, keep their order. The Ticket is done when the write is durable.
	// Errors: NotFound (no such topic or partition), Conflict (expectation), Invalid (malformed batch), Limit (batch too
	// large), Unavailable (closing, disk full).
	Submit(ctx context.Context, a Append) (*Ticket, error)

	// Produce is Submit through the admission hooks of the topics that a names. Writes from outside SQL, such as Kafka's, use it.
	Produce(ctx context.Context, a Append) (*Ticket, error)

	// BeginBulk begins an append of any size. The Bulk ends with Commit or Abort, or when the process stops or loses its leadership.
	BeginBulk(ctx context.Context) (Bulk, error)

	// Admit sets the hook of a topic; nil removes it.
	Admit(topic TopicID, hook AdmissionHook)

	// Read returns durable batches of one partition from the one that holds offset on. An offset at End gives no bytes
	// and no error; one outside [Start, End] gives errs.NotFound with the bounds in the message.
	Read(ctx context.Context, p Partition, offset int64, limit ReadLimit) ([]byte, error)

	// ReadFrom returns whole durable entries after the Position, in order, at least one unless ctx ends first, and about
	// maxBytes of them. A position below what is kept gives errs.NotFound ("history thinned").
	ReadFrom(ctx context.Context, after Position, maxBytes int) ([]Entry, error)

	// ReportSkipped says that the stores lack records of a topic that take effect with an append, because they were removed after ReadFrom
	// had returned it. No pin prevents that in a Kafka cluster.
	ReportSkipped(e *Entry, topic TopicID)

	// Notify sends on ch (never blocking) after records of any of the partitions became durable, until cancel.
	Notify(ps []Partition, ch chan<- struct{}) (cancel func())

	// Bounds returns the limits of a partition.
	Bounds(p Partition) (Bounds, error)

	// Aborted lists the aborted transactions with records in the offsets [from, upTo), ordered by their markers. Readers of committed records skip
	// those. upTo equals to unless there are many; it is then between from and to, and the caller continues from upTo. The list lacks the open
	// transactions, so call it after Bounds, with to no higher than Stable, or than Visible if only Bulks matter. Call it before reading the
	// records: compaction removes aborted records, and their transactions are then forgotten.
	// Errors: Corrupt, Unavailable.
	Aborted(p Partition, from, to int64) (txns []AbortedTxn, upTo int64, err error)

	// OffsetForTime returns the first offset whose record has a timestamp at or after ms (Unix milliseconds) and that
	// timestamp; -1, -1 when there is none.
	OffsetForTime(p Partition, ms int64) (offset, timestamp int64, err error)

	// PositionOf returns the last append at or below an offset of a partition; PositionAt the last at or before a time.
	PositionOf(p Partition, offset int64) (Position, error)
	PositionAt(t time.Time) (Position, error)

	// PositionOfGivenUp is PositionOf for any record that is still stored, even below the partition's start: see ReadLimit.IncludeDeleted.
	PositionOfGivenUp(p Partition, offset int64) (Position, error)

	// TimeOf returns the commit time of an append. Errors: NotFound.
	TimeOf(p Position) (time.Time, error)

	// LastWrite returns a Position after which no append so far has records of a topic, in any shard.
	LastWrite(topic TopicID) Position

	// InHistory reports whether p is the Position of an append that no restore or reset of a cluster has undone.
	InHistory(p Position) bool

	// EndAt returns the end of a partition as it was at a Position: the offset after its last record then. In a Kafka cluster that an
	// earlier release wrote, records that were appended later may lie below it.
	EndAt(p Partition, at Position) (int64, error)

	// End is the newest durable Position.
	End() Position

	// Topics lists the topics at the durable end, by name. Topic and TopicByID look one up.
	Topics() []Topic
	Topic(name string) (Topic, bool)
	TopicByID(id TopicID) (Topic, bool)

	// Pin keeps everything after p from retention and compaction, on behalf of the named holder. A backup's pin (HoldPrefix) keeps the
	// files, but lets the records expire for readers. Unpin releases the pin.
	Pin(holder string, p Position) error
	Unpin(holder string)

	// History returns the changes that are not appends, up to the durable end.
	History() History

	// Members lists the nodes of the cluster by id. A single node has none.
	Members() []Member

	// Shared returns the same log as a SharedLog if it is kept in a Kafka cluster, and otherwise nil.
	Shared() SharedLog

	PropertyStore
}

// KeyReader is a Log with key indexes.
type KeyReader interface {
	Log
	// KeyOffsets returns the offsets of up to n durable records of a partition with a key, below an offset (-1: any), the
	// newest first. Records of transactions that were aborted or have not ended are left out. Errors: Invalid (the topic
	// has no key index), Unavailable (it is being built).
	KeyOffsets(ctx context.Context, p Partition, key []byte, below int64, n int) ([]int64, error)
	// KeyPartition returns the partition that has the last record of a topic with a key; -1 when there is none, or no key index.
	KeyPartition(ctx context.Context, topic TopicID, key []byte) (int32, error)
}

// AdmissionHook intercepts an append that Produce makes to a topic. It may refuse a, or hold a lock around submit to order the append among
// the hook's own writes. It must call submit at most once and return its ticket.
type AdmissionHook func(ctx context.Context, a Append, submit func(Append) (*Ticket, error)) (*Ticket, error)

// TxnHook runs before a producer's Kafka transaction commits, as an AdmissionHook runs before an append. batches are the transaction's batches
// for the topics that have admission hooks. If they do not fit in memory, each of their partitions has a batch without bytes instead.
type TxnHook func(ctx context.Context, batches []PartitionBatch, submit func() (*Ticket, error)) (*Ticket, error)

// Ticket is the future outcome of an append that is ordered and may not be durable yet.
type Ticket struct {
	Appended
	done chan struct{}
	err  error
}

// NewTicket makes the ticket of an append that has been ordered; the log calls Complete on it once.
func NewTicket(a Appended) *Ticket { return &Ticket{Appended: a, done: make(chan struct{})} }

// Complete marks the append as durable (nil) or failed.
func (t *Ticket) Complete(err error) {
	t.err = err
	close(t.done)
}

// Done is closed when the append is durable or has failed.
func (t *Ticket) Done() <-chan struct{} { return t.done }

// Err is the outcome; valid once Done is closed.
func (t *Ticket) Err() error { return t.err }

// Failed returns the error of the first ticket that is known to have failed, or nil. It does not wait.
func Failed(tickets ...*Ticket) error {
	for _, t := range tickets {
		select {
		case <-t.done:
			if t.err != nil {
				return t.err
			}
		default:
		}
	}
	return nil
}

// IsSettledAt reports whether the append is at or before the Position reached, or will never be in the log.
func (t *Ticket) IsSettledAt(reached Position) bool {
	return !reached.Less(t.Position) || Failed(t) != nil
}

// Wait waits until the append is durable. When ctx ends first the outcome is not known, and ctx's error is returned.
func (t *Ticket) Wait(ctx context.Context) error {
	select {
	case <-t.done:
		return t.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Starts returns the first offset of each partition of a topic; 0 for one that does not exist yet.
func Starts(l Log, t Topic) []int64 {
	starts := make([]int64, t.Partitions)
	for i := range t.Partitions {
		if b, err := l.Bounds(Partition{Topic: t.ID, Index: i}); err == nil {
			starts[i] = b.Start
		}
	}
	return starts
}

// TimeAfter returns the commit time of the first append after a Position. ok is false if there is none, or if its time is no longer known.
func TimeAfter(l Log, p Position) (_ time.Time, ok bool) {
	if !p.Less(l.End()) {
		return time.Time{}, false
	}
	p.Sequence++
	t, err := l.TimeOf(p)
	return t, err == nil
}

// Commit is Submit and Wait.
func Commit(ctx context.Context, l Log, a Append) (Appended, error) {
	t, err := l.Submit(ctx, a)
	if err != nil {
		return Appended{}, err
	}
	return t.Appended, t.Wait(ctx)
}
