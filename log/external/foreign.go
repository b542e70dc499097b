package external

import (
	"context"
	"fmt"
	"time"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// This file gives Positions to ("orders") foreign records, those that other Kafka clients have produced. The writer takes each fetched
// batch or gap (an arrival) from the scan of its partition. Consecutive batches are gathered into a run, which becomes one append, and the
// marker that ends a foreign transaction is an append of its own. A note is a record of __commits that has no Position.

const (
	// runBytes and runOffsets bound the foreign batches of one append.
	runBytes   = int(2 * limit.MiB)
	runOffsets = 1 << 24
	// keptBytes bounds the batches of open foreign transactions in memory. Others are fetched again.
	keptBytes = int64(16 * limit.MiB)
	// noteEvery is the time between two notes of how far partitions are scanned.
	noteEvery = time.Second
)

// foreignRun is batches of other producers that become one append: plain ones, or those of one transaction.
type foreignRun struct {
	scan     *scan
	ref      ref
	producer int64 // -1: plain
	data     []byte
}

// openTxn is a foreign transaction that has not ended in a partition.
type openTxn struct {
	first   int64
	batches []log.PartitionBatch // all its batches so far, or nil if they are not kept in memory
	bytes   int64
}

// take orders a scan's first arrival and removes it. After an error the arrival stays in the scan.
func (w *writer) take(ctx context.Context, c *scan, a arrival) (err error) {
	if c.doubtsOwn && a.Bytes != nil && a.what != arrivedOwn {
		err = w.checkOwnRecord(ctx, c)
	}
	switch {
	case err != nil:
	case a.Bytes == nil:
		w.noteGap(c, a)
	case a.what == arrivedOwn:
		if a.Control() && c.awaits {
			w.noteMarker(ctx, c, a)
		}
	case a.Control():
		err = w.orderEnd(ctx, c, a)
	case a.Count > 0:
		err = w.addToRun(ctx, c, a)
	}
	if err != nil {
		w.log.scanner.fail(c, err)
		return err
	}
	if a.Bytes != nil {
		w.remember(c, a.Batch)
	}
	w.log.scanner.pop(c)
	if a.end > c.next {
		c.next, c.afterOwn, c.doubtsOwn, c.lastEpoch = a.end, false, false, a.storedEpoch()
	}
	w.picks++
	c.picked = w.picks
	return nil
}

// checkOwnRecord raises an alarm if another producer's batch has the offset of our last record. No leader epoch is known for that record, so
// the broker cannot report its loss.
func (w *writer) checkOwnRecord(ctx context.Context, c *scan) error {
	return w.log.cluster.each(ctx, c.topic, c.partition.Index, c.next-1, c.next, func(b record.Batch) {
		if !w.log.ours(b) {
			w.noteLoss(c.partition.Topic, fmt.Sprintf("partition %d of topic %s has lost its newest records; new ones below offset %d are not read",
				c.partition.Index, c.topic.Name, c.next))
		}
	})
}

// noteMarker stores where the cluster has put the commit marker of a write of ours that was ordered batch by batch (refPiece).
func (w *writer) noteMarker(ctx context.Context, c *scan, a arrival) {
	w.flush(ctx)
	w.log.mu.RLock()
	t := w.log.mu.Partitions[c.partition].Awaited
	w.log.mu.RUnlock()
	w.note(commit{refs: []ref{{kind: refPiecesMarker, partition: c.partition, base: a.base, count: 1, producer: t.Producer, first: t.First}}})
	c.awaits, c.noted = false, a.end
}

func (w *writer) addToRun(ctx context.Context, c *scan, a arrival) error {
	of, kind := producerOf(a.Batch), refForeign
	var data []byte
	var err error
	if a.what == arrivedUnreadable {
		kind = refUnreadable
		data, err = unreadableBatch(a.Batch)
		if w.wantsMark(c, UnreadableMark) {
			w.mark(c, log.Marks{UnreadableMark: log.SetMark})
		}
	} else {
		data, err = cut(a.Batch, a.base, a.end, of)
	}
	if err != nil || len(data) == 0 {
		return err
	}
	r := &w.run
	continuesRun := r.scan == c && r.producer == of.ID && kind == refForeign && r.ref.kind == refForeign
	isRunFull := len(r.data) >= runBytes || a.end-r.ref.base > runOffsets
	if !continuesRun || isRunFull {
		w.flush(ctx)
		*r = foreignRun{scan: c, producer: of.ID, ref: ref{kind: kind, partition: c.partition, base: a.base}}
	}
	r.data, r.ref.count, r.ref.records = append(r.data, data...), a.end-r.ref.base, r.ref.records+countRecords(data)
	r.ref.epoch = a.storedEpoch()
	w.bytes += int64(len(data))
	if of.ID < 0 {
		return nil
	}
	t := c.open[of.ID]
	if t == nil {
		t = &openTxn{first: a.base, batches: []log.PartitionBatch{}}
		c.open[of.ID], r.ref.opens = t, []opening{{of.ID, a.base}}
	}
	if t.batches != nil && w.kept+int64(len(data)) <= keptBytes {
		t.batches = append(t.batches, log.PartitionBatch{Partition: c.partition, Batch: data, BaseOffset: a.base, Records: int32(a.end - a.base)})
		t.bytes, w.kept = t.bytes+int64(len(data)), w.kept+int64(len(data))
	} else {
		w.kept, t.batches, t.bytes = w.kept-t.bytes, nil, 0
	}
	return nil
}

func countRecords(batches []byte) (n int64) {
	for b := range record.Batches(batches) {
		n += int64(b.Count)
	}
	return n
}

// flush assigns the run a Position, through the topic's hook if it has one.
func (w *writer) flush(ctx context.Context) {
	r := w.run
	w.run = (foreignRun{})
	if r.scan == nil {
		return
	}
	batches := []log.PartitionBatch{{Partition: r.ref.partition, Batch: r.data, BaseOffset: r.ref.base, Records: int32(r.ref.count)}}
	ordered := false
	order := func(a log.Append) (*log.Ticket, error) {
		ordered, r.scan.noted = true, r.ref.end()
		return w.order(&log.Entry{Txn: a.Txn, Batches: batches, Attachment: a.Attachment}, []ref{r.ref}, []int64{r.ref.base}).ticket, nil
	}
	if hook := w.log.hooks.Get(r.ref.partition.Topic); hook != nil && r.producer < 0 {
		_, _ = hook(ctx, log.Append{Batches: batches}, order)
	}
	if !ordered { // a hook cannot refuse what the cluster has acknowledged: the relation rejects it
		_, _ = order(log.Append{})
	}
}

// orderEnd assigns a Position to the end of a foreign transaction: its records take effect with it.
func (w *writer) orderEnd(ctx context.Context, c *scan, a arrival) error {
	t := c.open[a.ProducerID]
	if t == nil {
		return nil // it wrote nothing here that is kept
	}
	w.flush(ctx)
	r := ref{kind: refAbort, partition: c.partition, base: a.base, count: 1, producer: a.ProducerID, first: t.first, epoch: a.storedEpoch()}
	e := &log.Entry{}
	if record.Commits(a.Batch) {
		if err := w.markIfOvertaken(ctx, c, t, a); err != nil {
			return err
		}
		r.kind, e.Commits = refCommit, []log.TxnRange{r.txnRange()}
	}
	marker, err := endBatch(r, a.Batch)
	if err != nil {
		return err
	}
	ordered := false
	order := func() (*log.Ticket, error) {
		ordered, e.Batches = true, []log.PartitionBatch{marker}
		return w.order(e, []ref{r}, nil).ticket, nil
	}
	if hook := w.log.hooks.Txn(); r.kind == refCommit && hook != nil && w.log.hooks.Get(c.partition.Topic) != nil {
		batches, err := w.records(ctx, c, a.ProducerID, a.base)
		if err != nil {
			return err
		}
		_, _ = hook(ctx, batches, order)
	}
	if !ordered {
		_, _ = order()
	}
	delete(c.open, a.ProducerID)
	w.kept, c.noted = w.kept-t.bytes, a.end
	return nil
}

// records returns the batches of an open foreign transaction below an offset, for a log.TxnHook. What the cluster has removed of them is left out.
func (w *writer) records(ctx context.Context, c *scan, producer, below int64) (out []log.PartitionBatch, err error) {
	t := c.open[producer]
	if start := w.log.start(c.partition); t.batches != nil && t.first >= start {
		return t.batches, nil
	}
	var it record.Iterator
	room := int(w.log.opts.TailBytes)
	err = w.log.cluster.each(ctx, c.topic, c.partition.Index, t.first, below, func(b record.Batch) {
		isOfTransaction := b.ProducerID == producer && b.Transactional() && !b.Control()
		if room >= 0 && isOfTransaction && readable(&it, b) {
			data, _ := cut(b, b.BaseOffset, b.LastOffset()+1, producerOf(b)) // a whole batch is only copied
			out = append(out, log.PartitionBatch{Partition: c.partition, Batch: data, BaseOffset: b.BaseOffset, Records: b.Offsets()})
			room -= len(data)
		}
	})
	if room < 0 { // A batch without bytes tells the hook that the transaction does not fit in memory.
		out = []log.PartitionBatch{{Partition: c.partition}}
	}
	return out, err
}

// noteGap raises an alarm if offsets without records may have had some that a relation needs.
func (w *writer) noteGap(c *scan, a arrival) {
	from, name := max(a.base, c.next, c.adopted), c.topic.Name
	topic, _ := w.log.TopicByID(c.partition.Topic)
	// A gap without offsets is about the batch that begins at its end.
	isBeforeAdoption := a.end < c.adopted || a.end == c.adopted && a.base < a.end
	var text string
	switch {
	case a.what == arrivedTruncated:
		text = describeLostTail(c.partition.Index, name, a.base, a.end)
	case a.what == arrivedCompacted && isBeforeAdoption, a.what == arrivedCut && a.end <= from:
		return // The records are older than the relation, or were read already.
	case c.afterOwn && a.end == c.next+1:
		return // our marker
	case a.what == arrivedCut:
		text = fmt.Sprintf("the cluster removed offsets %d to %d of partition %d of topic %s before they were read", from, a.end-1, c.partition.Index, name)
	case topic.Name == log.SchemasTopic:
		return
	case !keptWhole(&topic):
		text = fmt.Sprintf("the cluster compacted records of partition %d of topic %s, from offset %d on, before they were read", c.partition.Index, name, from)
	case a.unread < w.log.settingsOf(name).tombstones:
		return // a table needs only the last record of each key
	default:
		text = fmt.Sprintf("partition %d of topic %s was not read for longer than its delete.retention.ms, so compaction may have removed deletes from offset %d on", c.partition.Index, name, from)
	}
	w.noteLoss(c.partition.Topic, text)
}

func describeLostTail(partition int32, topic string, from, to int64) string {
	return fmt.Sprintf("partition %d of topic %s has lost its records from offset %d on; new ones below offset %d are not read", partition, topic, from, to)
}

// noteLoss stores a lasting alarm about a topic, unless it has one. That of the catalog's topic is about the whole log.
func (w *writer) noteLoss(topic log.TopicID, text string) {
	if c := lossNote(w.properties, topic, text); c != nil {
		w.log.opts.Warn(text)
		w.note(*c)
	}
}

// noteProgress stores how far partitions are scanned beyond their last append, so that a start does not take the removal of markers
// and aborted records for a loss.
func (w *writer) noteProgress(now bool) {
	if !now && time.Since(w.notedAt) < noteEvery {
		return
	}
	var refs []ref
	for _, c := range w.log.scanner.of() {
		if c.next > c.noted && !c.awaits && len(refs) < roundAppends {
			refs, c.noted = append(refs, ref{kind: refScanned, partition: c.partition, base: c.next, epoch: c.lastEpoch}), c.next
		}
	}
	w.notedAt = time.Now()
	if len(refs) > 0 {
		w.note(commit{refs: refs})
	}
}
