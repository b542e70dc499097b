package simulation

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log/record"
)

// producer is one connection to a Kafka listener. It sends single requests, because a client library would hide their outcomes behind
// its retries.
type producer struct {
	conn net.Conn
	// transaction is the transactional id once begin has succeeded.
	transaction *string
	id          int64
	epoch       int16
	sequences   map[partition]int32
}

// noProducer is the id of a producer that is not idempotent.
const noProducer = -1

type partition struct {
	topic string
	index int
}

func (c client) openProducer(s *server) (*producer, error) {
	conn, err := c.Dial(context.Background(), s.Address+kafkaPort)
	if err != nil {
		return nil, errors.Join(errNotSent, err)
	}
	return &producer{conn: conn, id: noProducer, sequences: map[partition]int32{}}, conn.SetDeadline(time.Now().Add(patience))
}

func (p *producer) close() { _ = p.conn.Close() } // A connection in memory always closes.

// call sends a request in a version without tagged fields, and returns its response.
func call[R kmsg.Response](p *producer, request kmsg.Request, version int16) (response R, err error) {
	request.SetVersion(version)
	if _, err := p.conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, request, 1)); err != nil {
		return response, err
	}
	var head [8]byte // It has the size, and the correlation id.
	if _, err := io.ReadFull(p.conn, head[:]); err != nil {
		return response, err
	}
	body := make([]byte, binary.BigEndian.Uint32(head[:])-4)
	if _, err := io.ReadFull(p.conn, body); err != nil {
		return response, err
	}
	response = request.ResponseKind().(R)
	return response, response.ReadFrom(body)
}

// send produces records of one partition as one batch.
func (p *producer) send(records []message) error {
	to := partition{records[0].topic, records[0].partition}
	var b record.Builder
	for _, m := range records {
		var headers []record.Header
		if m.expected != nil {
			headers = append(headers, record.Header{Key: []byte("miracle-expected-revision"), Value: []byte(strconv.Itoa(*m.expected))})
		}
		b.Add(time.Now().UnixMilli(), m.key, m.value, headers...)
	}
	if p.id != noProducer {
		b.Producer(p.id, p.epoch, p.sequences[to])
		p.sequences[to] += int32(len(records))
	}
	if p.transaction != nil {
		if err := p.enlist(to); err != nil {
			return err
		}
		b.MarkTransactional()
	}
	batch, err := b.Build()
	if err != nil {
		return err
	}
	response, err := call[*kmsg.ProduceResponse](p, &kmsg.ProduceRequest{TransactionID: p.transaction, Acks: -1, TimeoutMillis: 30_000,
		Topics: []kmsg.ProduceRequestTopic{{Topic: to.topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: int32(to.index), Records: batch}}}}}, 7)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
}

// begin starts a transaction. All have one id, so each aborts the transaction that a fault has left open.
func (p *producer) begin() error { return p.register(new("simulation")) }

// register gets a producer id, for a transactional id or for nil.
func (p *producer) register(id *string) error {
	response, err := call[*kmsg.InitProducerIDResponse](p, &kmsg.InitProducerIDRequest{TransactionalID: id, TransactionTimeoutMillis: 10_000}, 1)
	if err != nil {
		return err
	}
	p.transaction, p.id, p.epoch = id, response.ProducerID, response.ProducerEpoch
	return kerr.ErrorForCode(response.ErrorCode)
}

func (p *producer) enlist(to partition) error {
	response, err := call[*kmsg.AddPartitionsToTxnResponse](p, &kmsg.AddPartitionsToTxnRequest{TransactionalID: *p.transaction, ProducerID: p.id, ProducerEpoch: p.epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: to.topic, Partitions: []int32{int32(to.index)}}}}, 1)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
}

func (p *producer) end(commit bool) error {
	response, err := call[*kmsg.EndTxnResponse](p, &kmsg.EndTxnRequest{TransactionalID: *p.transaction, ProducerID: p.id, ProducerEpoch: p.epoch, Commit: commit}, 1)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.ErrorCode)
}

// produce sends one batch outside a transaction.
func (c client) produce(s *server, records []message) error {
	p, err := c.openProducer(s)
	if err != nil {
		return err
	}
	defer p.close()
	return p.send(records)
}

// produceOnce sends the first batch of an idempotent producer, and returns its id. With noProducer it is a new producer.
func (c client) produceOnce(s *server, id int64, records []message) (int64, error) {
	p, err := c.openProducer(s)
	if err != nil {
		return id, err
	}
	defer p.close()
	p.id = id
	if id == noProducer {
		if err := p.register(nil); err != nil {
			return id, errors.Join(errNotSent, err)
		}
	}
	return p.id, p.send(records)
}

// produceInTransaction sends each record as a batch, and then calls end.
func (c client) produceInTransaction(s *server, records []message, end func(*producer) error) error {
	p, err := c.openProducer(s)
	if err != nil {
		return err
	}
	defer p.close()
	if err := p.begin(); err != nil {
		return errors.Join(errNotSent, err)
	}
	for batch := range slices.Chunk(records, 1) {
		if err := p.send(batch); err != nil {
			return errors.Join(errNotSent, err)
		}
	}
	return end(p)
}

// outcomeOfKafka follows Kafka, where a write may have succeeded despite an error that allows a retry.
func outcomeOfKafka(err error) outcome {
	code, coded := errors.AsType[*kerr.Error](err)
	switch {
	case err == nil:
		return acknowledged
	case errors.Is(err, errNotSent), coded && !code.Retriable:
		return refused
	}
	return unknown
}
