package kafka

import (
	"context"
	"math"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
)

// fetchBytes bounds one answer (fetch.max.bytes of the broker); the first batch is given even when it is larger (KIP-74).
const fetchBytes = 8 << 20

// fetch answers with what the partitions have, or waits until they have MinBytes or MaxWait is over.
func (s *Server) fetch(ctx context.Context, r *request, q *kmsg.FetchRequest) answer {
	f := fetching{reading: reading{s, r}, request: q, partitions: make([]fetched, 0, len(q.Topics))}
	if !knownIsolation(q.IsolationLevel) {
		return f.refuse(kerr.UnknownServerError.Code)
	}
	if f.session, f.cached, f.code = s.sessions.begin(q); f.code != 0 {
		q.Topics = nil
		return f.encode(r.version)
	}
	if f.session == nil {
		once(q)
	}
	wanted := f.resolve(r.version)
	r.borrowed.from = &s.buffers
	f.read(ctx)
	if f.enough() || q.MaxWaitMillis <= 0 || len(wanted) == 0 {
		return f.finish()
	}
	wake := make(chan struct{}, 1)
	// The catalog too: a topic that is dropped has no records any more that could wake its readers.
	cancel := s.log.Notify(append(wanted, log.Partition{Topic: log.CatalogTopicID}), wake)
	defer cancel()
	timeout := time.NewTimer(time.Duration(q.MaxWaitMillis) * time.Millisecond)
	defer timeout.Stop()
	for {
		// Once more after Notify: what came in between woke nobody.
		f.read(ctx)
		if f.enough() {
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

// fetching is one Fetch with what has been read for it, partitions in the order of the request's.
type fetching struct {
	reading
	request    *kmsg.FetchRequest
	code       int16
	session    *fetchSession       // that the request continues, nil: it is a full one
	cached     []*sessionPartition // the session's, in the order of the request's
	sessionID  int32               // what the answer says
	partitions []fetched
	bytes      int
	urgent     bool // something other than records is to be told
}

// fetched is the answer for one partition.
type fetched struct {
	part      // its records
	meter     *topicMeter
	known     bool
	unchanged bool // since the session's last answer
	code      int16
	bounds    log.Bounds
	before    int64            // where the records ended when they were read the last time, 0: it is the first
	aborted   []log.AbortedTxn // with records among them, for readers of committed records
	name      string           // of the topic, empty: it is not known
	diverging *divergence
}

// end is the offset behind the last record, 0: there is none.
func (f *fetched) end() int64 {
	if f.file != nil {
		return f.file.End
	}
	_, end := below(f.records, math.MaxInt64)
	return end
}

// divergence is where the records of an epoch end here, told to who has others, or more of them (KIP-595).
type divergence struct {
	epoch int32
	end   int64
}

// refuse answers a request that cannot be served: up to version 12 each partition that it names says so too.
func (f *fetching) refuse(code int16) answer {
	f.code, f.sessionID = code, f.request.SessionID
	if f.request.Version >= 13 {
		f.request.Topics = nil
	}
	for i := range f.request.Topics {
		for range f.request.Topics[i].Partitions {
			f.partitions = append(f.partitions, fetched{code: code})
		}
	}
	return f.encode(f.request.Version)
}

// finish returns the answer: of a session, what is not as it was; of a full request, all.
func (f *fetching) finish() answer {
	for i := range f.partitions {
		p := &f.partitions[i]
		p.meter.fetched(p.size(), p.code != 0)
	}
	switch {
	case f.session != nil:
		f.sessionID = f.session.id
		f.server.sessions.answer(f.session, f.cached, f.partitions)
	case f.request.SessionEpoch == firstEpoch && f.request.Version >= 7:
		f.sessionID = f.server.sessions.create(f.request, f.partitions)
	}
	return f.encode(f.request.Version)
}

// readCommitted is the isolation level that sees no record of a transaction that has not committed, readUncommitted the one that does.
const (
	readUncommitted = 0
	readCommitted   = 1
)

func knownIsolation(level int8) bool { return level == readUncommitted || level == readCommitted }

// resolve finds the partitions that the request names.
func (f *fetching) resolve(version int16) []log.Partition {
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
			if !ok && t.Topic != "" { // the session has known it by this name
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
			p := fetched{part: part{partition: log.Partition{Topic: topic.ID, Index: t.Partitions[j].Partition}}, meter: meter, name: topic.Name, code: unknown}
			switch {
			case !ok:
			case p.partition.Index < 0 || p.partition.Index >= topic.Partitions:
				p.code = kerr.UnknownTopicOrPartition.Code
			case follower && !mayFollow:
				p.code = kerr.TopicAuthorizationFailed.Code
			case follower:
				p.code = kerr.NotLeaderForPartition.Code // as Kafka tells a node that has no replica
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
func (f *fetching) read(ctx context.Context) {
	f.bytes, f.urgent = 0, false
	f.frame.letGo()
	next := 0
	for i := range f.request.Topics {
		revoked := false
		for j := range f.request.Topics[i].Partitions {
			p := &f.partitions[next]
			next++
			if j == 0 {
				revoked = f.server.revoked(f.frame, p.partition.Topic)
			}
			if revoked {
				*p = fetched{part: part{partition: p.partition}, meter: p.meter, name: p.name, code: kerr.TopicAuthorizationFailed.Code}
			}
			if p.known {
				f.readOne(ctx, p, &f.request.Topics[i].Partitions[j], f.room()-f.bytes)
			}
			f.bytes += p.size()
			f.urgent = f.urgent || p.code != 0 || p.diverging != nil
		}
	}
}

// room is how many bytes of records the answer has room for.
func (f *fetching) room() int { return min(fetchBytes, max(1, int(f.request.MaxBytes))) }

// enough reports whether the answer need not wait for more.
func (f *fetching) enough() bool {
	return f.urgent || f.bytes >= int(min(f.request.MinBytes, f.request.MaxBytes, fetchBytes)) || f.bytes > 0 && f.behind()
}

// behind reports whether there were more records than the answer has: it is seldom filled to the last byte, since batches are whole, and
// ends where a file does.
func (f *fetching) behind() bool {
	next := 0
	for i := range f.request.Topics {
		for j := range f.request.Topics[i].Partitions {
			p := &f.partitions[next]
			next++
			if max(p.end(), f.request.Topics[i].Partitions[j].FetchOffset) < p.before {
				return true
			}
		}
	}
	return false
}

// end is where what the client may read of a partition ends.
func (f *fetching) end(b log.Bounds) int64 {
	if f.request.IsolationLevel == readCommitted {
		return b.Stable
	}
	return b.End
}

func (f *fetching) readOne(ctx context.Context, p *fetched, want *kmsg.FetchRequestTopicPartition, room int) {
	p.records, p.file, p.aborted, p.diverging, p.code = nil, nil, nil, nil, f.server.epochFault(max(-1, want.CurrentLeaderEpoch))
	if p.code == 0 && want.LastFetchedEpoch >= 0 {
		f.compare(ctx, p, want)
	}
	if p.code != 0 || p.diverging != nil {
		return
	}
	var err error
	p.before = f.end(p.bounds)
	room = min(room, max(1, int(want.PartitionMaxBytes)))
	if f.request.IsolationLevel == readCommitted {
		err = f.committed(ctx, p, want.FetchOffset, room)
	} else if room > 0 {
		if p.file = f.section(p.partition, want.FetchOffset, room, math.MaxInt64); p.file == nil {
			p.records, err = f.records(ctx, p.partition, want.FetchOffset, room)
		}
	}
	if p.size() > 0 && min(f.request.MaxBytes, want.PartitionMaxBytes) < 0 {
		p.records, p.file, err = nil, nil, kerr.UnknownServerError // as Kafka says it, when there is something to read
	}
	// After the read: the high watermark is never below what is given.
	bounds, boundsErr := f.server.log.Bounds(p.partition)
	p.bounds = bounds
	if err == nil {
		err = boundsErr
	}
	if err != nil && ctx.Err() == nil {
		p.code = errorCode(err)
	}
}

// compare looks whether the records before the offset that a client has come to, the last of them of an epoch, are ours.
func (f *fetching) compare(ctx context.Context, p *fetched, want *kmsg.FetchRequestTopicPartition) {
	epoch, end, err := f.server.epochEnd(ctx, p.partition, want.LastFetchedEpoch)
	if err == nil && epoch < 0 {
		err = log.ErrOffsetOutOfRange // an epoch to come
	}
	if err == nil && (epoch < want.LastFetchedEpoch || end < want.FetchOffset) {
		p.diverging = &divergence{epoch, end}
		p.bounds, err = f.server.log.Bounds(p.partition)
	}
	p.code = errorCode(err)
}

// reading reads records for a request, within the server's budget.
type reading struct {
	server *Server
	frame  *request
}

// records reads about room bytes of a partition, one batch at least: nothing when the budget has no room for
// them beside what the answer holds already.
func (f *reading) records(ctx context.Context, p log.Partition, offset int64, room int) ([]byte, error) {
	for need := room; ; {
		before, keep := f.frame.reading, len(f.frame.borrowed.by)
		if !f.take(ctx, need) {
			return nil, nil
		}
		records, err := f.server.log.Read(ctx, p, offset, log.ReadLimit{MaxBytes: room, Memory: f.frame.borrowed.take})
		records = f.frame.borrowed.fit(keep, records)
		took := f.frame.reading - before
		size := min(int64(len(records)), f.server.fetches.size)
		if size <= took || f.server.fetches.free.TryAcquire(size-took) {
			f.server.fetches.give(max(0, took-size))
			f.frame.reading = before + size
			return records, err
		}
		// One batch, larger than what was asked for: once more when there is room for it.
		f.frame.borrowed.giveBack(keep)
		f.server.fetches.give(took)
		f.frame.reading, need = before, len(records)
	}
}

// section finds records of a partition where they stand in a file, as long as all are below an offset. nil: they are to be read.
func (f *reading) section(p log.Partition, offset int64, room int, upTo int64) *log.Section {
	if _, ok := f.frame.conn.net.(syscall.Conn); !ok || f.server.inMemory.Load() {
		return nil
	}
	keep := len(f.frame.borrowed.by)
	s, ok := f.server.log.Section(p, offset, log.ReadLimit{MaxBytes: room, Memory: f.frame.borrowed.take})
	f.frame.borrowed.giveBack(keep)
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

// undo gives a function that gives back what is read from now on.
func (f *reading) undo() func() {
	before, keep := f.frame.reading, len(f.frame.borrowed.by)
	return func() {
		f.frame.borrowed.giveBack(keep)
		f.server.fetches.give(f.frame.reading - before)
		f.frame.reading = before
	}
}

// take takes n bytes for a read out of the server's budget, until the answer is sent. Who holds some already does not wait
// for more: what there is goes out first.
func (f *reading) take(ctx context.Context, n int) bool {
	b := f.server.fetches
	want := min(int64(n), b.size)
	if !b.free.TryAcquire(want) {
		if f.frame.reading > 0 {
			return false
		}
		if _, err := b.take(ctx, want); err != nil {
			return false
		}
	}
	f.frame.reading += want
	return true
}
