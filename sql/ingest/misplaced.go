package ingest

import (
	"context"
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// A sharded stream rejects a record that is not in the partition of its shard key, as happens when a producer uses another partitioner.
// This file reads such records back as rows, so that the caller can write them to the right partitions.

// EachAcceptable calls fn with the row of each rejected record of a sharded stream that the stream's current definition accepts, apart from
// its partition. rejected has their offsets, ascending, for each partition. fn owns the row, whose partition and offset columns are NULL.
func EachAcceptable(ctx context.Context, l log.Log, c *Codec, rejected map[int32][]int64, fn func(partition int32, offset int64, r row.Row) error) error {
	for _, partition := range slices.Sorted(maps.Keys(rejected)) {
		offsets, at := rejected[partition], Place{Topic: c.Relation.Topic, Partition: partition}
		r := &retry{log: l, codec: c, rejected: rejected}
		_, err := r.each(ctx, partition, offsets[0], log.Position{}, func(o recordOrder, rec record.Record) (bool, error) {
			if !r.isRejected(o) {
				return o.offset < offsets[len(offsets)-1], nil
			}
			c.decoder.begin(Place{})
			decoded, _, reason := c.decode(rec, at)
			err := c.takeRegistryErr()
			if err == nil && reason == "" && decoded != nil {
				err = fn(partition, o.offset, withoutPlace(c.Relation, decoded))
			}
			return err == nil, err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// withoutPlace copies a row, and leaves out the columns that a new record fills with its own partition and offset.
func withoutPlace(rel *catalog.Relation, r row.Row) row.Row {
	own := make(row.Row, len(r))
	for i, c := range rel.Columns {
		if part := mapping.SourceOf(c.Options).Part; !c.Hidden && part != mapping.Partition && part != mapping.Offset {
			own[i] = row.Own(r[i])
		}
	}
	return own
}
