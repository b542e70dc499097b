package columnar

import (
	"encoding/binary"
	"io"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/miracledb/miracledb/internal/workers"
)

// This file writes a segment, which is a Parquet file of one relation. The writer first buffers a sample of the rows, from which it chooses
// each column's encoding. It then cuts the rows into row groups, has the columns of each group encoded in parallel (chunkwrite.go), and ends
// the file with the footer.

const (
	// rowGroupRows is the number of rows in a full row group. It is the size of DuckDB's own row groups, each of which one thread scans.
	rowGroupRows = 122_880
	// pageBytes is the size of the unencoded values at which a Parquet page ends.
	pageBytes = 1 << 20
	// maxChunkBytes ends a row group once one of its columns has so many bytes. A column of a group is copied as a whole when it is written
	// or read. Go cannot preempt such a copy, so a large one makes all goroutines wait for the garbage collector.
	maxChunkBytes = 8 << 20
	// sampleRows is the number of rows at the start of a file from which each column's encoding is chosen.
	sampleRows = 16_384
	// parquetMagic begins and ends a file.
	parquetMagic = "PAR1"
)

// segmentWriter writes Arrow records as one Parquet file.
type segmentWriter struct {
	to     io.Writer
	schema *arrow.Schema
	// cores bounds how many columns are encoded at once.
	cores int
	// sample buffers the first records until there are enough rows to choose the columns' encodings. footer is nil until they are chosen.
	sample      []arrow.Record
	sampleBytes int64
	footer      *format.FileMetaData
	size        int64 // the number of bytes written so far
	columns     []columnWriter
	rowsInGroup int // the number of rows in the current row group
	// maxGroupBytes, unless it is 0, ends a row group of wide rows early, because writers and readers hold a whole group in memory.
	// bytesInGroup is the size of the current group's rows, as weighRow counts them.
	maxGroupBytes, bytesInGroup int64
	rows                        int64
}

func newSegmentWriter(to io.Writer, schema *arrow.Schema) *segmentWriter {
	return &segmentWriter{to: to, schema: schema, cores: workers.Cores()}
}

// write adds the rows of rec.
func (w *segmentWriter) write(rec arrow.Record) error {
	w.rows += rec.NumRows()
	if w.footer != nil {
		return w.encode(rec)
	}
	rec.Retain()
	w.sample, w.sampleBytes = append(w.sample, rec), w.sampleBytes+recordBytes(rec)
	if w.rows < sampleRows && (w.maxGroupBytes == 0 || w.sampleBytes < w.maxGroupBytes) {
		return nil
	}
	return w.begin()
}

// begin chooses each column's encoding from the buffered sample of rows, starts the file, and encodes the sample.
func (w *segmentWriter) begin() error {
	found := make([]distribution, w.schema.NumFields())
	for i := range found {
		found[i] = distributionOf(w.sample, i)
	}
	// The callback selects the columns that do not need a dictionary, which are all except those of the distribution repeating.
	ps, err := parquetSchema(w.schema, func(column int) bool { return found[column] != repeating })
	if err != nil {
		return err
	}
	// An empty file is written and discarded only to get a footer in which parquet-go has filled in the schema.
	empty := parquet.NewWriter(io.Discard, ps, parquet.CreatedBy("MiracleDB", "1", ""))
	if err := empty.Close(); err != nil {
		return err
	}
	if err := w.put([]byte(parquetMagic)); err != nil {
		return err
	}
	w.footer = empty.File().Metadata()
	for i, path := range ps.Columns() {
		leaf, _ := ps.Lookup(path...)
		leaf.Path = path // Lookup returns only the last element of the path.
		w.columns = append(w.columns, columnWriter{field: w.schema.Field(i), leaf: leaf, distribution: found[i]})
	}
	for _, rec := range w.sample {
		if err := w.encode(rec); err != nil {
			return err
		}
		rec.Release()
	}
	w.sample = nil
	return nil
}

func (w *segmentWriter) encode(rec arrow.Record) error {
	width := w.weighRow(rec)
	for from := int64(0); from < rec.NumRows(); {
		n := min(rec.NumRows()-from, int64(rowGroupRows-w.rowsInGroup))
		if w.maxGroupBytes > 0 { // The added 1 lets each pass take at least one row.
			n = min(n, 1+(w.maxGroupBytes-w.bytesInGroup)/width)
		}
		for i := range w.columns {
			w.columns[i].waiting = append(w.columns[i].waiting, array.NewSlice(rec.Column(i), from, from+n))
		}
		from += n
		w.bytesInGroup += n * width
		w.rowsInGroup += int(n)
		isAtByteLimit := w.maxGroupBytes > 0 && w.bytesInGroup >= w.maxGroupBytes
		if w.rowsInGroup == rowGroupRows || isAtByteLimit {
			if err := w.endGroup(); err != nil {
				return err
			}
		}
	}
	return nil
}

// weighRow returns how much an average row of rec counts toward maxGroupBytes, which is at least 1. That is the row's size, or more if its
// widest column would reach maxChunkBytes before the group is full.
func (w *segmentWriter) weighRow(rec arrow.Record) int64 {
	var widest int64
	for _, column := range rec.Columns() {
		widest = max(widest, arrayBytes(column))
	}
	weight := max(recordBytes(rec), widest*w.maxGroupBytes/maxChunkBytes)
	return 1 + weight/max(rec.NumRows(), 1)
}

// endGroup encodes and compresses the columns of a row group in parallel, and writes the group.
func (w *segmentWriter) endGroup() error {
	if w.rowsInGroup == 0 {
		return nil
	}
	group := format.RowGroup{NumRows: int64(w.rowsInGroup), FileOffset: w.size, Ordinal: int16(len(w.footer.RowGroups))}
	w.rowsInGroup, w.bytesInGroup = 0, 0
	if err := workers.EachOn(min(w.cores, len(w.columns)), len(w.columns), func(_, i int) error { return w.columns[i].encodeWaiting() }); err != nil {
		return err
	}
	for i := range w.columns {
		c := &w.columns[i]
		c.meta.DataPageOffset = w.size
		if c.hasDictionary() {
			c.meta.DictionaryPageOffset, c.meta.DataPageOffset = w.size, w.size+int64(len(c.pages[0].head))
		}
		group.Columns = append(group.Columns, format.ColumnChunk{MetaData: c.meta})
		group.TotalByteSize += c.meta.TotalUncompressedSize
		group.TotalCompressedSize += c.meta.TotalCompressedSize
		for _, page := range c.pages {
			if err := w.put(page.head); err != nil {
				return err
			}
			if err := w.put(page.body); err != nil {
				return err
			}
			page.release()
		}
		c.pages = nil
	}
	w.footer.RowGroups, w.footer.NumRows = append(w.footer.RowGroups, group), w.footer.NumRows+group.NumRows
	return nil
}

func (w *segmentWriter) put(b []byte) error {
	w.size += int64(len(b))
	_, err := w.to.Write(b)
	return err
}

func (w *segmentWriter) close() error {
	if w.footer == nil {
		if err := w.begin(); err != nil {
			return err
		}
	}
	if err := w.endGroup(); err != nil {
		return err
	}
	// The footer stores each column's HyperLogLog sketch, from which the planner estimates the number of distinct values.
	for i := range w.columns {
		w.footer.KeyValueMetadata = append(w.footer.KeyValueMetadata, format.KeyValue{Key: sketchKey(i), Value: w.columns[i].sketch.encode()})
	}
	footer, err := thrift.Marshal(new(thrift.CompactProtocol), w.footer)
	if err != nil {
		return err
	}
	return w.put(append(binary.LittleEndian.AppendUint32(footer, uint32(len(footer))), parquetMagic...))
}
