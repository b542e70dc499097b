package raft

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/journal"
)

// Node is a member of a cluster: the core, and the goroutines (loops.go, links.go) that give it time, a disk, connections and a machine.
//
// The core is under one mutex. Whichever goroutine has an input calls step, which passes it to the core, puts the resulting effects into the
// queues of the other goroutines, and retries the waiting calls (await). So no step waits for a write, a socket or the machine.
type Node struct {
	opts   Options
	timing timing
	log    *journal.Log
	// Each of these wakes one goroutine.
	toWrite, toApply, toAnnounce signal
	notifier                     notifier
	followerLag                  atomic.Int64
	// short is set while full disks of other voters leave no majority for a write.
	short atomic.Bool

	mu struct {
		sync.Mutex
		core *core
		// stop ends Run, and is nil while Run is not running. ended is why Run has ended.
		stop     context.CancelCauseFunc
		ended    error
		waiters  []*waiter
		writes   []*write
		links    map[uint64]*links
		start    func(*links) // starts their goroutines
		warnings []error
		behind   log.Member
		// told is the last State that the notifier was woken for, and toldAt the index of the entry that set its members.
		told   State
		toldAt uint64
	}
}

// signal wakes a goroutine, at once or when it next waits.
type signal chan struct{}

func (s signal) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// waiter is a call that waits until try, which runs after each step of the core, is done or fails.
type waiter struct {
	try    func(*core) (done bool, err error)
	result chan error
}

// Open recovers the journal and applies what is known to be committed. It starts nothing.
func Open(o Options) (*Node, error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	n := &Node{opts: o, timing: timingOf(cmp.Or(o.Tick, defaultTick)), toWrite: make(signal, 1), toApply: make(signal, 1), toAnnounce: make(signal, 1)}
	n.notifier.wake, n.mu.links = make(signal, 1), map[uint64]*links{}
	var err error
	if n.mu.core, n.log, err = recoverCore(o, n.timing, rand.Uint64()); err != nil {
		return nil, err
	}
	n.handle()
	return n, nil
}

// recoverCore opens the journal, and gives the machine the entries that are known to be committed.
func recoverCore(o Options, t timing, run uint64) (*core, *journal.Log, error) {
	s, err := o.From.decode()
	if err != nil {
		return nil, nil, err
	}
	l, err := journal.OpenLog(o.Journal, journal.Start{EntryID: o.From.id(), Place: o.From.Place, Outline: s.Outline}, cmp.Or(o.Keep, defaultKeep))
	if err != nil {
		return nil, nil, err
	}
	vote, commit := l.Recovered()
	c, err := newCore(o, s, l, vote, commit, t, run)
	for err == nil && c.applied < commit {
		var entries []*pb.Entry
		if entries, err = read(l, c.applied+1, commit, maxApplyBytes); err == nil {
			err = c.replay(entries)
		}
		if err == nil {
			c.applied, err = apply(o.Machine, entries)
		}
	}
	if err != nil {
		l.Close()
		return nil, nil, err
	}
	return c, l, nil
}

// apply passes entries to a machine, and returns the index of the last.
func apply(m Machine, entries []*pb.Entry) (last uint64, err error) {
	list := make([]Entry, len(entries))
	for i, e := range entries {
		list[i] = (Entry{Term: e.GetTerm(), Index: e.GetIndex()})
		if e.GetType() == pb.EntryNormal {
			list[i].Payload = e.GetData()
		}
	}
	return list[len(list)-1].Index, m.Apply(list)
}

// locked runs f on the core without a step of Raft.
func (n *Node) locked(f func(*core)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f(n.mu.core)
}

// Replay applies further entries of the journal, one by one while more returns true, as if they were known to be committed. The caller has
// proof of that, or resets the cluster. It is called before Run.
func (n *Node) Replay(more func() bool) error {
	var entries []*pb.Entry
	for c := n.mu.core; c.applied < c.storage.last && more(); entries = entries[1:] {
		var err error
		if len(entries) == 0 {
			if entries, err = read(n.log, c.applied+1, c.storage.last, maxApplyBytes); err != nil {
				return err
			}
		}
		n.locked(func(c *core) { err = c.replay(entries[:1]) })
		if err != nil {
			return err
		}
		last, err := apply(n.opts.Machine, entries[:1])
		if err != nil {
			return err
		}
		n.locked(func(c *core) { c.applied = last })
	}
	return nil
}

// End is the place after the journal's last entry, before or after Run.
func (n *Node) End() journal.Place { return n.log.End() }

// Run replicates until ctx ends, and then returns nil. It returns ErrRemoved, ErrReset, ErrStale or ErrOtherCluster when this directory
// cannot be the member, and the errors of the machine and the journal.
func (n *Node) Run(parent context.Context) error {
	ctx, stop := context.WithCancelCause(context.WithoutCancel(parent))
	defer stop(nil)
	defer context.AfterFunc(parent, func() { stop(errStopped) })()
	if err := n.checkJoin(ctx); err != nil {
		n.end(err)
		return err
	}
	var workers sync.WaitGroup
	run := func(loop func(context.Context) error) {
		workers.Go(func() {
			if err := loop(ctx); err != nil {
				stop(err)
			}
		})
	}
	n.locked(func(*core) {
		n.mu.stop, n.mu.start = stop, func(l *links) { l.start(ctx, &workers) }
		n.stepLocked(func(c *core) { c.failure = c.start() })
	})
	run(n.tickLoop)
	run(n.announceLoop)
	run(n.applyLoop)
	run(n.notifyLoop)
	run(n.locateLoop)
	var closing error
	workers.Go(func() {
		if closing = n.writeLoop(ctx); closing != nil {
			stop(closing)
		}
	})
	<-ctx.Done()
	n.end(context.Cause(ctx))
	n.notify()
	workers.Wait()
	if err := context.Cause(ctx); err != errStopped {
		return err
	}
	return closing
}

// end refuses all further steps, and fails the calls that wait.
func (n *Node) end(cause error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.stop, n.mu.ended = nil, errs.New(errs.Unavailable, "%w: %w", log.ErrNotLeader, cause)
	n.mu.core.role, n.mu.core.leader = 0, 0
	for _, w := range n.mu.waiters {
		w.result <- n.mu.ended
	}
	n.mu.waiters = nil
}

// Close closes the journal, after Run has returned.
func (n *Node) Close() error { return n.log.Close() }

// step gives the core an input and carries out the effects. It returns false, without calling f, unless the node runs.
func (n *Node) step(f func(*core)) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.stepLocked(f)
}

func (n *Node) stepLocked(f func(*core)) bool {
	c := n.mu.core
	if n.mu.stop == nil || c.failure != nil {
		return false
	}
	panicked := errs.Guard(func() error {
		f(c)
		if c.failure != nil {
			return nil
		}
		n.carryOut(c)
		n.mu.waiters = slices.DeleteFunc(n.mu.waiters, func(w *waiter) bool { return n.try(c, w) })
		return nil
	})
	if c.failure = cmp.Or(c.failure, panicked); c.failure != nil {
		n.mu.stop(c.failure)
	}
	return true
}

// try reports whether a waiter has got its result.
func (n *Node) try(c *core, w *waiter) bool {
	if c.failure != nil {
		return false
	}
	done, err := w.try(c)
	if done || err != nil {
		select {
		case w.result <- err:
		default: // it already has a result, and a panic has kept it in the list
		}
	}
	return done || err != nil
}

func (n *Node) carryOut(c *core) {
	e := c.advance()
	for _, m := range e.messages {
		n.post(c, m)
	}
	if len(e.writes) > 0 {
		n.mu.writes = append(n.mu.writes, e.writes...)
		n.toWrite.raise()
	}
	if c.applied < c.appliable() {
		n.toApply.raise()
	}
	if e.behind != 0 {
		n.mu.behind = c.member(e.behind)
	}
	n.mu.warnings = append(n.mu.warnings, e.warnings[:min(len(e.warnings), maxWarnings-len(n.mu.warnings))]...)
	told, at := &n.mu.told, c.changes[len(c.changes)-1].index
	changed := told.Term != c.vote.Term || told.Leader != c.leader || told.Leads != c.leads() || n.mu.toldAt != at
	if changed {
		*told, n.mu.toldAt = c.state(), at
		n.toAnnounce.raise()
	}
	if changed || e.behind != 0 || len(e.warnings) > 0 {
		n.notifier.wake.raise()
	}
}

// await calls try after each step of the core, until it is done or fails. If try gives the core an input, it must call carryOut. A call
// before Run waits for Run.
func (n *Node) await(ctx context.Context, try func(*core) (done bool, err error)) error {
	w := &waiter{try: try, result: make(chan error, 1)}
	n.locked(func(*core) {
		if n.mu.ended != nil {
			w.result <- n.mu.ended
			return
		}
		n.mu.waiters = append(n.mu.waiters, w)
		n.stepLocked(func(*core) {})
	})
	select {
	case err := <-w.result:
		return err
	case <-ctx.Done():
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if i := slices.Index(n.mu.waiters, w); i >= 0 {
		n.mu.waiters = slices.Delete(n.mu.waiters, i, i+1)
		return errs.New(errs.Canceled, "%w", context.Cause(ctx))
	}
	return <-w.result
}

// Propose appends copies of the payloads as consecutive entries, and returns when Raft has taken them. It waits while leadership is being
// handed over. After an error none was taken. Errors: log.ErrNotLeader unless this node leads in that term, Canceled, Limit.
func (n *Node) Propose(ctx context.Context, term uint64, payloads [][]byte) error {
	if len(payloads) == 0 {
		return nil
	}
	for _, p := range payloads {
		if len(p) == 0 || len(p) > int(MaxPayload) {
			return errs.New(errs.Limit, "a replicated entry has between 1 byte and %s, not %d bytes", MaxPayload, len(p))
		}
	}
	return n.await(ctx, func(c *core) (bool, error) {
		defer n.carryOut(c)
		return c.propose(term, payloads)
	})
}

// Confirm returns when Apply has returned for every entry that was committed before the call. Without a leader it waits until ctx ends.
func (n *Node) Confirm(ctx context.Context) error {
	var number, index uint64
	answered := false
	return n.await(ctx, func(c *core) (bool, error) {
		if number == 0 {
			number = c.confirm()
			n.carryOut(c)
		}
		if !answered && c.reads.answered >= number {
			answered, index = true, c.reads.index
		}
		return answered && c.applied >= index, nil
	})
}

// Checkpoint describes the state after an entry that was passed to Apply. The entry must not be before the last released checkpoint.
func (n *Node) Checkpoint(index uint64) (c Checkpoint) {
	start := n.log.StartAfter(index)
	n.locked(func(core *core) { c = core.checkpoint(start) })
	return c
}

// Release says that a checkpoint is durable. It is journal.Journal.Release, except for the files that Options.Keep and Hold keep readable.
func (n *Node) Release(c Checkpoint) (remove []func() error) {
	remove = n.log.Release(c.Index)
	n.released(c.Index)
	return remove
}

func (n *Node) released(index uint64) {
	base, _ := n.log.Bounds()
	n.locked(func(c *core) { c.release(index, base) })
}

// Hold keeps the journal from the last released checkpoint on, while another member copies this one's data.
func (n *Node) Hold() (release func()) { return n.log.Hold() }

// Adopt returns the checkpoint with which this member continues from a copy of another member's data (a clone), with an empty journal. It
// is called after Run. If the local journal has the clone's last entry, the clone is not needed and must not be installed.
func (n *Node) Adopt(clone Checkpoint) (own Checkpoint, needed bool, err error) {
	n.locked(func(c *core) { own, needed, err = c.adopt(clone) })
	return own, needed, err
}

// Replace is Adopt for a stopped member that replaces its damaged data by a copy of another's. It fails if the local journal continues
// after that copy.
func (n *Node) Replace(clone Checkpoint) (own Checkpoint, err error) {
	n.locked(func(c *core) {
		var needed bool
		if own, needed, err = c.adopt(clone); err == nil && !needed && clone.Index < c.storage.last {
			err = notYet("the clone ends at entry %d, and this member may have acknowledged entry %d", clone.Index, c.storage.last)
		}
	})
	return own, err
}

// State returns the state that is passed to Machine.Changed.
func (n *Node) State() (s State) {
	n.locked(func(c *core) { s = c.state() })
	return s
}

// Status returns what this member knows. It contacts no other member.
func (n *Node) Status(context.Context) (s Status, err error) {
	n.locked(func(c *core) { s = c.status() })
	return s, nil
}

// FollowerLag is the least lag of the tables of the other live voters, and 0 without any.
func (n *Node) FollowerLag() time.Duration { return time.Duration(n.followerLag.Load()) }

// CheckRoom fails while the other voters' full disks leave no majority for a write. A write that frees space may use their reserves.
func (n *Node) CheckRoom(freesSpace bool) (err error) {
	if n.short.Load() {
		n.locked(func(c *core) { err = c.shortage(freesSpace) })
	}
	return err
}

// ClockConfirmed reports whether a majority of the voters is up and has this member's time.
func (n *Node) ClockConfirmed() (confirmed bool) {
	n.locked(func(c *core) { confirmed = c.clockConfirmed() })
	return confirmed
}

// Announce sends this member's report now, instead of at the next heartbeat.
func (n *Node) Announce() { n.toAnnounce.raise() }
