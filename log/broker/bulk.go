package broker

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// A bulk is an append that is too large for memory (log.Bulk). It is written as a Kafka transaction under a reserved transactional id, so its
// records take effect together with the commit marker. It has no timeout: the next run or leader aborts a bulk that was left open.

// bulkPrefix begins the transactional ids of bulks. Concurrent bulks get different numbers after it.
const bulkPrefix = "__bulk-"

// checkNotReserved keeps clients from using the transactional ids under which large SQL commits are written (log.Bulk), because readers
// trust the records of its transactions.
func checkNotReserved(id string) error {
	if strings.HasPrefix(id, bulkPrefix) {
		return errs.New(errs.Invalid, "transactional ids that begin with %q are reserved", bulkPrefix)
	}
	return nil
}

// bulkIDs allocates the numbers in the transactional ids of large appends (log.Bulk), so that concurrent ones never share an id.
type bulkIDs struct {
	mu struct {
		sync.Mutex
		taken []bool
	}
}

func (b *bulkIDs) take() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	i := slices.Index(b.mu.taken, false)
	if i < 0 {
		i = len(b.mu.taken)
		b.mu.taken = append(b.mu.taken, false)
	}
	b.mu.taken[i] = true
	return i
}

func (b *bulkIDs) free(i int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.taken[i] = false
}

// bulk implements log.Bulk: it writes an append that is too large for memory in pieces, as one Kafka transaction.
type bulk struct {
	broker   *Broker
	number   int
	id       string
	producer log.TxnProducer
	next     map[log.Partition]int32 // the producer's next sequence number in each partition
	ended    bool
	// written has the tickets of the pieces that may not be durable yet. Each ticket must be checked, because a full disk may refuse one piece and
	// accept later ones.
	written []*log.Ticket
}

// BeginBulk implements log.Log.
func (b *Broker) BeginBulk(ctx context.Context) (log.Bulk, error) {
	k := &bulk{broker: b, number: b.leadership.bulks.take(), next: map[log.Partition]int32{}}
	k.id = fmt.Sprint(bulkPrefix, k.number)
	var err error
	if k.producer, err = b.initTxn(ctx, k.id, log.MaxTxnTimeout, log.NoProducer); err != nil {
		b.leadership.bulks.free(k.number)
		return nil, err
	}
	return k, nil
}

// Piece implements log.Bulk. It returns about how many bytes of records one Write should have. That is at most half of what fits a journal entry,
// because an encoded batch is larger than its records.
func (k *bulk) Piece() int { return min(1<<20, maxBatchBytes(k.broker.opts.maxPayload())/2) }

// Write implements log.Bulk.
func (k *bulk) Write(ctx context.Context, batches []log.PartitionBatch) error {
	for i := range batches {
		p, batch := batches[i].Partition, batches[i].Batch
		h, err := record.ParseHeader(batch)
		if err != nil {
			return err
		}
		record.SetProducer(batch, k.producer, k.next[p], true)
		k.next[p] = (k.next[p] + h.Count) & 0x7fffffff // Kafka's sequences wrap at 2^31.
	}
	t, err := k.broker.Submit(ctx, log.Append{Batches: batches, JoinTxn: true, Bulk: true})
	if err != nil {
		return err
	}
	k.written = append(k.written, t)
	return k.awaitAllBut(ctx, maxPiecesInFlight)
}

// maxPiecesInFlight is how many pieces of one large append (log.Bulk) may wait for the disk at a time. The number is small, because every other
// append that arrives meanwhile waits behind them.
const maxPiecesInFlight = 2

// Flush implements log.Bulk.
func (k *bulk) Flush(ctx context.Context) error { return k.awaitAllBut(ctx, 0) }

// awaitAllBut waits until all but the last n submitted pieces are durable. The ticket of a failed piece stays in k.written, so that a later Flush
// fails too.
func (k *bulk) awaitAllBut(ctx context.Context, n int) error {
	for len(k.written) > n {
		if err := k.written[0].Wait(ctx); err != nil {
			return err
		}
		k.written = k.written[1:]
	}
	return nil
}

// Commit implements log.Bulk.
func (k *bulk) Commit(a log.Append) (*log.Ticket, error) {
	if len(k.written) > 0 {
		return nil, errs.New(errs.Internal, "a bulk append was committed before it was flushed")
	}
	end := endTxnCall{id: k.id, producer: k.producer, commit: true, spareProducerID: -1}
	t, err := k.broker.orderAppend(a, end.decide)
	if err == nil {
		k.end()
	}
	return t, err
}

// Abort implements log.Bulk.
func (k *bulk) Abort(ctx context.Context) error {
	if k.ended {
		return nil
	}
	defer k.end()
	const commit, bumpEpoch = false, false
	_, _, err := k.broker.endTxn(ctx, k.id, k.producer, commit, bumpEpoch)
	return err
}

func (k *bulk) end() {
	k.ended = true
	k.broker.leadership.bulks.free(k.number)
}

// findAbandonedBulks returns the Kafka transactions of large SQL commits (log.Bulk) that the previous run of the program, or the previous leader,
// left open.
func (b *Broker) findAbandonedBulks() (left []log.Txn) {
	for _, t := range b.ongoingTxns() {
		if strings.HasPrefix(t.ID, bulkPrefix) {
			left = append(left, t)
		}
	}
	return left
}
