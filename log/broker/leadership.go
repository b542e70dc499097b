package broker

import (
	"context"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/topics"
)

// In a cluster only the Raft leader may write, and a write that was begun in one term must not slip into a later term. This file ties each
// write to its term, and implements log.Replicated. It also keeps a follower's sequencer, the stage that checks appends and assigns their
// offsets, up to date, so that the follower can lead at once. A handle is a Broker that shares the log's state, and writes under one term.

// leadership is the state of one term in which this node leads. Every write names its leadership, and the sequencer accepts only the current
// one. A single node has one leadership, which never ends. On a member, only the handles of terms (log.Role) have one that is ever current.
type leadership struct {
	term  uint64
	ids   producerIDs
	bulks bulkIDs
	// abandonedBulks are the Kafka transactions of large SQL commits (log.Bulk) that were open when the leadership began. expireTxns aborts
	// them.
	abandonedBulks []log.Txn

	// Only a member of a cluster uses the remaining fields.
	ended chan struct{} // closed when the node steps down
	// proposed are the entries that Raft was given and that are not applied, in order. Broker.publishing guards it, and superseded.
	proposed []proposal
	// superseded is set once an entry of a later term is applied: nothing of this one can be committed any more.
	superseded bool
}

var _ log.Replicated = (*Broker)(nil)

// Role: see log.Replicated.
func (b *Broker) Role() (log.Role, <-chan struct{}) {
	if b.member != nil {
		return b.member.role()
	}
	return log.Role{Term: uint64(b.LeaderEpoch()), Self: 1, Leader: log.Member{ID: 1, Voter: true}, Leads: true, Log: b}, nil
}

// Members: see log.Replicated.
func (b *Broker) Members() []log.Member {
	if b.member == nil {
		return nil
	}
	b.member.mu.Lock()
	defer b.member.mu.Unlock()
	return b.member.mu.members
}

// Confirm: see log.Replicated.
func (b *Broker) Confirm(ctx context.Context) (log.Position, error) {
	if b.member != nil {
		if err := b.member.node.Confirm(ctx); err != nil {
			return log.Position{}, err
		}
	}
	return b.End(), nil
}

// leaderHandle returns the Broker through which this member writes during its current term, or nil if it does not lead.
func (b *Broker) leaderHandle() *Broker {
	if role, _ := b.Role(); role.Leads {
		return role.Log.(*Broker)
	}
	return nil
}

// whileLeading runs work with the Broker that writes in each term in which this member leads, and ends its context with that leadership.
func (b *Broker) whileLeading(ctx context.Context, work func(*Broker, context.Context)) {
	for ctx.Err() == nil {
		role, changed := b.Role()
		if role.Leads {
			leader := role.Log.(*Broker)
			term, cancel := context.WithCancel(ctx)
			go func() {
				defer cancel()
				select {
				case <-leader.leadership.ended:
				case <-term.Done():
				}
			}()
			work(leader, term)
			cancel()
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// checkWritable returns why writes under l, one term as leader, are refused, or nil if they are not.
func (q *sequencer) checkWritable(l *leadership) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.checkWritableLocked(l)
}

func (q *sequencer) checkWritableLocked(l *leadership) error {
	if q.mu.closed == nil && q.mu.leader != l {
		return log.ErrNotLeader
	}
	return q.mu.closed
}

// setLeadership makes l the leadership whose writes are accepted, or none if l is nil. It returns the items that the previous leadership had queued.
func (q *sequencer) setLeadership(l *leadership) (queued []*item) {
	q.mu.Lock()
	defer q.mu.Unlock()
	queued, q.mu.queue, q.mu.leader = q.mu.queue, nil, l
	return queued
}

// applyReplicated applies items that another leader has ordered, so that the sequencer's state is ready when this member is elected. Errors: Corrupt.
func (q *sequencer) applyReplicated(term uint64, items []*item) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	s := q.mu.state
	s.term = term
	for _, it := range items {
		if it.isAppend() {
			if err := s.checkContinues(&it.entry); err != nil {
				return err
			}
			q.readKeysLocked(it)
		}
		q.applyLocked(it)
	}
	return nil
}

// readKeysLocked reads the keys of an append that another leader has accepted. Records that do not decode have none, as for the flusher.
func (q *sequencer) readKeysLocked(it *item) {
	o := &topics.Overlay{Set: q.mu.state.topics}
	for i := range it.topics {
		_ = o.Check(&it.topics[i]) // Check adds the append's own changes of topics to o. The leader has validated them.
	}
	for i := range it.entry.Batches {
		pb := &it.entry.Batches[i]
		if t := o.Topic(pb.Partition.Topic); t != nil {
			_, indexed := q.mu.pending.index.get(pb.Partition)
			_ = it.parts[i].readKeys(t, indexed != nil, pb.Batch)
		}
	}
}

// failRetries fails, with cause, the tickets of producer retries whose original write is not durable yet.
func (q *sequencer) failRetries(cause error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, f := range q.mu.waiting {
		f.ticket.Complete(cause)
	}
	q.mu.waiting = nil
}
