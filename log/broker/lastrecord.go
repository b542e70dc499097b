package broker

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/keys"
)

// This file finds the last record of a key, for the conditions in expect.go. That is the record that was appended last, to any partition of
// the topic, even if it has expired. Records of aborted transactions do not count. The search covers the key index on disk, and the keys of
// the newer appends, which the sequencer holds in unindexedKeys.

// lastRecord is the last record of a key in one partition.
type lastRecord struct {
	keys.Entry
	partition int32
	open      bool // its transaction has not ended
}

// matches reports whether l is at the offset and in the partition that the condition u.Expect names. It stores l's offset and partition in u.Actual
// and u.ActualPartition.
func (l lastRecord) matches(u *log.Unmet) bool {
	u.Actual, u.ActualPartition = l.Offset, l.partition
	return l.Offset == u.Expect.LastOffset && (u.Expect.AnyPartition || l.partition == u.Expect.Partition.Index)
}

// check reports whether the key in u.Expect has its last record where that condition expects it, considering every append ordered so far. It fills
// in u with what it found. producer is the producer id of the conditional append's own transaction, or -1 if it has none.
func (n *unindexedKeys) check(s *state, u *log.Unmet, producer int64) (holds bool, err error) {
	topic, name := u.Expect.Partition.Topic, keys.NameOf(u.Expect.Key)
	lasts, err := n.lastRecords(s, topic, name)
	u.Actual = -1
	if err != nil {
		return false, err
	}
	// The key has no record, which only the expected offset -1 matches. The answer is an error if the index may have lost the key.
	if len(lasts) == 0 {
		return u.Expect.LastOffset == -1, n.index.checkComplete(s.topics.ByID[topic])
	}
	fits := lasts[0].matches(u)
	// The condition fails if the last record belongs to another producer's open transaction, because that may still commit or abort.
	u.Open = lasts[0].open && lasts[0].Producer != producer
	if u.Open || !fits {
		return false, nil
	}
	if !u.Expect.AnyPartition {
		return true, nil
	}
	// The condition names an offset but no partition. It is ambiguous if the key has an older record at the same offset in another partition,
	// because the client may have meant that record.
	for _, l := range lasts[1:] {
		p := log.Partition{Topic: topic, Index: l.partition}
		// The search finds the key's last record at or below u.Actual in this other partition.
		at, found, err := n.lastIn(s, partitionKey{p, name}, u.Actual+1)
		if err != nil {
			return false, err
		}
		ps := s.partitions[p]
		if found && at.Offset == u.Actual {
			u.Ambiguous = true
		} else if l.Offset > u.Actual && u.Actual < max(ps.start, ps.clean) {
			// The key may have had a record at that offset, which retention or compaction has removed.
			u.Ambiguous = true
		}
	}
	return !u.Ambiguous, nil
}

// lastRecords returns the last record of a key in each partition that has one, the newest first.
func (n *unindexedKeys) lastRecords(s *state, topic log.TopicID, name keys.Name) (lasts []lastRecord, err error) {
	t := s.topics.ByID[topic]
	if t == nil {
		return nil, nil // the append that is being checked creates the topic
	}
	x, err := n.index.requireBuilt(t)
	if err != nil {
		return nil, err
	}
	n.prune()
	holding, err := x.Holding(topic, t.Partitions, name)
	if err != nil {
		return nil, err
	}
	for i := range t.Partitions {
		// A partition is searched only if the index may have entries of the key there, or the sequencer holds some in memory.
		if place := (partitionKey{log.Partition{Topic: topic, Index: i}, name}); holding[i] || len(n.entries[place]) > 0 {
			if l, found, err := n.lastIn(s, place, math.MaxInt64); err != nil {
				return nil, err
			} else if found {
				lasts = append(lasts, l)
			}
		}
	}
	for i := range lasts {
		// Entries in version 1 of the key index have no sequence, so it is looked up by their offset. If the record has expired, the sequence stays
		// 0, and the entry sorts as the oldest.
		if l := &lasts[i]; l.Sequence == 0 && len(lasts) > 1 {
			at, err := n.broker.PositionOf(log.Partition{Topic: topic, Index: l.partition}, l.Offset)
			if err != nil && !errors.Is(err, log.ErrOffsetOutOfRange) {
				return nil, err
			}
			l.Sequence = at.Sequence
		}
	}
	slices.SortStableFunc(lasts, func(a, b lastRecord) int { return cmp.Compare(b.Sequence, a.Sequence) })
	return lasts, nil
}

// lastIn returns the last record of a key in one partition, among the offsets less than the parameter below. It skips the records of aborted
// transactions.
func (n *unindexedKeys) lastIn(s *state, place partitionKey, below int64) (_ lastRecord, found bool, _ error) {
	p := place.partition
	x, _ := n.index.get(p)
	ps := s.partitions[p]
	for e, err := range newestFirst(n.entries[place], x.Newest(p, place.name, below)) {
		// The sequencer's state lists only the recent aborted transactions. entryAborted checks the durable ones, which may need the disk.
		skip := err == nil && (e.Offset >= below || ps.hasAborted(e))
		if err == nil && !skip {
			skip, err = n.broker.durable.entryAborted(x, p, e)
		}
		if err != nil {
			return lastRecord{}, false, err
		}
		if !skip {
			first, ongoing := ps.open[e.Producer]
			return lastRecord{e, p.Index, ongoing && e.Offset >= first}, true, nil
		}
	}
	return lastRecord{}, false, nil
}

// requireBuilt returns the key index if it is completely built for all partitions of a topic. Errors: Unavailable, if it is not.
func (k *keyIndex) requireBuilt(t *log.Topic) (x *keys.Index, err error) {
	for i := range t.Partitions {
		var one *partitionKeyIndex
		if x, one = k.get(log.Partition{Topic: t.ID, Index: i}); one == nil || !one.isBuilt() {
			return nil, errs.New(errs.Unavailable, "the key index of %s partition %d is not built yet", t.Name, i)
		}
	}
	return x, nil
}

// checkComplete returns an error if the topic's index was lost after records had expired, because a key without entries is then not certainly new.
func (k *keyIndex) checkComplete(t *log.Topic) error {
	for i := int32(0); t != nil && i < t.Partitions; i++ {
		if _, one := k.get(log.Partition{Topic: t.ID, Index: i}); one != nil && one.lost {
			return errs.New(errs.Invalid, "the key index of topic %s was lost after records had expired, so it is not known whether the key is new", t.Name).
				WithHint("Restore a backup. Or set the topic's %s to false and, a few seconds later, to true: keys whose records are gone then count as new.", log.ConfigKeyIndex)
		}
	}
	return nil
}

// warmKey waits until a topic's key index is built, and reads a key's entries into the cache. The sequencer then does not wait for the disk when it
// looks the key up under its lock.
func (b *Broker) warmKey(ctx context.Context, topic log.TopicID, name keys.Name) (err error) {
	t, ok := b.TopicByID(topic)
	if !ok || !t.Enabled(log.ConfigKeyIndex) {
		return nil // This is not an error yet, because the append itself may create the topic. The sequencer checks again.
	}
	x, err := b.keys.requireBuilt(&t)
	// x is nil while the index of some partition is not built. The loop waits for one partition after another.
	for i := int32(0); x == nil && i < t.Partitions; i++ {
		if _, err = b.keys.await(ctx, log.Partition{Topic: topic, Index: i}); err != nil {
			return err
		}
		x, err = b.keys.requireBuilt(&t)
	}
	if err != nil {
		return err
	}
	holding, err := x.Holding(topic, t.Partitions, name)
	for i := 0; i < len(holding) && err == nil; i++ {
		if holding[i] {
			err = b.warmEntries(x, log.Partition{Topic: topic, Index: int32(i)}, name)
		}
	}
	return err
}

// warmEntries reads a key's index entries in one partition into the cache. Like the later lookup by lastIn, it reads newest first, and stops at the
// first entry that is not aborted.
func (b *Broker) warmEntries(x *keys.Index, p log.Partition, name keys.Name) error {
	for e, err := range x.Newest(p, name, math.MaxInt64) {
		aborted := false
		if err == nil {
			// hasAborted rebuilds a damaged index of aborted transactions. That is slow, so it happens here and not under the sequencer's lock.
			aborted, err = b.hasAborted(p, e.Producer, e.Offset)
		}
		if err != nil || !aborted {
			return err
		}
	}
	return nil
}

// KeyPartition implements log.KeyReader. It returns the partition that has a key's last record, or -1 if there is no such record or no key index.
func (b *Broker) KeyPartition(ctx context.Context, topic log.TopicID, key []byte) (int32, error) {
	t, ok := b.TopicByID(topic)
	if !ok || !t.Enabled(log.ConfigKeyIndex) {
		return -1, nil
	}
	name, q := keys.NameOf(key), b.sequencer
	if err := b.warmKey(ctx, topic, name); err != nil {
		return -1, err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	lasts, err := q.mu.pending.lastRecords(q.mu.state, topic, name)
	if len(lasts) == 0 {
		return -1, err
	}
	return lasts[0].partition, nil
}

// entryAborted reports whether an entry of the key index belongs to an aborted transaction. It also works below the partition's start offset.
func (d *durable) entryAborted(x *keys.Index, p log.Partition, e keys.Entry) (bool, error) {
	if e.Producer < 0 {
		return false, nil
	}
	// Aborted transactions whose records have expired are copied from the partition's list into the key index, and then leave the list. The list is
	// read first, so that a transaction which moves meanwhile is not missed. The list returns nothing for a range that ends below abortedFloor, so
	// the query extends at least that far.
	txns, _, err := d.abortedIn(p, e.Offset, max(e.Offset, d.abortedFloor(p))+1, math.MaxInt)
	if err != nil || slices.ContainsFunc(txns, func(t log.AbortedTxn) bool { return t.Producer == e.Producer && t.First <= e.Offset }) {
		return err == nil, err
	}
	return x.Aborted(p, e)
}

// openBelow reports whether a transaction that has not ended has records below an offset.
func (d *durable) openBelow(p log.Partition, offset int64) bool {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if ps := d.mu.state.partitions[p]; ps != nil {
		for _, first := range ps.open {
			if first < offset {
				return true
			}
		}
	}
	return false
}

// copyAbortedToKeyIndex copies into the key index the aborted transactions that a partition will forget when its start offset moves to start. The
// index keeps keys beyond retention, and must still know which of their records were aborted.
//
// Errors are ignored, because retention must go on when the disk is full. After an error, an aborted record may count as its key's last record, and
// a conditional append that expects an earlier record is refused.
func (b *Broker) copyAbortedToKeyIndex(p log.Partition, start int64) {
	x, one := b.keys.get(p)
	if one == nil {
		return
	}
	txns, _, err := b.abortedIn(p, 0, start, math.MaxInt)
	if err == nil && len(txns) > 0 && x.KeepAborted(p, txns) == nil {
		_ = x.Sync()
	}
}
