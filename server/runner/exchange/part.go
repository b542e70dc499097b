package exchange

import (
	"bytes"
	"context"
	"encoding/binary"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/varint"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// A part is an internal view that each shard computes from its own partitions. This file keeps a table of partial results equal to the rows
// that a part has in all shards. It normally copies the changes since the last copy. If this node does not know the Position of that copy, as
// after a failover, it compares all rows instead.

// copyPart writes the changes of a part (an internal view that each shard computes) to the table of partial results. It writes the changes
// since the last copy, or compares all rows if this node has not copied the part yet. committed is the stored Progress of the view that the
// part belongs to.
func (c *copier) copyPart(ctx context.Context, part *catalog.Relation, defined catalog.ViewPart, committed version.Progress) error {
	c.parts = append(c.parts, part.ID)
	to := destination{table: c.survey.Version.Catalog.TableOf(defined), part: defined}
	from, known := c.copiedAt[part.ID]
	if !known {
		return c.comparePart(ctx, part, &to, committed)
	}
	err := c.readPart(ctx, part, from, func(key []byte, change feed.ShardChange) error { return c.putChange(&to, key, change) })
	// A shard no longer knows its rows at the Position from, so the next attempt compares all rows.
	if errs.Is(err, errs.NotFound) {
		delete(c.copiedAt, part.ID)
	}
	return err
}

// readPart calls fn with each change that the shards have made to the internal view part after the Position from. The argument key is the
// changed row's value for the column "key" of the table of partial results. Both arguments are valid only during the call.
func (c *copier) readPart(ctx context.Context, part *catalog.Relation, from log.Position, fn func(key []byte, change feed.ShardChange) error) (err error) {
	shards := c.survey.Size()
	if part.Spread == nil { // This part reads no sharded relation, so every shard has all its rows.
		shards = min(shards, 1)
	}
	var key []byte
	for shard := 0; shard < shards && err == nil; shard++ {
		err = c.Feed.ShardChanges(ctx, c.survey.Team, shard, part, from, func(change feed.ShardChange) error {
			key = appendKey(key[:0], shard, change)
			return fn(key, change)
		})
	}
	return err
}

// destination says in which table of partial results the rows of a shard's internal view (a part) are stored.
type destination struct {
	table   *catalog.Relation
	part    catalog.ViewPart
	scratch row.Row
}

// makeRow wraps an encoded row that a shard has computed as a row of the table of partial results. If that table is sharded, it computes the
// row's partition from the shard key.
func (d *destination) makeRow(key, encoded []byte) (p partialRow, err error) {
	p = partialRow{table: d.table, part: int64(d.part.ID), key: key, row: encoded}
	if d.part.ShardKey == nil {
		return p, nil
	}
	column := *d.part.ShardKey
	if d.scratch, _, err = row.DecodeRow(encoded, d.scratch[:0], []int{column}); err != nil {
		return p, err
	}
	p.partition = ingest.PartitionOfKey(dist.ViewPlacement, d.part.Columns[column].Type, d.scratch[column])
	return p, nil
}

// putChange writes the change of one row to the table of partial results. If the row's shard key has changed, the change may become a delete
// in one partition and an insert in another.
func (c *copier) putChange(to *destination, key []byte, change feed.ShardChange) (err error) {
	var before, after partialRow
	if len(change.After) > 0 {
		if after, err = to.makeRow(key, change.After); err != nil {
			return err
		}
		if err := c.put(after); err != nil {
			return err
		}
	}
	if len(change.Before) == 0 {
		return nil
	}
	if before, err = to.makeRow(key, change.Before); err != nil {
		return err
	}
	// The new row has overwritten the old one, unless the two are in different partitions.
	if len(change.After) > 0 && before.partition == after.partition {
		return nil
	}
	return c.remove(before)
}

// comparePart reads all rows that the shards have for the internal view part, compares them with the rows in the table of partial results, and
// writes the difference.
func (c *copier) comparePart(ctx context.Context, part *catalog.Relation, to *destination, committed version.Progress) error {
	// A part with a shard key is stored in the sharded table, whose rows are read from the shards' snapshots.
	if to.part.ShardKey != nil {
		if err := c.checkCutHas(part, committed); err != nil {
			return err
		}
	}
	// Each of the shards' rows counts +1 and each stored row -1, so equal rows cancel out. From the zero Position, readPart yields all rows.
	difference := c.Tally()
	defer difference.Close()
	var entry []byte
	count := func(p partialRow, weight int64) error {
		entry = appendEntry(entry[:0], p)
		return difference.Add(entry, weight)
	}
	err := c.readPart(ctx, part, log.Position{}, func(key []byte, change feed.ShardChange) error {
		p, err := to.makeRow(key, change.After)
		if err != nil {
			return err
		}
		return count(p, 1)
	})
	if err != nil {
		return err
	}
	id := int64(part.ID)
	if err := c.scanParts(ctx, to.table, []partRange{{id, id + 1}}, func(p partialRow) error { return count(p, -1) }); err != nil {
		return err
	}
	return c.putDifference(partialRow{table: to.table, part: id}, difference.Each)
}

// checkCutHas fails if a part's rows were last committed after the Position at which the shards are being read. The shards' snapshots then
// lack that commit, so comparePart would compare with stored rows that are out of date.
func (c *copier) checkCutHas(part *catalog.Relation, committed version.Progress) error {
	v := c.survey.Version
	then, err := version.ProgressOf(v.Catalog, v.Tables, part)
	if err == nil && then.Copied != committed.Copied {
		return errs.New(errs.Unavailable, "the newest cut is before the last exchange")
	}
	return err
}

// appendEntry appends an encoding of p that begins with its key and partition. Sorting the encodings thus puts the old and the new row of each
// primary key next to each other.
func appendEntry(entry []byte, p partialRow) []byte {
	entry = binary.AppendUvarint(entry, uint64(len(p.key)))
	entry = append(entry, p.key...)
	entry = binary.AppendUvarint(entry, uint64(p.partition))
	entry = binary.AppendUvarint(entry, uint64(len(p.row)))
	return append(entry, p.row...)
}

// putDifference writes the result of comparePart. The function each yields sorted encodings from appendEntry. An entry with a positive sum is
// a new row, which is written. An entry with a negative sum is a stored row, which is deleted unless a new row has the same primary key. The
// parameter of supplies the table and the part's id for all these rows.
func (c *copier) putDifference(of partialRow, each func(func(entry []byte, sum int64) error) error) error {
	// pending is the row for the current key. It is written after the last entry of that key.
	var pending *partialRow
	err := each(func(entry []byte, sum int64) error {
		d := varint.NewDecoder(entry)
		next := of
		next.key = bytes.Clone(d.Bytes())
		next.partition = int32(d.Uint())
		// A stored row keeps an empty next.row, which makes put delete it.
		if sum > 0 {
			next.row = bytes.Clone(d.Bytes())
		}
		last := pending
		pending = &next
		switch {
		case last == nil:
		case last.partition != next.partition || !bytes.Equal(last.key, next.key):
			return c.put(*last)
		// Both entries have the same primary key, and the new row takes precedence over the deletion.
		case sum < 0:
			pending = last
		}
		return nil
	})
	if err != nil || pending == nil {
		return err
	}
	return c.put(*pending)
}
