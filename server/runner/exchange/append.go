package exchange

import (
	"context"
	"encoding/binary"
	"encoding/json"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// appendPart copies the new rows of an append-only part (the internal view that each shard computes) to the table of partial results, and
// then its watermarks. The view that combines the shards' results treats each insert as an event, so no row may be copied twice. The view's
// Progress therefore records how far the rows are copied, for any later writer and any number of shards.
func (c *copier) appendPart(ctx context.Context, part *catalog.Relation, before version.Progress, now *version.Progress) error {
	v, id := c.survey.Version, int64(part.ID)
	if v.At.Less(before.Copied) {
		return errs.New(errs.Unavailable, "the views of this node are behind the last exchange")
	}
	prefix := binary.BigEndian.AppendUint64(timeKey(v.Time.UnixMicro()), v.At.Sequence)
	count := uint64(0)
	err := c.readPart(ctx, part, before.Copied, func(_ []byte, change feed.ShardChange) error {
		count++
		now.Copied = v.At
		return c.put(partialRow{table: c.partials, part: id, key: binary.BigEndian.AppendUint64(prefix, count), row: change.After})
	})
	if errs.Is(err, errs.NotFound) { // no later attempt could read the rows either, so the view must not hold up the others
		return errs.New(errs.Corrupt, "a shard does not know its rows since position %v: %v", before.Copied, err)
	}
	if err == nil && part.Expires() {
		from, to := firstKey(c.partials, id, nil), firstKey(c.partials, id, timeKey(part.Horizon(v.Time)))
		err = scanHeap(c.Tables, c.partials, from, to, func(expired partialRow, _ []byte) error { return c.remove(expired) })
	}
	if err != nil {
		return err
	}
	watermarks, _ := json.Marshal(c.survey.status[part.ID].Watermarks) // cannot fail for numbers
	return c.putIfChanged(partialRow{table: c.partials, part: id, key: []byte(catalog.WatermarksKey), row: watermarks})
}

// timeKey returns the key prefix of the rows that were copied at a time, in Unix microseconds.
func timeKey(micros int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(max(micros, 0))) }
