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

// This file keeps the delivery state of share groups (KIP-932). A share-partition is the state of one group in one partition:
// its start offset, and which later records are locked or finished. share.Partition is its state machine.
//
// Every step of a share-partition runs under shareCoordinator.mu. A change is saved as a snapshot of the whole share-partition
// (share_records.go), which is submitted under the same lock, so the log has the snapshots in order. Acknowledgements wait until their
// snapshot is durable. Expired and released locks are saved in the background by run. No record is delivered before the share-partition's
// first snapshot is durable.

// maxSharePartitions bounds the share-partitions of all share groups together. Each takes a few hundred bytes of memory, and a record in the log.
const maxSharePartitions = 1_000_000

// maxGroupName bounds the names of share groups and of their members. The key of a snapshot stores the group name's length in 16 bits.
const maxGroupName = math.MaxInt16

// shareCoordinator drives the share-partitions of all share groups: it expires their locks, and makes their changes durable.
type shareCoordinator struct {
	log         Log
	catalog     Catalog
	clock       clock.Clock
	coordinator *coordinator
	limits      share.Limits // the defaults for groups that set no limits
	report      func(error)  // receives the errors of sweep
	// wake tells run that a share-partition has become busy.
	wake chan struct{}

	mu struct {
		sync.Mutex
		partitions map[string]map[log.Partition]*sharePartition // by group
		count      int                                          // of share-partitions
		// busy are the share-partitions that have locks which will expire, or changes that are not saved yet.
		busy map[*sharePartition]struct{}
	}
}

// shareKey identifies a share-partition by its group and partition.
type shareKey struct {
	group     string
	partition log.Partition
}

// sharePartition is the delivery state of one share group in one partition.
type sharePartition struct {
	*share.Partition
	key shareKey
	// snapshotOffset is the log offset of the newest durable snapshot. While it is -1 there is none, and no record is delivered.
	snapshotOffset int64
	changed        bool // since the newest snapshot
	isDeleted      bool // the share-partition is deleted, and is saved as a tombstone
	// waiting has the channels of the fetches that have found no records and wait for some.
	waiting map[chan<- struct{}]struct{}
	// avgRecordBytes is the average size of a record in the last read, in bytes. It determines the size of the next read.
	avgRecordBytes int
}

func newSharePartition(of shareKey, start int64) *sharePartition {
	return &sharePartition{key: of, Partition: share.New(start), snapshotOffset: -1}
}

// put adds a share-partition, or replaces the share-partition of the same group and partition. The caller holds mu.
func (s *shareCoordinator) put(p *sharePartition) {
	of := s.mu.partitions[p.key.group]
	if of == nil {
		of = map[log.Partition]*sharePartition{}
		s.mu.partitions[p.key.group] = of
	}
	if of[p.key.partition] == nil {
		s.mu.count++
	}
	of[p.key.partition] = p
}

// drop removes from memory the delivery state of one share group in one partition. The caller holds mu.
func (s *shareCoordinator) drop(of shareKey) {
	p := s.mu.partitions[of.group][of.partition]
	if p == nil {
		return
	}
	s.mu.count--
	delete(s.mu.busy, p)
	delete(s.mu.partitions[of.group], of.partition)
	if len(s.mu.partitions[of.group]) == 0 {
		delete(s.mu.partitions, of.group)
	}
}

// openShares replays the share-partitions of __share_group_state.
func openShares(ctx context.Context, o Options, c *coordinator) (*shareCoordinator, error) {
	s := &shareCoordinator{log: o.Log, catalog: o.Catalog, clock: o.Clock, coordinator: c, limits: o.Share, report: o.Report, wake: make(chan struct{}, 1)}
	s.mu.partitions, s.mu.busy = map[string]map[log.Partition]*sharePartition{}, map[*sharePartition]struct{}{}
	if !o.leads() {
		return s, nil
	}
	if err := replay(ctx, o.Log, log.ShareTopic, s.load); err != nil {
		return nil, err
	}
	for name := range s.mu.partitions {
		c.mu.machine.Keep(name)
	}
	return s, nil
}

// run expires locks, saves the changes that no request waits for, and deletes the share-partitions of dropped topics, until ctx ends.
func (s *shareCoordinator) run(ctx context.Context) {
	ticker, check := time.NewTicker(tickInterval), time.NewTicker(offsetsCheckInterval)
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
		case <-s.wake:
			busy = true
		case <-beats:
			busy = s.tick(ctx)
		case <-check.C:
			if err := s.sweep(ctx); err != nil && ctx.Err() == nil {
				s.report(errs.New(errs.KindOf(err), "kafka: removing share group offsets of dropped topics, retrying in %v: %w", offsetsCheckInterval, err))
			}
		}
	}
}

// tick expires locks and saves the changed share-partitions. It reports whether any share-partition is still busy.
func (s *shareCoordinator) tick(ctx context.Context) bool {
	now := s.clock.Now()
	changed, err := s.change(ctx, func() (changed []*sharePartition) {
		for p := range s.mu.busy {
			if s.mu.partitions[p.key.group][p.key.partition] != p {
				delete(s.mu.busy, p) // a fetch has marked the share-partition as busy after it was dropped or replaced
				continue
			}
			if p.Expire(now, s.settings(p.key.group).Limits) {
				p.markChanged()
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
	if err != nil { // No request waits for this save, so a later tick tries again.
		for _, p := range changed {
			p.changed = true
		}
	}
	return len(s.mu.busy) > 0
}

// markChanged marks a share-partition as changed, and wakes the fetches that wait for its records.
func (p *sharePartition) markChanged() {
	p.changed = true
	for to := range p.waiting {
		select {
		case to <- struct{}{}:
		default:
		}
	}
}

// markBusy makes run tick a share-partition until it has no locks and no unsaved changes. The caller holds mu.
func (s *shareCoordinator) markBusy(p *sharePartition) {
	s.mu.busy[p] = struct{}{}
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// change calls step under mu, and returns once the share-partitions that step returns are durable.
func (s *shareCoordinator) change(ctx context.Context, step func() []*sharePartition) (changed []*sharePartition, err error) {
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
		p.snapshotOffset = max(p.snapshotOffset, ticket.Offsets[0]+int64(i))
	}
	return changed, nil
}

// submit calls step and submits the snapshots under the same lock, so the log has them in the order of the steps.
func (s *shareCoordinator) submit(ctx context.Context, topic log.Topic, step func() []*sharePartition) (changed []*sharePartition, _ *log.Ticket, _ error) {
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
		if !p.isDeleted {
			value = encodeShareSnapshot(p.State(), now)
		}
		b.Add(now, encodeShareKey(p.key), value)
	}
	batch, err := b.Build()
	if err != nil {
		return changed, nil, err
	}
	ticket, err := s.log.Submit(ctx, log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: batch}}})
	return changed, ticket, err
}

// ensurePartitions creates the share-partitions that a group lacks in some partitions, and waits until they are durable. If the start offset
// were lost in a crash, a group that starts at the latest offset would skip the records produced in between.
func (s *shareCoordinator) ensurePartitions(ctx context.Context, name string, partitions []log.Partition) error {
	missing := s.missing(name, partitions)
	if len(missing) == 0 {
		return nil
	}
	if s.coordinator.describe(name).Type != group.Share {
		return &codedError{kerr.UnknownTopicOrPartition, "there is no share group " + name}
	}
	starts := make([]int64, len(missing))
	for i, p := range missing {
		var err error
		if starts[i], err = s.initialOffset(p, s.settings(name)); err != nil {
			return err
		}
	}
	begun, err := s.change(ctx, func() (begun []*sharePartition) {
		for i, partition := range missing {
			p := s.mu.partitions[name][partition]
			if p == nil && s.mu.count < maxSharePartitions {
				p = newSharePartition(shareKey{name, partition}, starts[i])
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
	s.coordinator.retainGroup(name)
	if len(begun) < len(missing) {
		return &codedError{kerr.InvalidRequest, "share groups are in too many partitions"}
	}
	return nil
}

// missing returns the partitions in which a group has no share-partition that is durable.
func (s *shareCoordinator) missing(name string, partitions []log.Partition) (missing []log.Partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, partition := range partitions {
		if p := s.mu.partitions[name][partition]; p == nil || p.snapshotOffset < 0 {
			missing = append(missing, partition)
		}
	}
	return missing
}

// initialOffset returns the offset at which a group starts in a new partition, according to share.auto.offset.reset.
func (s *shareCoordinator) initialOffset(p log.Partition, g groupSettings) (int64, error) {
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

// readRange is the range of offsets [from, to) in which a fetch looks for available records. size is the estimated size of one record.
type readRange struct {
	state    *sharePartition
	from, to int64
	size     int
}

// nextReadRange returns where to look for available records of a share-partition. ok is false if none can be acquired now.
func (s *shareCoordinator) nextReadRange(of shareKey, g groupSettings) (l readRange, ok bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.mu.partitions[of.group][of.partition]
	if p == nil || p.snapshotOffset < 0 {
		return readRange{}, false, nil
	}
	b, err := s.log.Bounds(of.partition) // The bounds are read under the lock, so no member has acquired a record beyond them.
	if err != nil {
		return readRange{}, false, err
	}
	if p.Expire(s.clock.Now(), g.Limits) {
		p.markChanged()
		s.markBusy(p)
	}
	p.Trim(b.Start)
	from, ok := p.Next(g.Limits)
	if from > b.End { // a restore from a backup has shortened the log
		p.Partition = share.New(b.End)
		return readRange{}, false, nil
	}
	l = readRange{p, from, g.end(b), p.avgRecordBytes}
	return l, ok && l.from < l.to, nil
}

// acquire locks, for a member, the available records of the batches in found, and returns them. size is the total size of those batches.
func (s *shareCoordinator) acquire(p *sharePartition, from int64, found []share.Batch, size int, want share.Want, g groupSettings) []share.Delivery {
	s.mu.Lock()
	defer s.mu.Unlock()
	p.avgRecordBytes = size / int(found[len(found)-1].Last-found[0].First+1)
	got := p.Acquire(s.clock.Now(), from, found, want, g.Limits)
	s.markBusy(p)
	return got
}

// partitionAcks is a member's acknowledgements for one partition, and their outcome.
type partitionAcks struct {
	partition log.Partition
	acks      []share.Ack
	err       error
}

// acknowledge applies a member's acknowledgements, independently for each partition, and returns when they are durable. If saving fails,
// they get the error but stay in effect in memory, and the next snapshot of the share-partition includes them.
func (s *shareCoordinator) acknowledge(ctx context.Context, who shareMemberID, allAcks []*partitionAcks) {
	changed, err := s.change(ctx, func() (changed []*sharePartition) {
		has := map[*sharePartition]bool{} // a member may name a partition many times
		now, limits := s.clock.Now(), s.settings(who.group).Limits
		for _, a := range allAcks {
			p := s.mu.partitions[who.group][a.partition]
			if p == nil {
				a.err = kerr.UnknownTopicOrPartition
			} else if a.err = p.Acknowledge(now, who.member, a.acks, limits); a.err == nil && !has[p] {
				has[p], changed = true, append(changed, p)
			}
		}
		for _, p := range changed {
			p.markChanged()
		}
		return changed
	})
	if err == nil {
		return
	}
	for _, a := range allAcks {
		a.err = cmp.Or(a.err, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range changed {
		p.changed = true
		s.markBusy(p)
	}
}

// release unlocks the records that a member has acquired in some partitions.
func (s *shareCoordinator) release(who shareMemberID, partitions []log.Partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	limits := s.settings(who.group).Limits
	for _, partition := range partitions {
		if p := s.mu.partitions[who.group][partition]; p != nil && p.Release(who.member, limits) {
			p.markChanged()
			s.markBusy(p)
		}
	}
}

// notify sends on the given channel whenever records of the group may have become available in one of the partitions, until cancel is
// called.
func (s *shareCoordinator) notify(name string, partitions []log.Partition, to chan<- struct{}) (cancel func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var places []*sharePartition
	for _, partition := range partitions {
		if p := s.mu.partitions[name][partition]; p != nil {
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
