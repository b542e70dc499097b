package apply

import (
	"context"
	"errors"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// CREATE TABLE or CREATE STREAM can declare a relation over a topic that already has records. This file reads those earlier records when
// the applier reaches the definition, and applies them in the order of the log.

// offsetRange is the offsets of one partition in [start, end).
type offsetRange struct{ start, end int64 }

func (r offsetRange) has(offset int64) bool { return r.start <= offset && offset < r.end }

// findHistoryRanges returns, for each partition, the offsets of the records that the topic of rel had when the append at pos created rel.
func (a *Applier) findHistoryRanges(rel *catalog.Relation, pos log.Position) ([]offsetRange, error) {
	topic, _ := a.o.Log.TopicByID(rel.Topic)
	ranges := make([]offsetRange, topic.Partitions)
	for i := range ranges {
		partition := log.Partition{Topic: topic.ID, Index: int32(i)}
		b, err := a.o.Log.Bounds(partition)
		if err != nil {
			return nil, err
		}
		ranges[i].start = b.Start
		if i < len(rel.Starts) {
			ranges[i].start = rel.Starts[i] // Retention may have moved b.Start since the relation was created.
		}
		if ranges[i].end, err = a.o.Log.EndAt(partition, pos); err != nil {
			return nil, err
		}
	}
	return ranges, nil
}

// applyHistory applies the records that the topic of rel already had when the append at pos created rel. The relation gets the same rows as if
// it had existed since the oldest remaining record.
func (a *Applier) applyHistory(ctx context.Context, rel *catalog.Relation, pos log.Position) error {
	if a.batch == nil && rel.Kind == catalog.Table { // In a replay the heap has the table's rows already.
		return nil
	}
	err := a.mergeHistory(ctx, rel, pos)
	if errors.Is(err, log.ErrUnknownPartition) {
		return nil // the topic has been dropped, and the drop follows in the log
	}
	return err
}

// mergeHistory does the work of applyHistory. It merges the partitions in the order of their appends.
func (a *Applier) mergeHistory(ctx context.Context, rel *catalog.Relation, pos log.Position) error {
	ranges, err := a.findHistoryRanges(rel, pos)
	if err != nil {
		return err
	}
	var parts []*historyReader
	for i, r := range ranges {
		p := &historyReader{log: a.o.Log, partition: log.Partition{Topic: rel.Topic, Index: int32(i)}, until: pos, start: r.start}
		// GivenUp makes the reader include the records below the partition's start offset that are still stored.
		p.reader = record.NewReader(p.log, p.partition, r.start, r.end).GivenUp()
		p.reader.LimitReads(a.o.PieceBytes() / len(ranges))
		if err := p.advance(ctx); err != nil {
			return err
		}
		parts = append(parts, p)
	}
	erasures, _ := a.o.Catalog.SplitErasures(pos)
	snap, erased := a.o.Catalog.Current(), ingest.ErasedFrom(rel.Topic, erasures, a.o.Catalog, a.o.Codec)
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		// The next batch is the one with the earliest Position among all partitions.
		var first *historyReader
		for _, p := range parts {
			if p.current != nil && (first == nil || p.at.Less(first.at)) {
				first = p
			}
		}
		if first == nil {
			return a.resolveBlocked()
		}
		// The next batch belongs to another append, so the changes that constraints have blocked in the previous append are decided first.
		if a.at != first.at {
			if err := a.resolveBlocked(); err != nil {
				return err
			}
		}
		b, err := first.currentWithout(ctx, erased)
		if err != nil {
			return err
		}
		a.at = first.at
		if rel.Kind == catalog.Table {
			err = a.applyTableBatch(rel, b, nil)
		} else {
			err = a.applyStreamBatch(snap, rel, b)
		}
		if err == nil {
			err = first.advance(ctx)
		}
		if err != nil {
			return err
		}
	}
}

// historyReader reads the batches of one partition that were appended before a Position, one by one.
type historyReader struct {
	log       log.Log
	partition log.Partition
	until     log.Position
	start     int64 // the partition's start offset, below which records are ignored
	reader    *record.Reader
	committed *record.TxnReader // reads the transaction whose commit marker was read last; nil once it is exhausted

	current *log.PartitionBatch // nil at the end
	at      log.Position
	effect  log.Effect // caches whether SQL wrote the append that currentWithout has last looked up
}

// currentWithout returns the current batch without the records of erased keys, so that the result is the same whether or not the log has
// physically removed them. The log may still have them, because each cluster member removes them at its own time, and because a backup has the
// records from before the erasure.
func (p *historyReader) currentWithout(ctx context.Context, erased *ingest.ErasedRecords) (log.PartitionBatch, error) {
	left := *p.current
	// An erasure concerns only the records before it. erased.Last is the Position of the topic's last erasure, or zero if it has none.
	if erased.Last.IsZero() || erased.Last.Less(p.at) {
		return left, nil
	}
	if p.effect.Position != p.at { // Read the batch's append, to learn whether SQL or a producer wrote it.
		bySQL, err := record.IsFromSQL(ctx, p.log, p.at)
		if err != nil {
			return left, err
		}
		p.effect = log.Effect{Partition: p.partition, Position: p.at, BySQL: bySQL}
	}
	b, _, err := record.Parse(left.Batch)
	if err == nil {
		left.Batch, err = erased.Remove(b, p.effect)
	}
	return left, err
}

// advance sets p.current to the next batch that took effect before the Position p.until, or to nil at the end. It returns the batches of a
// Kafka transaction when it reaches the transaction's commit marker.
func (p *historyReader) advance(ctx context.Context) error {
	p.current = nil
	for {
		if p.committed != nil {
			b, ok, err := p.committed.Next(ctx)
			if ok || err != nil {
				p.current = &b
				return err
			}
			p.committed = nil
		}
		if !p.reader.Next(ctx) {
			return p.reader.Err()
		}
		b := p.reader.Batch()
		if b.Transactional() && !b.Control() {
			continue // transactional records take effect with their commit marker
		}
		var err error
		if p.at, err = p.reader.Position(); errors.Is(err, log.ErrOffsetOutOfRange) {
			continue // The batch has been removed from the log since it was read.
		} else if err != nil {
			return err
		}
		if !p.at.Less(p.until) {
			// This batch is applied later, with its own append. The loop continues, because in an external Kafka cluster a later offset may
			// have an earlier Position.
			continue
		}
		if !b.Control() {
			// Cut leaves out the batch's records that are outside the range of offsets.
			cut, err := p.reader.Cut()
			p.current = &cut
			return err
		}
		if r, commit, ok := record.Marker(b, p.partition); ok && commit {
			r.First = max(r.First, p.start)
			p.committed = record.NewTxnReader(p.log, r)
		}
	}
}
