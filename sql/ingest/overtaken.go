package ingest

import (
	"context"
	"errors"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// Only the rows for which a transaction is overtaken (record.Overtaking) may be reported. A Kafka cluster's compaction keeps only the report,
// which changes no row in a replay, and a new data directory is refused only for the topics in which the log has found such a transaction too.

// EachOvertaken visits the rows for which a committed transaction is overtaken. They have only their key columns.
func (c *Codec) EachOvertaken(ctx context.Context, l log.Log, t log.TxnRange, at log.Position, visit func(row.Row) error) error {
	if !c.readsRecordKeys() {
		return nil
	}
	for t.First < t.Marker {
		found, err := findOvertaken(ctx, l, t)
		if errors.Is(err, log.ErrUnknownPartition) { // The topic was dropped meanwhile.
			return nil
		} else if err != nil {
			return err
		}
		c.begin(Place{Position: at})
		for _, key := range found.Keys() {
			if r := make(row.Row, len(c.schema.Columns)); c.readKey(r, []byte(key)) {
				if err := visit(r); err != nil {
					return err
				}
			}
		}
		t.First = found.Rest
	}
	return c.takeRegistryErr()
}

func findOvertaken(ctx context.Context, l log.Log, t log.TxnRange) (*record.Overtaking, error) {
	found := record.NewOvertaking(t.Producer)
	reader := record.NewReader(l, t.Partition, t.First, t.Marker).GivenUp()
	for reader.Next(ctx) {
		b := reader.Batch()
		if err := found.Visit(b, b.Transactional()); err != nil {
			return nil, err
		}
	}
	return found, reader.Err()
}
