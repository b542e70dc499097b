package kafka

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// This file serves Produce in two phases. beginProduce runs on the connection's reader: it decodes the request and submits the batches to
// the log, which returns a ticket for each append. finish runs on the writer: it waits until the tickets are durable, and builds the
// response. The reader meanwhile submits further requests, so they can share one sync.

// maxProducePartitions bounds the partitions of one request: each costs a ticket and an answer.
const maxProducePartitions = 100_000

// produceCall is a Produce in progress. It has the response as far as it is known, and a ticket for each partition, in order.
type produceCall struct {
	acks     int16
	timeout  time.Duration
	response *kmsg.ProduceResponse
	tickets  []partitionTicket
}

// maxCombinedBytes bounds the size of an append that combines several partitions of a topic.
const maxCombinedBytes = 1 << 20

// partitionTicket is the ticket of one partition's batches. Ticket is nil if they were refused.
type partitionTicket struct {
	*log.Ticket
	at            int // the partition's index in the ticket's Offsets
	messages      int64
	logAppendTime bool
	meter         *topicMeter
}

// beginProduce decodes a Produce and submits its batches in their order. It decodes by hand, so that no length in the request causes an
// allocation before its bytes are seen. The returned finisher waits until the batches are durable.
func (s *Server) beginProduce(ctx context.Context, r *request) (finisher, error) {
	flexible := r.version >= 9
	w, txn := wireReader{b: r.body}, ""
	if r.version >= 3 {
		txn = w.text(flexible) // only for authorization; the log finds the transaction by the producer id
	}
	join := r.version >= 12 // A partition joins the transaction without AddPartitionsToTxn (KIP-890).
	p := &produceCall{response: kmsg.NewPtrProduceResponse()}
	p.acks = w.int16()
	p.timeout = milliseconds(w.int32())
	refusal, producer := error(nil), s.transactionOf(txn)
	switch {
	case r.version < 3:
		refusal = kerr.UnsupportedForMessageFormat
	case p.acks < -1 || p.acks > 1:
		refusal = kerr.InvalidRequiredAcks
	case txn != "" && !s.mayTxn(r, txn):
		refusal = kerr.TransactionalIDAuthorizationFailed
	case !s.options.leads():
		refusal = kerr.NotLeaderForPartition
	}
	for topics := w.length(flexible); topics > 0 && !w.bad; topics-- {
		t := kmsg.NewProduceResponseTopic()
		topic, unknown := s.producedTopic(r, &w, &t)
		to := produceTarget{topic, unknown, topic.Setting("message.timestamp.type") == "LogAppendTime", s.meters.topic(topic.ID), producer}
		if unknown == nil && p.acks == -1 {
			to.refusal = s.checkInSync(&topic)
		}
		var batches []log.PartitionBatch
		var of []int // for each of batches, its index in p.tickets
		first := len(p.tickets)
		for partitions := w.length(flexible); partitions > 0 && !w.bad; partitions-- {
			index, size := w.int32(), w.length(flexible)
			var records []byte
			if size > 0 {
				records = w.span(size)
			}
			if flexible {
				w.tags()
			}
			if len(p.tickets) >= maxProducePartitions {
				w.bad = true
			}
			if w.bad {
				break
			}
			messages, err := int64(0), refusal
			if err == nil {
				messages, err = s.mayProduce(&to, index, records)
			}
			if err == nil {
				batches = append(batches, log.PartitionBatch{Partition: log.Partition{Topic: to.topic.ID, Index: index}, Batch: records})
				of = append(of, len(p.tickets))
			}
			to.meter.produces.Add(1)
			p.tickets = append(p.tickets, partitionTicket{messages: messages, logAppendTime: to.logAppendTime, meter: to.meter})
			t.Partitions = append(t.Partitions, produceAnswer(index, err))
		}
		if w.bad {
			break
		}
		s.submit(ctx, &to, batches, join, func(i int, ticket *log.Ticket, at int, err error) {
			one := &p.tickets[of[i]]
			one.Ticket, one.at = ticket, at
			if err != nil {
				setProduceError(&t.Partitions[of[i]-first], err)
			} else if !ticket.Duplicate {
				to.meter.produced(one.messages, len(batches[i].Batch))
			}
		})
		if flexible {
			w.tags()
		}
		p.response.Topics = append(p.response.Topics, t)
	}
	if flexible {
		w.tags()
	}
	if w.bad {
		return nil, errs.New(errs.Invalid, "kafka: a Produce request is truncated")
	}
	r.produce = p
	return p.finish, nil
}

// producedTopic reads a topic's name, or from version 13 on its id, and copies it into the answer. It returns an error if the topic does
// not exist or the sender may not write to it.
func (s *Server) producedTopic(r *request, w *wireReader, t *kmsg.ProduceResponseTopic) (log.Topic, error) {
	if r.version >= 13 {
		copy(t.TopicID[:], w.span(len(t.TopicID)))
		topic, ok, missingCode := s.topicByID(r, log.TopicID(t.TopicID))
		if !ok {
			return topic, kerr.ErrorForCode(missingCode)
		}
		return topic, nil
	}
	t.Topic = w.text(r.version >= 9)
	topic, ok, missingCode := s.topic(r, t.Topic)
	if !ok {
		return topic, kerr.ErrorForCode(missingCode)
	}
	return topic, nil
}

// produceTarget is what the partitions of one topic in a Produce have in common.
type produceTarget struct {
	topic         log.Topic
	refusal       error // if not nil, the error of all its partitions
	logAppendTime bool
	meter         *topicMeter
	producer      txnIdentity
}

// txnIdentity identifies the only producer whose transactional batches a request may contain. named is set if the request has a
// transactional id, known if the log knows that id, and id is then its producer id.
type txnIdentity struct {
	named, known bool
	id           int64
}

func (s *Server) transactionOf(txn string) txnIdentity {
	if txn == "" {
		return txnIdentity{}
	}
	p, ok := s.log.TxnProducer(txn)
	return txnIdentity{true, ok, p.ID}
}

// check refuses a batch of another producer's transaction. Permission to write to a topic must not allow writing into any transaction.
func (t *txnIdentity) check(b *record.Batch) error {
	switch {
	case !b.Transactional():
		return nil
	case !t.named:
		return kerr.TransactionalIDAuthorizationFailed
	case !t.known || t.id != b.ProducerID:
		return kerr.InvalidProducerIDMapping
	}
	return nil
}

// mayProduce checks the batches for one partition, and returns the number of their records.
func (s *Server) mayProduce(to *produceTarget, index int32, records []byte) (messages int64, err error) {
	switch {
	case to.refusal != nil:
		return 0, to.refusal
	case index < 0 || index >= to.topic.Partitions:
		return 0, kerr.UnknownTopicOrPartition
	}
	return s.checkProduced(to, records)
}

// submit passes the batches of one topic to the log, and combines several partitions into one append where it can. If the log refuses a
// combined append, submit retries each partition alone, because in Kafka partitions fail independently. It calls got for each batch with
// its ticket and its index in that ticket.
func (s *Server) submit(ctx context.Context, to *produceTarget, batches []log.PartitionBatch, join bool, got func(i int, ticket *log.Ticket, at int, err error)) {
	now := s.options.Clock.Now()
	for done := 0; done < len(batches); {
		n := 1
		if !to.logAppendTime { // A ticket has one time, but a duplicate batch must be answered with the time of its first append.
			n = countCombinable(batches[done:])
		}
		// The log gets a copy of the slice, because it removes duplicate batches from it, and may then still refuse the others.
		ticket, err := s.log.Produce(ctx, log.Append{JoinTxn: join, Arrived: now, Batches: slices.Clone(batches[done : done+n])})
		for i := done; i < done+n; i++ {
			if err == nil || n == 1 {
				got(i, ticket, i-done, err)
				continue
			}
			alone, err := s.log.Produce(ctx, log.Append{JoinTxn: join, Arrived: now, Batches: batches[i : i+1 : i+1]})
			got(i, alone, 0, err)
		}
		done += n
	}
}

// countCombinable returns how many of the leading batches can form one append. They must fit maxCombinedBytes and belong to different partitions, so
// that no batch changes the state against which the log checks another.
func countCombinable(batches []log.PartitionBatch) (n int) {
	var seen map[int32]bool
	for size := 0; n < len(batches); n++ {
		p := batches[n].Partition.Index
		size += len(batches[n].Batch)
		if n > 0 && (size > maxCombinedBytes || seen[p]) {
			break
		}
		if len(batches) > 1 {
			if seen == nil {
				seen = map[int32]bool{}
			}
			seen[p] = true
		}
	}
	return n
}

// checkProduced makes the checks that apply only to Kafka producers: there must be a batch, and a transactional batch must belong to the
// sender's transaction. The log checks the records themselves. checkProduced returns the number of records.
func (s *Server) checkProduced(to *produceTarget, records []byte) (messages int64, err error) {
	if len(records) == 0 {
		return 0, &codedError{kerr.InvalidRecord, "no record batch for topic " + to.topic.Name}
	}
	for b, err := range record.Batches(records) {
		if err != nil {
			return 0, err
		}
		if err := to.producer.check(&b); err != nil {
			return 0, err
		}
		messages += int64(b.Count)
	}
	return messages, nil
}

// produceAnswer is the answer for one partition, as far as err decides it.
func produceAnswer(index int32, err error) kmsg.ProduceResponseTopicPartition {
	a := kmsg.NewProduceResponseTopicPartition()
	a.Partition, a.BaseOffset, a.LogAppendTime, a.LogStartOffset = index, -1, -1, -1
	setProduceError(&a, err)
	return a
}

func setProduceError(a *kmsg.ProduceResponseTopicPartition, err error) {
	if err == nil {
		return
	}
	a.ErrorCode, a.ErrorMessage = errorCode(err), message(err)
	var several log.RecordErrors
	var refused *log.RecordError
	if !errors.As(err, &several) && errors.As(err, &refused) {
		several = log.RecordErrors{*refused}
	}
	for _, r := range several {
		e := kmsg.NewProduceResponseTopicPartitionErrorRecord()
		e.RelativeOffset, e.ErrorMessage = int32(r.Index), messageOf(r.Message)
		a.ErrorRecords = append(a.ErrorRecords, e)
	}
	var expected *log.ExpectationError
	if errors.As(err, &expected) {
		for _, u := range expected.Unmet {
			e := kmsg.NewProduceResponseTopicPartitionErrorRecord()
			e.RelativeOffset, e.ErrorMessage = int32(u.Record), messageOf(u.String())
			a.ErrorRecords = append(a.ErrorRecords, e)
		}
	}
}

// isSettled reports whether finish has nothing to wait for.
func (p *produceCall) isSettled() bool {
	for _, ticket := range p.tickets {
		if ticket.Ticket == nil {
			continue
		}
		select {
		case <-ticket.Done():
		default:
			return false
		}
	}
	return true
}

// finish waits for the tickets and returns the answer. With acks=0 there is no answer, so a failure closes the connection, which is the
// only way to notify such a client.
func (p *produceCall) finish(ctx context.Context) (answer, error) {
	var expired chan struct{} // It is closed, because each partition may have to wait for it.
	if !p.isSettled() {
		expired = make(chan struct{})
		deadline := time.AfterFunc(max(p.timeout, time.Second), func() { close(expired) })
		defer deadline.Stop()
	}
	next, failed := 0, false
	for i := range p.response.Topics {
		partitions := p.response.Topics[i].Partitions
		for j := range partitions {
			ticket := p.tickets[next]
			if ticket.Ticket != nil {
				if err := await(ctx, ticket.Ticket, expired); err != nil {
					setProduceError(&partitions[j], err)
				} else {
					partitions[j].BaseOffset = ticket.Offsets[ticket.at]
					if ticket.logAppendTime {
						partitions[j].LogAppendTime = ticket.Time.UnixMilli()
					}
				}
			}
			if partitions[j].ErrorCode != 0 {
				failed = true
				ticket.meter.failedProduces.Add(1)
			}
			next++
		}
	}
	if p.acks == 0 {
		if failed {
			return answer{}, errs.New(errs.Invalid, "kafka: a Produce with acks=0 failed")
		}
		return answer{}, nil
	}
	return answer{response: p.response}, nil
}

func await(ctx context.Context, ticket *log.Ticket, expired <-chan struct{}) error {
	select {
	case <-ticket.Done():
		return ticket.Err()
	default:
	}
	select {
	case <-ticket.Done():
		return ticket.Err()
	case <-expired:
		return &codedError{kerr.RequestTimedOut, "the records were not durable within the request's timeout; they may become so"}
	case <-ctx.Done():
		return ctx.Err()
	}
}
