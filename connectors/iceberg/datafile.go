package iceberg

import (
	"bytes"
	"context"
	"errors"
	"io"

	"github.com/RoaringBitmap/roaring/v2"
	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/compress"
	"github.com/apache/arrow-go/v18/parquet/file"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"
	ice "github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/table"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

const (
	// groupRows and groupBytes bound a row group, which is built in memory.
	groupRows, groupBytes = 128 << 10, 16 << 20
	// fileRows and fileBytes bound a data file. The index of its rows is sorted in memory.
	fileRows, fileBytes = 2 << 20, 128 << 20
	// readRows is how many rows of a data file are decoded at once.
	readRows = 256
)

// parquetFile is a data or delete file that is being uploaded.
type parquetFile struct {
	schema  *ice.Schema
	out     *upload
	writer  *pqarrow.FileWriter
	builder *array.RecordBuilder
	// rows counts all of them, and size the bytes of those in builder.
	rows, size int
	// nans counts the NaNs of each float field, by its id.
	nans map[int]int64
}

func (c *commit) createParquet(schema *ice.Schema, kind string) (*parquetFile, error) {
	fields, err := table.SchemaToArrowSchema(schema, nil, true, false)
	if err != nil {
		return nil, err
	}
	f := &parquetFile{schema: schema, nans: map[int]int64{}, builder: array.NewRecordBuilder(memory.DefaultAllocator, fields)}
	if f.out, err = c.create("data/", "-"+kind+".parquet"); err != nil {
		return nil, err
	}
	properties := parquet.NewWriterProperties(parquet.WithCompression(compress.Codecs.Zstd), parquet.WithStoreDecimalAsInteger(true))
	f.writer, err = pqarrow.NewFileWriter(fields, struct{ io.Writer }{f.out}, properties, pqarrow.DefaultWriterProps())
	return f, err
}

// endRow follows the values of each row.
func (f *parquetFile) endRow() error {
	f.rows++
	if f.builder.Field(0).Len() < groupRows && f.size < groupBytes {
		return nil
	}
	return f.flush()
}

func (f *parquetFile) flush() error {
	group := f.builder.NewRecordBatch()
	defer group.Release()
	f.size = 0
	if group.NumRows() == 0 {
		return nil
	}
	for i, column := range group.Columns() {
		countNaNs(f.nans, f.schema.Field(i), column)
	}
	return f.writer.Write(group)
}

// close completes the upload. deletesFrom is the data file that a delete file is about.
func (f *parquetFile) close(in partition, deletesFrom *string) (ice.DataFile, error) {
	if err := f.flush(); err != nil {
		return nil, err
	}
	if err := f.writer.Close(); err != nil {
		return nil, err
	}
	if err := f.out.Close(); err != nil {
		return nil, err
	}
	footer, err := f.writer.FileMetadata()
	if err != nil {
		return nil, err
	}
	args := table.DataFileArgs{Schema: f.schema, Format: ice.ParquetFile, Metadata: footer, FilePath: f.out.path, FileSize: f.out.size, FormatVersion: formatVersion,
		Spec: in.spec, PartitionValues: in.values}
	if deletesFrom != nil {
		args.Content, args.ReferencedDataFile = ice.EntryContentPosDeletes, deletesFrom
	}
	described, err := table.DataFileFromMetadata(args)
	if err != nil || deletesFrom != nil {
		return described, err
	}
	unbounded := unboundedFields(footer)
	for id, n := range f.nans {
		if n > 0 { // Parquet's bounds leave NaN out, although engines such as DuckDB order it last.
			unbounded = append(unbounded, id)
		}
	}
	return redescribe(described, in, unbounded, f.nans)
}

// addDeletes adds a file with the position deletes of one data file, and returns its path.
func (c *commit) addDeletes(data string, dead *roaring.Bitmap) (string, error) {
	f, err := c.createParquet(ice.PositionalDeleteSchema, "deletes")
	if err != nil {
		return "", err
	}
	for rows := dead.Iterator(); rows.HasNext(); {
		f.builder.Field(0).(*array.StringBuilder).Append(data)
		f.builder.Field(1).(*array.Int64Builder).Append(int64(rows.Next()))
		f.size += len(data)
		if err := f.endRow(); err != nil {
			return "", err
		}
	}
	described, err := f.close(partition{}, &data)
	if err != nil {
		return "", err
	}
	c.added = append(c.added, described)
	return f.out.path, nil
}

// rowWriter adds rows to a commit, in as many data files as they need.
type rowWriter struct {
	*commit
	open      *parquetFile
	partition partition
	// closed is told of each complete file. It may be nil.
	closed func(ice.DataFile) error
}

// write adds one row. value appends its i-th value, and returns the size.
func (w *rowWriter) write(value func(i int, b array.Builder) (int, error)) (err error) {
	if w.open == nil {
		if w.open, err = w.createParquet(w.layout.fileSchema(), rowsKind); err != nil {
			return err
		}
	}
	for i, b := range w.open.builder.Fields() {
		size, err := value(i, b)
		if err != nil {
			return err
		}
		w.open.size += size
	}
	if err := w.open.endRow(); err != nil || w.open.rows < fileRows && w.open.out.size < fileBytes {
		return err
	}
	return w.close()
}

// add writes a row with the layout's columns.
func (w *rowWriter) add(r row.Row) error {
	return w.write(func(i int, b array.Builder) (int, error) { return w.convert(b, &w.layout[i], r[i]) })
}

func (w *rowWriter) convert(b array.Builder, c *column, v row.Value) (int, error) {
	if what := c.logical.Lacks(v); what != "" && w.target.Nulls {
		v = row.Null
	} else if what != "" {
		return 0, errs.New(errs.Unsupported, "column %q has %s, which Iceberg cannot store: set on_unsupported = 'null', or correct the row if it is a table's", c.Name, what)
	}
	return appendValue(b, c.logical, v), nil
}

// close ends the open file, if there is one.
func (w *rowWriter) close() error {
	f := w.open
	w.open = nil
	if f == nil {
		return nil
	}
	described, err := f.close(w.partition, nil)
	if err != nil {
		return err
	}
	w.added = append(w.added, described)
	if w.closed != nil {
		return w.closed(described)
	}
	return nil
}

// copyFile writes the rows of a data file that keep accepts, and removes the file. Columns that it lacks get their value for older rows.
func (w *rowWriter) copyFile(ctx context.Context, path string, keep func(position int) bool) error {
	in, err := w.fs.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }() // it was only read
	source := parquet.ReaderAtSeeker(in)
	if info, err := in.Stat(); err == nil && info.Size() < fileBytes/4 { // otherwise each column of each row group costs a request
		whole := make([]byte, info.Size())
		if _, err := io.ReadFull(in, whole); err != nil {
			return err
		}
		source = bytes.NewReader(whole)
	}
	footer, err := file.NewParquetReader(source)
	if err != nil {
		return errs.New(errs.Corrupt, "reading %s: %w", path, err)
	}
	reader, err := pqarrow.NewFileReader(footer, pqarrow.ArrowReadProperties{BatchSize: readRows}, memory.DefaultAllocator)
	if err != nil {
		return err
	}
	batches, err := reader.GetRecordReader(ctx, nil, nil)
	if err != nil {
		return err
	}
	defer batches.Release()
	sources, missing, err := w.layout.in(batches.Schema())
	position := 0
	for err == nil && batches.Next() {
		batch := batches.RecordBatch()
		for r := 0; err == nil && r < int(batch.NumRows()); r, position = r+1, position+1 {
			if !keep(position) {
				continue
			}
			err = w.write(func(i int, b array.Builder) (int, error) {
				if sources[i].index < 0 {
					return w.convert(b, &w.layout[i], missing[i])
				}
				return copyValue(b, sources[i], batch.Column(sources[i].index), r), nil
			})
		}
		w.alive()
	}
	if err == nil && int64(position) != footer.NumRows() {
		err = errors.Join(errs.New(errs.Corrupt, "%s ends after %d of %d rows", path, position, footer.NumRows()), batches.Err())
	}
	w.removed[path] = true
	return err
}

// in finds the layout's columns in a file, and returns the values of those that it lacks.
func (l layout) in(schema *arrow.Schema) (sources []origin, missing row.Row, err error) {
	for _, c := range l {
		sources = append(sources, locate(c.field, schema.Fields()))
		v, err := c.Missing()
		if err != nil {
			return nil, nil, err
		}
		missing = append(missing, v)
	}
	return sources, missing, nil
}
