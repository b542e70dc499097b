package external

import (
	"context"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/admission"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/topics"
)

const (
	// groupItems bounds the appends of ours in one Kafka transaction.
	groupItems = 512
	// maxBatch is the size up to which the records of several appends are put together.
	maxBatch = int(limit.MiB / 2)
	// recordGrowth is what a record's offset and timestamp may gain in another batch.
	recordGrowth = 16
)

// pick takes from the queue the next group: the appends that are written in one Kafka transaction. They share one batch in each partition,
// so no record of another producer comes between two of them. On the way it refuses the appends that cannot be written, and handles the
// notes, which are items that only write a record to __commits.
func (w *writer) pick(ctx context.Context) (group []*item) {
	sizes := map[log.Partition]int{}
	for _, it := range w.log.queue.waiting() {
		if it.note != nil {
			it.answer(func() (*log.Ticket, error) {
				c, err := it.note(w.properties)
				if c == nil {
					return nil, err
				}
				return w.note(*c), nil
			})
			continue
		}
		if len(group) > 0 && (it.alone || it.append.Turn.First) {
			break
		}
		if !it.check() {
			continue
		}
		ready, err := w.prepare(ctx, it)
		if err != nil {
			it.refuse(err)
		}
		if !ready {
			continue
		}
		fits := w.fits(it, sizes)
		if fits || len(group) == 0 {
			group = append(group, it)
		}
		if !fits || it.alone || len(group) == groupItems {
			break
		}
	}
	return group
}

// fits adds an item to the sizes of a group's batches, and reports whether each is still one batch.
func (w *writer) fits(it *item, sizes map[log.Partition]int) bool {
	for _, b := range it.append.Batches {
		at := w.log.placeFor(it, b.Partition)
		sizes[b.Partition] += len(b.Batch) + int(b.Records)*recordGrowth
		if sizes[b.Partition]+recordOverhead > min(maxBatch, w.log.batchLimit(at.topic)) {
			return false
		}
	}
	return true
}

// partitions are those that the item writes.
func (it *item) partitions() (out []log.Partition) {
	for _, b := range it.append.Batches {
		out = append(out, b.Partition)
	}
	if it.bulk != nil {
		out = append(out, it.bulk.partitions...)
	}
	return out
}

// prepare checks an item against the topics, and creates or changes those that it declares. It is not ready while one of its partitions
// has a backlog of other producers' records, which must get their Positions first.
func (w *writer) prepare(ctx context.Context, it *item) (ready bool, err error) {
	l := w.log
	o := topics.Overlay{Set: l.mu.topics} // only the writer changes them
	for i := range it.topics {
		if err := o.Check(&it.topics[i]); err != nil {
			return false, err
		}
	}
	for _, e := range it.append.Expect {
		if !o.Exists(e.Partition) {
			return false, admission.UnknownPartition(e.Partition)
		}
	}
	ready = true
	for _, p := range it.partitions() {
		if !o.Exists(p) {
			return false, admission.UnknownPartition(p)
		}
		if err := l.writable(p.Topic); err != nil {
			return false, err
		}
		behind, err := l.scanner.behind(p)
		if err != nil {
			return false, err
		}
		ready = ready && !behind
	}
	if !ready || it.prepared {
		return ready, nil
	}
	if len(it.topics) > 0 {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(it.ctx, cancel)()
		defer l.status.writing()()
		if it.bindings, it.begins, err = l.ensureAll(ctx, it); err != nil {
			return false, err
		}
	}
	for _, b := range it.append.Batches {
		if err := l.checkSizes(ctx, l.placeFor(it, b.Partition).topic, b.Batch); err != nil {
			return false, err
		}
	}
	it.prepared = true
	return true, nil
}

// placeFor is where an item writes a partition, whose topic it may declare itself.
func (l *Log) placeFor(it *item, p log.Partition) place {
	for _, b := range it.bindings {
		if b.ID == p.Topic {
			return place{b.Name, p.Index}
		}
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	return place{l.bindingLocked(p.Topic).Name, p.Index}
}

// checkSizes refuses a record that the cluster's topic cannot take, in whatever batch it is sent. Errors: ErrTooLarge.
func (l *Log) checkSizes(ctx context.Context, topic string, p []byte) error {
	if len(p) <= l.batchLimit(topic) {
		return nil
	}
	largest := 0
	if err := eachRecord(p, func(r record.Record) { largest = max(largest, recordSize(&r)+record.HeaderSize) }); err != nil {
		return err
	}
	if largest > l.batchLimit(topic) {
		// The limit may have been raised, so describe reads it again.
		if all, _ := l.describe(ctx, topic); all[topic].largest == 0 {
			return nil // The limit is not known, so the cluster decides.
		}
	}
	if most := l.batchLimit(topic); largest > most {
		return errs.New(errs.Limit, "%w: a record of %d bytes for topic %s, over max.message.bytes=%d", log.ErrTooLarge, largest, topic, most).
			WithHint("Raise max.message.bytes of the topic in the Kafka cluster.")
	}
	return nil
}

// expectations checks an item's conditions against everything that is ordered.
func (w *writer) expectations(it *item) error {
	var unmet []log.Unmet
	for i, e := range it.append.Expect {
		b, _ := w.log.Bounds(e.Partition) // zero for a topic that the item declares
		for _, o := range w.ordered {
			for _, r := range o.commit.refs {
				if r.partition == e.Partition && r.count > 0 && !o.own {
					b.End = max(b.End, r.end())
				}
			}
		}
		if e.NextOffset >= 0 && e.NextOffset != b.End {
			unmet = append(unmet, log.Unmet{Expect: log.Expect{Partition: e.Partition, NextOffset: e.NextOffset}, Record: -1, Index: i, Actual: b.End})
		}
	}
	if len(unmet) > 0 {
		return errs.New(errs.Conflict, "%w: %w", log.ErrExpectation, &log.ExpectationError{Unmet: unmet})
	}
	return nil
}
