package row

import (
	"math"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/bitutil"
	"github.com/apache/arrow/go/v17/arrow/memory"
)

// layout is how a columnBuilder gathers its values.
type layout uint8

const (
	byArrow layout = iota // in one of Arrow's builders
	ints64
	ints32
	floats64
	texts
)

// columnBuilder makes the arrays of one column. It gathers the commonest types in buffers that are used again, and copies them once, to their
// exact size. Arrow's builders would allocate, clear and copy each size on the way there, and new memory costs more than decoding a record.
type columnBuilder struct {
	typ      Type
	dataType arrow.DataType
	layout   layout
	arrow    array.Builder // of byArrow

	wide   gathered[int64]
	narrow gathered[int32] // the values of ints32, or the offsets of texts
	text   gathered[byte]
	nulls  gathered[int32] // the rows that are NULL

	scratch []byte // of addStored
}

// maxScratch bounds the buffer that an idle column keeps.
const maxScratch = 1 << 10

func newColumnBuilder(mem memory.Allocator, t Type) columnBuilder {
	c := columnBuilder{typ: t, dataType: ArrowType(t)}
	switch c.dataType.ID() {
	case arrow.INT64, arrow.TIMESTAMP, arrow.TIME64:
		c.layout = ints64
	case arrow.INT32, arrow.DATE32:
		c.layout = ints32
	case arrow.FLOAT64:
		c.layout = floats64
	case arrow.STRING:
		c.layout = texts
	default:
		c.arrow = array.NewBuilder(mem, c.dataType)
	}
	return c
}

// begin must precede the first row of an array. It adds the offset 0, with which Arrow's offsets of texts begin.
func (c *columnBuilder) begin() {
	if c.layout == texts {
		c.narrow.push(0)
	}
}

// add appends the value of a row.
func (c *columnBuilder) add(row int, v *Value) {
	if c.layout == byArrow {
		Append(c.arrow, c.typ, *v)
		return
	}
	if v.kind == KindNull {
		c.nulls.push(int32(row))
		v = &Value{kind: KindText} // Every layout stores this as a zero or an empty text.
	}
	switch c.layout {
	case ints64:
		c.wide.push(v.n)
	case ints32:
		c.narrow.push(int32(v.n))
	case floats64:
		c.wide.push(int64(math.Float64bits(v.Float())))
	default:
		if v.kind == KindText {
			c.addText(v.s)
		} else {
			c.addStored(v)
		}
	}
}

// addStored appends a value that Arrow holds as text.
func (c *columnBuilder) addStored(v *Value) {
	if v.kind == KindNumeric { // It needs no descriptor.
		c.scratch = v.AppendNumeric(c.scratch[:0])
	} else {
		c.scratch = storedFormat.AppendText(c.scratch[:0], c.typ, *v)
	}
	c.addText(borrow(c.scratch))
	if cap(c.scratch) > maxScratch {
		c.scratch = nil
	}
}

func (c *columnBuilder) addText(s string) {
	t := &c.text
	if cap(t.values)-len(t.values) < len(s) {
		t.grow(len(s))
	}
	t.values = append(t.values, s...)
	if end := int32(len(t.values)); !c.narrow.tryPush(end) {
		c.narrow.push(end)
	}
}

// copy appends entry i of an array of the column's type.
func (c *columnBuilder) copy(row int, from arrow.Array, i int) {
	switch {
	case c.layout == byArrow:
		Copy(c.arrow, from, i)
	case c.layout == texts && !from.IsNull(i):
		c.addText(from.(*array.String).Value(i))
	default:
		v := PeekArrow(from, i, c.typ)
		c.add(row, &v)
	}
}

// finish returns the array of the rows so far, and starts a new one. loan may be nil.
func (c *columnBuilder) finish(rows int, loan *Loan) arrow.Array {
	if c.layout == byArrow {
		defer c.arrow.Reserve(min(rows, 4096))
		return c.arrow.NewArray()
	}
	if rows == 0 {
		c.begin()
	}
	defer c.release()
	buffers := make([]*memory.Buffer, 1, 3)
	if len(c.nulls.values) > 0 {
		valid := make([]byte, bitutil.BytesForBits(int64(rows)))
		bitutil.SetBitsTo(valid, 0, int64(rows), true)
		for _, row := range c.nulls.values {
			bitutil.ClearBit(valid, int(row))
		}
		buffers[0] = memory.NewBufferBytes(valid)
	}
	switch c.layout {
	case ints64, floats64:
		buffers = append(buffers, c.wide.take(loan))
	case ints32:
		buffers = append(buffers, c.narrow.take(loan))
	default:
		buffers = append(buffers, c.narrow.take(loan), c.text.take(loan))
	}
	data := array.NewData(c.dataType, rows, buffers, nil, len(c.nulls.values), 0)
	defer data.Release()
	return array.MakeFromData(data)
}

// release drops the rows so far.
func (c *columnBuilder) release() {
	c.wide.release()
	c.narrow.release()
	c.text.release()
	c.nulls.release()
}
