package columnwriter

import (
	"context"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// partBatches limits the record batches in one part, and so the size of a part with wide rows: SQL writes record
// batches of at most 1 MiB.
const partBatches = 32

// applyStreamParts does the work of applyParts for the rows that a large SQL transaction has appended to streams. It
// reads those rows from the log.
func (c *Writer) applyStreamParts(ctx context.Context, t *tick.Tick) error {
	for _, r := range t.Bulk.Commits {
		if rel, ok := t.Catalog.ByTopic(r.Partition.Topic); ok && rel.Kind == catalog.Stream && t.Deltas[rel.ID].Rows == nil {
			if err := c.applyStreamInParts(ctx, t, rel); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *Writer) applyStreamInParts(ctx context.Context, t *tick.Tick, rel *catalog.Relation) error {
	reader, rows, batches := ingest.NewCommitted(rel), tick.NewChanges(rel), 0
	err := record.Effects(ctx, c.o.Log, &t.Bulk, func(topic log.TopicID) bool { return topic == rel.Topic }, func(in log.PartitionBatch) error {
		batches++
		if rows.Rows.Len() >= tick.PartRows || batches > partBatches {
			batches = 1
			if err := c.applyPart(ctx, t, rows); err != nil {
				return err
			}
		}
		faults, err := reader.DecodeColumns(rows.Rows, in.Batch, ingest.Place{Partition: in.Partition.Index, Position: t.To})
		if len(faults) > 0 && c.o.Rejected != nil { // none are expected: SQL has validated the rows
			c.o.Rejected(rel, len(faults))
		}
		return err
	})
	if err == nil {
		t.Deltas[rel.ID] = rows.Delta(t.From, t.To)
	}
	return err
}
