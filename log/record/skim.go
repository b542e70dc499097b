package record

import (
	"encoding/binary"
	"math"
)

// Summary describes all records of a batch.
type Summary struct {
	// Oldest and Newest are the lowest and highest timestamps.
	Oldest, Newest int64
	// Keyless is set if a record has no key.
	Keyless bool
}

// Skim summarizes the batch that Reset has begun. It is several times faster than Next, which matters because every produced record passes
// here. ok is false if the batch is empty, Next would fail, or a record's offset delta is not its index in the batch. The caller then uses
// Next to find out which.
func (it *Iterator) Skim() (s Summary, ok bool) {
	p, at, base := it.body, 0, it.batch.BaseTimestamp
	if it.err != nil || it.batch.Count == 0 {
		return s, false
	}
	oldest, newest := int64(math.MaxInt64), int64(math.MinInt64)
	for i := range int64(it.batch.Count) {
		if at >= it.fetched {
			it.prefetch(at)
		}
		var size, timestamp, delta, key, value, headers int64 // key and value are lengths, and headers is a count.
		size, at = varintAt(p, at)
		end := int64(at) + size
		timestamp, at = varintAt(p, at+1) // behind the attributes
		delta, at = varintAt(p, at)
		key, at = varintAt(p, at)
		value, at = varintAt(p, skip(p, at, key))
		headers, at = varintAt(p, skip(p, at, value))
		for ; headers > 0 && at < len(p); headers-- {
			if size, at = varintAt(p, at); size < 0 { // a header's key is never null
				return s, false
			}
			size, at = varintAt(p, skip(p, at, size))
			at = skip(p, at, size)
		}
		if int64(at) != end || at > len(p) || delta != i || headers != 0 {
			return s, false
		}
		oldest, newest = min(oldest, base+timestamp), max(newest, base+timestamp)
		s.Keyless = s.Keyless || key < 0
	}
	s.Oldest, s.Newest = oldest, newest
	if it.batch.LogAppendTime() {
		s.Oldest, s.Newest = it.batch.MaxTimestamp, it.batch.MaxTimestamp
	}
	return s, at == len(p)
}

// varintAt decodes the varint at an index, and returns the index after it. For invalid input that index is beyond the end of p, and stays
// there in later calls, so the caller can check once at the end.
func varintAt(p []byte, at int) (int64, int) {
	if at+1 < len(p) { // This is binary.Varint, with its zigzag decoding, unrolled for the common lengths of one and two bytes.
		first, second := int64(p[at]), int64(p[at+1])
		if first < 0x80 {
			return first>>1 ^ -(first & 1), at + 1
		}
		if u := first&0x7f | second<<7; second < 0x80 {
			return u>>1 ^ -(u & 1), at + 2
		}
	}
	if at < len(p) {
		if v, n := binary.Varint(p[at:]); n > 0 {
			return v, at + n
		}
	}
	return 0, len(p) + 1
}

// skip returns the index after a field of the given size, which is -1 for null.
func skip(p []byte, at int, size int64) int {
	if size < -1 || size > int64(len(p)) {
		return len(p) + 1
	}
	return at + int(max(size, 0))
}
