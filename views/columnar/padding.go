package columnar

import (
	"math"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/row"
)

// padder fills in the columns that were added after rows were stored. A default may be far wider than those rows, so they are padded in
// pieces, and all pieces share one array for each added column.
type padder struct {
	opts   *Options
	schema *arrow.Schema // of the pieces
	// defaults has the longest array that was needed so far for each column, or nil.
	defaults []arrow.Array
}

func newPadder(o *Options, schema *arrow.Schema) *padder {
	return &padder{opts: o, schema: schema, defaults: make([]arrow.Array, schema.NumFields())}
}

// unpaddedRows are stored rows. A column that they lack is nil, or lies beyond the end of columns.
type unpaddedRows struct {
	columns []arrow.Array
	rows    int64
}

func unpaddedOf(rec arrow.Record) unpaddedRows { return unpaddedRows{rec.Columns(), rec.NumRows()} }

func (u unpaddedRows) has(column int) bool {
	return column < len(u.columns) && u.columns[column] != nil
}

// repeatDefault returns n values of an added column.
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
	if width == 0 {
		return math.MaxInt64, nil
	}
	return max(int64(p.opts.RelationTail)/4/width, 1), nil
}

// padPiece returns the piece of u that has the row at, and the index of the piece's first row.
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

// pad calls fn with each piece of u, in order.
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
