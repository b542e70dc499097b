package record

// Record is one record of a batch.
type Record struct {
	Offset    int64
	Timestamp int64 // Unix milliseconds
	// Key and Value are nil when null; an empty one is not nil. They alias the iterator's buffer.
	Key, Value []byte
	// Headers alias the iterator too.
	Headers []Header
}

// Header is one header of a record. A nil Value is null.
type Header struct {
	Key, Value []byte
}

// Iterator walks the records of batches. The zero Iterator is ready for Reset; it is reused from batch to batch so that
// it allocates nothing per record, and nothing per batch once its buffer has grown.
//
//	for it.Next() { use(it.Record()) }
//	if err := it.Err(); err != nil { … }
type Iterator struct {
	batch   Batch
	body    []byte // all records, decompressed
	at      int    // where the next record begins in body
	left    int32
	record  Record
	err     error
	buffer  []byte // holds the decompressed records of a compressed batch
	headers []Header
	// skipHeaders is set by ResetWithoutHeaders.
	skipHeaders bool
	// fetched is how much of body prefetch has read. touched makes the compiler keep those reads.
	fetched int
	touched byte
}

// Reset begins batch b, and decompresses it if necessary, up to limit.Decompressed bytes. Records of the previous batch become invalid.
// Control batches are read like others, so the caller must check Control.
func (it *Iterator) Reset(b Batch) error {
	it.batch, it.body, it.at, it.left, it.err, it.skipHeaders = b, nil, 0, 0, nil, false
	if len(b.Bytes) < HeaderSize {
		it.err = corrupt("a header without its records")
		return it.err
	}
	body := b.Bytes[HeaderSize:]
	if b.Codec() != None && b.Count > 0 {
		it.buffer, it.err = decompress(it.buffer[:0], b.Codec(), body)
		if it.err != nil {
			return it.err
		}
		body = it.buffer
	}
	it.body, it.left, it.fetched = body, b.Count, 0
	return nil
}

// ResetWithoutHeaders is Reset for a caller that needs no headers. Next checks them and keeps none, so a record with millions takes no memory.
func (it *Iterator) ResetWithoutHeaders(b Batch) error {
	err := it.Reset(b)
	it.skipHeaders = true
	return err
}

// Next reads the next record. It is false after the last one and at an error.
func (it *Iterator) Next() bool {
	if it.err != nil {
		return false
	}
	if it.left == 0 {
		if it.at != len(it.body) {
			it.err = corrupt("%d bytes after the last record", len(it.body)-it.at)
		}
		return false
	}
	if it.at >= it.fetched {
		it.prefetch(it.at)
	}
	size, at := varintAt(it.body, it.at)
	if size < 0 || size > int64(len(it.body)-at) {
		it.err = corrupt("record with %d more to come is truncated", it.left)
		return false
	}
	it.at = at + int(size)
	it.left--
	if !it.decode(it.body[at:it.at]) {
		it.err = corrupt("record with %d more to come is malformed", it.left)
		return false
	}
	return true
}

// prefetch brings the records from an index of the body into the processor's cache. The place of a record depends on the length of its
// predecessor, so their cache misses would come one after the other, whereas these overlap.
func (it *Iterator) prefetch(at int) {
	const ahead, cacheLine, largeRecord = 8 << 10, 64, 1 << 10
	it.fetched = len(it.body)
	if len(it.body) > largeRecord*int(it.batch.Count) {
		return // the caller may not need the values
	}
	p, touched := it.body[:min(at+ahead, len(it.body))], byte(0)
	for ; at < len(p); at += cacheLine {
		touched |= p[at]
	}
	it.fetched, it.touched = len(p), touched
}

// Record returns the record that Next read. It is valid until the next Reset, and its Headers until the next call of Next.
func (it *Iterator) Record() Record { return it.record }

// Err is what stopped Next before the batch's end: ErrCorruptBatch, or nil.
func (it *Iterator) Err() error { return it.err }

// decode reads the record that is all of p. A fault moves the index beyond the end of p, so one test at the end finds it.
func (it *Iterator) decode(p []byte) bool {
	timestamp, at := varintAt(p, 1) // The attributes of a record are unused.
	delta, at := varintAt(p, at)
	if delta < 0 || delta > int64(it.batch.LastOffsetDelta) {
		return false
	}
	r := &it.record
	r.Offset = it.batch.BaseOffset + delta
	r.Timestamp = it.batch.BaseTimestamp + timestamp
	if it.batch.LogAppendTime() {
		r.Timestamp = it.batch.MaxTimestamp
	}
	r.Key, at = fieldAt(p, at)
	r.Value, at = fieldAt(p, at)
	count, at := varintAt(p, at)
	it.headers = it.headers[:0]
	for ; count > 0 && at < len(p); count-- {
		var h Header
		h.Key, at = fieldAt(p, at)
		h.Value, at = fieldAt(p, at)
		if h.Key == nil {
			return false
		}
		if !it.skipHeaders {
			it.headers = append(it.headers, h)
		}
	}
	r.Headers = it.headers
	return count == 0 && at == len(p)
}

// fieldAt reads a length and that many bytes at an index, as varintAt reads a number. The length -1 stands for null.
func fieldAt(p []byte, at int) ([]byte, int) {
	size, at := varintAt(p, at)
	end := skip(p, at, size)
	if size < 0 || end > len(p) {
		return nil, end
	}
	return p[at:end:end], end
}
