package external

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// errNotWriter is the outcome of a write to a Member that does not lead.
var errNotWriter = errs.New(errs.Unavailable, "%w: another member is the writer of the Kafka cluster", log.ErrNotLeader).WithHint("`miracledb cluster status` shows the writer.")

// Member is the log of one node of a sharded cluster. It follows, and writes for as long as the nodes' consumer group chooses it.
type Member struct {
	*Follower
	election *election
	news     chan struct{} // capacity 1: the group has decided

	role struct {
		sync.Mutex
		terms   uint64 // in which this node has led
		leads   bool
		changed chan struct{}
	}
}

var (
	_ log.SharedLog  = (*Member)(nil)
	_ log.Replicated = (*Member)(nil)
)

// OpenMember connects, creates the database's topics if they are missing, and reads what is committed. It joins the group when it runs.
// fit reports whether the node has caught up, and must not wait. Errors: those of Open.
func OpenMember(ctx context.Context, o Options, self log.Member, fit func() bool) (*Member, error) {
	l, err := open(ctx, o, func(l *Log, ctx context.Context) error { return l.recoverAsFollower(ctx, l.ensureOwn, errNotWriter) })
	if err != nil {
		return nil, err
	}
	m := &Member{Follower: &Follower{l}, news: make(chan struct{}, 1)}
	m.role.changed = make(chan struct{})
	m.election = &election{log: l, self: log.ShardMember{Member: self, Shard: o.Shard}, fit: fit, news: func() {
		signal(m.news)
		m.changeRole(func() {}) // This wakes the callers of Role, whose leader may have changed.
	}}
	// After a crash, joining takes until the session of the previous process has timed out. Queries need the other shards before that.
	m.election.list(ctx)
	return m, nil
}

// Others lists the running members before this node has joined them. Errors: Denied, Unavailable.
func (m *Member) Others(ctx context.Context) ([]log.ShardMember, error) {
	for until := time.Now().Add(requestTimeout); ; {
		members, stable, err := m.cluster.members(ctx, m.opts.groupID())
		switch {
		case stable || errs.Is(err, errs.Denied):
			return slices.DeleteFunc(members, func(other log.ShardMember) bool { return other.ID == m.election.self.ID }), err
		case time.Now().After(until):
			return nil, errs.New(errs.Unavailable, "the Kafka cluster does not list the consumer group %s: %w", m.opts.groupID(), cmp.Or(err, errors.New("it is rebalancing")))
		case !clock.Sleep(ctx, faultPause):
			return nil, canceled(ctx)
		}
	}
}

// Run follows or writes until ctx ends, and returns the cause when the log cannot continue. It may be called once.
func (m *Member) Run(ctx context.Context) (err error) {
	if m.running.Swap(true) {
		return errs.New(errs.Internal, "the log is already running")
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	lasts, stop := context.WithCancel(context.WithoutCancel(ctx)) // the group is left after the last write
	var wg sync.WaitGroup
	var unjoined error
	wg.Go(func() { m.monitor(lasts) })
	wg.Go(func() {
		unjoined = m.election.run(lasts)
		fail(unjoined)
	})
	for err == nil && ctx.Err() == nil {
		if err = m.while(ctx, false, m.follow); err == nil && ctx.Err() == nil {
			err = m.while(ctx, true, m.lead)
		}
	}
	m.fail(cmp.Or(err, error(errs.New(errs.Unavailable, "the log is stopping"))))
	stop()
	wg.Wait()
	return cmp.Or(err, unjoined)
}

// while runs f, and cancels its context once the role that the group gives this node changes. writes says whether f is the writer's role.
func (m *Member) while(ctx context.Context, writes bool, f func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		defer cancel()
		for m.election.writes() == writes {
			select {
			case <-m.news:
			case <-ctx.Done():
				return
			}
		}
	})
	return f(ctx)
}

// lead writes for one term. It returns an error only if the log cannot follow either.
func (m *Member) lead(ctx context.Context) error {
	defer m.stepDown()
	err := m.takeOver(ctx)
	if err == nil {
		m.changeRole(func() {
			m.role.terms, m.role.leads = m.role.terms+1, true
			m.queue.open(m.role.terms)
		})
		err = m.write(ctx)
	}
	fenced := errors.Is(err, log.ErrProducerFenced)
	switch {
	case errs.Is(err, errs.Corrupt) || errs.Is(err, errs.Unsupported):
		return err
	case err != nil && ctx.Err() == nil:
		m.opts.Warn(fmt.Sprintf("this node is not the writer of the Kafka cluster, and follows until it is elected again: %v", err))
		m.election.lost(!fenced)
	}
	return nil
}

// takeOver fences the last writer, and reads __commits up to this node's claim.
func (m *Member) takeOver(ctx context.Context) error {
	l, w := m.Log, newWriter(m.Log)
	l.writer, w.offset = w, l.mu.Offset // only this goroutine changes the summary's offset
	err := w.takeOver(ctx)
	if err == nil {
		err = l.advanceTo(ctx, w.offset)
	}
	if err != nil {
		return err
	}
	if l.LastWriter() != w.id {
		return fencedError(w.producer.id)
	}
	l.mu.Lock()
	w.offset, l.mu.defined = l.mu.Offset, l.mu.end()
	l.mu.Unlock()
	l.follows.Store(false)
	w.rewind()
	if err := l.noteAtStart(ctx); err != nil {
		return err
	}
	return w.commit(ctx)
}

// stepDown turns the log back into a follower. What the writer left in doubt is read from __commits.
func (m *Member) stepDown() {
	m.changeRole(func() { m.role.leads = false })
	m.queue.close(errNotWriter)
	m.follows.Store(true)
	m.status.fail(nil)
	m.mu.Lock()
	m.mu.tail, m.mu.tailBytes = nil, 0
	m.mu.Unlock()
	m.scanner.reset()
}

func (m *Member) changeRole(change func()) {
	m.role.Lock()
	defer m.role.Unlock()
	change()
	close(m.role.changed)
	m.role.changed = make(chan struct{})
}

// Role implements log.Replicated. Its Term counts this node's own leaderships.
func (m *Member) Role() (log.Role, <-chan struct{}) {
	m.role.Lock()
	defer m.role.Unlock()
	_, writer := m.Writer()
	r, h := log.Role{Term: m.role.terms, Self: m.election.self.ID, Leader: writer, Leads: m.role.leads}, &handle{Member: m}
	r.Log = h
	if r.Leads {
		h.term = r.Term
	}
	return r, m.role.changed
}

// Resign ends this node's term as the writer, and has the group choose another member.
func (m *Member) Resign() {
	m.election.lost(true)
	signal(m.news)
}

// Writer returns the member that the group has chosen, with id 0 if there is none, and the number of that choice.
func (m *Member) Writer() (term uint64, writer log.Member) {
	e := m.election
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.mu.verdict.Term, e.mu.verdict.Writer
}

// Shards lists the members of the group as of its last rebalance, and always this one. It leaves out how far they are.
func (m *Member) Shards() []log.ShardMember {
	e := m.election
	e.mu.Lock()
	defer e.mu.Unlock()
	members := append(slices.DeleteFunc(slices.Clone(e.mu.members), func(other log.ShardMember) bool { return other.ID == e.self.ID }), e.self)
	for i := range members {
		members[i].Self, members[i].Writer = members[i].ID == e.self.ID, members[i].ID == e.mu.verdict.Writer.ID
	}
	log.SortShardMembers(members)
	return members
}

// Members implements log.Replicated.
func (m *Member) Members() (members []log.Member) {
	for _, s := range m.Shards() {
		members = append(members, s.Member)
	}
	slices.SortFunc(members, func(a, b log.Member) int { return cmp.Compare(a.ID, b.ID) })
	return members
}

// GroupFault returns why this node is not in the consumer group; nil: it is, or is joining.
func (m *Member) GroupFault() error {
	e := m.election
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.mu.fault == nil {
		return nil
	}
	return errs.New(errs.Unavailable, "this node is not in the consumer group %s: %w", m.opts.groupID(), e.mu.fault).
		WithHint("The brokers must allow Read on the group and a session timeout of %v.", sessionTimeout)
}

// termKey holds, in the context of a write, the term in which it may be queued.
type termKey struct{}

// handle is the log that Role returns. Its writes fail once the term of that Role has ended. term is 0 if the node was not the writer.
type handle struct {
	*Member
	term uint64
}

func (h *handle) within(ctx context.Context) context.Context {
	return context.WithValue(ctx, termKey{}, h.term)
}

func (h *handle) Submit(ctx context.Context, a log.Append) (*log.Ticket, error) {
	return h.Log.Submit(h.within(ctx), a)
}

func (h *handle) Produce(ctx context.Context, a log.Append) (*log.Ticket, error) {
	return h.Log.Produce(h.within(ctx), a)
}

func (h *handle) ChangeProperties(ctx context.Context, decide func(*log.Properties) (map[string][]byte, error)) error {
	return h.Log.ChangeProperties(h.within(ctx), decide)
}

func (h *handle) BeginBulk(ctx context.Context) (log.Bulk, error) {
	if h.term == 0 {
		return nil, errNotWriter
	}
	return h.Log.BeginBulk(h.within(ctx))
}
