package columnar

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/decimal128"
	"github.com/apache/arrow/go/v17/arrow/memory"
	"github.com/parquet-go/parquet-go"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/views"
)

// This file reads a segment, which is a Parquet file of one relation, into Arrow records. parquet-go decodes the pages, and the functions
// here copy each page's values into an Arrow builder. There are separate paths for plain pages, dictionary pages and pages of lists.

// segmentReader reads columns of one Parquet segment as Arrow records, a row group at a time.
type segmentReader struct {
	path string
	file vfs.File
	pq   *parquet.File
	// schema is the schema with which the segment was written.
	schema *arrow.Schema
}

// openSegment opens a Parquet segment. The caller must have verified the file's checksum. Errors: Corrupt with the path if the file is
// missing or does not match schema; Unavailable while the process is out of file descriptors.
func openSegment(fs vfs.FS, path string, size int64, schema *arrow.Schema) (_ *segmentReader, err error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, damageError(path, err)
	}
	r := &segmentReader{path: path, file: f, schema: schema}
	defer func() {
		if p := recover(); p != nil { // parquet-go panics on some damaged footers.
			err = damageError(path, fmt.Errorf("%v", p))
		}
		if err != nil {
			f.Close()
		}
	}()
	r.pq, err = parquet.OpenFile(f, size, parquet.SkipPageIndex(true), parquet.SkipBloomFilters(true), parquet.ReadBufferSize(256<<10))
	if err != nil {
		return nil, damageError(path, err)
	}
	if got, want := len(r.pq.Root().Columns()), schema.NumFields(); got != want {
		return nil, damageError(path, fmt.Errorf("it has %d columns, %d were written", got, want))
	}
	return r, nil
}

// damageError returns the Corrupt error for a file that differs from what was written, or Unavailable if a lack of resources kept it from being
// read.
func damageError(path string, err error) error {
	if vfs.Scarce(err) {
		return fileError("read", path, err)
	}
	var e *errs.Error
	if errors.As(err, &e) && e.Kind == errs.Corrupt {
		return err
	}
	return errs.New(errs.Corrupt, "columnar: %s is damaged: %w", path, err).
		WithHint("%s", views.Remedy("columnar of the data directory"))
}

func (r *segmentReader) close() error { return r.file.Close() }

// read calls fn for each row group in order, with the number of the group's first row and a record of the given columns. The record is
// released after the call, unless fn retains it.
func (r *segmentReader) read(columns []int, fn func(first int64, rec arrow.Record) error) error {
	first := int64(0)
	for _, group := range r.pq.RowGroups() {
		rec, err := r.readGroup(group, columns)
		if err != nil {
			return err
		}
		err = fn(first, rec)
		rec.Release()
		if err != nil {
			return err
		}
		first += group.NumRows()
	}
	return nil
}

// readGroup reads the wanted columns of one row group.
func (r *segmentReader) readGroup(group parquet.RowGroup, columns []int) (arrow.Record, error) {
	fields, arrays := make([]arrow.Field, len(columns)), make([]arrow.Array, len(columns))
	for i, c := range columns {
		fields[i] = r.schema.Field(c)
		a, err := r.readColumn(group, c, fields[i])
		if err != nil {
			return nil, damageError(r.path, err)
		}
		defer a.Release()
		arrays[i] = a
	}
	return array.NewRecord(arrow.NewSchema(fields, nil), arrays, group.NumRows()), nil
}

func (r *segmentReader) readColumn(group parquet.RowGroup, column int, f arrow.Field) (_ arrow.Array, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("column %q: %v", f.Name, p)
		}
	}()
	rows := int(group.NumRows())
	b := array.NewBuilder(memory.DefaultAllocator, f.Type)
	defer b.Release()
	b.Reserve(rows)
	// Each column, even a list, has exactly one Parquet leaf column, so the column's index is also the index of its column chunk.
	pages := group.ColumnChunks()[column].Pages()
	defer pages.Close()
	for {
		page, err := pages.ReadPage()
		if err == io.EOF {
			break
		}
		if err != nil {
			return nil, fmt.Errorf("column %q: %w", f.Name, err)
		}
		if list, ok := b.(*array.ListBuilder); ok {
			err = appendListPage(list, page)
		} else {
			err = appendPage(b, page)
		}
		parquet.Release(page)
		if err != nil {
			return nil, fmt.Errorf("column %q: %w", f.Name, err)
		}
	}
	a := b.NewArray()
	if a.Len() != rows {
		a.Release()
		return nil, fmt.Errorf("column %q has %d values, want %d", f.Name, a.Len(), rows)
	}
	return a, nil
}

// appendPage appends the values and nulls of a Parquet page of scalars to the builder.
func appendPage(b array.Builder, page parquet.Page) error {
	if dict := page.Dictionary(); dict != nil {
		return appendDictionaryPage(b, page, dict)
	}
	if page.NumNulls() == 0 && appendAtOnce(b, page) {
		return nil
	}
	put, err := valueAppender(b, page.Type(), page)
	if err != nil {
		return err
	}
	return eachLevel(b, page, put)
}

// appendAtOnce copies a page without nulls if it is of a common type that Arrow lays out as Parquet does, and reports whether it has.
func appendAtOnce(b array.Builder, page parquet.Page) bool {
	data, n := page.Data(), page.NumValues()
	switch b := b.(type) {
	case *array.Int32Builder:
		b.AppendValues(data.Int32()[:n], nil)
	case *array.Int64Builder:
		b.AppendValues(data.Int64()[:n], nil)
	case *array.Float64Builder:
		b.AppendValues(data.Double()[:n], nil)
	case *array.TimestampBuilder:
		b.AppendValues(arrow.GetData[arrow.Timestamp](arrow.GetBytes(data.Int64()[:n])), nil)
	default:
		return false
	}
	return true
}

// eachLevel goes through the rows of a page in order. For a null it appends a null to b. For any other row it calls put with the index of the
// row's value among the page's non-null values.
func eachLevel(b array.Builder, page parquet.Page, put func(i int)) error {
	levels := page.DefinitionLevels()
	if len(levels) == 0 || page.NumNulls() == 0 {
		for i := range int(page.NumValues()) {
			put(i)
		}
		return nil
	}
	next := 0
	// In a column of scalars, the definition level 0 means NULL.
	for _, l := range levels {
		if l == 0 {
			b.AppendNull()
			continue
		}
		put(next)
		next++
	}
	return nil
}

// valueAppender returns a function that appends the i-th non-null value of a page to b. The page must hold values, not dictionary indexes.
func valueAppender(b array.Builder, typ parquet.Type, page parquet.Page) (func(i int), error) {
	data := page.Data()
	switch b := b.(type) {
	case *array.BooleanBuilder:
		bits := data.Boolean()
		return func(i int) { b.UnsafeAppend(bits[i/8]>>(i%8)&1 == 1) }, nil
	case *array.Int8Builder:
		v := data.Int32()
		return func(i int) { b.UnsafeAppend(int8(v[i])) }, nil
	case *array.Int16Builder:
		v := data.Int32()
		return func(i int) { b.UnsafeAppend(int16(v[i])) }, nil
	case *array.Int32Builder:
		v := data.Int32()
		return func(i int) { b.UnsafeAppend(v[i]) }, nil
	case *array.Date32Builder:
		v := data.Int32()
		return func(i int) { b.UnsafeAppend(arrow.Date32(v[i])) }, nil
	case *array.Uint32Builder:
		v := data.Uint32()
		return func(i int) { b.UnsafeAppend(v[i]) }, nil
	case *array.Int64Builder:
		v := data.Int64()
		return func(i int) { b.UnsafeAppend(v[i]) }, nil
	case *array.Uint64Builder:
		v := data.Uint64()
		return func(i int) { b.UnsafeAppend(v[i]) }, nil
	case *array.Time64Builder:
		v := data.Int64()
		return func(i int) { b.UnsafeAppend(arrow.Time64(v[i])) }, nil
	case *array.TimestampBuilder:
		v := data.Int64()
		return func(i int) { b.UnsafeAppend(arrow.Timestamp(v[i])) }, nil
	case *array.Float32Builder:
		v := data.Float()
		return func(i int) { b.UnsafeAppend(v[i]) }, nil
	case *array.Float64Builder:
		v := data.Double()
		return func(i int) { b.UnsafeAppend(v[i]) }, nil
	case *array.StringBuilder:
		bytes, offsets := data.ByteArray()
		return func(i int) { b.BinaryBuilder.Append(bytes[offsets[i]:offsets[i+1]]) }, nil
	case *array.BinaryBuilder:
		bytes, offsets := data.ByteArray()
		return func(i int) { b.Append(bytes[offsets[i]:offsets[i+1]]) }, nil
	case *array.FixedSizeBinaryBuilder:
		bytes, size := data.FixedLenByteArray()
		return func(i int) { b.Append(bytes[i*size : (i+1)*size]) }, nil
	case *array.MonthDayNanoIntervalBuilder:
		bytes, _ := data.FixedLenByteArray()
		return func(i int) { b.UnsafeAppend(decodeInterval(bytes[i*16:])) }, nil
	case *array.Decimal128Builder:
		switch typ.Kind() {
		case parquet.Int32:
			v := data.Int32()
			return func(i int) { b.UnsafeAppend(widenDecimal(v[i], math.MinInt32)) }, nil
		case parquet.Int64:
			v := data.Int64()
			return func(i int) { b.UnsafeAppend(widenDecimal(v[i], math.MinInt64)) }, nil
		}
		bytes, _ := data.FixedLenByteArray()
		return func(i int) { b.UnsafeAppend(decodeDecimal(bytes[i*16:])) }, nil
	}
	return nil, errs.New(errs.Unsupported, "columnar: cannot read into %T", b)
}

func decodeInterval(b []byte) arrow.MonthDayNanoInterval {
	return arrow.MonthDayNanoInterval{
		Months:      int32(binary.LittleEndian.Uint32(b)),
		Days:        int32(binary.LittleEndian.Uint32(b[4:])),
		Nanoseconds: int64(binary.LittleEndian.Uint64(b[8:16])),
	}
}

func decodeDecimal(b []byte) decimal128.Num {
	return decimal128.New(int64(binary.BigEndian.Uint64(b)), binary.BigEndian.Uint64(b[8:16]))
}

// appendDictionaryPage appends the rows of a dictionary-encoded page to the builder, and looks their values up in dict.
func appendDictionaryPage(b array.Builder, page parquet.Page, dict parquet.Dictionary) error {
	data := page.Data()
	indexes := data.Int32()
	for _, i := range indexes {
		if i < 0 || int(i) >= dict.Len() {
			return fmt.Errorf("index %d into a dictionary of %d", i, dict.Len())
		}
	}
	lookup, err := valueAppender(b, dict.Type(), dict.Page())
	if err != nil {
		return err
	}
	return eachLevel(b, page, func(i int) { lookup(int(indexes[i])) })
}

// appendListPage adds a page of lists. Repetition level 0 begins a row. The definition levels are 0 for a null list, 1 for an empty list, 2
// for a null element and 3 for an element.
func appendListPage(b *array.ListBuilder, page parquet.Page) error {
	elems := b.ValueBuilder()
	values := page.Values()
	buf := make([]parquet.Value, valuesAtOnce)
	for {
		n, err := values.ReadValues(buf)
		for _, v := range buf[:n] {
			if v.RepetitionLevel() == 0 {
				if v.DefinitionLevel() == 0 {
					b.AppendNull()
					continue
				}
				b.Append(true)
			}
			switch v.DefinitionLevel() {
			case 2:
				elems.AppendNull()
			case 3:
				if err := appendValue(elems, v); err != nil {
					return err
				}
			}
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// appendValue appends one non-null element of a list to the builder.
func appendValue(b array.Builder, v parquet.Value) error {
	switch b := b.(type) {
	case *array.BooleanBuilder:
		b.Append(v.Boolean())
	case *array.Int8Builder:
		b.Append(int8(v.Int32()))
	case *array.Int16Builder:
		b.Append(int16(v.Int32()))
	case *array.Int32Builder:
		b.Append(v.Int32())
	case *array.Date32Builder:
		b.Append(arrow.Date32(v.Int32()))
	case *array.Uint32Builder:
		b.Append(v.Uint32())
	case *array.Int64Builder:
		b.Append(v.Int64())
	case *array.Uint64Builder:
		b.Append(v.Uint64())
	case *array.Time64Builder:
		b.Append(arrow.Time64(v.Int64()))
	case *array.TimestampBuilder:
		b.Append(arrow.Timestamp(v.Int64()))
	case *array.Float32Builder:
		b.Append(v.Float())
	case *array.Float64Builder:
		b.Append(v.Double())
	case *array.StringBuilder:
		b.BinaryBuilder.Append(v.ByteArray())
	case *array.BinaryBuilder:
		b.Append(v.ByteArray())
	case *array.FixedSizeBinaryBuilder:
		b.Append(v.ByteArray())
	case *array.MonthDayNanoIntervalBuilder:
		b.Append(decodeInterval(v.ByteArray()))
	case *array.Decimal128Builder:
		b.Append(decimalOf(v))
	default:
		return errs.New(errs.Unsupported, "columnar: cannot read a list into %T", b)
	}
	return nil
}
