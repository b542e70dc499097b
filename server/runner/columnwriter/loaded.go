package columnwriter

import (
	"context"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
)

// applyLoaded applies a table's rows from the columns that came with a large tick, up to the last row, and returns how many it has applied.
// complete is false if the tick has no such columns, or if some cannot be read. The heap has the same rows in the same order.
func (c *Writer) applyLoaded(ctx context.Context, t *tick.Tick, rel *catalog.Relation) (applied int, complete bool, err error) {
	file := t.Loaded.Columns
	if file == nil || t.Loaded.Relation != rel.ID {
		return 0, false, nil
	}
	var changes []columnar.RelationChange
	rows, size := 0, 0
	for i := range file.Blocks() {
		rec, keys, bytes, err := file.Read(i, c.decoderOf(rel).empty.Schema())
		if err != nil {
			return applied, false, nil
		}
		last := i == file.Blocks()-1
		if last {
			rec, keys = rec.NewSlice(0, rec.NumRows()-1), keys[:len(keys)-1]
		}
		changes = append(changes, columnar.RelationChange{Relation: rel.ID, Rows: rec, Keys: keys, New: !t.From.Less(c.replay.ReplayEnd)})
		if rows, size = rows+len(keys), size+bytes; rows >= tick.PartRows || size > partBytes || last && rows > 0 {
			if err := c.applyBlocks(ctx, t, changes); err != nil {
				return 0, false, err
			}
			applied, changes, rows, size = applied+rows, nil, 0, 0
		}
	}
	return applied, true, nil
}

// applyBlocks applies new rows of one table as a part of t. The blocks are joined only if a circuit reads them.
func (c *Writer) applyBlocks(ctx context.Context, t *tick.Tick, blocks []columnar.RelationChange) error {
	part := &tick.Tick{From: t.From, To: t.To, Deltas: map[delta.RelationID]delta.Delta{}, Streams: map[delta.RelationID][]arrow.Record{}}
	if id := blocks[0].Relation; c.readers.IsRead(id) {
		for _, block := range blocks {
			part.Streams[id] = append(part.Streams[id], block.Rows)
		}
	}
	if err := part.JoinStreams(); err != nil {
		return err
	}
	return c.applyPartOf(ctx, t, part, blocks...)
}
