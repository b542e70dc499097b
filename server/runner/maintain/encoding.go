package maintain

import (
	"bytes"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// encodedRun is the number of rows that one worker encodes into one buffer.
const encodedRun = 8192

// encode converts a change of the view into v.edits, with one edit for each key. The edits are sorted by key, which is
// the order that the heap writes fastest.
func (v *view) encode(d delta.Delta) []heap.Edit {
	if cap(v.unsorted) > 4*max(partRows, d.Len()) {
		v.dropBuffers()
	}
	runs, keyed := (d.Len()+encodedRun-1)/encodedRun, v.rel.Keyed()
	v.unsorted = slices.Grow(v.unsorted[:0], d.Len())[:d.Len()]
	for len(v.encoded) < runs {
		v.encoded = append(v.encoded, nil)
	}
	if runs == 1 {
		v.encodeRun(d, 0)
	} else if err := workers.Each(runs, func(run int) error { v.encodeRun(d, run); return nil }); err != nil {
		panic(err) // a worker has panicked
	}
	v.edits, v.origins = slices.Grow(v.edits[:0], d.Len()), v.origins[:0]
	v.order = heap.SortByKey(v.order, v.unsorted)
	var previous heap.SortKey // of the edit that was added last
	for _, p := range v.order {
		switch e, last := &v.unsorted[p.Index], len(v.edits)-1; {
		case d.Weight(p.Index) == 0:
		case last < 0 || !p.SameKey(previous, v.unsorted) || !bytes.Equal(v.edits[last].Key, e.Key):
			v.edits, v.origins, previous = append(v.edits, *e), append(v.origins, p.Index), p
		case e.Old != nil:
			v.edits[last].Old = e.Old
		case keyed:
			v.edits[last].Row, v.origins[last] = e.Row, p.Index
		case v.edits[last].Weight == -e.Weight:
			v.edits, v.origins = v.edits[:last], v.origins[:last]
		default:
			v.edits[last].Weight += e.Weight
		}
	}
	return v.edits
}

// encodedChunk is the size at which a run starts a new buffer. Growing one buffer instead would keep every outgrown
// copy alive, because earlier edits point into it.
const encodedChunk = 2 << 20

// encodeRun fills one run of v.unsorted.
func (v *view) encodeRun(d delta.Delta, run int) {
	buf, keyed, reader := v.encoded[run][:0], v.rel.Keyed(), newRowReader(d.Rows, v.schema)
	for i, end := run*encodedRun, min((run+1)*encodedRun, d.Len()); i < end; i++ {
		if len(buf) > encodedChunk {
			buf = make([]byte, 0, encodedChunk+encodedChunk/8)
		}
		r, w, start, e := reader.peek(i), d.Weight(i), len(buf), &v.unsorted[i]
		buf = rows.Key(buf, v.rel, r)
		middle := len(buf)
		buf = row.EncodeRow(buf, r)
		switch {
		case !keyed:
			*e = heap.Edit{Key: buf[middle:], Weight: w}
		case w < 0:
			*e = heap.Edit{Key: buf[start:middle], Old: buf[middle:]}
		default:
			*e = heap.Edit{Key: buf[start:middle], Row: buf[middle:]}
		}
	}
	v.encoded[run] = buf
}

// rowReader is peek for many rows of one record. It decides once for each column how its values are read.
type rowReader struct {
	columns []columnReader
	row     row.Row
}

// columnReader reads a column of integers, times or texts without nulls from the field of that name, and any other column from other.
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
		if c.other, c.typ = rec.Column(i), &schema.Columns[i].Type; len(c.other.NullBitmapBytes()) > 0 && c.other.Data().NullN() != 0 {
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
