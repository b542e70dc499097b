package external

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// transactionTimeout is after how long the cluster aborts a transaction of ours that does not end.
const transactionTimeout = time.Minute

// producer is the one writer: it has at most one transaction. It belongs to one goroutine.
type producer struct {
	cluster *cluster
	id      string // the transactional id
	who     log.TxnProducer
	numbers map[place]int32 // the next sequence by partition
	joined  map[place]bool  // partitions in the transaction
}

// errEpoch means that the transactional id has a newer epoch: another node has taken it, or the cluster has timed a transaction out.
var errEpoch = errors.New("the cluster has ended the producer's epoch")

// fencedError reports that another node has taken the transactional id.
func fencedError(id string) error {
	return errs.New(errs.Conflict, "%w: another node writes to this cluster with the transactional id %q now: this one must stop", log.ErrProducerFenced, id).
		WithHint("Only one node can be the writer of a database: stop one of the two. Another database on this cluster needs a name of its own: --brokers-name.")
}

// unexplainedAttempts is how often begin asks again after UNKNOWN_SERVER_ERROR.
const unexplainedAttempts = 5

// begin takes the transactional id, which fences its last holder and ends that holder's open transaction. Afterwards everything that the
// holder committed can be read. A repeated call succeeds only if nobody has taken the id since. Errors: errEpoch, Denied, Unavailable.
func (p *producer) begin(ctx context.Context) error {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = &p.id, int32(transactionTimeout.Milliseconds())
	req.ProducerID, req.ProducerEpoch = p.who.ID, p.who.Epoch
	attempts := 0
	err := p.cluster.retry(ctx, func() error {
		resp, err := req.RequestWith(ctx, p.cluster.client)
		if err != nil {
			return err
		}
		// This code names no cause, and the request is safe to repeat.
		if resp.ErrorCode == kerr.UnknownServerError.Code && attempts < unexplainedAttempts {
			attempts++
			return kerr.ConcurrentTransactions
		}
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			return err
		}
		p.who = log.TxnProducer{ID: resp.ProducerID, Epoch: resp.ProducerEpoch}
		return nil
	})
	p.numbers, p.joined = map[place]int32{}, map[place]bool{}
	switch {
	case errors.Is(err, kerr.ProducerFenced), errors.Is(err, kerr.InvalidProducerEpoch), errors.Is(err, kerr.InvalidProducerIDMapping):
		return fmt.Errorf("%w: %w", errEpoch, err)
	case errors.Is(err, kerr.TransactionalIDAuthorizationFailed):
		return errs.New(errs.Denied, "the Kafka cluster denies the transactional id %q: %w", p.id, err).WithHint("Allow Write and Describe on it.")
	}
	return err
}

// join adds the partitions of batches to the transaction, unless the cluster does that implicitly. It stores each one's error in out.
func (p *producer) join(ctx context.Context, batches map[place][]byte, out map[place]produced) error {
	if p.cluster.implicit {
		return nil
	}
	topics := map[string][]int32{}
	for at := range batches {
		if !p.joined[at] {
			p.joined[at] = true
			topics[at.topic] = append(topics[at.topic], at.partition)
		}
	}
	if len(topics) == 0 {
		return nil
	}
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.TransactionalID, req.ProducerID, req.ProducerEpoch = p.id, p.who.ID, p.who.Epoch
	for name, ps := range topics {
		t := kmsg.NewAddPartitionsToTxnRequestTopic()
		t.Topic, t.Partitions = name, ps
		req.Topics = append(req.Topics, t)
	}
	var unknown time.Time
	return p.cluster.retry(ctx, func() error {
		resp, err := req.RequestWith(ctx, p.cluster.client)
		if err != nil {
			return err
		}
		for _, t := range resp.Topics {
			for _, part := range t.Partitions {
				out[place{t.Topic, part.Partition}] = produced{err: kerr.ErrorForCode(part.ErrorCode)}
				// OPERATION_NOT_ATTEMPTED comes beside the error that says why.
				if e := kerr.ErrorForCode(part.ErrorCode); e != nil && (err == nil || errors.Is(err, kerr.OperationNotAttempted)) {
					err = fmt.Errorf("%s partition %d: %w", t.Topic, part.Partition, e)
				}
			}
		}
		return unlessHopeless(err, &unknown)
	})
}

// unknownTime is how long a broker may not know a topic that was just created.
const unknownTime = 3 * time.Second

// unlessHopeless ends the retries of a write if they cannot help. unknown is since when its tries have met an unknown topic.
func unlessHopeless(err error, unknown *time.Time) error {
	if !errors.Is(err, kerr.UnknownTopicOrPartition) {
		*unknown = time.Time{}
	} else if unknown.IsZero() {
		*unknown = time.Now()
	}
	if untakable(err) || !unknown.IsZero() && time.Since(*unknown) > unknownTime {
		return finalError{err}
	}
	return err
}

// produce writes one batch to each partition in the transaction and returns their base offsets, or an error for each. The batches are
// modified.
func (p *producer) produce(ctx context.Context, batches map[place][]byte) (map[place]produced, error) {
	out, left, unknown := map[place]produced{}, batches, time.Time{}
	if err := p.join(ctx, batches, out); err != nil {
		return out, err
	}
	for at, batch := range batches {
		record.SetProducer(batch, p.who, p.numbers[at], true)
		b, err := record.ParseHeader(batch)
		if err != nil {
			return nil, err
		}
		p.numbers[at] = int32((int64(p.numbers[at]) + int64(b.Count)) & 0x7fffffff)
	}
	err := p.cluster.retry(ctx, func() error {
		got, err := p.cluster.produce(ctx, p.id, left)
		again := map[place][]byte{}
		for at, batch := range left {
			switch g, ok := got[at]; {
			case !ok:
				again[at] = batch
			case g.err != nil:
				again[at], out[at] = batch, g
				err = errors.Join(err, fmt.Errorf("%s partition %d: %w", at.topic, at.partition, g.err))
			default:
				out[at] = g
			}
		}
		if left = again; len(left) > 0 && err == nil {
			err = errs.New(errs.Internal, "the Kafka cluster's response omits %d batches", len(left))
		}
		return unlessHopeless(err, &unknown)
	})
	return out, err
}

// end commits or aborts the transaction.
func (p *producer) end(ctx context.Context, commit bool) error {
	req := kmsg.NewPtrEndTxnRequest()
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = p.id, p.who.ID, p.who.Epoch, commit
	var resp *kmsg.EndTxnResponse
	err := p.cluster.retry(ctx, func() (err error) {
		if resp, err = req.RequestWith(ctx, p.cluster.client); err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	})
	if err != nil {
		return err
	}
	clear(p.joined)
	if next := (log.TxnProducer{ID: resp.ProducerID, Epoch: resp.ProducerEpoch}); p.cluster.implicit && next != p.who {
		p.who = next
		clear(p.numbers)
	}
	return nil
}
