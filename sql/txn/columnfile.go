package txn

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/views/catalog"
)

// ColumnFile has the rows that a large transaction has loaded into a table, as blocks of Arrow columns. The goroutines that encode the records
// build the blocks, so the source of the views need not read the rows back from the heap and decode them. The column store and the circuits get a
// large tick in key order on every member and in every replay, so the file is given up unless the keys rise.
type ColumnFile struct {
	file   *spill.File
	rel    *catalog.Relation
	blocks []savedBlock
	rows   int
	last   []byte // the highest key
}

type savedBlock struct {
	rows          int
	keys, columns spill.Block
}

// beginColumns opens the ColumnFile for the first table that is loaded in key order.
func (d *spilled) beginColumns(rel *catalog.Relation) {
	if d.hadColumns {
		return
	}
	d.hadColumns = true
	d.columns = &ColumnFile{file: d.space.NewFile("columns"), rel: rel}
}

// dropColumns gives the ColumnFile up, which only costs time.
func (d *spilled) dropColumns() {
	if d.columns != nil {
		d.columns.Close()
		d.columns = nil
	}
}

// saveColumns adds a finished block to the ColumnFile, and empties the block.
func (d *spilled) saveColumns(b *blockBuilder) {
	f, keys := d.columns, b.keys
	if b.keys = b.keys[:0]; f == nil || len(keys) == 0 {
		return
	}
	savedKeys, keysErr := f.file.Append(b.encodedKeys)
	savedColumns, err := f.file.Append(b.encodedColumns)
	if cmp.Or(keysErr, err) != nil || bytes.Compare(f.last, keys[0]) >= 0 || !rise(keys) {
		d.dropColumns()
		return
	}
	f.blocks = append(f.blocks, savedBlock{len(keys), savedKeys, savedColumns})
	f.rows, f.last = f.rows+len(keys), append(f.last[:0], keys[len(keys)-1]...)
}

// TakeColumns returns the columns of a table into which the transaction has only inserted, so many rows; nil: it lacks some of them.
// The file outlives the transaction, and the caller closes it.
func (c *Committed) TakeColumns(rel *catalog.Relation, inserted int) *ColumnFile {
	f := c.disk.columns
	if f == nil || f.rel.ID != rel.ID || f.rel.Version != rel.Version || f.rows != inserted {
		return nil
	}
	c.disk.columns = nil
	return f
}

// Blocks returns the number of blocks. No block is empty.
func (f *ColumnFile) Blocks() int { return len(f.blocks) }

// Read returns the rows of a block with their keys, and their size in bytes. schema is that of the table.
func (f *ColumnFile) Read(block int, schema *arrow.Schema) (rec arrow.Record, keys [][]byte, size int, err error) {
	b := f.blocks[block]
	var r blockReader
	if r, err = f.file.Read(b.keys, nil); err != nil {
		return nil, nil, 0, err
	}
	keys = make([][]byte, b.rows)
	for i := range keys {
		keys[i] = r.take(r.number())
	}
	if r, err = f.file.Read(b.columns, nil); err != nil {
		return nil, nil, 0, err
	}
	columns := make([]arrow.Array, schema.NumFields())
	for i := range columns {
		columns[i] = array.MakeFromData(r.array(schema.Field(i).Type))
	}
	return array.NewRecord(schema, columns, int64(b.rows)), keys, b.keys.Size + b.columns.Size, nil
}

// Close frees the file's space.
func (f *ColumnFile) Close() { f.file.Close() }

// blockBuilder makes the blocks of a ColumnFile, one at a time. A block has the buffers of its arrays as they are, so reading it copies nothing;
// Arrow's IPC reader would copy each buffer.
type blockBuilder struct {
	rel                         *catalog.Relation // nil: no block is wanted
	rows                        *row.Builder
	keys                        [][]byte
	encodedKeys, encodedColumns []byte
}

func (b *blockBuilder) add(key []byte, r row.Row) {
	if b.rows == nil {
		b.rows = row.NewBuilder(nil, b.rel.RowSchema())
	}
	b.rows.AppendRow(r)
	b.keys = append(b.keys, key)
}

func (b *blockBuilder) finish() {
	if len(b.keys) == 0 {
		return
	}
	b.encodedKeys, b.encodedColumns = b.encodedKeys[:0], b.encodedColumns[:0]
	for _, key := range b.keys {
		b.encodedKeys = append(appendNumbers(b.encodedKeys, len(key)), key...)
	}
	rec := b.rows.NewRecord()
	defer rec.Release()
	for _, column := range rec.Columns() {
		b.encodedColumns = appendArray(b.encodedColumns, column.Data())
	}
}

// wordBytes is the size of a block's numbers, and the alignment of its buffers.
const wordBytes = 8

func padding(size int) int { return -size & (wordBytes - 1) }

func appendNumbers(dst []byte, numbers ...int) []byte {
	for _, n := range numbers {
		dst = binary.LittleEndian.AppendUint64(dst, uint64(n))
	}
	return dst
}

func appendArray(dst []byte, a arrow.ArrayData) []byte {
	dst = appendNumbers(dst, a.Len(), a.NullN(), a.Offset(), len(a.Buffers()), len(a.Children()))
	for _, buffer := range a.Buffers() {
		if buffer == nil {
			dst = appendNumbers(dst, -1)
			continue
		}
		dst = append(appendNumbers(dst, buffer.Len()), buffer.Bytes()...)
		dst = append(dst, make([]byte, padding(buffer.Len()))...)
	}
	for _, child := range a.Children() {
		dst = appendArray(dst, child)
	}
	return dst
}

// blockReader is the unread part of a chunk whose checksum was right.
type blockReader []byte

func (r *blockReader) take(n int) (b []byte) {
	b, *r = (*r)[:n:n], (*r)[n:]
	return b
}

func (r *blockReader) number() int { return int(binary.LittleEndian.Uint64(r.take(wordBytes))) }

// array reverses appendArray.
func (r *blockReader) array(t arrow.DataType) arrow.ArrayData {
	length, nulls, offset := r.number(), r.number(), r.number()
	buffers := make([]*memory.Buffer, r.number())
	children := make([]arrow.ArrayData, r.number())
	for i := range buffers {
		if size := r.number(); size >= 0 {
			buffers[i] = memory.NewBufferBytes(r.take(size))
			r.take(padding(size))
		}
	}
	for i := range children {
		children[i] = r.array(t.(arrow.NestedType).Fields()[i].Type)
	}
	return array.NewData(t, length, buffers, children, nulls, offset)
}
