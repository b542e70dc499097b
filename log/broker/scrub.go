package broker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/raft"
	"github.com/miracledb/miracledb/log/segment"
)

// This file finds and repairs damage in segments. The scrubber reads all segments slowly in the background and verifies their checksums. On a
// member of a cluster, repairDamage then replaces the damaged batches with copies that it fetches from the other members.

const (
	// The background pass over all segments begins firstScrub after the start, and again scrubPause after it has ended. It reads scrubChunkBytes
	// bytes and then rests for scrubSleep: 8 MiB/s, or 700 GB a day.
	firstScrub, scrubPause      = 10 * time.Minute, 24 * time.Hour
	scrubChunkBytes, scrubSleep = 1 << 20, 125 * time.Millisecond

	// batchesMethod is the peer call by which a member fetches batches to repair a segment. The answer is one byte, which is 1 if compaction
	// has not changed the batches (original in segment.Replica), followed by the batches.
	batchesMethod   = "log.Batches"
	maxBatchesBytes = 1 << 20
	batchesTimeout  = time.Minute
	// A member looks for damage to repair every repairInterval. After each failure it waits twice as long, up to maxRepairInterval.
	repairInterval, maxRepairInterval = time.Second, 5 * time.Minute
)

// Verify reads every segment at full speed, and returns the first damage. Damages lists all of it afterwards.
func (b *Broker) Verify(ctx context.Context) error {
	return b.verifyAll(ctx, func(int) error { return ctx.Err() })
}

// scrub verifies all segments slowly and repeatedly, so that damage is found while other copies are still sound.
func (b *Broker) scrub(ctx context.Context) {
	pause := firstScrub
	read := 0 // bytes since the last rest
	for clock.Sleep(ctx, pause) {
		pause = scrubPause
		_ = b.verifyAll(ctx, func(size int) error { // Damages has what it finds
			read += size
			for read >= scrubChunkBytes {
				read -= scrubChunkBytes
				clock.Sleep(ctx, scrubSleep)
			}
			return ctx.Err()
		})
	}
}

func (b *Broker) verifyAll(ctx context.Context, pace func(size int) error) (first error) {
	for _, t := range b.Topics() {
		for i := range t.Partitions {
			p := log.Partition{Topic: t.ID, Index: i}
			store := b.durable.store(p)
			if store == nil {
				continue
			}
			infos, _ := store.Segments()
			for _, s := range infos {
				err := store.Verify(s.Base, pace)
				if err == nil {
					err = store.Survey(ctx, s.Base) // while the file is in the page cache, so that no seek has to wait for it
				}
				if ctx.Err() != nil {
					return ctx.Err()
				}
				noteDamageErr := b.durable.noteDamage(p, s.Base, err)
				first = cmp.Or(first, noteDamageErr)
			}
		}
	}
	return first
}

type batchesRequest struct {
	Partition log.Partition `json:"partition"`
	Offset    int64         `json:"offset"`
}

// serveBatches answers batchesMethod.
func (b *Broker) serveBatches(_ context.Context, request []byte) ([]byte, error) {
	var r batchesRequest
	if err := json.Unmarshal(request, &r); err != nil {
		return nil, errs.New(errs.Invalid, "invalid request for batches: %w", err)
	}
	store := b.durable.store(r.Partition)
	if store == nil {
		return []byte{0}, nil
	}
	batches, err := store.Read(r.Offset, maxBatchesBytes, nil)
	if errs.Is(b.durable.noteDamage(r.Partition, r.Offset, err), errs.Corrupt) { // the damage may be in a later batch
		batches, err = store.Read(r.Offset, 1, nil) // This limit returns the first batch alone.
	}
	if err != nil {
		return nil, err
	}
	if r.Offset >= store.Whole() { // checked after the read, since compaction only raises it
		return append([]byte{1}, batches...), nil
	}
	return append([]byte{0}, batches...), nil
}

// repairDamage repairs a member's damaged segments from the other members, until ctx ends.
func (b *Broker) repairDamage(ctx context.Context) {
	backoff := clock.Backoff{First: repairInterval, Longest: maxRepairInterval}
	for backoff.Sleep(ctx) {
		b.Damages() // forgets the damage in files that are gone
		d := &b.durable.damages
		d.Lock()
		found := maps.Clone(d.found)
		d.Unlock()
		failed := false
		for p, damage := range found {
			if b.repairPartition(ctx, p, damage.offset) != nil {
				failed = true
				damage.FailedRepairs++
				d.Lock()
				d.found[p] = damage
				d.Unlock()
				continue
			}
			d.Lock()
			delete(d.found, p)
			d.Unlock()
			if t, ok := b.TopicByID(p.Topic); ok && b.opts.Repaired != nil {
				b.repairing.Lock()
				b.opts.Repaired(t.Name, p.Index, damage.Err)
				b.repairing.Unlock()
			}
		}
		if !failed {
			backoff.Reset()
		}
	}
}

// repairPartition repairs the segments of a partition, and returns nil if all are then intact. The segment that holds offset is known to be
// damaged.
func (b *Broker) repairPartition(ctx context.Context, p log.Partition, offset int64) (err error) {
	store := b.durable.store(p)
	if store == nil {
		return nil
	}
	infos, _ := store.Segments()
	for _, s := range infos { // the damaged segment first, so that a hopeless repair does not read all the others each time
		if s.Base <= offset && offset < s.Next {
			if err := b.repairSegment(ctx, p, store, s.Base); err != nil {
				return err
			}
		}
	}
	for _, s := range infos {
		err = errors.Join(err, b.repairSegment(ctx, p, store, s.Base))
	}
	return err
}

func (b *Broker) repairSegment(ctx context.Context, p log.Partition, store *segment.Store, base int64) error {
	verify := func() error { return store.Verify(base, func(int) error { return ctx.Err() }) }
	err := verify()
	role, _ := b.Role()
	for _, m := range b.Members() {
		if !errs.Is(err, errs.Corrupt) || m.ID == role.Self {
			continue
		}
		_ = store.Repair(base, func(offset int64) ([]byte, bool, error) { // the next member may have what this one lacks
			asking, cancel := context.WithTimeout(ctx, batchesTimeout)
			defer cancel()
			request, _ := json.Marshal(batchesRequest{p, offset})
			answer, err := b.opts.Cluster.Peers.Call(asking, m.Addresses.Cluster, batchesMethod, request)
			if err != nil || len(answer) == 0 {
				return nil, false, err
			}
			return answer[1:], answer[0] == 1, nil
		})
		err = verify()
	}
	return err
}

// openSegments opens a partition. A member that can ask others opens it although files are missing or short, and repairs them when it runs.
func (b *Broker) openSegments(p log.Partition, state segment.State, m *membership) (*segment.Store, error) {
	options := b.opts.segments(b.dirs, p)
	store, damage := segment.Open(options, state)
	if !errs.Is(damage, errs.Corrupt) || m == nil || b.opts.Cluster.Peers == nil {
		return store, damage
	}
	if _, _, members, _ := raft.Describe(m.Checkpoint); len(members) < 2 {
		return nil, damage
	}
	base, err := segment.Pad(options, state)
	if err != nil {
		return nil, errors.Join(damage, err)
	}
	_ = b.durable.noteDamage(p, base, damage)
	return segment.Open(options, state)
}
