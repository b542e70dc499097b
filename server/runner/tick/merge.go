package tick

import (
	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/server/runner/changes"
	"github.com/miracledb/miracledb/views/columnar"
)

// Span says whether a view may process a tick in one step together with the ticks before and after it. Ticks may be merged only if their
// boundary is an accident of timing: the applier would have built one tick if it had read all their appends at once. The zero Span forbids
// merging.
type Span struct {
	// IsMergeable says that the tick may be merged at all. EndsMerge says that it ends where the applier must end a tick, so that no later tick may be
	// merged with it.
	IsMergeable, EndsMerge bool
	// Events and Tables concern temporal joins, which join each event with a table as it was when the event arrived. Events says that the
	// tick has such events, and Tables that it changes such a table. An event must not see a later change of the table, so a tick with
	// Tables is not merged into an earlier tick with Events.
	Events, Tables bool
	// IsSingle says that some view must take the tick alone, such as one that combines the watermarks of its inputs.
	IsSingle bool
	// Commits says that the tick contains more than events from producers. A view merges such ticks only if it must.
	Commits bool
}

// Extend adds the next tick to s. It reports false if the ticks may not be merged.
func (s *Span) Extend(next Span) bool {
	if !s.IsMergeable || s.EndsMerge || !next.IsMergeable {
		return false
	}
	changesTableAfterEvents := s.Events && next.Tables
	if changesTableAfterEvents || s.IsSingle || next.IsSingle {
		return false
	}
	s.EndsMerge = next.EndsMerge
	s.Events = s.Events || next.Events
	s.Tables = s.Tables || next.Tables
	return true
}

// JoinStreams concatenates the Arrow records (pieces) of each stream in Streams, and moves the result to Deltas.
func (t *Tick) JoinStreams() error {
	for id, pieces := range t.Streams {
		rec, err := concatenate(pieces)
		if err != nil {
			return err
		}
		t.Deltas[id] = delta.Delta{Relation: id, From: t.From, To: t.To, Rows: rec}
		for _, piece := range pieces {
			if loan, ok := piece.(*row.Loan); ok {
				loan.Return()
			}
		}
	}
	t.Streams = nil
	return nil
}

// concatenate joins pieces into one record. It copies even a single piece if that is a row.Loan, whose buffers will be reused.
func concatenate(pieces []arrow.Record) (arrow.Record, error) {
	if _, lent := pieces[0].(*row.Loan); !lent && len(pieces) == 1 {
		return pieces[0], nil
	}
	return changes.Concatenate(pieces)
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
func (c *Changes) Len() int { return c.rowsInPieces + c.Rows.Len() }

// AddPiece adds rows of a stream that were decoded elsewhere, and takes the record over.
func (c *Changes) AddPiece(rec arrow.Record) {
	c.endPiece()
	if rec.NumRows() > 0 {
		c.pieces, c.rowsInPieces = append(c.pieces, rec), c.rowsInPieces+int(rec.NumRows())
	}
}

// endPiece moves the rows in the builder to a finished record, so that the next piece follows them.
func (c *Changes) endPiece() {
	if c.Rows.Len() > 0 {
		c.rowsInPieces += c.Rows.Len()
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
	c.pieces, c.rowsInPieces, c.Appends = nil, 0, nil
}

// TakePart removes and returns the rows that a stream has received so far from one append. The delta has no Positions.
func (c *Changes) TakePart() (delta.Delta, error) {
	c.endPiece()
	rec, err := concatenate(c.pieces)
	c.pieces, c.rowsInPieces = nil, 0
	return delta.Delta{Relation: c.Rel.ID, Rows: rec}, err
}

// Discard removes the rows that a stream has received so far from one append.
func (c *Changes) Discard() {
	c.endPiece()
	c.pieces, c.rowsInPieces = nil, 0
}
