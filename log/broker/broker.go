package broker

import (
	"cmp"
	"context"
	"io"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/iolock"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/admission"
	"github.com/miracledb/miracledb/log/commits"
	"github.com/miracledb/miracledb/log/journal"
)

// Broker is the built-in implementation of log.Log. Open recovers it, Run makes appends durable until its context ends, and Close releases the
// files. Appends that are submitted before Run wait for it.
//
// In a cluster, writes go through a handle that is valid for one Raft term (log.Role). A handle is another Broker, with the same brokerCore and
// with the leadership of that term.
type Broker struct {
	*brokerCore
	leadership *leadership
}

// brokerCore is the state that all Brokers of one log share. A cluster's leader has an additional Broker for each Raft term in which it leads.
type brokerCore struct {
	opts                Options
	dirs                directories
	lock                io.Closer
	journal             *journal.Journal // the write-ahead log of a single node; nil in a cluster, where Raft owns it
	member              *member          // nil on a single node
	commits             *commits.Index   // where the batches of each append are in the segments
	sequencer           *sequencer
	durable             *durable
	budget              *budget // bounds the memory of appends that are not yet in segments
	flusher             *flusher
	notify              admission.Notifications
	hooks               admission.Hooks
	pins                *pins // the Positions after which readers still need the log
	cleaner             *cleaner
	openTxns            openTxnLog
	keys                *keyIndex
	space               diskMonitor
	clock               *watchedClock // nil without Options.WatchClock
	decoder             entryDecoder  // decodes journal entries at recovery, and then on a follower
	running             atomic.Bool
	checkpointRequested atomic.Bool   // set from the request for a checkpoint until the state is copied for it
	ended               chan struct{} // closed when Run returns
	checkpointRequests  chan struct{} // capacity 1: asks writeOutLoop to write back segments for a checkpoint
	checkpointPrepared  atomic.Bool   // that writeback is done, so the committer may begin the checkpoint
	replayBacklog       atomic.Int64  // what a restart would replay, in bytes (replayWork)
	recentBytes         atomic.Int64  // bytes appended in shrinkJournal's current measuring period
	repairing           sync.Mutex    // held while aborted transactions are rebuilt from the records
	rewriting           iolock.Mutex  // held while compaction or a purge rewrites segments
	// rollWanted makes the next checkpoint switch to a new journal file, so that the checkpoint can release the current file.
	rollWanted atomic.Bool
	// publishing is held while durable appends are made visible to readers, and while the state is copied and queued for a checkpoint. This ensures
	// that a checkpoint's files contain no append that is newer than its state (invariant 5 of log/DESIGN.md).
	publishing sync.Mutex
	closing    sync.Once
}

var _ log.Log = (*Broker)(nil)

// directories are the parts of the data directory.
type directories struct{ root, journal, partitions, commits, state, keys string }

func (o Options) directories() directories {
	join := o.FS.PathJoin
	return directories{o.Dir, join(o.Dir, "journal"), join(o.Dir, "partitions"), join(o.Dir, "commits"), join(o.Dir, "state"), join(o.Dir, "keys")}
}

// Submit implements log.Log. It orders an append, and returns a ticket that is done once the append is durable. It blocks, until ctx ends, while
// the appends that are not yet in segments exceed Options.TailBytes.
func (b *Broker) Submit(ctx context.Context, a log.Append) (*log.Ticket, error) {
	it, err := parseAppend(a)
	if err != nil {
		return nil, err
	}
	if room := maxBatchBytes(b.opts.maxPayload()); it.largest > room {
		return nil, errs.New(errs.Limit, "%w: a record batch of %d bytes, over the limit of %v", log.ErrTooLarge, it.largest, limit.Bytes(room))
	}
	if b.member != nil { // A follower refuses the append here, so that the client does not first wait for the throttle or for memory.
		if err := b.sequencer.checkWritable(b.leadership); err != nil {
			return nil, err
		}
	}
	// An append with a.Reserve frees disk space, so it may use the disk's reserve, and is not delayed for lagging followers.
	if !a.Reserve {
		if err := b.CheckRoom(); err != nil {
			b.sequencer.noteRefusal()
			return nil, err
		}
		b.member.throttle(ctx)
	} else if b.member != nil && a.Txn != 0 {
		// The append frees space and comes from a client's SQL statement, such as DROP. It fails at once if a majority of the cluster has no room
		// even for such a write, whereas the server's own appends wait for room.
		const freesSpace = true
		if err := b.member.node.CheckRoom(freesSpace); err != nil {
			return nil, err
		}
	}
	if err := b.prepareConditions(ctx, it, a.Expect); err != nil {
		return nil, err
	}
	size := it.budgeted()
	if err := b.budget.acquire(ctx, size); err != nil {
		return nil, err
	}
	ticket, fresh, err := b.sequencer.submit(b.leadership, it, &a)
	if err != nil || !fresh { // Nothing was queued: the append was refused, or is a producer's retry.
		b.budget.release(size)
		return ticket, err
	}
	if it.budgeted() != size { // The append has shrunk, because the sequencer has removed batches that an idempotent producer had already written.
		b.budget.release(size - it.budgeted())
	}
	return ticket, nil
}

// Produce implements log.Log. It submits an append after passing it through the admission hooks of its topics, which may refuse it.
func (b *Broker) Produce(ctx context.Context, a log.Append) (*log.Ticket, error) {
	return b.hooks.Produce(ctx, b, a)
}

// decompressedBytes is admission.Hooks.DecompressedBytes. While the reader in log order is behind the tail, it would not get those batches.
func (b *Broker) decompressedBytes() int64 {
	if b.durable.isReaderBehind.Load() {
		return 0
	}
	return b.durable.keep
}

// Admit implements log.Log. It sets the hook that intercepts each Produce to a topic, or removes the hook if it is nil.
func (b *Broker) Admit(topic log.TopicID, hook log.AdmissionHook) { b.hooks.Set(topic, hook) }

// Throttle sets a hook that may delay every Produce, or nil for none. It must be called before Run.
func (b *Broker) Throttle(hook log.AdmissionHook) { b.hooks.Throttle = hook }

// RefuseUntil makes Produce fail until ready is closed.
func (b *Broker) RefuseUntil(ready <-chan struct{}) { b.hooks.RefuseUntil(ready) }

// Notify implements log.Log. It signals ch whenever one of the partitions has new durable records, until cancel is called.
func (b *Broker) Notify(ps []log.Partition, ch chan<- struct{}) (cancel func()) {
	return b.notify.Add(ps, ch)
}

// End implements log.Log. It returns the Position of the newest durable append.
func (b *Broker) End() log.Position { return b.durable.end() }

// Topics implements log.Log. It returns the topics as of the newest durable append, sorted by name.
func (b *Broker) Topics() []log.Topic { return b.durable.topics() }

// Topic implements log.Log. It looks up a topic by name.
func (b *Broker) Topic(name string) (log.Topic, bool) { return b.durable.topic(name) }

// TopicByID implements log.Log. It looks up a topic by id.
func (b *Broker) TopicByID(id log.TopicID) (log.Topic, bool) { return b.durable.topicByID(id) }

// Bounds implements log.Log. It returns a partition's start, end, clean and last stable offsets.
func (b *Broker) Bounds(p log.Partition) (log.Bounds, error) { return b.durable.bounds(p) }

// LeaderEpoch is the epoch reported to Kafka clients for every partition: it grows with a restore or a new leader, and never decreases.
func (b *Broker) LeaderEpoch() int32 {
	b.durable.mu.RLock()
	defer b.durable.mu.RUnlock()
	return int32(b.durable.mu.state.term)
}

// Shared implements log.Log. It returns nil, because only a log in an external Kafka cluster is shared with other writers.
func (b *Broker) Shared() log.SharedLog { return nil }

// ReportSkipped implements log.Log, and does nothing. It is for records that were removed before the server's tables and streams had read them.
// That cannot happen in this log, because those readers pin the records that they have yet to read.
func (b *Broker) ReportSkipped(*log.Entry, log.TopicID) {}

// InHistory implements log.Log.
func (b *Broker) InHistory(p log.Position) bool {
	b.durable.mu.RLock()
	defer b.durable.mu.RUnlock()
	return b.durable.mu.state.inHistory(p)
}

// Pin implements log.Log. It keeps the appends after p from being removed, on behalf of the named holder. From the next checkpoint on, the pin
// survives a restart, unless the holder's name begins with log.TransientPrefix. Errors: ErrHistoryRemoved when p is not in this log's history.
func (b *Broker) Pin(holder string, p log.Position) error {
	if !b.InHistory(p) {
		return errs.New(errs.NotFound, "%w: position %v is not in this log's history", log.ErrHistoryRemoved, p)
	}
	// In a cluster, the pin of a backup goes through the journal, so that every member has it. Any other pin is local to this node.
	if b.member != nil && strings.HasPrefix(holder, log.HoldPrefix) {
		return b.member.changeHold(context.Background(), holdChanged{holder: holder, at: p})
	}
	b.pins.set(holder, p)
	return nil
}

// PinTopics implements log.TopicPinner. The pins are local to this node, and survive a restart as those of Pin do.
func (b *Broker) PinTopics(holder string, after map[log.TopicID]log.Position) {
	b.pins.setTopics(holder, after)
}

// Unpin implements log.Log. It releases the holder's pin, so that the appends which only that pin keeps can be removed.
func (b *Broker) Unpin(holder string) { b.pins.remove(holder) }

// Run makes appends durable until ctx ends, and then finishes the appends that were already submitted. It returns nil after a clean stop. If
// the disk fails it returns the cause, and the process must restart and recover. Run may be called once.
func (b *Broker) Run(ctx context.Context) error {
	if b.running.Swap(true) {
		return errs.New(errs.Internal, "the log is already running")
	}
	defer close(b.ended)
	// The flusher has its own goroutine. If it fails, the closed channel failed stops the committer.
	flushed := make(chan error, 1)
	failed := make(chan struct{})
	go func() {
		err := b.flusher.run()
		if err != nil {
			b.fail(err)
			close(failed)
		}
		flushed <- err
	}()
	// The background tasks run until the committer has stopped.
	cleaning, stopCleaning := context.WithCancel(ctx)
	var cleaned sync.WaitGroup
	cleaned.Go(func() { b.cleaner.run(cleaning, b.cleaner.retentionPass) })
	cleaned.Go(func() { b.cleaner.run(cleaning, b.cleaner.compactionPass) })
	if b.member == nil {
		cleaned.Go(func() { b.cleaner.run(cleaning, b.cleaner.shrinkJournal) })
	}
	cleaned.Go(func() { b.writeOutLoop(cleaning) })
	cleaned.Go(func() { b.flusher.removeLoop(cleaning) })
	cleaned.Go(func() { b.space.run(cleaning) })
	cleaned.Go(func() { b.buildKeys(cleaning) })
	cleaned.Go(func() { b.scrub(cleaning) })
	if b.clock != nil {
		cleaned.Go(func() { b.clock.run(cleaning) })
		cleaned.Go(func() { b.watchPauses(cleaning) })
	}
	// This goroutine is the committer. It writes to the local journal on a single node, and proposes to Raft in a cluster.
	var err error
	if b.member == nil {
		b.leadership.abandonedBulks = b.findAbandonedBulks()
		cleaned.Go(func() { b.expireTxns(cleaning) })
		err = b.commitLoop(ctx, failed, &localWriter{broker: b})
	} else {
		cleaned.Go(func() { b.whileLeading(cleaning, (*Broker).expireTxns) })
		cleaned.Go(func() { b.repairDamage(cleaning) })
		err = b.member.run(ctx, failed)
	}
	// The flusher ends last, because the background tasks pass work to it. It saves a final checkpoint only after a clean stop.
	stopCleaning()
	stopping := errs.New(errs.Unavailable, "the log is stopping")
	if err != nil {
		b.fail(err)
	} else {
		b.fail(stopping)
	}
	cleaned.Wait()
	b.flusher.finish(err == nil)
	if aerr := <-flushed; aerr != nil {
		err = aerr
	}
	return err
}

// fail refuses all further appends, and wakes every waiting writer and reader with cause.
func (b *Broker) fail(cause error) {
	if !errs.Is(cause, errs.Unavailable) {
		cause = errs.New(errs.Unavailable, "the log has stopped: %w", cause)
	}
	b.sequencer.abandon(cause)
	b.budget.fail(cause)
	b.durable.stop(cause)
}

// Close releases the files and the directory's lock. Run must have returned.
func (b *Broker) Close() error {
	var err error
	b.closing.Do(func() {
		b.fail(errs.New(errs.Unavailable, "the log is closed"))
		closeFilesErr := b.closeFiles()
		closeErr := b.lock.Close()
		err = cmp.Or(closeFilesErr, closeErr)
	})
	return err
}

func (b *Broker) closeFiles() error {
	if b.commits == nil {
		return nil // The commit index is the first file to be opened, so no other file is open either.
	}
	closeJournalErr := b.closeJournal()
	commitsErr := b.commits.Close()
	closeStoresErr := b.flusher.closeStores()
	closeErr := b.keys.close()
	return cmp.Or(closeJournalErr, commitsErr, closeStoresErr, closeErr)
}

func (b *Broker) closeJournal() error {
	switch {
	case b.member != nil && b.member.node != nil:
		return b.member.node.Close()
	case b.journal != nil:
		return b.journal.Close()
	}
	return nil
}
