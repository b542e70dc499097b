package broker

import (
	"errors"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/raft"
)

// On the leader of a cluster, the committer proposes each group of items (the appends and state changes that have gathered) to Raft, as one
// or more entries. The items wait in leadership.proposed until Raft applies their entry (applyOwn), which publishes them. When the
// leadership ends first, a waiting item has one of three outcomes: it is still applied, an entry of a later term proves that it never will
// be (supersede), or its writer is told after undecidedTimeout that the outcome is unknown (failUndecided).

const (
	// proposalSize is the size in bytes up to which appends share one Raft entry. The limit lets a follower write one entry while it receives the
	// next.
	proposalSize = 2 << 20
	// maxRoundsInFlight is how many groups of appends, each from one call of member.write, may wait for a majority at once. Further appends gather
	// into the next group meanwhile, as they do during a single node's sync.
	maxRoundsInFlight = 2
	// stopTimeout is how long a member that stops waits for the outcome of its writes.
	stopTimeout = 2 * time.Second
)

// proposal is one entry that was proposed to Raft.
type proposal struct {
	// items take effect when the entry is applied. Of the entries of a large append, only the last has an item.
	items []*item
	size  int  // the size of the entry's payload, in bytes
	last  bool // the entry is the last of those that one call of member.write proposed
}

// write implements writer. It proposes all the items to Raft, and returns once fewer than maxRoundsInFlight groups are waiting for a majority.
func (m *member) write(items []*item, l *leadership) (int, error) {
	b := m.broker
	proposals, payloads, err := encodeProposals(items, b.opts.maxPayload())
	if err != nil {
		b.refuse(items, err)
		return 0, err
	}
	// The proposals are recorded first, because Raft may apply them before Propose returns.
	b.publishing.Lock()
	superseded := l.superseded
	if !superseded {
		l.proposed = append(l.proposed, proposals...)
	}
	b.publishing.Unlock()
	if superseded {
		b.refuse(items, log.ErrNotLeader)
		return len(items), nil
	}
	if err := m.node.Propose(m.stopping, l.term, payloads); err != nil { // Raft has accepted none of the payloads
		b.publishing.Lock()
		defer b.publishing.Unlock()
		if !l.superseded { // If a later term has begun, supersede has already refused the items.
			l.proposed = l.proposed[:len(l.proposed)-len(proposals)]
			b.refuse(items, log.ErrNotLeader)
		}
		// A lost leadership or a shutdown only refuses these items. Any other error stops the log.
		if !errors.Is(err, log.ErrNotLeader) && m.stopping.Err() == nil {
			return 0, err
		}
		return len(items), nil
	}
	m.awaitRounds(l, maxRoundsInFlight-1)
	return len(items), nil
}

// encodeProposals divides items among Raft entries, and returns a proposal and a payload for each entry. An append that is larger than proposalSize
// gets an entry of its own. An append that exceeds the parameter most, the limit of a payload in bytes, is split over several entries.
func encodeProposals(items []*item, most int) (proposals []proposal, payloads [][]byte, err error) {
	add := func(p []byte) error {
		proposals, payloads = append(proposals, proposal{size: len(p)}), append(payloads, p)
		return nil
	}
	for len(items) > 0 {
		n, size := countFittingItems(items, min(proposalSize, most))
		// The first append exceeds proposalSize. It is tried alone against the hard limit, and is split only if it exceeds that too.
		if n == 0 {
			n, size = countFittingItems(items[:1], most)
		}
		if n == 0 {
			n = 1
			err = encodeLarge(items[0], most, func() []byte { return []byte{bodyVersion} }, add)
		} else {
			p := append(make([]byte, 0, size), bodyVersion)
			for _, it := range items[:n] {
				p = encodeItem(p, it)
			}
			err = add(p)
		}
		if err != nil {
			return nil, nil, err
		}
		proposals[len(proposals)-1].items = items[:n]
		items = items[n:]
	}
	proposals[len(proposals)-1].last = true
	return proposals, payloads, nil
}

// awaitRounds waits until the number of proposed groups of appends that Raft has not fully applied is no more than the parameter most. It also
// returns when this node steps down or stops.
func (m *member) awaitRounds(l *leadership, most int) {
	for {
		rounds := 0
		m.broker.publishing.Lock()
		for i := range l.proposed {
			if l.proposed[i].last {
				rounds++
			}
		}
		m.broker.publishing.Unlock()
		if rounds <= most {
			return
		}
		select {
		case <-m.proposalApplied:
		case <-l.ended:
			return
		case <-m.stopping.Done():
			return
		}
	}
}

// idle implements writer, and does nothing. Raft itself writes the empty entry that proves that the journal's previous entry was synced.
func (m *member) idle() error { return nil }

// finish implements writer. On the leader, it waits until Raft has applied all proposed entries.
func (m *member) finish() error {
	if leader := m.broker.leaderHandle(); leader != nil {
		m.awaitRounds(leader.leadership, 0)
	}
	return nil
}

// applyOwn applies a committed entry if this node has proposed it, and reports whether it has. Only one node proposes in a term, so the entries of
// that term are committed in the order of this node's proposals. The first entry of a later term proves that the remaining proposals will never be
// committed.
func (m *member) applyOwn(e *raft.Entry) (own bool, err error) {
	b := m.broker
	b.publishing.Lock()
	defer b.publishing.Unlock()
	l := m.lastLeadership.Load()
	switch {
	case l == nil:
		return false, nil
	case e.Term != l.term:
		m.supersede(l)
		return false, nil
	case len(e.Payload) == 0: // An empty entry is Raft's own, and neither begins nor completes an append.
		m.advance(e, m.lastCompleteIndex == e.Index-1)
		return true, nil
	case len(l.proposed) == 0 || l.proposed[0].size != len(e.Payload):
		return true, errs.New(errs.Internal, "journal entry %d of term %d is not the one that this node proposed", e.Index, e.Term)
	}
	items := l.proposed[0].items
	l.proposed[0] = proposal{}
	l.proposed = l.proposed[1:]
	for _, it := range items {
		it.entry.Term, it.entry.Index = e.Term, e.Index
	}
	// An entry without items is a piece of a large append other than the last, so it leaves that append incomplete.
	m.advance(e, len(items) > 0)
	b.publish(items)
	select {
	case m.proposalApplied <- struct{}{}:
	default:
	}
	return true, nil
}

// supersede refuses the uncommitted writes of l, a term in which this node led, and resets the sequencer to the durable state. It is called once an
// entry of a later term is applied, which proves that those writes are lost. The caller holds Broker.publishing.
func (m *member) supersede(l *leadership) {
	lost := m.broker.sequencer.setLeadership(nil)
	for _, p := range l.proposed {
		lost = append(lost, p.items...)
	}
	l.proposed, l.superseded = nil, true
	m.lastLeadership.Store(nil)
	m.broker.revert(lost, errs.New(errs.Unavailable, "a new leader has discarded the write: %w", log.ErrNotLeader))
}

// failUndecided fails the pending writes of l, an ended term as leader, with log.ErrUndecided. Their outcome is unknown, because Raft may still
// commit their entries. A nil l means this node's last term as leader.
func (m *member) failUndecided(l *leadership) {
	b := m.broker
	b.publishing.Lock()
	defer b.publishing.Unlock()
	last := m.lastLeadership.Load()
	// Nothing is pending if this node has never led, or if an entry of a later term has already decided the writes of l.
	if last == nil || l != nil && l != last {
		return
	}
	for _, p := range last.proposed {
		for _, it := range p.items {
			it.entry.Attachment = nil // The writer frees the attachment's memory once its ticket is done, so readers must not get it.
			it.complete(log.ErrUndecided)
		}
	}
	b.sequencer.failRetries(log.ErrUndecided)
}
