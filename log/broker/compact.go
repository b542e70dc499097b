package broker

import (
	"context"
	"errors"
	"hash/maphash"
	"maps"
	"math"
	"strconv"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/segment"
)

// This file compacts partitions as Kafka's LogCleaner does. A partition's clean offset divides the clean part, which earlier compactions have
// compacted, from the dirty part. A compaction chooses closed segments (chooseSegments), maps each key of the dirty part to its newest offset
// (buildOffsetMap), and rewrites the segments without the older records (filterBatch). The flusher then swaps the new files in. For a table's
// topic, compact_rows.go identifies records by their rows instead of their keys.

const (
	// maxCompactionKeys bounds the keys that one compaction holds in memory, at about 40 bytes each. Records after the last key that fits wait for
	// the next compaction.
	//
	// The value must never be raised. If a transaction spans more offsets than this, an earlier compaction may have lacked room for its keys, and
	// have left records that its tombstones delete. rowCompaction keeps such tombstones, and a higher value would let it remove them.
	maxCompactionKeys = 1 << 20
	// maxMergedSegmentBytes is the size up to which small segments are merged.
	maxMergedSegmentBytes = 256 << 20
	// Compaction works for compactWorkSlice and then sleeps for as long as it worked, up to maxCompactSleep, so it uses half a processor. The slice
	// is short because Go lets a goroutine that never blocks run for 10 ms. On a busy machine, a produce request would wait that long each time it
	// passes from one goroutine to another.
	compactWorkSlice = 500 * time.Microsecond
	maxCompactSleep  = 5 * time.Millisecond
)

// compact compacts each partition of a compacted topic that has enough new records.
func (c *cleaner) compact(ctx context.Context) error {
	for _, t := range c.broker.Topics() {
		if !c.isCompacted(&t) {
			continue
		}
		for i := range t.Partitions {
			p := log.Partition{Topic: t.ID, Index: i}
			if c.damaged[p] {
				continue
			}
			err := c.compactPartition(ctx, &t, p)
			if ctx.Err() != nil {
				return ctx.Err()
			}
			c.reportUncompacted(&t, p, err)
			if errs.Is(err, errs.Corrupt) || errors.Is(err, log.ErrCorruptBatch) || errors.Is(err, log.ErrInvalidRecord) {
				// The partition is excluded from compaction, which would lose the records that are still intact. Its readers get the error.
				c.damaged[p] = true
			}
		}
	}
	maps.DeleteFunc(c.reported, func(p log.Partition, _ string) bool { return c.broker.durable.store(p) == nil })
	maps.DeleteFunc(c.fences, func(p log.Partition, _ map[int64]lastWrite) bool { return c.broker.durable.store(p) == nil })
	return nil
}

// reportUncompacted tells Options.Uncompacted why an existing partition was not compacted, unless the reason is the same as last time.
func (c *cleaner) reportUncompacted(t *log.Topic, p log.Partition, err error) {
	switch {
	case err == nil || c.broker.durable.store(p) == nil:
		delete(c.reported, p)
	case c.reported[p] != err.Error() && c.broker.opts.Uncompacted != nil:
		c.reported[p] = err.Error()
		c.broker.opts.Uncompacted(t.Name, p.Index, err)
	}
}

// compactPartition compacts one partition if its compaction is due, and replaces its old segments with the rewritten ones.
func (c *cleaner) compactPartition(ctx context.Context, t *log.Topic, p log.Partition) error {
	c.broker.rewriting.Lock()
	defer c.broker.rewriting.Unlock()
	store := c.broker.durable.store(p)
	if store == nil || !c.isCompacted(t) {
		return nil
	}
	rows, known := c.broker.opts.Rows(ctx, *t) // rows is nil for a topic that is compacted by its record keys.
	// The catalog topic is never compacted by record keys, because its keys do not say which records replace others.
	if !known || rows == nil && t.ID == log.CatalogTopicID {
		return nil
	}
	// Only closed segments are compacted, so the active segment is closed first if it has reached the age longest, in milliseconds.
	longest := min(t.Number("segment.ms"), t.Number("max.compaction.lag.ms"))
	if roll := c.broker.opts.CutRoll; t.ID == log.CatalogTopicID && roll > 0 {
		longest = min(longest, roll.Milliseconds())
	}
	if err := c.seal(ctx, store, longest); err != nil {
		return err
	}
	r := compaction{topic: t, store: store, partition: p, now: c.clock.Now(), maxKeys: c.broker.opts.roundKeys, lastSleep: time.Now()}
	infos, cleaned := store.Segments()
	// min.compaction.lag.ms is measured from each segment's newest record. Batch headers may misstate that time, so the records are read.
	if t.Number("min.compaction.lag.ms") > 0 {
		if _, err := c.broker.surveySegments(ctx, p, store, infos, math.MaxInt64); err != nil {
			return err
		}
		infos, cleaned = store.Segments()
		for i := range infos {
			infos[i].MaxTimestamp = c.broker.newestTime(&infos[i])
		}
	}
	r.cleanOffset = cleaned
	bounds, err := c.broker.Bounds(p)
	if err != nil {
		return err
	}
	// kept is the sequence of the newest append that compaction may touch. The readers that have pinned the log still need the later ones.
	kept := c.broker.removableThrough(t.ID)
	// The catalog topic is compacted only up to the Position that Options.Cut allows, and not past the drop of a topic that still has files.
	if t.ID == log.CatalogTopicID {
		kept = min(kept, c.broker.settledAt(c.broker.opts.Cut(t.ID)), c.broker.durable.beforeDropped())
	}
	if !r.chooseSegments(infos, cleaned, kept, bounds.Stable) {
		return nil
	}
	if err := c.broker.beforeRemoval(ctx, p, r.upTo); err != nil {
		return err
	}
	r.aborted, r.hasTxnRecords = record.NewAbortedCursor(c.broker, p, r.upTo), map[int64]bool{}
	// Compaction keeps each producer's last batch, or the marker that began a newer epoch. c.fences has such markers from earlier compactions.
	r.producers, r.fences = c.broker.durable.lastWrites(p), map[int64]lastWrite{}
	for id, f := range c.fences[p] {
		r.noteEpochBump(id, f)
	}
	c.fences[p] = r.fences
	// The first pass maps each key, or each row of a table, to the offset of its newest record.
	r.keys, r.seeds = map[[2]uint64]int64{}, [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}
	if rows != nil {
		r.rows = newRowCompaction(c.broker, &r, rows, bounds.Start)
		err = r.rows.buildOffsetMap(ctx)
	} else {
		err = r.buildOffsetMap(ctx)
	}
	if err != nil {
		return err
	}
	// The cached appends in memory are evicted, because readers would otherwise still get the removed records from them.
	c.broker.durable.evictBelow(p, r.upTo)
	// The second pass rewrites each group of neighboring segments into one file.
	groups := r.groups()
	for i, group := range groups {
		rewritten, err := c.rewrite(ctx, p, store, &r, group)
		if err != nil {
			return err
		}
		// The old segment files are deleted at the next checkpoint, once a snapshot that names the new file is durable.
		clean := int64(0)
		if i == len(groups)-1 {
			clean = r.upTo // The clean offset advances only with the last file, so that an interrupted compaction is repeated.
		}
		// The new file is used only if the topic is still compacted, and in the same way: either by record keys or by a table's rows.
		ok, err := c.broker.flusher.replace(ctx, store, rewritten, clean, func() bool {
			now, known := c.broker.opts.Rows(ctx, *t)
			return known && (now == nil) == (rows == nil) && c.isCompacted(t)
		})
		if err != nil {
			return err
		}
		c.broker.requestCheckpoint()
		if !ok {
			// Retention has removed the segments meanwhile, or the topic's definition has changed. The rest of this compaction is abandoned.
			return nil
		}
	}
	return nil
}

// beforeDropped returns the sequence just before the earliest drop of a topic that still has files, or math.MaxUint64 if there is none. The catalog
// topic must not be compacted beyond it. A reader of the log still gets the dropped topic's batches, so it also needs the catalog record that
// created the topic.
func (d *durable) beforeDropped() uint64 {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if dropped := d.mu.state.dropped; len(dropped) > 0 {
		return dropped[0].at.Sequence - 1
	}
	return math.MaxUint64
}

// isCompacted reports whether a topic still exists and has compaction in its cleanup.policy. It looks the topic up again, because the settings may
// change during a compaction. The catalog topic counts as compacted if Options.Cut is set.
func (c *cleaner) isCompacted(t *log.Topic) bool {
	if t.ID == log.CatalogTopicID {
		return c.broker.opts.Cut != nil
	}
	now, ok := c.broker.TopicByID(t.ID)
	_, compact := now.Cleanup()
	return ok && compact
}

// seal closes a partition's active segment if its age in milliseconds has reached the parameter longest. A segment that gets no further appends
// would otherwise stay open forever.
func (c *cleaner) seal(ctx context.Context, store *segment.Store, longest int64) error {
	infos, _ := store.Segments()
	if len(infos) == 0 {
		return nil
	}
	last := infos[len(infos)-1]
	age := c.clock.Now().UnixMilli() - last.Created/1e6
	// Nothing is done if the last segment is closed, empty or too young, or if its creation time is unknown (0).
	if last.Closed || last.Size == 0 || last.Created == 0 || age < longest {
		return nil
	}
	return c.broker.flusher.do(ctx, func() error {
		if err := store.Flush(); err != nil {
			return err
		}
		store.Seal()
		return nil
	})
}

// compaction is the state of one compaction of a partition. The algorithm is that of Kafka's LogCleaner.
type compaction struct {
	topic       *log.Topic
	store       *segment.Store
	partition   log.Partition
	now         time.Time
	lastSleep   time.Time
	cleanOffset int64          // earlier compactions have covered the offsets below it
	rows        *rowCompaction // set for a table's topic; nil if records are identified by their keys

	files []segment.Info // the segments to rewrite
	upTo  int64          // keys are collected below this offset, which becomes the clean offset
	// keys maps the hash of each key in the offsets [cleanOffset, upTo) to the offset of its last record.
	keys      map[[2]uint64]int64
	maxKeys   int // the limit of len(keys)
	seeds     [2]maphash.Seed
	producers map[int64]lastWrite // the last batch of each live producer
	fences    map[int64]lastWrite // the subset of producers whose entry is a marker that began a newer epoch
	it        record.Iterator

	aborted       *record.AbortedCursor
	hasTxnRecords map[int64]bool // the producers that still have batches of the transaction that their next marker ends
}

// throttle sleeps now and then, so that compaction uses half a processor, and returns ctx.Err(). It is called before each batch.
func (r *compaction) throttle(ctx context.Context) error {
	if worked := time.Since(r.lastSleep); worked >= compactWorkSlice {
		time.Sleep(min(worked, maxCompactSleep))
		r.lastSleep = time.Now()
	}
	return ctx.Err()
}

// chooseSegments selects the closed segments that may be compacted. It reports whether min.cleanable.dirty.ratio or max.compaction.lag.ms makes
// their compaction due. Its parameters are the partition's segments, the offset below which it is already compacted, the sequence of the newest
// append that no reader has pinned, and the last stable offset.
func (r *compaction) chooseSegments(infos []segment.Info, cleaned int64, kept uint64, stable int64) bool {
	lag, longest := r.topic.Number("min.compaction.lag.ms"), r.topic.Number("max.compaction.lag.ms")
	now := r.now.UnixMilli()
	clean, dirty, overdue := int64(0), int64(0), false
	for _, s := range infos {
		isTooRecent := lag > 0 && s.MaxTimestamp > now-lag
		if !s.Closed || s.Next > stable || s.Last > kept || isTooRecent {
			break
		}
		r.files, r.upTo = append(r.files, s), s.Next
		if s.Next <= cleaned {
			clean += s.Size
			continue
		}
		dirty += s.Size
		// A segment that has waited longer than max.compaction.lag.ms makes the compaction due. s.Created is in nanoseconds.
		overdue = overdue || now-s.Created/1e6 > longest
	}
	ratio, err := strconv.ParseFloat(r.topic.Setting("min.cleanable.dirty.ratio"), 64)
	if err != nil {
		ratio = 0.5
	}
	// The catalog topic is compacted after any new record, because one small record may make most of it obsolete.
	if r.topic.ID == log.CatalogTopicID {
		ratio = 0
	}
	return dirty > 0 && (overdue || float64(dirty)/float64(dirty+clean) >= ratio)
}

// buildOffsetMap fills r.keys with the newest offset of each key in the segments that are not compacted yet. If the keys exceed r.maxKeys, it
// shortens the range to compact (r.upTo and r.files).
func (r *compaction) buildOffsetMap(ctx context.Context) error {
	full := false
	for i, s := range r.files {
		if s.Next <= r.cleanOffset {
			continue
		}
		err := r.store.Scan(s.Base, func(b record.Batch) error {
			if err := r.throttle(ctx); err != nil {
				return err
			}
			r.noteMarker(&b)
			// A batch adds no keys if the map is full, if an earlier compaction has covered the batch, or if it is a transaction marker.
			if full || b.LastOffset() < r.cleanOffset || b.Control() {
				return nil
			}
			if aborted, err := r.aborted.HasBatch(&b); err != nil || aborted {
				return err
			}
			if !r.fits(b) {
				full, r.upTo = true, b.BaseOffset
				return nil
			}
			return r.addKeys(b)
		})
		if err != nil {
			return err
		}
		if full {
			r.files = r.files[:i+1]
			return nil
		}
	}
	return nil
}

// noteMarker passes b to noteEpochBump if b is a transaction marker, because a marker may begin a newer epoch of its producer.
func (r *compaction) noteMarker(b *record.Batch) {
	if b.Control() {
		r.noteEpochBump(b.ProducerID, lastWrite{b.LastOffset(), b.ProducerEpoch})
	}
}

// noteEpochBump records a transaction marker as its producer's last write if the marker began a newer epoch. Compaction then keeps it instead of
// the producer's last batch.
func (r *compaction) noteEpochBump(id int64, marker lastWrite) {
	if last, live := r.producers[id]; live && marker.epoch > last.epoch && marker.offset > last.offset {
		r.producers[id], r.fences[id] = marker, marker
	}
}

// fits reports whether the key map has room for the keys of a batch. The first batch always fits, so that compaction makes progress.
func (r *compaction) fits(b record.Batch) bool {
	return len(r.keys)+int(b.Count) <= r.maxKeys || len(r.keys) == 0
}

func (r *compaction) addKeys(b record.Batch) error {
	if err := r.it.Reset(b); err != nil {
		return err
	}
	for r.it.Next() {
		if rec := r.it.Record(); rec.Key != nil {
			r.keys[r.hash(rec.Key)] = rec.Offset
		}
	}
	return r.it.Err()
}

// hash returns a 128-bit hash of a key. The seeds are random, so clients cannot construct collisions.
func (r *compaction) hash(key []byte) [2]uint64 {
	return [2]uint64{maphash.Bytes(r.seeds[0], key), maphash.Bytes(r.seeds[1], key)}
}

// groups returns the base offsets of the segments to compact, in groups of neighbors that each fit one new segment.
func (r *compaction) groups() (groups [][]int64) {
	room := min(r.topic.Number("segment.bytes"), maxMergedSegmentBytes)
	size, first := int64(0), int64(0)
	for i, s := range r.files {
		// A new group begins when the segment's bytes do not fit, or when the group would span more offsets than an int32 can count.
		if i == 0 || size+s.Size > room || s.Next-first > math.MaxInt32 {
			groups = append(groups, nil)
			size, first = 0, s.Base
		}
		groups[len(groups)-1] = append(groups[len(groups)-1], s.Base)
		size += s.Size
	}
	return groups
}

// filterBatch returns what compaction leaves of a batch, or nil to drop it. It keeps the newest record of each key, and no record of an aborted
// transaction. A tombstone stays until delete.retention.ms after the compaction that first found it to be the newest. A transaction marker
// stays equally long after the compaction that found nothing left of its transaction.
//
// The last batch of a producer (or the marker that began its epoch) and the last batch of the compacted range stay even when they are
// empty, so that producer sequences and the end offset can be derived from the batches alone.
func (r *compaction) filterBatch(b record.Batch) ([]byte, error) {
	r.noteMarker(&b)
	// The delete horizon is the time from which the batch's tombstones, or its marker, may be removed. An earlier compaction has stamped it.
	horizon, stamped := b.DeleteHorizon()
	expired := stamped && r.now.UnixMilli() >= horizon
	tombstones := false
	aborted, err := r.aborted.HasBatch(&b)
	if err != nil {
		return nil, err
	}
	if b.Control() {
		tombstones = !r.hasTxnRecords[b.ProducerID] // If no record of the transaction is left, its marker expires like a tombstone.
		expired = expired && tombstones
		delete(r.hasTxnRecords, b.ProducerID)
	} else if b.Transactional() {
		r.hasTxnRecords[b.ProducerID] = true
	}
	drops := func(rec record.Record) bool {
		isExpiredTombstone := rec.Value == nil && expired
		return rec.Key == nil || rec.Offset < r.newestOffset(rec.Key) || isExpiredTombstone
	}
	// For a table's topic, a filter by rows replaces the filter by keys above. A nil filter means that the batch stays as it is.
	if r.rows != nil && !aborted && !b.Control() {
		if drops, err = r.rows.dropFilter(b, expired); drops == nil {
			return b.Bytes, err
		}
	}
	keep := func(rec record.Record) bool {
		switch {
		case aborted:
			return false
		case b.Control():
			return !expired
		// The key map covers only the offsets below r.upTo, so any later record stays.
		case rec.Offset >= r.upTo:
			return true
		case drops(rec):
			return false
		}
		tombstones = tombstones || rec.Value == nil
		return true
	}
	p, err := record.Filter(b, &r.it, 0, keep)
	if err != nil {
		return nil, err
	}
	// The batch keeps a tombstone and has no delete horizon yet. Only filtering could show that, so the batch is filtered again to write the
	// horizon.
	if tombstones && !stamped {
		now := r.now.UnixMilli()
		if p, err = record.Filter(b, &r.it, now+min(r.topic.Number("delete.retention.ms"), math.MaxInt64-now), keep); err != nil {
			return nil, err
		}
	}
	left, err := record.ParseHeader(p)
	if err != nil {
		return nil, err
	}
	last, live := r.producers[b.ProducerID]
	isLastOfProducer := live && last.offset == b.LastOffset()
	isLastOfRange := b.LastOffset() >= r.upTo-1
	if left.Count == 0 && !isLastOfProducer && !isLastOfRange {
		return nil, nil
	}
	return p, nil
}

// newestOffset returns the offset of a key's last record in the dirty part of the partition, or -1 if the key has no record there.
func (r *compaction) newestOffset(key []byte) int64 {
	if offset, ok := r.keys[r.hash(key)]; ok {
		return offset
	}
	return -1
}

// lastWrite identifies the last batch that a producer has written to a partition.
type lastWrite struct {
	offset int64 // the offset of the batch's last record
	epoch  int16
}

// lastWrites returns the last batch of each producer that a partition remembers.
func (d *durable) lastWrites(p log.Partition) map[int64]lastWrite {
	d.mu.RLock()
	defer d.mu.RUnlock()
	out := map[int64]lastWrite{}
	if ps := d.mu.state.partitions[p]; ps != nil {
		for id, k := range ps.producers {
			w := k.batches[len(k.batches)-1]
			lastOffsetDelta := uint32(w.last-w.first) & 0x7fffffff // Kafka's sequences wrap at 2^31.
			out[id] = lastWrite{w.offset + int64(lastOffsetDelta), k.epoch}
		}
	}
	return out
}

// rewrite writes what compaction leaves of a group of segments into new files.
func (c *cleaner) rewrite(ctx context.Context, p log.Partition, store *segment.Store, r *compaction, group []int64) (*segment.Rewritten, error) {
	var own error
	rewritten, err := store.Rewrite(group, func(b record.Batch) (left []byte, _ error) {
		if own = r.throttle(ctx); own == nil {
			left, own = r.filterBatch(b)
		}
		return left, own
	})
	// Only an error in reading or writing the segments counts as damage. An error from the filter, such as a client's batch that cannot be decoded,
	// does not.
	if own == nil {
		err = c.broker.durable.noteDamage(p, group[len(group)-1], err)
	}
	return rewritten, err
}
