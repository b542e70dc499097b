package columnar

import (
	"math"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/row"
)

// padder fills in (pads) the columns that were added to a relation after some rows were stored. An added column's default value may be far
// wider than those rows. To bound the memory, the rows are padded in pieces, and all pieces share one array of defaults for each added
// column.
type padder struct {
	opts   *Options
	schema *arrow.Schema // the schema of the padded records
	// defaults caches, for each added column, the longest array of its default value that has been needed so far. Other elements are nil.
	defaults []arrow.Array
}

func newPadder(o *Options, schema *arrow.Schema) *padder {
	return &padder{opts: o, schema: schema, defaults: make([]arrow.Array, schema.NumFields())}
}

// unpaddedRows are rows as they were stored. A column that was added to the relation later is nil in columns, or lies beyond its end.
type unpaddedRows struct {
	columns []arrow.Array
	rows    int64
}

func unpaddedOf(rec arrow.Record) unpaddedRows { return unpaddedRows{rec.Columns(), rec.NumRows()} }

func (u unpaddedRows) has(column int) bool {
	return column < len(u.columns) && u.columns[column] != nil
}

// repeatDefault returns an array of n copies of the value that an added column has in older rows.
func (p *padder) repeatDefault(column int, n int64) (arrow.Array, error) {
	if a := p.defaults[column]; a == nil || int64(a.Len()) < n {
		longer, err := row.Absent(p.schema.Field(column), int(n), p.opts.Bind)
		if err != nil {
			return nil, err
		}
		p.defaults[column] = longer
	}
	return array.NewSlice(p.defaults[column], 0, n), nil
}

// pieceRows returns how many rows of u are padded at once, so that the added columns take about a quarter of Options.RelationTail.
func (p *padder) pieceRows(u unpaddedRows) (int64, error) {
	width := int64(0)
	for c := range p.defaults {
		if u.has(c) {
			continue
		}
		one, err := p.repeatDefault(c, 1)
		if err != nil {
			return 0, err
		}
		width += arrayBytes(one)
	}
	// If u lacks no column, all its rows form one piece.
	if width == 0 {
		return math.MaxInt64, nil
	}
	return max(int64(p.opts.RelationTail)/4/width, 1), nil
}

// padPiece returns the piece of u that contains the row with the index at, with default values in the columns that u lacks. from is the index
// in u of the piece's first row.
func (p *padder) padPiece(u unpaddedRows, at int64) (piece arrow.Record, from int64, _ error) {
	step, err := p.pieceRows(u)
	if err != nil {
		return nil, 0, err
	}
	from = at - at%step
	n := min(step, u.rows-from)
	columns := make([]arrow.Array, len(p.defaults))
	for c := range columns {
		switch {
		case !u.has(c):
			if columns[c], err = p.repeatDefault(c, n); err != nil {
				return nil, 0, err
			}
		case n < u.rows:
			columns[c] = array.NewSlice(u.columns[c], from, from+n)
		default:
			columns[c] = u.columns[c]
		}
	}
	return array.NewRecord(p.schema, columns, n), from, nil
}

// pad calls fn with consecutive pieces of u, each with default values in the columns that u lacks.
func (p *padder) pad(u unpaddedRows, fn func(arrow.Record) error) error {
	for at := int64(0); at < u.rows; {
		piece, _, err := p.padPiece(u, at)
		if err != nil {
			return err
		}
		at += piece.NumRows()
		if err := fn(piece); err != nil {
			return err
		}
	}
	return nil
}
