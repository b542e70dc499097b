package state

import "sync"

// An operator needs its buffers only during a step, and no memory limit counts them. If each operator kept the buffers of its largest step,
// many idle views would hold more memory than their state. Large buffers are therefore shared, and the garbage collector takes those that
// stay unused.

// maxOwnedBuffer is the size up to which a buffer stays with its operator.
const maxOwnedBuffer = 16 << 10

var spareBuffers sync.Pool

// GrowBuffer returns n bytes with undefined content. It reuses the memory of b if that is large enough.
func GrowBuffer(b []byte, n int) []byte {
	if n > max(cap(b), maxOwnedBuffer) {
		if spare, ok := spareBuffers.Get().(*[]byte); ok {
			b = *spare
		}
	}
	return grow(b, n)
}

// FreeBuffer gives up a buffer to which nothing refers any more. It returns the empty buffer that its owner may keep.
func FreeBuffer(b []byte) []byte {
	if cap(b) <= maxOwnedBuffer {
		return b[:0]
	}
	spareBuffers.Put(new(b))
	return nil
}

// Free calls FreeBuffer for the bytes of the rows. Only Reset or Encode may follow.
func (r *Rows) Free() { r.Data = FreeBuffer(r.Data) }
