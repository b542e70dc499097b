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
	// The first background verification of all segments begins firstScrub after the server's start, and each later one begins scrubPause after the
	// previous one has ended. It sleeps for scrubSleep after every scrubChunkBytes, and so reads 8 MiB/s, or 700 GB a day.
	firstScrub, scrubPause      = 10 * time.Minute, 24 * time.Hour
	scrubChunkBytes, scrubSleep = 1 << 20, 125 * time.Millisecond

	// batchesMethod names the call by which a cluster member fetches batches from another member to repair a segment. The response is one flag
	// byte, followed by the batches. The flag is 1 if compaction has not changed those batches.
	batchesMethod   = "log.Batches"
	maxBatchesBytes = 1 << 20
	batchesTimeout  = time.Minute
	// A member looks for damage to repair every repairInterval. After each failure it waits twice as long, up to maxRepairInterval.
	repairInterval, maxRepairInterval = time.Second, 5 * time.Minute
)

// Verify checks every segment without throttling, and returns the error of the first damage that it finds. Afterwards, Damages lists every damaged
// partition.
func (b *Broker) Verify(ctx context.Context) error {
	return b.verifyAll(ctx, func(int) error { return ctx.Err() })
}

// scrub verifies all segments slowly and repeatedly, so that damage is found while other copies are still sound.
func (b *Broker) scrub(ctx context.Context) {
	pause := firstScrub
	read := 0 // the bytes read since the last sleep
	for clock.Sleep(ctx, pause) {
		pause = scrubPause
		_ = b.verifyAll(ctx, func(size int) error { // The error is ignored, because verifyAll also records the damage for Broker.Damages.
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
					// Survey reads the records' timestamps while the file is in the page cache, so that a later seek by time need not read them.
					err = store.Survey(ctx, s.Base)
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

// serveBatches returns the batches from a requested offset on, to a cluster member that is repairing its segment. batchesMethod describes the
// response.
func (b *Broker) serveBatches(_ context.Context, request []byte) ([]byte, error) {
	var r batchesRequest
	if err := json.Unmarshal(request, &r); err != nil {
		return nil, errs.New(errs.Invalid, "invalid request for batches: %w", err)
	}
	store := b.durable.store(r.Partition)
	// This member has no segments of the partition, so the response is the flag byte without batches.
	if store == nil {
		return []byte{0}, nil
	}
	batches, err := store.Read(r.Offset, maxBatchesBytes, nil)
	// This member's copy is damaged too, but perhaps only after the first batch.
	if errs.Is(b.durable.noteDamage(r.Partition, r.Offset, err), errs.Corrupt) {
		batches, err = store.Read(r.Offset, 1, nil) // This limit returns the first batch alone.
	}
	if err != nil {
		return nil, err
	}
	// The test follows the read, because a compaction in between can only raise store.Whole, the first offset that no compaction has touched.
	if r.Offset >= store.Whole() {
		return append([]byte{1}, batches...), nil
	}
	return append([]byte{0}, batches...), nil
}

// repairDamage repairs a member's damaged segments from the other members, until ctx ends.
func (b *Broker) repairDamage(ctx context.Context) {
	backoff := clock.Backoff{First: repairInterval, Longest: maxRepairInterval}
	for backoff.Sleep(ctx) {
		b.Damages() // The call is made for its side effect: it forgets the damage in segments that have been removed.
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
	// The segment that is known to be damaged comes first, so that a repair that keeps failing does not read all other segments each time.
	for _, s := range infos {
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
	// The other members are tried in turn, for as long as the segment is still corrupt.
	for _, m := range b.Members() {
		if !errs.Is(err, errs.Corrupt) || m.ID == role.Self {
			continue
		}
		// An error is ignored, because the next member may have the batches that this one lacks.
		_ = store.Repair(base, func(offset int64) ([]byte, bool, error) {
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

// openSegments opens a partition's segments. Missing or short files are normally an error. A cluster member with peers instead pads those files and
// records the damage, so that it can repair them from its peers once it runs.
func (b *Broker) openSegments(p log.Partition, state segment.State, m *membership) (*segment.Store, error) {
	options := b.opts.segments(b.dirs, p)
	store, damage := segment.Open(options, state)
	// Only damage can be repaired, and only on a cluster member (m is not nil) that can call its peers.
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
