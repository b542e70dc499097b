package broker

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/admission"
	"github.com/miracledb/miracledb/log/keys"
	"github.com/miracledb/miracledb/log/record"
)

// The key index (log/keys) maps record keys to offsets, for conditional appends (expect.go) and for lookups by key. This file manages it:
// which partitions are indexed, building the index of existing records in the background, trimming entries of removed records, and lookups.

const (
	// keyBatchBytes is the size in bytes at which a batch of entries is committed while an index is built.
	keyBatchBytes = 1 << 20
	// keyIndexTimeout is how long a conditional append or a lookup by key waits for a partition's key index to be built.
	keyIndexTimeout = 5 * time.Second
)

// keyIndex is the key index of the partitions whose topics enable it. The flusher adds the records that it writes to segments,
// and buildKeys adds the earlier records. The index has no files until a topic enables it.
type keyIndex struct {
	fs  vfs.FS
	dir string

	mu struct {
		sync.RWMutex
		index      *keys.Index
		partitions map[log.Partition]*partitionKeyIndex
		work       chan struct{} // capacity 1: tells buildKeys that a partition needs its index built
		failed     error         // the error of the last attempt to build
	}
}

// partitionKeyIndex is the state of one partition's key index.
type partitionKeyIndex struct {
	mark  keys.Mark     // the partition's start and clean offsets when the index was built or last trimmed
	built chan struct{} // closed when the entries are complete
	lost  bool          // the index was lost after records had expired, so it lacks their keys
}

func (k *partitionKeyIndex) isBuilt() bool {
	select {
	case <-k.built:
		return true
	default:
		return false
	}
}

func newKeyIndex(fs vfs.FS, dir string) *keyIndex {
	k := &keyIndex{fs: fs, dir: dir}
	k.mu.partitions, k.mu.work = map[log.Partition]*partitionKeyIndex{}, make(chan struct{}, 1)
	return k
}

// open opens the files, and replaces damaged ones with an empty index.
func (k *keyIndex) open() error {
	x, err := keys.Open(keys.Options{FS: k.fs, Dir: k.dir})
	var built map[log.Partition]keys.Mark // the partitions whose entries are complete
	var begun map[log.Partition]bool      // the partitions whose build has begun, each with its value of lost
	if err == nil {
		built, err = x.Built()
	}
	if err == nil {
		begun, err = x.Begun()
	}
	if err != nil && x != nil {
		x.Close()
	}
	if errs.Is(err, errs.Corrupt) {
		built, begun = nil, nil
		if err = k.fs.RemoveAll(k.dir); err == nil {
			x, err = keys.Open(keys.Options{FS: k.fs, Dir: k.dir})
		}
	}
	if err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.index = x
	for p, lost := range begun {
		k.mu.partitions[p] = &partitionKeyIndex{built: make(chan struct{}), lost: lost}
	}
	for p, mark := range built {
		one := &partitionKeyIndex{mark, make(chan struct{}), begun[p]}
		close(one.built)
		k.mu.partitions[p] = one
	}
	return nil
}

// recover opens the key index at startup. If a partition's topic enables the index but the index files do not know the partition, its index was
// lost, and a rebuild is scheduled.
func (k *keyIndex) recover(s *state) error {
	indexed := map[log.Partition]*partitionState{}
	for p, ps := range s.partitions {
		if t := s.topics.ByID[p.Topic]; t != nil && t.Enabled(log.ConfigKeyIndex) {
			indexed[p] = ps
		}
	}
	// Existing files are opened even if no topic enables the index any longer, so that their entries can be dropped.
	if _, err := k.fs.Stat(k.dir); err == nil || len(indexed) > 0 {
		if err := k.open(); err != nil {
			return err
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for p, ps := range indexed {
		if k.mu.partitions[p] == nil {
			hasLostRecords := ps.start > 0 || ps.clean > 0
			if err := k.beginLocked(p, hasLostRecords); err != nil {
				return err
			}
		}
	}
	return nil
}

// beginLocked registers a partition whose key index must be built, and wakes buildKeys. The parameter lost is set if an earlier index was lost
// after records had expired, so that the new index will lack their keys.
func (k *keyIndex) beginLocked(p log.Partition, lost bool) error {
	if err := k.mu.index.Begin(p, lost); err != nil {
		return err
	}
	k.mu.partitions[p] = &partitionKeyIndex{built: make(chan struct{}), lost: lost}
	k.poke()
	return nil
}

// get returns the index, or nil if it has no files, and the state of the partition, or nil if the partition is not indexed. A caller that
// needs only the index passes the zero Partition.
func (k *keyIndex) get(p log.Partition) (*keys.Index, *partitionKeyIndex) {
	k.mu.RLock()
	defer k.mu.RUnlock()
	return k.mu.index, k.mu.partitions[p]
}

// setIndexedPartitions schedules a build for each partition in want that has no index, and drops the indexes of all other partitions.
func (k *keyIndex) setIndexedPartitions(want map[log.Partition]bool) error {
	x, _ := k.get(log.Partition{})
	if x == nil {
		if len(want) == 0 {
			return nil
		}
		if err := k.open(); err != nil {
			return err
		}
		x, _ = k.get(log.Partition{})
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for p := range k.mu.partitions {
		if !want[p] {
			if err := x.Drop(p); err != nil {
				return err
			}
			delete(k.mu.partitions, p)
		}
	}
	for p := range want {
		if k.mu.partitions[p] == nil {
			if err := k.beginLocked(p, false); err != nil {
				return err
			}
		}
	}
	return nil
}

func (k *keyIndex) poke() {
	select {
	case k.mu.work <- struct{}{}:
	default:
	}
}

// unbuiltPartitions returns the partitions to be built.
func (k *keyIndex) unbuiltPartitions() map[log.Partition]*partitionKeyIndex {
	k.mu.RLock()
	defer k.mu.RUnlock()
	out := map[log.Partition]*partitionKeyIndex{}
	for p, one := range k.mu.partitions {
		if !one.isBuilt() {
			out[p] = one
		}
	}
	return out
}

// sync makes the key index durable. For each partition whose index is complete, it returns the start and clean offsets up to which the entries of
// removed records have been trimmed.
func (k *keyIndex) sync() (map[log.Partition]keys.Mark, error) {
	x, _ := k.get(log.Partition{})
	if x == nil {
		return nil, nil
	}
	marks, err := x.Built()
	if err != nil {
		return nil, err
	}
	return marks, x.Sync()
}

// link makes a copy of the index in a new directory, of hard links where it can. The flusher calls it right after it has saved a snapshot, so the copy
// has no entry of a later append.
func (k *keyIndex) link(dir string) error {
	if x, _ := k.get(log.Partition{}); x != nil {
		return x.Link(dir)
	}
	return nil
}

func (k *keyIndex) close() error {
	if x, _ := k.get(log.Partition{}); x != nil {
		return x.Close()
	}
	return nil
}

// addKeys adds to b the keys of all records in batches, which holds whole Kafka record batches. A batch that cannot be decoded adds no keys.
func addKeys(b *keys.Batch, p log.Partition, batches []byte, sequence uint64, it *record.Iterator) error {
	for h, err := range record.Batches(batches) {
		if err != nil {
			return nil
		}
		if h.Control() || it.Reset(h) != nil {
			continue
		}
		e := keys.Entry{Producer: -1, Sequence: sequence}
		if h.Transactional() {
			e.Producer = h.ProducerID
		}
		for it.Next() {
			if r := it.Record(); r.Key != nil {
				e.Offset = r.Offset
				if err := b.Add(p, keys.NameOf(r.Key), e); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// buildKeys runs until ctx ends. It builds the index of partitions that have newly enabled it, and periodically removes the entries of
// records that are gone.
func (b *Broker) buildKeys(ctx context.Context) {
	ticker := time.NewTicker(b.opts.CleanInterval)
	defer ticker.Stop()
	for {
		for p, one := range b.keys.unbuiltPartitions() {
			err := b.buildPartition(ctx, p, one)
			if ctx.Err() != nil {
				return
			}
			b.keys.mu.Lock()
			b.keys.mu.failed = err // A failed build is retried at the ticker's next tick.
			b.keys.mu.Unlock()
		}
		select {
		case <-ctx.Done():
			return
		case <-b.keys.mu.work:
		case <-ticker.C:
			b.trimKeys(ctx)
		}
	}
}

// buildPartition adds to the key index the records of a partition that are durable when the build starts. The flusher adds later records as it
// writes them to segments. Until then, the sequencer holds their keys in memory.
func (b *Broker) buildPartition(ctx context.Context, p log.Partition, one *partitionKeyIndex) error {
	x, _ := b.keys.get(p)
	bounds, err := b.Bounds(p)
	if err != nil {
		return nil // The partition was dropped.
	}
	// The build waits until the records are in segments. Otherwise a copy of the log (Broker.Link) could have index entries for records that its
	// segments lack.
	durable := b.End().Sequence
	for bounds.Start < bounds.End && b.durable.flushedTo() < durable {
		clock.Sleep(ctx, flushInterval)
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	var it record.Iterator
	batch := x.Batch()
	r := record.NewReader(b, p, bounds.Start, bounds.End)
	for r.Next(ctx) {
		at, err := r.Position()
		// ErrOffsetOutOfRange means that the record has just expired. Its key is still indexed.
		if err == nil || errors.Is(err, log.ErrOffsetOutOfRange) {
			err = addKeys(batch, p, r.Batch().Bytes, at.Sequence, &it)
		}
		if err == nil && batch.Size() >= keyBatchBytes {
			err = batch.Commit()
			batch = x.Batch()
		}
		if err != nil {
			return err
		}
	}
	if r.Err() != nil {
		return r.Err()
	}
	if err := batch.Commit(); err != nil {
		return err
	}
	b.keys.mu.Lock()
	defer b.keys.mu.Unlock()
	if b.keys.mu.partitions[p] != one {
		return nil // the index was dropped meanwhile, and perhaps enabled again
	}
	// Nothing has been trimmed yet, so the mark's clean offset is the start offset, even if the partition is compacted further.
	one.mark = keys.Mark{Start: bounds.Start, Clean: bounds.Start}
	if err := x.SetBuilt(p, one.mark); err != nil {
		return err
	}
	close(one.built)
	return nil
}

// trimKeys removes from the key index the entries of records that retention or compaction has removed. It trims a partition only when enough has
// changed: since its last trim, its start and clean offsets together must have advanced by more than half the length of its uncompacted part.
func (b *Broker) trimKeys(ctx context.Context) {
	b.keys.mu.RLock()
	x, partitions := b.keys.mu.index, make(map[log.Partition]*partitionKeyIndex, len(b.keys.mu.partitions))
	for p, one := range b.keys.mu.partitions {
		partitions[p] = one
	}
	b.keys.mu.RUnlock()
	for p, one := range partitions {
		bounds, err := b.Bounds(p)
		if err != nil || !one.isBuilt() {
			continue
		}
		removed := bounds.Start - one.mark.Start
		compacted := bounds.Clean - one.mark.Clean
		if removed+compacted <= (bounds.End-bounds.Clean)/2 {
			continue
		}
		if b.durable.openBelow(p, bounds.Start) {
			continue // The open transaction may still abort, and the entries to be trimmed would then be the last of their keys.
		}
		topic, _ := b.TopicByID(p.Topic)
		// Trimming depends on whether the topic is compacted by record keys (rows is nil) or by a table's rows. It waits until that is known.
		rows, known := b.opts.Rows(ctx, topic)
		if !known {
			continue
		}
		aborted, err := record.AllAborted(b, p, 0, bounds.Clean)
		if err != nil {
			continue
		}
		// isEffective is false for a record of an aborted transaction. Below the start offset, that transaction may be listed only in the key index.
		isEffective := func(e keys.Entry) (bool, error) {
			if e.Offset >= bounds.Start {
				return !aborted.Has(e.Producer, e.Offset), nil
			}
			undone, err := b.durable.entryAborted(x, p, e)
			return !undone, err
		}
		isCompactedByKey := rows == nil
		// After an error the mark stays, so the next call of trimKeys tries again.
		if x.Trim(p, bounds.Start, bounds.Clean, isCompactedByKey, isEffective, ctx.Err) == nil {
			one.mark = keys.Mark{Start: bounds.Start, Clean: bounds.Clean}
		}
	}
}

// await waits until the key index of a partition is built. Errors: Unavailable (after keyIndexTimeout), Canceled.
func (k *keyIndex) await(ctx context.Context, p log.Partition) (*keys.Index, error) {
	timeout := time.NewTimer(keyIndexTimeout)
	defer timeout.Stop()
	poll := time.NewTicker(flushInterval)
	defer poll.Stop()
	for {
		x, one := k.get(p)
		if one != nil && one.isBuilt() {
			return x, nil
		}
		built := make(chan struct{})
		if one != nil {
			built = one.built
		}
		select {
		case <-built:
		case <-poll.C: // The flusher may not have registered the partition yet, and there is then no channel to wait on.
		case <-ctx.Done():
			return nil, errs.New(errs.Canceled, "waiting for the key index: %w", ctx.Err())
		case <-timeout.C:
			k.mu.RLock()
			defer k.mu.RUnlock()
			if k.mu.failed != nil {
				return nil, errs.New(errs.Unavailable, "the key index of %s partition %d is not built yet: %w", p.Topic, p.Index, k.mu.failed)
			}
			return nil, errs.New(errs.Unavailable, "the key index of %s partition %d is not built yet", p.Topic, p.Index)
		}
	}
}

func noKeyIndex(topic string) error {
	return errs.New(errs.Invalid, "topic %s has no key index", topic).WithHint("Set the topic's %s=true.", log.ConfigKeyIndex)
}

// KeyOffsets implements log.KeyReader. It returns the offsets of up to n committed records with a key, newest first. They are less than the
// parameter below, unless that is negative.
func (b *Broker) KeyOffsets(ctx context.Context, p log.Partition, key []byte, below int64, n int) ([]int64, error) {
	topic, ok := b.TopicByID(p.Topic)
	switch {
	case !ok || p.Index < 0 || p.Index >= topic.Partitions:
		return nil, admission.UnknownPartition(p)
	case !topic.Enabled(log.ConfigKeyIndex):
		return nil, noKeyIndex(topic.Name)
	}
	x, err := b.keys.await(ctx, p)
	if err != nil {
		return nil, err
	}
	for {
		forgotten := b.durable.abortedFloor(p)
		found, err := b.keyOffsets(x, p, keys.NameOf(key), below, n)
		// An aborted transaction is forgotten after its entries have been trimmed from the key index. If that happened during the search, the
		// search may have read such an entry and then taken it for committed, so it is repeated.
		if err != nil || b.durable.abortedFloor(p) == forgotten {
			return found, err
		}
	}
}

func (b *Broker) keyOffsets(x *keys.Index, p log.Partition, name keys.Name, below int64, n int) (found []int64, err error) {
	bounds, err := b.Bounds(p)
	if err != nil {
		return nil, err
	}
	// Only committed records count, so the search stays below the last stable offset.
	if below < 0 || below > bounds.Stable {
		below = bounds.Stable
	}
	// The keys that are still in memory are read before the index on disk. The flusher moves keys from memory to the index, so the opposite order
	// could miss some.
	pending := b.sequencer.pendingKeys(p, name)
	for e, err := range newestFirst(pending, x.Newest(p, name, below)) {
		if err != nil {
			return nil, err
		}
		if e.Offset < bounds.Start || len(found) == n {
			break
		}
		// x.Newest applies the bound itself, but the keys from memory are not filtered.
		if e.Offset >= below {
			continue
		}
		aborted, err := b.hasAborted(p, e.Producer, e.Offset)
		if err != nil {
			return nil, err
		}
		if !aborted {
			found = append(found, e.Offset)
			below = e.Offset // Lowering the bound skips this entry if newestFirst yields it again.
		}
	}
	return found, nil
}
