package heap

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"iter"
	"math/bits"
	"slices"
)

// This file sorts edits by key without moving them. It sorts small SortKeys instead, by a most-significant-byte radix sort of the first 16
// bytes of the keys (their heads). Small groups, and groups with equal heads, are sorted by comparison.

// SortKey represents the edit at Index during sorting. It holds the first bytes of the edit's key, which decide most comparisons.
type SortKey struct {
	head  [16]byte
	Index int
}

// SortByKey returns a SortKey for each edit, sorted by the edits' keys. The sort is stable, and leaves edits unchanged. It reuses the memory
// of earlier, which is a previous result or nil.
func SortByKey(earlier []SortKey, edits []Edit) []SortKey {
	n, sorted := len(edits), true
	// The slice gets twice the capacity, because radixSort uses the second half as scratch space.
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

// SameKey reports whether the two edits that k and other represent have the same key.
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

// minRadixKeys is the number of keys from which a radix sort is used. Fewer keys are sorted by comparison.
const minRadixKeys = 24

// radixSort sorts order by the keys of the edits that its elements represent. spare is scratch space of the same length.
func radixSort(order, spare []SortKey, edits []Edit) {
	// at is the first byte in which the heads differ. It equals the length of a head if they are all equal, or if the group is small.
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
	// This is a counting sort by the byte at the index at, which is the first byte in which the keys differ. next[b] is where the next key
	// with the byte value b goes.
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

// commonPrefix returns the number of leading bytes that all keys have in common. It examines only their first 16 bytes.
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
