package kafka

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/share"
)

// This file serves ShareFetch (KIP-932). The members of a share group consume the same partitions, and each record is locked for one member
// until the member acknowledges it or the lock expires. A fetch asks the shareCoordinator (share_partitions.go) where available records begin, reads them
// from the log without a lock, and then acquires those that no other member has acquired meanwhile.

// The least and the most bytes that a fetch reads from a partition at once. Between them, it estimates the size of the wanted records.
const (
	minShareReadBytes = 64 << 10
	maxShareReadBytes = 1 << 20
)

// recordLimitMode is the ShareAcquireMode in which a member gets at most MaxRecords records, instead of whole batches.
const recordLimitMode = 1

// shareFetch applies a member's acknowledgements, and acquires further records for it. If there are none, it waits for at most MaxWait
// (KIP-932). It ignores MinBytes, because the acquired records would stay locked while the answer waits for more.
func (s *Server) shareFetch(ctx context.Context, r *request, q *kmsg.ShareFetchRequest) answer {
	who := shareMemberID{stringOrEmpty(q.GroupID), stringOrEmpty(q.MemberID)}
	f := shareFetchCall{
		recordReader: recordReader{s, r},
		who:          who,
		settings:     s.shares.settings(who.group),
		opensSession: q.ShareSessionEpoch == firstEpoch,
		want:         share.Want{Member: who.member, Records: int(q.MaxRecords), Exact: q.ShareAcquireMode == recordLimitMode},
		bytesLeft:    min(maxFetchBytes, max(1, int(q.MaxBytes))),
	}
	named, forgotten := f.parse(q)
	acksWithoutSession := f.opensSession && len(f.acked) > 0
	renewsAndFetches := q.IsRenewAck && (q.MaxWaitMillis|q.MinBytes|q.MaxBytes|q.MaxRecords) != 0
	if acksWithoutSession || renewsAndFetches {
		return f.encode(kerr.InvalidRequest)
	}
	partitions, ended, err := s.shareSessions.begin(who, r.conn, q.ShareSessionEpoch, named, forgotten)
	if err == nil {
		s.acknowledge(ctx, r, who, slices.Collect(maps.Values(f.acked)), q.IsRenewAck)
	}
	s.shares.release(who, ended)
	if err == nil && q.ShareSessionEpoch != finalEpoch && !q.IsRenewAck {
		r.lease.pool = &s.buffers
		f.resolve(ctx, partitions)
		f.await(ctx, milliseconds(q.MaxWaitMillis))
	}
	return f.encode(err)
}

// parse returns the partitions that a request adds to its session and those that it forgets. It stores the acknowledgements in f.acked.
func (f *shareFetchCall) parse(q *kmsg.ShareFetchRequest) (named, forgotten []log.Partition) {
	f.acked = map[log.Partition]*partitionAcks{}
	for i := range q.Topics {
		for _, p := range q.Topics[i].Partitions {
			partition := log.Partition{Topic: q.Topics[i].TopicID, Index: p.Partition}
			named = append(named, partition)
			if len(p.AcknowledgementBatches) > 0 {
				f.acked[partition] = &partitionAcks{partition: partition, acks: acksOf(p.AcknowledgementBatches)}
			}
		}
	}
	for _, t := range q.ForgottenTopicsData {
		for _, p := range t.Partitions {
			forgotten = append(forgotten, log.Partition{Topic: t.TopicID, Index: p})
		}
	}
	return named, forgotten
}

// shareFetchCall is the state of one ShareFetch request.
type shareFetchCall struct {
	recordReader
	who          shareMemberID
	settings     groupSettings
	opensSession bool // the request opens its session, so the answer lists all partitions
	acked        map[log.Partition]*partitionAcks
	want         share.Want
	bytesLeft    int // the room for records in the answer
	results      []*shareResult
}

// shareResult is the answer for one partition.
type shareResult struct {
	partition log.Partition
	err       error
	acked     *partitionAcks
	records   []byte
	acquired  []share.Delivery
}

// acksOf converts the acknowledgement batches of a ShareFetch or a ShareAcknowledge, which have the same fields.
func acksOf[B kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch | kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch](batches []B) []share.Ack {
	out := make([]share.Ack, len(batches))
	for i, b := range batches {
		b := kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch(b)
		out[i] = share.Ack{First: b.FirstOffset, Last: b.LastOffset, Verdicts: b.AcknowledgeTypes}
	}
	return out
}

// resolve checks the session's partitions, and creates the group's state in those that it has not read before.
func (f *shareFetchCall) resolve(ctx context.Context, partitions []log.Partition) {
	var known []log.Partition
	for _, p := range partitions {
		one := &shareResult{partition: p, err: f.server.checkShareAccess(f.frame, p)}
		f.results = append(f.results, one)
		if one.err == nil {
			known = append(known, p)
		}
	}
	if err := f.server.shares.ensurePartitions(ctx, f.who.group, known); err != nil {
		for _, p := range f.results {
			p.err = cmp.Or(p.err, err)
		}
	}
}

// checkShareAccess returns an error if a partition does not exist, or the sender may not read it.
func (s *Server) checkShareAccess(r *request, p log.Partition) error {
	topic, ok, missingCode := s.topicByID(r, p.Topic)
	if ok && (p.Index < 0 || p.Index >= topic.Partitions) {
		ok, missingCode = false, kerr.UnknownTopicOrPartition.Code
	}
	if !ok {
		return kerr.ErrorForCode(missingCode)
	}
	return nil
}

// await reads until it has records or an error for the answer, or until wait has passed.
func (f *shareFetchCall) await(ctx context.Context, wait time.Duration) {
	if f.read(ctx) || wait <= 0 || len(f.results) == 0 {
		return
	}
	partitions := make([]log.Partition, len(f.results))
	for i, p := range f.results {
		partitions[i] = p.partition
	}
	wake := make(chan struct{}, 1)
	defer f.server.shares.notify(f.who.group, partitions, wake)()
	defer f.server.log.Notify(append(partitions, log.Partition{Topic: log.CatalogTopicID}), wake)()
	timeout := time.NewTimer(wait)
	defer timeout.Stop()
	for !f.read(ctx) { // The first pass reads again, because changes before the subscriptions above have sent no notification.
		select {
		case <-wake:
		case <-timeout.C:
			return
		case <-ctx.Done():
			return
		case <-f.server.stopping:
			return
		}
	}
}

// read acquires records of the session's partitions for the member, and reports whether the answer should be sent now.
func (f *shareFetchCall) read(ctx context.Context) (canRespond bool) {
	if f.want.Records <= 0 || !f.server.shareSessions.has(f.who, f.frame.conn) {
		return true // If the member has moved to another connection, it would never learn of records acquired here.
	}
	for _, p := range f.results {
		if p.err == nil && f.server.isAccessRevoked(f.frame, p.partition.Topic) {
			p.err = kerr.TopicAuthorizationFailed
		}
		if p.err == nil && f.want.Records > 0 && f.bytesLeft > 0 {
			p.err = f.readOne(ctx, p)
		}
		canRespond = canRespond || p.err != nil || len(p.acquired) > 0
	}
	return canRespond
}

// readOne acquires records of one partition. It tries again if other members have acquired the records that it has read.
func (f *shareFetchCall) readOne(ctx context.Context, p *shareResult) error {
	for {
		l, ok, err := f.server.shares.nextReadRange(shareKey{f.who.group, p.partition}, f.settings)
		if err != nil || !ok {
			return err
		}
		undo := f.savepoint()
		size := min(f.bytesLeft, maxShareReadBytes, max(minShareReadBytes, 2*l.size*f.want.Records))
		records, found, err := f.find(ctx, p.partition, l.from, l.to, size)
		if errors.Is(err, log.ErrOffsetOutOfRange) {
			undo()
			continue // the partition's start has moved meanwhile
		}
		if err != nil || len(found) == 0 {
			undo()
			return err
		}
		p.acquired = f.server.shares.acquire(l.state, l.from, found, len(records), f.want, f.settings)
		if n := len(p.acquired); n > 0 {
			p.records = batchesBetween(records, p.acquired[0].First, p.acquired[n-1].Last)
			for _, d := range p.acquired {
				f.want.Records -= int(d.Last - d.First + 1)
			}
			f.bytesLeft -= len(p.records)
			f.server.meters.topic(p.partition.Topic).fetched(len(p.records), false)
			return nil
		}
		undo()
	}
}

// find reads record batches of a partition in [from, end). found describes each batch, and marks those that no member may get: transaction
// markers, aborted SQL commits and, for read_committed, all aborted records.
func (f *shareFetchCall) find(ctx context.Context, p log.Partition, from, end int64, size int) (records []byte, found []share.Batch, err error) {
	aborted := record.NewAbortedCursor(f.server.log, p, end)
	for {
		// The aborted transactions are read before the records, because the log removes them together with their records.
		upTo, err := aborted.From(from)
		if err != nil {
			return nil, nil, err
		}
		undo := f.savepoint()
		all, err := f.readRecords(ctx, p, from, size)
		if err != nil {
			return nil, nil, err
		}
		if records, _ = batchesBefore(all, upTo); len(records) > 0 || len(all) == 0 || upTo == end {
			break
		}
		// Compaction has removed all records before upTo, so continue at the next batch.
		next, err := record.ParseHeader(all)
		if err != nil {
			return nil, nil, err
		}
		if from = next.BaseOffset; from >= end {
			return nil, nil, nil
		}
		undo()
	}
	for b, err := range record.Batches(records) {
		if err != nil {
			return nil, nil, err
		}
		one := share.Batch{First: b.BaseOffset, Last: b.LastOffset(), Skip: b.Control()}
		if !one.Skip && (f.settings.committed || log.IsBulkProducer(b.ProducerID)) {
			if one.Skip, err = aborted.HasBatch(&b); err != nil {
				return nil, nil, err
			}
		}
		found = append(found, one)
	}
	return records, found, nil
}

// batchesBetween returns the batches that overlap the offsets from first to last, inclusive.
func batchesBetween(records []byte, first, last int64) []byte {
	records, _ = batchesBefore(records, last+1)
	for {
		b, err := record.ParseHeader(records)
		if err != nil || b.LastOffset() >= first {
			return records
		}
		records = records[len(b.Bytes):]
	}
}

// encode writes the body of a ShareFetch response. As for Fetch, the body refers to the log's record bytes without copying them.
func (f *shareFetchCall) encode(err error) answer {
	e := fetchEncoder{encoder: encoder{flexible: true}, server: f.server}
	e.int32(0) // throttle
	e.int16(errorCode(err))
	e.message(err)
	if err != nil {
		f.results, f.acked = nil, nil
		e.int32(0)
	} else {
		e.int32(int32(f.settings.Lock.Milliseconds()))
	}
	topics := f.includedPartitions()
	e.length(len(topics))
	for _, t := range topics {
		e.b = append(e.b, t[0].partition.Topic[:]...)
		e.length(len(t))
		for _, p := range t {
			e.shareResult(p)
		}
		e.tags()
	}
	e.length(0) // no node endpoints, since the client knows the leader
	e.tags()
	return e.done()
}

// includedPartitions returns the partitions of the answer, grouped by topic. A session's first answer has all partitions. Later answers have only those
// with records, an error or acknowledgements.
func (f *shareFetchCall) includedPartitions() (topics [][]*shareResult) {
	list := slices.DeleteFunc(f.results, func(p *shareResult) bool {
		p.acked = f.acked[p.partition]
		delete(f.acked, p.partition)
		return !f.opensSession && p.acked == nil && p.err == nil && len(p.acquired) == 0
	})
	for _, a := range f.acked { // acknowledgements for partitions that this request does not fetch
		list = append(list, &shareResult{partition: a.partition, acked: a})
	}
	slices.SortStableFunc(list, func(a, b *shareResult) int { return slices.Compare(a.partition.Topic[:], b.partition.Topic[:]) })
	for i, p := range list {
		if i == 0 || p.partition.Topic != list[i-1].partition.Topic {
			topics = append(topics, nil)
		}
		topics[len(topics)-1] = append(topics[len(topics)-1], p)
	}
	return topics
}

func (e *fetchEncoder) shareResult(p *shareResult) {
	e.int32(p.partition.Index)
	e.int16(errorCode(p.err))
	e.message(p.err)
	if p.acked == nil {
		p.acked = &partitionAcks{}
	}
	e.int16(errorCode(p.acked.err))
	e.message(p.acked.err)
	e.int32(e.server.options.NodeID)
	e.int32(e.server.log.LeaderEpoch())
	e.tags()
	e.records(part{partition: p.partition, records: p.records})
	e.length(len(p.acquired))
	for _, d := range p.acquired {
		e.int64(d.First)
		e.int64(d.Last)
		e.int16(int16(d.Count))
		e.tags()
	}
	e.tags()
}

// message writes an error's text, or null if err is nil.
func (e *encoder) message(err error) {
	if err == nil {
		e.b = append(e.b, 0)
		return
	}
	e.text(err.Error())
}
