package kafka

import (
	"math/bits"
	"sync"
)

// buffers pools the memory into which fetches read records, because clearing fresh memory costs more than copying records into it. Size
// class i holds buffers of smallestBuffer<<i + bufferExtra bytes.
type buffers [bufferClasses]sync.Pool

const (
	smallestBuffer = 16 << 10
	bufferClasses  = 11 // up to 16 MiB
	// bufferExtra is room for the bytes that the log reads before the requested records, so that a read whose size is a power of two still
	// fits its class.
	bufferExtra = 32 << 10
)

// bufferClass returns the least size class that holds n bytes. The result bufferClasses means that n is too large for the pools.
func bufferClass(n int) int {
	return min(bits.Len(uint((max(n-bufferExtra, 1)-1)/smallestBuffer)), bufferClasses)
}

// bufferLease tracks the pooled buffers that one request holds until its response has been sent.
type bufferLease struct {
	pool    *buffers
	buffers []pooledBuffer
}

type pooledBuffer struct {
	p     *[]byte
	class int
}

// take returns a buffer of n bytes, which is valid until releaseFrom releases it.
func (b *bufferLease) take(n int) []byte {
	class := bufferClass(n)
	if class == bufferClasses {
		return make([]byte, n)
	}
	p, ok := b.pool[class].Get().(*[]byte)
	if !ok {
		fresh := make([]byte, smallestBuffer<<class+bufferExtra)
		p = &fresh
	}
	b.buffers = append(b.buffers, pooledBuffer{p, class})
	return (*p)[:n]
}

// releaseFrom returns the buffers to their pools, except for the first keep buffers.
func (b *bufferLease) releaseFrom(keep int) {
	for _, l := range b.buffers[keep:] {
		b.pool[l.class].Put(l.p)
	}
	b.buffers = b.buffers[:keep]
}

// maxWastedBytes is the unused space, beyond the size of the data itself, above which shrinkToFit copies data out of its buffers.
const maxWastedBytes = 4 << 10

// shrinkToFit keeps a small read from holding large buffers. p was read into the buffers after the first keep. If those are much larger than p, it
// releases them and returns a copy of p.
func (b *bufferLease) shrinkToFit(keep int, p []byte) []byte {
	held := 0
	for _, l := range b.buffers[keep:] {
		held += cap(*l.p)
	}
	if held <= 2*len(p)+maxWastedBytes {
		return p
	}
	p = append(make([]byte, 0, len(p)), p...)
	b.releaseFrom(keep)
	return p
}
