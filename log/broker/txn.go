package broker

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/admission"
	"github.com/miracledb/miracledb/log/record"
)

// This file is the coordinator of Kafka transactions (KIP-98). It keeps no state of its own. Each request supplies a function, called decide, which
// runs under the sequencer's lock and so sees the log's newest state. That function returns the transaction markers and the state changes (the
// events of txn_state.go) to write to the journal.
//
// A transaction ends with one atomic append that has all its markers and consumer offsets, so there is no prepare phase. A retried request writes
// its event again, so that its response waits until the original write is durable.

// txnTick is how often open transactions are checked against their timeouts.
const txnTick = time.Second

// errNeedsID says that a request needs a new producer id. The caller allocates one outside the sequencer's lock, and retries.
var errNeedsID = errors.New("a new producer id is needed")

// InitTxn makes the caller the producer of a transactional id. The previous producer is fenced, and its transaction is aborted. A caller that
// passes its existing producer id and epoch in the parameter current only bumps that epoch (KIP-360). If the transactional id has expired or was
// evicted, the caller gets a new producer id. Errors: ErrProducerFenced, Invalid, Limit.
func (b *Broker) InitTxn(ctx context.Context, id string, timeout time.Duration, current log.TxnProducer) (log.TxnProducer, error) {
	if err := checkNotReserved(id); err != nil {
		return log.NoProducer, err
	}
	if most := b.Properties().TxnTimeoutLimit(); timeout <= 0 || timeout > most {
		return log.NoProducer, errs.New(errs.Invalid, "%w: the transaction timeout %v must be positive, and at most %v (%s)", log.ErrTxnTimeout, timeout, most, log.ConfigTxnTimeout)
	}
	return b.initTxn(ctx, id, timeout, current)
}

// initTxn is InitTxn without the checks for a reserved id and for the timeout, so that large SQL commits (log.Bulk) can use it.
func (b *Broker) initTxn(ctx context.Context, id string, timeout time.Duration, current log.TxnProducer) (next log.TxnProducer, err error) {
	if id == "" || len(id) > maxTxnID {
		return log.NoProducer, errs.New(errs.Invalid, "a transactional id must have 1 to %d bytes", maxTxnID)
	}
	fresh := int64(-1) // a new producer id, which is allocated only after an attempt has asked for one
	isBulk := strings.HasPrefix(id, bulkPrefix)
	for {
		_, err = b.transact(ctx, func(s *state, now int64) ([]log.PartitionBatch, []event, error) {
			next = log.NoProducer
			t := s.txns[id]
			// A caller that presents a producer id must be the current producer, or be retrying the request that has just bumped its epoch.
			claimsProducer := t != nil && current.ID >= 0
			isRetry := claimsProducer && current == t.previous
			isOutdated := claimsProducer && current != t.producer
			switch {
			case isOutdated && (!isRetry || t.status == log.TxnOngoing):
				return nil, nil, errs.New(errs.Conflict, "%w: %d is not the producer of %q", log.ErrProducerFenced, current.ID, id)
			case isRetry:
				next = t.producer // This is a retry. The event is written again, so that the response waits until the original is durable.
				return nil, []event{txnChanged{t.txnHeader}}, nil
			}
			h := txnHeader{id: id, status: log.TxnEmpty, previous: current, timeout: timeout.Milliseconds(), updated: now}
			if t != nil {
				h.started = t.started // The last start time is kept, so that the next transaction gets a later one even if the clock goes back.
			}
			var markers []log.PartitionBatch
			// A known transactional id keeps its producer id, with the next epoch. A new one, or one whose epochs are used up, needs a new producer
			// id. So does a bulk whose stored producer id lacks log.BulkProducer.
			if t != nil && t.producer.Epoch < lastEpoch && (!isBulk || log.IsBulkProducer(t.producer.ID)) {
				h.producer = log.TxnProducer{ID: t.producer.ID, Epoch: t.producer.Epoch + 1}
			} else if fresh < 0 {
				return nil, nil, errNeedsID
			} else {
				h.producer = log.TxnProducer{ID: fresh}
			}
			// The previous producer's transaction is aborted. Its markers carry the next epoch, which fences that producer.
			if t != nil && t.status == log.TxnOngoing {
				if markers, err = s.buildMarkers(t, false, t.producer.Epoch+1, now); err != nil {
					return nil, nil, err
				}
			}
			events := []event{txnChanged{h}}
			if t == nil && len(s.txns) >= b.opts.txnIDs {
				evicted, err := s.evictTxns()
				if err != nil {
					return nil, nil, err
				}
				events = append(events, evicted)
			}
			next = h.producer
			return markers, events, nil
		})
		if !errors.Is(err, errNeedsID) {
			return next, err
		}
		if fresh, err = b.NextProducerID(ctx); err != nil {
			return log.NoProducer, err
		}
		if isBulk {
			fresh |= log.BulkProducer
		}
	}
}

// AddTxnPartitions adds partitions to the transaction of a transactional id, and begins that transaction if none is ongoing. Errors:
// ErrProducerMapping, ErrProducerFenced.
func (b *Broker) AddTxnPartitions(ctx context.Context, id string, p log.TxnProducer, partitions []log.Partition) error {
	if err := checkNotReserved(id); err != nil {
		return err
	}
	named := make(map[log.Partition]bool) // The set removes duplicates, because a client may list a partition any number of times.
	for _, p := range partitions {
		named[p] = true
	}
	_, err := b.transact(ctx, func(s *state, now int64) ([]log.PartitionBatch, []event, error) {
		t, err := s.txn(id, p)
		if err != nil {
			return nil, nil, err
		}
		return nil, append(t.begin(now), txnJoined{id, slices.Collect(maps.Keys(named))}), nil
	})
	return err
}

// AddTxnOffsets adds consumer offsets that are committed with the transaction of an id. If join is set, it begins a transaction when none is
// ongoing. Errors: ErrProducerMapping, ErrProducerFenced, ErrTxnState, ErrTooLarge.
func (b *Broker) AddTxnOffsets(ctx context.Context, id string, p log.TxnProducer, join bool, offsets []log.TxnOffset) error {
	if err := checkNotReserved(id); err != nil {
		return err
	}
	_, err := b.transact(ctx, func(s *state, now int64) ([]log.PartitionBatch, []event, error) {
		t, err := s.txn(id, p)
		if err != nil {
			return nil, nil, err
		}
		if !join && t.status != log.TxnOngoing {
			return nil, nil, errs.New(errs.Conflict, "%w: %q has no ongoing transaction", log.ErrTxnState, id)
		}
		// The size is an upper bound, because it still counts any offsets that the new ones replace.
		if size := t.size + offsetSize(offsets...); size > maxTxnOffsets {
			return nil, nil, errs.New(errs.Limit, "%w: the offsets of a transaction of %q take %v, the limit is %v", log.ErrTooLarge, id, size, maxTxnOffsets)
		}
		return nil, append(t.begin(now), txnOffsets{id, offsets}), nil
	})
	return err
}

// EndTxn commits or aborts the transaction of an id, with one append that has the markers of all its partitions and the offsets. If bump is
// set, the producer gets its next epoch, or a new id, so that no late request joins its next transaction (KIP-890). EndTxn returns the
// producer to use from now on, and the offsets that were committed. Errors: ErrProducerMapping, ErrProducerFenced, ErrTxnState.
func (b *Broker) EndTxn(ctx context.Context, id string, p log.TxnProducer, commit, bump bool) (log.TxnProducer, []log.TxnOffset, error) {
	if err := checkNotReserved(id); err != nil {
		return log.NoProducer, nil, err
	}
	return b.endTxn(ctx, id, p, commit, bump)
}

func (b *Broker) endTxn(ctx context.Context, id string, p log.TxnProducer, commit, bump bool) (next log.TxnProducer, offsets []log.TxnOffset, err error) {
	// fresh is a new producer id. It is allocated only after an attempt has failed with errNeedsID, and the loop then tries again.
	fresh := int64(-1)
	for {
		end := endTxnCall{id: id, producer: p, commit: commit, bump: bump, spareProducerID: fresh}
		submit := func() (*log.Ticket, error) { return b.order(end.decide) }
		var ticket *log.Ticket
		if ticket, err = b.admitEnd(ctx, &end, submit); err == nil {
			err = ticket.Wait(ctx)
		}
		switch {
		case err == nil:
			for i := range end.offsets {
				// The committed consumer offsets are the records of the append's last batch.
				end.offsets[i].At = ticket.Offsets[len(ticket.Offsets)-1] + int64(i)
			}
			return end.next, end.offsets, nil
		case !errors.Is(err, errNeedsID):
			return log.NoProducer, nil, err
		}
		if fresh, err = b.NextProducerID(ctx); err != nil {
			return log.NoProducer, nil, err
		}
	}
}

// endTxnCall has the arguments and results of one EndTxn. spareProducerID is a newly allocated producer id, which the producer gets if its epoch
// cannot be bumped any further. It is -1 if none has been allocated.
type endTxnCall struct {
	id              string
	producer        log.TxnProducer
	commit, bump    bool
	spareProducerID int64

	next    log.TxnProducer
	offsets []log.TxnOffset
}

func (e *endTxnCall) status() log.TxnStatus {
	if e.commit {
		return log.TxnCommitted
	}
	return log.TxnAborted
}

// decide returns what to write in order to end the transaction: the batches with its markers and consumer offsets, and the change of its status. It
// also sets e.next and e.offsets. It first checks for a retry of a request that bumped the epoch, because such a retry presents the previous epoch,
// and would otherwise be fenced.
func (e *endTxnCall) decide(s *state, now int64) (batches []log.PartitionBatch, events []event, err error) {
	e.next, e.offsets = e.producer, nil
	if t := s.txns[e.id]; t != nil && e.bump && t.previous == e.producer && t.status != log.TxnOngoing {
		if t.status != e.status() {
			return nil, nil, errs.New(errs.Conflict, "%w: the transaction of %q has already ended with status %s", log.ErrTxnState, e.id, t.status)
		}
		e.next = t.producer // This is a retry. The event is written again, so that the response waits until the original is durable.
		return nil, []event{txnChanged{t.txnHeader}}, nil
	}
	t, err := s.txn(e.id, e.producer)
	switch {
	case err != nil:
		return nil, nil, err
	// An ongoing transaction is ended below. With e.bump, the code below also runs without one, to give the producer its next epoch.
	case t.status == log.TxnOngoing:
	case !e.bump && t.status != log.TxnEmpty && t.status != e.status():
		return nil, nil, errs.New(errs.Conflict, "%w: the transaction of %q has already ended with status %s", log.ErrTxnState, e.id, t.status)
	case !e.bump:
		return nil, []event{txnChanged{t.txnHeader}}, nil // The request is a retry, or the transaction is empty, so the status stays.
	}
	h := t.txnHeader
	h.status, h.updated, h.previous = e.status(), now, log.NoProducer
	// epoch goes into the markers. If it exceeds lastEpoch, the markers still carry it, but the producer continues under a new id.
	epoch := e.producer.Epoch
	if e.bump {
		epoch, h.previous = epoch+1, e.producer
		h.producer.Epoch = epoch
		if epoch > lastEpoch {
			if e.spareProducerID < 0 {
				return nil, nil, errNeedsID
			}
			h.producer = log.TxnProducer{ID: e.spareProducerID}
		}
	}
	e.next = h.producer
	if t.status == log.TxnOngoing {
		if batches, err = s.buildMarkers(t, e.commit, epoch, now); err != nil {
			return nil, nil, err
		}
		if e.commit && len(t.offsets) > 0 {
			batch, err := e.offsetBatch(s, t, now)
			if err != nil {
				return nil, nil, err
			}
			batches = append(batches, batch)
		}
	}
	return batches, []event{txnChanged{h}}, nil
}

// offsetBatch encodes the consumer offsets that t commits as batches of log.OffsetsTopic, and lists them in e.offsets in the same order.
func (e *endTxnCall) offsetBatch(s *state, t *txn, now int64) (pb log.PartitionBatch, err error) {
	topic, ok := s.topics.Names[log.OffsetsTopic]
	if !ok {
		return pb, admission.UnknownPartition(log.Partition{})
	}
	pb.Partition.Topic = topic
	var b record.Builder
	build := func() error {
		p, err := b.Build()
		pb.Batch = append(pb.Batch, p...)
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(t.offsets)) {
		o := t.offsets[key]
		if b.Count() > 0 && b.Size()+len(o.Key)+len(o.Value) > offsetBatchSize {
			if err := build(); err != nil {
				return pb, err
			}
		}
		b.Add(now/1e6, o.Key, o.Value)
		e.offsets = append(e.offsets, o)
	}
	err = build()
	return pb, err
}

// buildMarkers makes the control batches that end a transaction in the partitions that have records of it.
func (s *state) buildMarkers(t *txn, commit bool, epoch int16, now int64) (batches []log.PartitionBatch, err error) {
	for p := range t.partitions {
		ps := s.partitions[p]
		if ps == nil {
			continue // The partition was dropped.
		}
		first, has := ps.open[t.producer.ID]
		if !has {
			continue
		}
		pb := log.PartitionBatch{Partition: p}
		if commit {
			first = max(first, ps.start) // records that were deleted before the commit take no effect
		}
		if pb.Batch, err = record.BuildMarker(log.TxnProducer{ID: t.producer.ID, Epoch: epoch}, commit, first, now/1e6); err != nil {
			return nil, err
		}
		batches = append(batches, pb)
	}
	sort.Slice(batches, func(i, j int) bool {
		a, b := batches[i].Partition, batches[j].Partition
		if c := strings.Compare(string(a.Topic[:]), string(b.Topic[:])); c != 0 {
			return c < 0
		}
		return a.Index < b.Index
	})
	return batches, nil
}

// transact queues the batches and state changes that the function decide returns, and waits until they are durable.
func (b *Broker) transact(ctx context.Context, decide func(s *state, now int64) ([]log.PartitionBatch, []event, error)) (*log.Ticket, error) {
	ticket, err := b.order(decide)
	if err != nil {
		return nil, err
	}
	return ticket, ticket.Wait(ctx)
}

// order calls decide with the log's newest state, and queues the batches and state changes that it returns. It does not wait until they are
// durable.
func (b *Broker) order(decide func(s *state, now int64) ([]log.PartitionBatch, []event, error)) (*log.Ticket, error) {
	return b.orderAppend(log.Append{}, decide)
}

// orderAppend calls decide with the log's newest state, and queues one append that has a.Batches, followed by the batches that decide returns. It
// does not wait until the append is durable.
func (b *Broker) orderAppend(a log.Append, decide func(s *state, now int64) ([]log.PartitionBatch, []event, error)) (*log.Ticket, error) {
	return b.sequencer.transact(b.leadership, b.budget, a, decide)
}

// AdmitTxns sets the hook that runs when a Kafka transaction commits records for a topic with an admission hook.
func (b *Broker) AdmitTxns(hook log.TxnHook) { b.hooks.SetTxn(hook) }

// admitEnd calls submit to end a Kafka transaction. If the transaction commits records to topics that have an admission hook, the call goes through
// the hook that AdmitTxns has set, which gets those records and may refuse the commit.
func (b *Broker) admitEnd(ctx context.Context, e *endTxnCall, submit func() (*log.Ticket, error)) (*log.Ticket, error) {
	hook := b.hooks.Txn()
	if hook == nil || !e.commit {
		return submit()
	}
	ranges, written := b.hookedRanges(e.id)
	if len(ranges) == 0 {
		return submit()
	}
	if err := written.Wait(ctx); err != nil {
		return nil, err
	}
	batches, err := b.readTxn(ctx, ranges)
	if err == errLargeTxn { // The records do not fit in memory, so the hook gets only their partitions, each as a batch without bytes.
		batches, err = nil, nil
		for _, r := range ranges {
			batches = append(batches, log.PartitionBatch{Partition: r.Partition})
		}
	}
	if err != nil {
		return nil, err
	}
	return hook(ctx, batches, submit)
}

var errLargeTxn = errors.New("the transaction does not fit in memory")

// readTxn returns the batches of an open transaction, or errLargeTxn if they take more than Options.TailBytes.
func (b *Broker) readTxn(ctx context.Context, ranges []log.TxnRange) (batches []log.PartitionBatch, _ error) {
	room := int(b.opts.TailBytes)
	for _, r := range ranges {
		bounds, err := b.Bounds(r.Partition)
		if err != nil {
			return nil, err
		}
		// The transaction has no marker yet, so its records are read up to the partition's end.
		r.Marker = bounds.End
		err = record.Committed(ctx, b, r, func(pb log.PartitionBatch) error {
			batches = append(batches, pb)
			room -= len(pb.Batch)
			if room < 0 {
				return errLargeTxn
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return batches, nil
}

// hookedRanges returns where a transaction's records begin in the topics that have an admission hook, and a ticket that is done when all its
// records are durable.
func (b *Broker) hookedRanges(id string) (ranges []log.TxnRange, written *log.Ticket) {
	q := b.sequencer
	q.mu.Lock()
	defer q.mu.Unlock()
	t := q.mu.state.txns[id]
	if t == nil || q.checkWritableLocked(b.leadership) != nil {
		return nil, nil // No hook runs, and the caller gets the error when it tries to end the transaction.
	}
	for p := range t.partitions {
		ps := q.mu.state.partitions[p]
		if ps == nil || b.hooks.Get(p.Topic) == nil {
			continue
		}
		if first, has := ps.open[t.producer.ID]; has {
			ranges = append(ranges, log.TxnRange{Partition: p, Producer: t.producer.ID, First: max(first, ps.start)})
		}
	}
	// retryLocked is made for producer retries, but returns what is needed here too: a ticket that is done when a given append is durable. That
	// append is the transaction's last one.
	return ranges, q.retryLocked(rememberedWrite{position: log.Position{Sequence: t.last}}, nil)
}

// expireTxns aborts the transactions that take longer than their timeout, until ctx ends. Their producers are fenced.
func (b *Broker) expireTxns(ctx context.Context) {
	for _, t := range b.leadership.abandonedBulks {
		_ = b.abortTimedOut(ctx, t) // If the abort fails, the next large SQL commit that reuses the transactional id aborts the transaction.
	}
	firstSeen := map[txnInstance]time.Time{}
	for clock.Sleep(ctx, min(txnTick, b.opts.CleanInterval)) {
		// No transaction is aborted while the starting server still refuses producers. The abort would precede the append that marks the
		// server's start, and the downtime would then count as time in which the producers were silent.
		if b.hooks.Refusal() != nil {
			continue
		}
		// firstSeen has the time at which this loop first saw each ongoing transaction. It is rebuilt in each round, which drops the ended ones.
		now, before := b.opts.Clock.Now(), firstSeen
		firstSeen = make(map[txnInstance]time.Time, len(before))
		for _, t := range b.ongoingTxns() {
			if strings.HasPrefix(t.ID, bulkPrefix) {
				continue // A large SQL commit has no timeout. If the process stops, the next run aborts the commit.
			}
			begun := txnInstance{t.ID, t.Started.UnixNano()}
			at, again := before[begun]
			if !again {
				at = now
			}
			firstSeen[begun] = at
			if now.Sub(t.Started) > t.Timeout || now.Sub(at) > t.Timeout {
				_ = b.abortTimedOut(ctx, t) // A failed abort is retried in the next round.
			}
		}
	}
}

// txnInstance identifies one ongoing transaction by its transactional id and start time, so that expireTxns can also measure its age from when it
// first saw it. The start time alone is not enough. The log's time never goes back, so after the clock is set back, a transaction may start in the
// future. It would not time out before then, and would block the readers of committed records.
type txnInstance struct {
	id      string
	started int64
}

func (b *Broker) abortTimedOut(ctx context.Context, late log.Txn) error {
	_, err := b.transact(ctx, func(s *state, now int64) ([]log.PartitionBatch, []event, error) {
		t, err := s.txn(late.ID, late.Producer)
		if err != nil || t.status != log.TxnOngoing || !unixNano(t.started).Equal(late.Started) {
			return nil, nil, nil // The transaction has ended meanwhile.
		}
		h := t.txnHeader
		h.status, h.updated, h.previous = log.TxnAborted, now, log.NoProducer
		// The next epoch fences the producer, which may still be running.
		h.producer.Epoch++
		markers, err := s.buildMarkers(t, false, h.producer.Epoch, now)
		return markers, []event{txnChanged{h}}, err
	})
	return err
}

// TxnProducer returns the current producer id and epoch of a transactional id. ok is false if the id is unknown.
func (b *Broker) TxnProducer(id string) (p log.TxnProducer, ok bool) {
	b.durable.mu.RLock()
	defer b.durable.mu.RUnlock()
	t := b.durable.mu.state.txns[id]
	if t == nil {
		return log.NoProducer, false
	}
	return t.producer, true
}

// Txns describes all transactional ids, sorted by id.
func (b *Broker) Txns() []log.Txn {
	out := b.txns(false)
	slices.SortFunc(out, func(a, b log.Txn) int { return strings.Compare(a.ID, b.ID) })
	return out
}

func (b *Broker) ongoingTxns() []log.Txn { return b.txns(true) }

// txns describes all transactional ids or, if the parameter ongoing is true, only those with an ongoing transaction.
func (b *Broker) txns(ongoing bool) (out []log.Txn) {
	d := b.durable
	d.mu.RLock()
	defer d.mu.RUnlock()
	for _, t := range d.mu.state.txns {
		if ongoing && t.status != log.TxnOngoing {
			continue
		}
		one := log.Txn{ID: t.id, Producer: t.producer, Status: t.status, Timeout: time.Duration(t.timeout) * time.Millisecond,
			Partitions: slices.Collect(maps.Keys(t.partitions))}
		if t.status == log.TxnOngoing {
			one.Started = unixNano(t.started)
		}
		out = append(out, one)
	}
	return out
}

// TxnGroups returns the consumer groups whose offsets the ongoing transaction of a transactional id would commit. It includes offsets whose
// addition is not durable yet.
func (b *Broker) TxnGroups(id string) (groups []string) {
	q := b.sequencer
	q.mu.Lock()
	defer q.mu.Unlock()
	if t := q.mu.state.txns[id]; t != nil {
		for _, o := range t.offsets {
			if !slices.Contains(groups, o.Group) {
				groups = append(groups, o.Group)
			}
		}
	}
	return groups
}

// PendingOffsets returns the record keys of the offsets that ongoing transactions would commit for a consumer group.
func (b *Broker) PendingOffsets(group string) (keys [][]byte) {
	d := b.durable
	d.mu.RLock()
	defer d.mu.RUnlock()
	for _, t := range d.mu.state.txns {
		for _, o := range t.offsets {
			if o.Group == group {
				keys = append(keys, o.Key)
			}
		}
	}
	return keys
}
