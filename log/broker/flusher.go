package broker

import (
	"context"
	"fmt"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/iolock"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/commits"
	"github.com/miracledb/miracledb/log/journal"
	"github.com/miracledb/miracledb/log/keys"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/segment"
)

const (
	// flushBytes is how much the flusher writes to segments in one step. After each step it releases the memory budget of the written appends.
	flushBytes = 8 << 20
	// flushInterval is how long small appends gather before they are written, so that a thousand appends to one partition become one write. The
	// delay risks nothing, because they are already in the journal and in memory.
	flushInterval = 20 * time.Millisecond
	// diskFullRetryInterval is how often a write is retried while the disk is full.
	diskFullRetryInterval = 250 * time.Millisecond
)

// checkpoint is a copy of the log's state as of the append with the given sequence. The flusher saves it once the segments have every append up to
// that one. Recovery replays the journal from place.
type checkpoint struct {
	sequence uint64
	state    *frozenState
	place    journal.Place
	member   *membership // nil on a single node
	dropped  []droppedTopic
	waiters  []*waiter
}

// flusher is the last stage of an append. Its goroutine (run) copies durable appends from memory to the segments, the commit index (which locates
// each append's batches) and the key index, without syncing them. It also saves checkpoints, each of which has a copy of the log's state at one
// append (freezeCheckpoint):
//
//  1. It flushes exactly up to the checkpoint's append, so that the files have no later one.
//  2. It syncs the files, and then writes a snapshot of the state with the files' sizes.
//  3. It queues for removal the journal files, segments and dropped topics that the snapshot no longer needs.
//
// Code that replaces files, such as compaction, passes a function to the method do, which runs it between two steps of flushing.
type flusher struct {
	opts             Options
	dirs             directories
	durable          *durable
	commits          *commits.Index
	budget           *budget
	pins             *pins
	keys             *keyIndex
	removableThrough func(log.TopicID) uint64       // the sequence of the newest append that no pin of a topic needs
	removable        func() map[log.Partition]int64 // the offset below which each partition's files may be deleted
	// release tells the journal that a checkpoint is durable. It returns functions that delete the journal files which it makes obsolete.
	release func(*checkpoint) (remove []func() error)
	// applied returns the Raft index of the newest entry that this cluster member has applied.
	applied func() uint64
	wake    chan struct{}
	// removalFailure is the last error in the current pass of removeLoop, whose goroutine alone uses it.
	removalFailure error
	// removing has capacity 1, and wakes removeLoop when mu.toRemove has grown.
	removing chan struct{}

	// working guards the fields from here through obsolete. The flusher holds it for each step. The committer holds it while it writes large
	// batches directly to their segments (once.go).
	working iolock.Mutex
	stores  map[log.Partition]*segment.Store
	touched map[log.Partition]*segment.Store // the stores that the next flush must visit
	// unclaimed has the partition directories that recovery has found on disk but not in the snapshot. Their first batches came after the snapshot.
	unclaimed map[string]bool
	newDirs   bool // a partition's directory was created, and its parent is not synced yet
	// wantsReferenceVersion makes the next snapshots use the format referenceVersion. Older releases refuse that format, which keeps them from
	// opening a journal whose entries refer to batches in segments (once.go). hasReferenceVersion is set if the last snapshot has that format.
	wantsReferenceVersion, hasReferenceVersion bool
	snapshotNumber                             uint64        // the number of the last saved snapshot
	appended                                   uint64        // the last sequence that was added to segments and commit index
	refs                                       []commits.Ref // the current append's batches that are already written, for a retry
	copies                                     []byte        // the batches that addCopy has added
	keyBatch                                   *keys.Batch   // nil if there are no keys to add
	keyIter                                    record.Iterator
	topicSettings                              map[log.TopicID]flushSettings
	settingsVersion                            uint64 // state.topicsVersion when topicSettings was computed
	finalCheckpoint                            func() *checkpoint
	// obsolete has the functions that delete files which the next snapshot no longer names. They run once that snapshot is durable.
	obsolete []func() error
	// removals counts the times that segments were removed or rewritten.
	removals atomic.Uint64
	// uncachedBacklog counts the bytes that segments have written past the page cache since the last checkpoint. isBypassingCache is set if
	// that holds for most bytes of the last step.
	uncachedBacklog  atomic.Int64
	isBypassingCache atomic.Bool

	mu struct {
		sync.Mutex
		tasks       []task
		checkpoints []*checkpoint
		waiters     []*waiter // callers that wait for the next checkpoint to begin
		cleaned     map[log.Partition]compactionProgress
		toRemove    []func() error
		ended       bool
		clean       bool
	}
}

func (f *flusher) poke() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// queueCheckpoint asks the flusher to save c once it has flushed all of c's appends.
func (f *flusher) queueCheckpoint(c *checkpoint) {
	f.mu.Lock()
	// The queue holds at most two checkpoints. The flusher may be saving the first, so c replaces only the second, and takes over its waiters.
	if n := len(f.mu.checkpoints); n > 1 {
		c.waiters = append(c.waiters, f.mu.checkpoints[n-1].waiters...)
		f.mu.checkpoints = f.mu.checkpoints[:n-1]
	}
	f.mu.checkpoints = append(f.mu.checkpoints, c)
	f.mu.Unlock()
	f.poke()
}

// finish makes the flusher's goroutine end once everything is flushed. If the parameter clean is set, the goroutine saves a last checkpoint first.
func (f *flusher) finish(clean bool) {
	f.mu.Lock()
	f.mu.ended, f.mu.clean = true, clean
	f.mu.Unlock()
	f.poke()
}

func (f *flusher) nextCheckpoint() (c *checkpoint, ended, clean bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.mu.checkpoints) > 0 {
		c = f.mu.checkpoints[0]
	}
	return c, f.mu.ended, f.mu.clean
}

// task is work that another goroutine asks the flusher to run between two steps of flushing.
type task struct {
	run  func() error
	done chan error
}

// do runs the function work on the flusher's goroutine between two steps of flushing, and waits for its result. If ctx ends first, work may still
// run.
func (f *flusher) do(ctx context.Context, work func() error) error {
	t := task{work, make(chan error, 1)}
	f.mu.Lock()
	f.mu.tasks = append(f.mu.tasks, t)
	f.mu.Unlock()
	f.poke()
	select {
	case err := <-t.done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (f *flusher) runLocked(do func() error) error {
	f.working.Lock()
	defer f.working.Unlock()
	return do()
}

func (f *flusher) runTasks() {
	f.mu.Lock()
	tasks := f.mu.tasks
	f.mu.tasks = nil
	f.mu.Unlock()
	for _, t := range tasks {
		t.done <- f.runLocked(t.run)
	}
}

// replace puts the rewritten segment r in the place of the segments that it was made from. The parameter cleaned is the offset up to which the
// partition is then compacted. If the old segments are gone from the store, or the function wanted returns false, r is discarded and ok is false.
func (f *flusher) replace(ctx context.Context, store *segment.Store, r *segment.Rewritten, cleaned int64, wanted func() bool) (ok bool, err error) {
	replaced := false
	err = f.do(ctx, func() error {
		var gone segment.Retired
		if wanted() {
			gone, replaced = store.Replace(r, cleaned)
		}
		if !replaced {
			return r.GiveUp()
		}
		f.obsolete = append(f.obsolete, removeFuncs(gone)...)
		f.removals.Add(1)
		return nil
	})
	if err != nil {
		return false, err // If ctx has ended, the function above may still run, so reading the variable replaced would be a data race.
	}
	return replaced, nil
}

// replaceCommitFiles replaces files of the commit index with the rewritten file t, which omits the appends whose records are all gone.
func (f *flusher) replaceCommitFiles(ctx context.Context, t *commits.Thinned) error {
	return f.do(ctx, func() error {
		f.obsolete = append(f.obsolete, f.commits.Replace(t).Remove)
		return nil
	})
}

func (f *flusher) popCheckpoint() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.checkpoints = f.mu.checkpoints[1:]
}

// run flushes until finish is called. It waits and retries on a full disk or a lack of file descriptors, and returns any other error.
func (f *flusher) run() error {
	f.copies = nil // Recovery has ended.
	pace := time.NewTimer(flushInterval)
	defer pace.Stop()
	for {
		f.runTasks()
		c, ended, clean := f.nextCheckpoint()
		// With little to flush, wait for more appends to gather.
		if c == nil && !ended && f.budget.usedBytes() < min(flushBytes, f.budget.limit)/2 {
			pace.Reset(flushInterval)
			<-pace.C
			_, ended, clean = f.nextCheckpoint()
		}
		if err := f.runLocked(f.step); err != nil {
			if !isOutOfResources(err) {
				return err
			}
			if ended {
				return nil // The log may stop without flushing, because recovery replays the rest from the journal.
			}
			if vfs.NoDescriptors(err) { // Segments may be using all file descriptors, and f.sync closes their idle files.
				if err := f.runLocked(func() error { return f.sync(nil) }); err != nil && !isOutOfResources(err) {
					return err
				}
			}
			f.budget.setDiskFull(resourceError(f.opts.Dir, "%w", err))
			time.Sleep(diskFullRetryInterval)
			continue
		}
		f.budget.setDiskFull(nil)
		if more := f.hasWork(); more {
			continue
		}
		if ended {
			if clean {
				// No journal entry follows the last snapshot, so none can refer to a segment, and older releases may open the log.
				f.wantsReferenceVersion = false
				err := f.save(f.finalCheckpoint())
				if err != nil && isOutOfResources(err) {
					err = nil
				}
				return err
			}
			return nil
		}
		<-f.wake
	}
}

// hasWork reports whether there are entries to flush or a checkpoint to save.
func (f *flusher) hasWork() bool {
	c, _, _ := f.nextCheckpoint()
	return c != nil || len(f.durable.unflushed(1)) > 0
}

// step writes up to flushBytes of durable appends to the segments, but none that is newer than the next queued checkpoint. It saves that checkpoint
// once all of the checkpoint's appends are written.
func (f *flusher) step() error {
	entries := f.durable.unflushed(flushBytes)
	// The queue of checkpoints is read after the appends. A checkpoint that is older than one of these appends is then certain to be seen, so the
	// newer append can be kept out of its files.
	c, _, _ := f.nextCheckpoint()
	if c != nil {
		n := sort.Search(len(entries), func(i int) bool { return entries[i].entry.Position.Sequence > c.sequence })
		entries = entries[:n]
	}
	if len(entries) > 0 {
		if err := f.write(entries); err != nil {
			return err
		}
	}
	if c == nil {
		return nil
	}
	f.durable.mu.RLock()
	reached := f.durable.mu.flushed >= c.sequence
	f.durable.mu.RUnlock()
	if !reached {
		return nil
	}
	if err := f.save(c); err != nil {
		return err
	}
	f.popCheckpoint()
	return nil
}

// write appends entries to segments, commit index and key index. When it is retried after a full disk, it continues where it stopped.
func (f *flusher) write(entries []tailEntry) error {
	if err := f.refreshSettings(); err != nil {
		return err
	}
	var size, budgeted int64
	for i := range entries {
		size, budgeted = size+entries[i].size, budgeted+entries[i].budgeted
		// An append at or below f.appended was added by an earlier attempt, which then failed.
		if sequence := entries[i].entry.Position.Sequence; sequence > f.appended {
			if err := f.add(&entries[i]); err != nil {
				return err
			}
			f.appended, f.refs = sequence, f.refs[:0]
		}
	}
	uncached, err := f.flush()
	if err != nil {
		return err
	}
	f.uncachedBacklog.Add(uncached)
	f.isBypassingCache.Store(uncached > size/2)
	f.durable.setFlushed(entries[len(entries)-1].entry.Position.Sequence)
	f.budget.release(budgeted)
	return nil
}

// add appends the batches of one append to their partitions' segments, and then records the append in the commit index. A retry after an error
// skips the batches that are already written, which f.refs lists.
func (f *flusher) add(t *tailEntry) error {
	e := &t.entry
	for i := len(f.refs); i < len(e.Batches); i++ {
		pb := &e.Batches[i]
		store, err := f.store(pb.Partition)
		if err != nil {
			return err
		}
		f.touched[pb.Partition] = store
		place, err := store.Append(f.segmentBatch(e, t.parts, i))
		if err == nil && f.topicSettings[pb.Partition.Topic].hasKeyIndex {
			err = f.addKeys(pb, e.Position.Sequence)
		}
		if err != nil {
			return err
		}
		f.refs = append(f.refs, commits.Ref{
			Partition: pb.Partition, Base: pb.BaseOffset, Records: pb.Records,
			Position: place.Position, Bytes: uint32(len(pb.Batch)),
		})
	}
	return f.commits.Append(commits.Commit{
		Position: e.Position, Term: e.Term, Index: e.Index, Time: e.Time, Txn: e.Txn, Refs: f.refs,
	})
}

// addCopy is add for recovery and restore, which reuse the memory of an append's batches before the next flush. It flushes now and then, to
// bound the memory of the copies.
func (f *flusher) addCopy(it *item) error {
	if err := f.refreshSettings(); err != nil {
		return err
	}
	for i := range it.entry.Batches {
		pb, from := &it.entry.Batches[i], len(f.copies)
		f.copies = append(f.copies, pb.Batch...)
		pb.Batch = f.copies[from:]
	}
	if err := f.add(&tailEntry{entry: it.entry, parts: it.parts}); err != nil {
		return err
	}
	f.appended, f.refs = it.entry.Position.Sequence, f.refs[:0]
	if len(f.copies) <= flushBytes {
		return nil
	}
	if _, err := f.flush(); err != nil {
		return err
	}
	f.copies = f.copies[:0]
	return nil
}

// segmentBatch returns batch i of an append in the form that segment.Store takes, with its topic's limits on the size and age of a segment.
func (f *flusher) segmentBatch(e *log.Entry, parts []batchInfo, i int) segment.Batch {
	pb, pt := &e.Batches[i], &parts[i]
	settings := f.topicSettings[pb.Partition.Topic]
	return segment.Batch{
		Bytes: pb.Batch, Base: pb.BaseOffset, Records: pb.Records, MaxTimestamp: pt.maxTimestamp, Sequence: e.Position.Sequence,
		Time: e.Time.UnixNano(), MaxBytes: settings.bytes, MaxAge: settings.age,
		FromZero: pt.fromZero, Checked: pt.checked, Written: pt.written,
	}
}

// addKeys adds the keys of a batch to the key index.
func (f *flusher) addKeys(pb *log.PartitionBatch, sequence uint64) error {
	if f.keyBatch == nil {
		x, _ := f.keys.get(pb.Partition)
		f.keyBatch = x.Batch()
	}
	return addKeys(f.keyBatch, pb.Partition, pb.Batch, sequence, &f.keyIter)
}

// flush writes out the buffers of the key index, the segments and the commit index, so that readers see their contents. The commit index comes
// last, because it points into the segments. It returns how many bytes have bypassed the page cache.
func (f *flusher) flush() (uncached int64, err error) {
	if b := f.keyBatch; b != nil {
		f.keyBatch = nil
		if err := b.Commit(); err != nil {
			return 0, err
		}
	}
	// The stores that wait for the disk do so together.
	var waiting []*segment.Store
	for _, store := range f.touched {
		if store.FlushWaits() {
			waiting = append(waiting, store)
		}
	}
	if err := workers.EachOn(min(maxConcurrentSyncs, len(waiting)), len(waiting), func(_, i int) error { return waiting[i].Flush() }); err != nil {
		return 0, err
	}
	for p, store := range f.touched {
		if err := store.Flush(); err != nil {
			return 0, err
		}
		if err := f.flushAborted(p, store); err != nil {
			return 0, err
		}
		uncached += store.TakeUncached()
	}
	clear(f.touched)
	return uncached, f.commits.Flush()
}

// store returns the partition's segments. It creates the store at the partition's first batch.
func (f *flusher) store(p log.Partition) (*segment.Store, error) {
	if s := f.stores[p]; s != nil {
		return s, nil
	}
	options := f.opts.segments(f.dirs, p)
	s, err := segment.Open(options, segment.State{})
	// The directory is left over from before a crash. Its files are deleted, except those to which the journal may refer.
	if err == nil && f.unclaimed[options.Dir] {
		err = s.SweepBeforeReplay()
		delete(f.unclaimed, options.Dir)
	}
	if err != nil {
		return nil, err
	}
	f.adopt(p, s)
	f.newDirs = true
	return s, nil
}

func (f *flusher) adopt(p log.Partition, s *segment.Store) {
	f.stores[p] = s
	f.durable.mu.Lock()
	defer f.durable.mu.Unlock()
	f.durable.viewLocked(p).store = s
}

// sync makes the flushed bytes of all segments durable, except for the dropped topics that the map gone names. It also closes the files that nobody
// reads.
func (f *flusher) sync(gone map[log.TopicID]bool) error {
	for p, store := range f.stores {
		if !gone[p.Topic] && store.Dirty() {
			if err := store.Sync(); err != nil {
				return err
			}
		}
		if err := store.Rest(); err != nil {
			return err
		}
	}
	return nil
}

func (f *flusher) syncNewDirs() error {
	if f.newDirs {
		if err := vfs.SyncDir(f.opts.FS, f.dirs.partitions); err != nil {
			return fmt.Errorf("log: %w", err)
		}
		f.newDirs = false
	}
	return nil
}

// save makes a checkpoint durable. It syncs the files, writes the snapshot that names their sizes, and only then queues the files for removal
// that the snapshot has made unnecessary.
func (f *flusher) save(c *checkpoint) error {
	// The dropped topics and expired segments that no pin needs are taken out first, so that the snapshot does not name them.
	gone := f.purgeableTopics(c)
	f.obsolete = append(f.obsolete, removeFuncs(f.retire())...)
	if err := f.forgetAborted(); err != nil {
		return err
	}
	if err := f.sync(gone); err != nil {
		return err
	}
	if err := f.syncNewDirs(); err != nil {
		return err
	}
	if err := f.commits.Sync(); err != nil {
		return err
	}
	// trimmed says, for each partition, up to which offsets the durable key index has lost the entries of removed records.
	trimmed, err := f.keys.sync()
	if err != nil {
		return err
	}
	s := snapshot{allowsReferences: f.wantsReferenceVersion, journal: c.place, pins: f.pins.persistent(), commits: f.commits.State(), segments: map[log.Partition]segment.State{}}
	if c.member != nil {
		s.member = &membership{Checkpoint: c.member.Checkpoint, committed: f.applied()}
	}
	for p, store := range f.stores {
		if !gone[p.Topic] {
			s.segments[p] = store.State()
		}
	}
	if err := saveSnapshot(f.opts.FS, f.dirs.state, f.snapshotNumber+1, s.encode(c.state.encode())); err != nil {
		return err
	}
	f.snapshotNumber, f.hasReferenceVersion = f.snapshotNumber+1, s.allowsReferences
	f.noteCleaned(&s, trimmed)
	f.removeLater(f.release(c)...)
	f.removeLater(f.obsolete...)
	f.obsolete = nil
	// The callers that wait for this checkpoint are served now, before any of its files changes again.
	c.notify(&s)
	return f.purge(gone)
}

// compactionProgress is how far a partition is compacted according to a saved snapshot, so that a restart cannot undo it.
type compactionProgress struct {
	// below is an offset. No record of an aborted transaction that ended before it remains in the segments or the key index.
	below int64
	keys  *partitionKeyIndex // the key index for which that holds, or nil if the partition has none
}

// noteCleaned records how far each partition is compacted according to the snapshot that was just saved.
func (f *flusher) noteCleaned(s *snapshot, trimmed map[log.Partition]keys.Mark) {
	all := map[log.Partition]compactionProgress{}
	for p, st := range s.segments {
		one := compactionProgress{below: st.Cleaned}
		// The key index is trimmed separately, and may lag behind the segments. The lower of the two offsets then counts.
		if _, one.keys = f.keys.get(p); one.keys != nil {
			one.below = min(one.below, trimmed[p].Clean)
		}
		if one.below > 0 {
			all[p] = one
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.cleaned = all
}

// cleanedTo returns how far each partition is compacted according to the last saved snapshot. It is empty until this process has saved a
// snapshot.
func (f *flusher) cleanedTo() map[log.Partition]compactionProgress {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.cleaned
}

func (f *flusher) closeStores() error {
	var first error
	for _, s := range f.stores {
		if err := s.Close(); first == nil {
			first = err
		}
	}
	return first
}
