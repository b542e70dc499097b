package kafka

import (
	"cmp"
	"context"
	"math"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/group"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/share"
)

// maxPlaces bounds the places of all share groups together: each takes some hundred bytes of memory, and a record.
const maxPlaces = 1_000_000

// maxGroupName bounds the names of share groups, and of their members: it is what a record's key has room for.
const maxGroupName = math.MaxInt16

// shares drives the places of share groups in partitions (KIP-932): it gives them time, and makes durable what members say.
type shares struct {
	log         Log
	catalog     Catalog
	clock       clock.Clock
	coordinator *coordinator
	limits      share.Limits // where a group has no settings of its own
	report      func(error)  // hears of what could not be forgotten
	// waken tells run that there may be something to do again.
	waken chan struct{}

	mu struct {
		sync.Mutex
		places map[string]map[log.Partition]*place // by group
		count  int                                 // of places
		// busy are the places with locks that will end, or with changes that no record has.
		busy map[*place]struct{}
	}
}

// placeOf says whose place it is, and where.
type placeOf struct {
	group     string
	partition log.Partition
}

// place is a group's place in a partition.
type place struct {
	*share.Partition
	of placeOf
	// at is the log offset of the newest record that is durable; -1: there is none yet, and nothing is given out.
	at      int64
	changed bool // since the newest record
	gone    bool // its record says that there is no such place
	// waiting are those who want records and found none.
	waiting map[chan<- struct{}]struct{}
	// size is what a record took, in bytes, as they were found last.
	size int
}

func newPlace(of placeOf, start int64) *place {
	return &place{of: of, Partition: share.New(start), at: -1}
}

// put adds a place, or takes another's place. The caller holds mu.
func (s *shares) put(p *place) {
	of := s.mu.places[p.of.group]
	if of == nil {
		of = map[log.Partition]*place{}
		s.mu.places[p.of.group] = of
	}
	if of[p.of.partition] == nil {
		s.mu.count++
	}
	of[p.of.partition] = p
}

// drop takes a place out. The caller holds mu.
func (s *shares) drop(of placeOf) {
	p := s.mu.places[of.group][of.partition]
	if p == nil {
		return
	}
	s.mu.count--
	delete(s.mu.busy, p)
	delete(s.mu.places[of.group], of.partition)
	if len(s.mu.places[of.group]) == 0 {
		delete(s.mu.places, of.group)
	}
}

// openShares replays the places of __share_group_state.
func openShares(ctx context.Context, o Options, c *coordinator) (*shares, error) {
	s := &shares{log: o.Log, catalog: o.Catalog, clock: o.Clock, coordinator: c, limits: o.Share, report: o.Report, waken: make(chan struct{}, 1)}
	s.mu.places, s.mu.busy = map[string]map[log.Partition]*place{}, map[*place]struct{}{}
	if !o.leads() {
		return s, nil
	}
	if err := replay(ctx, o.Log, log.ShareTopic, s.load); err != nil {
		return nil, err
	}
	for name := range s.mu.places {
		c.mu.machine.Keep(name)
	}
	return s, nil
}

// run ends locks, records what nobody waits for, and forgets what topics have taken with them, until ctx ends.
func (s *shares) run(ctx context.Context) {
	ticker, check := time.NewTicker(beat), time.NewTicker(offsetsCheck)
	defer ticker.Stop()
	defer check.Stop()
	for busy := false; ; {
		var beats <-chan time.Time
		if busy {
			beats = ticker.C
		}
		select {
		case <-ctx.Done():
			return
		case <-s.waken:
			busy = true
		case <-beats:
			busy = s.tick(ctx)
		case <-check.C:
			if err := s.sweep(ctx); err != nil && ctx.Err() == nil {
				s.report(errs.New(errs.KindOf(err), "kafka: removing share group offsets of dropped topics, retrying in %v: %w", offsetsCheck, err))
			}
		}
	}
}

// tick ends the locks whose time has come, and reports whether there is anything left to wait for.
func (s *shares) tick(ctx context.Context) bool {
	now := s.clock.Now()
	changed, err := s.change(ctx, func() (changed []*place) {
		for p := range s.mu.busy {
			if s.mu.places[p.of.group][p.of.partition] != p {
				delete(s.mu.busy, p) // somebody was at it who had found it before it went
				continue
			}
			if p.Expire(now, s.settings(p.of.group).Limits) {
				p.news()
			}
			if p.changed {
				changed = append(changed, p)
			} else if p.Wake().IsZero() {
				delete(s.mu.busy, p)
			}
		}
		return changed
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil { // nobody waits for it: the next record will do
		for _, p := range changed {
			p.changed = true
		}
	}
	return len(s.mu.busy) > 0
}

// news marks a share group's state in a partition as changed, and wakes the requests that wait for records of that partition.
func (p *place) news() {
	p.changed = true
	for to := range p.waiting {
		select {
		case to <- struct{}{}:
		default:
		}
	}
}

// stir has run look after a place. The caller holds mu.
func (s *shares) stir(p *place) {
	s.mu.busy[p] = struct{}{}
	select {
	case s.waken <- struct{}{}:
	default:
	}
}

// change steps places, and makes those that step gives durable before it returns.
func (s *shares) change(ctx context.Context, step func() []*place) (changed []*place, err error) {
	topic, err := internalTopic(ctx, s.log, s.catalog, log.ShareTopic)
	if err != nil {
		return nil, err
	}
	changed, ticket, err := s.submit(ctx, topic, step)
	if err == nil && ticket != nil {
		err = ticket.Wait(ctx)
	}
	if err != nil {
		return changed, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, p := range changed {
		p.at = max(p.at, ticket.Offsets[0]+int64(i))
	}
	return changed, nil
}

// submit steps, and hands the records to the log under the same lock: their order is the order of the steps.
func (s *shares) submit(ctx context.Context, topic log.Topic, step func() []*place) (changed []*place, _ *log.Ticket, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if changed = step(); len(changed) == 0 {
		return nil, nil, nil
	}
	var b record.Builder
	now := s.clock.Now().UnixMilli()
	for _, p := range changed {
		p.changed = false
		var value []byte
		if !p.gone {
			value = placeValue(p.State(), now)
		}
		b.Add(now, placeKey(p.of), value)
	}
	batch, err := b.Build()
	if err != nil {
		return changed, nil, err
	}
	ticket, err := s.log.Submit(ctx, log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: batch}}})
	return changed, ticket, err
}

// begin makes the places that a group does not have yet in partitions: nothing is delivered before it is durable where they began.
func (s *shares) begin(ctx context.Context, name string, partitions []log.Partition) error {
	missing := s.missing(name, partitions)
	if len(missing) == 0 {
		return nil
	}
	if s.coordinator.describe(name).Type != group.Share {
		return &fault{kerr.UnknownTopicOrPartition, "there is no share group " + name}
	}
	starts := make([]int64, len(missing))
	for i, p := range missing {
		var err error
		if starts[i], err = s.first(p, s.settings(name)); err != nil {
			return err
		}
	}
	begun, err := s.change(ctx, func() (begun []*place) {
		for i, partition := range missing {
			p := s.mu.places[name][partition]
			if p == nil && s.mu.count < maxPlaces {
				p = newPlace(placeOf{name, partition}, starts[i])
				s.put(p)
			}
			if p != nil {
				begun = append(begun, p)
			}
		}
		return begun
	})
	if err != nil {
		return err
	}
	s.coordinator.keep(name)
	if len(begun) < len(missing) {
		return &fault{kerr.InvalidRequest, "share groups are in too many partitions"}
	}
	return nil
}

// missing returns the partitions in which a group has no place that is durable.
func (s *shares) missing(name string, partitions []log.Partition) (missing []log.Partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, partition := range partitions {
		if p := s.mu.places[name][partition]; p == nil || p.at < 0 {
			missing = append(missing, partition)
		}
	}
	return missing
}

// first is where a group begins in a partition (share.auto.offset.reset).
func (s *shares) first(p log.Partition, g groupSettings) (int64, error) {
	b, err := s.log.Bounds(p)
	switch {
	case err != nil:
		return 0, err
	case g.reset == resetEarliest:
		return b.Start, nil
	case g.reset == resetLatest:
		return g.end(b), nil
	}
	offset, _, err := s.log.OffsetForTime(p, s.clock.Now().Add(-g.since).UnixMilli())
	if err != nil || offset >= 0 {
		return max(offset, b.Start), err
	}
	return g.end(b), nil
}

// look is where to look for records that a group may be given: from one offset to another, and about how many bytes one takes.
type look struct {
	place    *place
	from, to int64
	size     int
}

// next reports where to look for records of a partition; false: there are none to be had now.
func (s *shares) next(of placeOf, g groupSettings) (l look, ok bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.mu.places[of.group][of.partition]
	if p == nil || p.at < 0 {
		return look{}, false, nil
	}
	b, err := s.log.Bounds(of.partition) // under the lock: nobody has been given what comes later
	if err != nil {
		return look{}, false, err
	}
	if p.Expire(s.clock.Now(), g.Limits) {
		p.news()
		s.stir(p)
	}
	p.Trim(b.Start)
	from, ok := p.Next(g.Limits)
	if from > b.End { // a restore has taken the log back
		p.Partition = share.New(b.End)
		return look{}, false, nil
	}
	l = look{p, from, g.end(b), p.size}
	return l, ok && l.from < l.to, nil
}

// acquire gives a member what it gets of the batches that were found, so many bytes of them.
func (s *shares) acquire(p *place, from int64, found []share.Batch, size int, want share.Want, g groupSettings) []share.Delivery {
	s.mu.Lock()
	defer s.mu.Unlock()
	p.size = size / int(found[len(found)-1].Last-found[0].First+1)
	got := p.Acquire(s.clock.Now(), from, found, want, g.Limits)
	s.stir(p)
	return got
}

// acked is what a member says of the records of one partition, and what came of it.
type acked struct {
	partition log.Partition
	acks      []share.Ack
	err       error
}

// acknowledge takes in what a member says, each partition's for itself, and returns when it is durable. Where that fails it holds all the
// same, as far as the server lives: the next record of the place brings it.
func (s *shares) acknowledge(ctx context.Context, who sharer, said []*acked) {
	changed, err := s.change(ctx, func() (changed []*place) {
		has := map[*place]bool{} // a member may name a partition many times
		now, limits := s.clock.Now(), s.settings(who.group).Limits
		for _, a := range said {
			p := s.mu.places[who.group][a.partition]
			if p == nil {
				a.err = kerr.UnknownTopicOrPartition
			} else if a.err = p.Acknowledge(now, who.member, a.acks, limits); a.err == nil && !has[p] {
				has[p], changed = true, append(changed, p)
			}
		}
		for _, p := range changed {
			p.news()
		}
		return changed
	})
	if err == nil {
		return
	}
	for _, a := range said {
		a.err = cmp.Or(a.err, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range changed {
		p.changed = true
		s.stir(p)
	}
}

// release frees what a member has in partitions.
func (s *shares) release(who sharer, partitions []log.Partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	limits := s.settings(who.group).Limits
	for _, partition := range partitions {
		if p := s.mu.places[who.group][partition]; p != nil && p.Release(who.member, limits) {
			p.news()
			s.stir(p)
		}
	}
}

// notify sends on to when a group may have records to give out again in any of the partitions, until cancel.
func (s *shares) notify(name string, partitions []log.Partition, to chan<- struct{}) (cancel func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var places []*place
	for _, partition := range partitions {
		if p := s.mu.places[name][partition]; p != nil {
			if p.waiting == nil {
				p.waiting = map[chan<- struct{}]struct{}{}
			}
			p.waiting[to] = struct{}{}
			places = append(places, p)
		}
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, p := range places {
			delete(p.waiting, to)
		}
	}
}
