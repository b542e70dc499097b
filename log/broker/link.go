package broker

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"strings"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/journal"
	"github.com/miracledb/miracledb/log/segment"
)

// Backups and new members of a cluster need a consistent copy of a running log. Link provides one: it waits for a checkpoint, and hard-links
// that checkpoint's files into another directory before the flusher can change them.

// waiter is a caller that waits for the next checkpoint to begin and become durable.
type waiter struct {
	// saved is called on the flusher's goroutine once the checkpoint is durable, before any file changes again.
	saved func(*checkpoint, *snapshot) error
	// taken decides the race between the flusher, which sets it before it calls the function saved, and the caller, which sets it when it stops
	// waiting. Only the one that sets it first proceeds.
	taken atomic.Bool
	done  chan error
}

func (f *flusher) takeWaiters() []*waiter {
	f.mu.Lock()
	defer f.mu.Unlock()
	waiters := f.mu.waiters
	f.mu.waiters = nil
	return waiters
}

func (c *checkpoint) notify(s *snapshot) {
	for _, w := range c.waiters {
		if w.taken.CompareAndSwap(false, true) {
			w.done <- w.saved(c, s)
		}
	}
}

// awaitCheckpoint requests a checkpoint, and waits until it is durable and the function saved has run. If ctx ends while saved is running, it still
// waits for the result.
func (b *Broker) awaitCheckpoint(ctx context.Context, saved func(*checkpoint, *snapshot) error) (err error) {
	w := &waiter{saved: saved, done: make(chan error, 1)}
	b.flusher.mu.Lock()
	b.flusher.mu.waiters = append(b.flusher.mu.waiters, w)
	b.flusher.mu.Unlock()
	b.requestCheckpoint()
	select {
	case err := <-w.done:
		return err
	case <-ctx.Done():
		err = context.Cause(ctx)
	case <-b.ended:
		err = errs.New(errs.Unavailable, "the log has stopped")
	}
	if w.taken.CompareAndSwap(false, true) {
		return err
	}
	return <-w.done
}

// Checkpoint takes a checkpoint and waits until it is durable. The checkpoint has every append that was durable at the call, and the readers' pins.
func (b *Broker) Checkpoint(ctx context.Context) error {
	return b.awaitCheckpoint(ctx, func(*checkpoint, *snapshot) error { return nil })
}

// Linked describes a copy of the log's files, as of the Position At, that Broker.Link has made from hard links.
type Linked struct {
	At log.Position
	// Term and Index are the place of the last journal entry that the files contain.
	Term, Index uint64
	// Member is Raft's state at the last journal entry in the copy, and is set only in a cluster. The copied files lack that state until Enlist
	// adds it.
	Member Clone
	// Files are valid only up to their Size, because the last files of each partition and of the commit index keep growing.
	Files []vfs.Extent

	opts     Options
	segments map[log.Partition]segment.State
	// open is true for the partitions that have an open transaction, and indexed for the partitions whose key index was complete.
	open, indexed map[log.Partition]bool
}

// Link takes a checkpoint and hard-links its files into the new directory dir. A copy of them is a log that Open accepts, with the same
// epoch, producers and open transactions, an empty journal and no pins. The links themselves must never be opened as a log: two logs
// would write to one file.
func (b *Broker) Link(ctx context.Context, dir string) (l Linked, err error) {
	to := b.opts
	to.Dir = dir
	l.opts, l.open, l.indexed = to, map[log.Partition]bool{}, b.keys.builtPartitions()
	var state []byte
	var saved snapshot
	err = b.awaitCheckpoint(ctx, func(c *checkpoint, s *snapshot) (err error) {
		state, saved = c.state.encode(), *s
		l.Files, err = b.flusher.link(to, s)
		return err
	})
	if err != nil {
		return l, err
	}
	s := decodeState(newDecoder(state), snapshotVersion)
	// A start offset may have moved after the checkpoint's state was copied, and the checkpoint may have removed the segments below it. Only the
	// journal records that move, and the copy of the log has no journal. Each partition's start is therefore moved to its first segment here.
	for p, files := range saved.segments {
		first := files.End
		if len(files.Segments) > 0 {
			first = files.Segments[0].Base
		}
		startMoved{p, first}.move(s)
	}
	for p, ps := range s.partitions {
		l.open[p] = len(ps.open) > 0
	}
	l.segments = saved.segments
	// saved.journal is the place of the first entry that the checkpoint lacks, so the last entry in the copy is the one before.
	l.Term, l.Index = s.term, saved.journal.Index-1
	if s.sequence > 0 {
		l.At = log.Position{Epoch: s.epochAt(s.sequence), Sequence: s.sequence}
	}
	if saved.member != nil {
		// A new member gets the pins of backups, which all members share. The other pins belong to this node's readers.
		l.Member = Clone{Checkpoint: saved.member.Checkpoint, Holds: maps.Clone(saved.pins)}
		maps.DeleteFunc(l.Member.Holds, func(holder string, _ log.Position) bool { return !strings.HasPrefix(holder, log.HoldPrefix) })
	}
	// The copy gets a snapshot of its own. It describes a single node that has no pins, and whose journal has yet to be created.
	saved.journal = journal.Place{Index: saved.journal.Index}
	saved.pins, saved.member, saved.allowsReferences = nil, nil, false
	data, dirs := saved.encode(s.freeze().encode()), to.directories()
	l.Files = append(l.Files, vfs.Extent{Path: snapshotName(to.FS, dirs.state, 1), Size: int64(len(data))})
	if err := to.FS.MkdirAll(dirs.state, 0o700); err != nil {
		return l, err
	}
	return l, saveSnapshot(to.FS, dirs.state, 1, data)
}

// link hard-links the files that the snapshot s names, and the key index, into the log directory to.Dir.
func (f *flusher) link(to Options, s *snapshot) (linked []vfs.Extent, err error) {
	dirs := to.directories()
	into := func(dir string, files []vfs.Extent) error {
		for _, file := range files {
			// A derived file can be rebuilt from the other files, so the copy can do without it.
			if _, err := to.FS.Stat(file.Path); errors.Is(err, fs.ErrNotExist) && file.Derived {
				continue
			}
			if err := vfs.LinkInto(to.FS, dir, file.Path); err != nil {
				return err
			}
			file.Path = to.FS.PathJoin(dir, to.FS.PathBase(file.Path))
			linked = append(linked, file)
		}
		return nil
	}
	for p := range s.segments {
		if err := into(to.segments(dirs, p).Dir, f.stores[p].Files()); err != nil {
			return nil, err
		}
	}
	if err := errors.Join(into(dirs.commits, f.commits.Files()), f.keys.link(dirs.keys)); err != nil {
		return nil, err
	}
	keys, err := vfs.Walk(to.FS, dirs.keys)
	return append(linked, keys...), err
}
