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

// Broker is the embedded log. Open recovers it, Run makes appends durable until its context ends, and Close releases the files. Appends that
// are submitted before Run wait for it.
//
// In a cluster, writes go through a handle that is valid for one Raft term (log.Role). A handle is a Broker with the same shared state and
// that term's leadership.
type Broker struct {
	*brokerCore
	leadership *leadership
}

// brokerCore is what a log and its handles have in common.
type brokerCore struct {
	opts                Options
	dirs                directories
	lock                io.Closer
	journal             *journal.Journal // of a single node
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
	decoder             entryDecoder  // used by recovery, and then by a follower
	replayed            int64         // bytes that recovery has not flushed
	running             atomic.Bool
	checkpointRequested atomic.Bool   // set from the request for a checkpoint until its state is frozen
	ended               chan struct{} // closed when Run returns
	checkpointRequests  chan struct{} // capacity 1: asks writeOutLoop to prepare that checkpoint
	checkpointPrepared  atomic.Bool   // the checkpoint is prepared, and the committer may freeze the state for it
	replayBacklog       atomic.Int64  // what a restart would replay, in bytes (replayWork)
	recentBytes         atomic.Int64  // bytes of appends since shrinkJournal last looked
	repairing           sync.Mutex    // held while aborted transactions are rebuilt from the records
	rewriting           iolock.Mutex  // held while compaction or a purge rewrites segments
	// rollWanted makes the next checkpoint begin a journal file, and so release the current one.
	rollWanted atomic.Bool
	// publishing is held while the durable state advances, and while the state is frozen and queued for a checkpoint. It keeps later
	// appends out of the checkpoint's files (invariant 5 of log/DESIGN.md).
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

// Submit: see log.Log. It blocks, until ctx ends, while the appends that are not yet in segments exceed Options.TailBytes.
func (b *Broker) Submit(ctx context.Context, a log.Append) (*log.Ticket, error) {
	it, err := parseAppend(a)
	if err != nil {
		return nil, err
	}
	if room := maxBatchBytes(b.opts.maxPayload()); it.largest > room {
		return nil, errs.New(errs.Limit, "%w: a record batch of %d bytes, over the limit of %v", log.ErrTooLarge, it.largest, limit.Bytes(room))
	}
	if b.member != nil { // a follower refuses at once, before any wait
		if err := b.sequencer.checkWritable(b.leadership); err != nil {
			return nil, err
		}
	}
	if !a.Reserve {
		if err := b.CheckRoom(); err != nil {
			return nil, err
		}
		b.member.throttle(ctx)
	} else if b.member != nil && a.Txn != 0 { // a client's DROP; the server's own appends wait for room
		const freesSpace = true
		if err := b.member.node.CheckRoom(freesSpace); err != nil {
			return nil, err
		}
	}
	if err := b.prepareConditions(ctx, it, a.Expect); err != nil {
		return nil, err
	}
	size := it.size
	if err := b.budget.acquire(ctx, size); err != nil {
		return nil, err
	}
	ticket, fresh, err := b.sequencer.submit(b.leadership, it, &a)
	if err != nil || !fresh { // Nothing was queued: the append was refused, or is a producer's retry.
		b.budget.release(size)
		return ticket, err
	}
	if it.size != size { // The sequencer has removed the batches that were retries.
		b.budget.release(size - it.size)
	}
	return ticket, nil
}

// Produce: see log.Log.
func (b *Broker) Produce(ctx context.Context, a log.Append) (*log.Ticket, error) {
	return b.hooks.Produce(ctx, b, a)
}

// Admit: see log.Log.
func (b *Broker) Admit(topic log.TopicID, hook log.AdmissionHook) { b.hooks.Set(topic, hook) }

// Throttle sets a hook that may delay every Produce, or nil for none. It must be called before Run.
func (b *Broker) Throttle(hook log.AdmissionHook) { b.hooks.Throttle = hook }

// RefuseUntil makes Produce fail until ready is closed.
func (b *Broker) RefuseUntil(ready <-chan struct{}) { b.hooks.RefuseUntil(ready) }

// Notify: see log.Log.
func (b *Broker) Notify(ps []log.Partition, ch chan<- struct{}) (cancel func()) {
	return b.notify.Add(ps, ch)
}

// End: see log.Log.
func (b *Broker) End() log.Position { return b.durable.end() }

// Topics: see log.Log.
func (b *Broker) Topics() []log.Topic { return b.durable.topics() }

// Topic: see log.Log.
func (b *Broker) Topic(name string) (log.Topic, bool) { return b.durable.topic(name) }

// TopicByID: see log.Log.
func (b *Broker) TopicByID(id log.TopicID) (log.Topic, bool) { return b.durable.topicByID(id) }

// Bounds: see log.Log.
func (b *Broker) Bounds(p log.Partition) (log.Bounds, error) { return b.durable.bounds(p) }

// LeaderEpoch is the epoch reported to Kafka clients for every partition: it grows with a restore or a new leader, and never decreases.
func (b *Broker) LeaderEpoch() int32 {
	b.durable.mu.RLock()
	defer b.durable.mu.RUnlock()
	return int32(b.durable.mu.state.term)
}

// Shared implements log.Log. No other program writes a broker's partitions.
func (b *Broker) Shared() log.SharedLog { return nil }

// ReportSkipped does nothing, because the pin of the stores keeps the records that they have yet to read.
func (b *Broker) ReportSkipped(*log.Entry, log.TopicID) {}

// InHistory implements log.Log.
func (b *Broker) InHistory(p log.Position) bool {
	b.durable.mu.RLock()
	defer b.durable.mu.RUnlock()
	return b.durable.mu.state.inHistory(p)
}

// Pin: see log.Log. Unless the holder's name has log.TransientPrefix, a pin survives a restart from the next checkpoint on. Errors:
// ErrHistoryRemoved when p is not in this log's history.
func (b *Broker) Pin(holder string, p log.Position) error {
	if !b.InHistory(p) {
		return errs.New(errs.NotFound, "%w: position %v is not in this log's history", log.ErrHistoryRemoved, p)
	}
	if b.member != nil && strings.HasPrefix(holder, log.HoldPrefix) {
		return b.member.changeHold(context.Background(), holdChanged{holder: holder, at: p})
	}
	b.pins.set(holder, p)
	return nil
}

// Unpin: see log.Log.
func (b *Broker) Unpin(holder string) { b.pins.remove(holder) }

// Run makes appends durable until ctx ends, and then finishes the appends that were already submitted. It returns nil after a clean stop. If
// the disk fails it returns the cause, and the process must restart and recover. Run may be called once.
func (b *Broker) Run(ctx context.Context) error {
	if b.running.Swap(true) {
		return errs.New(errs.Internal, "the log is already running")
	}
	defer close(b.ended)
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
		return nil // the commit index is opened first, so nothing is open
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
