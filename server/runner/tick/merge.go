package tick

import (
	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/server/runner/changes"
	"github.com/miracledb/miracledb/views/columnar"
)

// This file has two kinds of merging. Span decides whether a view may process consecutive ticks as one. The other functions gather a stream's
// rows within one tick as a list of Arrow records, called pieces, and concatenate those pieces.

// Span says whether a view may process a tick in one step together with the ticks before and after it. Ticks may be merged only if their
// boundary is an accident of timing: the applier would have built one tick if it had read all their appends at once. The zero Span forbids
// merging.
type Span struct {
	// IsMergeable says that the tick may be merged at all. EndsMerge says that it ends where the applier must end a tick, so that no later tick may be
	// merged with it.
	IsMergeable, EndsMerge bool
	// Events and Tables concern temporal joins, which join each event with a table as it was when the event arrived. Events says that the tick
	// has such events, and Tables says that it changes such a table. An event must not see a later change of the table, so a tick that has
	// Tables set is not merged into an earlier tick that has Events set.
	Events, Tables bool
	// IsSingle says that some view must take the tick alone, such as one that combines the watermarks of its inputs.
	IsSingle bool
	// Commits says that the tick has a SQL commit or changes a table, as opposed to having only stream rows from producers. A view merges such
	// a tick with its neighbors only if it must.
	Commits bool
}

// Extend updates s, the Span of one or more ticks, to cover the next tick too. It reports false, and leaves s unchanged, if that tick may not
// be merged with them.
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

// concatenate joins Arrow records into one record. It copies even a single record if that is a row.Loan, whose buffers will be reused.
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

// Len returns the number of rows that c has gathered.
func (c *Changes) Len() int { return c.rowsInPieces + c.Rows.Len() }

// AddPiece adds an Arrow record with rows of a stream that are already decoded. c takes ownership of the record.
func (c *Changes) AddPiece(rec arrow.Record) {
	c.endPiece()
	if rec.NumRows() > 0 {
		c.pieces, c.rowsInPieces = append(c.pieces, rec), c.rowsInPieces+int(rec.NumRows())
	}
}

// endPiece turns the rows in the builder c.Rows into an Arrow record at the end of c.pieces, so that the next record keeps its place after
// them.
func (c *Changes) endPiece() {
	if c.Rows.Len() > 0 {
		c.rowsInPieces += c.Rows.Len()
		c.pieces = append(c.pieces, c.Rows.NewRecord())
	}
}

// TakeStream moves a stream's gathered rows from c to t.Streams, and the list of the appends that brought them to t.Appends.
func (t *Tick) TakeStream(c *Changes) {
	if t.Streams == nil {
		t.Streams, t.Appends = map[delta.RelationID][]arrow.Record{}, map[delta.RelationID][]columnar.Append{}
	}
	c.endPiece()
	t.Streams[c.Rel.ID], t.Appends[c.Rel.ID] = c.pieces, c.Appends
	c.pieces, c.rowsInPieces, c.Appends = nil, 0, nil
}

// TakePart removes the rows that c has gathered so far from one large append to a stream, and returns them as a delta whose From and To are
// not set.
func (c *Changes) TakePart() (delta.Delta, error) {
	c.endPiece()
	rec, err := concatenate(c.pieces)
	c.pieces, c.rowsInPieces = nil, 0
	return delta.Delta{Relation: c.Rel.ID, Rows: rec}, err
}

// Discard drops the rows that c has gathered so far from one large append to a stream.
func (c *Changes) Discard() {
	c.endPiece()
	c.pieces, c.rowsInPieces = nil, 0
}
