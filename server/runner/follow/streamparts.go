package follow

import (
	"context"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// partBatches bounds a part of wide rows: SQL writes record batches of at most 1 MiB.
const partBatches = 32

// streamParts is parts for what a large transaction of SQL has appended to streams. It reads the rows from the log.
func (f *follower) streamParts(ctx context.Context, t *tick.Tick, b *heap.Batch) error {
	for _, r := range t.Bulk.Commits {
		if rel, ok := t.Catalog.ByTopic(r.Partition.Topic); ok && rel.Kind == catalog.Stream && t.Deltas[rel.ID].Rows == nil {
			if err := f.streamInParts(ctx, t, rel, b); err != nil {
				return err
			}
		}
	}
	return nil
}

func (f *follower) streamInParts(ctx context.Context, t *tick.Tick, rel *catalog.Relation, b *heap.Batch) error {
	reader, c, batches := ingest.NewCommitted(rel), tick.NewChanges(rel), 0
	err := record.Effects(ctx, f.o.Log, &t.Bulk, func(topic log.TopicID) bool { return topic == rel.Topic }, func(in log.PartitionBatch) error {
		if batches++; c.Rows.Len() >= partRows || batches > partBatches {
			batches = 1
			if err := f.part(ctx, t, c, b); err != nil {
				return err
			}
		}
		faults, err := reader.DecodeColumns(c.Rows, in.Batch, ingest.Place{})
		if len(faults) > 0 && f.o.Rejected != nil { // none are expected: SQL has validated the rows
			f.o.Rejected(rel, len(faults))
		}
		return err
	})
	if err == nil {
		t.Deltas[rel.ID] = c.Delta(t.From, t.To)
	}
	return err
}
