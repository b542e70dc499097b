package state

import (
	"encoding/binary"
	"io"
	"slices"
	"unsafe"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/errs"
)

// Writer writes one section of a checkpoint: little-endian words and length-prefixed byte strings, ended by an xxh3 checksum of the
// section. After an error it writes nothing more, and Close returns that error.
type Writer struct {
	w   io.Writer
	sum *xxh3.Hasher
	buf []byte
	err error
}

// wordBuffer is the size of a Writer's buffer, which long slices bypass.
const wordBuffer = 4 << 10

// writeBuffer is how much of a long slice is written or read at once.
const writeBuffer = 64 << 10

// NewWriter begins a checksummed section of a checkpoint on w.
func NewWriter(w io.Writer) *Writer {
	return &Writer{w: w, sum: xxh3.New(), buf: make([]byte, 0, wordBuffer)}
}

func (w *Writer) flush() {
	if w.err == nil && len(w.buf) > 0 {
		_, _ = w.sum.Write(w.buf) // a hash does not fail
		_, w.err = w.w.Write(w.buf)
	}
	w.buf = w.buf[:0]
}

// Uint writes a number in 8 bytes.
func (w *Writer) Uint(u uint64) {
	if len(w.buf)+8 > cap(w.buf) {
		w.flush()
	}
	w.buf = binary.LittleEndian.AppendUint64(w.buf, u)
}

// Bool writes a bool.
func (w *Writer) Bool(b bool) {
	if b {
		w.Uint(1)
		return
	}
	w.Uint(0)
}

// Bytes writes b with its length.
func (w *Writer) Bytes(b []byte) {
	w.Uint(uint64(len(b)))
	w.write(b)
}

func (w *Writer) write(b []byte) {
	if len(b) < cap(w.buf)-len(w.buf) {
		w.buf = append(w.buf, b...)
		return
	}
	w.flush()
	for part := range slices.Chunk(b, writeBuffer) { // Each part is still in the CPU cache from hashing when it is written.
		if w.err == nil {
			_, _ = w.sum.Write(part)
			_, w.err = w.w.Write(part)
		}
	}
}

// Close ends the section with its checksum, and returns the Writer's first error.
func (w *Writer) Close() error {
	w.flush()
	if w.err == nil {
		_, w.err = w.w.Write(binary.LittleEndian.AppendUint64(nil, w.sum.Sum64()))
	}
	return w.err
}

// word is the element type of the slices that WriteWords and ReadWords handle.
type word interface {
	~int64 | ~uint64 | ~uint32 | ~int32 | ~uint8
}

// WriteWords writes a slice of numbers with its length.
func WriteWords[T word](w *Writer, ts []T) {
	w.Uint(uint64(len(ts)))
	width := widthOf[T]()
	if littleEndian := binary.NativeEndian.Uint16([]byte{1, 0}) == 1; littleEndian {
		w.write(unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(ts))), len(ts)*width))
		return
	}
	for len(ts) > 0 {
		if len(w.buf)+8 > cap(w.buf) {
			w.flush()
		}
		n := min(len(ts), (cap(w.buf)-len(w.buf))/width)
		for _, t := range ts[:n] {
			switch width {
			case 8:
				w.buf = binary.LittleEndian.AppendUint64(w.buf, uint64(t))
			case 4:
				w.buf = binary.LittleEndian.AppendUint32(w.buf, uint32(t))
			default:
				w.buf = append(w.buf, byte(t))
			}
		}
		ts = ts[n:]
	}
}

func widthOf[T word]() int { return int(unsafe.Sizeof(*new(T))) }

// Reader reads one section that a Writer has written. It allocates memory only as bytes arrive, so a damaged length cannot exhaust memory.
// After the first error every read returns a zero value, and the caller must discard what it has read.
type Reader struct {
	r   io.Reader
	sum *xxh3.Hasher
	err error
	b   [8]byte
	buf []byte
}

// NewReader returns a Reader of the checkpoint section that comes next in r. It reads no byte beyond that section's checksum.
func NewReader(r io.Reader) *Reader { return &Reader{r: r, sum: xxh3.New()} }

// Err returns the first error.
func (r *Reader) Err() error { return r.err }

func (r *Reader) fail(format string, args ...any) {
	if r.err == nil {
		r.err = errs.New(errs.Corrupt, "checkpoint: "+format, args...)
	}
}

// Fail marks the section as damaged. Callers use it for values that no Checkpoint could have written.
func (r *Reader) Fail(format string, args ...any) { r.fail(format, args...) }

func (r *Reader) read(b []byte) bool {
	if r.err != nil {
		return false
	}
	if _, err := io.ReadFull(r.r, b); err != nil {
		r.fail("truncated: %w", err)
		return false
	}
	_, _ = r.sum.Write(b)
	return true
}

// Uint reads an 8-byte number, and fails if it exceeds limit.
func (r *Reader) Uint(limit uint64) uint64 {
	if !r.read(r.b[:]) {
		return 0
	}
	u := binary.LittleEndian.Uint64(r.b[:])
	if u > limit {
		r.fail("%d exceeds the maximum of %d", u, limit)
		return 0
	}
	return u
}

// Int reads a signed 8-byte number.
func (r *Reader) Int() int64 {
	if !r.read(r.b[:]) {
		return 0
	}
	return int64(binary.LittleEndian.Uint64(r.b[:]))
}

// Bool reads a bool.
func (r *Reader) Bool() bool { return r.Uint(1) == 1 }

// Bytes reads a byte string of at most limit bytes.
func (r *Reader) Bytes(limit int) []byte {
	n := int(r.Uint(uint64(limit)))
	var b []byte
	for len(b) < n && r.err == nil {
		from := len(b)
		b = append(b, make([]byte, min(n-from, max(chunkSize, from)))...)
		r.read(b[from:])
	}
	if r.err != nil {
		return nil
	}
	return b
}

// Close verifies the section's checksum, and returns the Reader's first error.
func (r *Reader) Close() error {
	if r.err != nil {
		return r.err
	}
	want := r.sum.Sum64()
	if _, err := io.ReadFull(r.r, r.b[:]); err != nil {
		r.fail("truncated: %w", err)
	} else if binary.LittleEndian.Uint64(r.b[:]) != want {
		r.fail("checksum mismatch")
	}
	return r.err
}

// ReadWords reads what WriteWords wrote, at most limit numbers.
func ReadWords[T word](r *Reader, limit int) []T {
	n := int(r.Uint(uint64(limit)))
	width := widthOf[T]()
	if r.buf == nil {
		r.buf = make([]byte, writeBuffer)
	}
	var ts []T
	for len(ts) < n {
		step := min(n-len(ts), writeBuffer/width)
		b := r.buf[:step*width]
		if !r.read(b) {
			return nil
		}
		if cap(ts) < len(ts)+step {
			ts = append(make([]T, 0, min(n, max(2*cap(ts), writeBuffer))), ts...)
		}
		for i := range step {
			switch width {
			case 8:
				ts = append(ts, T(binary.LittleEndian.Uint64(b[i*8:])))
			case 4:
				ts = append(ts, T(binary.LittleEndian.Uint32(b[i*4:])))
			default:
				ts = append(ts, T(b[i]))
			}
		}
	}
	return ts
}
