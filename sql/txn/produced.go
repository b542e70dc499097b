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

// A SERIALIZABLE commit searches the log for produced records that conflict with its reads. Beyond these limits it stops searching, and
// fails as if it had found a conflict.
const (
	// maxScannedBytes bounds the bytes of the log that a commit searches for produced records.
	maxScannedBytes = 256 * limit.MiB
	// maxKafkaCommitOffsets bounds the number of offsets that a Kafka transaction may span for checkLast to read its records. All other
	// appends wait during that read.
	maxKafkaCommitOffsets = 10_000
)

// producedCheck finds conflicts between the reads of a SERIALIZABLE transaction and records that clients have produced since its snapshot.
// It covers streams without a key and topics without a schema. Their records bypass the sequencer, so the check searches the log for them,
// and producers pay nothing for it. Most of the search happens before the commit is submitted (checkDurable), and the rest while the log
// orders it (checkLast).
type producedCheck struct {
	seq     *Sequencer
	reads   map[log.TopicID]*readSet
	codecs  map[log.TopicID]*ingest.Codec
	checked log.Position
	scanned limit.Bytes
}

// checkProduced fails with 40001 if a durable record from a Kafka producer conflicts with the reads of a SERIALIZABLE transaction. It
// returns a function for log.Append.Check, which checks the records that arrive later. The function is nil if no such record can conflict.
func (tx *Tx) checkProduced(ctx context.Context) (func([]log.Entry) error, error) {
	var c *producedCheck
	var topics []log.TopicID
	for id, set := range tx.reads {
		rel, ok := tx.seq.o.Catalog.Current().ByID(id)
		if !ok || rel.Topic.IsZero() {
			continue
		}
		topics = append(topics, rel.Topic)
		// The records of tables and keyed streams pass through the sequencer, so the history of row versions covers them (reads.go).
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
	// If the topics have no new records, the search skips to the end of the log. The end is read first, so that no record can slip in between.
	if end := c.seq.o.Log.End(); !c.mayHaveGrown() {
		c.checked = end
	}
	// The final check, checkLast, blocks all other appends, so it should have little left to do. A second pass therefore checks the records
	// that have arrived during the first.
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

// checkLast is the last check of a SERIALIZABLE commit against produced records. The log calls it (log.Append.Check) while it assigns the
// commit's Position. It checks the durable appends that are still unchecked, and then the appends in the argument pending, which are not
// durable yet.
func (c *producedCheck) checkLast(ctx context.Context, pending []log.Entry) error {
	err := c.checkDurable(ctx)
	for i := 0; err == nil && i < len(pending); i++ {
		if e := pending[i]; e.Txn == 0 && c.checked.Less(e.Position) { // Only SQL's commits have a Txn.
			// The records of the Kafka transactions that e commits may not be durable yet, so checkKafkaCommit checks them instead of
			// checkAppend.
			e.Commits = nil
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

// checkKafkaCommit does nothing unless b is the commit marker of a Kafka transaction. It then checks that transaction's records against the
// reads. Its durable records are read from the log, and the others are found in earlier, which has the preceding appends that are not
// durable yet.
func (c *producedCheck) checkKafkaCommit(ctx context.Context, b log.PartitionBatch, earlier []log.Entry) error {
	header, _ := record.ParseHeader(b.Batch) // The log has already parsed this header without an error.
	txn, commits, _ := record.Marker(header, b.Partition)
	if !commits || !c.wasRead(b.Partition.Topic) {
		return nil
	}
	bounds, err := c.seq.o.Log.Bounds(b.Partition)
	if err != nil || txn.Marker-txn.First > maxKafkaCommitOffsets {
		return errReadChanged
	}
	// The transaction spans the offsets from First to Marker. Only those below the partition's durable end can be read from the log.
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
	// Lacking lists the topics whose records in this append are no longer kept. They cannot be checked, so they count as a conflict.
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
	// If the relation was altered after the transaction read it, the applier may decode the records differently, so they count as a
	// conflict.
	redefined := set.rel.Version < c.seq.o.Catalog.Current().Version(set.rel.ID)
	wasRead := func(change ingest.RecordChange) bool { return set.covers(change.Row) }
	if err != nil || redefined || slices.ContainsFunc(decoded.Changes, wasRead) {
		return errReadChanged
	}
	return nil
}
