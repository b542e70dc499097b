package appender

import (
	"io/fs"
	"sync"
	"unsafe"

	"github.com/miracledb/miracledb/internal/poison"
	"github.com/miracledb/miracledb/internal/vfs"
)

// bufferSize is how much is written at a time. The syncs of other files wait behind that much.
const bufferSize = vfs.WriteOutPiece

type buffer [bufferSize]byte

// buffers has the memory of the Writers that are not finished, which are a few, however many files are open.
var buffers = sync.Pool{New: func() any {
	p := make([]byte, bufferSize+BlockSize)
	address := int64(uintptr(unsafe.Pointer(&p[0])) % BlockSize)
	return (*buffer)(p[RoundUp(address)-address:])
}}

// Writer writes consecutive bytes. After an error the file may have any part of them, and a new Writer may write them again.
type Writer struct {
	appender *Appender
	file     vfs.File
	cached   bool
	start    int64 // the offset of the first byte
	// buffer[from:to] has the bytes that are not written yet. buffer[0] stands for the offset base, which begins a block.
	buffer   *buffer
	base     int64
	from, to int
	err      error
}

// Begin returns a Writer for the bytes from an offset on, which the caller must Finish. file is the caller's descriptor of the Appender's
// file. cached says that the bytes will soon be read, and belong in the page cache.
func (a *Appender) Begin(file vfs.File, offset int64, cached bool) Writer {
	within := int(offset % BlockSize)
	w := Writer{appender: a, file: file, cached: cached, start: offset, buffer: buffers.Get().(*buffer), base: offset - int64(within), to: within}
	switch {
	case !a.isPadded():
		w.from = within
	case a.lastAt == w.base:
		copy(w.buffer[:within], a.last[:])
	case within > 0:
		_, w.err = file.ReadAt(w.buffer[:within], w.base)
	}
	return w
}

// Write implements io.Writer. After an error it writes nothing more, and Finish returns that error too.
func (w *Writer) Write(p []byte) (n int, err error) {
	for n < len(p) && w.err == nil {
		if w.to < bufferSize {
			copied := copy(w.buffer[w.to:], p[n:])
			n, w.to = n+copied, w.to+copied
			continue
		}
		w.err = w.drain()
		if w.appender.isPadded() { // A sync follows, so the disk may as well begin with these bytes while the next ones are gathered.
			vfs.StartWriting(w.file, w.base, bufferSize)
		}
		w.base, w.from, w.to = w.base+bufferSize, 0, 0
	}
	return n, w.err
}

// Finish writes the rest of the bytes, and ends the Writer. Its buffer then serves other files, so every later call fails.
func (w *Writer) Finish() error {
	if w.buffer == nil {
		return fs.ErrClosed
	}
	a := w.appender
	if w.err == nil && w.to > w.from {
		w.err = w.drain()
	}
	if partial := w.to % BlockSize; w.err == nil && partial > 0 && a.isPadded() {
		copy(a.last[:], w.buffer[w.to-partial:])
		a.lastAt = w.base + int64(w.to-partial)
	} else {
		a.lastAt = -1
	}
	poison.Bytes(w.buffer[:w.to])
	buffers.Put(w.buffer)
	err := w.err
	w.buffer, w.err = nil, fs.ErrClosed
	return err
}

// FinishWith is Finish after replacing the first bytes by head, such as a checksum of the others. It writes head only with the last bytes, or
// after them.
func (w *Writer) FinishWith(head []byte) error {
	if w.err == nil && w.start >= w.base {
		copy(w.buffer[w.start-w.base:], head)
		return w.Finish()
	}
	err := w.Finish()
	if err == nil {
		_, err = w.file.WriteAt(head, w.start)
	}
	return err
}

// drain writes the buffer's bytes.
func (w *Writer) drain() error {
	from, to, least := w.from, w.to, LeastDirect
	if w.appender.isPadded() {
		// Even a cached write is padded, or the kernel would first read the rest of the block from the disk.
		to, least = int(RoundUp(int64(to))), leastPaddedDirect
		clear(w.buffer[w.to:to])
	}
	if w.cached || w.to-w.from < least {
		return w.writeCached(from, to)
	}
	first, last := int(RoundUp(int64(from))), to&^(BlockSize-1)
	if err := w.writeCached(from, first); err != nil {
		return err
	}
	if err := w.appender.writeBlocks(w.file, w.buffer[first:last], w.base+int64(first), w.base+int64(to)); err != nil {
		return err
	}
	return w.writeCached(last, to)
}

func (w *Writer) writeCached(from, to int) (err error) {
	if from < to {
		_, err = w.file.WriteAt(w.buffer[from:to], w.base+int64(from))
	}
	return err
}
