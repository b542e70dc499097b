package tick

import (
	"maps"
	"slices"
	"time"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// Span says whether a tick may be merged with its neighbours. Two ticks are merged only where the applier could have made them one tick,
// had it read their appends at once. The zero Span forbids it.
type Span struct {
	// Open is set when clients have produced all records of the tick into streams, and nothing requires a tick to end where it ends.
	Open bool
	// Events and Tables say that the tick has rows for that side of a temporal join, which must not see a later change of its table.
	Events, Tables bool
	// Until is the latest time of an append that may share the tick; zero: any.
	Until time.Time
}

// CanAbsorb reports whether the tick that follows t may be merged into t.
func (t *Tick) CanAbsorb(next *Tick) bool {
	return t.Span.Open && next.Span.Open && !(t.Span.Events && next.Span.Tables) && (t.Tables == nil) == (next.Tables == nil) &&
		(t.Span.Until.IsZero() || !next.Moment.Now.After(t.Span.Until)) && t.Catalog == next.Catalog
}

// Absorb extends t by the next tick, for which CanAbsorb must hold, and takes over what that tick owns. Every row keeps its append, so
// watermarks move and subscribers resume as they would without the merge.
func (t *Tick) Absorb(next *Tick) {
	before := map[delta.RelationID]int{}
	for id, pieces := range next.Streams {
		for _, rec := range t.Streams[id] {
			before[id] += int(rec.NumRows())
		}
		t.Streams[id] = append(t.Streams[id], pieces...)
		for _, a := range next.Appends[id] {
			a.End += before[id]
			t.Appends[id] = append(t.Appends[id], a)
		}
	}
	for _, a := range next.Moment.Appends {
		a.End += before[a.Relation]
		t.Moment.Appends = append(t.Moment.Appends, a)
	}
	if t.Tables != nil {
		_ = t.Tables.Close()
	}
	t.To, t.Tables, t.Moment.Now, t.Merged = next.To, next.Tables, next.Moment.Now, true
	t.Records += next.Records
	t.Span.Events = t.Span.Events || next.Span.Events
	if until := next.Span.Until; t.Span.Until.IsZero() || !until.IsZero() && until.Before(t.Span.Until) {
		t.Span.Until = until
	}
}

// JoinStreams moves Streams into Deltas. The view maintainer calls it after the last Absorb, so that a row is copied once.
func (t *Tick) JoinStreams() error {
	for id, pieces := range t.Streams {
		rec, err := concatenate(pieces)
		if err != nil {
			return err
		}
		t.Deltas[id] = delta.Delta{Relation: id, From: t.From, To: t.To, Rows: rec}
		for _, piece := range pieces {
			if loan, ok := piece.(*row.Loan); ok && !t.excerpt {
				loan.Return()
			}
		}
	}
	t.Streams = nil
	return nil
}

// concatenate returns a record that shares no buffer with a row.Loan.
func concatenate(pieces []arrow.Record) (arrow.Record, error) {
	if _, lent := pieces[0].(*row.Loan); !lent && len(pieces) == 1 {
		return pieces[0], nil
	}
	rows, columns := int64(0), make([]arrow.Array, pieces[0].NumCols())
	for _, rec := range pieces {
		rows += rec.NumRows()
	}
	err := workers.Each(len(columns), func(c int) (err error) {
		parts := make([]arrow.Array, len(pieces))
		for i, rec := range pieces {
			parts[i] = rec.Column(c)
		}
		columns[c], err = op.Concatenate(parts)
		return err
	})
	if err != nil {
		return nil, err
	}
	return array.NewRecord(pieces[0].Schema(), columns, rows), nil
}

// EachRecord yields the tick's rows, from Deltas and from Streams.
func (t *Tick) EachRecord(yield func(delta.RelationID, arrow.Record) bool) {
	for id, d := range t.Deltas {
		if d.Len() > 0 && !yield(id, d.Rows) {
			return
		}
	}
	for id, pieces := range t.Streams {
		for _, rec := range pieces {
			if !yield(id, rec) {
				return
			}
		}
	}
}

// Len returns the number of rows so far.
func (c *Changes) Len() int { return c.inPieces + c.Rows.Len() }

// AddPiece adds rows of a stream that were decoded elsewhere, and takes the record over.
func (c *Changes) AddPiece(rec arrow.Record) {
	if c.endPiece(); rec.NumRows() > 0 {
		c.pieces, c.inPieces = append(c.pieces, rec), c.inPieces+int(rec.NumRows())
	}
}

func (c *Changes) endPiece() {
	if c.Rows.Len() > 0 {
		c.inPieces += c.Rows.Len()
		c.pieces = append(c.pieces, c.Rows.NewRecord())
	}
}

// TakeStream moves the rows of a stream and their appends to the tick.
func (t *Tick) TakeStream(c *Changes) {
	if t.Streams == nil {
		t.Streams, t.Appends = map[delta.RelationID][]arrow.Record{}, map[delta.RelationID][]columnar.Append{}
	}
	c.endPiece()
	t.Streams[c.Rel.ID], t.Appends[c.Rel.ID] = c.pieces, c.Appends
	c.pieces, c.inPieces, c.Appends = nil, 0, nil
}

// Shed frees the rows of streams that the log alone can supply again, so that the tick can wait long in little memory.
func (t *Tick) Shed() {
	if len(t.Changed) > 0 || len(t.Bulk.Commits) > 0 || t.Unread != nil {
		return
	}
	t.Unread = map[delta.RelationID]int{}
	for id, pieces := range t.Streams {
		if rel, ok := t.Catalog.ByID(id); ok && rel.Events == nil {
			for _, rec := range pieces {
				t.Unread[id] += int(rec.NumRows())
			}
			delete(t.Streams, id)
		}
	}
}

// ShedEdits frees the changes of tables, if the undo records in the tick's snapshot can supply them again.
func (t *Tick) ShedEdits() {
	if len(t.Changed) == 0 && t.Tables != nil {
		t.UnreadEdits = slices.AppendSeq(t.UnreadEdits, maps.Keys(t.Edits))
		clear(t.Edits)
	}
}

// RestoreEdits reverses ShedEdits. As in a replay, each changed key then has one edit.
func (t *Tick) RestoreEdits() error {
	for _, id := range t.UnreadEdits {
		err := t.Tables.Changes(id, t.From, t.To, func(d heap.Difference) error {
			t.Edits[id] = append(t.Edits[id], heap.Edit{Key: d.Key, Row: d.New, Old: d.Old})
			return nil
		})
		if err != nil {
			return err
		}
	}
	t.UnreadEdits = nil
	return nil
}

// Excerpt returns a tick with the changes of some relations alone. It borrows from t, and is not released.
func (t *Tick) Excerpt(ids []delta.RelationID) *Tick {
	return &Tick{From: t.From, To: t.To, Catalog: t.Catalog, Tables: t.Tables, LogBytes: t.LogBytes, excerpt: true,
		Deltas: only(t.Deltas, ids), Edits: only(t.Edits, ids), Streams: only(t.Streams, ids), Unread: only(t.Unread, ids), Appends: only(t.Appends, ids),
		UnreadEdits: slices.DeleteFunc(slices.Clone(t.UnreadEdits), func(id delta.RelationID) bool { return !slices.Contains(ids, id) })}
}

func only[V any](all map[delta.RelationID]V, ids []delta.RelationID) map[delta.RelationID]V {
	some := map[delta.RelationID]V{}
	for _, id := range ids {
		if v, ok := all[id]; ok {
			some[id] = v
		}
	}
	return some
}
