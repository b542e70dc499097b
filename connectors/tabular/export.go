package tabular

import (
	"bufio"
	"context"
	endian "encoding/binary"
	"errors"
	"io"
	"os"
	"slices"

	"github.com/parquet-go/parquet-go"

	"github.com/miracledb/miracledb/connectors/nested"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

const (
	// maxExport bounds the bytes of an export's rows, which are spooled to a temporary file.
	maxExport = 16 << 30
	// groupBytes is the approximate size of the rows in one row group, which is built in memory.
	groupBytes = 32 << 20
)

// Export writes rows as a Parquet file. It first spools them to a temporary file, because a column's Parquet type
// depends on all its values: if the usual type cannot hold some value exactly, the whole column is written as text.
type Export struct {
	format  row.Format
	columns []exported
	spool   *os.File
	w       *bufio.Writer
	size    int64
	buf     []byte
}

// exported is a column of an export, with what has been learned from its values.
type exported struct {
	name string
	typ  *nested.Type
	// digits has an entry for each Numeric within typ.
	digits map[*nested.Type]digits
}

// digits are the largest numbers of digits before and after the decimal point.
type digits struct{ whole, scale int32 }

// NewExport begins an export of columns, whose names must be distinct. format applies to the values that are written as
// text. The caller must call Close.
func NewExport(columns []Column, format row.Format) (*Export, error) {
	f, err := os.CreateTemp("", "miracledb-export-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil { // the unlinked file exists until it is closed
		return nil, errors.Join(err, f.Close())
	}
	e := &Export{format: format, spool: f, w: bufio.NewWriter(f)}
	for _, c := range columns {
		e.columns = append(e.columns, exported{name: c.Name, typ: nested.Of(c.Type), digits: map[*nested.Type]digits{}})
	}
	return e, nil
}

// Close frees the temporary file.
func (e *Export) Close() error { return e.spool.Close() }

// observe learns the digits of a value's numbers, and reports whether common readers can hold its parts. t does not lack the value.
func (c *exported) observe(t *nested.Type, v row.Value) (fits bool) {
	// day is in microseconds. farthest is a number of days from 1970 that fits a timestamp.
	const day, farthest = 86400e6, 100_000_000
	if v.IsNull() {
		return true
	}
	switch t.Kind {
	case nested.Numeric:
		d, scale := c.digits[t], max(v.Scale(), 0)
		d = digits{whole: max(d.whole, int32(len(v.AppendNumeric(nil)))-scale-min(scale, 1)), scale: max(d.scale, scale)}
		c.digits[t] = d
		return d.whole+d.scale <= nested.MaxPrecision
	case nested.Date:
		return v.Int() >= -farthest && v.Int() <= farthest
	case nested.Timestamp, nested.TimestampTZ:
		return v.Int() >= -farthest*day && v.Int() <= farthest*day
	case nested.List:
		return !slices.ContainsFunc(v.List(), func(element row.Value) bool { return !c.observe(t.Element, element) })
	case nested.Struct:
		for i, f := range t.Fields {
			if !c.observe(f.Type, nested.Attribute(v, i)) {
				return false
			}
		}
	}
	return true
}

// Add appends a row to the export.
func (e *Export) Add(r row.Row) error {
	for i, v := range r {
		if c := &e.columns[i]; c.typ.Lacks(v) != "" || !c.observe(c.typ, v) {
			c.typ = c.typ.WithTexts(c.typ.Kind)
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

// settleTypes returns the struct of all columns, in which each Numeric has the scale that holds its values.
func (e *Export) settleTypes() *nested.Type {
	all := &nested.Type{Kind: nested.Struct}
	for _, c := range e.columns {
		for t, d := range c.digits {
			t.Scale = d.scale
		}
		all.Fields = append(all.Fields, nested.Field{Name: c.name, Type: c.typ})
	}
	return all
}

// WriteParquet writes the file, once all rows were added.
func (e *Export) WriteParquet(ctx context.Context, to io.Writer) error {
	if err := e.w.Flush(); err != nil {
		return err
	}
	all := e.settleTypes()
	schema := parquet.NewSchema("row", parquetNode(all))
	in, out := bufio.NewReader(io.NewSectionReader(e.spool, 0, e.size)), parquet.NewWriter(to, schema, parquet.Compression(&parquet.Snappy))
	leaves := &shredder{format: e.format, columns: make([][]parquet.Value, len(schema.Columns()))}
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
		if _, err := out.WriteRows([]parquet.Row{leaves.shredRow(all, r)}); err != nil {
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
