package broker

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
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/raft"
)

const (
	// undecidedTimeout is how long the writes of a deposed leader wait for their outcome.
	undecidedTimeout = 5 * time.Second
	// tolerableLag is how far the tables of the most up-to-date follower may lag before writers are slowed down. After a failover, the new leader
	// would need that long to catch up.
	tolerableLag = 5 * time.Second
	// lagPerPause sets the delay of writers while the followers lag: each append waits for the lag beyond tolerableLag, divided by this value.
	lagPerPause = 20
	// longestPause bounds the delay of an append while the followers lag, so that a stuck follower cannot stop the cluster.
	longestPause = 500 * time.Millisecond
)

// member connects the log to Raft. It is Raft's state machine (raft.Machine), and it proposes the leader's appends to Raft (proposals.go).
//
// When this node becomes the leader, Changed creates a leadership, which is the state of that term, and a Broker that can write only during that
// term. Apply makes committed entries visible to readers. A follower also applies them to the sequencer, which orders new appends, so that it can
// lead as soon as it is elected.
type member struct {
	broker *Broker // the Broker that Open returns, which belongs to no term
	node   *raft.Node
	// live is set when run begins. Before that, entries are replayed as in recovery.
	live bool
	// stopping ends when Raft is being stopped, so that no write waits for it any longer.
	stopping context.Context
	applied  atomic.Uint64 // the Raft index of the last applied entry
	pause    atomic.Int64  // the delay of each append while the followers lag, in nanoseconds
	// proposalApplied has capacity 1, and wakes the committer (awaitRounds) when an entry that it has proposed is applied.
	proposalApplied chan struct{}

	// lastLeadership is this node's newest term as leader, until an entry of a later term is applied.
	lastLeadership atomic.Pointer[leadership]
	// lastCompleteIndex is the Raft index of the last applied entry that leaves no append incomplete. A large append spans several entries, and a
	// checkpoint must not fall between them, so checkpoints are taken at this index. Broker.publishing guards it.
	lastCompleteIndex uint64

	mu struct {
		sync.Mutex
		role    log.Role
		members []log.Member
		changed chan struct{}
		// current is the term in which this node leads, or nil. undecidedTimer fires undecidedTimeout after the node has stepped down, and fails
		// the writes whose outcome is still unknown.
		current        *leadership
		undecidedTimer *time.Timer
	}
}

func (m *member) role() (log.Role, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.role, m.mu.changed
}

// run runs Raft and the committer until ctx ends or one of them fails.
func (m *member) run(ctx context.Context, flusherFailed <-chan struct{}) error {
	m.live = true
	// Raft outlives ctx, so that the writes in progress at shutdown can still commit. The method watch limits that extra time.
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	m.stopping = running
	var nodeErr error
	var wg sync.WaitGroup
	wg.Go(func() {
		defer stop()
		nodeErr = m.node.Run(running)
	})
	wg.Go(func() {
		defer stop()
		m.watch(ctx, running, flusherFailed)
		// This wakes Apply, which may be waiting for memory from the budget.
		m.broker.budget.fail(errs.New(errs.Unavailable, "the log is stopping"))
	})
	err := m.broker.commitLoop(ctx, running.Done(), m)
	stop()
	wg.Wait()
	m.Changed(raft.State{}) // The zero State makes this node step down, if it leads.
	m.mu.Lock()
	if m.mu.undecidedTimer != nil {
		m.mu.undecidedTimer.Stop()
	}
	m.mu.Unlock()
	// The writes of the last term as leader that are still pending fail now, with an unknown outcome.
	m.failUndecided(nil)
	if errors.Is(nodeErr, context.Canceled) || errors.Is(nodeErr, errStopped) {
		nodeErr = nil
	}
	return cmp.Or(err, nodeErr)
}

// watch periodically updates the delay that writers get while followers lag, and checks whether the cluster has confirmed a jump of this node's
// clock. It returns when Raft must stop, which is at most stopTimeout after ctx has ended.
func (m *member) watch(ctx, running context.Context, flusherFailed <-chan struct{}) {
	ticker := time.NewTicker(quietPeriod)
	defer ticker.Stop()
	ending := ctx.Done()
	var deadline <-chan time.Time
	for {
		select {
		case <-ticker.C:
			excessLag := m.node.FollowerLag() - tolerableLag
			// The value is negative while the lag is tolerable, and throttle then does not wait.
			m.pause.Store(int64(min(excessLag/lagPerPause, longestPause)))
			m.broker.clock.confirm(m.node.ClockConfirmed)
		case <-ending:
			// The shutdown has begun. Setting the channel to nil keeps this case from firing again.
			ending, deadline = nil, time.After(stopTimeout)
		case <-deadline:
			return
		case <-running.Done():
			return
		case <-flusherFailed:
			return
		}
	}
}

// throttle delays a writer while even the most up-to-date follower lags by more than tolerableLag. On a single node m is nil, and it does nothing.
func (m *member) throttle(ctx context.Context) {
	if m != nil {
		if d := m.pause.Load(); d > 0 {
			clock.Sleep(ctx, time.Duration(d))
		}
	}
}

// Changed implements raft.Machine. It updates this node's role. When the node becomes the leader or steps down, it starts or stops accepting
// writes.
func (m *member) Changed(s raft.State) {
	m.mu.Lock()
	defer m.mu.Unlock()
	b := m.broker
	// This node's term as leader has ended. Queued writes are refused. Those already proposed may still commit, so they wait for their outcome.
	if l := m.mu.current; l != nil && (!s.Leads || s.Term != l.term) {
		m.mu.current, m.mu.role.Log = nil, b
		b.refuse(b.sequencer.setLeadership(nil), log.ErrNotLeader)
		close(l.ended)
		m.mu.undecidedTimer = time.AfterFunc(undecidedTimeout, func() { m.failUndecided(l) })
	}
	// A new term as leader begins. It gets its own Broker, and the sequencer accepts writes only through that one.
	if s.Leads && m.mu.current == nil {
		l := &leadership{term: s.Term, abandonedBulks: b.findAbandonedBulks(), ended: make(chan struct{})}
		m.mu.current, m.mu.role.Log = l, &Broker{brokerCore: b.brokerCore, leadership: l}
		m.lastLeadership.Store(l)
		b.sequencer.setLeadership(l)
	}
	role := &m.mu.role
	role.Leads, role.Leader = s.Leads, log.Member{}
	if s.Self != 0 { // At shutdown, run passes the zero State, which must not erase the last known term and members.
		role.Term, role.Self, m.mu.members = s.Term, s.Self, s.Members
		b.durable.damages.replicated.Store(len(s.Members) > 1)
		b.clock.setClustered(len(s.Members) > 1)
	}
	if i := slices.IndexFunc(s.Members, func(one log.Member) bool { return one.ID == s.Leader }); i >= 0 {
		role.Leader = s.Members[i]
	}
	close(m.mu.changed)
	m.mu.changed = make(chan struct{})
}

// errStopped is returned by Apply if the log stops while Apply waits for disk space.
var errStopped = errs.New(errs.Unavailable, "the log has stopped")

// Apply implements raft.Machine.
func (m *member) Apply(entries []raft.Entry) error {
	for i := range entries {
		e := &entries[i]
		apply := m.apply
		if !m.live {
			apply = m.replay
		}
		if err := apply(e); err != nil {
			return err
		}
	}
	if m.live {
		m.broker.checkpointIfDue()
	}
	return nil
}

// replay applies an entry during recovery, before run has begun. It writes directly to the durable state and the segments.
func (m *member) replay(e *raft.Entry) error {
	b := m.broker
	b.durable.mu.state.term = e.Term
	if err := b.replay(e.Term, e.Index, e.Payload); err != nil {
		return err
	}
	// partial.begun is set while the decoder holds the first pieces of an append that spans several entries.
	m.advance(e, !b.decoder.partial.begun)
	return nil
}

// advance records that a Raft entry is applied. The parameter whole is false if the entry leaves a large append incomplete.
func (m *member) advance(e *raft.Entry, whole bool) {
	m.applied.Store(e.Index)
	if whole {
		m.lastCompleteIndex = e.Index
	}
}

// apply applies a committed Raft entry. For an entry that this node has proposed, it uses the appends that are still in memory. It decodes the
// payload of any other entry.
func (m *member) apply(e *raft.Entry) error {
	if own, err := m.applyOwn(e); own {
		return err
	}
	b := m.broker
	var items []*item
	size := int64(0)
	role, _ := m.role()
	// The batches' maximum timestamps can be trusted only if the entry's leader is known to run a release that checks them.
	checked := role.Term == e.Term && role.Leader.Level >= log.LevelChecked
	err := b.decoder.decode(e.Term, e.Index, e.Payload, func(it *item) error {
		for i := range it.parts {
			it.parts[i].checked = checked
		}
		items, size = append(items, it), size+it.size
		return nil
	})
	if err != nil {
		return err
	}
	// Acquiring memory fails while the disk is full. A committed entry cannot be refused, so the loop retries.
	for size > 0 && b.budget.acquire(m.stopping, size) != nil {
		clock.Sleep(m.stopping, diskFullRetryInterval)
		if m.stopping.Err() != nil {
			return errStopped
		}
	}
	if err := b.sequencer.applyReplicated(e.Term, items); err != nil {
		return errs.New(errs.KindOf(err), "journal entry %d: %w", e.Index, err)
	}
	b.publishing.Lock()
	defer b.publishing.Unlock()
	m.advance(e, !b.decoder.partial.begun)
	b.durable.setTerm(e.Term)
	if len(items) > 0 {
		b.publish(items)
	}
	return nil
}

func (d *durable) setTerm(term uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.state.term = term
}
