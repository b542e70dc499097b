package segment

import (
	"hash/crc32"

	"github.com/miracledb/miracledb/log/record"
)

// stampEnd is where the fields of a batch end that its CRC does not cover: base offset, length and leader epoch.
const stampEnd = 16

// Stamps is a checksum of the first stampEnd bytes of each batch in a file, which the batches' own CRCs leave unprotected. Its upper half is
// the number of the file's bytes that it covers, and its lower half the CRC. It covers nothing of a file that an earlier release has begun.
type Stamps uint64

func (s Stamps) size() int64 { return int64(s >> 32) }

// extend adds the batches at a position, if they follow the bytes that are covered.
func (s Stamps) extend(position int64, batches []byte) Stamps {
	for s.size() == position && len(batches) >= record.HeaderSize {
		n := min(max(record.Size(batches), record.HeaderSize), int64(len(batches)))
		position += n
		s = Stamps(position)<<32 | Stamps(crc32.Update(uint32(s), castagnoli, batches[:stampEnd]))
		batches = batches[n:]
	}
	return s
}
