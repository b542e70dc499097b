package external

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/admission"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/topics"
)

// CommitsTopic has one record for each append: its order is the order of Positions.
const CommitsTopic = "__commits"

// epoch is the epoch of a new log's Positions. Each fork, a log that continues a restored backup, begins the next one.
const epoch = 1

// Options configure a Log. All but Brokers have defaults.
type Options struct {
	// Brokers are addresses (host:port) of some of the cluster's brokers.
	Brokers []string
	// Name is the database's name in the cluster, with which its internal topics and its transactional id end. Two logs with the same name
	// fence each other, and logs with different names can share a cluster. Default DefaultName.
	Name string
	// Dir holds the index of __commits. Default: it is in memory, and each Open reads the whole topic.
	Dir string
	// Replication is the replication factor of the topics that the log creates. Default: 3, or the number of brokers if that is lower.
	Replication int
	// AcceptLoss clears the alarms about lost records, and opens a log whose __commits was compacted or is damaged.
	AcceptLoss bool
	// CopiesSchemas keeps log.SchemasTopic apart from the topic of that name in the cluster, which may be another registry's.
	CopiesSchemas bool
	// Follow is called with the cluster's id and the topic id of __commits, before anything is changed in the cluster. If the topic is missing,
	// its id is zero, and Follow is called again once it exists. Open returns its error.
	Follow func(clusterID string, commits log.TopicID) error
	// Needs says what must happen before records of other producers are ordered, which gives them a Position. Every append waits for it.
	Needs func(context.Context, Produced) log.Need
	// Grown is called for a topic that has gained partitions in the cluster. They are read once an append has raised the partition count.
	Grown func(ctx context.Context, t log.Topic, partitions int32) error
	// Dropping is called before an append that drops a topic is queued. No pin keeps its records afterwards.
	Dropping func(context.Context, log.TopicID)
	// WhileBehind returns a batch for partition 0 of a topic, or nil for none. The writer appends it before anything else after it has stalled,
	// and repeatedly while records of other producers have been waiting for a second. It must not call the log.
	WhileBehind func(now time.Time) (topic string, batch []byte)
	// Lacks is called for each append that ReadFrom returns without some of its records; it must not block.
	Lacks func(Lack)
	// Shard selects the partitions of sharded topics that entries have. Default: all.
	Shard log.Shard
	// Ranging is called before ranges of a sharded topic are ordered, which wait for it. defined is the last append to the catalog's topic.
	Ranging func(ctx context.Context, topic log.TopicID, defined log.Position) error
	// Expired is called before ReadFrom returns an append without records of a sharded topic. ReadFrom returns its error, which may be cause.
	Expired func(lack Lack, cause *errs.Error) error
	// Warn is called when the cluster's settings weaken the durability of acknowledged writes or of topics. It must not block.
	Warn func(text string)
	// Fatal is called when the index in Dir cannot go on, and must not return; nil: only the index fails.
	Fatal func(error)
	// Clock supplies the commit times. The default is the system clock.
	Clock clock.Clock
	// TailBytes bounds the entries kept in memory for readers at the end. Default 64 MiB.
	TailBytes limit.Bytes
	// Security is how the log authenticates to the cluster.
	Security Security
}

// Produced is records of another client that have no Position yet: one batch, or those of a transaction that commits.
type Produced struct {
	Topic   log.TopicID
	Batches []log.PartitionBatch
	// IsUndecided says that they belong to an open transaction. The log asks again when that commits into a table.
	IsUndecided bool
	// Fetched is a time at which the cluster had acknowledged them.
	Fetched time.Time
	// Defined is the last append to the catalog's topic.
	Defined log.Position
}

// Lack is records of an append that the cluster has removed.
type Lack struct {
	Topic    log.TopicID
	Position log.Position
	Time     time.Time
	// Compacted is set when compaction did it, and Dropped when this log has dropped the topic.
	Compacted, Dropped bool
	// Unread is set when the stores are known to lack the records, although they may have passed the append.
	Unread bool
	// Tombstones is how long compaction keeps the topic's deletes at least.
	Tombstones time.Duration
}

func (o Options) withDefaults() Options {
	o.Name = cmp.Or(o.Name, DefaultName)
	o.TailBytes = cmp.Or(o.TailBytes, 64*limit.MiB)
	if o.Clock == nil {
		o.Clock = clock.System{}
	}
	if o.Follow == nil {
		o.Follow = func(string, log.TopicID) error { return nil }
	}
	if o.Lacks == nil {
		o.Lacks = func(Lack) {}
	}
	if o.Warn == nil {
		o.Warn = func(string) {}
	}
	return o
}

// Log is the log on a cluster. Open fences an earlier writer and recovers, Run writes until its context ends.
type Log struct {
	opts    Options
	cluster *cluster
	index   *index
	writer  *writer // nil in a Follower
	follows atomic.Bool
	ranger  ranger
	ahead   readAhead
	queue   queue
	scanner scanner
	commits *scan // of __commits, for the records of another writer
	status  status
	look    chan struct{} // capacity 1: a topic may have changed in the cluster
	hooks   admission.Hooks
	notify  admission.Notifications
	running atomic.Bool

	mu struct {
		sync.RWMutex
		*summary
		topics    topics.Set
		defined   log.Position          // the last append to the catalog's topic, or the end at the start
		settings  map[string]settings   // by name in the cluster
		gone      map[log.TopicID]error // topics that were deleted there, or created again
		tail      []*log.Entry          // the newest, dense up to the end
		tailBytes int64
		changed   chan struct{} // closed when the end moves, or a scan
		stopped   error         // why it will not move again
		torn      bool          // an error left a fetch of __commits half applied, so the summary must not be saved
	}
}

var _ log.SharedLog = (*Log)(nil)

// Open connects, becomes the writer, and reads what the cluster has. Errors: Unavailable (the cluster does not answer), Denied,
// Corrupt (__commits has lost records).
func Open(ctx context.Context, o Options) (*Log, error) { return open(ctx, o, (*Log).recover) }

func open(ctx context.Context, o Options, recover func(*Log, context.Context) error) (_ *Log, err error) {
	o = o.withDefaults()
	if len(o.Brokers) == 0 {
		return nil, errs.New(errs.Invalid, "no brokers are specified")
	}
	if err := errors.Join(CheckName(o.Name), o.Security.Validate()); err != nil {
		return nil, err
	}
	l := &Log{opts: o, look: make(chan struct{}, 1)}
	l.queue.wake, l.scanner.log, l.scanner.wake = make(chan struct{}, 1), l, make(chan struct{}, 1)
	l.scanner.marked, l.scanner.mu.polls = make(chan struct{}, 1), map[int32]*polls{}
	l.mu.summary, l.mu.topics, l.mu.changed = newSummary(log.TopicID{}), topics.NewSet(), make(chan struct{})
	l.ranger.init()
	l.mu.settings, l.mu.gone = map[string]settings{}, map[log.TopicID]error{}
	if l.cluster, err = connect(ctx, o.Brokers, o.Security); err != nil {
		return nil, err
	}
	if o.Security.User != "" && o.Security.TLS == nil && o.Security.mechanism() == "PLAIN" {
		o.Warn("the password of the Kafka cluster's user is sent unencrypted: PLAIN without TLS")
	}
	if err := recover(l, ctx); err != nil {
		l.cluster.close()
		if l.index != nil {
			_ = l.index.db.Close()
		}
		return nil, err
	}
	return l, nil
}

// Run writes what is submitted until ctx ends, and then what was submitted before. It waits through outages. It returns the cause when this
// log cannot continue, as when another node has become the writer. It may be called once.
func (l *Log) Run(ctx context.Context) error {
	if l.running.Swap(true) {
		return errs.New(errs.Internal, "the log is already running")
	}
	reading, stop := context.WithCancel(context.WithoutCancel(ctx))
	var wg sync.WaitGroup
	wg.Go(func() { l.monitor(reading) })
	err := l.write(ctx)
	l.fail(cmp.Or(err, error(errs.New(errs.Unavailable, "the log is stopping"))))
	stop()
	wg.Wait()
	return err
}

// write runs the writer, and what reads the cluster for it.
func (l *Log) write(ctx context.Context) error {
	reading, stop := context.WithCancel(context.WithoutCancel(ctx))
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() { l.scanner.run(reading) })
	wg.Go(func() { l.watchRanges(reading) })
	return l.writer.work(ctx)
}

// fail refuses everything from now on and ends every wait.
func (l *Log) fail(cause error) {
	if !errs.Is(cause, errs.Unavailable) && !errors.Is(cause, log.ErrProducerFenced) {
		cause = errs.New(errs.Unavailable, "the log has stopped: %w", cause)
	}
	l.queue.close(cause)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.stopped == nil {
		l.mu.stopped = cause
		l.changedLocked()
	}
}

func (l *Log) changedLocked() {
	close(l.mu.changed)
	l.mu.changed = make(chan struct{})
}

// save stores the summary in the index.
func (l *Log) save() (flushed <-chan struct{}, err error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.mu.torn {
		return nil, nil
	}
	return l.index.save(l.mu.summary)
}

// Close saves the index and closes the connections. Run must have returned.
func (l *Log) Close() error {
	l.fail(errs.New(errs.Unavailable, "the log is closed"))
	l.cluster.close()
	flushed, err := l.save()
	if flushed != nil {
		select {
		case <-flushed:
		case <-time.After(stopGrace): // the next start reads more of __commits
		}
	}
	return errors.Join(err, l.index.db.Close())
}

// Admit: see log.Log. Records that clients produce to the cluster pass the hook too, before they are ordered. The cluster has
// acknowledged them already, so the hook's refusal is ignored.
func (l *Log) Admit(topic log.TopicID, hook log.AdmissionHook) { l.hooks.Set(topic, hook) }

// AdmitTxns sets the hook of foreign transactions: see log/broker.
func (l *Log) AdmitTxns(hook log.TxnHook) { l.hooks.SetTxn(hook) }

// RefuseUntil makes Produce fail until ready is closed.
func (l *Log) RefuseUntil(ready <-chan struct{}) { l.hooks.RefuseUntil(ready) }

// Notify: see log.Log.
func (l *Log) Notify(ps []log.Partition, ch chan<- struct{}) (cancel func()) {
	return l.notify.Add(ps, ch)
}

// End: see log.Log.
func (l *Log) End() log.Position {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.mu.end()
}

// LastWriter identifies the last Open of the database, by any node; 0: that of an earlier release.
func (l *Log) LastWriter() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.mu.Writer
}

// Topics: see log.Log.
func (l *Log) Topics() []log.Topic {
	l.mu.RLock()
	defer l.mu.RUnlock()
	out := make([]log.Topic, 0, len(l.mu.topics.ByID))
	for _, t := range l.mu.topics.ByID {
		out = append(out, *t)
	}
	slices.SortFunc(out, func(a, b log.Topic) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// Topic: see log.Log.
func (l *Log) Topic(name string) (log.Topic, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.topicLocked(l.mu.topics.Names[name])
}

// TopicByID: see log.Log.
func (l *Log) TopicByID(id log.TopicID) (log.Topic, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.topicLocked(id)
}

func (l *Log) topicLocked(id log.TopicID) (log.Topic, bool) {
	if t := l.mu.topics.ByID[id]; t != nil {
		return *t, true
	}
	return log.Topic{}, false
}

// bindingLocked returns the cluster topic that a topic maps to. Version 1 stored that only for the topics that it created.
func (l *Log) bindingLocked(id log.TopicID) binding {
	b, ok := l.mu.Bindings[id]
	if t := l.mu.topics.ByID[id]; !ok && t != nil {
		return binding{ID: id, Name: l.opts.clusterTopic(t.Name)}
	}
	return b
}

// binding returns the cluster topic that a partition's topic maps to. Errors: ErrUnknownPartition.
func (l *Log) binding(p log.Partition) (binding, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if t := l.mu.topics.ByID[p.Topic]; t == nil || p.Index < 0 || p.Index >= t.Partitions {
		return binding{}, admission.UnknownPartition(p)
	}
	return l.bindingLocked(p.Topic), nil
}

// ours reports whether one of this log's producers wrote a batch.
func (l *Log) ours(b record.Batch) bool {
	return (b.Transactional() || b.Control()) && l.isProducer(b.ProducerID)
}

func (l *Log) noteProducer(id int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.Ours[id] = true
}

func (l *Log) isProducer(id int64) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.mu.Ours[id]
}

func (l *Log) defined() log.Position {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.mu.defined
}

// Pin: see log.Log. The cluster's settings decide what it keeps, so a pin holds nothing.
func (l *Log) Pin(_ string, p log.Position) error { return l.checkEpoch(p) }

// Unpin: see Pin.
func (l *Log) Unpin(string) {}

// checkEpoch fails for a Position that a restore has undone, whose sequence has another epoch in this log. The Position before an epoch's
// first append may have either epoch.
func (l *Log) checkEpoch(p log.Position) error {
	if p.Sequence != 0 && p != l.position(p.Sequence) && p.Epoch != l.position(p.Sequence+1).Epoch {
		return errs.New(errs.NotFound, "%w: position %v is not in this log's history", log.ErrHistoryRemoved, p)
	}
	return nil
}

// InHistory reports whether p is a Position that no fork has undone.
func (l *Log) InHistory(p log.Position) bool { return l.checkEpoch(p) == nil }

// History: see log.Log. The cluster moves the starts of partitions, so no moves are recorded.
func (l *Log) History() log.History {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.mu.History.History
}

// Properties: see log.Log.
func (l *Log) Properties() *log.Properties {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.mu.properties
}

func unixNano(ns int64) time.Time { return time.Unix(0, ns).UTC() }
