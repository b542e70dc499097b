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

// borrowed tracks the pooled buffers that one request holds until its response has been sent.
type borrowed struct {
	from *buffers
	by   []lent
}

type lent struct {
	p     *[]byte
	class int
}

// take returns a buffer of n bytes, which is valid until giveBack releases it.
func (b *borrowed) take(n int) []byte {
	class := bufferClass(n)
	if class == bufferClasses {
		return make([]byte, n)
	}
	p, ok := b.from[class].Get().(*[]byte)
	if !ok {
		fresh := make([]byte, smallestBuffer<<class+bufferExtra)
		p = &fresh
	}
	b.by = append(b.by, lent{p, class})
	return (*p)[:n]
}

// giveBack returns the buffers to their pools, except for the first keep buffers.
func (b *borrowed) giveBack(keep int) {
	for _, l := range b.by[keep:] {
		b.from[l.class].Put(l.p)
	}
	b.by = b.by[:keep]
}

// wasteful is the unused space, beyond the size of the data itself, above which fit copies data out of its buffers.
const wasteful = 4 << 10

// fit keeps a small read from holding large buffers. p was read into the buffers after the first keep. If those are much larger than p, fit
// releases them and returns a copy of p.
func (b *borrowed) fit(keep int, p []byte) []byte {
	held := 0
	for _, l := range b.by[keep:] {
		held += cap(*l.p)
	}
	if held <= 2*len(p)+wasteful {
		return p
	}
	p = append(make([]byte, 0, len(p)), p...)
	b.giveBack(keep)
	return p
}
