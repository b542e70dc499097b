package viewstore

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// A circuit emits a view's change as Arrow columns with weights, whereas the heap, which is a key-value store, takes encoded rows by key.
// This file converts the change, in pieces of bounded size and on several cores.

// encoder turns the changes of a view into heap.Edit values, which are writes of encoded rows to the key-value store.
type encoder struct {
	rel    *catalog.Relation
	schema *row.Schema
	// unsorted has one edit for each input row, and edits has the result, with one edit for each key. Their keys and rows point into the
	// buffers in encoded. order is the scratch space for sorting.
	edits, unsorted []heap.Edit
	encoded         [][]byte
	order           []heap.SortKey
	// origins has, for each edit that adds rows, the index of its row in the delta.
	origins []int
}

// encoders is a pool that all views share, so that an idle view holds no buffer.
var encoders = sync.Pool{New: func() any { return new(encoder) }}

// editBytes estimates the memory for encoding one changed row, apart from its values: two heap.Edit values, two heap.SortKeys
// and an entry of encoder.origins.
const editBytes = 216

// EncodingBytes estimates the memory for writing a change of a view to the heap: the encoded keys and rows, their
// copies in the batch, and the undo records.
func EncodingBytes(d delta.Delta) limit.Bytes {
	return limit.Bytes(3*processors.Batch{Rows: d.Rows}.Bytes() + editBytes*d.Len())
}

// maxPieceEncodingBytes returns the largest EncodingBytes of a change that is written at once. SplitIntoPieces divides a larger change.
func maxPieceEncodingBytes(o *tick.Options) limit.Bytes { return o.Memory.Limit() / 8 }

// SplitIntoPieces passes a change of a view to yield in pieces that are small enough to encode. A piece is valid only
// during the call.
func SplitIntoPieces(ctx context.Context, o *tick.Options, d delta.Delta, yield func(delta.Delta) error) error {
	pieces := 1 + int(EncodingBytes(d)/maxPieceEncodingBytes(o))
	if pieces == 1 && d.Len() > 0 {
		return yield(d)
	}
	size := (d.Len() + pieces - 1) / pieces
	for from := 0; from < d.Len(); from += size {
		piece, part := d, processors.Batch{Rows: d.Rows, Weights: d.Weights}.Slice(from, min(from+size, d.Len()))
		piece.Rows, piece.Weights = part.Rows, part.Weights
		err := yield(piece)
		piece.Release()
		if err != nil || ctx.Err() != nil {
			return cmp.Or(err, context.Cause(ctx))
		}
	}
	return nil
}

// rowsPerRun is the number of rows that one worker encodes into one buffer.
const rowsPerRun = 8192

// encode converts a change of the view into enc.edits, with one edit for each key. The edits are sorted by key, because the key-value
// store writes that order fastest.
func (enc *encoder) encode(d delta.Delta) error {
	runs, keyed := (d.Len()+rowsPerRun-1)/rowsPerRun, enc.rel.Keyed()
	enc.unsorted = slices.Grow(enc.unsorted[:0], d.Len())[:d.Len()]
	for len(enc.encoded) < runs {
		enc.encoded = append(enc.encoded, nil)
	}
	if runs == 1 {
		enc.encodeRun(d, 0)
	} else if err := workers.Each(runs, func(run int) error { enc.encodeRun(d, run); return nil }); err != nil {
		return err
	}
	enc.edits, enc.origins = slices.Grow(enc.edits[:0], d.Len()), enc.origins[:0]
	enc.order = heap.SortByKey(enc.order, enc.unsorted)
	var previous heap.SortKey // previous is the sort key of the edit that was added last.
	for _, p := range enc.order {
		switch e, last := &enc.unsorted[p.Index], len(enc.edits)-1; {
		case d.Weight(p.Index) == 0:
		case last < 0 || !p.SameKey(previous, enc.unsorted) || !bytes.Equal(enc.edits[last].Key, e.Key): // This is the key's first change.
			enc.edits = append(enc.edits, *e)
			enc.origins = append(enc.origins, p.Index)
			previous = p
		// The remaining cases merge a further change of the same key into its edit. With a key, a retraction sets Old and an insertion sets Row.
		case e.Old != nil:
			enc.edits[last].Old = e.Old
		case keyed:
			enc.edits[last].Row, enc.origins[last] = e.Row, p.Index
		case enc.edits[last].Weight == -e.Weight: // Without a key, the weights of equal rows add up, and may cancel out.
			enc.edits, enc.origins = enc.edits[:last], enc.origins[:last]
		default:
			enc.edits[last].Weight += e.Weight
		}
	}
	return nil
}

// maxBufferBytes bounds the size of each buffer into which a worker encodes rows. The worker starts a new buffer when the next row may
// not fit. Growing one buffer instead would keep every outgrown copy alive, because earlier edits point into it.
const maxBufferBytes = 2 << 20

// encodeRun encodes one slice of rowsPerRun rows of d into enc.unsorted. run is the slice's number.
func (enc *encoder) encodeRun(d delta.Delta, run int) {
	buf := enc.encoded[run][:0]
	keyed := enc.rel.Keyed()
	reader := newRowReader(d.Rows, enc.schema)
	// width is the encoded size of the previous row with its key, and serves as an estimate for the next row.
	width := 0
	for i, end := run*rowsPerRun, min((run+1)*rowsPerRun, d.Len()); i < end; i++ {
		if cap(buf)-len(buf) < width {
			// The new buffer is sized for the whole slice of rows, so that it alone is enough when it is reused for a change of the same size.
			wanted := cap(buf) + (end-i)*(width+width/8)
			buf = make([]byte, 0, max(min(wanted, maxBufferBytes), width))
		}
		r, w := reader.peek(i), d.Weight(i)
		e := &enc.unsorted[i]
		start := len(buf)
		buf = rows.Key(buf, enc.rel, r)
		middle := len(buf)
		buf = row.EncodeRow(buf, r)
		width = len(buf) - start
		switch {
		case !keyed:
			*e = heap.Edit{Key: buf[middle:], Weight: w}
		case w < 0:
			*e = heap.Edit{Key: buf[start:middle], Old: buf[middle:]}
		default:
			*e = heap.Edit{Key: buf[start:middle], Row: buf[middle:]}
		}
	}
	enc.encoded[run] = buf
}

// rowReader reads many rows from one Arrow record. It is faster than calling Peek for each row, because it examines each column's type
// only once.
type rowReader struct {
	columns []columnReader
	row     row.Row
}

// columnReader reads one column of an Arrow record. For a column of integers, timestamps or text that has no nulls, the matching typed
// field is set as a fast path. Any other column is read through the field other.
type columnReader struct {
	integers []int64
	times    []arrow.Timestamp
	texts    *array.String
	other    arrow.Array
	typ      *row.Type
}

func newRowReader(rec arrow.Record, schema *row.Schema) rowReader {
	r := rowReader{columns: make([]columnReader, len(schema.Columns)), row: make(row.Row, len(schema.Columns))}
	for i := range r.columns {
		c := &r.columns[i]
		c.other, c.typ = rec.Column(i), &schema.Columns[i].Type
		if mayHaveNulls := len(c.other.NullBitmapBytes()) > 0 && c.other.Data().NullN() != 0; mayHaveNulls {
			continue
		}
		switch a := c.other.(type) {
		case *array.Int64:
			c.integers = a.Int64Values()
		case *array.Timestamp:
			c.times = a.TimestampValues()
		case *array.String:
			if row.KindOf(c.typ.OID) == row.KindText {
				c.texts = a
			}
		}
	}
	return r
}

// peek returns row i, which is valid until the next call.
func (r *rowReader) peek(i int) row.Row {
	for k := range r.columns {
		switch c := &r.columns[k]; {
		case c.integers != nil:
			r.row[k] = row.NewInt(c.integers[i])
		case c.times != nil:
			r.row[k] = row.NewTimestamp(int64(c.times[i]))
		case c.texts != nil:
			r.row[k] = row.NewText(c.texts.Value(i))
		default:
			r.row[k] = row.PeekArrow(c.other, i, *c.typ)
		}
	}
	return r.row
}
