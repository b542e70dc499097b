package external

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

const (
	// scanWait is how long a fetch waits for news, and so how late a new topic may be scanned first. backlogWait replaces it while a
	// partition will soon have room for more.
	scanWait    = 200 * time.Millisecond
	backlogWait = 5 * time.Millisecond
	// scanBytes is about what all partitions together hold of fetched records, and leastScan what each one may hold.
	scanBytes = int(32 * limit.MiB)
	leastScan = int(64 * limit.KiB)
	// faultPause is the time between two fetches of a partition that fails.
	faultPause = 250 * time.Millisecond
	// noFence is cursor.fence while no batch of ours waits for its Position.
	noFence = math.MaxInt64
)

// scanner fetches the partitions that other clients may write, so that the writer can give their records Positions ("order" them). It also
// watches __commits, for the records of a rival writer and for the markers of our own transactions.
type scanner struct {
	log  *Log
	wake chan struct{} // capacity 1: there may be more to fetch
	// marked has capacity 1: a transaction has ended in __commits.
	marked chan struct{}
	// lostCommits is set when the cluster has lost acknowledged records of __commits.
	lostCommits atomic.Bool
	mu          struct {
		sync.Mutex
		scans   map[log.Partition]*scan
		polls   map[int32]*polls // by broker
		written int64            // the end of the last batch of __commits that has records
	}
}

// scan is the state of reading one partition. It is a queue between two goroutines: the scanner puts fetched batches into the inbox, and
// the writer takes them out, gives them Positions, and keeps its progress in the cursor.
type scan struct {
	partition log.Partition
	topic     binding
	adopted   int64 // the partition's end when its topic was declared; our own records below it count as another producer's
	probe     bool  // the node is a follower, which only learns where the partition ends and keeps no records
	inbox           // guarded by scanner.mu
	cursor          // used by the writer alone
}

// inbox holds the fetched batches of a partition.
type inbox struct {
	arrivals []arrival
	bytes    int
	fetched  int64 // the next offset to ask for
	high     int64 // the high watermark at the last fetch
	foreign  int64 // the end of the last arrival that is not ours
	// epoch is the leader epoch of the batch that ends at epochEnd; 0: none is known.
	epoch    int32
	epochEnd int64
	seen     bool // it was fetched since the start
	// current is the last time when the partition was fetched to its end.
	current time.Time
	// polled is the start time of the last completed poll. trusted, if set, is the broker whose high watermark cannot lag.
	polled  time.Time
	trusted *int32
	// err is the fault of the fetches from since on. The next one is due at retry.
	err          error
	since, retry time.Time
}

// arrival is a fetched batch, or offsets without records.
type arrival struct {
	record.Batch // without Bytes: offsets only
	base, end    int64
	what         arrivalKind
	at           time.Time // of the answer: a fetch may wait for records that come after it began
	// unread is for how long, at most, the records of a gap were in the cluster.
	unread time.Duration
}

// isAheadOf reports whether a reader whose next offset is next has not passed the arrival. A truncation is never passed, because it is
// about offsets that were read already.
func (a *arrival) isAheadOf(next int64) bool {
	switch {
	case a.what == arrivedTruncated:
		return true
	case a.base == a.end: // It has no offsets, and tells of the batch that begins there.
		return a.base >= next
	}
	return a.end > next
}

// storedEpoch returns the ref.epoch of the arrival's end.
func (a *arrival) storedEpoch() int64 {
	if a.Bytes == nil {
		return 0
	}
	return max(int64(a.LeaderEpoch)+1, 0)
}

type arrivalKind byte

const (
	arrivedForeign arrivalKind = iota
	arrivedOwn
	arrivedUnreadable
	arrivedCut       // the partition begins behind these offsets
	arrivedCompacted // these offsets, or some of the next batch's, have no records
	arrivedTruncated // the partition has lost offsets that were read
)

// follow brings the scans in line with the log's topics.
func (s *scanner) follow() {
	l := s.log
	s.mu.Lock()
	defer s.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	scans := map[log.Partition]*scan{}
	for id, t := range l.mu.topics.ByID {
		for i := int32(0); i < t.Partitions && !t.Internal && !t.Sharded; i++ {
			p, b := log.Partition{Topic: id, Index: i}, l.bindingLocked(id)
			if scans[p] = s.mu.scans[p]; scans[p] == nil || scans[p].topic != b {
				ps := l.mu.partition(p)
				scans[p] = &scan{partition: p, topic: b, adopted: ps.Adopted, probe: l.follows.Load(), cursor: newCursor(ps),
					inbox: inbox{fetched: ps.Mark, current: unixNano(l.mu.Time)}}
				if ps.Epoch > 0 && !scans[p].probe {
					scans[p].epoch, scans[p].epochEnd = int32(ps.Epoch-1), ps.Mark
				}
			}
		}
	}
	s.mu.scans = scans
	signal(s.wake)
}

// reset drops all scans with their fetched batches, and starts them again at the offsets that __commits has recorded.
func (s *scanner) reset() {
	s.mu.Lock()
	s.mu.scans = nil
	s.mu.Unlock()
	s.follow()
}

func (s *scanner) get(p log.Partition) *scan {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.scans[p]
}

// of returns the scans of topics; without topics, all.
func (s *scanner) of(topics ...log.TopicID) (out []*scan) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(topics) == 0 {
		return slices.Collect(maps.Values(s.mu.scans))
	}
	for _, id := range topics {
		for p := (log.Partition{Topic: id}); s.mu.scans[p] != nil; p.Index++ {
			out = append(out, s.mu.scans[p])
		}
	}
	return out
}

// state returns a copy of a scan's inbox.
func (s *scanner) state(c *scan) inbox {
	s.mu.Lock()
	defer s.mu.Unlock()
	return c.inbox
}

// watched returns the offset after the last record that the scanner has seen in __commits, markers aside.
func (s *scanner) watched() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.written
}

// lagging reports whether the cluster has more than was fetched.
func (in *inbox) lagging() bool { return in.high > in.fetched }

// run keeps a fetch open at each broker until ctx ends.
func (s *scanner) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	busy, done := map[int32]bool{}, make(chan int32)
	again := time.NewTicker(scanWait)
	defer again.Stop()
	for {
		wanted, wait := s.wanted()
		for broker, scans := range s.byLeader(ctx, wanted) {
			if busy[broker] {
				continue
			}
			busy[broker] = true
			wg.Go(func() {
				_ = s.fetch(ctx, s.log.cluster.poller, broker, scans, wait) // each scan keeps its fault
				select {
				case done <- broker:
				case <-ctx.Done():
				}
			})
		}
		select {
		case broker := <-done:
			delete(busy, broker)
		case <-s.wake:
		case <-again.C:
		case <-ctx.Done():
			return
		}
	}
}

// room is how many bytes one partition may hold. The caller holds mu.
func (s *scanner) room() int {
	if s.log.follows.Load() {
		return probeBytes
	}
	return min(max(scanBytes/(len(s.mu.scans)+1), leastScan), fetchBytes)
}

// wanted returns the scans that have room, with that of __commits, and how long their fetch may wait.
func (s *scanner) wanted() (out []*scan, wait time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	out, wait = []*scan{s.log.commits}, scanWait
	now := time.Now()
	if now.Before(s.log.commits.retry) {
		out = nil
	}
	for _, c := range s.mu.scans {
		switch {
		case now.Before(c.retry):
		case c.bytes >= s.room():
			wait = backlogWait
		default:
			out = append(out, c)
			if !c.seen && c.err == nil {
				wait = 0
			}
		}
	}
	return out, wait
}

// byLeader groups scans by the brokers that have their partitions. Those without one keep the fault.
func (s *scanner) byLeader(ctx context.Context, scans []*scan) map[int32][]*scan {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	out := map[int32][]*scan{}
	for _, c := range scans {
		broker, err := s.log.cluster.leader(ctx, place{c.topic.Name, c.partition.Index})
		if err != nil {
			s.fail(c, err)
			continue
		}
		out[broker] = append(out[broker], c)
	}
	return out
}

func (s *scanner) fail(c *scan, err error) {
	if isUnknown(err) {
		signal(s.log.look)
	}
	s.log.cluster.forget(c.topic.Name)
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.err == nil {
		c.since = time.Now()
	}
	c.err, c.retry, c.trusted = err, time.Now().Add(faultPause), nil
	signal(s.log.queue.wake)
}

// fetch asks one broker once, and puts what it returns into the inboxes.
func (s *scanner) fetch(ctx context.Context, via brokers, broker int32, scans []*scan, wait time.Duration) error {
	asks, epochs := make([]ask, len(scans)), make([]int32, len(scans))
	s.mu.Lock()
	for i, c := range scans {
		epochs[i] = -1
		if c.epochEnd > 0 && c.epochEnd == c.fetched {
			epochs[i] = c.epoch
		}
		asks[i] = ask{topic: c.topic, partition: c.partition.Index, offset: c.fetched, maxBytes: int32(max(s.room()-c.bytes, 1))}
	}
	s.mu.Unlock()
	at := time.Now()
	got, err := s.log.cluster.fetchAfter(ctx, via, broker, asks, epochs, readUncommitted, wait)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	for i, c := range scans {
		fault := err
		if err == nil && (c.probe || c == s.log.commits && s.log.follows.Load()) {
			fault = s.probed(c, asks[i].offset, got[i])
		} else if err == nil {
			fault = s.put(c, asks[i].offset, got[i], at)
		}
		if fault != nil {
			s.fail(c, fault)
		}
	}
	return err
}

// put takes in what a fetch from an offset returned.
func (s *scanner) put(c *scan, from int64, got fetched, at time.Time) error {
	arrivals, err := s.classify(c, from, got)
	if got.diverged >= 0 || errors.Is(got.err, kerr.OffsetOutOfRange) {
		s.mu.Lock()
		c.epochEnd = 0
		s.mu.Unlock()
	}
	if err != nil && len(arrivals) == 0 {
		return err
	}
	if c != s.log.commits {
		s.log.cut(c.partition, got.start)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	news, answered := !c.seen || c.err != nil, time.Now()
	c.seen, c.err, c.high = true, nil, max(c.high, got.end)
	for _, a := range arrivals {
		if !a.isAheadOf(c.fetched) || c.bytes >= 2*s.room() {
			continue
		}
		if a.Bytes != nil {
			c.epoch, c.epochEnd = a.LeaderEpoch, a.end
		}
		c.fetched = max(c.fetched, a.end)
		if c == s.log.commits {
			if a.what == arrivedTruncated {
				s.lostCommits.Store(true)
			} else if a.Bytes != nil && !a.Control() {
				s.mu.written, news = a.end, true
			} else {
				signal(s.marked)
			}
			continue
		}
		if a.what != arrivedOwn {
			c.foreign = a.end
		}
		a.at, a.unread = answered, answered.Sub(c.current)
		c.arrivals, c.bytes, news = append(c.arrivals, a), c.bytes+len(a.Bytes), true
	}
	if !c.lagging() {
		c.current = at
	}
	if errors.Is(got.err, kerr.OffsetOutOfRange) {
		c.retry = at.Add(faultPause)
	}
	if news {
		signal(s.log.queue.wake)
	}
	return nil
}

// classify turns a fetch from an offset into arrivals.
func (s *scanner) classify(c *scan, from int64, got fetched) (out []arrival, err error) {
	switch {
	case errors.Is(got.err, kerr.OffsetOutOfRange) && got.start > from:
		return []arrival{{base: from, end: got.start, what: arrivedCut}}, nil
	case errors.Is(got.err, kerr.OffsetOutOfRange) && got.end < from:
		return []arrival{{base: got.end, end: from, what: arrivedTruncated}}, nil
	case got.err != nil:
		return nil, got.err
	case got.diverged >= 0 && got.diverged < from:
		return []arrival{{base: got.diverged, end: from, what: arrivedTruncated}}, nil
	}
	batches, err := wholeBatches(got.data)
	var it record.Iterator
	for _, b := range batches {
		a := arrival{Batch: b, base: max(b.BaseOffset, from), end: b.LastOffset() + 1}
		switch {
		case a.end <= from:
			continue
		case b.BaseOffset >= c.adopted && s.log.ours(b):
			a.what = arrivedOwn
		case c != s.log.commits && !readable(&it, b):
			a.what = arrivedUnreadable
		}
		if a.base > from || a.what != arrivedOwn && isThinned(b) {
			out = append(out, arrival{base: from, end: a.base, what: arrivedCompacted})
		}
		out, from = append(out, a), a.end
	}
	return out, err
}

// isThinned reports whether compaction has removed records from a batch, which then has fewer records than offsets.
func isThinned(b record.Batch) bool { return !b.Control() && b.Count < b.Offsets() }

// head returns a scan's first arrival that its cursor has not passed.
func (s *scanner) head(c *scan) (a arrival, ok bool, in inbox) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(c.arrivals) > 0 {
		if a = c.arrivals[0]; a.isAheadOf(c.next) {
			return a, true, c.inbox
		}
		s.popLocked(c)
	}
	return arrival{}, false, c.inbox
}

// pop removes a scan's first arrival.
func (s *scanner) pop(c *scan) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.popLocked(c)
}

func (s *scanner) popLocked(c *scan) {
	full := c.bytes >= s.room()
	c.bytes -= len(c.arrivals[0].Bytes)
	c.arrivals[0], c.arrivals = arrival{}, c.arrivals[1:]
	if full && c.bytes < s.room() {
		signal(s.wake)
	}
}

// passed advances a partition's cursor past our ordered records. awaits is set if they were pieces (refPiece), whose marker must be
// recorded in __commits when it is found.
func (s *scanner) passed(p log.Partition, end int64, awaits bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.mu.scans[p]; c != nil {
		c.next, c.noted, c.afterOwn, c.awaits, c.fetched = end, end+1, true, awaits, max(c.fetched, end)
		c.lastEpoch, c.doubtsOwn = 0, false
	}
}

// progress returns how far each partition is ordered. It is for the writer.
func (s *scanner) progress() map[log.Partition]int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := map[log.Partition]int64{}
	for p, c := range s.mu.scans {
		if c.next > c.published {
			out[p], c.published = c.next, c.next
		}
	}
	return out
}

// behind reports whether an append to a partition must wait for its backlog. Errors: why it cannot be read. It is for the writer.
func (s *scanner) behind(p log.Partition) (bool, error) {
	c := s.get(p)
	if c == nil {
		return false, nil
	}
	in := s.state(c)
	if err := s.log.unreadable(c.topic, in.err); err != nil {
		return false, err
	}
	hasBacklog := in.lagging() && in.high-in.fetched > 1
	return in.err != nil || hasBacklog || c.hold != nil, nil
}
