package broker

import (
	"slices"
	"sort"
	"sync"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/admission"
	"github.com/miracledb/miracledb/log/topics"
)

// sequencer is the first stage of an append. Under one lock it checks the append, assigns its offsets and Position, applies it to its own
// copy of the state, and queues it for the committer. That state is therefore always the durable state plus the appends and state changes
// in flight, and each append is checked against every earlier one, durable or not. If some appends cannot be made durable, revert resets
// the state and fails the queue.
type sequencer struct {
	clock clock.Clock
	hooks *admission.Hooks
	wake  chan struct{} // capacity 1: the committer has something to do

	mu struct {
		sync.Mutex
		state *state
		// leader is this node's current term as leader, and only writes of that term are accepted. It is nil on a follower.
		leader  *leadership
		queue   []*item
		pending unindexedKeys // the record keys of ordered appends that may not be in the key index yet
		// inFlight has the appends that are ordered and not known to be durable, for log.Append.Check.
		inFlight []log.Entry
		// durable is the sequence of the last durable append. waiting has, in order, the producer retries whose original write is not durable yet.
		durable uint64
		waiting []retry
		pauses  pauseDetector
		closed  error // once set, every write fails with it
	}
}

// retry is a duplicate append from an idempotent producer. Its ticket is done once the original write, which has the given sequence, is durable.
type retry struct {
	sequence uint64
	ticket   *log.Ticket
}

func newSequencer(s *state, c clock.Clock, hooks *admission.Hooks, index *keyIndex, flushed func() uint64) *sequencer {
	q := &sequencer{clock: c, hooks: hooks, wake: make(chan struct{}, 1)}
	q.mu.pending.index, q.mu.pending.flushed = index, flushed
	q.mu.state, q.mu.durable = s, s.sequence
	return q
}

// submit checks an append against the state, assigns its offsets and Position, and queues it. fresh is false if an idempotent producer has already
// written all its batches, so that nothing was queued.
func (q *sequencer) submit(l *leadership, it *item, a *log.Append) (ticket *log.Ticket, fresh bool, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if err := q.checkWritableLocked(l); err != nil {
		return nil, false, err
	}
	now := q.commitTimeLocked()
	// The append fails if an earlier append that it builds on (a.After) has failed.
	if err := log.Failed(a.After...); err != nil {
		return nil, false, err
	}
	s := q.mu.state
	o := &topics.Overlay{Set: s.topics} // the topics, with the changes that this append makes to them
	if err := q.checkTargets(o, it); err != nil {
		return nil, false, err
	}
	offsets := make([]int64, len(it.entry.Batches))
	last, err := q.dropDuplicates(it, offsets)
	if err != nil {
		return nil, false, err
	}
	// All batches were duplicates, so the append is a retry, and gets the outcome of the original write.
	if len(it.entry.Batches) == 0 {
		return q.retryLocked(last, offsets), false, nil
	}
	if err := q.checkExpectations(o, it, a.Expect); err != nil {
		return nil, false, err
	}
	if err := q.checkLocked(a); err != nil {
		return nil, false, err
	}
	// joinTxns checks the transactional batches, and returns the events that add their partitions to their transactions (KIP-890).
	if it.events, err = s.joinTxns(it, now); err != nil {
		return nil, false, err
	}
	it.encoded = encodeEvents(it.events)
	it.assignPosition(s, now)
	next := 0
	// Duplicate batches keep the offsets of their original write, and have been removed from it.entry.Batches. The others get their new offsets
	// here.
	for i := range offsets {
		if offsets[i] < 0 {
			offsets[i] = it.entry.Batches[next].BaseOffset
			next++
		}
	}
	q.applyLocked(it)
	it.ticket = log.NewTicket(log.Appended{Position: it.entry.Position, Time: it.entry.Time, Offsets: offsets})
	q.queueLocked(it)
	return it.ticket, true, nil
}

// allocate queues the durable allocation of count producer ids, and returns the first of them.
func (q *sequencer) allocate(l *leadership, count int64) (first int64, ticket *log.Ticket, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if err := q.checkWritableLocked(l); err != nil {
		return 0, nil, err
	}
	first = q.mu.state.producerIDs
	it := newEvents(producerIDsAllocated(first + count))
	it.ticket = log.NewTicket(log.Appended{})
	q.mu.state.apply(it)
	q.queueLocked(it)
	return first, it.ticket, nil
}

// change calls decide with the log's newest state under the sequencer's lock, and queues the state changes (events) that decide returns. If there
// are none, the returned ticket is already done.
func (q *sequencer) change(l *leadership, decide func(s *state) ([]event, error)) (*log.Ticket, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if err := q.checkWritableLocked(l); err != nil {
		return nil, err
	}
	events, err := decide(q.mu.state)
	if err != nil {
		return nil, err
	}
	timestampEvents(events, max(q.clock.Now().UnixNano(), q.mu.state.time))
	it := newEvents(events...)
	it.ticket = log.NewTicket(log.Appended{})
	if len(events) == 0 {
		it.ticket.Complete(nil)
		return it.ticket, nil
	}
	q.mu.state.apply(it)
	q.queueLocked(it)
	return it.ticket, nil
}

// transact calls decide with the log's newest state under the sequencer's lock, and queues the returned batches and state changes (events) as one
// atomic write. Either list may be empty. Any batches in the parameter a come before those that decide returns.
func (q *sequencer) transact(l *leadership, b *budget, a log.Append, decide func(s *state, now int64) ([]log.PartitionBatch, []event, error)) (*log.Ticket, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if err := q.checkWritableLocked(l); err != nil {
		return nil, err
	}
	now := q.commitTimeLocked()
	if err := q.checkLocked(&a); err != nil {
		return nil, err
	}
	s := q.mu.state
	batches, events, err := decide(s, now)
	if err != nil {
		return nil, err
	}
	it := newEvents(events...)
	// With batches, the item becomes an append that carries the events. Without any, it has only the events, and gets no Position.
	if a.Batches = append(a.Batches, batches...); len(a.Batches) > 0 {
		if it, err = parseAppend(a); err != nil {
			return nil, err
		}
		o := &topics.Overlay{Set: s.topics}
		for i := range it.topics {
			if err := o.Check(&it.topics[i]); err != nil {
				return nil, err
			}
		}
		it.events, it.encoded = events, encodeEvents(events)
		// The memory is taken even beyond the budget's limit, because waiting for it would block the sequencer's lock.
		b.forceAcquire(it.budgeted())
		it.assignPosition(s, now)
	}
	it.ticket = log.NewTicket(log.Appended{Position: it.entry.Position, Time: it.entry.Time})
	for i := range a.Batches {
		it.ticket.Offsets = append(it.ticket.Offsets, it.entry.Batches[i].BaseOffset)
	}
	if len(a.Batches)+len(events) == 0 {
		it.ticket.Complete(nil)
		return it.ticket, nil
	}
	q.applyLocked(it)
	q.queueLocked(it)
	return it.ticket, nil
}

// applyLocked applies an item to the sequencer's copy of the state. For each transaction marker in the item, it first drops from that copy the
// partition's aborted transactions that are already in the index on disk, so that only recent ones stay in memory.
func (q *sequencer) applyLocked(it *item) {
	for i := range it.parts {
		if ps := q.mu.state.partitions[it.entry.Batches[i].Partition]; it.parts[i].marker.isMarker && ps != nil && len(ps.aborted) > 0 {
			flushed := q.mu.pending.flushed()
			ps.dropAborted(sort.Search(len(ps.aborted), func(i int) bool { return ps.aborted[i].sequence > flushed }))
		}
	}
	q.mu.state.apply(it)
	q.mu.state.dropped = nil // The list of dropped topics serves to delete their files, which is done from the durable state.
	q.mu.pending.add(it)
}

// checkLocked refuses an append if one of its topics has got a new admission hook since Produce looked, or if the caller's own a.Check fails.
func (q *sequencer) checkLocked(a *log.Append) error {
	if err := q.hooks.CheckCurrent(a); err != nil || a.Check == nil {
		return err
	}
	return a.Check(q.mu.inFlight)
}

func (q *sequencer) queueLocked(it *item) {
	if it.isAppend() {
		q.mu.inFlight = append(q.mu.inFlight, it.entry)
	}
	q.mu.queue = append(q.mu.queue, it)
	q.poke()
}

func (q *sequencer) poke() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// checkTargets checks that the item's topics and partitions exist. It also reads the records' keys if Broker.prepareConditions has not, because the
// topic's key index may have been enabled by an append that is not durable yet.
func (q *sequencer) checkTargets(o *topics.Overlay, it *item) error {
	for i := range it.topics {
		if err := o.Check(&it.topics[i]); err != nil {
			return err
		}
	}
	for i := range it.entry.Batches {
		p := it.entry.Batches[i].Partition
		if !o.Exists(p) {
			return admission.UnknownPartition(p)
		}
		_, indexed := q.mu.pending.index.get(p)
		if err := it.parts[i].readKeys(o.Topic(p.Topic), indexed != nil, it.entry.Batches[i].Batch); err != nil {
			return err
		}
	}
	return nil
}

// dropDuplicates removes from the item the batches that an idempotent producer has written before. For each such batch i it sets offsets[i] to the
// offset of the original write, and for any other batch to -1. It returns the newest of those original writes.
func (q *sequencer) dropDuplicates(it *item, offsets []int64) (last rememberedWrite, err error) {
	kept := 0
	var numbered map[log.Partition]bool // the partitions that already have a batch of an idempotent producer
	for i := range it.entry.Batches {
		offsets[i] = -1
		pr := it.parts[i].producer
		if pr.id >= 0 {
			p := it.entry.Batches[i].Partition
			if numbered[p] {
				return last, errs.New(errs.Invalid, "%w: batch %d: an idempotent producer sends one batch per partition", log.ErrInvalidRecord, i)
			}
			// An append with one batch cannot name a partition twice, so it needs no map.
			if len(it.entry.Batches) > 1 {
				if numbered == nil {
					numbered = map[log.Partition]bool{}
				}
				numbered[p] = true
			}
			check, err := q.mu.state.checkSequence(p, pr)
			if err != nil {
				return last, err
			}
			if check.duplicate {
				offsets[i] = check.write.offset
				if last.position.Less(check.write.position) {
					last = check.write
				}
				it.size -= int64(len(it.entry.Batches[i].Batch))
				continue
			}
		}
		if kept != i {
			it.entry.Batches[kept], it.parts[kept] = it.entry.Batches[i], it.parts[i]
		}
		kept++
	}
	it.entry.Batches, it.parts = it.entry.Batches[:kept], it.parts[:kept]
	return last, nil
}

// retryLocked returns the ticket for a duplicate append from an idempotent producer. The ticket is done when the original write is durable.
func (q *sequencer) retryLocked(first rememberedWrite, offsets []int64) *log.Ticket {
	ticket := log.NewTicket(log.Appended{
		Position: first.position, Time: unixNano(first.time), Offsets: offsets, Duplicate: true,
	})
	if first.position.Sequence <= q.mu.durable {
		ticket.Complete(nil)
	} else {
		q.mu.waiting = append(q.mu.waiting, retry{first.position.Sequence, ticket})
	}
	return ticket
}

// take removes and returns all queued items, together with the term as leader in which they were queued.
func (q *sequencer) take() ([]*item, *leadership) {
	q.mu.Lock()
	defer q.mu.Unlock()
	items := q.mu.queue
	q.mu.queue = nil
	return items, q.mu.leader
}

// markDurable records that every append up to sequence is durable, and completes the tickets of their retries.
func (q *sequencer) markDurable(sequence uint64) {
	q.mu.Lock()
	q.mu.durable = max(q.mu.durable, sequence)
	q.mu.inFlight = slices.DeleteFunc(q.mu.inFlight, func(e log.Entry) bool { return e.Position.Sequence <= sequence })
	var ready []retry
	rest := q.mu.waiting[:0]
	for _, f := range q.mu.waiting {
		if f.sequence <= q.mu.durable {
			ready = append(ready, f)
		} else {
			rest = append(rest, f)
		}
	}
	q.mu.waiting = rest
	q.mu.Unlock()
	for _, f := range ready {
		f.ticket.Complete(nil)
	}
}

// revert resets the sequencer to the durable state s, after a full disk or a new leader has kept later appends from becoming durable. It passes the
// queued items to the function refuse before anything else is ordered. A new append that depends on one of them (log.Append.After) then sees the
// failure.
func (q *sequencer) revert(s *state, cause error, refuse func(queued []*item)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	refuse(q.mu.queue)
	q.mu.queue, q.mu.inFlight = nil, nil
	// Producer ids are never allocated twice, even if their allocation was refused.
	s.producerIDs = max(s.producerIDs, q.mu.state.producerIDs)
	q.mu.state = s
	q.mu.pending.revert(s.sequence)
	for _, f := range q.mu.waiting {
		f.ticket.Complete(cause)
	}
	q.mu.waiting = nil
}

// close makes every later write fail with cause. Items that are already queued stay, and are still committed.
func (q *sequencer) close(cause error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.mu.closed == nil {
		q.mu.closed = cause
	}
}

// abandon closes the sequencer, and fails every queued and waiting ticket with cause. It is called when the log stops.
func (q *sequencer) abandon(cause error) {
	q.mu.Lock()
	items, waiting := q.mu.queue, q.mu.waiting
	q.mu.queue, q.mu.waiting = nil, nil
	if q.mu.closed == nil {
		q.mu.closed = cause
	}
	q.mu.Unlock()
	for _, it := range items {
		it.ticket.Complete(cause)
	}
	for _, f := range waiting {
		f.ticket.Complete(cause)
	}
}
