package restate

import (
	"bytes"
	"context"
	"slices"

	"github.com/RoaringBitmap/roaring/v2"
	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
)

// converter runs a Program over the columns of stored events.
type converter struct {
	*Program
	to *arrow.Schema
	// built are the columns that may change or are new, and part is their schema.
	built []int
	part  *row.Schema
	// padding has rows with the values that the new columns have in the events from before them.
	padding       arrow.Record
	event, values row.Row // scratch
}

// Conversion returns the Program for the column store. It builds only the columns that may change.
func (p *Program) Conversion() columnar.Conversion {
	after := p.After.RowSchema()
	c := &converter{Program: p, to: row.ArrowSchema(after), built: slices.Clone(p.columns), part: &row.Schema{}}
	if p.Remove == catalog.AllEvents {
		return columnar.Conversion{To: c.to}
	}
	for i := len(p.Before.Columns); i < len(after.Columns); i++ {
		if !slices.Contains(c.built, i) {
			c.built = append(c.built, i)
		}
	}
	for _, column := range c.built {
		c.part.Columns = append(c.part.Columns, after.Columns[column])
	}
	c.event, c.values = make(row.Row, len(p.Before.Columns)), make(row.Row, len(c.built))
	return columnar.Conversion{From: row.ArrowSchema(p.Before.RowSchema()), To: c.to, Convert: c.convertAll}
}

func (c *converter) convertAll(ctx context.Context, events arrow.Record) (_ arrow.Record, removed *roaring.Bitmap, err error) {
	var decoded []arrow.Array
	if c.records != nil {
		if decoded, err = c.records.decodeAll(ctx, events); err != nil {
			return nil, nil, err
		}
	}
	if onlyRereads := len(c.columns) == len(c.Reread) && len(c.Convert) == 0 && c.Remove == ""; onlyRereads && decoded != nil {
		columns := c.pad(events)
		if slices.EqualFunc(c.Reread, decoded, func(column int, a arrow.Array) bool { return hasSameValues(columns[column], a) }) {
			return array.NewRecord(c.to, columns, events.NumRows()), nil, nil
		}
	}
	return c.convertEach(ctx, events, decoded)
}

// hasSameValues compares two columns of one type. Comparing their bytes is quicker, but those of a NULL mean nothing.
func hasSameValues(a, b arrow.Array) bool {
	t, isFixed := a.DataType().(arrow.FixedWidthDataType)
	if !isFixed || t.BitWidth() < 8 || a.NullN()+b.NullN() > 0 {
		return array.Equal(a, b)
	}
	valuesOf := func(d arrow.ArrayData) []byte {
		return d.Buffers()[1].Bytes()[d.Offset()*t.Bytes():][:d.Len()*t.Bytes()]
	}
	return bytes.Equal(valuesOf(a.Data()), valuesOf(b.Data()))
}

// pad returns the columns of some events, and the new ones.
func (c *converter) pad(events arrow.Record) []arrow.Array {
	columns, n := slices.Clip(events.Columns()), events.NumRows()
	if len(c.added) == 0 {
		return columns
	}
	if c.padding == nil || c.padding.NumRows() < n {
		b := row.NewBuilder(nil, &row.Schema{Columns: c.After.RowSchema().Columns[len(columns):]})
		defer b.Release()
		for range n {
			b.AppendRow(c.added)
		}
		c.padding = b.NewRecord()
	}
	return append(columns, c.padding.NewSlice(0, n).Columns()...)
}

// convertEach converts one event at a time. decoded is their result of decodeAll, or nil.
func (c *converter) convertEach(ctx context.Context, events arrow.Record, decoded []arrow.Array) (arrow.Record, *roaring.Bitmap, error) {
	removed, b := roaring.New(), row.NewBuilder(nil, c.part)
	defer b.Release()
	stored := events.Columns()
	for i := range int(events.NumRows()) {
		for column := range c.event {
			c.event[column] = row.PeekArrow(stored[column], i, c.Before.Columns[column].Type)
		}
		if isRemoved, err := c.Removes(c.event); err != nil {
			return nil, nil, err
		} else if isRemoved {
			removed.AddInt(i)
		}
		next, err := c.restate(ctx, c.event, decoded, i)
		if err != nil {
			return nil, nil, err
		}
		for n, column := range c.built {
			c.values[n] = next[column]
		}
		b.AppendRow(c.values)
	}
	columns := make([]arrow.Array, c.to.NumFields())
	copy(columns, stored)
	for n, column := range b.NewRecord().Columns() {
		columns[c.built[n]] = column
	}
	return array.NewRecord(c.to, columns, events.NumRows()), removed, nil
}
