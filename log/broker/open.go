package broker

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/commits"
	"github.com/miracledb/miracledb/log/journal"
	"github.com/miracledb/miracledb/log/segment"
)

// This file opens the log and recovers it. Recovery loads the newest snapshot of the log's state (snapshot.go). The snapshot records the sizes of
// the segments and the commit index, and a place in the journal (the write-ahead log). Recovery opens the files at those sizes, and replays the
// journal from that place. The replay overwrites whatever the files held beyond those sizes.

// Open recovers the log in opts.Dir, or creates a new one. Errors: Invalid (bad options), Unavailable (another process has the log open), Corrupt
// (with the damaged file and byte range; nothing was changed), Unsupported (a newer format).
func Open(opts Options) (*Broker, error) {
	if err := opts.Validate(); err != nil {
		return nil, err
	}
	opts = opts.withDefaults()
	dirs := opts.directories()
	lock, err := createAndLockDirs(opts.FS, dirs)
	if err != nil {
		return nil, err
	}
	if _, system := opts.Clock.(clock.System); system && opts.WatchClock {
		now := time.Now
		if opts.SystemTime != nil {
			now = opts.SystemTime
		}
		opts.Clock = openClock(opts.FS, dirs.root, now, func() clockReading {
			boot, uptime := opts.Uptime()
			return clockReading{now(), boot, uptime}
		})
	}
	b, err := recoverLog(opts, dirs)
	if err == nil && opts.Cluster != nil && b.member == nil {
		if err = b.bootstrapCluster(); err == nil {
			b, err = recoverLog(opts, dirs) // The single node's log was just converted for a cluster, and is opened again as a member.
		}
	}
	if err != nil {
		lock.Close()
		if member, _ := IsMember(opts); member && errs.Is(err, errs.Corrupt) {
			return nil, errs.New(errs.Corrupt, "%w", err).WithHint("%s", MemberRemedy)
		}
		return nil, withRemedy(err)
	}
	b.lock = lock
	return b, nil
}

// createAndLockDirs durably creates the log's directories, and locks them against other processes.
func createAndLockDirs(fs vfs.FS, dirs directories) (io.Closer, error) {
	for _, dir := range []string{dirs.root, dirs.journal, dirs.partitions, dirs.commits, dirs.state} {
		if err := fs.MkdirAll(dir, 0o700); err != nil {
			return nil, errs.New(errs.Unavailable, "log: %w", err)
		}
	}
	for _, dir := range []string{dirs.root, fs.PathDir(dirs.root)} {
		if err := vfs.SyncDir(fs, dir); err != nil {
			return nil, errs.New(errs.Unavailable, "log: %s: %w", dir, err)
		}
	}
	return takeLock(fs, dirs)
}

// takeLock locks the log's directory against other processes. Errors: Unavailable.
func takeLock(fs vfs.FS, dirs directories) (io.Closer, error) {
	lock, err := fs.Lock(fs.PathJoin(dirs.root, "LOCK"))
	var file *iofs.PathError
	if vfs.Scarce(err) || errors.As(err, &file) { // The lock file could not be opened, which does not mean that another process holds the lock.
		return nil, errs.New(errs.Unavailable, "log: the lock of %s: %w", dirs.root, err)
	}
	if err != nil {
		return nil, errs.New(errs.Unavailable, "the log in %s is used by another process: %w", dirs.root, err).
			WithHint("Stop the server that uses it first.")
	}
	return lock, nil
}

// Exists checks that opts.Dir has a log, or at least a part of one. Errors: NotFound.
func Exists(opts Options) error {
	opts = opts.withDefaults()
	dirs := opts.directories()
	_, err := opts.FS.Stat(dirs.state)
	if err != nil {
		// The variable missing is nil if the directory of the partitions exists. That is a part of a log, even without the state.
		if _, missing := opts.FS.Stat(dirs.partitions); missing == nil {
			return nil
		}
		return errs.New(errs.NotFound, "there is no log in %s: %w", opts.Dir, err)
	}
	return nil
}

// recoverLog loads the newest snapshot, opens the files that it names, and replays the journal. The caller holds the directory's lock.
func recoverLog(opts Options, dirs directories) (_ *Broker, err error) {
	snap, err := loadSnapshot(opts.FS, dirs.state)
	if err != nil {
		return nil, err
	}
	if snap == nil {
		if err := checkNewLog(opts, dirs); err != nil {
			return nil, err
		}
		snap = &snapshot{state: newState(), pins: map[string]log.Position{}}
	}
	if snap.member != nil && opts.Cluster == nil {
		return nil, errs.New(errs.Invalid, "%w: %s", ErrMember, dirs.root).
			WithHint("Start it with --cluster. If the cluster has lost its majority permanently, run `miracledb cluster reset` first.")
	}
	b := assemble(opts, dirs, snap.state, snap.pins)
	defer func() {
		if err != nil {
			_ = b.closeFiles() // the first error is the one to report
		}
	}()
	b.flusher.snapshotNumber = snap.number
	if err := b.openFiles(snap); err != nil {
		return nil, err
	}
	if snap.member != nil {
		err = b.openMember(snap.member)
	} else {
		replay := func(e journal.Entry) error { return b.replay(e.Term, e.Index, e.Payload) }
		b.journal, err = journal.Open(opts.journal(dirs), snap.journal, opts.withResolvedReferences(replay))
	}
	if err != nil {
		return nil, err
	}
	return b, b.endReplay()
}

// endReplay finishes recovery. It flushes the replayed appends so that they can be read, disposes of the files that the replay has not reused, and
// creates the sequencer with a copy of the recovered state.
func (b *Broker) endReplay() error {
	if _, err := b.flusher.flush(); err != nil {
		return err
	}
	for _, store := range b.flusher.stores {
		gone, err := store.EndReplay()
		if err != nil {
			return err
		}
		b.flusher.obsolete = append(b.flusher.obsolete, removeFuncs(gone)...)
	}
	if err := b.flusher.removeUnclaimed(); err != nil {
		return err
	}
	b.durable.mu.flushed = b.durable.mu.state.sequence
	b.sequencer = newSequencer(b.durable.mu.state.clone(), b.opts.Clock, &b.hooks, b.keys, b.durable.flushedTo)
	b.sequencer.mu.pending.broker = b
	// A single node always leads. A member's sequencer accepts writes only once Raft has elected the member.
	if b.member == nil {
		b.sequencer.mu.leader = b.leadership
	}
	return nil
}

// checkNewLog checks that a log without a snapshot may be opened. A missing snapshot is normal before the first checkpoint, but may also mean that
// the snapshot was lost or a restore was interrupted. Such a log has either partitions without a journal, which is checked here, or a journal that
// lacks its first entry, which journal.Open reports. A new log must also have enough free space.
func checkNewLog(opts Options, dirs directories) error {
	journals, err := opts.FS.List(dirs.journal)
	if err != nil {
		return fmt.Errorf("log: %w", err)
	}
	if len(journals) > 0 {
		return nil
	}
	if err := checkNoPartitions(opts.FS, dirs); err != nil {
		return err
	}
	return (&diskMonitor{opts: &opts}).checkForNewLog()
}

// checkNoPartitions returns a Corrupt error if the log has partition directories. It is called for a log with neither a snapshot nor a journal,
// which must be empty.
func checkNoPartitions(fs vfs.FS, dirs directories) error {
	partitions, err := fs.List(dirs.partitions)
	if err != nil {
		return fmt.Errorf("log: %w", err)
	}
	if len(partitions) > 0 {
		return errs.New(errs.Corrupt, "the log in %s has data and no state: a restore was interrupted, or files are missing", dirs.root).
			WithHint("Remove the directory and restore again.")
	}
	return nil
}

// assemble builds a Broker and its components from the recovered state s, and starts nothing. The map held has the pinned Position of each holder.
func assemble(opts Options, dirs directories, s *state, held map[string]log.Position) *Broker {
	b := &Broker{leadership: &leadership{}, brokerCore: &brokerCore{
		opts:               opts,
		dirs:               dirs,
		ended:              make(chan struct{}),
		checkpointRequests: make(chan struct{}, 1),
		durable:            newDurable(s, int64(opts.TailBytes)/keptShare),
		budget:             newBudget(int64(opts.TailBytes)),
		pins:               newPins(held),
	}}
	b.space.opts = &b.opts
	b.hooks.DecompressedBytes, b.hooks.IsDecoded = b.decompressedBytes, opts.IsDecoded
	b.clock, _ = opts.Clock.(*watchedClock)
	b.keys = newKeyIndex(opts.FS, dirs.keys)
	b.flusher = &flusher{
		opts:             opts,
		dirs:             dirs,
		durable:          b.durable,
		budget:           b.budget,
		pins:             b.pins,
		keys:             b.keys,
		wake:             make(chan struct{}, 1),
		removing:         make(chan struct{}, 1),
		stores:           map[log.Partition]*segment.Store{},
		touched:          map[log.Partition]*segment.Store{},
		appended:         s.sequence,
		finalCheckpoint:  b.freezeCheckpoint,
		removableThrough: b.removableThrough,
		removable:        b.removableBelow,
		release:          func(c *checkpoint) []func() error { return b.journal.Release(c.place) },
	}
	b.cleaner = &cleaner{broker: b, interval: opts.CleanInterval, clock: opts.Clock, damaged: map[log.Partition]bool{},
		reported: map[log.Partition]string{}, fences: map[log.Partition]map[int64]lastWrite{}}
	return b
}

// openFiles opens the commit index and the segments at the sizes that the snapshot records, and opens the key index. It deletes the leftover files
// of dropped topics that the snapshot does not need.
func (b *Broker) openFiles(snap *snapshot) (err error) {
	b.commits, err = commits.Open(b.opts.commits(b.dirs), snap.commits)
	if err != nil {
		return err
	}
	if err := b.commits.Sweep(); err != nil {
		return err
	}
	b.flusher.commits = b.commits
	for p, st := range snap.segments {
		store, err := b.openSegments(p, st, snap.member)
		if err != nil {
			return err
		}
		b.flusher.adopt(p, store)
		if len(st.Segments) == 0 { // The directory of an empty partition is missing if the log was copied with Broker.Link.
			if err := b.opts.FS.MkdirAll(b.opts.segments(b.dirs, p).Dir, 0o700); err != nil {
				return fmt.Errorf("log: %w", err)
			}
			b.flusher.newDirs = true
		}
		if err := store.SweepBeforeReplay(); err != nil {
			return err
		}
	}
	if err := b.flusher.findUnclaimed(); err != nil {
		return err
	}
	b.flusher.touchAborted()
	if err := b.keys.recover(b.durable.mu.state); err != nil {
		return err
	}
	if err := b.flusher.refreshSettings(); err != nil {
		return err
	}
	// The snapshot names no partition of a dropped topic whose files may go. A crash may have left those files behind, so they are deleted now.
	s := b.durable.mu.state
	rest := s.dropped[:0]
	for _, d := range s.dropped {
		kept := false
		for i := range d.topic.Partitions {
			kept = kept || b.flusher.stores[log.Partition{Topic: d.topic.ID, Index: i}] != nil
		}
		if kept {
			rest = append(rest, d) // A pin still keeps a partition of this dropped topic, so its files must stay.
			continue
		}
		if err := b.flusher.removeTopic(d.topic.ID); err != nil {
			return err
		}
	}
	s.dropped = rest
	return nil
}

// replay applies one journal entry at recovery: to the state, the segments and the commit index.
func (b *Broker) replay(term, index uint64, payload []byte) error {
	return b.decoder.decode(term, index, payload, func(it *item) error {
		if !it.isAppend() {
			b.durable.mu.state.apply(it)
			// The decoder passes each event as an item of its own. The pins are outside the state, so a change of a backup's pin is applied
			// separately.
			b.pins.applyHoldEvent(it.events[0])
			return nil
		}
		return b.replayAppend(it)
	})
}

func (b *Broker) replayAppend(it *item) error {
	s := b.durable.mu.state
	if err := s.checkContinues(&it.entry); err != nil {
		return err
	}
	s.apply(it)
	if err := b.flusher.addCopy(it); err != nil {
		return err
	}
	for _, pb := range it.entry.Batches {
		b.flusher.stores[pb.Partition].ExpectReads() // The server's stores replay these appends next.
	}
	b.replayBacklog.Add(replayWork(&it.entry, it.size))
	return nil
}

// checkContinues checks that an append from the journal continues the state. Errors: Corrupt.
func (s *state) checkContinues(e *log.Entry) error {
	if e.Position.Sequence != s.sequence+1 || e.Position.Epoch != s.epoch {
		return errs.New(errs.Corrupt, "append %v follows %d/%d", e.Position, s.epoch, s.sequence)
	}
	for i := range e.Batches {
		pb := &e.Batches[i]
		if ps := s.partitions[pb.Partition]; ps != nil && pb.BaseOffset < ps.next {
			return errs.New(errs.Corrupt, "append %v writes offset %d of %s partition %d, which ends at %d",
				e.Position, pb.BaseOffset, pb.Partition.Topic, pb.Partition.Index, ps.next)
		}
	}
	return nil
}
