package heap

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"iter"
	"math/bits"
	"slices"
)

// SortKey represents the edit at Index during sorting. It holds the first bytes of the edit's key, which decide most comparisons.
type SortKey struct {
	head  [16]byte
	Index int
}

// SortByKey returns the order of edits by their keys. Edits of one key keep their order. It reuses the memory of an earlier result, which may be nil.
func SortByKey(earlier []SortKey, edits []Edit) []SortKey {
	n, sorted := len(edits), true
	// The second half of the capacity is the spare memory of radixSort.
	order := slices.Grow(earlier[:0], 2*n)[:n]
	for i := range edits {
		order[i] = SortKey{Index: i}
		copy(order[i].head[:], edits[i].Key)
		sorted = sorted && (i == 0 || bytes.Compare(edits[i-1].Key, edits[i].Key) <= 0)
	}
	if !sorted {
		radixSort(order, order[n:2*n], edits)
	}
	return order
}

// SameKey reports whether two of the sorted edits have the same key.
func (k SortKey) SameKey(other SortKey, edits []Edit) bool {
	return k.head == other.head && bytes.Equal(edits[k.Index].Key, edits[other.Index].Key)
}

// groupByKey splits a sorted order into the groups of edits that have the same key.
func groupByKey(order []SortKey, edits []Edit) iter.Seq[[]SortKey] {
	return func(yield func([]SortKey) bool) {
		for rest := order; len(rest) > 0; {
			n := 1
			for n < len(rest) && rest[n].SameKey(rest[0], edits) {
				n++
			}
			if !yield(rest[:n]) {
				return
			}
			rest = rest[n:]
		}
	}
}

// minRadixKeys is the number of keys from which radixSort distributes them by a byte instead of comparing them.
const minRadixKeys = 24

// radixSort sorts order by the keys of its edits. spare is as long as order.
func radixSort(order, spare []SortKey, edits []Edit) {
	be, at := binary.BigEndian, len(SortKey{}.head)
	if len(order) >= minRadixKeys {
		at = commonPrefix(order)
	}
	if at == len(SortKey{}.head) {
		slices.SortFunc(order, func(a, b SortKey) int {
			if a.head == b.head {
				return cmp.Or(bytes.Compare(edits[a.Index].Key, edits[b.Index].Key), a.Index-b.Index)
			}
			// The factor 2 lets the first eight bytes decide unless they are equal.
			return 2*cmp.Compare(be.Uint64(a.head[:]), be.Uint64(b.head[:])) + cmp.Compare(be.Uint64(a.head[8:]), be.Uint64(b.head[8:]))
		})
		return
	}
	// A counting sort by the byte at, the first in which the heads differ. next[b] is where the next key with the byte b goes.
	var next [257]int
	for i := range order {
		next[int(order[i].head[at])+1]++
	}
	for b := range 256 {
		next[b+1] += next[b]
	}
	for _, p := range order {
		spare[next[p.head[at]]] = p
		next[p.head[at]]++
	}
	copy(order, spare)
	from := 0
	for _, to := range next[:256] {
		if to-from > 1 {
			radixSort(order[from:to], spare[from:to], edits)
		}
		from = to
	}
}

// commonPrefix returns the number of leading bytes in which all heads agree.
func commonPrefix(order []SortKey) int {
	be, first := binary.BigEndian, order[0].head
	var high, low uint64
	for i := range order {
		high |= be.Uint64(order[i].head[:]) ^ be.Uint64(first[:])
		low |= be.Uint64(order[i].head[8:]) ^ be.Uint64(first[8:])
	}
	if high != 0 {
		return bits.LeadingZeros64(high) / 8
	}
	return 8 + bits.LeadingZeros64(low)/8
}
