package record

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
)

// This file compresses and decompresses the records of a batch with Kafka's four codecs. The input comes from clients, so every decompression
// stops at limit.Decompressed, and does not trust the size that the data claims.

// Codec is the compression of a batch, in its attributes' lowest three bits.
type Codec uint8

// The codecs of Kafka.
const (
	None Codec = iota
	Gzip
	Snappy // in xerial framing, or raw as some clients send it
	LZ4    // frames
	Zstd
)

func (c Codec) String() string {
	if int(c) < len(codecNames) {
		return codecNames[c]
	}
	return "unknown"
}

var codecNames = [...]string{"none", "gzip", "snappy", "lz4", "zstd"}

// xerialMagic begins the framing of snappy-java, which Kafka's clients use: magic, two version numbers of four bytes,
// then blocks, each after its length of four bytes.
var xerialMagic = []byte{0x82, 'S', 'N', 'A', 'P', 'P', 'Y', 0}

const (
	xerialHeader = 16
	xerialBlock  = 32 << 10
	// snappyRatio bounds the size that a snappy block may claim to decompress to. Its best copy instruction expands three bytes to 64.
	snappyRatio = 32
)

type gzipReader struct {
	source bytes.Reader
	gzip.Reader
}

type lz4Reader struct {
	source bytes.Reader
	lz4    *lz4.Reader
}

var (
	gzipReaders = sync.Pool{New: func() any { return new(gzipReader) }}
	gzipWriters = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}
	lz4Readers  = sync.Pool{New: func() any { return &lz4Reader{lz4: lz4.NewReader(nil)} }}
	lz4Writers  = sync.Pool{New: func() any { return lz4.NewWriter(nil) }}

	// DecodeAll is made for concurrent use, so one decoder serves the process.
	zstdDecoder = sync.OnceValue(func() *zstd.Decoder {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecoderMaxMemory(uint64(limit.Decompressed)))
		return d
	})
)

// decompress appends the decompressed form of p to dst.
func decompress(dst []byte, c Codec, p []byte) ([]byte, error) {
	var err error
	switch c {
	case Gzip:
		r := gzipReaders.Get().(*gzipReader)
		defer gzipReaders.Put(r)
		r.source.Reset(p)
		if err = r.Reader.Reset(&r.source); err == nil {
			dst, err = readBounded(dst, &r.Reader)
		}
	case Snappy:
		dst, err = decompressSnappy(dst, p)
	case LZ4:
		r := lz4Readers.Get().(*lz4Reader)
		defer lz4Readers.Put(r)
		r.source.Reset(p)
		r.lz4.Reset(&r.source)
		dst, err = readBounded(dst, r.lz4)
	case Zstd:
		dst, err = zstdDecoder().DecodeAll(p, dst)
		if errors.Is(err, zstd.ErrDecoderSizeExceeded) || errors.Is(err, zstd.ErrWindowSizeExceeded) {
			err = errBomb
		}
	default:
		return dst, corrupt("codec %d is unknown", c)
	}
	switch {
	case err == errBomb:
		return dst, errs.New(errs.Limit, "%w: the %s batch of %d bytes decompresses to more than %v", log.ErrTooLarge, c, len(p), limit.Decompressed)
	case err != nil:
		return dst, corrupt("%s: %v", c, err)
	}
	return dst, nil
}

var errBomb = errors.New("over limit.Decompressed")

// These describe an lz4 frame's descriptor (lz4_Frame_format.md 1.6): its magic number, and the masks and required values of its first two
// bytes. Kafka's readers support no dependent blocks, no dictionaries, and only block sizes from 64 KiB on.
const (
	lz4Magic                  = 0x184d2204
	lz4FlagsMask, lz4Flags    = 0xe3, 0x60 // version 1, independent blocks, a reserved bit, no dictionary
	lz4BlockMask, lz4Block    = 0xcf, 0x40 // sizes 4 to 7, reserved bits
	lz4DescriptorWithoutSizes = 7          // bytes, with the magic number
)

// ValidateFrame checks, without decompressing, that Kafka's clients can read the batch's compressed frame. Some valid lz4 frames are
// unreadable for Java's consumers. Errors are ErrInvalidRecord.
func (b *Batch) ValidateFrame() error {
	if b.Codec() != LZ4 {
		return nil
	}
	frame := b.Bytes[HeaderSize:]
	switch {
	case len(frame) < lz4DescriptorWithoutSizes || binary.LittleEndian.Uint32(frame) != lz4Magic:
		return invalid("the records are not an lz4 frame")
	case frame[4]&lz4FlagsMask != lz4Flags || frame[5]&lz4BlockMask != lz4Block:
		return invalid("the lz4 frame has dependent blocks, a dictionary or block sizes that Kafka's clients cannot read (flags %02x %02x)", frame[4], frame[5])
	}
	if ok, err := lz4.ValidFrameHeader(frame); !ok {
		return invalid("the lz4 frame's descriptor is damaged: %v", err)
	}
	return nil
}

// readBounded appends everything that r returns, up to limit.Decompressed. It grows dst only as bytes actually arrive.
func readBounded(dst []byte, r io.Reader) ([]byte, error) {
	for {
		if len(dst) == cap(dst) {
			dst = append(dst, make([]byte, max(4096, len(dst)))...)[:len(dst)]
		}
		n, err := r.Read(dst[len(dst):cap(dst)])
		dst = dst[:len(dst)+n]
		if len(dst) > int(limit.Decompressed) {
			return dst, errBomb
		}
		if err == io.EOF {
			return dst, nil
		}
		if err != nil {
			return dst, err
		}
	}
}

func decompressSnappy(dst, p []byte) ([]byte, error) {
	if !bytes.HasPrefix(p, xerialMagic) {
		return snappyBlock(dst, p)
	}
	if len(p) < xerialHeader {
		return dst, io.ErrUnexpectedEOF
	}
	p = p[xerialHeader:]
	for len(p) > 0 {
		if len(p) < 4 {
			return dst, io.ErrUnexpectedEOF
		}
		size := binary.BigEndian.Uint32(p)
		p = p[4:]
		if uint64(size) > uint64(len(p)) {
			return dst, io.ErrUnexpectedEOF
		}
		var err error
		if dst, err = snappyBlock(dst, p[:size]); err != nil {
			return dst, err
		}
		p = p[size:]
	}
	return dst, nil
}

func snappyBlock(dst, p []byte) ([]byte, error) {
	size, err := snappy.DecodedLen(p)
	if err != nil {
		return dst, err
	}
	if size > snappyRatio*len(p) {
		return dst, snappy.ErrCorrupt
	}
	if len(dst)+size > int(limit.Decompressed) {
		return dst, errBomb
	}
	at := len(dst)
	dst = append(dst, make([]byte, size)...)
	if _, err := snappy.Decode(dst[at:at+size], p); err != nil {
		return dst[:at], err
	}
	return dst, nil
}

// zstdEncoders has an encoder for each of the library's levels.
var zstdEncoders = func() (all [zstd.SpeedBestCompression + 1]func() *zstd.Encoder) {
	for level := zstd.SpeedFastest; level <= zstd.SpeedBestCompression; level++ {
		all[level] = sync.OnceValue(func() *zstd.Encoder {
			e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(level), zstd.WithEncoderConcurrency(2))
			return e
		})
	}
	return all
}()

// lz4FastLevel is Kafka's default level of lz4, for which it uses the fast compressor.
const lz4FastLevel = 9

// compressAt is compress at one of Kafka's levels of the codec.
func compressAt(dst []byte, c Codec, level int, p []byte) ([]byte, error) {
	buffer := bytes.NewBuffer(dst)
	switch {
	case c == Gzip && level != gzip.DefaultCompression:
		w, err := gzip.NewWriterLevel(buffer, level)
		if err != nil {
			return nil, err
		}
		return writeAll(buffer, w, p)
	case c == LZ4 && level > lz4FastLevel:
		w := lz4.NewWriter(buffer)
		libraryLevel := lz4.Level1 << (level - lz4FastLevel - 1) // Kafka's level 10 is Level1, and each of the library's levels is one bit.
		if err := w.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.CompressionLevelOption(libraryLevel)); err != nil {
			return nil, err
		}
		return writeAll(buffer, w, p)
	case c == Zstd:
		return zstdEncoders[zstd.EncoderLevelFromZstd(level)]().EncodeAll(p, dst), nil
	}
	return compress(dst, c, p)
}

// compress appends p in codec c to dst.
func compress(dst []byte, c Codec, p []byte) ([]byte, error) {
	switch c {
	case None:
		return append(dst, p...), nil
	case Gzip:
		w := gzipWriters.Get().(*gzip.Writer)
		defer gzipWriters.Put(w)
		buffer := bytes.NewBuffer(dst)
		w.Reset(buffer)
		return writeAll(buffer, w, p)
	case Snappy:
		dst = append(dst, xerialMagic...)
		dst = append(dst, 0, 0, 0, 1, 0, 0, 0, 1) // the two version numbers
		scratch := make([]byte, s2.MaxEncodedLen(min(len(p), xerialBlock)))
		for len(p) > 0 {
			n := min(len(p), xerialBlock)
			block := s2.EncodeSnappy(scratch, p[:n])
			dst = binary.BigEndian.AppendUint32(dst, uint32(len(block)))
			dst = append(dst, block...)
			p = p[n:]
		}
		return dst, nil
	case LZ4:
		w := lz4Writers.Get().(*lz4.Writer)
		defer lz4Writers.Put(w)
		buffer := bytes.NewBuffer(dst)
		w.Reset(buffer)
		return writeAll(buffer, w, p)
	case Zstd:
		return zstdEncoders[zstd.SpeedDefault]().EncodeAll(p, dst), nil
	}
	return dst, errs.New(errs.Invalid, "codec %d is unknown", c)
}

func writeAll(buffer *bytes.Buffer, w io.WriteCloser, p []byte) ([]byte, error) {
	if _, err := w.Write(p); err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return buffer.Bytes(), nil
}
