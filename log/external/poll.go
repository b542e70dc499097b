package external

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A poll is an immediate fetch of some partitions (scans), for a caller that must know where they end now. The scanner's background
// fetches cannot tell, because they may have begun earlier.

// polls lets the concurrent polls of one broker share its next fetch.
type polls struct {
	turn    chan struct{}  // capacity 1: full while a fetch is on its way
	waiting map[*scan]bool // guarded by the scanner
}

// poll learns where scans end now, and fetches what they have room for.
func (s *scanner) poll(ctx context.Context, scans []*scan) error {
	began := time.Now()
	var wg sync.WaitGroup
	for broker, some := range s.byLeader(ctx, scans) {
		wg.Go(func() { s.pollBroker(ctx, broker, some, began) })
	}
	wg.Wait()
	for _, c := range scans {
		if err := s.state(c).err; err != nil {
			return err
		}
	}
	return ctx.Err()
}

// pollBroker returns when a fetch of the scans that began after a time has ended.
func (s *scanner) pollBroker(ctx context.Context, broker int32, scans []*scan, since time.Time) {
	s.mu.Lock()
	q := s.mu.polls[broker]
	if q == nil {
		q = &polls{turn: make(chan struct{}, 1), waiting: map[*scan]bool{}}
		s.mu.polls[broker] = q
	}
	for _, c := range scans {
		q.waiting[c] = true
	}
	s.mu.Unlock()
	select {
	case q.turn <- struct{}{}:
		defer func() { <-q.turn }()
	case <-ctx.Done():
		return
	}
	at := time.Now()
	all := s.takeWaiting(q, scans, since)
	if trusted := s.trust(ctx, broker, all); len(trusted) > 0 {
		_ = s.fetch(ctx, s.log.cluster.client, broker, trusted, 0) // each scan keeps its fault
	}
	if ctx.Err() != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range all {
		c.polled = at
	}
}

// takeWaiting returns the scans of all waiting callers, for one fetch. It returns nil if the caller's scans were all polled after since.
func (s *scanner) takeWaiting(q *polls, scans []*scan, since time.Time) []*scan {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.ContainsFunc(scans, func(c *scan) bool { return !c.polled.After(since) }) {
		return nil
	}
	for _, c := range scans {
		q.waiting[c] = true // a fetch that was canceled may have taken them
	}
	defer clear(q.waiting)
	return slices.Collect(maps.Keys(q.waiting))
}

// trust returns the scans for which a broker's high watermark covers all that was acknowledged. That of a new leader may lag, which
// only ListOffsets reports (KIP-207). The other scans keep the fault.
func (s *scanner) trust(ctx context.Context, broker int32, scans []*scan) (trusted []*scan) {
	var doubted []*scan
	var places []place
	for _, c := range scans {
		if in := s.state(c); in.trusted != nil && *in.trusted == broker {
			trusted = append(trusted, c)
		} else {
			doubted, places = append(doubted, c), append(places, place{c.topic.Name, c.partition.Index})
		}
	}
	if len(doubted) == 0 {
		return trusted
	}
	faults := s.log.cluster.checkEnds(ctx, broker, places)
	for i, c := range doubted {
		if err := faults[places[i]]; err == nil {
			s.mu.Lock()
			c.trusted, trusted = &broker, append(trusted, c)
			s.mu.Unlock()
		} else if ctx.Err() == nil {
			s.fail(c, err)
		}
	}
	return trusted
}

// checkEnds asks a broker for the ends of partitions, and returns why it cannot report them.
func (c *cluster) checkEnds(ctx context.Context, broker int32, places []place) map[place]error {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	req, topics, faults := kmsg.NewPtrListOffsetsRequest(), map[string]int{}, map[place]error{}
	for _, at := range places {
		if _, ok := topics[at.topic]; !ok {
			topics[at.topic], req.Topics = len(req.Topics), append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: at.topic})
		}
		p, t := kmsg.NewListOffsetsRequestTopicPartition(), &req.Topics[topics[at.topic]]
		p.Partition, p.Timestamp = at.partition, -1 // -1 asks for the latest offset.
		if faults[at] == nil {
			t.Partitions, faults[at] = append(t.Partitions, p), errSilent
		}
	}
	resp, err := req.RequestWith(ctx, c.client.Broker(int(broker)))
	if err != nil {
		for _, at := range places {
			if ctx.Err() == nil {
				faults[at] = err
			}
		}
		return faults
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			faults[place{t.Topic, p.Partition}] = kerr.ErrorForCode(p.ErrorCode)
		}
	}
	return faults
}
