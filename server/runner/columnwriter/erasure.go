package columnwriter

import (
	"context"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// An erasure (the SQL function erase_key) removes all data of one key. For a table it arrives as ordinary deletions. This file removes the
// key's events from a keyed stream in the column store, which has no index of the keys and so must search all rows of the stream. That search
// runs as a background job where possible, so that only the stream's readers wait for it (streams.go).

// listErasedStreams returns the streams from which a tick erases keys. A stream may be listed several times.
func listErasedStreams(t *tick.Tick) (list []*catalog.Relation) {
	for erased := range catalog.KeysByRelation(t.Erasures) {
		if rel, ok := t.Catalog.ByID(erased.ID); ok && rel.Events != nil {
			list = append(list, rel)
		}
	}
	return list
}

// eraseEvents removes the events of a tick's erased keys from the column store, except in the streams that are left to the background.
func (c *Writer) eraseEvents(ctx context.Context, t *tick.Tick) error {
	for rel, keys := range catalog.KeysByRelation(t.Erasures) {
		// Only a keyed stream (Events) has events to erase. The Writer of a background job has an empty c.behind, so it skips no such stream.
		if _, exists := t.Catalog.ByID(rel.ID); !exists || rel.Events == nil || c.behind[rel.ID] != nil {
			continue
		}
		selected := c.selectErased(t, rel, keys)
		if err := c.o.RetryColumnWrite(ctx, func() error { return c.o.Columnar.Erase(ctx, t.To, rel.ID, selected) }); err != nil {
			return err
		}
	}
	return nil
}

// selectErased returns the Selection of a stream's events that have one of the erased keys.
func (c *Writer) selectErased(t *tick.Tick, rel *catalog.Relation, keys catalog.ErasedKeys) columnar.Selection {
	erased := rows.NewErasedEvents(rel, keys)
	// The catalog record of an erasure has only a digest of the key. The heap's undo records have the key itself, and knowing it saves
	// computing a digest for each event. A replay may lack those undo records, so the error is ignored.
	_ = c.o.Tables.Changes(rel.ID, t.From, t.To, func(d heap.Difference) error {
		erased.Meet(d.Key)
		return nil
	})
	// The Selection reads only the key's column. Each value is decoded into its place in an otherwise empty row, which erased.Has tests.
	key, event := rel.Events.Key, make(row.Row, len(rel.Columns))
	schema := &row.Schema{Columns: rel.RowSchema().Columns[key : key+1]}
	return columnar.Selection{Column: key, Has: func(column arrow.Record, i int) bool {
		viewstore.Peek(column, i, schema, event[key:key+1])
		return erased.Has(event)
	}}
}
