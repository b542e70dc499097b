package columnar

import (
	"slices"

	"github.com/klauspost/compress/zstd"
)

// zstdEncoders keeps Zstandard encoders for reuse. Their window is only as large as one Parquet page. The library's default window at
// SpeedFastest is 4 MiB, and needs a history buffer of 8 MiB, which a server with little memory would allocate again after every few garbage
// collections.
var zstdEncoders = objectPool[zstd.Encoder]{create: func() *zstd.Encoder {
	e, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(pageBytes), zstd.WithEncoderConcurrency(1),
		zstd.WithZeroFrames(true), zstd.WithEncoderCRC(false))
	if err != nil { // Only an invalid option fails.
		panic(err)
	}
	return e
}}

// compress returns data as a Zstandard frame. It reuses the memory of buffer.
func compress(buffer, data []byte) []byte {
	e := zstdEncoders.get()
	frame := e.EncodeAll(data, slices.Grow(buffer[:0], e.MaxEncodedSize(len(data))))
	zstdEncoders.put(e)
	return frame
}
