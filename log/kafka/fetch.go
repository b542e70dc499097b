package kafka

import (
	"context"
	"math"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
)

// This file serves Fetch. A fetch resolves its partitions, reads each of them, and answers if it has enough bytes. Otherwise it waits for
// the log to report new records, and reads all partitions again. Large ranges of a segment file are only located, and later sent with
// sendfile. Other records, and all for a TLS connection, are read into pooled buffers, which count against the server's memory budget until
// the answer is sent. fetch_session.go handles incremental requests, fetch_response.go encodes the answer, and send.go writes it.

// maxFetchBytes bounds one answer, like the broker setting fetch.max.bytes. The first batch is returned even if it is larger (KIP-74).
const maxFetchBytes = 8 << 20

// fetch answers with the records that the partitions have. If those are fewer than MinBytes, it waits for more, for at most MaxWait.
func (s *Server) fetch(ctx context.Context, r *request, q *kmsg.FetchRequest) answer {
	f := fetchCall{recordReader: recordReader{s, r}, request: q, partitions: make([]partitionResult, 0, len(q.Topics))}
	if !knownIsolation(q.IsolationLevel) {
		return f.refuse(kerr.UnknownServerError.Code)
	}
	f.session, f.cached, f.code = s.sessions.begin(q) // This expands an incremental request into a full one.
	if f.code != 0 {
		q.Topics = nil
		return f.encode(r.version)
	}
	if f.session == nil {
		dedupePartitions(q)
	}
	wanted := f.resolve(r.version)
	r.lease.pool = &s.buffers
	f.read(ctx)
	if f.canRespond() || q.MaxWaitMillis <= 0 || len(wanted) == 0 {
		return f.finish()
	}
	wake := make(chan struct{}, 1)
	// The catalog is watched too, because a dropped topic gets no further record that could wake the fetch.
	cancel := s.log.Notify(append(wanted, log.Partition{Topic: log.CatalogTopicID}), wake)
	defer cancel()
	timeout := time.NewTimer(time.Duration(q.MaxWaitMillis) * time.Millisecond)
	defer timeout.Stop()
	for {
		// The first pass reads again, because records that arrived before the Notify have sent no notification.
		f.read(ctx)
		if f.canRespond() {
			return f.finish()
		}
		select {
		case <-wake:
		case <-timeout.C:
			return f.finish()
		case <-ctx.Done():
			return f.finish()
		case <-s.stopping:
			return f.finish()
		}
	}
}

// fetchCall is the state of one Fetch request. Its partitions are in the order of the request.
type fetchCall struct {
	recordReader
	request    *kmsg.FetchRequest
	code       int16
	session    *fetchSession       // the session that the request continues; nil for a full request
	cached     []*sessionPartition // the session's partitions, in the order of the request
	sessionID  int32               // the session id in the answer
	partitions []partitionResult
	bytes      int
	urgent     bool // a partition has an error or has diverged, so the answer must not wait
}

// partitionResult is the answer for one partition.
type partitionResult struct {
	part        // its records
	meter       *topicMeter
	known       bool // the partition exists, and the client may read it
	unchanged   bool // nothing has changed since the session's last answer, so the partition is omitted
	code        int16
	bounds      log.Bounds
	previousEnd int64            // the end of the readable records at the previous read; 0 at the first read
	aborted     []log.AbortedTxn // the aborted transactions among the records, for read_committed
	name        string           // the topic's name; empty if the topic is unknown
	diverging   *divergence
}

// end returns the offset after the last record that was read, or 0 if there is none.
func (f *partitionResult) end() int64 {
	if f.file != nil {
		return f.file.End
	}
	_, end := batchesBefore(f.records, math.MaxInt64)
	return end
}

// divergence is the offset at which a leader epoch ends in this log. It is sent to a client whose copy of the log differs, so that the
// client can truncate (KIP-595).
type divergence struct {
	epoch int32
	end   int64
}

// refuse answers a request that cannot be served. Up to version 12, each partition of the request repeats the error.
func (f *fetchCall) refuse(code int16) answer {
	f.code, f.sessionID = code, f.request.SessionID
	if f.request.Version >= 13 {
		f.request.Topics = nil
	}
	for i := range f.request.Topics {
		for range f.request.Topics[i].Partitions {
			f.partitions = append(f.partitions, partitionResult{code: code})
		}
	}
	return f.encode(f.request.Version)
}

// finish returns the answer. In a session it has only the partitions that have changed, and for a full request all partitions.
func (f *fetchCall) finish() answer {
	for i := range f.partitions {
		p := &f.partitions[i]
		p.meter.fetched(p.size(), p.code != 0)
	}
	switch {
	case f.session != nil:
		f.sessionID = f.session.id
		f.server.sessions.finishResponse(f.session, f.cached, f.partitions)
	case f.request.SessionEpoch == firstEpoch && f.request.Version >= 7:
		f.sessionID = f.server.sessions.create(f.request, f.partitions)
	}
	return f.encode(f.request.Version)
}

// The isolation levels. readCommitted sees no record of an open or aborted transaction, and readUncommitted sees all records but
// those of an open or aborted SQL commit (log.Bulk).
const (
	readUncommitted = 0
	readCommitted   = 1
)

func knownIsolation(level int8) bool { return level == readUncommitted || level == readCommitted }

// resolve finds the partitions that the request names.
func (f *fetchCall) resolve(version int16) []log.Partition {
	var wanted []log.Partition
	follower := f.request.ReplicaID >= 0 || f.request.ReplicaState.ID >= 0
	mayFollow := follower && f.server.may(f.frame, access.ClusterAction, access.Cluster, access.ClusterName)
	for i := range f.request.Topics {
		t := &f.request.Topics[i]
		var topic log.Topic
		var ok bool
		var unknown int16
		if version >= 13 {
			topic, ok, unknown = f.server.topicByID(f.frame, log.TopicID(t.TopicID))
			if !ok && t.Topic != "" { // the session has seen this id under this name
				var another bool
				if _, another, unknown = f.server.topic(f.frame, t.Topic); another {
					unknown = kerr.InconsistentTopicID.Code
				}
			}
		} else {
			topic, ok, unknown = f.server.topic(f.frame, t.Topic)
		}
		meter := f.server.meters.topic(topic.ID)
		for j := range t.Partitions {
			p := partitionResult{part: part{partition: log.Partition{Topic: topic.ID, Index: t.Partitions[j].Partition}}, meter: meter, name: topic.Name, code: unknown}
			switch {
			case !ok:
			case p.partition.Index < 0 || p.partition.Index >= topic.Partitions:
				p.code = kerr.UnknownTopicOrPartition.Code
			case follower && !mayFollow:
				p.code = kerr.TopicAuthorizationFailed.Code
			case follower:
				p.code = kerr.NotLeaderForPartition.Code // Kafka gives this answer to a broker that has no replica
			default:
				p.known, p.code = true, 0
				wanted = append(wanted, p.partition)
			}
			f.partitions = append(f.partitions, p)
		}
	}
	return wanted
}

// read reads every partition from its offset on, until the request's bytes are used up.
func (f *fetchCall) read(ctx context.Context) {
	f.bytes, f.urgent = 0, false
	f.frame.releaseFetch()
	next := 0
	for i := range f.request.Topics {
		wanted := f.request.Topics[i].Partitions
		results := f.partitions[next : next+len(wanted)]
		next += len(wanted)
		room := f.maxBytes() - f.bytes
		for j := range results {
			if p := &results[j]; p.known {
				f.readOne(ctx, p, &wanted[j], room)
				room -= p.size()
			}
		}
		// The check follows the read, so that no record that was written after a REVOKE is among the results.
		known := slices.IndexFunc(results, func(p partitionResult) bool { return p.known })
		revoked := known >= 0 && f.server.isAccessRevoked(f.frame, results[known].partition.Topic)
		for j := range results {
			p := &results[j]
			if revoked {
				*p = partitionResult{part: part{partition: p.partition}, meter: p.meter, name: p.name, code: kerr.TopicAuthorizationFailed.Code}
			}
			f.bytes += p.size()
			f.urgent = f.urgent || p.code != 0 || p.diverging != nil
		}
	}
}

// maxBytes is how many bytes of records the answer has room for.
func (f *fetchCall) maxBytes() int { return min(maxFetchBytes, max(1, int(f.request.MaxBytes))) }

// canRespond reports whether the answer need not wait for more.
func (f *fetchCall) canRespond() bool {
	hasMinBytes := f.bytes >= int(min(f.request.MinBytes, f.request.MaxBytes, maxFetchBytes))
	if f.urgent || hasMinBytes {
		return true
	}
	return f.bytes > 0 && f.hasMoreRecords()
}

// hasMoreRecords reports whether a partition has more records than the answer includes. The answer then need not wait for MinBytes, which it may
// never reach: it has only whole batches, and a read ends at the end of a file.
func (f *fetchCall) hasMoreRecords() bool {
	next := 0
	for i := range f.request.Topics {
		for j := range f.request.Topics[i].Partitions {
			p := &f.partitions[next]
			next++
			if max(p.end(), f.request.Topics[i].Partitions[j].FetchOffset) < p.previousEnd {
				return true
			}
		}
	}
	return false
}

// end returns the offset up to which the client may read: the last stable offset for read_committed, and otherwise the high watermark.
func (f *fetchCall) end(b log.Bounds) int64 {
	if f.request.IsolationLevel == readCommitted {
		return b.Stable
	}
	return b.Visible()
}

// readOne reads about room bytes of one partition into p, and sets p's bounds and error code.
func (f *fetchCall) readOne(ctx context.Context, p *partitionResult, want *kmsg.FetchRequestTopicPartition, room int) {
	p.records, p.file, p.aborted, p.diverging = nil, nil, nil, nil
	p.code = f.server.checkLeaderEpoch(max(noLeaderEpoch, want.CurrentLeaderEpoch))
	if p.code == 0 && want.LastFetchedEpoch >= 0 {
		f.checkDivergence(ctx, p, want)
	}
	if p.code != 0 || p.diverging != nil {
		return
	}
	p.previousEnd = f.end(p.bounds)
	room = min(room, max(1, int(want.PartitionMaxBytes)))
	err := f.readIsolated(ctx, p, want.FetchOffset, room)
	if p.size() > 0 && min(f.request.MaxBytes, want.PartitionMaxBytes) < 0 {
		p.records, p.file, err = nil, nil, kerr.UnknownServerError // Kafka answers a negative limit like this if there are records
	}
	// The bounds are read after the records, so the high watermark is never below a returned record.
	bounds, boundsErr := f.server.log.Bounds(p.partition)
	if f.request.IsolationLevel == readUncommitted {
		bounds.End, bounds.Withheld = bounds.Visible(), 0 // Such a client takes the high watermark for the end of what it can read.
	}
	p.bounds = bounds
	if err == nil {
		err = boundsErr
	}
	if err != nil && ctx.Err() == nil {
		p.code = errorCode(err)
	}
}

// checkDivergence checks that the client's copy of the log agrees with ours up to its fetch offset, given the epoch of the last record that it has
// fetched. If not, it sets p.diverging.
func (f *fetchCall) checkDivergence(ctx context.Context, p *partitionResult, want *kmsg.FetchRequestTopicPartition) {
	epoch, end, err := f.server.epochEnd(ctx, p.partition, want.LastFetchedEpoch)
	if err == nil && epoch < 0 {
		err = log.ErrOffsetOutOfRange // the client names a future epoch
	}
	if err == nil && (epoch < want.LastFetchedEpoch || end < want.FetchOffset) {
		p.diverging = &divergence{epoch, end}
		p.bounds, err = f.server.log.Bounds(p.partition)
	}
	p.code = errorCode(err)
}

// recordReader reads records for a request, within the server's budget.
type recordReader struct {
	server *Server
	frame  *request // holds the memory and the file sections of the reads until the answer is sent
}

// readRecords reads about room bytes of a partition, and at least one batch. It returns no records if the memory budget has no room for them in
// addition to what the answer holds already.
func (f *recordReader) readRecords(ctx context.Context, p log.Partition, offset int64, room int) ([]byte, error) {
	need := room
	for {
		before, keep := f.frame.fetchReserved, len(f.frame.lease.buffers)
		if !f.reserve(ctx, need) {
			return nil, nil
		}
		records, err := f.server.log.Read(ctx, p, offset, log.ReadLimit{MaxBytes: room, Memory: f.frame.lease.take})
		records = f.frame.lease.shrinkToFit(keep, records)
		// Adjust the reservation (took) to what the records occupy (size).
		took := f.frame.fetchReserved - before
		size := min(int64(len(records)), f.server.fetchBudget.size)
		if size <= took || f.server.fetchBudget.free.TryAcquire(size-took) {
			f.server.fetchBudget.release(max(0, took-size))
			f.frame.fetchReserved = before + size
			if screen := f.server.screen(f.frame, p.Topic); err == nil && screen != nil {
				return screen(ctx, p, records)
			}
			return records, err
		}
		// A single batch is larger than the reserved memory. Release that memory, reserve the batch's size, and read again.
		f.frame.lease.releaseFrom(keep)
		f.server.fetchBudget.release(took)
		f.frame.fetchReserved = before
		need = len(records)
	}
}

// section locates records of a partition in a segment file, for sendfile. It returns nil if the records must be read into memory instead,
// for example on a TLS connection, or if they reach upTo.
func (f *recordReader) section(p log.Partition, offset int64, room int, upTo int64) *log.Section {
	if _, ok := f.frame.conn.net.(syscall.Conn); !ok || f.server.sendfileUnsupported.Load() || f.server.screen(f.frame, p.Topic) != nil {
		return nil
	}
	keep := len(f.frame.lease.buffers)
	s, ok := f.server.log.Section(p, offset, log.ReadLimit{MaxBytes: room, Memory: f.frame.lease.take})
	f.frame.lease.releaseFrom(keep)
	if !ok {
		return nil
	}
	if s.End > upTo {
		s.Close()
		return nil
	}
	f.frame.files = append(f.frame.files, s)
	return &s
}

// savepoint returns a function that releases the memory of all reads after this call.
func (f *recordReader) savepoint() func() {
	before, keep := f.frame.fetchReserved, len(f.frame.lease.buffers)
	return func() {
		f.frame.lease.releaseFrom(keep)
		f.server.fetchBudget.release(f.frame.fetchReserved - before)
		f.frame.fetchReserved = before
	}
}

// reserve reserves n bytes of the server's budget for a read, until the answer is sent. A request that already holds some of the budget does
// not wait for more, and sends what it has instead.
func (f *recordReader) reserve(ctx context.Context, n int) bool {
	b := f.server.fetchBudget
	want := min(int64(n), b.size)
	if !b.free.TryAcquire(want) {
		if f.frame.fetchReserved > 0 {
			return false
		}
		if _, err := b.acquire(ctx, want); err != nil {
			return false
		}
	}
	f.frame.fetchReserved += want
	return true
}
