package broker

import (
	"context"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/topics"
)

// In a cluster only the Raft leader may write, and a write that was begun in one term must not take effect in a later term. A member therefore
// creates a handle for each term in which it leads: a Broker that shares the log's state, and can write only during that term. This file ties each
// write to its term, and implements log.Replicated.
//
// The file also keeps a follower's sequencer up to date. That is the stage which checks appends and assigns their offsets, and the follower needs
// it to lead as soon as it is elected.

// leadership is the state of one Raft term in which this node leads. Every write names a leadership, and the sequencer accepts only the current
// one. A single node has one leadership, which never ends. On a cluster member, the Broker that Open returns can never write: only the Broker that
// Role returns for a term has a leadership that becomes current.
type leadership struct {
	term  uint64
	ids   producerIDs
	bulks bulkIDs
	// abandonedBulks are the Kafka transactions of large SQL commits (log.Bulk) that were open when the leadership began. expireTxns aborts
	// them.
	abandonedBulks []log.Txn

	// Only a member of a cluster uses the remaining fields.
	ended chan struct{} // closed when the node steps down
	// proposed has the entries that were proposed to Raft and are not applied yet, in order. Broker.publishing guards this field and superseded.
	proposed []proposal
	// superseded is set once an entry of a later term is applied. No further entry of this term can then be committed.
	superseded bool
}

var _ log.Replicated = (*Broker)(nil)

// Role implements log.Replicated. It returns this node's role in the cluster, and a channel that is closed when the role changes. A single node
// always leads.
func (b *Broker) Role() (log.Role, <-chan struct{}) {
	if b.member != nil {
		return b.member.role()
	}
	return log.Role{Term: uint64(b.LeaderEpoch()), Self: 1, Leader: log.Member{ID: 1, Voter: true}, Leads: true, Log: b}, nil
}

// Members implements log.Replicated. It lists the members of the cluster, or returns nil on a single node.
func (b *Broker) Members() []log.Member {
	if b.member == nil {
		return nil
	}
	b.member.mu.Lock()
	defer b.member.mu.Unlock()
	return b.member.mu.members
}

// Confirm implements log.Replicated. It returns the Position of the newest durable append. A cluster member first waits until it has applied
// everything that the cluster had committed before the call.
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

// whileLeading calls the function work once for each Raft term in which this member leads, until ctx ends. work gets the Broker that can write in
// that term, and a context that ends when the member steps down.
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

// checkWritable returns nil if the log is open and l is this node's current term as leader. Otherwise it returns the error that a write gets.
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

// setLeadership makes the sequencer accept writes only from l, a term in which this node leads, or from nobody if l is nil. It removes and returns
// the items that were queued in the previous term.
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

// readKeysLocked decodes the record keys of an append that another leader has ordered, so that this member can check conditional appends once it
// leads. Records that cannot be decoded have no keys, as in the key index.
func (q *sequencer) readKeysLocked(it *item) {
	o := &topics.Overlay{Set: q.mu.state.topics}
	for i := range it.topics {
		// The call only adds the append's own changes of topics to o. Its error is ignored, because the leader has validated them.
		_ = o.Check(&it.topics[i])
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
