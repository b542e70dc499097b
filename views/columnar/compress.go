package columnar

import (
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"
)

// zstdEncoders keeps encoders for the next page. Their window is one page. With the library's default an encoder takes 16 MiB, which a
// server with little memory would allocate again after every few garbage collections.
var zstdEncoders = sync.Pool{New: func() any {
	e, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(pageBytes), zstd.WithEncoderConcurrency(1),
		zstd.WithZeroFrames(true), zstd.WithEncoderCRC(false))
	if err != nil { // Only an invalid option fails.
		panic(err)
	}
	return e
}}

// compress returns data as a Zstandard frame. It reuses the memory of buffer.
func compress(buffer, data []byte) []byte {
	e := zstdEncoders.Get().(*zstd.Encoder)
	frame := e.EncodeAll(data, slices.Grow(buffer[:0], e.MaxEncodedSize(len(data))))
	zstdEncoders.Put(e)
	return frame
}
