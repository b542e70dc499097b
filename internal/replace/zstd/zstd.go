// Package zstd replaces github.com/DataDog/zstd, which is C code, with the Go codec that the log uses, to shorten the build. Only Pebble
// imports that module, and our stores are compressed with Snappy. Pebble's build tag pebblegozstd has the same effect, but a plain
// "go build" cannot set it.
package zstd

import (
	"io"
	"sync"

	"github.com/klauspost/compress/zstd"
)

// Ctx compresses and decompresses blocks.
type Ctx struct{}

// NewCtx returns a Ctx.
func NewCtx() Ctx { return Ctx{} }

// The codecs fail only on invalid options.
var (
	encoder = sync.OnceValue(func() *zstd.Encoder { e, _ := zstd.NewWriter(nil); return e })
	decoder = sync.OnceValue(func() *zstd.Decoder { d, _ := zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true)); return d })
)

// CompressBound returns the largest compressed size of n bytes.
func CompressBound(n int) int { return encoder().MaxEncodedSize(n) }

// CompressLevel compresses src into the memory of dst, at the default level whichever is asked for.
func (Ctx) CompressLevel(dst, src []byte, _ int) ([]byte, error) {
	return encoder().EncodeAll(src, dst[:0]), nil
}

// DecompressInto decompresses src into dst, and returns the length of the result.
func (Ctx) DecompressInto(dst, src []byte) (int, error) {
	out, err := decoder().DecodeAll(src, dst[:0:len(dst)])
	if len(out) > len(dst) {
		return 0, io.ErrShortBuffer
	}
	return len(out), err
}
