package kafka

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/internal/clock"
)

// Limits of the cache of sessions. A client whose session does not fit continues with full requests.
const (
	sessionSlots      = 1000            // max.incremental.fetch.session.cache.slots
	sessionPartitions = 500_000         // of all sessions together: about 100 bytes each
	sessionIdle       = 2 * time.Minute // min.incremental.fetch.session.eviction.ms
)

// Special session epochs in requests (KIP-227). The epochs of an established session count from 1.
const (
	finalEpoch = -1 // a full request, which ends the session that it names
	firstEpoch = 0  // a full request, which asks for a session
)

// fetchSessions is the cache of incremental fetch sessions (KIP-227). A session remembers the partitions that a client fetches, so requests
// and answers need to list only the partitions that have changed. begin expands such a request into a full request, and finishResponse marks the
// partitions to omit. The fetch in between need not know of the session.
type fetchSessions struct {
	clock             clock.Clock
	slots, partitions int

	mu struct {
		sync.Mutex
		sessions   map[int32]*fetchSession
		partitions int // of all sessions
	}
}

// fetchSession is what one client fetches.
type fetchSession struct {
	id, epoch     int32 // the epoch of the next request
	byID          bool  // topics are known by their ids (Fetch 13), not by their names
	created, used time.Time
	partitions    map[sessionKey]*sessionPartition
	// order is the order in which the partitions are read. A partition that has returned records moves to the end, so that the request's
	// limit on bytes starves no partition.
	order []*sessionPartition
}

type sessionKey struct {
	topic     string // empty if the session identifies topics by id
	id        [16]byte
	partition int32
}

// sessionPartition is one partition of a session: the client's fetch parameters, and the bounds that were last sent to the client.
type sessionPartition struct {
	key        sessionKey
	name       string // of its topic, once that has been found by its id
	want       kmsg.FetchRequestTopicPartition
	start, end int64 // -1 forces the partition into the next answer
}

func newFetchSessions(c clock.Clock) *fetchSessions {
	s := &fetchSessions{clock: c, slots: sessionSlots, partitions: sessionPartitions}
	s.mu.sessions = map[int32]*fetchSession{}
	return s
}

// begin expands an incremental request into a full request, in place. It returns the session, and its partitions in the order of the
// expanded request. The session is nil for a request that is full already. A nonzero code says why the session cannot be continued.
func (c *fetchSessions) begin(q *kmsg.FetchRequest) (*fetchSession, []*sessionPartition, int16) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.mu.sessions[q.SessionID]
	if q.SessionEpoch == firstEpoch || q.SessionEpoch == finalEpoch {
		c.remove(s)
		return nil, nil, 0
	}
	switch {
	case s == nil:
		return nil, nil, kerr.FetchSessionIDNotFound.Code
	case s.epoch != q.SessionEpoch:
		return nil, nil, kerr.InvalidFetchSessionEpoch.Code
	case s.byID != (q.Version >= 13):
		return nil, nil, kerr.FetchSessionTopicIDError.Code
	}
	c.mu.partitions -= len(s.order)
	s.change(q)
	c.mu.partitions += len(s.order)
	switch {
	case len(s.order) == 0:
		c.remove(s) // As in Kafka, the request is then served as a full request.
		return nil, nil, 0
	case c.mu.partitions > c.partitions:
		c.remove(s)
		return nil, nil, kerr.FetchSessionIDNotFound.Code
	}
	s.epoch++
	if s.epoch <= 0 {
		s.epoch = 1
	}
	s.used = c.clock.Now()
	q.Topics = s.request()
	return s, slices.Clone(s.order), 0
}

// dedupePartitions removes repeated partitions from a full request. A partition keeps the position of its first occurrence and the
// parameters of its last.
func dedupePartitions(q *kmsg.FetchRequest) {
	if len(q.Topics) == 1 && len(q.Topics[0].Partitions) == 1 {
		return
	}
	seen := make(map[sessionKey]*kmsg.FetchRequestTopicPartition, len(q.Topics))
	for i := range q.Topics {
		t := &q.Topics[i]
		left := t.Partitions[:0]
		for _, want := range t.Partitions {
			key := sessionKey{topic: t.Topic, id: t.TopicID, partition: want.Partition}
			if first := seen[key]; first != nil {
				*first = want
				continue
			}
			left = append(left, want)
			seen[key] = &left[len(left)-1]
		}
		t.Partitions = left
	}
}

// change applies the partitions that a request adds, updates or forgets.
func (s *fetchSession) change(q *kmsg.FetchRequest) {
	for i := range q.Topics {
		for _, want := range q.Topics[i].Partitions {
			s.add(q.Topics[i].Topic, q.Topics[i].TopicID, want)
		}
	}
	forgotten := false
	for _, t := range q.ForgottenTopics {
		for _, p := range t.Partitions {
			delete(s.partitions, s.key(t.Topic, t.TopicID, p))
			forgotten = true
		}
	}
	if forgotten {
		s.order = slices.DeleteFunc(s.order, func(p *sessionPartition) bool { return s.partitions[p.key] != p })
	}
}

func (s *fetchSession) key(topic string, id [16]byte, partition int32) sessionKey {
	if s.byID {
		return sessionKey{id: id, partition: partition}
	}
	return sessionKey{topic: topic, partition: partition}
}

func (s *fetchSession) add(topic string, id [16]byte, want kmsg.FetchRequestTopicPartition) *sessionPartition {
	key := s.key(topic, id, want.Partition)
	p := s.partitions[key]
	if p == nil {
		p = &sessionPartition{key: key, start: -1, end: -1}
		s.partitions[key] = p
		s.order = append(s.order, p)
	}
	want.UnknownTags = kmsg.Tags{}
	p.want = want
	return p
}

// request returns the topics of a full request for all partitions of the session, in its order. A topic that is identified by id also gets
// its name, once that is known.
func (s *fetchSession) request() (topics []kmsg.FetchRequestTopic) {
	for i, p := range s.order {
		if i == 0 || s.order[i-1].key.topic != p.key.topic || s.order[i-1].key.id != p.key.id {
			topics = append(topics, kmsg.FetchRequestTopic{Topic: cmp.Or(p.key.topic, p.name), TopicID: p.key.id})
		}
		t := &topics[len(topics)-1]
		t.Partitions = append(t.Partitions, p.want)
	}
	return topics
}

// create starts a session from a full request and its answers. It returns the session's id, or 0 if the cache has no room.
func (c *fetchSessions) create(q *kmsg.FetchRequest, answers []partitionResult) int32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.makeRoom(len(answers)) {
		return 0
	}
	now := c.clock.Now()
	s := &fetchSession{epoch: 1, byID: q.Version >= 13, created: now, used: now, partitions: make(map[sessionKey]*sessionPartition, len(answers))}
	next := 0
	for i := range q.Topics {
		for _, want := range q.Topics[i].Partitions {
			s.add(q.Topics[i].Topic, q.Topics[i].TopicID, want).recordSent(&answers[next])
			next++
		}
	}
	for s.id == 0 || c.mu.sessions[s.id] != nil {
		s.id = rand.Int32()
	}
	c.mu.sessions[s.id] = s
	c.mu.partitions += len(s.order)
	return s.id
}

// recordSent records the bounds that the answer has for a partition, and reports whether the partition must be included in the answer.
func (p *sessionPartition) recordSent(a *partitionResult) (mustInclude bool) {
	start, end := a.bounds.Start, a.bounds.End
	if a.code != 0 {
		start, end = -1, -1 // so the partition is included again once the error has ended
	}
	mustInclude = a.size() > 0 || a.code != 0 || a.diverging != nil || start != p.start || end != p.end
	p.start, p.end = start, end
	p.name = cmp.Or(a.name, p.name)
	return mustInclude
}

// finishResponse marks the partitions that the answer omits, and moves the partitions that have returned records to the end of the order.
func (c *fetchSessions) finishResponse(s *fetchSession, partitions []*sessionPartition, answers []partitionResult) {
	c.mu.Lock()
	defer c.mu.Unlock()
	hadRecords := map[*sessionPartition]bool{}
	for i, p := range partitions {
		answers[i].unchanged = !p.recordSent(&answers[i])
		if answers[i].size() > 0 {
			hadRecords[p] = true
		}
	}
	if len(hadRecords) > 0 {
		slices.SortStableFunc(s.order, func(a, b *sessionPartition) int {
			switch {
			case hadRecords[a] == hadRecords[b]:
				return 0
			case hadRecords[b]:
				return -1
			}
			return 1
		})
	}
}

// makeRoom evicts sessions until a session of n partitions fits, and reports whether it does. It evicts an idle session or, if all slots are
// taken, a smaller session that is older than sessionIdle.
func (c *fetchSessions) makeRoom(n int) bool {
	for len(c.mu.sessions) >= c.slots || c.mu.partitions+n > c.partitions {
		cutoff := c.clock.Now().Add(-sessionIdle)
		var stalest, smallest *fetchSession
		for _, s := range c.mu.sessions {
			isIdle := !s.used.After(cutoff)
			if isIdle && (stalest == nil || s.used.Before(stalest.used)) {
				stalest = s
			}
			mayDisplace := !s.created.After(cutoff) && len(s.order) < n
			if mayDisplace && (smallest == nil || len(s.order) < len(smallest.order)) {
				smallest = s
			}
		}
		switch {
		case stalest != nil:
			c.remove(stalest)
		case smallest != nil && len(c.mu.sessions) >= c.slots:
			c.remove(smallest)
		default:
			return false
		}
	}
	return true
}

func (c *fetchSessions) remove(s *fetchSession) {
	if s != nil && c.mu.sessions[s.id] == s {
		delete(c.mu.sessions, s.id)
		c.mu.partitions -= len(s.order)
	}
}
