package raft

import (
	"context"
	"errors"
	"reflect"
	"sync"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
)

// These are the goroutines of a running Node. Each feeds one kind of input to the core, or carries out one kind of its effects: ticks,
// status reports to the other members, writes to the journal, entries for the Machine, and callbacks. None holds the Node's mutex while it
// waits.

const (
	// idleMark is how long the journal is idle before it records how far it is synced and committed.
	idleMark = 100 * time.Millisecond
	// retryRoom is how often a write or read is tried that has found no space or no file descriptor.
	retryRoom = 100 * time.Millisecond
	// A warning is repeated after warningPause at the earliest. maxWarnings bounds those that wait, and those that are remembered.
	warningPause = time.Minute
	maxWarnings  = 256
)

// tickLoop advances the core's time. It drops the ticks that a paused process has missed, so the pause is not taken for the leader's silence.
func (n *Node) tickLoop(ctx context.Context) error {
	ticker := time.NewTicker(n.timing.tick)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		}
		held := n.log.Held()
		n.step(func(c *core) {
			c.held = held
			c.tick()
			n.followerLag.Store(int64(c.followerLag()))
			n.short.Store(c.fullVoters() != nil)
			n.pruneLinks(c)
		})
	}
}

// announceLoop sends this member's status report at each heartbeat. It has a goroutine of its own because Options.Report may wait for the
// machine.
func (n *Node) announceLoop(ctx context.Context) error {
	ticker := time.NewTicker(n.timing.ticks(n.timing.heartbeat))
	defer ticker.Stop()
	for {
		var report Report
		if n.opts.Report != nil {
			report = n.opts.Report()
		}
		n.step(func(c *core) { c.announce(report, n.opts.Now()) })
		select {
		case <-ticker.C:
		case <-n.toAnnounce:
		case <-ctx.Done():
			return nil
		}
	}
}

// writeLoop writes what waits and syncs it once. While it syncs, the next writes gather.
func (n *Node) writeLoop(ctx context.Context) error {
	d := &disk{log: n.log}
	idle := time.NewTimer(idleMark)
	defer idle.Stop()
	for {
		n.locked(func(*core) { d.queue, n.mu.writes = append(d.queue, n.mu.writes...), nil })
		full := d.flush()
		if full != nil && !noRoom(full) {
			return full
		}
		done, err := d.sync()
		if err != nil {
			return err
		}
		if done > 0 {
			n.step(func(c *core) { c.written(done) })
		}
		if full != nil {
			n.makeRoom(full)
			if !clock.Sleep(ctx, retryRoom) {
				return nil
			}
			continue
		}
		idle.Reset(idleMark)
		select {
		case <-n.toWrite:
		case <-idle.C:
			err = d.mark()
		case <-ctx.Done():
			return n.finishWrites(d)
		}
		if err != nil {
			return err
		}
	}
}

// finishWrites leaves a journal from which a restart applies all that is known to be committed.
func (n *Node) finishWrites(d *disk) error {
	n.locked(func(*core) { d.queue, n.mu.writes = append(d.queue, n.mu.writes...), nil })
	if err := d.flush(); err != nil && !noRoom(err) {
		return err
	}
	if _, err := d.sync(); err != nil {
		return err
	}
	if err := d.mark(); err != nil {
		return err
	}
	return n.log.Sync()
}

// makeRoom deletes the journal files that were kept for lagging members, which can copy another member's data instead. If there are none,
// the member reports a full disk.
func (n *Node) makeRoom(cause error) {
	var remove []func() error
	if !vfs.NoDescriptors(cause) {
		remove = n.log.Shed()
		n.released(0) // The core learns where the journal begins now. Index 0 leaves its checkpoint as it is.
	}
	for _, f := range remove {
		cause = errors.Join(cause, f())
	}
	n.step(func(c *core) {
		c.full = len(remove) == 0
		c.warn(errs.New(errs.Unavailable, "this member acknowledges nothing until its journal can be written: %w", cause).WithHint("Free space on its disk."))
	})
}

func (n *Node) applyLoop(ctx context.Context) error {
	for ctx.Err() == nil {
		var entries []*pb.Entry
		var first, last uint64
		var err error
		n.locked(func(c *core) { entries, first, last = c.unapplied() })
		if first > last {
			select {
			case <-n.toApply:
			case <-ctx.Done():
			}
			continue
		}
		if entries == nil {
			if entries, err = read(n.log, first, last, maxApplyBytes); vfs.NoDescriptors(err) {
				clock.Sleep(ctx, retryRoom)
				continue
			} else if err != nil {
				return err
			}
		}
		if entries[len(entries)-1].GetTerm() > n.notifier.term() { // The Machine must learn of a term before it gets its entries.
			n.notify()
		}
		if last, err = apply(n.opts.Machine, entries); err != nil {
			return err
		}
		n.locked(func(c *core) {
			c.applied = last
			n.stepLocked(func(*core) {}) // The empty step retries the calls that wait for these entries.
		})
	}
	return nil
}

// notifier orders the calls of Machine.Changed.
type notifier struct {
	wake signal
	mu   struct {
		sync.Mutex
		state State
	}
}

func (t *notifier) term() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.state.Term
}

func (n *Node) notify() {
	t := &n.notifier
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := n.State(); !reflect.DeepEqual(s, t.mu.state) {
		t.mu.state = s
		n.opts.Machine.Changed(s)
	}
}

func (n *Node) notifyLoop(ctx context.Context) error {
	warned := warned{}
	for {
		select {
		case <-n.notifier.wake:
		case <-ctx.Done():
			return nil
		}
		n.notify()
		var warnings []error
		var behind log.Member
		n.locked(func(*core) {
			warnings, behind, n.mu.warnings, n.mu.behind = n.mu.warnings, n.mu.behind, nil, log.Member{}
		})
		for _, err := range warnings {
			if warned.due(err) && n.opts.Warn != nil {
				n.opts.Warn(err)
			}
		}
		if behind.ID != 0 && n.opts.Behind != nil {
			n.opts.Behind(behind)
		}
	}
}

// warned has the time of the last warning with each text.
type warned map[string]time.Time

func (w warned) due(err error) bool {
	if time.Since(w[err.Error()]) < warningPause {
		return false
	}
	if len(w) >= maxWarnings {
		clear(w)
	}
	w[err.Error()] = time.Now()
	return true
}
