package state

import "unsafe"

// hugePageThreshold is the size from which an allocation asks the kernel for huge pages. With small pages, each random access to a large state also
// misses the TLB.
const hugePageThreshold = 4 << 20

// allocate makes a slice of n elements, and asks for huge pages if it is large.
func allocate[T any](n int) []T {
	s := make([]T, n)
	if size := n * int(unsafe.Sizeof(s[0])); size >= hugePageThreshold {
		adviseHuge(unsafe.Slice((*byte)(unsafe.Pointer(&s[0])), size))
	}
	return s
}

// Extend returns s with at least n elements. The elements beyond the old capacity are zero, and those within it keep their earlier values.
func Extend[T any](s []T, n int) []T {
	if n > cap(s) {
		s = append(allocate[T](max(n, len(s)+len(s)/2))[:0], s...)
	}
	return s[:max(n, len(s))]
}
