package broker

import (
	"context"
	"fmt"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/commits"
	"github.com/miracledb/miracledb/log/journal"
	"github.com/miracledb/miracledb/log/keys"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/segment"
)

const (
	// flushBytes is how much is written to segments before readers and waiters hear of it.
	flushBytes = 8 << 20
	// flushPace is how long small appends gather before they are written, so that a thousand of them to one partition
	// are one write; they are in the journal and in memory anyway.
	flushPace = 20 * time.Millisecond
	// fullRetry is how often a full disk is tried again.
	fullRetry = 250 * time.Millisecond
)

// checkpoint is a state to be saved once segments have everything up to its sequence.
type checkpoint struct {
	sequence uint64
	state    *frozen
	place    journal.Place
	member   *membership // nil: a single node
	dropped  []droppedTopic
	waiters  []*waiter
}

// flusher writes durable entries behind to segments and commit index, and makes checkpoints.
type flusher struct {
	opts      Options
	dirs      directories
	durable   *durable
	commits   *commits.Index
	budget    *budget
	pins      *pins
	keys      *keyIndex
	kept      func() uint64                  // see Broker.kept
	removable func() map[log.Partition]int64 // see Broker.removableBelow
	// release tells the journal of a durable checkpoint.
	release func(*checkpoint) (remove []func() error)
	// applied is the newest index that a member has applied.
	applied func() uint64
	wake    chan struct{}
	// removing has capacity 1: there is something to remove.
	removing chan struct{}

	// working guards the fields up to given. The committer holds it while it writes large batches.
	working sync.Mutex
	stores  map[log.Partition]*segment.Store
	touched map[log.Partition]*segment.Store
	newDirs bool
	// wantsFence asks for snapshots of fenceVersion, and fenced says that the last snapshot is such.
	wantsFence, fenced bool
	number             uint64        // of the last snapshot
	appended           uint64        // sequence up to which entries were handed to stores and index
	refs               []commits.Ref // of the entry after it, whose batches are partly handed over
	keyBatch           *keys.Batch   // nil: nothing to add
	keyIter            record.Iterator
	rolls              map[log.TopicID]roll
	rollsOf            uint64 // state.changes at which rolls was made
	finishAt           func() *checkpoint
	// given deletes the files that the next snapshot does not name any more.
	given []func() error
	// removals counts the times that segments were removed or rewritten.
	removals atomic.Uint64

	mu struct {
		sync.Mutex
		tasks       []task
		checkpoints []*checkpoint
		waiters     []*waiter // for the next checkpoint that is cut
		cleaned     map[log.Partition]cleaned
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

func (f *flusher) checkpoint(c *checkpoint) {
	f.mu.Lock()
	// A newer one stands in for one that has not begun.
	if n := len(f.mu.checkpoints); n > 1 {
		c.waiters = append(c.waiters, f.mu.checkpoints[n-1].waiters...)
		f.mu.checkpoints = f.mu.checkpoints[:n-1]
	}
	f.mu.checkpoints = append(f.mu.checkpoints, c)
	f.mu.Unlock()
	f.poke()
}

// finish lets run end once everything is flushed; clean adds a last checkpoint.
func (f *flusher) finish(clean bool) {
	f.mu.Lock()
	f.mu.ended, f.mu.clean = true, clean
	f.mu.Unlock()
	f.poke()
}

func (f *flusher) next() (c *checkpoint, ended, clean bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.mu.checkpoints) > 0 {
		c = f.mu.checkpoints[0]
	}
	return c, f.mu.ended, f.mu.clean
}

// task is something that the cleaner has done between two pieces of flushing.
type task struct {
	run  func() error
	done chan error
}

// do runs work on the flusher's goroutine between two pieces of flushing, and waits for it.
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

func (f *flusher) work(do func() error) error {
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
		t.done <- f.work(t.run)
	}
}

// replace puts a compacted file in the place of the ones that it was made of. ok is false when they are the Store's no more, or
// the file is not wanted any more.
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
		f.given = append(f.given, each(gone)...)
		f.removals.Add(1)
		return nil
	})
	if err != nil {
		return false, err // ctx may have ended before it was done
	}
	return replaced, nil
}

// thin puts a thinned file of the commit index in the place of the ones that it was made of.
func (f *flusher) thin(ctx context.Context, t *commits.Thinned) error {
	return f.do(ctx, func() error {
		f.given = append(f.given, f.commits.Replace(t).Remove)
		return nil
	})
}

func (f *flusher) pop() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.checkpoints = f.mu.checkpoints[1:]
}

// run flushes until finish. A full disk, or the want of a file descriptor, makes it wait, any other fault ends it.
func (f *flusher) run() error {
	pace := time.NewTimer(flushPace)
	defer pace.Stop()
	for {
		f.runTasks()
		c, ended, clean := f.next()
		if c == nil && !ended && f.budget.taken() < min(flushBytes, f.budget.limit)/2 {
			pace.Reset(flushPace)
			<-pace.C
			_, ended, clean = f.next()
		}
		if err := f.work(f.step); err != nil {
			if !noRoom(err) {
				return err
			}
			if ended {
				return nil // the journal has everything
			}
			if vfs.NoDescriptors(err) { // segments may have them all, and what is to be flushed needs one
				if err := f.work(func() error { return f.sync(nil) }); err != nil && !noRoom(err) {
					return err
				}
			}
			f.budget.full(roomError(f.opts.Dir, "%w", err))
			time.Sleep(fullRetry)
			continue
		}
		f.budget.full(nil)
		if more := f.pending(); more {
			continue
		}
		if ended {
			if clean {
				f.wantsFence = false // no entry follows
				err := f.save(f.finishAt())
				if err != nil && noRoom(err) {
					err = nil
				}
				return err
			}
			return nil
		}
		<-f.wake
	}
}

// pending reports whether there is something to flush or to save.
func (f *flusher) pending() bool {
	c, _, _ := f.next()
	return c != nil || len(f.durable.unflushed(1)) > 0
}

// step flushes a piece, up to the next checkpoint, and saves that when it is reached.
func (f *flusher) step() error {
	entries := f.durable.unflushed(flushBytes)
	// Asked after the entries: a checkpoint that was cut before one of them is known by now, and must not hold it.
	c, _, _ := f.next()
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
	f.pop()
	return nil
}

// write appends entries to segments, commit index and key index. After a full disk it goes on where it stopped.
func (f *flusher) write(entries []tailEntry) error {
	if err := f.refresh(); err != nil {
		return err
	}
	size := int64(0)
	for i := range entries {
		size += entries[i].size
		if sequence := entries[i].entry.Position.Sequence; sequence > f.appended {
			if err := f.add(&entries[i]); err != nil {
				return err
			}
			f.appended, f.refs = sequence, f.refs[:0]
		}
	}
	if err := f.flush(); err != nil {
		return err
	}
	f.durable.setFlushed(entries[len(entries)-1].entry.Position.Sequence)
	f.budget.release(size)
	return nil
}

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
		if err == nil && f.rolls[pb.Partition.Topic].keys {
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

// segmentBatch describes batch i of an append.
func (f *flusher) segmentBatch(e *log.Entry, parts []part, i int) segment.Batch {
	pb, pt := &e.Batches[i], &parts[i]
	roll := f.rolls[pb.Partition.Topic]
	return segment.Batch{
		Bytes: pb.Batch, Base: pb.BaseOffset, Records: pb.Records, MaxTimestamp: pt.maxTimestamp, Sequence: e.Position.Sequence,
		Time: e.Time.UnixNano(), MaxBytes: roll.bytes, MaxAge: roll.age, FromZero: pt.fromZero, Checked: pt.checked, Written: pt.written,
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

// flush lets readers see what was written, the segments before the indexes that point into them.
func (f *flusher) flush() error {
	if b := f.keyBatch; b != nil {
		f.keyBatch = nil
		if err := b.Commit(); err != nil {
			return err
		}
	}
	for p, store := range f.touched {
		if err := store.Flush(); err != nil {
			return err
		}
		if err := f.keepAborted(p, store); err != nil {
			return err
		}
	}
	clear(f.touched)
	return f.commits.Flush()
}

// store returns the partition's segments, made at its first batch.
func (f *flusher) store(p log.Partition) (*segment.Store, error) {
	if s := f.stores[p]; s != nil {
		return s, nil
	}
	s, err := segment.Open(f.opts.segments(f.dirs, p), segment.State{})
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

// sync makes what was flushed of the segments durable, but for those that are gone, and closes the files that nobody reads.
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

// save makes the checkpoint durable: files first, then the snapshot that names their sizes, then what it makes
// unnecessary goes.
func (f *flusher) save(c *checkpoint) error {
	gone := f.purgeable(c)
	f.given = append(f.given, each(f.retire())...)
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
	trimmed, err := f.keys.sync()
	if err != nil {
		return err
	}
	s := snapshot{fence: f.wantsFence, journal: c.place, pins: f.pins.lasting(), commits: f.commits.State(), segments: map[log.Partition]segment.State{}}
	if c.member != nil {
		s.member = &membership{Checkpoint: c.member.Checkpoint, committed: f.applied()}
	}
	for p, store := range f.stores {
		if !gone[p.Topic] {
			s.segments[p] = store.State()
		}
	}
	if err := saveSnapshot(f.opts.FS, f.dirs.state, f.number+1, s.encode(c.state.encode())); err != nil {
		return err
	}
	f.number, f.fenced = f.number+1, s.fence
	f.noteCleaned(&s, trimmed)
	f.later(f.release(c)...)
	f.later(f.given...)
	f.given = nil
	c.notify(&s)
	return f.purge(gone)
}

// cleaned says that neither the segments of a partition nor its part of the key index, nil: it has none, have anything of an
// aborted transaction that ended below an offset. No restart goes back behind that.
type cleaned struct {
	below int64
	keys  *keyed
}

// noteCleaned remembers up to where compaction has come in the snapshot that was saved.
func (f *flusher) noteCleaned(s *snapshot, trimmed map[log.Partition]keys.Mark) {
	all := map[log.Partition]cleaned{}
	for p, st := range s.segments {
		one := cleaned{below: st.Cleaned}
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

// cleanedTo returns what the last snapshot of this run has of cleaned partitions.
func (f *flusher) cleanedTo() map[log.Partition]cleaned {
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
