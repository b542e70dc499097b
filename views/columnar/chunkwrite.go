package columnar

import (
	"cmp"
	"hash/crc32"
	"math/bits"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding"
	"github.com/parquet-go/parquet-go/encoding/rle"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/poison"
)

// This file encodes one column of a Parquet row group, which Parquet calls a column chunk. The values are gathered into pages, each of
// which is encoded, and compressed if that pays. The encoding follows from the column's distribution (encodings.go). The encoder also
// collects the column's bounds, and a HyperLogLog sketch of its distinct values, for the footer.

// valuesAtOnce is the number of values that are processed together. The size of a page is checked only between such groups.
const valuesAtOnce = 1024

// columnWriter encodes one column of a Parquet file, and produces one column chunk for each row group.
type columnWriter struct {
	field        arrow.Field
	leaf         parquet.LeafColumn
	sketch       sketch
	distribution distribution
	// compressible is set once a sample of one page has compressed well. The column's later pages are then compressed without a trial.
	compressible bool
	// waiting has the column's values in the current row group, which are not encoded yet.
	waiting []arrow.Array
	// pages and meta are the pages and the metadata of the column chunk that was encoded last. segmentWriter fills in the file offsets in
	// meta when it writes the pages.
	pages []*encodedPage
	meta  format.ColumnMetaData
}

// chunkEncoder encodes one column chunk straight from Arrow's buffers, with the encoders of parquet-go. That library's own writer takes a
// parquet.Value for each value, which costs more than encoding and compressing it.
type chunkEncoder struct {
	*columnWriter
	typ      parquet.Type
	encoding encoding.Encoding
	// least and most are the minimum and the maximum of the values that have been encoded so far.
	least, most parquet.Value

	// These fields describe the page that is being filled. The field values counts the page's non-null values. The field plain holds those
	// values, unless the column has a dictionary, in which case numbers holds their dictionary indexes.
	rows, values             int
	repetitions, definitions []byte
	plain                    valueList
	numbers                  []int32
	dictionary               dictionary

	converted valueList
	// The values of a page are encoded as the bytes of encoded, followed by those of plain if isVerbatim is set.
	encoded, compressed []byte
	isVerbatim          bool
	lengths             []int32
}

var chunkEncoders = objectPool[chunkEncoder]{create: func() *chunkEncoder { return new(chunkEncoder) }}

// encodedPage is a Parquet page. Its bytes are those of head and then those of body.
type encodedPage struct{ head, body []byte }

// packedPages and verbatimPages keep the pages that have been written to a file, for reuse. Only the latter have a body, which is large.
var packedPages, verbatimPages = objectPool[encodedPage]{create: newPage}, objectPool[encodedPage]{create: newPage}

func newPage() *encodedPage { return new(encodedPage) }

func (p *encodedPage) release() {
	poison.Bytes(p.head)
	poison.Bytes(p.body)
	if p.body == nil {
		packedPages.put(p)
	} else {
		verbatimPages.put(p)
	}
}

// encodeWaiting encodes the column's values in the current row group as one column chunk, which it leaves in c.pages and c.meta.
func (c *columnWriter) encodeWaiting() error {
	e := chunkEncoders.get()
	e.begin(c)
	for _, a := range c.waiting {
		if err := e.add(a); err != nil {
			return err
		}
		a.Release()
	}
	if err := e.endPage(); err != nil {
		return err
	}
	if err := e.endDictionary(); err != nil {
		return err
	}
	e.recordBounds()
	// The pooled encoder must not keep the column and its values in memory.
	c.waiting, e.columnWriter, e.least, e.most = nil, nil, parquet.Value{}, parquet.Value{}
	chunkEncoders.put(e)
	return nil
}

// maxBoundBytes is the size of the longest minimum or maximum that is recorded in a file's footer. Every reader and writer of a file holds
// the footer in memory. A file of long values has a row group for every few rows, so their bounds would make the footer very large.
const maxBoundBytes = 4 << 10

// recordBounds puts the minimum and the maximum into the column chunk's statistics, unless either is longer than maxBoundBytes.
func (e *chunkEncoder) recordBounds() {
	if e.least.IsNull() {
		return
	}
	if e.typ.Kind() == parquet.ByteArray && max(len(e.least.ByteArray()), len(e.most.ByteArray())) > maxBoundBytes {
		return
	}
	s := &e.meta.Statistics
	s.MinValue, s.MaxValue = e.least.AppendBytes([]byte{}), e.most.AppendBytes([]byte{})
}

func (e *chunkEncoder) begin(c *columnWriter) {
	e.columnWriter, e.typ, e.encoding = c, c.leaf.Node.Type(), c.leaf.Node.Encoding()
	// The metadata lists every encoding in the chunk: RLE for the levels, PLAIN for a dictionary page, and the encoding of the values. The
	// distribution clustered means integers that are close to their predecessors, and a width of 0 means values of variable length.
	width, encodings := widthOf(e.typ), []format.Encoding{format.RLE}
	switch {
	case e.hasDictionary():
		e.dictionary.reset(width)
		encodings = append(encodings, format.Plain)
	case c.distribution == clustered:
		e.encoding = &parquet.DeltaBinaryPacked
	case width == 0:
		e.encoding = &parquet.DeltaLengthByteArray
	default:
		e.encoding = &parquet.Plain
	}
	e.plain.reset(width)
	e.converted.reset(width)
	c.meta = format.ColumnMetaData{Type: *e.typ.PhysicalType(), Encoding: append(encodings, e.encoding.Encoding()), PathInSchema: c.leaf.Path, Codec: format.Zstd}
}

func (c *columnWriter) hasDictionary() bool { return c.leaf.Node.Encoding() == &parquet.RLEDictionary }

// sketchesDictionary reports whether the HyperLogLog sketch of distinct values can be computed from the dictionary's entries, which is
// cheaper than hashing every value. That requires a column of scalars that have the same bytes in Parquet as in Arrow.
func (e *chunkEncoder) sketchesDictionary() bool {
	return e.hasDictionary() && e.leaf.MaxRepetitionLevel == 0 && !isConverted(e.field.Type)
}

func (e *chunkEncoder) add(a arrow.Array) error {
	if !e.field.Nullable && a.NullN() > 0 {
		return errs.New(errs.Internal, "columnar: column %q is NOT NULL and holds a null", e.field.Name)
	}
	if a.NullN() < a.Len() && !e.sketchesDictionary() { // An array that has only nulls may lack its buffers.
		e.sketch.add(a)
	}
	for from := 0; from < a.Len(); from += valuesAtOnce {
		to := min(from+valuesAtOnce, a.Len())
		if list, ok := a.(*array.List); ok {
			e.addLists(list, from, to)
		} else {
			e.addScalars(a, from, to, a.NullN() > 0)
		}
		e.rows += to - from
		if len(e.plain.data)+4*len(e.numbers) >= pageBytes {
			if err := e.endPage(); err != nil {
				return err
			}
		}
	}
	return nil
}

// addLists adds the rows [from, to) of an array of lists to the page. The Parquet definition levels are 0 for a null list, 1 for an empty
// list, 2 for a null element and 3 for any other element.
func (e *chunkEncoder) addLists(list *array.List, from, to int) {
	for i := from; i < to; i++ {
		e.repetitions = append(e.repetitions, 0)
		switch start, end := list.ValueOffsets(i); {
		case list.IsNull(i):
			e.definitions = append(e.definitions, 0)
		case start == end:
			e.definitions = append(e.definitions, 1)
		default:
			e.repetitions = appendRepeated(e.repetitions, 1, int(end-start-1))
			e.addScalars(list.ListValues(), int(start), int(end), true)
		}
	}
}

// addScalars adds the rows [from, to) of an array. Each pass of its loop takes consecutive values that are not null, and the null after them.
func (e *chunkEncoder) addScalars(a arrow.Array, from, to int, mayBeNull bool) {
	level := byte(e.leaf.MaxDefinitionLevel)
	// Without NULLs, end stays at to, and the loop makes a single pass. A NULL has the definition level just below that of a value.
	for end := to; from < to; from = end + 1 {
		if mayBeNull {
			for end = from; end < to && a.IsValid(end); end++ {
			}
		}
		e.definitions = appendRepeated(e.definitions, level, end-from)
		if end < to {
			e.definitions = append(e.definitions, level-1)
		}
		e.values += end - from
		if end == from {
			continue
		}
		values := e.converted.borrow(a, from, end)
		if values.width == 0 {
			e.meta.SizeStatistics.UnencodedByteArrayDataBytes += int64(values.offsets[end-from] - values.offsets[0])
		}
		if e.encoding == &parquet.RLEDictionary {
			e.numbers = e.dictionary.appendNumbers(e.numbers, values)
		} else {
			e.plain.addAll(values)
		}
	}
}

// appendRepeated appends n copies of level to dst. For speed it repeatedly doubles the appended bytes, and then cuts off the excess.
func appendRepeated(dst []byte, level byte, n int) []byte {
	start := len(dst)
	for dst = append(dst, level); len(dst) < start+n; {
		dst = append(dst, dst[start:]...)
	}
	return dst[:start+n]
}

func encodeLevels(levels []byte, most int) ([]byte, error) {
	if most == 0 {
		return nil, nil
	}
	return (&rle.Encoding{BitWidth: bits.Len(uint(most))}).EncodeLevels(nil, levels)
}

// endPage adds the open page to the chunk.
func (e *chunkEncoder) endPage() (err error) {
	if e.rows == 0 {
		return nil
	}
	if e.hasDictionary() {
		e.encoded, err = e.encoding.EncodeInt32(e.encoded[:0], e.numbers)
	} else {
		err = e.encodePlain()
	}
	repetitions, err1 := encodeLevels(e.repetitions, e.leaf.MaxRepetitionLevel)
	definitions, err2 := encodeLevels(e.definitions, e.leaf.MaxDefinitionLevel)
	if err := cmp.Or(err, err1, err2); err != nil {
		return err
	}
	nulls := int64(len(e.definitions) - e.values)
	e.meta.NumValues += int64(len(e.definitions))
	e.meta.Statistics.NullCount += nulls
	header := format.DataPageHeaderV2{NumValues: int32(len(e.definitions)), NumNulls: int32(nulls), NumRows: int32(e.rows), Encoding: e.encoding.Encoding(),
		RepetitionLevelsByteLength: int32(len(repetitions)), DefinitionLevelsByteLength: int32(len(definitions)), IsCompressed: thrift.New(e.worthCompressing()),
		Statistics: format.Statistics{NullCount: nulls}}
	e.rows, e.values = 0, 0
	e.repetitions, e.definitions, e.numbers = e.repetitions[:0], e.definitions[:0], e.numbers[:0]
	err = e.addPage(len(e.pages), &format.PageHeader{Type: format.DataPageV2, DataPageHeaderV2: thrift.New(header)}, slices.Concat(repetitions, definitions))
	e.plain.reset(e.plain.width)
	e.isVerbatim = false
	return err
}

// encodePlain encodes the values of a page without a dictionary. It leaves their bytes in e.plain if the encoding would only copy them.
func (e *chunkEncoder) encodePlain() (err error) {
	if e.distribution == clustered || e.typ.Kind() == parquet.Boolean {
		return e.encodeValues(&e.plain, e.encoding)
	}
	e.noteBounds(&e.plain)
	e.encoded, e.isVerbatim = e.encoded[:0], true
	if e.plain.width > 0 {
		return nil
	}
	// DELTA_LENGTH_BYTE_ARRAY is the lengths in DELTA_BINARY_PACKED, and then the bytes.
	e.lengths = e.lengths[:0]
	for i, end := range e.plain.offsets[1:] {
		e.lengths = append(e.lengths, end-e.plain.offsets[i])
	}
	e.encoded, err = parquet.DeltaBinaryPacked.EncodeInt32(e.encoded, e.lengths)
	return err
}

// worthCompressing reports whether to compress the values of a data page. For a large page of short values, it decides by compressing a
// sample.
func (e *chunkEncoder) worthCompressing() bool {
	const packedSample, plainSample, shortValue = 8 << 10, 64 << 10, 512
	// The page is compressed if a sample from its middle shrinks to fewer than most bytes.
	sample, most := plainSample, plainSample*15/16
	if e.hasDictionary() || e.distribution == clustered {
		// Zstandard is slowest on bit-packed numbers without a pattern, where it finds many short matches that save little.
		sample, most = packedSample, packedSample*2/3
	}
	data := e.encoded
	if e.isVerbatim {
		data = e.plain.data
	}
	isSmallPage := len(data) < 4*sample
	hasLongValues := len(data) > shortValue*e.values // Long values may repeat at a greater distance than a sample covers.
	if isSmallPage || hasLongValues || e.compressible {
		return true
	}
	e.compressed = compress(e.compressed, data[len(data)/2:][:sample])
	e.compressible = len(e.compressed) < most
	return e.compressible
}

// endDictionary puts the dictionary before the other pages, if the column has a dictionary.
func (e *chunkEncoder) endDictionary() error {
	values := &e.dictionary.values
	switch {
	case !e.hasDictionary():
		return nil
	// In this case the method add has already put the values into the sketch.
	case !e.sketchesDictionary():
	case values.width == 0:
		e.sketch.addStrings(values.offsets, values.data)
	default:
		e.sketch.addFixed(values.data, values.width)
	}
	if err := e.encodeValues(values, &parquet.Plain); err != nil {
		return err
	}
	header := format.DictionaryPageHeader{NumValues: int32(values.len()), Encoding: format.Plain}
	return e.addPage(0, &format.PageHeader{Type: format.DictionaryPage, DictionaryPageHeader: thrift.New(header)}, nil)
}

// encodeValues encodes the values into e.encoded, and notes their bounds.
func (e *chunkEncoder) encodeValues(l *valueList, as encoding.Encoding) (err error) {
	e.noteBounds(l)
	// The buffer gets its size in advance. The encoders append value by value, and would otherwise copy it many times as it grows.
	e.encoded = slices.Grow(e.encoded[:0], len(l.data)+arrow.Int32SizeBytes*len(l.offsets))
	e.encoded, err = e.typ.Encode(e.encoded, l.typed(e.typ), as)
	return err
}

// noteBounds updates the column chunk's minimum and maximum with the values.
func (e *chunkEncoder) noteBounds(l *valueList) {
	// These bounds are computed here because of a bug in parquet-go. With AVX-512, it ignores the tenth byte when it computes the bounds of a
	// page of 16-byte values.
	if e.typ.Kind() == parquet.FixedLenByteArray {
		for i := range l.len() {
			e.widenBounds(parquet.FixedLenByteArrayValue(l.at(i)))
		}
	} else if least, most, ok := e.typ.NewPage(0, l.len(), l.typed(e.typ)).Bounds(); ok {
		e.widenBounds(least)
		e.widenBounds(most)
	}
	// The bounds may point into the buffer of the values, which the next page reuses.
	e.least, e.most = e.least.Clone(), e.most.Clone()
}

func (e *chunkEncoder) widenBounds(v parquet.Value) {
	if e.least.IsNull() || e.typ.Compare(v, e.least) < 0 {
		e.least = v
	}
	if e.most.IsNull() || e.typ.Compare(v, e.most) > 0 {
		e.most = v
	}
}

// addPage builds a page from the header h, the encoded repetition and definition levels, and the encoded values. It fills in the header's
// sizes and checksum, and inserts the page into e.pages at the given index.
func (e *chunkEncoder) addPage(at int, h *format.PageHeader, levels []byte) error {
	var verbatim []byte
	if e.isVerbatim {
		verbatim = e.plain.data
	}
	h.UncompressedPageSize = int32(len(levels) + len(e.encoded) + len(verbatim))
	packed := e.encoded
	if h.Type == format.DictionaryPage || h.DataPageHeaderV2.V.IsCompressed.V {
		e.encoded = append(e.encoded, verbatim...)
		e.compressed = compress(e.compressed, e.encoded)
		packed, verbatim = e.compressed, nil
	}
	h.CompressedPageSize = int32(len(levels) + len(packed) + len(verbatim))
	h.CRC = int32(crc32.Update(crc32.Update(crc32.ChecksumIEEE(levels), crc32.IEEETable, packed), crc32.IEEETable, verbatim))
	header, err := thrift.Marshal(new(thrift.CompactProtocol), h)
	var p *encodedPage
	if verbatim == nil {
		p = packedPages.get()
	} else { // The page takes the buffer of the values, and gives its own for the next ones.
		p = verbatimPages.get()
		p.body, e.plain.data = verbatim, p.body
	}
	p.head = append(append(append(p.head[:0], header...), levels...), packed...)
	e.pages = slices.Insert(e.pages, at, p)
	e.meta.TotalUncompressedSize += int64(len(header)) + int64(h.UncompressedPageSize)
	e.meta.TotalCompressedSize += int64(len(header)) + int64(h.CompressedPageSize)
	return err
}
