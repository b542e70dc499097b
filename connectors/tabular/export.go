package tabular

import (
	"bufio"
	"context"
	endian "encoding/binary"
	"errors"
	"io"
	"os"

	"github.com/parquet-go/parquet-go"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

const (
	// maxExport bounds the rows of an export, which wait on the disk.
	maxExport = 16 << 30
	// groupBytes is about how much of them goes into one row group, which is built in memory.
	groupBytes = 32 << 20
	// decimalDigits is the precision of the widest decimal that common readers have.
	decimalDigits = 38
)

// Export writes rows as a Parquet file. It keeps them in a temporary file first, because a column's Parquet type depends on all its values:
// one that the usual type cannot hold exactly makes the column text.
type Export struct {
	format  row.Format
	columns []exported
	spool   *os.File
	w       *bufio.Writer
	size    int64
	buf     []byte
}

// exported is what is known of a column's values, or of their elements.
type exported struct {
	Column
	asText bool
	// whole and scale are the most digits of a numeric before and after its point.
	whole, scale int32
}

// NewExport begins an export of columns with distinct names. The format is for values that become text. Close must be called.
func NewExport(columns []Column, format row.Format) (*Export, error) {
	f, err := os.CreateTemp("", "miracledb-export-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil { // it lives as long as it is open
		return nil, errors.Join(err, f.Close())
	}
	e := &Export{format: format, spool: f, w: bufio.NewWriter(f)}
	for _, c := range columns {
		e.columns = append(e.columns, exported{Column: c, asText: c.typed() == nil})
	}
	return e, nil
}

// Close frees the temporary file.
func (e *Export) Close() error { return e.spool.Close() }

// element is the type of the column's values, or of an array's elements.
func (c *Column) element() row.Type {
	if row.IsArray(c.Type.OID) {
		return c.Type.Element()
	}
	return c.Type
}

// typed is the usual Parquet type for the column's elements; nil: there is none.
func (c *Column) typed() parquet.Node {
	switch t := c.element(); t.OID {
	case row.Bool:
		return parquet.Leaf(parquet.BooleanType)
	case row.Int2, row.Int4:
		return parquet.Int(32)
	case row.Int8:
		return parquet.Int(64)
	case row.Float4:
		return parquet.Leaf(parquet.FloatType)
	case row.Float8:
		return parquet.Leaf(parquet.DoubleType)
	case row.Numeric, row.Bytea: // a numeric's type is completed by its scale
		return parquet.Leaf(parquet.ByteArrayType)
	case row.Date:
		return parquet.Date()
	case row.Time:
		return parquet.TimeAdjusted(parquet.Microsecond, false)
	case row.Timestamp, row.TimestampTZ:
		return parquet.TimestampAdjusted(parquet.Microsecond, t.OID == row.TimestampTZ)
	case row.UUID:
		return parquet.Encoded(parquet.UUID(), &parquet.RLEDictionary) // with AVX-512, parquet-go gives a plain page wrong bounds
	case row.JSON, row.JSONB:
		return parquet.JSON()
	case row.Text, row.VarChar, row.BPChar:
		return parquet.String()
	}
	return nil
}

// see notes what a value demands of the column's type.
func (c *exported) see(v row.Value) {
	const day, farthest = 86400e6, 100_000_000 // days from 1970 that fit a timestamp; the infinities do not
	switch oid := c.element().OID; {
	case v.IsNull():
	case v.Kind() == row.KindList: // of an array with several dimensions
		c.asText = true
	case oid == row.Numeric && (v.IsNaN() || v.IsInf() != 0):
		c.asText = true
	case oid == row.Numeric:
		digits := v.AppendNumeric(nil)
		c.scale, c.whole = max(c.scale, v.Scale()), max(c.whole, int32(len(digits))-max(v.Scale(), 0)-min(max(v.Scale(), 0), 1))
		c.asText = c.asText || c.whole+c.scale > decimalDigits
	case oid == row.Date:
		c.asText = c.asText || v.Int() < -farthest || v.Int() > farthest
	case oid == row.Timestamp, oid == row.TimestampTZ:
		c.asText = c.asText || v.Int() < -farthest*day || v.Int() > farthest*day
	case oid == row.Time:
		c.asText = c.asText || v.Int() >= day
	}
}

// Add takes the next row.
func (e *Export) Add(r row.Row) error {
	for i, v := range r {
		if c := &e.columns[i]; c.asText {
			continue
		} else if row.IsArray(c.Type.OID) && !v.IsNull() {
			for _, element := range v.List() {
				c.see(element)
			}
		} else {
			c.see(v)
		}
	}
	e.buf = row.EncodeRow(append(e.buf[:0], 0, 0, 0, 0), r)
	endian.LittleEndian.PutUint32(e.buf, uint32(len(e.buf)-4))
	if e.size += int64(len(e.buf)); e.size > maxExport {
		return errs.New(errs.Limit, "the result has more than %d GB: export it in parts", maxExport>>30)
	}
	_, err := e.w.Write(e.buf)
	return err
}

// orderedGroup is a parquet.Group whose fields keep their order; Group sorts them by name.
type orderedGroup struct {
	parquet.Group
	fields []parquet.Field
}

func (g orderedGroup) Fields() []parquet.Field { return g.fields }

func (e *Export) schema() *parquet.Schema {
	g := orderedGroup{Group: parquet.Group{}}
	for _, c := range e.columns {
		node := c.typed()
		if c.asText {
			node = parquet.String()
		} else if c.element().OID == row.Numeric {
			node = parquet.Decimal(int(c.scale), decimalDigits, parquet.FixedLenByteArrayType(16))
		}
		if row.IsArray(c.Type.OID) && !c.asText {
			node = parquet.List(parquet.Optional(node))
		}
		g.Group[c.Name] = parquet.Optional(node)
		g.fields = append(g.fields, parquet.Group{c.Name: g.Group[c.Name]}.Fields()...)
	}
	return parquet.NewSchema("row", g)
}

// WriteParquet writes the file, once all rows were added.
func (e *Export) WriteParquet(ctx context.Context, to io.Writer) error {
	if err := e.w.Flush(); err != nil {
		return err
	}
	in, out := bufio.NewReader(io.NewSectionReader(e.spool, 0, e.size)), parquet.NewWriter(to, e.schema(), parquet.Compression(&parquet.Snappy))
	var values parquet.Row
	for pending := 0; ctx.Err() == nil; {
		var length [4]byte
		if _, err := io.ReadFull(in, length[:]); err == io.EOF {
			return out.Close()
		} else if err != nil {
			return err
		}
		encoded := make([]byte, endian.LittleEndian.Uint32(length[:]))
		if _, err := io.ReadFull(in, encoded); err != nil {
			return err
		}
		r, err := row.DecodeBorrowed(encoded, nil)
		if err != nil {
			return err
		}
		values = values[:0]
		for i, v := range r {
			values = e.appendValues(values, i, v)
		}
		if _, err := out.WriteRows([]parquet.Row{values}); err != nil {
			return err
		}
		if pending += len(encoded); pending > groupBytes {
			if err := out.Flush(); err != nil {
				return err
			}
			pending = 0
		}
	}
	return context.Cause(ctx)
}

// appendValues appends a value with its levels: 1 for one that is present or an empty list, 2 for a NULL element, 3 for another.
func (e *Export) appendValues(out parquet.Row, column int, v row.Value) parquet.Row {
	c := &e.columns[column]
	switch {
	case v.IsNull():
		return append(out, parquet.Value{}.Level(0, 0, column))
	case c.asText:
		return append(out, parquet.ByteArrayValue(e.format.AppendText(nil, c.Type, v)).Level(0, 1, column))
	case !row.IsArray(c.Type.OID):
		return append(out, c.value(v).Level(0, 1, column))
	case len(v.List()) == 0:
		return append(out, parquet.Value{}.Level(0, 1, column))
	}
	for i, element := range v.List() {
		if element.IsNull() {
			out = append(out, parquet.Value{}.Level(min(i, 1), 2, column))
		} else {
			out = append(out, c.value(element).Level(min(i, 1), 3, column))
		}
	}
	return out
}

func (c *exported) value(v row.Value) parquet.Value {
	switch t := c.element(); t.OID {
	case row.Bool:
		return parquet.BooleanValue(v.Bool())
	case row.Int2, row.Int4, row.Date:
		return parquet.Int32Value(int32(v.Int()))
	case row.Int8, row.Time, row.Timestamp, row.TimestampTZ:
		return parquet.Int64Value(v.Int())
	case row.Float4:
		return parquet.FloatValue(float32(v.Float()))
	case row.Float8:
		return parquet.DoubleValue(v.Float())
	case row.Numeric:
		d, _ := row.ToDecimal128(v, c.scale) // see has checked that it fits
		return parquet.FixedLenByteArrayValue(endian.BigEndian.AppendUint64(endian.BigEndian.AppendUint64(nil, uint64(d.HighBits())), d.LowBits()))
	case row.UUID:
		id := v.UUID()
		return parquet.FixedLenByteArrayValue(id[:])
	case row.Bytea:
		return parquet.ByteArrayValue([]byte(v.Str()))
	default:
		return parquet.ByteArrayValue(row.AppendText(nil, t, v))
	}
}
