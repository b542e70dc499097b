package row

import (
	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"
)

// Builder makes Arrow records of one schema from rows. It is not for concurrent use.
type Builder struct {
	schema  *Schema
	arrow   *arrow.Schema
	columns []columnBuilder
	rows    int
}

// NewBuilder makes a builder; a nil allocator is Go's heap.
func NewBuilder(mem memory.Allocator, s *Schema) *Builder {
	if mem == nil {
		mem = memory.DefaultAllocator
	}
	b := &Builder{schema: s, arrow: ArrowSchema(s), columns: make([]columnBuilder, 0, len(s.Columns))}
	for _, c := range s.Columns {
		b.columns = append(b.columns, newColumnBuilder(mem, c.Type))
	}
	return b
}

// Schema is the schema of the rows.
func (b *Builder) Schema() *Schema { return b.schema }

// Len is the number of rows since the last record.
func (b *Builder) Len() int { return b.rows }

// Bytes estimates the memory of the rows since the last record.
func (b *Builder) Bytes() (n int) {
	for i := range b.columns {
		c := &b.columns[i]
		n += 8*b.rows + len(c.text.values)
		if values, ok := c.arrow.(*array.BinaryBuilder); ok {
			n += values.DataLen()
		}
	}
	return n
}

// Reserve announces n more rows.
func (b *Builder) Reserve(n int) {
	for i := range b.columns {
		if c := b.columns[i].arrow; c != nil {
			c.Reserve(n)
		}
	}
}

// begin precedes each row.
func (b *Builder) begin() {
	if b.rows == 0 {
		for i := range b.columns {
			b.columns[i].begin()
		}
	}
}

// AppendRow appends a row of the schema's columns. The values are copied.
func (b *Builder) AppendRow(r Row) {
	b.begin()
	for i := range b.columns {
		switch c, v := &b.columns[i], &r[i]; { // the commonest cases of add, without its calls
		case v.kind == KindNull:
			c.add(b.rows, v)
		case c.layout == ints64 && c.wide.tryPush(v.n), c.layout == ints32 && c.narrow.tryPush(int32(v.n)):
		case c.layout == floats64 && c.wide.tryPush(v.n):
		case c.layout == texts && v.kind == KindText:
			c.addText(v.s)
		default:
			c.add(b.rows, v)
		}
	}
	b.rows++
}

// AppendFrom appends row i of a record of the same schema.
func (b *Builder) AppendFrom(rec arrow.Record, i int) {
	b.begin()
	for c := range b.columns {
		b.columns[c].copy(b.rows, rec.Column(c), i)
	}
	b.rows++
}

// NewRecord gives the rows so far as a record, which the caller releases, and starts a new one.
func (b *Builder) NewRecord() arrow.Record { return b.finish(nil) }

// Loan is a record in buffers that builders can use again. A Loan that is never returned is an ordinary record, in up to twice the memory.
type Loan struct {
	arrow.Record
	buffers []gathered[byte]
}

// Lend is NewRecord for rows that will soon be copied. It spares them an allocation and a copy.
func (b *Builder) Lend() *Loan {
	loan := &Loan{}
	loan.Record = b.finish(loan)
	return loan
}

// Return gives the buffers back. Nothing may refer to the record's columns afterwards.
func (l *Loan) Return() {
	for i := range l.buffers {
		l.buffers[i].release()
	}
	*l = Loan{}
}

func (b *Builder) finish(loan *Loan) arrow.Record {
	arrays := make([]arrow.Array, len(b.columns))
	for i := range b.columns {
		arrays[i] = b.columns[i].finish(b.rows, loan)
	}
	rec := array.NewRecord(b.arrow, arrays, int64(b.rows))
	for _, a := range arrays {
		a.Release()
	}
	b.rows = 0
	return rec
}

// Release gives back the builder's memory.
func (b *Builder) Release() {
	for i := range b.columns {
		c := &b.columns[i]
		c.release()
		if c.arrow != nil {
			c.arrow.Release()
		}
	}
	b.rows = 0
}
