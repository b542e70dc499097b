package exchange

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/varint"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

// A view over sharded streams is divided into parts. A part is an internal view that each shard computes from its own partitions, and its rows
// are committed to a table of partial results. That table's first column, "part", has the part's id. Negative values in that column belong to
// whole views, and mark the rows that record their progress. There are two such tables: every node stores all of the unsharded table, and each
// shard stores its share of the sharded table.
//
// This file reads the rows that these tables already have, from the local heap or from the shards. The rows are needed for a comparison with
// the shards' current results, and to delete the rows of dropped views.

// messageBytes is the size at which a shard sends the stored rows that it has gathered.
const messageBytes = 256 << 10

// partRange is a range [From, To) of values in the first column, "part", of a table of partial results. That column has the id of the internal
// view that a row comes from.
type partRange struct{ From, To int64 }

// firstKey returns the heap key at which a scan of a table of partial results begins in order to read, for the given value of the column
// "part", the rows whose column "key" is at least key.
func firstKey(table *catalog.Relation, part int64, key []byte) []byte {
	return rows.KeyOf(nil, table, []row.Value{row.NewInt(part), row.NewBytes(key)})
}

// scanHeap calls fn with the local rows of a table of partial results whose heap keys are in [from, to). Both bounds are results of firstKey.
// The argument stored is the encoded row, and is valid only during the call.
func scanHeap(tables heap.Reader, table *catalog.Relation, from, to []byte, fn func(p partialRow, stored []byte) error) (err error) {
	it := tables.Scan(table.ID, from, to, false)
	for err == nil && it.Next() {
		var p partialRow
		if p, err = decodePartial(table, it.Value()); err == nil {
			err = fn(p, it.Value())
		}
	}
	return errors.Join(err, it.Err(), it.Close())
}

// scanRanges calls scanHeap for the rows whose column "part" is in one of the given ranges.
func scanRanges(tables heap.Reader, table *catalog.Relation, parts []partRange, fn func(p partialRow, stored []byte) error) error {
	for _, r := range parts {
		if err := scanHeap(tables, table, firstKey(table, r.From, nil), firstKey(table, r.To, nil), fn); err != nil {
			return err
		}
	}
	return nil
}

// scanParts calls fn with the rows of a table of partial results whose column "part" is in one of the given ranges. It reads the unsharded
// table locally. It reads the sharded table from the shards' snapshots that c.survey holds.
func (c *copier) scanParts(ctx context.Context, table *catalog.Relation, parts []partRange, fn func(partialRow) error) error {
	if _, sharded := table.ShardKey(); sharded {
		return c.askShards(ctx, table, parts, fn)
	}
	return scanRanges(c.Tables, table, parts, func(p partialRow, _ []byte) error { return fn(p) })
}

// askShards calls fn with the rows of the sharded table of partial results whose column "part" is in one of the given ranges. It requests them
// from each shard, which answers with sendStored.
func (c *copier) askShards(ctx context.Context, table *catalog.Relation, parts []partRange, fn func(partialRow) error) error {
	request, _ := json.Marshal(parts) // cannot fail for numbers
	for shard := range c.survey.Size() {
		err := c.survey.Ask(ctx, shard, StoredRows(c.Shards.Shard()), request, func(message []byte) error {
			for d := varint.NewDecoder(message); !d.Done(); {
				stored := d.Bytes()
				if err := d.Err(); err != nil {
					return err
				}
				p, err := decodePartial(table, stored)
				if err != nil {
					return err
				}
				if err := fn(p); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// StoredRows returns the streaming call by which the node that writes the log reads a shard's rows of the sharded table of partial results.
func StoredRows(shard log.Shard) dist.Stream {
	return dist.Stream{Method: "exchange.Stored", Answer: func(ctx context.Context, held dist.Version, request []byte, send func([]byte) error) error {
		var parts []partRange
		if err := json.Unmarshal(request, &parts); err != nil {
			return err
		}
		return sendStored(ctx, held.Value, shard, parts, send)
	}}
}

// sendStored sends this shard's rows of the sharded table of partial results whose column "part" is in one of the given ranges. Each message
// has several rows, each preceded by its length.
func sendStored(ctx context.Context, v *version.Version, shard log.Shard, parts []partRange, send func([]byte) error) error {
	table, ok := v.Catalog.ShardedPartials()
	if !ok {
		return errs.New(errs.NotFound, "no view has a shard key at position %v", v.At)
	}
	if err := v.Tables.Await(ctx, table.ID); err != nil {
		return err
	}
	var message []byte
	add := func(p partialRow, stored []byte) error {
		if !shard.Holds(p.partition) { // Right after a split, a shard still stores rows that now belong to other shards.
			return nil
		}
		message = binary.AppendUvarint(message, uint64(len(stored)))
		message = append(message, stored...)
		if len(message) < messageBytes {
			return nil
		}
		full := message
		message = message[:0]
		return send(full)
	}
	if err := scanRanges(v.Tables, table, parts, add); err != nil {
		return err
	}
	if len(message) == 0 {
		return nil
	}
	return send(message)
}

// removeDropped deletes the partial results of dropped views and of their internal views. It searches on every call until a search finds
// nothing, which proves that the deletions have committed. It then remembers the catalog in c.cleanedCatalog, and does nothing until the
// catalog changes.
func (c *copier) removeDropped(ctx context.Context) error {
	v := c.survey.Version
	snap := v.Catalog
	// A snapshot that was kept for a slow view has an old catalog. That catalog may lack the newest views, whose rows would be deleted.
	isOlderSurvey := v.At != c.at
	if c.cleanedCatalog == snap || isOlderSurvey {
		return nil
	}
	maps.DeleteFunc(c.copiedAt, func(id delta.RelationID, _ log.Position) bool {
		_, exists := snap.ByID(id)
		return !exists
	})
	dropped := findDropped(snap)
	if err := c.scanParts(ctx, c.partials, dropped, c.remove); err != nil {
		return err
	}
	if sharded, ok := snap.ShardedPartials(); ok {
		// The shards' snapshots precede the last write to the sharded table, so a search would miss the rows of that write.
		if v.At.Less(c.Log.LastWrite(sharded.Topic)) {
			return nil
		}
		if err := c.scanParts(ctx, sharded, dropped, c.remove); err != nil {
			return err
		}
	}
	if !c.tx.Dirty() {
		c.cleanedCatalog = snap
	}
	return nil
}

// findDropped returns the ranges of ids, in the column "part" of the tables of partial results, that belong to no view or internal view in a
// catalog. They are the gaps between the ids that are in use.
func findDropped(snap *catalog.Snapshot) (dropped []partRange) {
	// The two extreme values bound the first and the last gap. PartOf is set in an internal view.
	liveIDs := []int64{math.MinInt64, math.MaxInt64}
	for _, rel := range snap.WithInternal() {
		if rel.PartOf != 0 {
			liveIDs = append(liveIDs, int64(rel.ID))
		} else if rel.Exchanged() {
			liveIDs = append(liveIDs, version.ProgressPart(rel))
		}
	}
	slices.Sort(liveIDs)
	for i := 1; i < len(liveIDs); i++ {
		dropped = append(dropped, partRange{liveIDs[i-1] + 1, liveIDs[i]})
	}
	return dropped
}
