package record

import (
	"encoding/binary"
	"hash/crc32"
)

const deleteHorizonBit = 0x40

// DeleteHorizon returns the time (Unix milliseconds) from which compaction may remove the batch's tombstones or marker. ok is false if
// compaction has not set one yet (KIP-534).
func (b *Batch) DeleteHorizon() (ms int64, ok bool) {
	return b.BaseTimestamp, b.Attributes&deleteHorizonBit != 0
}

// Filter returns b with only the records that keep accepts. Their offsets, and the batch's offset range, sequences and producer, are
// unchanged. A horizon other than 0 becomes the batch's delete horizon. If nothing changes, Filter returns b's own bytes. It uses the
// iterator it to read the records.
func Filter(b Batch, it *Iterator, horizon int64, keep func(Record) bool) ([]byte, error) {
	return rewrite(b, it, horizon, false, func(r *Record) bool { return keep(*r) })
}

// Edit is Filter with a function that may also change the key, value and headers of the records that it keeps.
func Edit(b Batch, it *Iterator, edit func(*Record) (keep bool)) ([]byte, error) {
	return rewrite(b, it, 0, true, edit)
}

// Emptied returns b without its records, as compaction leaves it. A consumer that reads it moves past its offsets.
func (b *Batch) Emptied() ([]byte, error) {
	return b.rebuild(nil, 0, b.BaseTimestamp, b.MaxTimestamp, false)
}

// rewrite implements Filter and Edit. edits says that keep may change records, so the batch is rebuilt even if all of them are kept.
func rewrite(b Batch, it *Iterator, horizon int64, edits bool, keep func(*Record) bool) ([]byte, error) {
	if err := it.Reset(b); err != nil {
		return nil, err
	}
	baseTimestamp, maxTimestamp := b.BaseTimestamp, int64(-1)
	if horizon != 0 {
		baseTimestamp = horizon
	}
	var body []byte
	count := int32(0)
	for it.Next() {
		r := &it.record
		if !keep(r) {
			continue
		}
		body = appendRecord(body, r.Timestamp-baseTimestamp, r.Offset-b.BaseOffset, r.Key, r.Value, r.Headers)
		maxTimestamp = max(maxTimestamp, r.Timestamp)
		count++
	}
	if err := it.Err(); err != nil {
		return nil, err
	}
	if count == b.Count && horizon == 0 && !edits {
		return b.Bytes, nil
	}
	if count == 0 {
		maxTimestamp = b.MaxTimestamp
	}
	return b.rebuild(body, count, baseTimestamp, maxTimestamp, horizon != 0)
}

// rebuild returns a copy of b whose records are the count records in body. If stamped is set, baseTimestamp is the delete horizon.
func (b *Batch) rebuild(body []byte, count int32, baseTimestamp, maxTimestamp int64, stamped bool) ([]byte, error) {
	p := make([]byte, HeaderSize, HeaderSize+len(body))
	copy(p, b.Bytes[:HeaderSize])
	be := binary.BigEndian
	attributes := uint16(b.Attributes)
	if stamped {
		attributes |= deleteHorizonBit
	}
	if count == 0 {
		attributes &^= codecMask
	}
	p, err := compress(p, Codec(attributes&codecMask), body)
	if err != nil {
		return nil, err
	}
	be.PutUint32(p[atLength:], uint32(len(p)-overhead))
	be.PutUint16(p[atAttributes:], attributes)
	be.PutUint64(p[atBaseTimestamp:], uint64(baseTimestamp))
	be.PutUint64(p[atMaxTimestamp:], uint64(maxTimestamp))
	be.PutUint32(p[atCount:], uint32(count))
	be.PutUint32(p[atCRC:], crc32.Checksum(p[atAttributes:], castagnoli))
	return p, nil
}
