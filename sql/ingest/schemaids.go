package ingest

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// maxSchemaIDs bounds the ids that are taken from the values, and from the keys, of one batch or sample: binary keys may look like any id.
const maxSchemaIDs = 256

// schemaIDs gathers the ids of the schemas that records name.
type schemaIDs struct{ values, keys []int32 }

func (s *schemaIDs) add(r record.Record) {
	add := func(ids []int32, b []byte) []int32 {
		if id, _, framed := schema.Frame(b); framed && len(ids) < maxSchemaIDs && !slices.Contains(ids, id) {
			return append(ids, id)
		}
		return ids
	}
	s.values, s.keys = add(s.values, r.Value), add(s.keys, r.Key)
}

// SchemaIDs returns the ids of the schemas that the values and the keys of batches name.
func SchemaIDs(batches []log.PartitionBatch) (values, keys []int32) {
	var s schemaIDs
	var it record.Iterator
	for _, b := range batches {
		_ = it.Each(b.Batch, func(_ int32, r record.Record) error { // whoever applies the batch reports its damage
			s.add(r)
			return nil
		})
	}
	return s.values, s.keys
}

// SampledSchemaIDs returns the ids of the schemas that Propose needs for a topic.
func SampledSchemaIDs(ctx context.Context, l log.Log, topic log.Topic) ([]int32, error) {
	var s schemaIDs
	err := sample(ctx, l, topic, func(_ int32, r record.Record) { s.add(r) })
	return append(s.values, s.keys...), err
}
