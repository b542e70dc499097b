package broker

import (
	"context"
	"fmt"
	"iter"
	"strconv"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/admission"
	"github.com/miracledb/miracledb/log/keys"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/topics"
)

// This file checks the conditions of a conditional append: the offset that a record must get, or the offset of the last record with its key.
// They come from log.Append.Expect or from record headers. The sequencer checks them under its lock, against every append ordered so far. The
// key index (keys.go) lags behind the sequencer, so the type unindexedKeys holds the keys that are not in it yet. Submit calls
// prepareConditions first, which decodes the records and reads the index outside the lock.

// parsedRecords is what was read of the records that an append writes to one partition: their keys, and the conditions in their headers.
type parsedRecords struct {
	keys   []recordKey
	expect []recordExpect
}

// recordKey is the key of a record. delta is the record's offset relative to the first offset of its log.PartitionBatch.
type recordKey struct {
	delta int32
	name  keys.Name
}

// recordExpect is a condition in a record's headers. want is the offset that the record must get or, if key is set, the offset at which the last
// record with that key must be.
type recordExpect struct {
	delta int32
	key   []byte // nil for a condition on the record's own offset
	want  int64
	// partition is the partition of the offset in the field want, or -1 for any partition.
	partition int32
}

// readKeys decodes the records in batches, and stores their keys and the conditions in their headers in pt.read. It does nothing unless the topic
// has a key index or allows conditional appends. The parameter indexed asks for the keys even if the topic has turned its key index off, because
// the index itself is dropped only later.
func (pt *batchInfo) readKeys(t *log.Topic, indexed bool, batches []byte) error {
	conditional := t.Enabled(log.ConfigConditional)
	indexed = indexed || t.Enabled(log.ConfigKeyIndex)
	// A non-nil pt.read means that an earlier call has already decoded the records.
	if pt.read != nil || !conditional && !indexed {
		return nil
	}
	read := &parsedRecords{}
	var it record.Iterator
	// base counts the offsets of the preceding record batches. It turns an offset within one batch into an offset relative to the first batch.
	base := int64(0)
	for b, err := range record.Batches(batches) {
		if err != nil {
			return err
		}
		if b.Control() {
			base += int64(b.Offsets())
			continue
		}
		if err := it.Reset(b); err != nil {
			return err
		}
		for it.Next() {
			r := it.Record()
			delta := int32(base + r.Offset - b.BaseOffset)
			if conditional && len(r.Headers) > 0 {
				if err := read.parseConditions(t, r, delta); err != nil {
					return errs.New(errs.Invalid, "topic %s: %w", t.Name, &log.RecordError{Index: int(delta), Message: err.Error()})
				}
			}
			if indexed && r.Key != nil {
				read.keys = append(read.keys, recordKey{delta, keys.NameOf(r.Key)})
			}
		}
		if err := it.Err(); err != nil {
			return err
		}
		base += int64(b.Offsets())
	}
	pt.read = read
	return nil
}

func (read *parsedRecords) parseConditions(t *log.Topic, r record.Record, delta int32) error {
	for _, h := range r.Headers {
		name := string(h.Key)
		if name != log.HeaderNextOffset && name != log.HeaderKeyOffset {
			continue
		}
		partition, want, err := parseExpected(string(h.Value))
		// A condition on the record's own offset takes a plain offset. A condition on a key may also name a partition, or be -1 for "no record yet".
		isPlainOffset := want >= 0 && partition < 0
		switch {
		case err != nil, want < -1, name == log.HeaderNextOffset && !isPlainOffset:
			return fmt.Errorf("header %s is %q: want an offset as a decimal number", name, h.Value)
		case name == log.HeaderNextOffset:
			read.expect = append(read.expect, recordExpect{delta, nil, want, partition})
		case r.Key == nil:
			return fmt.Errorf("header %s: the record has no key", name)
		case !t.Enabled(log.ConfigKeyIndex):
			return fmt.Errorf("header %s: the topic has no key index: set %s=true", name, log.ConfigKeyIndex)
		default:
			read.expect = append(read.expect, recordExpect{delta, append([]byte{}, r.Key...), want, partition})
		}
	}
	return nil
}

// parseExpected reads [PARTITION/]OFFSET; the partition is -1 when none is named.
func parseExpected(text string) (partition int32, offset int64, err error) {
	partition = -1
	if number, rest, named := strings.Cut(text, "/"); named {
		n, err := strconv.ParseUint(number, 10, 31)
		if err != nil {
			return 0, 0, err
		}
		partition, text = int32(n), rest
	}
	offset, err = strconv.ParseInt(text, 10, 64)
	return partition, offset, err
}

// prepareConditions does the slow part of checking a conditional append before the sequencer's lock is taken. It decodes the records of topics that
// have a key index or allow conditions, and waits until the key indexes that the conditions need are built. It also looks each key up once, so that
// the lookup under the lock hits the cache.
func (b *Broker) prepareConditions(ctx context.Context, it *item, expect []log.Expect) error {
	warm := func(p log.Partition, key []byte) error { return b.warmKey(ctx, p.Topic, keys.NameOf(key)) }
	for i := range it.entry.Batches {
		pb := &it.entry.Batches[i]
		t, ok := b.TopicByID(pb.Partition.Topic)
		if !ok {
			continue
		}
		if err := it.parts[i].readKeys(&t, false, pb.Batch); err != nil {
			return err
		}
		if read := it.parts[i].read; read != nil {
			for _, e := range read.expect {
				if e.key != nil {
					if err := warm(pb.Partition, e.key); err != nil {
						return err
					}
				}
			}
		}
	}
	for _, e := range expect {
		if e.Key != nil {
			if err := warm(e.Partition, e.Key); err != nil {
				return err
			}
		}
	}
	return nil
}

// partitionKey identifies a record key within one partition.
type partitionKey struct {
	partition log.Partition
	name      keys.Name
}

// unindexedKeys holds the keys of the appends that are ordered and may not be in the key index yet.
type unindexedKeys struct {
	index   *keyIndex
	flushed func() uint64 // sequence up to which the index has everything
	// broker supplies the aborted transactions that are durable. The sequencer's state has those that are not durable yet.
	broker  *Broker
	entries map[partitionKey][]keys.Entry // oldest first
	order   []pendingKey                  // one element for each keys.Entry above, in the order of the appends
}

type pendingKey struct {
	sequence uint64
	place    partitionKey
}

// add notes the keys of an append that was ordered.
func (n *unindexedKeys) add(it *item) {
	for i := range it.parts {
		read, pb := it.parts[i].read, &it.entry.Batches[i]
		if read == nil || len(read.keys) == 0 {
			continue
		}
		if n.entries == nil {
			n.entries = map[partitionKey][]keys.Entry{}
		}
		for _, k := range read.keys {
			place := partitionKey{pb.Partition, k.name}
			n.entries[place] = append(n.entries[place], keys.Entry{Offset: pb.BaseOffset + int64(k.delta), Producer: it.parts[i].transaction(),
				Sequence: it.entry.Position.Sequence})
			n.order = append(n.order, pendingKey{it.entry.Position.Sequence, place})
		}
		it.parts[i].read = nil // The decoded keys are freed, because nothing needs them once the append is ordered.
	}
	n.prune()
}

// prune forgets the keys that the flusher has added to the index.
func (n *unindexedKeys) prune() {
	if len(n.order) == 0 {
		return
	}
	flushed, i := n.flushed(), 0
	for ; i < len(n.order) && n.order[i].sequence <= flushed; i++ {
		place := n.order[i].place
		if left := n.entries[place][1:]; len(left) > 0 {
			n.entries[place] = left
		} else {
			delete(n.entries, place)
		}
	}
	if n.order = n.order[i:]; len(n.order) == 0 {
		n.order, n.entries = nil, nil // The empty containers are freed, so that an idle log holds no memory for them.
	}
}

// revert forgets the keys of the appends after a sequence.
func (n *unindexedKeys) revert(sequence uint64) {
	for i := len(n.order) - 1; i >= 0 && n.order[i].sequence > sequence; i-- {
		place := n.order[i].place
		n.entries[place] = n.entries[place][:len(n.entries[place])-1]
		if len(n.entries[place]) == 0 {
			delete(n.entries, place)
		}
		n.order = n.order[:i]
	}
}

// transaction returns the producer id of a batch that belongs to a Kafka transaction, and -1 for any other.
func (pt *batchInfo) transaction() int64 {
	if pt.transactional {
		return pt.producer.id
	}
	return -1
}

// newestFirst merges two lists of one key's records, and yields them newest first. pending has, oldest first, the records that may not be in the
// key index yet, and index has those that are. A record may be yielded twice. The index may have newer records than pending, from appends that
// arrived while the topic's key index was turned off.
func newestFirst(pending []keys.Entry, index iter.Seq2[keys.Entry, error]) iter.Seq2[keys.Entry, error] {
	return func(yield func(keys.Entry, error) bool) {
		i := len(pending)
		for e, err := range index {
			for ; err == nil && i > 0 && pending[i-1].Offset >= e.Offset; i-- {
				if !yield(pending[i-1], nil) {
					return
				}
			}
			if !yield(e, err) || err != nil {
				return
			}
		}
		for ; i > 0; i-- {
			if !yield(pending[i-1], nil) {
				return
			}
		}
	}
}

// hasAborted reports whether e belongs to one of the recent aborted transactions, which the state holds in memory.
func (p *partitionState) hasAborted(e keys.Entry) bool {
	if e.Producer < 0 {
		return false
	}
	for i := len(p.aborted) - 1; i >= 0 && p.aborted[i].Last >= e.Offset; i-- {
		if a := p.aborted[i]; a.Producer == e.Producer && a.First <= e.Offset {
			return true
		}
	}
	return false
}

// checkExpectations checks the conditions of an append, both those in expect and those in its records' headers, against every append that has been
// ordered so far. Errors: Conflict, if a condition does not hold.
func (q *sequencer) checkExpectations(o *topics.Overlay, it *item, expect []log.Expect) error {
	var unmet []log.Unmet
	for i, e := range expect {
		if !o.Exists(e.Partition) {
			return admission.UnknownPartition(e.Partition)
		}
		// A negative e.NextOffset sets no condition on the next offset. Record is -1 because the condition does not come from a record's headers.
		if next := q.mu.state.next(e.Partition); e.NextOffset >= 0 && e.NextOffset != next {
			unmet = append(unmet, log.Unmet{Expect: log.Expect{Partition: e.Partition, NextOffset: e.NextOffset}, Record: -1, Index: i, Actual: next})
		}
		if e.Key == nil {
			continue
		}
		if t := o.Topic(e.Partition.Topic); !t.Enabled(log.ConfigKeyIndex) {
			return noKeyIndex(t.Name)
		}
		// u reports only the condition on the key, because the condition on the next offset was checked above.
		u := log.Unmet{Expect: e, Record: -1, Index: i}
		u.Expect.NextOffset = -1
		if holds, err := q.mu.pending.check(q.mu.state, &u, it.transactionIn(e.Partition.Topic)); err != nil {
			return err
		} else if !holds {
			unmet = append(unmet, u)
		}
	}
	unmet, err := q.checkHeaders(o, it, unmet)
	if err == nil && len(unmet) > 0 {
		err = errs.New(errs.Conflict, "%w: %w", log.ErrExpectation, &log.ExpectationError{Unmet: unmet})
	}
	return err
}

// transactionIn returns the producer id of the append's transactional records in a topic, or -1 if it has none.
func (it *item) transactionIn(topic log.TopicID) int64 {
	for i := range it.parts {
		if it.entry.Batches[i].Partition.Topic == topic && it.parts[i].transactional {
			return it.parts[i].producer.id
		}
	}
	return -1
}

// checkHeaders checks the conditions in the record headers of an append, and adds those that fail to unmet. Each record is checked as if the
// earlier records of the same append had already been written.
func (q *sequencer) checkHeaders(o *topics.Overlay, it *item, unmet []log.Unmet) ([]log.Unmet, error) {
	conditional := false
	for i := range it.parts {
		if read := it.parts[i].read; read != nil && len(read.expect) > 0 {
			conditional = true
		}
	}
	if !conditional {
		return unmet, nil
	}
	type topicKey struct {
		topic log.TopicID
		name  keys.Name
	}
	// The two maps track the effect of this append's earlier records: each partition's next offset, and each key's last record.
	next, before := map[log.Partition]int64{}, map[topicKey]lastRecord{}
	for i := range it.parts {
		pb, read := &it.entry.Batches[i], it.parts[i].read
		base, again := next[pb.Partition]
		if !again {
			base = q.mu.state.next(pb.Partition)
		}
		next[pb.Partition] = base + int64(pb.Records)
		if read == nil {
			continue
		}
		// rest has the batch's keys that are not in the map before yet. A condition must see only the keys of the records that precede its own.
		rest := read.keys
		note := func(k recordKey) {
			before[topicKey{pb.Partition.Topic, k.name}] = lastRecord{partition: pb.Partition.Index, Entry: keys.Entry{Offset: base + int64(k.delta)}}
		}
		for _, e := range read.expect {
			for len(rest) > 0 && rest[0].delta < e.delta {
				note(rest[0])
				rest = rest[1:]
			}
			// u describes the condition, and is reported only if the condition does not hold.
			u := log.Unmet{Expect: log.Expect{Partition: pb.Partition, NextOffset: e.want}, Record: int(e.delta), Index: i, Actual: base + int64(e.delta)}
			holds, err := u.Actual == e.want, error(nil)
			if e.key != nil {
				u.Expect = log.Expect{Partition: pb.Partition, NextOffset: -1, Key: e.key, LastOffset: e.want, AnyPartition: e.partition < 0}
				if e.partition >= 0 {
					u.Expect.Partition.Index = e.partition
				}
				// If an earlier record of this append has the key, it is the key's last record. Otherwise the log's appends are searched.
				if last, seen := before[topicKey{pb.Partition.Topic, keys.NameOf(e.key)}]; seen {
					holds = last.matches(&u)
				} else if holds, err = q.mu.pending.check(q.mu.state, &u, it.parts[i].transaction()); err != nil {
					return nil, err
				}
			}
			if !holds {
				unmet = append(unmet, u)
			}
		}
		for _, k := range rest {
			note(k)
		}
	}
	return unmet, nil
}

// pendingKeys returns the places of a key's records that are ordered and may not be in the key index yet, oldest first.
func (q *sequencer) pendingKeys(p log.Partition, name keys.Name) []keys.Entry {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.mu.pending.prune()
	return append([]keys.Entry(nil), q.mu.pending.entries[partitionKey{p, name}]...)
}
