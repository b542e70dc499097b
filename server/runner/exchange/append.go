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

// This file copies the shards' results of a view whose first stage only adds rows. It copies each row once, and never compares stored rows.

// appendPart copies the new rows of an append-only part (an internal view that each shard computes) to the table of partial results, and then
// the part's watermarks. The view that combines the shards' results treats each insert as an event, so no row may be copied twice. The view's
// stored Progress therefore records the Position up to which rows have been copied, which stays valid after a failover or a change in the
// number of shards. before is that stored Progress, and appendPart updates the new Progress in now.
func (c *copier) appendPart(ctx context.Context, part *catalog.Relation, before version.Progress, now *version.Progress) error {
	v, id := c.survey.Version, int64(part.ID)
	// The shards are read at the Position v.At, which must not precede the rows that have been copied already.
	if v.At.Less(before.Copied) {
		return errs.New(errs.Unavailable, "the views of this node are behind the last exchange")
	}
	// A row's key is the time and the sequence number of this copy, and then a counter. The keys are thus unique and ordered by time.
	prefix := binary.BigEndian.AppendUint64(timeKey(v.Time.UnixMicro()), v.At.Sequence)
	count := uint64(0)
	err := c.readPart(ctx, part, before.Copied, func(_ []byte, change feed.ShardChange) error {
		count++
		now.Copied = v.At
		return c.put(partialRow{table: c.partials, part: id, key: binary.BigEndian.AppendUint64(prefix, count), row: change.After})
	})
	// The shard no longer has those changes, so no retry could read them. A Corrupt error stops only this view, whereas a NotFound error would
	// be retried and hold up the other views.
	if errs.Is(err, errs.NotFound) {
		return errs.New(errs.Corrupt, "a shard does not know its rows since position %v: %v", before.Copied, err)
	}
	// The keys begin with the time of their copy, so the expired rows are those before the key of the retention's horizon.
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
