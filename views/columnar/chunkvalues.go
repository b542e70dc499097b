package columnar

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding"
	"github.com/zeebo/xxh3"
)

// This file has the two containers from which a Parquet column chunk is encoded: a list of values in Parquet's physical layout, which
// shares Arrow's buffers where the layouts agree, and the hash table for dictionary encoding.

// valueList is a list of non-null values of one of Parquet's physical types. A boolean takes a whole byte.
type valueList struct {
	// width is the size of each value in bytes. It is 0 if the sizes vary, and value i is then data[offsets[i]:offsets[i+1]].
	width   int
	data    []byte
	offsets []int32
}

func (l *valueList) reset(width int) {
	l.width, l.data, l.offsets = width, l.data[:0], append(l.offsets[:0], 0)
}

func (l *valueList) len() int {
	if l.width == 0 {
		return len(l.offsets) - 1
	}
	return len(l.data) / l.width
}

func (l *valueList) at(i int) []byte {
	if l.width == 0 {
		return l.data[l.offsets[i]:l.offsets[i+1]]
	}
	return l.data[i*l.width:][:l.width]
}

// reserve makes room for n more bytes, and at least doubles the buffer if it must grow. The built-in append grows a large slice by only a
// quarter, and so would copy each byte about five times.
func (l *valueList) reserve(n int) {
	if len(l.data)+n > cap(l.data) {
		l.data = slices.Grow(l.data, max(n, len(l.data)))
	}
}

func (l *valueList) add(value []byte) {
	l.reserve(len(value))
	l.data = append(l.data, value...)
	if l.width == 0 {
		l.offsets = append(l.offsets, int32(len(l.data)))
	}
}

func (l *valueList) addAll(more valueList) {
	if l.width == 0 {
		// The offsets of more may begin in the middle of its data. They are shifted so that its first value begins at the end of l.data.
		shift := int32(len(l.data)) - more.offsets[0]
		for _, end := range more.offsets[1:] {
			l.offsets = append(l.offsets, end+shift)
		}
		more.data = more.data[more.offsets[0]:more.offsets[more.len()]]
	}
	l.reserve(len(more.data))
	l.data = append(l.data, more.data...)
}

// typed returns the values in the form that the encoders of parquet-go take.
func (l *valueList) typed(t parquet.Type) encoding.Values {
	if t.Kind() != parquet.Boolean {
		return t.NewValues(l.data, arrow.GetData[uint32](arrow.GetBytes(l.offsets)))
	}
	bits := make([]byte, (len(l.data)+7)/8)
	for i, b := range l.data {
		bits[i/8] |= b << (i % 8)
	}
	return encoding.BooleanValues(bits)
}

// widthOf returns the number of bytes that a value of the type takes in a valueList, or 0 if that number varies.
func widthOf(t parquet.Type) int {
	if t.Kind() == parquet.FixedLenByteArray {
		return t.Length()
	}
	return map[parquet.Kind]int{parquet.Boolean: 1, parquet.Int32: 4, parquet.Float: 4, parquet.Int64: 8, parquet.Double: 8}[t.Kind()]
}

// isConverted reports whether Parquet and Arrow represent the values of a type by different bytes.
func isConverted(t arrow.DataType) bool {
	return slices.Contains([]arrow.Type{arrow.BOOL, arrow.INT8, arrow.INT16, arrow.DECIMAL128}, t.ID())
}

// borrow returns the values [from, to) of an array in Parquet's layout. None of them may be null. The result shares the array's memory if the
// layouts agree. Otherwise the values are converted into l, and the result is valid until l is used again.
func (l *valueList) borrow(a arrow.Array, from, to int) valueList {
	l.data = l.data[:0]
	switch a := a.(type) {
	case interface{ ValueOffsets() []int32 }: // Strings and binaries have their bytes in buffer 2. Other types have their values in buffer 1.
		return valueList{data: a.(arrow.Array).Data().Buffers()[2].Bytes(), offsets: a.ValueOffsets()[from : to+1]}
	case *array.Boolean:
		for i := from; i < to; i++ {
			l.data = append(l.data, 0)
			if a.Value(i) {
				l.data[i-from] = 1
			}
		}
	case *array.Int8:
		l.data = appendInt32s(l.data, a.Int8Values()[from:to])
	case *array.Int16:
		l.data = appendInt32s(l.data, a.Int16Values()[from:to])
	case *array.Decimal128:
		for _, v := range a.Values()[from:to] {
			// The width follows from the column's precision. narrowDecimal stores a NaN as the smallest integer of that width.
			switch l.width {
			case 4:
				l.data = binary.LittleEndian.AppendUint32(l.data, uint32(narrowDecimal[int32](v, math.MinInt32)))
			case 8:
				l.data = binary.LittleEndian.AppendUint64(l.data, uint64(narrowDecimal[int64](v, math.MinInt64)))
			default:
				l.data = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(l.data, uint64(v.HighBits())), v.LowBits())
			}
		}
	default:
		return valueList{width: l.width, data: a.Data().Buffers()[1].Bytes()[(a.Data().Offset()+from)*l.width:][:(to-from)*l.width]}
	}
	return *l
}

func appendInt32s[T int8 | int16](dst []byte, values []T) []byte {
	for _, v := range values {
		dst = binary.LittleEndian.AppendUint32(dst, uint32(v))
	}
	return dst
}

// dictionary assigns a number to each distinct value of a column chunk, for Parquet's dictionary encoding.
type dictionary struct {
	values valueList
	// slots is a hash table with linear probing, of 1<<(64-shift) entries. keys has the dictionarySlot.key of each value, from which the
	// table is rebuilt when it grows.
	slots []dictionarySlot
	keys  []uint64
	shift uint
	// factor is the multiplier of the hash function. It is odd and random, so that no chosen values can force collisions.
	factor uint64
	// keyBuffer holds the result of keysOf. fetched receives the sum of the reads that prefetch slots, so that the compiler cannot optimize
	// those reads away.
	keyBuffer []uint64
	fetched   int32
}

type dictionarySlot struct {
	// key is the value itself if that is a number or a short text, and otherwise the value's hash.
	key uint64
	// number is the value's number plus 1, or 0 if the slot is free.
	number int32
}

func (d *dictionary) reset(width int) {
	d.values.reset(width)
	d.keys, d.factor = d.keys[:0], rand.Uint64()|1
	d.resize(10) // 1,024 slots
}

func (d *dictionary) resize(bits uint) {
	d.slots, d.shift = slices.Grow(d.slots[:0], 1<<bits)[:1<<bits], 64-bits
	clear(d.slots)
	for i, key := range d.keys {
		at := d.homeSlot(key)
		for d.slots[at].number != 0 {
			at = (at + 1) & (len(d.slots) - 1)
		}
		d.slots[at] = dictionarySlot{key, int32(i + 1)}
	}
}

func (d *dictionary) homeSlot(key uint64) int {
	key *= d.factor
	return int((key ^ key>>32) * d.factor >> (d.shift & 63))
}

// hashedKey is the bit that marks a dictionary key as the hash of a value that is too long to be its own key. In a column of 8-byte numbers
// each value is its own key, so there the bit is just a part of the number.
const hashedKey = 1 << 63

// keysOf returns the hash table key (dictionarySlot.key) of each value. The result is valid until the next call.
func (d *dictionary) keysOf(values *valueList) []uint64 {
	if values.width == 8 {
		return arrow.GetData[uint64](values.data)
	}
	d.keyBuffer = slices.Grow(d.keyBuffer[:0], values.len())[:values.len()]
	if values.width == 4 {
		for i, n := range arrow.GetData[uint32](values.data) {
			d.keyBuffer[i] = uint64(n)
		}
		return d.keyBuffer
	}
	if values.width != 0 {
		for i := range d.keyBuffer {
			d.keyBuffer[i] = xxh3.Hash(values.at(i)) | hashedKey
		}
		return d.keyBuffer
	}
	keys, data, offsets := d.keyBuffer, values.data, values.offsets
	// shortKey reads up to 8 bytes past the start of a value. It must not read past the last value, because another goroutine may own those
	// bytes.
	data = data[:offsets[len(keys)]]
	for i := range keys {
		rest, n := data[offsets[i]:], uint(offsets[i+1]-offsets[i])
		switch {
		case n >= 8:
			keys[i] = xxh3.Hash(rest[:n]) | hashedKey
		case len(rest) >= 8:
			keys[i] = shortKey(rest, n)
		default:
			var padded [8]byte
			copy(padded[:], rest)
			keys[i] = shortKey(padded[:], n)
		}
	}
	return keys
}

// shortKey packs text[:n] and its length n, which is less than 8, into one dictionary key. text must have at least 8 bytes, because shortKey
// loads a whole word. A loop over the bytes would cost more than the lookup of the key.
func shortKey(text []byte, n uint) uint64 {
	return binary.LittleEndian.Uint64(text)&(1<<(8*n)-1) | uint64(n)<<56
}

// cachedSlots is the size up to which a dictionary's hash table stays in the processor's nearest caches, and so needs no prefetching.
const cachedSlots = 1 << 12

// appendNumbers appends the dictionary index of each value to dst. It adds the values that the dictionary does not have yet.
func (d *dictionary) appendNumbers(dst []int32, values valueList) []int32 {
	keys, fetched := d.keysOf(&values), int32(0)
	// This loop prefetches the slots. No branch depends on its reads, so their cache misses overlap.
	if len(d.slots) > cachedSlots {
		for _, key := range keys {
			fetched += d.slots[d.homeSlot(key)].number
		}
	}
	d.fetched = fetched
	first := len(dst)
	dst = slices.Grow(dst, len(keys))[:first+len(keys)]
	numbers := dst[first:]
	for i, key := range keys {
		// Most values are in the first slot that is tried, and their key is the whole value, so no bytes need to be compared.
		isWholeValue := key < hashedKey || values.width == 8 // Any other key is a hash, which two values may share.
		if s := d.slots[d.homeSlot(key)]; s.key == key && s.number != 0 && isWholeValue {
			numbers[i] = s.number - 1
		} else {
			numbers[i] = d.findOrAdd(key, values.at(i))
		}
	}
	return dst
}

// findOrAdd returns the dictionary index of a value, and adds the value if it is new. key is what keysOf has returned for the value.
func (d *dictionary) findOrAdd(key uint64, value []byte) int32 {
	at, hashed := d.homeSlot(key), d.values.width != 8 && key >= hashedKey
	s := &d.slots[at]
	for s.number != 0 {
		// Equal hashes do not prove that the values are equal.
		if s.key == key && (!hashed || bytes.Equal(d.values.at(int(s.number-1)), value)) {
			break
		}
		at = (at + 1) & (len(d.slots) - 1)
		s = &d.slots[at]
	}
	if s.number != 0 {
		return s.number - 1
	}
	d.values.add(value)
	d.keys = append(d.keys, key)
	*s = dictionarySlot{key, int32(len(d.keys))}
	if 2*len(d.keys) > len(d.slots) {
		d.resize(64 - d.shift + 2) // four times as many slots
	}
	return int32(len(d.keys) - 1)
}
