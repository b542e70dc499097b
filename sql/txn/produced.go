package txn

import (
	"context"
	"errors"
	"slices"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
)

// Beyond these limits a commit stops searching, and fails as if a record had conflicted with its reads.
const (
	// maxScannedBytes bounds the bytes of the log that a commit searches for produced records.
	maxScannedBytes = 256 * limit.MiB
	// maxKafkaCommitOffsets bounds the offsets of a Kafka transaction that checkLast reads while all other appends wait.
	maxKafkaCommitOffsets = 10_000
)

// producedCheck compares the reads of a SERIALIZABLE transaction with the records that clients have produced since its snapshot into
// streams without a key and into raw topics. Such records bypass the sequencer and its history, so the check finds them in the log, and
// producers pay nothing for it.
type producedCheck struct {
	seq     *Sequencer
	reads   map[log.TopicID]*readSet
	codecs  map[log.TopicID]*ingest.Codec
	checked log.Position
	scanned limit.Bytes
}

// checkProduced checks the records that are durable now. It returns the log.Append.Check for later records, or nil if none can conflict.
func (tx *Tx) checkProduced(ctx context.Context) (func([]log.Entry) error, error) {
	var c *producedCheck
	var topics []log.TopicID
	for id, set := range tx.reads {
		rel, ok := tx.seq.o.Catalog.Current().ByID(id)
		if !ok || rel.Topic.IsZero() {
			continue
		}
		topics = append(topics, rel.Topic)
		if rel.AsTable().Keyed() {
			continue
		}
		if c == nil {
			c = &producedCheck{seq: tx.seq, reads: map[log.TopicID]*readSet{}, codecs: map[log.TopicID]*ingest.Codec{}, checked: tx.snapshot.at}
		}
		c.reads[rel.Topic] = set
	}
	if topics != nil { // a Kafka cluster may have acknowledged records that this node has not seen yet
		if err := tx.seq.CatchUp(ctx, topics...); err != nil {
			return nil, err
		}
	}
	if c == nil {
		return nil, nil
	}
	if end := c.seq.o.Log.End(); !c.mayHaveGrown() {
		c.checked = end
	}
	// All other appends wait during checkLast. A second pass over what has arrived during the first leaves it little to do.
	for range 2 {
		if err := c.checkDurable(ctx); err != nil {
			return nil, err
		}
	}
	return func(pending []log.Entry) error { return c.checkLast(ctx, pending) }, nil
}

// mayHaveGrown reports whether a topic may have durable records that are not checked yet.
func (c *producedCheck) mayHaveGrown() bool {
	l := c.seq.o.Log
	for id := range c.reads {
		topic, _ := l.TopicByID(id)
		for i := range topic.Partitions {
			p := log.Partition{Topic: id, Index: i}
			bounds, err := l.Bounds(p)
			var last log.Position
			if err == nil && bounds.End > 0 {
				last, err = l.PositionOf(p, bounds.End-1)
			}
			if err != nil || c.checked.Less(last) {
				return true
			}
		}
	}
	return false
}

func (c *producedCheck) wasRead(topic log.TopicID) bool { return c.reads[topic] != nil }

// checkDurable checks the appends up to the log's present end.
func (c *producedCheck) checkDurable(ctx context.Context) error {
	for end := c.seq.o.Log.End(); c.checked.Less(end); {
		entries, err := c.seq.o.Log.ReadFrom(ctx, c.checked, 0)
		if errors.Is(err, log.ErrHistoryRemoved) || c.scanned > maxScannedBytes {
			return errReadChanged
		}
		for i := 0; err == nil && i < len(entries); i++ {
			err = c.checkAppend(ctx, &entries[i])
			c.checked = entries[i].Position
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkLast is the log.Append.Check of the commit. While the log assigns the commit's Position, it checks the remaining durable appends and
// pending, which are not durable yet.
func (c *producedCheck) checkLast(ctx context.Context, pending []log.Entry) error {
	err := c.checkDurable(ctx)
	for i := 0; err == nil && i < len(pending); i++ {
		if e := pending[i]; e.Txn == 0 && c.checked.Less(e.Position) { // Only SQL's commits have a Txn.
			e.Commits = nil // checkKafkaCommit reads their records, which may not be durable either
			err = c.checkAppend(ctx, &e)
			for _, b := range e.Batches {
				if err == nil {
					err = c.checkKafkaCommit(ctx, b, pending[:i])
				}
			}
		}
	}
	return err
}

// checkKafkaCommit checks the records of the Kafka transaction that a pending batch commits, if any. earlier are the pending appends before the batch.
func (c *producedCheck) checkKafkaCommit(ctx context.Context, b log.PartitionBatch, earlier []log.Entry) error {
	header, _ := record.ParseHeader(b.Batch) // the log has parsed it
	txn, commits, _ := record.Marker(header, b.Partition)
	if !commits || !c.wasRead(b.Partition.Topic) {
		return nil
	}
	bounds, err := c.seq.o.Log.Bounds(b.Partition)
	if err != nil || txn.Marker-txn.First > maxKafkaCommitOffsets {
		return errReadChanged
	}
	if txn.Marker = min(txn.Marker, bounds.End); txn.First < txn.Marker {
		err = record.Committed(ctx, c.seq.o.Log, txn, c.checkBatch)
	}
	for _, e := range earlier {
		for _, own := range e.Batches {
			h, _ := record.ParseHeader(own.Batch)
			inTransaction := own.Partition == b.Partition && h.ProducerID == txn.Producer && own.BaseOffset >= txn.First
			if inTransaction && !h.Control() {
				if err == nil {
					err = c.checkBatch(own)
				}
			}
		}
	}
	return err
}

func (c *producedCheck) checkAppend(ctx context.Context, e *log.Entry) error {
	for _, b := range e.Batches {
		c.scanned += limit.Bytes(len(b.Batch))
	}
	switch {
	case e.Txn != 0: // This is a SQL commit, whose rows checkVersions compares with the reads.
		return nil
	case slices.ContainsFunc(e.Lacking, c.wasRead):
		return errReadChanged
	}
	return record.Effects(ctx, c.seq.o.Log, e, c.wasRead, c.checkBatch)
}

func (c *producedCheck) checkBatch(b log.PartitionBatch) (err error) {
	topic := b.Partition.Topic
	set := c.reads[topic]
	if set.all {
		return errReadChanged
	}
	if c.codecs[topic] == nil {
		if c.codecs[topic], err = c.seq.o.Codec(set.rel); err != nil {
			return err
		}
	}
	decoded, err := c.codecs[topic].DecodeWithin(b.Batch, ingest.Place{Topic: topic, Partition: b.Partition.Index}, minBatchMemory)
	// After a concurrent definition, the applier may read the records differently.
	redefined := set.rel.Version < c.seq.o.Catalog.Current().Version(set.rel.ID)
	wasRead := func(change ingest.RecordChange) bool { return set.covers(change.Row) }
	if err != nil || redefined || slices.ContainsFunc(decoded.Changes, wasRead) {
		return errReadChanged
	}
	return nil
}
