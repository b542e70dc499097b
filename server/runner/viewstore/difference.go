package viewstore

import (
	"bytes"
	"context"
	"encoding/binary"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// When a view is computed again, the stored rows are subtracted from the result, so that only what differs is written and passed on. A
// Difference computes that, and also buffers the output of a step that is too large for memory.

// Difference is a set of weighted rows (a Z-set) of a view, which spills to disk when it is large. The rows are the entries of a
// spill.Tally, which sorts its entries, sums the weights of equal ones, and omits those whose sum is zero. Each entry consists of the row's
// key, the encoded row, and the key's length in four bytes, so the old and the new row of a key are adjacent.
type Difference struct {
	o      *tick.Options
	rel    *catalog.Relation
	schema *row.Schema
	space  *spill.Space
	tally  *spill.Tally
	entry  []byte
	// Ordered makes the Difference preserve the order in which rows are added, for a view whose rows are never retracted. Each row's key is
	// then its sequence number. The field added has the last such number.
	Ordered bool
	added   uint64
}

// NewDifference returns an empty Difference of a view.
func NewDifference(o *tick.Options, rel *catalog.Relation, space *spill.Space) *Difference {
	return &Difference{o: o, rel: rel, schema: rel.RowSchema(), space: space, tally: space.NewTally()}
}

// AddResult adds rows that the view's circuit has computed.
func (d *Difference) AddResult(rows delta.Delta) error { return d.Add(rows, 1) }

// Add adds a change of the view, with its weights multiplied by sign.
func (d *Difference) Add(change delta.Delta, sign int64) error {
	r := make(row.Row, len(d.schema.Columns))
	for i := range change.Len() {
		key := rows.Key(d.entry[:0], d.rel, Peek(change.Rows, i, d.schema, r))
		d.added++
		if d.Ordered {
			key = binary.BigEndian.AppendUint64(key[:0], d.added)
		}
		d.entry = binary.BigEndian.AppendUint32(row.EncodeRow(key, r), uint32(len(key)))
		if err := d.tally.Add(d.entry, sign*change.Weight(i)); err != nil {
			return err
		}
	}
	return nil
}

// Subtract subtracts the view's stored rows from the difference.
func (d *Difference) Subtract(ctx context.Context, from *Reading) error {
	if d.rel.AppendOnly {
		return from.scanAppended(ctx, d.rel, nil, d.o.PieceRows(), func(b processors.Batch) error { return d.Add(delta.Delta{Rows: b.Rows}, -1) })
	}
	return ScanStored(ctx, d.rel, from.Heap(d.rel), func(key, encoded []byte, weight int64) error {
		return d.AddStored(key, encoded, -weight)
	})
}

// AddStored adds one row that is already encoded, in the form in which ScanStored yields it.
func (d *Difference) AddStored(key, encoded []byte, weight int64) error {
	d.entry = binary.BigEndian.AppendUint32(append(append(d.entry[:0], key...), encoded...), uint32(len(key)))
	return d.tally.Add(d.entry, weight)
}

// Compact rewrites a difference that has spilled to disk without the rows whose weights cancel out, so that reading it
// later takes time in proportion to the rows that remain.
func (d *Difference) Compact(ctx context.Context) error {
	if !d.tally.Spilled() {
		return nil
	}
	all := *d
	defer all.Close()
	d.tally = d.space.NewTally()
	return all.tally.Each(func(entry []byte, sum int64) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		return d.tally.Add(entry, sum)
	})
}

// ForEach calls fn for every row of the difference, in key order. key is empty if the view has no key.
func (d *Difference) ForEach(fn func(key []byte, r row.Row, weight int64) error) error {
	return d.tally.Each(func(entry []byte, weight int64) error {
		end := len(entry) - 4
		n := binary.BigEndian.Uint32(entry[end:])
		r, err := rows.Decode(d.rel, bytes.Clone(entry[n:end]))
		if err != nil {
			return err
		}
		return fn(entry[:n], r, weight)
	})
}

// EmitPieces passes the difference to fn as a series of deltas of bounded size, which fn must release. The rows with one key stay in one
// delta, and each delta has its retractions first.
func (d *Difference) EmitPieces(fn func(piece delta.Delta, last bool) error) error {
	b := row.NewBuilder(nil, d.schema)
	defer b.Release()
	var inserted []row.Row
	var minus, plus []int64
	var previous []byte
	bytesHeld := int64(0)
	flush := func(last bool) error {
		for _, r := range inserted {
			b.AppendRow(r)
		}
		piece := delta.Delta{Rows: b.NewRecord(), Weights: append(minus, plus...)}
		inserted, minus, plus, bytesHeld = inserted[:0], nil, nil, 0
		return fn(piece, last)
	}
	err := d.ForEach(func(key []byte, r row.Row, weight int64) error {
		full := len(minus)+len(plus) >= d.o.PieceRows() || bytesHeld >= int64(d.o.PieceBytes())
		if full && (len(key) == 0 || !bytes.Equal(key, previous)) {
			if err := flush(false); err != nil {
				return err
			}
		}
		bytesHeld += r.Bytes()
		previous = append(previous[:0], key...)
		if weight < 0 {
			b.AppendRow(r)
			minus = append(minus, weight)
		} else {
			inserted = append(inserted, r)
			plus = append(plus, weight)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return flush(true)
}

// IsEmpty reports whether all weights have canceled out.
func (d *Difference) IsEmpty() (bool, error) {
	err := d.tally.Each(func([]byte, int64) error { return errStopScan })
	if err == errStopScan {
		return false, nil
	}
	return err == nil, err
}

// Close frees the difference, which may be nil. Any files that it fails to remove are removed at the next start.
func (d *Difference) Close() {
	if d != nil {
		d.tally.Close()
	}
}
