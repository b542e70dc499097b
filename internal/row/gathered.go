package row

import (
	"math/bits"
	"sync"
	"unsafe"

	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/poison"
)

// Buffers of 1<<leastClass to 1<<mostClass bytes are used again.
const leastClass, mostClass = 8, 23

// spare has the unused buffers of each size, as pointers to their first byte.
var spare [mostClass + 1]sync.Pool

// gathered is a growing list of one column's values, in a buffer from the pools in spare. The zero value is empty.
type gathered[T int64 | int32 | byte] struct {
	values []T
	last   int // the length at the last take, which predicts the next
}

func (g *gathered[T]) push(x T) {
	if len(g.values) == cap(g.values) {
		g.grow(1)
	}
	g.values = append(g.values, x)
}

// tryPush is push if there is room. It is small enough to be inlined.
func (g *gathered[T]) tryPush(x T) bool {
	n := len(g.values)
	if n == cap(g.values) {
		return false
	}
	g.values = g.values[:n+1]
	g.values[n] = x
	return true
}

// extend adds n undefined values, and returns them.
func (g *gathered[T]) extend(n int) []T {
	first := len(g.values)
	if cap(g.values)-first < n {
		g.grow(n)
	}
	g.values = g.values[:first+n]
	return g.values[first:]
}

// grow makes room for n more values, and for as many as the last list had.
func (g *gathered[T]) grow(n int) {
	size := int(unsafe.Sizeof(T(0)))
	class := max(leastClass, bits.Len(uint(max(len(g.values)+n, g.last)*size-1)))
	var grown []T
	if class > mostClass {
		grown = make([]T, 0, max(len(g.values)+n, 2*cap(g.values)))
	} else {
		first, ok := spare[class].Get().(*int64)
		if !ok {
			first = &make([]int64, 1<<class/8)[0]
		}
		grown = unsafe.Slice((*T)(unsafe.Pointer(first)), 1<<class/size)[:0]
	}
	grown = append(grown, g.values...)
	g.release()
	g.values = grown
}

func (g *gathered[T]) bytes() []byte {
	size := int(unsafe.Sizeof(T(0)))
	return unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(g.values))), cap(g.values)*size)[:len(g.values)*size]
}

// take returns the values and empties the list. A buffer that is too large for the pools is handed over. One that is more than half full is
// lent, if there is a loan to record it. Otherwise the values are copied, and the buffer returns to its pool.
func (g *gathered[T]) take(loan *Loan) *memory.Buffer {
	own := *g
	g.last = min(len(g.values), 1<<mostClass/int(unsafe.Sizeof(T(0))))
	if cap(g.bytes()) > 1<<mostClass {
		g.values = nil
	} else if loan != nil && 2*len(g.values) > cap(g.values) {
		loan.buffers, g.values = append(loan.buffers, gathered[byte]{values: g.bytes()}), nil
	} else {
		own.values = append([]T(nil), g.values...)
		g.release()
	}
	b := own.bytes()
	return memory.NewBufferBytes(b[:len(b):len(b)])
}

// release empties the list.
func (g *gathered[T]) release() {
	if size := cap(g.bytes()); size > 0 && size <= 1<<mostClass {
		poison.Bytes(g.bytes())
		spare[bits.Len(uint(size-1))].Put((*int64)(unsafe.Pointer(unsafe.SliceData(g.values))))
	}
	g.values = nil
}
