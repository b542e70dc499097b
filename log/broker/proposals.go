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
	// proposalSize is the size up to which items share an entry. Members write one entry while they receive the next.
	proposalSize = 2 << 20
	// maxRoundsInFlight is how many calls of write may wait for a majority. Meanwhile further appends gather, as they do during a single
	// node's sync.
	maxRoundsInFlight = 2
	// stopTimeout is how long a member that stops waits for the outcome of its writes.
	stopTimeout = 2 * time.Second
)

// proposal is one entry that was proposed to Raft.
type proposal struct {
	// items take effect when the entry is applied. Of the entries of a large append, only the last has an item.
	items []*item
	size  int  // of the payload
	last  bool // the entry is the last of one call of write
}

// write implements writer: it proposes all the items, and returns when more may be proposed.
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
		if !l.superseded { // otherwise supersede has refused them already
			l.proposed = l.proposed[:len(l.proposed)-len(proposals)]
			b.refuse(items, log.ErrNotLeader)
		}
		if !errors.Is(err, log.ErrNotLeader) && m.stopping.Err() == nil {
			return 0, err
		}
		return len(items), nil
	}
	m.awaitRounds(l, maxRoundsInFlight-1)
	return len(items), nil
}

// encodeProposals divides items among entries, and returns a proposal and a payload for each entry. An append above proposalSize gets an
// entry of its own, and an append above most bytes is cut into several.
func encodeProposals(items []*item, most int) (proposals []proposal, payloads [][]byte, err error) {
	add := func(p []byte) error {
		proposals, payloads = append(proposals, proposal{size: len(p)}), append(payloads, p)
		return nil
	}
	for len(items) > 0 {
		n, size := countFittingItems(items, min(proposalSize, most))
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

// awaitRounds waits until no more than most calls of write have entries that are not applied, or until the term as leader has ended.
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

// idle implements writer. Raft marks its journal itself.
func (m *member) idle() error { return nil }

// finish implements writer.
func (m *member) finish() error {
	if leader := m.broker.leaderHandle(); leader != nil {
		m.awaitRounds(leader.leadership, 0)
	}
	return nil
}

// applyOwn applies an entry if this node has proposed it. Only one node proposes in a term, so the entries of that term come in the order of
// the proposals, and the first entry of a later term proves that the rest will never come.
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
	case len(e.Payload) == 0: // Raft's own entry neither begins nor completes an append.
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
	m.advance(e, len(items) > 0)
	b.publish(items)
	select {
	case m.proposalApplied <- struct{}{}:
	default:
	}
	return true, nil
}

// supersede refuses the remaining writes of a term as leader, once an entry of a later term is applied, and resets the sequencer to the
// durable state. The caller holds publishing.
func (m *member) supersede(l *leadership) {
	lost := m.broker.sequencer.setLeadership(nil)
	for _, p := range l.proposed {
		lost = append(lost, p.items...)
	}
	l.proposed, l.superseded = nil, true
	m.lastLeadership.Store(nil)
	m.broker.revert(lost, errs.New(errs.Unavailable, "a new leader has discarded the write: %w", log.ErrNotLeader))
}

// failUndecided tells the writers of a leadership that has ended that their outcome is unknown. A nil l means the last leadership. Their entries may
// still be applied.
func (m *member) failUndecided(l *leadership) {
	b := m.broker
	b.publishing.Lock()
	defer b.publishing.Unlock()
	last := m.lastLeadership.Load()
	if last == nil || l != nil && l != last {
		return
	}
	for _, p := range last.proposed {
		for _, it := range p.items {
			it.entry.Attachment = nil // its writer frees what it refers to
			it.complete(log.ErrUndecided)
		}
	}
	b.sequencer.failRetries(log.ErrUndecided)
}
