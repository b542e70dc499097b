package broker

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sort"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/aborted"
)

// This file has the part of the log's state machine that tracks Kafka transactions. It defines the events (state changes in the journal) that
// change a transactional id, and it maintains each partition's open and aborted transactions. The requests in txn.go create the events.

const (
	// txnExpiry is how long an idle transactional id is remembered, in nanoseconds (Kafka's transactional.id.expiration.ms).
	txnExpiry = int64(7 * 24 * 3600 * 1e9)
	// maxTxns and maxTxnID bound the number of transactional ids and the length of each, which clients choose.
	maxTxns  = 100_000
	maxTxnID = 4096
	// maxTxnOffsets bounds the total size of the consumer offsets that one transaction commits. It is enough for 100,000 partitions.
	maxTxnOffsets = 16 * limit.MiB
	// offsetBatchSize is the approximate size in bytes of each record batch of a transaction's consumer offsets. Such a batch fits a journal entry
	// even with the smallest journal files.
	offsetBatchSize = 8 << 10
	// lastEpoch is the highest epoch that a producer gets. The next value is reserved for the abort marker that fences such a producer.
	lastEpoch = math.MaxInt16 - 1
)

// txn is a transactional id with its newest transaction. Only events in the journal change it, so a replay restores it exactly.
type txn struct {
	// The header is never modified, because a checkpoint that is being encoded may share the txn. txnChanged replaces the whole txn
	// instead.
	txnHeader
	partitions map[log.Partition]bool
	offsets    map[string]log.TxnOffset // the consumer offsets to commit, by group and key
	size       limit.Bytes              // the total size of those offsets
	// last is the sequence of the newest append with records of the transaction. Snapshots do not store it.
	last uint64
}

// txnHeader has the scalar fields of a transactional id's state, which a txnChanged event replaces all at once.
type txnHeader struct {
	id       string
	producer log.TxnProducer
	// previous is the client's producer id and epoch before its last request bumped the epoch. A retry of that request presents them.
	previous         log.TxnProducer
	timeout          int64 // milliseconds
	status           log.TxnStatus
	started, updated int64 // Unix nanoseconds
}

var txnStatuses = []log.TxnStatus{log.TxnEmpty, log.TxnOngoing, log.TxnCommitted, log.TxnAborted}

func (h *txnHeader) encode(e *encoder) {
	e.string(h.id)
	e.int(h.producer.ID)
	e.int(int64(h.producer.Epoch))
	e.int(h.previous.ID)
	e.int(int64(h.previous.Epoch))
	e.int(h.timeout)
	e.uint(uint64(slices.Index(txnStatuses, h.status)))
	e.int(h.started)
	e.int(h.updated)
}

func decodeTxnHeader(d *decoder) txnHeader {
	h := txnHeader{id: d.Text(), producer: log.TxnProducer{ID: d.Int(), Epoch: int16(d.Int())},
		previous: log.TxnProducer{ID: d.Int(), Epoch: int16(d.Int())}, timeout: d.Int()}
	if status := d.Uint(); status < uint64(len(txnStatuses)) {
		h.status = txnStatuses[status]
	} else {
		d.Fail()
	}
	h.started, h.updated = d.Int(), d.Int()
	return h
}

// txnChanged is the event that replaces the txnHeader of a transactional id. Unless the new status is ongoing, it also clears the transaction's
// partitions and consumer offsets.
type txnChanged struct{ txnHeader }

func (c txnChanged) kind() eventKind   { return eventTxn }
func (c txnChanged) encode(e *encoder) { c.txnHeader.encode(e) }

func (c txnChanged) apply(s *state) {
	t := &txn{txnHeader: c.txnHeader}
	if old := s.txns[c.id]; old != nil {
		t.last = old.last
		if t.status == log.TxnOngoing {
			t.partitions, t.offsets, t.size = old.partitions, old.offsets, old.size
		}
		// The producer id may change with the header, so the entry under the old producer id is removed.
		if s.txnOf[old.producer.ID] == old {
			delete(s.txnOf, old.producer.ID)
		}
	}
	s.txns[c.id], s.txnOf[t.producer.ID] = t, t
}

// txnJoined adds partitions to the ongoing transaction of an id.
type txnJoined struct {
	id         string
	partitions []log.Partition
}

func (j txnJoined) kind() eventKind { return eventTxnJoined }

func (j txnJoined) encode(e *encoder) {
	e.string(j.id)
	e.uint(uint64(len(j.partitions)))
	for _, p := range j.partitions {
		e.partition(p)
	}
}

func decodeTxnJoined(d *decoder) txnJoined {
	j := txnJoined{id: d.Text()}
	for range d.Count() {
		j.partitions = append(j.partitions, d.partition())
	}
	return j
}

func (j txnJoined) apply(s *state) {
	if t := s.txns[j.id]; t != nil && t.status == log.TxnOngoing {
		for _, p := range j.partitions {
			if t.partitions == nil {
				t.partitions = map[log.Partition]bool{}
			}
			t.partitions[p] = true
		}
	}
}

// txnOffsets adds offsets to the ongoing transaction of an id.
type txnOffsets struct {
	id      string
	offsets []log.TxnOffset
}

func (o txnOffsets) kind() eventKind { return eventTxnOffsets }

func (o txnOffsets) encode(e *encoder) {
	e.string(o.id)
	e.uint(uint64(len(o.offsets)))
	for _, one := range o.offsets {
		e.string(one.Group)
		e.bytes(one.Key)
		e.bytes(one.Value)
	}
}

func decodeTxnOffsets(d *decoder) txnOffsets {
	o := txnOffsets{id: d.Text()}
	for range d.Count() {
		o.offsets = append(o.offsets, log.TxnOffset{Group: d.Text(), Key: []byte(d.Text()), Value: []byte(d.Text())})
	}
	return o
}

func (o txnOffsets) apply(s *state) {
	if t := s.txns[o.id]; t != nil && t.status == log.TxnOngoing {
		for _, one := range o.offsets {
			if t.offsets == nil {
				t.offsets = map[string]log.TxnOffset{}
			}
			name := one.Group + "\x00" + string(one.Key)
			t.size += offsetSize(one) - offsetSize(t.offsets[name])
			t.offsets[name] = one
		}
	}
}

// offsetSize returns the total size of the consumer offsets, in bytes.
func offsetSize(offsets ...log.TxnOffset) (size limit.Bytes) {
	for i := range offsets {
		size += limit.Bytes(len(offsets[i].Group) + len(offsets[i].Key) + len(offsets[i].Value))
	}
	return size
}

// abortedTxn is an aborted transaction in a partition, and the sequence of the append that has its marker.
type abortedTxn struct {
	aborted.Txn
	sequence uint64
}

// marker is the content of a control batch. isMarker is false for a batch that is not a transaction marker.
type marker struct {
	isMarker, commit bool
	producer         int64
	first            int64 // the offset of the transaction's first record in the partition
}

// trackTxn updates a partition's open and aborted transactions for a batch that was appended at offset. It ignores a batch that is neither
// transactional nor a marker.
func (s *state) trackTxn(p *partitionState, pt *batchInfo, offset int64) {
	switch {
	case pt.marker.isMarker:
		p.unshareMaps()
		delete(p.open, pt.marker.producer)
		if !pt.marker.commit {
			p.abort(pt.marker.producer, pt.marker.first, offset, s.sequence)
		}
	case pt.transactional:
		p.unshareMaps()
		if p.open == nil {
			p.open = map[int64]int64{}
		}
		if _, begun := p.open[pt.producer.id]; !begun {
			p.open[pt.producer.id] = offset
		}
		if t := s.txnOf[pt.producer.id]; t != nil {
			t.last = s.sequence
		}
	}
}

func (p *partitionState) abort(producer, first, last int64, sequence uint64) {
	p.aborted = append(p.aborted, abortedTxn{aborted.Txn{AbortedTxn: log.AbortedTxn{Producer: producer, First: first, Last: last}, Stable: p.stable()}, sequence})
}

// forgetAborted drops the aborted transactions that ended below an offset.
func (p *partitionState) forgetAborted(below int64) {
	p.abortedFloor = max(p.abortedFloor, below)
	p.dropAborted(sort.Search(len(p.aborted), func(i int) bool { return p.aborted[i].Last >= below }))
}

// dropAborted drops the first n aborted transactions from memory. It does not clear the elements, because readers may still hold the slice.
func (p *partitionState) dropAborted(n int) {
	if p.aborted = p.aborted[n:]; len(p.aborted) == 0 {
		p.aborted = nil // The array is freed, so that an idle partition holds no memory for it.
	}
}

// sortAborted sorts a partition's complete list of aborted transactions by their end offsets. It also computes, for each transaction, the
// partition's last stable offset just after that transaction ended.
func (p *partitionState) sortAborted() {
	slices.SortStableFunc(p.aborted, func(a, b abortedTxn) int { return cmp.Compare(a.Last, b.Last) })
	stable := p.stable()
	for i := range slices.Backward(p.aborted) {
		p.aborted[i].Stable = stable
		stable = min(stable, p.aborted[i].First)
	}
}

// stable returns the last stable offset: the first offset of the oldest open transaction, or the partition's end if none is open.
func (p *partitionState) stable() int64 {
	stable := p.next
	for _, first := range p.open {
		stable = min(stable, first)
	}
	return stable
}

// withheld returns log.Bounds.Withheld.
func (p *partitionState) withheld() (offsets int64) {
	for producer, first := range p.open {
		if log.IsBulkProducer(producer) {
			offsets = max(offsets, p.next-max(first, p.start))
		}
	}
	return offsets
}

// abandonTxns aborts all open transactions, without writing abort markers. A restore recovers the records of such transactions but not their
// coordinator's state, so no producer could end them.
func (s *state) abandonTxns() {
	for _, p := range s.partitions {
		for producer, first := range p.open {
			// Without a marker, the transaction counts as ending at the partition's last record.
			p.abort(producer, first, p.next-1, s.sequence)
		}
		p.open = nil
		p.sortAborted()
	}
}

// txn returns the transaction of an id, if p is the id's current producer. Errors: ErrProducerMapping, ErrProducerFenced.
func (s *state) txn(id string, p log.TxnProducer) (*txn, error) {
	t := s.txns[id]
	switch {
	case t == nil || t.producer.ID != p.ID:
		return nil, errs.New(errs.Conflict, "%w: producer %d of %q", log.ErrProducerMapping, p.ID, id)
	case t.producer.Epoch != p.Epoch:
		return nil, errs.New(errs.Conflict, "%w: producer %d of %q has epoch %d, not %d", log.ErrProducerFenced, p.ID, id, t.producer.Epoch, p.Epoch)
	}
	return t, nil
}

// begin returns the event that begins a transaction for t, or nil if one is already ongoing.
func (t *txn) begin(now int64) []event {
	if t.status == log.TxnOngoing {
		return nil
	}
	h := t.txnHeader
	h.started = max(now, h.started+1) // The start time must differ from that of the previous transaction, because it tells the two apart.
	h.status, h.updated, h.previous = log.TxnOngoing, now, log.NoProducer
	return []event{txnChanged{h}}
}

// joinTxns checks that each transactional batch of an append is for a partition in its producer's ongoing transaction. With log.Append.JoinTxn
// (KIP-890), a batch may add its partition by itself. joinTxns then returns the events that begin the transaction and add the partitions. Errors:
// ErrTxnState, ErrProducerFenced.
func (s *state) joinTxns(it *item, now int64) (events []event, err error) {
	var joining *txn // the transaction that the last element of events adds partitions to
	for i := range it.parts {
		pt, p := &it.parts[i], it.entry.Batches[i].Partition
		if !pt.transactional {
			// An idempotent producer must not write a nontransactional batch to a partition in which it has an open transaction.
			if ps := s.partitions[p]; ps != nil && pt.producer.id >= 0 && len(ps.open) > 0 {
				if _, open := ps.open[pt.producer.id]; open {
					return nil, errs.New(errs.Conflict, "%w: a record outside the transaction of producer %d, which is open", log.ErrTxnState, pt.producer.id)
				}
			}
			continue
		}
		t := s.txnOf[pt.producer.id]
		if t != nil && !it.bulk && checkNotReserved(t.id) != nil {
			t = nil // A client must not write into the transaction of a large SQL commit, so its producer is treated as unknown.
		}
		switch {
		case t == nil:
			return nil, errs.New(errs.Conflict, "%w: producer %d has no transactional id", log.ErrTxnState, pt.producer.id)
		case t.producer.Epoch != pt.producer.epoch:
			return nil, errs.New(errs.Conflict, "%w: producer %d of %q has epoch %d, not %d", log.ErrProducerFenced, pt.producer.id, t.id, t.producer.Epoch, pt.producer.epoch)
		case t.status == log.TxnOngoing && t.partitions[p]: // The partition has joined already.
		case !it.join:
			return nil, errs.New(errs.Conflict, "%w: the partition is not in an ongoing transaction of %q", log.ErrTxnState, t.id)
		default:
			if t != joining {
				joining = t
				events = append(events, t.begin(now)...)
				events = append(events, txnJoined{id: t.id})
			}
			joined := events[len(events)-1].(txnJoined)
			joined.partitions = append(joined.partitions, p)
			events[len(events)-1] = joined
		}
	}
	return events, nil
}

func (t *txn) encode(e *encoder) {
	t.txnHeader.encode(e)
	txnJoined{t.id, slices.Collect(maps.Keys(t.partitions))}.encode(e)
	txnOffsets{t.id, slices.Collect(maps.Values(t.offsets))}.encode(e)
}

// decodeTxns reads what txn.encode wrote for each transactional id: the three events that recreate it.
func (s *state) decodeTxns(d *decoder) {
	for range d.Count() {
		for _, ev := range []event{txnChanged{decodeTxnHeader(d)}, decodeTxnJoined(d), decodeTxnOffsets(d)} {
			if d.Err() == nil {
				ev.apply(s)
			}
		}
	}
}

func (p *partitionState) encodeTxns(e *encoder) {
	e.uint(uint64(len(p.open)))
	for producer, first := range p.open {
		e.int(producer)
		e.int(first)
	}
}

// decodeTxns reads what encodeTxns wrote. Snapshots before version 6 also list all aborted transactions here.
func (p *partitionState) decodeTxns(d *decoder, version uint32) {
	if n := d.Count(); n > 0 {
		p.open = make(map[int64]int64, n)
		for range n {
			producer := d.Int()
			p.open[producer] = d.Int()
		}
	}
	if version > 5 {
		return
	}
	for range d.Count() {
		p.aborted = append(p.aborted, abortedTxn{Txn: aborted.Txn{AbortedTxn: log.AbortedTxn{Producer: d.Int(), First: d.Int(), Last: d.Int()}}})
	}
	p.sortAborted()
}
