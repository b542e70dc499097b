package record

import (
	"encoding/binary"
	"hash/crc32"
	"math"
)

// Newest returns the highest timestamp of a batch's records, which may differ from the header's MaxTimestamp. For a batch without records it
// returns the header's.
func (it *Iterator) Newest(b Batch) (int64, error) {
	if b.Count == 0 || b.LogAppendTime() {
		return b.MaxTimestamp, nil
	}
	if err := it.ResetWithoutHeaders(b); err != nil {
		return 0, err
	}
	if s, ok := it.Skim(); ok {
		return s.Newest, nil
	}
	newest := int64(math.MinInt64)
	for it.Next() {
		newest = max(newest, it.record.Timestamp)
	}
	return newest, it.Err()
}

// SetMaxTimestamp corrects the header's maximum timestamp, and recomputes the CRC. The caller has verified the old CRC.
func SetMaxTimestamp(batch []byte, ms int64) {
	binary.BigEndian.PutUint64(batch[atMaxTimestamp:], uint64(ms))
	binary.BigEndian.PutUint32(batch[atCRC:], crc32.Checksum(batch[atAttributes:], castagnoli))
}

// Recompress appends the iterator's batch to dst, with its records in another codec. level is Kafka's compression level for that codec.
// The caller has verified the batch's CRC.
func (it *Iterator) Recompress(dst []byte, c Codec, level int) ([]byte, error) {
	at, be := len(dst), binary.BigEndian
	dst, err := compressAt(append(dst, it.batch.Bytes[:HeaderSize]...), c, level, it.body)
	if err != nil {
		return nil, err
	}
	p := dst[at:]
	be.PutUint32(p[atLength:], uint32(len(p)-overhead))
	be.PutUint16(p[atAttributes:], be.Uint16(p[atAttributes:])&^codecMask|uint16(c))
	be.PutUint32(p[atCRC:], crc32.Checksum(p[atAttributes:], castagnoli))
	return dst, nil
}

// UncompressedSize returns the size that the iterator's batch has without compression.
func (it *Iterator) UncompressedSize() int { return HeaderSize + len(it.body) }

// Release drops the iterator's references to a batch, and its buffer if that has grown beyond keep bytes.
func (it *Iterator) Release(keep int) {
	buffer := it.buffer
	*it = (Iterator{})
	if cap(buffer) <= keep {
		it.buffer = buffer
	}
}
