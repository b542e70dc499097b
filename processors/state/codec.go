package state

import (
	"encoding/binary"
	"math"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/bitutil"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/errs"
)

// Codec turns rows of Arrow columns into byte strings and back. A row is
//
//	prefix (the caller's) · null bits, one per column · fixed-width columns, little-endian · for each other column uvarint
//	length and bytes
//
// A null has its bit set, and its value is zeroed or empty. Two rows have equal bytes if and only if their columns have equal bytes. That
// is the identity of a row in a Z-set (a set of weighted rows). It is stricter than SQL's equality: numeric 1.0 and 1.00 are two rows.
type Codec struct {
	schema *arrow.Schema
	fields []field
	// normalizesFloats makes floats equal as SQL does: -0 is 0, every NaN the same.
	normalizesFloats bool
	prefix           int
	varying          []int // indexes of the fields without a fixed width
	fixedSize        int   // prefix, null bits and fixed columns
}

type field struct {
	width int // 0 if the width varies
	at    int // the offset of a fixed-width field in the row
	bool  bool
	float int // 4 or 8 for floats
}

// NewCodec makes a Codec for the columns of schema; rows begin with prefix bytes that the caller fills. A column type that
// cannot be held is errs.Unsupported.
func NewCodec(schema *arrow.Schema, prefix int) (*Codec, error) {
	c := &Codec{schema: schema, prefix: prefix}
	c.fixedSize = prefix + (schema.NumFields()+7)/8
	for i, f := range schema.Fields() {
		fd, err := newField(f.Type)
		if err != nil {
			return nil, errs.New(errs.Unsupported, "column %s: %w", f.Name, err)
		}
		if fd.width > 0 {
			fd.at = c.fixedSize
			c.fixedSize += fd.width
		} else {
			c.varying = append(c.varying, i)
		}
		c.fields = append(c.fields, fd)
	}
	return c, nil
}

// NewKeyCodec makes a Codec whose bytes are equal when the columns are equal in SQL. That holds for floats, and for all types in which
// equal values have one representation. The caller must first convert other types (numeric, interval, character(n), jsonb) to a normal
// form.
func NewKeyCodec(schema *arrow.Schema, prefix int) (*Codec, error) {
	c, err := NewCodec(schema, prefix)
	if err == nil {
		c.normalizesFloats = true
	}
	return c, err
}

func newField(t arrow.DataType) (field, error) {
	switch dt := t.(type) {
	case *arrow.BooleanType:
		return field{width: 1, bool: true}, nil
	case *arrow.Float32Type:
		return field{width: 4, float: 4}, nil
	case *arrow.Float64Type:
		return field{width: 8, float: 8}, nil
	case *arrow.StringType, *arrow.BinaryType:
		return field{}, nil
	case *arrow.DictionaryType: // It would pass for fixed-width, but only its indexes are, so it is refused.
	case arrow.FixedWidthDataType:
		return field{width: dt.BitWidth() / 8}, nil
	}
	return field{}, errs.New(errs.Unsupported, "a circuit does not hold columns of Arrow type %s", t)
}

// Schema is the columns of the rows.
func (c *Codec) Schema() *arrow.Schema { return c.schema }

// Encode writes rows [from, to) of the columns into dst, and hashes them. If the Codec has a prefix, it does not hash them: the caller
// fills in the prefixes and then calls dst.Hash.
func (c *Codec) Encode(cols []arrow.Array, from, to int, dst *Rows) {
	n := to - from
	dst.Reset(n)
	c.encodeVarying(cols, from, n, dst)
	for i := range c.fields {
		c.encodeNulls(i, cols[i], from, dst)
		if f := &c.fields[i]; f.width > 0 {
			f.encode(cols[i], from, n, dst, c.normalizesFloats)
		}
	}
	if c.prefix == 0 {
		dst.Hash()
	}
}

// These are the indexes of an Arrow array's buffers. A String or Binary array has offsets and bytes instead of values.
const valuesBuffer, offsetsBuffer, bytesBuffer = 1, 1, 2

// valueOffsets are the offsets of a String or Binary column, from its first row.
func valueOffsets(a arrow.Array) []int32 {
	d := a.Data()
	if d.Buffers()[offsetsBuffer] == nil || d.Len() == 0 {
		return make([]int32, d.Len()+1)
	}
	return arrow.Int32Traits.CastFromBytes(d.Buffers()[offsetsBuffer].Bytes())[d.Offset() : d.Offset()+d.Len()+1]
}

func bufferBytes(a arrow.Array, i int) []byte {
	if b := a.Data().Buffers()[i]; b != nil {
		return b.Bytes()
	}
	return nil
}

func (c *Codec) encodeNulls(i int, a arrow.Array, from int, dst *Rows) {
	if a.NullN() == 0 {
		return
	}
	at, bit := uint32(c.prefix+i/8), byte(1)<<(i%8)
	for j := range dst.Len() {
		if a.IsNull(from + j) {
			dst.Data[dst.Offsets[j]+at] |= bit
		}
	}
}

// encode writes a fixed-width column.
func (f *field) encode(a arrow.Array, from, n int, dst *Rows, normalizesFloats bool) {
	data, offsets, at := dst.Data, dst.Offsets[:n], uint32(f.at)
	nulls := a.NullN() > 0
	from += a.Data().Offset()
	src := bufferBytes(a, valuesBuffer)
	switch {
	case f.bool:
		for i, o := range offsets {
			if bitutil.BitIsSet(src, from+i) && (!nulls || a.IsValid(from+i-a.Data().Offset())) {
				data[o+at] = 1
			}
		}
		return
	case f.width == 8:
		words := arrow.Uint64Traits.CastFromBytes(src)[from:]
		for i, o := range offsets {
			binary.LittleEndian.PutUint64(data[o+at:], words[i])
		}
	case f.width == 4:
		words := arrow.Uint32Traits.CastFromBytes(src)[from:]
		for i, o := range offsets {
			binary.LittleEndian.PutUint32(data[o+at:], words[i])
		}
	default:
		w := f.width
		for i, o := range offsets {
			copy(data[o+at:], src[(from+i)*w:(from+i+1)*w])
		}
	}
	if normalizesFloats && f.float > 0 {
		f.normalizeFloats(data, offsets)
	}
	if nulls {
		from -= a.Data().Offset()
		for i, o := range offsets {
			if a.IsNull(from + i) {
				clear(data[o+at : o+at+uint32(f.width)])
			}
		}
	}
}

func (f *field) normalizeFloats(data []byte, offsets []uint32) {
	for _, o := range offsets {
		b := data[o+uint32(f.at):]
		if f.float == 8 {
			x := math.Float64frombits(binary.LittleEndian.Uint64(b))
			if x == 0 {
				binary.LittleEndian.PutUint64(b, 0)
			} else if math.IsNaN(x) {
				binary.LittleEndian.PutUint64(b, math.Float64bits(math.NaN()))
			}
			continue
		}
		x := math.Float32frombits(binary.LittleEndian.Uint32(b))
		if x == 0 {
			binary.LittleEndian.PutUint32(b, 0)
		} else if x != x {
			binary.LittleEndian.PutUint32(b, math.Float32bits(float32(math.NaN())))
		}
	}
}

// shortValue is the fixed number of bytes that encodeVarying copies or clears for a short value. A fixed-size move is cheaper than a call
// of copy or clear, and the surplus bytes are overwritten by the next value.
const shortValue = 16

// varyingColumn is the part of a String or Binary column that is being encoded.
type varyingColumn struct {
	ends  []int32
	bytes []byte
	// nullable is the column if it has nulls, whose bytes are undefined.
	nullable arrow.Array
}

// encodeVarying lays out the rows: it clears the fixed part of each, and writes the other columns behind that.
func (c *Codec) encodeVarying(cols []arrow.Array, from, n int, dst *Rows) {
	columns, most := make([]varyingColumn, 0, 4), n*c.fixedSize+shortValue
	for _, v := range c.varying {
		ends := valueOffsets(cols[v])[from:][:n+1]
		column := varyingColumn{ends: ends, bytes: bufferBytes(cols[v], bytesBuffer)[:ends[n]]}
		if cols[v].NullN() > 0 {
			column.nullable = cols[v]
		}
		columns = append(columns, column)
		size := int(ends[n] - ends[0])
		most += n + size + size/0x80 // A length takes one byte, plus at most one for every 128 bytes of its value.
	}
	data, offsets, at := GrowBuffer(dst.Data, most), dst.Offsets[1:n+1], 0
	for i := range offsets {
		if c.fixedSize <= shortValue {
			*(*[shortValue]byte)(data[at:]) = [shortValue]byte{}
		} else {
			clear(data[at:][:c.fixedSize])
		}
		at += c.fixedSize
		for k := range columns {
			column := &columns[k]
			rest, length := column.bytes[column.ends[i]:], int(column.ends[i+1]-column.ends[i])
			if column.nullable != nil && column.nullable.IsNull(from+i) {
				length = 0
			}
			if length <= shortValue && len(rest) >= shortValue {
				data[at] = byte(length)
				*(*[shortValue]byte)(data[at+1:]) = [shortValue]byte(rest)
				at += 1 + length
				continue
			}
			at += binary.PutUvarint(data[at:], uint64(length))
			at += copy(data[at:], rest[:length])
		}
		offsets[i] = uint32(at)
	}
	dst.Data = data[:at]
}

// Nulls is the row whose columns are all null.
func (c *Codec) Nulls() []byte {
	row := make([]byte, c.fixedSize+len(c.varying))
	for i := range c.fields {
		bitutil.SetBit(row[c.prefix:], i)
	}
	return row
}

// Decode builds the columns of n rows; row gives the bytes of row i, which must stay valid until Decode returns.
func (c *Codec) Decode(n int, row func(i int) []byte) []arrow.Array {
	rows := make([][]byte, n)
	for i := range rows {
		rows[i] = row(i)
	}
	return c.DecodeRows(rows)
}

// DecodeRows builds the columns of rows.
func (c *Codec) DecodeRows(rows [][]byte) []arrow.Array {
	n := len(rows)
	nullable := make([]byte, (len(c.fields)+7)/8)
	for _, r := range rows {
		for i := range nullable {
			nullable[i] |= r[c.prefix+i]
		}
	}
	cols := make([]arrow.Array, len(c.fields))
	cursors := make([]int, 0) // by row: the offset of its next column without a fixed width
	if len(c.varying) > 0 {
		cursors = make([]int, n)
		for i := range cursors {
			cursors[i] = c.fixedSize
		}
	}
	for i := range c.fields {
		f := &c.fields[i]
		t := c.schema.Field(i).Type
		var valid *memory.Buffer
		nulls := 0
		if bitutil.BitIsSet(nullable, i) {
			valid, nulls = c.decodeNulls(i, rows)
		}
		if f.width > 0 {
			cols[i] = makeArray(t, n, nulls, valid, memory.NewBufferBytes(f.decode(rows)))
			continue
		}
		ends, bytes := decodeVarying(rows, cursors)
		cols[i] = makeArray(t, n, nulls, valid, ends, bytes)
	}
	return cols
}

func makeArray(t arrow.DataType, n, nulls int, buffers ...*memory.Buffer) arrow.Array {
	d := array.NewData(t, n, buffers, nil, nulls, 0)
	defer d.Release()
	return array.MakeFromData(d)
}

func (c *Codec) decodeNulls(i int, rows [][]byte) (*memory.Buffer, int) {
	n := len(rows)
	at, bit := c.prefix+i/8, byte(1)<<(i%8)
	var bits []byte
	nulls := 0
	for j := range n {
		if rows[j][at]&bit != 0 {
			if bits == nil {
				bits = make([]byte, (n+7)/8)
				for k := range bits {
					bits[k] = 0xff
				}
			}
			bitutil.ClearBit(bits, j)
			nulls++
		}
	}
	if bits == nil {
		return nil, 0
	}
	return memory.NewBufferBytes(bits), nulls
}

func (f *field) decode(rows [][]byte) []byte {
	n := len(rows)
	if f.bool {
		b := make([]byte, (n+7)/8)
		for i := range n {
			if rows[i][f.at] != 0 {
				bitutil.SetBit(b, i)
			}
		}
		return b
	}
	w := f.width
	b := make([]byte, n*w)
	if w == 8 {
		for i := range n {
			binary.LittleEndian.PutUint64(b[i*8:], binary.LittleEndian.Uint64(rows[i][f.at:]))
		}
		return b
	}
	for i := range n {
		copy(b[i*w:(i+1)*w], rows[i][f.at:f.at+w])
	}
	return b
}

// decodeVarying builds a String or Binary column from the value at each row's cursor, and advances the cursors. It reads the lengths first,
// so that the bytes are allocated once.
func decodeVarying(rows [][]byte, cursors []int) (ends, data *memory.Buffer) {
	offsets := make([]int32, len(rows)+1)
	size := 0
	for i, r := range rows {
		l, k := uint64(r[cursors[i]]), 1
		if l >= 0x80 {
			l, k = binary.Uvarint(r[cursors[i]:])
		}
		cursors[i] += k
		size += int(l)
		offsets[i+1] = int32(size)
	}
	if size > math.MaxInt32 {
		panic(errFull("bytes of a column in one tick"))
	}
	bytes := make([]byte, size)
	for i, r := range rows {
		cursors[i] += copy(bytes[offsets[i]:offsets[i+1]], r[cursors[i]:])
	}
	return memory.NewBufferBytes(arrow.Int32Traits.CastToBytes(offsets)), memory.NewBufferBytes(bytes)
}
